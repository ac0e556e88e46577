//! A connection to a server, and what its replies mean for a restore.

use crate::error::{Error, Result};
use crate::keyspace::Keyspace;
use crate::{NAME, marks};
use bytes::{Buf, BytesMut};
use primacy_base::Address;
use primacy_resp::{Decoder, Limits, Value, info};
use primacy_runtime::{Stream, Unsent, open_socket, timeout};
use primacy_tls::{Certificate, Pems, Unusable, pem};
use rustls::pki_types::ServerName;
use rustls::sign::SingleCertAndKey;
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;
use std::{fmt, io};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio_rustls::{TlsAcceptor, TlsConnector};

const CONNECT_WITHIN: Duration = Duration::from_secs(10);
/// The digest of a large data set takes minutes.
const ANSWER_WITHIN: Duration = Duration::from_mins(30);
const KEEP_ALIVE_EVERY: Duration = Duration::from_millis(500);
/// The errors of a server that is changing its role, or is busy for now.
const PASSING: [&str; 10] = [
    "READONLY",
    "NOREPLICAS",
    "LOADING",
    "BUSY",
    "MASTERDOWN",
    "UNBLOCKED",
    "MOVED",
    "ASK",
    "TRYAGAIN",
    "CLUSTERDOWN",
];

/// Encodes a command whose words have different types.
macro_rules! cmd {
    ($($word:expr),+ $(,)?) => {
        primacy_resp::command(&[$(AsRef::<[u8]>::as_ref(&$word)),+])
    };
}
pub(crate) use cmd;

/// A server, and how to log in to it.
#[derive(Clone)]
pub struct Endpoint {
    /// The address at which the server listens.
    pub address: Address,
    /// The user to log in as. None is the default user.
    pub username: Option<String>,
    /// The passwords to try in turn. Without any, no `AUTH` is sent.
    pub passwords: Vec<String>,
    /// The TLS settings for a `rediss://` address.
    pub tls: Option<Arc<rustls::ClientConfig>>,
}

pub(crate) struct Connection {
    /// The server in messages.
    pub(crate) name: String,
    /// The address at which the server sees this host.
    pub(crate) local: IpAddr,
    /// Only the writer of a restore in place reads this from its server.
    pub(crate) keyspace: Keyspace,
    /// Set if the server must get a feed over TLS.
    pub(crate) feed_tls: Option<TlsAcceptor>,
    stream: Box<dyn Stream>,
    decoder: Decoder,
    input: BytesMut,
    /// What a cancelled call has not sent.
    output: BytesMut,
}

pub(crate) type Libraries = BTreeSet<(String, Vec<u8>)>;

/// An answer to `INFO`.
pub(crate) struct Info(String);

/// A line of `CLIENT LIST`.
pub(crate) struct Client {
    pub(crate) id: u64,
    pub(crate) name: String,
    pub(crate) database: u32,
}

impl Endpoint {
    /// A server without login and TLS.
    pub fn plain(address: Address) -> Endpoint {
        Endpoint { address, username: None, passwords: vec![], tls: None }
    }

    /// Trusts these authorities, and shows this certificate with its key if there is one.
    pub fn with_tls(self, pems: &Pems) -> Result<Endpoint> {
        let unusable = |error: Unusable| Error::Failed(format!("{}; {}", error.reason, error.remedy));
        let wrong = |error: rustls::Error| Error::Failed(format!("TLS cannot be set up: {error}"));
        let mut roots = rustls::RootCertStore::empty();
        roots.add_parsable_certificates(pem::certificates("ca_file", &pems.ca).map_err(unusable)?);
        let builder = rustls::ClientConfig::builder_with_provider(primacy_tls::provider());
        let builder =
            builder.with_safe_default_protocol_versions().map_err(wrong)?.with_root_certificates(roots);
        let config = match &pems.own {
            Some((chain, key)) => {
                let chain = pem::certificates("cert_file", chain).map_err(unusable)?;
                builder
                    .with_client_auth_cert(chain, pem::private_key(key).map_err(unusable)?)
                    .map_err(wrong)?
            }
            None => builder.with_no_client_auth(),
        };
        Ok(Endpoint { tls: Some(Arc::new(config)), ..self })
    }

