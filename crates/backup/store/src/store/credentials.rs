//! The file that says where a bucket is, and how to log in.
//!
//! Without credentials, `object_store` asks the metadata service of a cloud. So every way to log in must be named in
//! the file and be complete, or the file is refused.

use super::MediumResult;
use async_trait::async_trait;
use hyper::Uri;
use object_store::CredentialProvider;
use object_store::aws::{AmazonS3Builder, AmazonS3ConfigKey as Key, AwsCredential};
use serde::Deserialize;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use zeroize::Zeroizing;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct CredentialsFile {
    endpoint: Option<String>,
    region: Option<String>,
    addressing: Option<Addressing>,
    #[serde(default)]
    pub(super) dialect: Dialect,
    pub(super) ca_file: Option<PathBuf>,
    server_side_encryption: Option<String>,
    kms_key_id: Option<String>,
    access_key_id: Option<String>,
    secret_access_key: Option<String>,
    session_token: Option<String>,
    role: Option<Role>,
    metadata_endpoint: Option<String>,
}

/// How much of S3 a server speaks.
#[derive(Clone, Copy, Default, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(super) enum Dialect {
    #[default]
    Full,
    /// No conditions, no headers with checksums, and one deletion a request.
    Basic,
}

/// Where a request names the bucket.
#[derive(Clone, Copy, Deserialize)]
#[serde(rename_all = "kebab-case")]
enum Addressing {
    Path,
    Host,
}

#[derive(Clone, Copy, Deserialize)]
#[serde(rename_all = "kebab-case")]
enum Role {
    Instance,
    WebIdentity,
    Container,
}

impl CredentialsFile {
    pub(super) fn read(path: &Path) -> MediumResult<CredentialsFile> {
        let text = Zeroizing::new(primacy_base::text::decode(&Zeroizing::new(std::fs::read(path)?))?);
        // The parser's own message may quote a secret.
        toml::from_str(&text).map_err(|error| {
            let before = error.span().and_then(|span| text.get(..span.start)).unwrap_or_default();
            format!(
                "line {} is not valid; write KEY = \"VALUE\" for endpoint, region, addressing, dialect, ca_file, \
                 server_side_encryption, kms_key_id, access_key_id, secret_access_key, session_token, role or metadata_endpoint",
                before.split('\n').count()
            )
            .into()
        })
    }

    pub(super) fn region(&self) -> &str {
        self.region.as_deref().unwrap_or("us-east-1")
    }

    pub(super) fn url_of(&self, bucket: &str) -> MediumResult<String> {
        let endpoint = match (&self.endpoint, &self.region) {
            (Some(endpoint), _) => endpoint.clone(),
            (None, Some(region)) => format!("https://s3.{region}.amazonaws.com"),
            (None, None) => return Err("it needs an endpoint, or a region of AWS".into()),
        };
        let uri =
            endpoint.parse::<Uri>().ok().filter(|uri| uri.path() == "/" && !endpoint.contains(['@', '?']));
        let Some((scheme @ ("http" | "https"), host)) =
            uri.as_ref().and_then(|uri| uri.scheme_str().zip(uri.authority()))
        else {
            return Err("the endpoint must be https://HOST[:PORT] or http://HOST[:PORT]".into());
        };
        // The signature covers the host in this form.
        let host =
            host.as_str().trim_end_matches(if scheme == "https" { ":443" } else { ":80" }).to_lowercase();
        Ok(match self.addressing.unwrap_or(Addressing::Path) {
            Addressing::Path => format!("{scheme}://{host}/{bucket}"),
            Addressing::Host => format!("{scheme}://{bucket}.{host}"),
        })
    }

    /// Adds the headers by which the server encrypts each object once more. The policy of a bucket may demand them.
    pub(super) fn with_encryption(&self, builder: AmazonS3Builder) -> MediumResult<AmazonS3Builder> {
        let kind = "aws_server_side_encryption".parse()?;
        match (self.server_side_encryption.as_deref(), &self.kms_key_id) {
            (None, None) => Ok(builder),
            (Some(name @ ("AES256" | "aws:kms")), None) => Ok(builder.with_config(kind, name)),
            (None | Some("aws:kms"), Some(key)) => Ok(builder.with_sse_kms_encryption(key)),
            (Some(_), _) => Err(
                "server_side_encryption is \"AES256\" or \"aws:kms\", and only the latter takes a kms_key_id"
                    .into(),
            ),
        }
    }

