//! As much of S3 as a backup needs, in memory and on loopback. It counts its answers, and can delay, refuse or ignore requests.

use std::collections::BTreeMap;
use std::fmt::Write;
use std::hash::{BuildHasher, RandomState};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use anyhow::Result;
use axum::extract::{DefaultBodyLimit, Query, State};
use axum::http::{Method, StatusCode, Uri};
use axum::response::IntoResponse;
use bytes::Bytes;
use primacy_backup_store::{Medium, MediumResult, Memory};
use primacy_testbed::Workdir;

/// The testbed takes the name of a bucket for a host, and admits only loopback.
pub(super) const URL: &str = "s3://localhost";

/// What the bucket does to its requests.
#[derive(Clone, Copy, Default)]
pub(super) struct Faults {
    pub(super) delay: Duration,
    pub(super) refused_percent: u64,
    pub(super) silent_percent: u64,
}

pub(super) struct Bucket {
    pub(super) shared: Arc<Shared>,
    dir: Workdir,
    server: tokio::task::JoinHandle<std::io::Result<()>>,
}

pub(super) struct Shared {
    pub(super) objects: Arc<Memory>,
    /// The size of all answers, listings included.
    pub(super) answered_bytes: AtomicU64,
    faults: Faults,
}

impl Bucket {
    pub(super) async fn start(faults: Faults) -> Result<Bucket> {
        let shared = Arc::new(Shared { objects: Arc::default(), answered_bytes: AtomicU64::new(0), faults });
        let (listener, dir) = (tokio::net::TcpListener::bind("127.0.0.1:0").await?, Workdir::create()?);
        let login = format!(
            "endpoint = 'http://{}'\naccess_key_id = 'a'\nsecret_access_key = 'b'\n",
            listener.local_addr()?
        );
        std::fs::write(dir.path().join("s3.toml"), login)?;
        let routes =
            axum::Router::new().fallback(serve).layer(DefaultBodyLimit::disable()).with_state(shared.clone());
        let listener =
            axum::serve::ListenerExt::tap_io(listener, |socket| socket.set_nodelay(true).unwrap_or_default());
        Ok(Bucket { shared, dir, server: tokio::spawn(async move { axum::serve(listener, routes).await }) })
    }

    pub(super) fn credentials_file(&self) -> PathBuf {
        self.dir.path().join("s3.toml")
    }

    /// Takes the files below `folder`, under their names below `root`.
    pub(super) fn fill_from(&self, root: &Path, folder: &Path) -> Result<()> {
        for entry in std::fs::read_dir(folder)? {
            let path = entry?.path();
            if path.is_dir() {
                self.fill_from(root, &path)?;
            } else {
                let (name, bytes) = (path.strip_prefix(root)?.display().to_string(), std::fs::read(&path)?);
                self.shared.objects.0.lock().insert(name, bytes.into());
            }
        }
        Ok(())
    }
}

impl Drop for Bucket {
    fn drop(&mut self) {
        self.server.abort();
    }
}

async fn serve(
    State(shared): State<Arc<Shared>>,
    method: Method,
    uri: Uri,
    Query(query): Query<BTreeMap<String, String>>,
    body: Bytes,
) -> impl IntoResponse {
    let (Faults { delay, refused_percent, silent_percent }, roll) =
        (shared.faults, RandomState::new().hash_one(0) % 100);
    tokio::time::sleep(if roll < silent_percent { Duration::from_mins(10) } else { delay }).await;
    let name = uri.path().trim_start_matches("/localhost").trim_start_matches('/');
    let (status, answer) = if roll < silent_percent + refused_percent {
        (StatusCode::SERVICE_UNAVAILABLE, "<Error><Code>SlowDown</Code></Error>".into())
    } else {
        answer(&shared.objects, &method, name, query.get("prefix"), body)
            .await
            .unwrap_or((StatusCode::BAD_REQUEST, Bytes::new()))
    };
    shared.answered_bytes.fetch_add(answer.len() as u64, Ordering::Relaxed);
    (status, [("etag", "1"), ("last-modified", "Thu, 01 Jan 2026 00:00:00 GMT")], answer)
}

async fn answer(
    objects: &Memory,
    method: &Method,
    name: &str,
    prefix: Option<&String>,
    body: Bytes,
) -> MediumResult<(StatusCode, Bytes)> {
    let Some(prefix) = prefix else {
        if method == Method::PUT {
            return objects.put(name, body).await.map(|()| (StatusCode::OK, Bytes::new()));
        }
        return Ok(objects
            .get(name)
            .await?
            .map_or((StatusCode::NOT_FOUND, Bytes::new()), |bytes| (StatusCode::OK, bytes)));
    };
    let mut rows = String::new();
    for entry in objects.list(prefix.trim_end_matches('/')).await? {
        let (name, size) = (entry.name, entry.bytes);
        if name.ends_with('/') {
            write!(rows, "<CommonPrefixes><Prefix>{prefix}{name}</Prefix></CommonPrefixes>")?;
        } else {
            write!(
                rows,
                "<Contents><Key>{prefix}{name}</Key><Size>{size}</Size><LastModified>2026-01-01T00:00:00Z</LastModified></Contents>"
            )?;
        }
    }
    Ok((StatusCode::OK, format!("<ListBucketResult>{rows}</ListBucketResult>").into()))
}