    pub(crate) async fn connect(&self) -> Result<Connection> {
        let connected = timeout(CONNECT_WITHIN, async {
            let mut connection = self.dial().await.map_err(|error| lost(&self.address, &error))?;
            self.log_in(&mut connection).await?;
            connection.call(cmd!["CLIENT", "SETNAME", NAME]).await?;
            Ok(connection)
        });
        connected.await.unwrap_or_else(|_| Err(lost(&self.address, &io::ErrorKind::TimedOut.into())))
    }

    async fn dial(&self) -> io::Result<Connection> {
        // No command may arrive after its restore was given up.
        let plain = open_socket(&self.address.authority(), Unsent::Forgotten).await?;
        let (name, local) = (self.address.to_string(), plain.local_addr()?.ip());
        if !self.address.tls {
            return Ok(Connection::over(Box::new(plain), name, local));
        }
        let config = self.tls.clone().ok_or_else(|| io::Error::other("no certificate authority is named"))?;
        let host = ServerName::try_from(self.address.host.clone()).map_err(io::Error::other)?;
        let secure = primacy_tls::explained(TlsConnector::from(config).connect(host, plain)).await?;
        Ok(Connection { feed_tls: self.feed_tls(), ..Connection::over(Box::new(secure), name, local) })
    }

    /// A server with TLS replicates only from a source whose certificate is one for servers.
    pub(crate) fn can_be_fed(&self) -> bool {
        !self.address.tls || self.feed_tls().is_some()
    }

    fn feed_tls(&self) -> Option<TlsAcceptor> {
        let provider = primacy_tls::provider();
        let schemes = provider.signature_verification_algorithms.supported_schemes();
        let own = self.tls.as_ref()?.client_auth_cert_resolver.resolve(&[], &schemes)?;
        Certificate::read(own.cert.first()?).filter(|certificate| certificate.may_be_server)?;
        let builder = rustls::ServerConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()
            .ok()?;
        let config = builder.with_no_client_auth().with_cert_resolver(Arc::new(SingleCertAndKey::from(own)));
        Some(Arc::new(config).into())
    }

    async fn log_in(&self, connection: &mut Connection) -> Result<()> {
        let (user, mut result) = (self.username.as_deref().unwrap_or("default"), Ok(()));
        for password in &self.passwords {
            result = connection.call(cmd!["AUTH", user, password]).await.map(drop);
            if result.is_ok() {
                break;
            }
        }
        result
    }
}

impl fmt::Debug for Endpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Endpoint").field("address", &self.address).finish_non_exhaustive()
    }
}

impl Connection {
    pub(crate) fn over(stream: Box<dyn Stream>, name: String, local: IpAddr) -> Connection {
        Connection {
            name,
            local,
            keyspace: Keyspace::Whole,
            feed_tls: None,
            stream,
            decoder: Decoder::new(&Limits::REPLIES),
            input: BytesMut::new(),
            output: BytesMut::new(),
        }
    }

    /// The key of a mark on this server.
    pub(crate) fn mark(&self, mark: &str) -> String {
        self.keyspace.mark(mark)
    }

    pub(crate) async fn send(&mut self, bytes: &[u8]) -> Result<()> {
        self.output.extend_from_slice(bytes);
        let sending = async {
            self.stream.write_all_buf(&mut self.output).await?;
            self.stream.flush().await
        };
        in_time(&self.name, sending).await
    }

    /// The next reply. An error of the server is an error here, also inside the reply to `EXEC`.
    pub(crate) async fn reply(&mut self) -> Result<Value> {
        let reply = self.any_reply().await?;
        self.accepted(reply)
    }

    pub(crate) async fn call(&mut self, command: Vec<u8>) -> Result<Value> {
        self.send(&command).await?;
        self.reply().await
    }