    /// A builder that logs in as the file at `path` says.
    pub(super) fn login(&self, path: &Path) -> MediumResult<AmazonS3Builder> {
        let builder = match self.role {
            None => self
                .access_key()
                .map(|_| AmazonS3Builder::new().with_credentials(Arc::new(KeyInFile(path.to_owned())))),
            Some(_) if self.access_key_id.is_some() || self.secret_access_key.is_some() => {
                Err("it has both a role and an access key; remove one".into())
            }
            Some(Role::Instance) => Ok(AmazonS3Builder::new()),
            Some(Role::WebIdentity) => from_environment(&[
                (Key::WebIdentityTokenFile, "AWS_WEB_IDENTITY_TOKEN_FILE"),
                (Key::RoleArn, "AWS_ROLE_ARN"),
            ]),
            Some(Role::Container) => from_environment(&[(
                Key::ContainerCredentialsRelativeUri,
                "AWS_CONTAINER_CREDENTIALS_RELATIVE_URI",
            )])
            .or_else(|_| {
                from_environment(&[
                    (Key::ContainerCredentialsFullUri, "AWS_CONTAINER_CREDENTIALS_FULL_URI"),
                    (Key::ContainerAuthorizationTokenFile, "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE"),
                ])
            }),
        }?;
        Ok(match &self.metadata_endpoint {
            Some(url) => builder.with_metadata_endpoint(url).with_config(Key::StsEndpoint, url),
            None => builder,
        })
    }

    fn access_key(&self) -> MediumResult<AwsCredential> {
        let pair = self.access_key_id.clone().zip(self.secret_access_key.clone());
        let (key_id, secret_key) = pair.ok_or("it needs access_key_id and secret_access_key, or a role")?;
        let in_headers = [&key_id, self.region(), self.session_token.as_deref().unwrap_or_default()];
        if in_headers.iter().any(|text| text.contains(|letter: char| !letter.is_ascii_graphic())) {
            return Err("access_key_id, region and session_token must be ASCII without spaces".into());
        }
        Ok(AwsCredential { key_id, secret_key, token: self.session_token.clone() })
    }
}

fn from_environment(variables: &[(Key, &str)]) -> MediumResult<AmazonS3Builder> {
    variables.iter().try_fold(AmazonS3Builder::new(), |builder, (key, name)| {
        let value =
            std::env::var(name).map_err(|_| format!("its role needs the environment variable {name}"))?;
        Ok(builder.with_config(*key, value))
    })
}

/// Reads the access key for each request, so that it can be renewed at any time.
#[derive(Debug)]
struct KeyInFile(PathBuf);

#[async_trait]
impl CredentialProvider for KeyInFile {
    type Credential = AwsCredential;

    async fn get_credential(&self) -> object_store::Result<Arc<AwsCredential>> {
        let path = self.0.clone();
        let read = primacy_runtime::blocking(move || CredentialsFile::read(&path)?.access_key()).await;
        read.unwrap_or_else(|cancelled| Err(cancelled.into())).map(Arc::new).map_err(|why| {
            object_store::Error::Generic {
                store: "S3",
                source: format!("{}: {why}", self.0.display()).into(),
            }
        })
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::CredentialsFile;

    #[test]
    fn the_address_of_a_bucket_follows_from_the_file() {
        for (text, url) in [
            ("region = 'eu-west-1'", Some("https://s3.eu-west-1.amazonaws.com/vault")),
            ("endpoint = 'https://S3.example:443/'\naddressing = 'host'", Some("https://vault.s3.example")),
            ("endpoint = 'http://s3.example:8080'", Some("http://s3.example:8080/vault")),
            ("endpoint = 's3.example'", None),
            ("endpoint = 'https://s3.example/vault'", None),
            ("", None),
        ] {
            let file: CredentialsFile = toml::from_str(text).unwrap();
            assert_eq!(file.url_of("vault").ok().as_deref(), url, "{text}");
        }
    }
}
