//! Reads what was hidden in a bucket with versions.
//!
//! Object lock protects a version, but a deletion or a second upload of its name hides it. Primacy writes each name
//! once, so the first version is the true one. `object_store` cannot list versions, but signs these requests.

use super::http::Http;
use super::{Entry, MediumResult};
use bytes::Bytes;
use object_store::aws::{AwsAuthorizer, AwsCredentialProvider};
use object_store::client::{HttpRequestBody, HttpService};
use percent_encoding::{NON_ALPHANUMERIC, PercentEncode, utf8_percent_encode};
use serde::Deserialize;
use std::collections::BTreeMap;

pub(super) struct FirstVersions {
    pub(super) http: Http,
    pub(super) url: String,
    pub(super) region: String,
    pub(super) credentials: AwsCredentialProvider,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct Page {
    is_truncated: bool,
    next_key_marker: String,
    next_version_id_marker: String,
    version: Vec<Listed>,
    common_prefixes: Vec<Listed>,
}

/// A version or a folder.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct Listed {
    #[serde(alias = "Prefix")]
    key: String,
    version_id: String,
    size: u64,
}

impl FirstVersions {
    pub(super) async fn list(&self, prefix: &str) -> MediumResult<Vec<Entry>> {
        let entry = |listed: Listed| {
            Some(Entry { name: listed.key.strip_prefix(prefix)?.into(), bytes: listed.size })
        };
        Ok(self.below(prefix).await?.into_values().filter_map(entry).collect())
    }

    pub(super) async fn get(&self, key: &str) -> MediumResult<Option<Bytes>> {
        let Some(first) = self.below(key).await?.remove(key) else { return Ok(None) };
        let path = key.replace('=', "%3D");
        self.fetch(&format!("/{path}?versionId={}", encoded(&first.version_id))).await.map(Some)
    }

    async fn below(&self, prefix: &str) -> MediumResult<BTreeMap<String, Listed>> {
        let (mut first, mut markers) = (BTreeMap::new(), String::new());
        loop {
            let body =
                self.fetch(&format!("?versions=&delimiter=%2F&prefix={}{markers}", encoded(prefix))).await?;
            let page: Page = quick_xml::de::from_reader(&body[..])?;
            // The versions of a name come newest first.
            first.extend(
                page.version.into_iter().chain(page.common_prefixes).map(|one| (one.key.clone(), one)),
            );
            if !page.is_truncated {
                return Ok(first);
            }
            let mut next = format!("&key-marker={}", encoded(&page.next_key_marker));
            if !page.next_version_id_marker.is_empty() {
                next = format!("{next}&version-id-marker={}", encoded(&page.next_version_id_marker));
            }
            if next == markers {
                return Err("the list of versions does not advance".into());
            }
            markers = next;
        }
    }

    async fn fetch(&self, target: &str) -> MediumResult<Bytes> {
        let mut request =
            hyper::Request::get(format!("{}{target}", self.url)).body(HttpRequestBody::empty())?;
        let credential = self.credentials.get_credential().await?;
        AwsAuthorizer::new(&credential, "s3", &self.region).try_authorize(&mut request, None)?;
        let (head, body) = self.http.call(request).await?.into_parts();
        let body = object_store::collect_bytes(body.bytes_stream(), None).await?;
        if head.status.is_success() {
            Ok(body)
        } else {
            Err(format!("{}: {}", head.status, String::from_utf8_lossy(&body)).into())
        }
    }
}

fn encoded(text: &str) -> PercentEncode<'_> {
    utf8_percent_encode(text, NON_ALPHANUMERIC)
}