    /// None if the server does not know the command, or does not allow it.
    pub(crate) async fn try_call(&mut self, command: Vec<u8>) -> Result<Option<Value>> {
        self.send(&command).await?;
        let reply = self.any_reply().await?;
        match self.accepted(reply) {
            Err(Error::Failed(_)) => Ok(None),
            other => other.map(Some),
        }
    }

    /// Reads all replies, also after an error, so that the connection stays usable.
    pub(crate) async fn pipeline(&mut self, commands: &[Vec<u8>]) -> Result<Vec<Value>> {
        self.send(&commands.concat()).await?;
        let mut replies = Vec::with_capacity(commands.len());
        for _ in commands {
            replies.push(self.any_reply().await?);
        }
        replies.into_iter().map(|reply| self.accepted(reply)).collect()
    }

    /// Runs the commands as one, unless a watched key has changed.
    pub(crate) async fn transaction(&mut self, commands: &[Vec<u8>]) -> Result<Vec<Value>> {
        // After a refused MULTI the commands would run one by one.
        self.call(cmd!["MULTI"]).await?;
        self.pipeline(commands).await?;
        match self.call(cmd!["EXEC"]).await? {
            Value::Array(replies) => Ok(replies),
            _ => Err(Error::emptied()),
        }
    }

    /// Waits for other work. A server with `timeout` would close a silent connection, and answers no empty line.
    pub(crate) async fn keep_during<T>(&mut self, work: impl Future<Output = Result<T>>) -> Result<T> {
        let mut work = std::pin::pin!(work);
        loop {
            match timeout(KEEP_ALIVE_EVERY, &mut work).await {
                Ok(result) => return result,
                Err(_) => self.send(b"\r\n").await?,
            }
        }
    }

    /// Reads the replies that a cancelled call has left.
    pub(crate) async fn skip_replies(&mut self) -> Result<()> {
        let token = crate::random_id();
        self.send(&[cmd!["DISCARD"], cmd!["ECHO", token]].concat()).await?;
        while bytes(&self.any_reply().await?) != token.as_bytes() {}
        Ok(())
    }

    pub(crate) async fn select(&mut self, database: u32) -> Result<()> {
        self.call(select(database)).await.map(drop)
    }

    pub(crate) async fn info(&mut self) -> Result<Info> {
        Ok(Info::of(&self.call(cmd!["INFO"]).await?))
    }

    /// The memory of each key in bytes.
    pub(crate) async fn sizes(&mut self, keys: &[Vec<u8>]) -> Result<Vec<u64>> {
        let questions: Vec<_> = keys.iter().map(|key| cmd!["MEMORY", "USAGE", key]).collect();
        Ok(self.pipeline(&questions).await?.iter().map(number).collect())
    }

    /// None if the server does not tell.
    pub(crate) async fn setting(&mut self, name: &str) -> Result<Option<String>> {
        let pair = self.try_call(cmd!["CONFIG", "GET", name]).await?;
        Ok(pair.and_then(|pair| items(&pair).get(1).map(text)))
    }

    /// All connections, but for those of replicas and subscribers.
    pub(crate) async fn clients(&mut self) -> Result<Vec<Client>> {
        let list = text(&self.call(cmd!["CLIENT", "LIST", "TYPE", "normal"]).await?);
        let client = |line: &str| {
            let field = |name| line.split(' ').find_map(|part| part.strip_prefix(name));
            let (id, database) = (field("id=")?.parse().ok()?, field("db=")?.parse().ok()?);
            Some(Client { id, name: field("name=")?.to_owned(), database })
        };
        Ok(list.lines().filter_map(client).collect())
    }

    /// The name and the code of each library of the applications.
    pub(crate) async fn libraries(&mut self) -> Result<Libraries> {
        let list = self.call(cmd!["FUNCTION", "LIST", "WITHCODE"]).await?;
        let library = |one| Some((text(items(one).get(1)?), bytes(items(one).last()?).to_vec()));
        Ok(items(&list).iter().filter_map(library).filter(|(_, code)| !marks::is_of_epoch(code)).collect())
    }

