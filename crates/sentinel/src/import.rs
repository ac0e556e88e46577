//! Reads the groups of a running Sentinel.

use crate::resp::Reply;
use crate::reversed;
use primacy_core::Address;
use redis_protocol::resp2::decode::decode;
use redis_protocol::resp2::types::{OwnedFrame, Resp2Frame};
use std::collections::BTreeMap;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};

/// Enough for ten thousand groups.
const ANSWER_BYTES_MAX: usize = 16 << 20;

/// A group that Sentinel watches.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Watched {
    /// The name that clients ask for.
    pub name: String,
    /// How long a silent primary is waited for.
    pub down_after_ms: u64,
    /// The primary first.
    pub servers: Vec<Server>,
}

/// A server of such a group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Server {
    /// Where Sentinel reaches it.
    pub address: Address,
    /// Its priority as Primacy counts it.
    pub priority: u32,
    /// Whether Sentinel does not reach it.
    pub is_down: bool,
}

/// Why the groups cannot be read.
#[derive(Debug, thiserror::Error)]
pub enum ImportError {
    /// The connection fails.
    #[error(transparent)]
    Io(#[from] std::io::Error),
    /// It answers with an error.
    #[error("it answers: {0}")]
    Refused(String),
    /// It answers with something else.
    #[error("it does not answer as a Sentinel does")]
    Foreign,
}

type Fields = BTreeMap<String, String>;

/// Reads every group, and changes nothing. `login` is empty, a password, or a user and a password.
///
/// # Errors
/// [`ImportError`].
pub async fn read(
    mut stream: impl AsyncRead + AsyncWrite + Unpin,
    login: &[&str],
) -> Result<Vec<Watched>, ImportError> {
    if !login.is_empty() {
        ask(&mut stream, &[&["AUTH"], login].concat()).await?;
    }
    let mut groups = Vec::new();
    for primary in entries(&ask(&mut stream, &["SENTINEL", "MASTERS"]).await?)? {
        let name: String = field(&primary, "name")?;
        let replicas = entries(&ask(&mut stream, &["SENTINEL", "SLAVES", &name]).await?)?;
        let mut servers =
            [&primary].into_iter().chain(&replicas).map(server).collect::<Result<Vec<_>, _>>()?;
        servers[1..].sort_by(|a, b| a.address.cmp(&b.address));
        servers[0].priority = servers.iter().map(|server| server.priority).max().unwrap_or_default();
        groups.push(Watched { name, down_after_ms: field(&primary, "down-after-milliseconds")?, servers });
    }
    groups.sort_by(|a, b| a.name.cmp(&b.name));
    Ok(groups)
}

fn server(fields: &Fields) -> Result<Server, ImportError> {
    Ok(Server {
        address: Address { host: field(fields, "ip")?, port: field(fields, "port")?, tls: false },
        priority: reversed(field(fields, "slave-priority").unwrap_or(100)),
        is_down: field::<String>(fields, "flags")?.contains("_down"),
    })
}

fn field<T: std::str::FromStr>(fields: &Fields, key: &str) -> Result<T, ImportError> {
    fields.get(key).and_then(|text| text.parse().ok()).ok_or(ImportError::Foreign)
}

fn entries(answer: &OwnedFrame) -> Result<Vec<Fields>, ImportError> {
    fn items(frame: &OwnedFrame) -> Option<&[OwnedFrame]> {
        if let OwnedFrame::Array(items) = frame { Some(items) } else { None }
    }
    let pair = |pair: &[OwnedFrame]| Some((pair.first()?.to_string()?, pair.get(1)?.to_string()?));
    let entry = |entry| items(entry)?.chunks(2).map(pair).collect();
    items(answer).and_then(|all| all.iter().map(entry).collect()).ok_or(ImportError::Foreign)
}

async fn ask(
    stream: &mut (impl AsyncRead + AsyncWrite + Unpin),
    words: &[&str],
) -> Result<OwnedFrame, ImportError> {
    let mut bytes = Vec::new();
    Reply::texts(words.iter().copied()).write(false, &mut bytes);
    stream.write_all(&bytes).await?;
    stream.flush().await?;
    bytes.clear();
    while bytes.len() < ANSWER_BYTES_MAX {
        bytes.reserve(1 << 16);
        if stream.read_buf(&mut bytes).await? == 0 {
            break;
        }
        match decode(&bytes).map_err(|_| ImportError::Foreign)? {
            Some((OwnedFrame::Error(error), _)) => return Err(ImportError::Refused(error)),
            Some((frame, _)) => return Ok(frame),
            None => {}
        }
    }
    Err(ImportError::Foreign)
}
