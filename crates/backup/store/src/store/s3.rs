//! A store in a bucket of S3, or of a server that speaks its protocol.

use super::credentials::{CredentialsFile, Dialect};
use super::http::Http;
use super::versions::FirstVersions;
use super::{Entry, Medium, MediumResult, Passing, Versions};
use async_trait::async_trait;
use bytes::Bytes;
use futures::{StreamExt, stream};
use object_store::aws::{AmazonS3, Checksum};
use object_store::path::Path;
use object_store::{Error, ObjectStore, ObjectStoreExt, PutMode, RetryConfig};

pub(super) struct Bucket {
    client: AmazonS3,
    prefix: String,
    put_mode: PutMode,
    first_versions: Option<FirstVersions>,
}

impl Bucket {
    pub(super) fn new(
        bucket: &str,
        prefix: &str,
        path: &std::path::Path,
        versions: Versions,
    ) -> MediumResult<Bucket> {
        let file = CredentialsFile::read(path)?;
        let (login, url) = (file.with_encryption(file.login(path)?)?, file.url_of(bucket)?);
        let ca_file = file.ca_file.as_ref().map(|ca_file| path.with_file_name(ca_file));
        let http = Http::new(ca_file.as_deref())?;
        let (builder, put_mode) = match file.dialect {
            // A bucket with object lock demands a checksum.
            Dialect::Full => (login.with_checksum_algorithm(Checksum::SHA256), PutMode::Create),
            // The names of bases and segments are random, so only the same bytes can replace one.
            Dialect::Basic => (login.with_disable_bulk_delete(true), PutMode::Overwrite),
        };
        let client = builder
            .with_bucket_name(bucket)
            .with_region(file.region())
            // With this, the endpoint is taken as the address of the bucket.
            .with_virtual_hosted_style_request(true)
            .with_endpoint(&url)
            .with_http_connector(http.clone())
            .with_retry(RetryConfig { max_retries: 0, ..RetryConfig::default() })
            .build()?;
        let first_versions = (versions == Versions::Hidden).then(|| FirstVersions {
            http,
            url,
            region: file.region().to_owned(),
            credentials: client.credentials().clone(),
        });
        Ok(Bucket { client, prefix: prefix.to_owned(), put_mode, first_versions })
    }

    fn path(&self, name: &str) -> Path {
        format!("{}/{name}", self.prefix).into()
    }
}

#[async_trait]
impl Medium for Bucket {
    async fn put(&self, name: &str, bytes: Bytes) -> MediumResult<()> {
        let path = self.path(name);
        match self.client.put_opts(&path, bytes.into(), self.put_mode.clone().into()).await {
            // An earlier attempt has stored it, and its answer was lost. Or that attempt is under way, and may still fail.
            Err(Error::AlreadyExists { .. }) => match self.client.head(&path).await {
                Err(Error::NotFound { .. }) => {
                    Err(Passing::Failed("another upload has this name".into()).into())
                }
                other => Ok(other.map(drop)?),
            },
            other => Ok(other.map(drop)?),
        }
    }

    async fn get(&self, name: &str) -> MediumResult<Option<Bytes>> {
        let path = self.path(name);
        if let Some(first_versions) = &self.first_versions {
            return first_versions.get(path.as_ref()).await;
        }
        match self.client.get(&path).await {
            Err(Error::NotFound { .. }) => Ok(None),
            // `bytes` would allocate whatever length the server claims.
            other => Ok(Some(object_store::collect_bytes(other?.into_stream(), None).await?)),
        }
    }

    async fn list(&self, folder: &str) -> MediumResult<Vec<Entry>> {
        let path = self.path(folder);
        if let Some(first_versions) = &self.first_versions {
            return first_versions.list(&format!("{path}/")).await;
        }
        let listed = self.client.list_with_delimiter(Some(&path)).await?;
        let last = |path: &Path| path.filename().unwrap_or_default().to_owned();
        let folders = listed.common_prefixes.iter().map(|path| Entry { name: last(path) + "/", bytes: 0 });
        let objects =
            listed.objects.iter().map(|object| Entry { name: last(&object.location), bytes: object.size });
        Ok(folders.chain(objects).collect())
    }

    async fn delete(&self, names: Vec<String>) -> MediumResult<()> {
        let paths: Vec<_> = names.iter().map(|name| self.path(name)).collect();
        let mut results = self.client.delete_stream(stream::iter(paths).map(Ok).boxed());
        while let Some(result) = results.next().await {
            // Unlike S3, Google answers the deletion of a missing object with an error.
            if let Err(error) = result
                && !matches!(error, Error::NotFound { .. })
            {
                return Err(error.into());
            }
        }
        Ok(())
    }
}