    async fn any_reply(&mut self) -> Result<Value> {
        loop {
            let mut rest = &self.input[..];
            let value = self.decoder.value(&mut rest);
            self.input.advance(self.input.len() - rest.len());
            let no_redis = |_| Error::Failed(format!("{} does not answer as Redis does", self.name));
            if let Some(value) = value.map_err(no_redis)? {
                return Ok(value);
            }
            self.input.reserve(64 << 10);
            if in_time(&self.name, self.stream.read_buf(&mut self.input)).await? == 0 {
                return Err(Error::Interrupted(format!("{} has closed the connection", self.name)));
            }
        }
    }

    fn accepted(&self, reply: Value) -> Result<Value> {
        let error = items(&reply).iter().chain([&reply]).find(|one| matches!(one, Value::Error(_)));
        let Some(line) = error.map(text) else { return Ok(reply) };
        // The arguments that an error quotes may be data, or a password.
        let message =
            format!("{} answers: {}", self.name, line.split(", with args").next().unwrap_or_default());
        let is_passing = line.split(' ').any(|word| PASSING.contains(&word));
        Err(if is_passing { Error::Interrupted(message) } else { Error::Failed(message) })
    }
}

impl Info {
    pub(crate) fn of(reply: &Value) -> Info {
        Info(text(reply))
    }

    pub(crate) fn text(&self, field: &str) -> Option<&str> {
        info::field(&self.0, field)
    }

    /// 0 if the field is missing.
    pub(crate) fn number(&self, field: &str) -> u64 {
        self.text(field).and_then(|text| text.parse().ok()).unwrap_or(0)
    }

    pub(crate) fn is_primary(&self) -> bool {
        self.text("role") == Some("master")
    }

    pub(crate) fn is_in_cluster_mode(&self) -> bool {
        self.number("cluster_enabled") > 0
    }

    pub(crate) fn has_module(&self, name: &str) -> bool {
        self.0.contains(&format!("module:name={name},"))
    }

    /// The number of keys in each database that has any. A replica also counts those that have expired.
    pub(crate) fn keys(&self) -> BTreeMap<u32, u64> {
        let database = |line: &str| {
            let (number, rest) = line.strip_prefix("db")?.split_once(":keys=")?;
            Some((number.parse().ok()?, rest.split(',').next()?.parse().ok()?))
        };
        self.0.lines().filter_map(database).collect()
    }

    pub(crate) fn has_expiring_keys(&self) -> bool {
        self.0.split(",expires=").skip(1).any(|count| !count.starts_with('0'))
    }

    /// The memory of the keys with their tables.
    pub(crate) fn data_bytes(&self) -> u64 {
        let other = ["used_memory_startup", "mem_replication_backlog", "mem_clients_normal"];
        self.number("used_memory").saturating_sub(other.map(|field| self.number(field)).iter().sum())
    }
}

pub(crate) fn select(database: u32) -> Vec<u8> {
    cmd!["SELECT", database.to_string()]
}

pub(crate) fn items(value: &Value) -> &[Value] {
    if let Value::Array(items) = value { items } else { &[] }
}

pub(crate) fn bytes(value: &Value) -> &[u8] {
    if let Value::Bulk(bytes) | Value::Status(bytes) | Value::Error(bytes) = value { bytes } else { &[] }
}

pub(crate) fn text(value: &Value) -> String {
    String::from_utf8_lossy(bytes(value)).into_owned()
}

/// 0 for a negative number, and for anything else.
pub(crate) fn number(value: &Value) -> u64 {
    if let Value::Number(number @ 0..) = value { *number as u64 } else { 0 }
}

async fn in_time<T>(name: &str, work: impl Future<Output = io::Result<T>>) -> Result<T> {
    let result = timeout(ANSWER_WITHIN, work).await.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into()));
    result.map_err(|error| lost(&name, &error))
}

fn lost(name: &dyn fmt::Display, error: &io::Error) -> Error {
    Error::Interrupted(format!("the connection to {name} fails: {error}"))
}
