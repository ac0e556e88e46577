//! Passes the requests of a client on to its broker.

use crate::connection::Connection;
use crate::coordinators::{CoordinatorQuestions, CoordinatorReset};
use crate::edits::ProduceEdits;
use crate::held::{self, HeldCommit, HeldWrite, TransactionEnd};
use crate::library::ClientLibrary;
use crate::order::Arrival;
use crate::peers::{self, GateAddresses};
use crate::pipe::{LENGTH_BYTES, Pipe, malformed};
use crate::responses::PendingRequest;
use crate::scope::{Question, Scope};
use crate::session::{InFlightGuard, Stage};
use crate::switchover::{Admission, Alias};
use crate::{apis, fetch, produce, rewrite};
use kafka_protocol::messages::ApiKey;
use kafka_protocol::messages::metadata_response::MetadataResponseBroker;
use primacy_base::Moment;
use primacy_runtime::{now, timeout};
use std::io;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::mpsc;

/// The largest request that is decoded. Requests with records are not decoded.
const DECODED_BYTES_MAX: usize = 4 << 20;

/// How long a connection may lead to another broker than that of its port: enough to ask for metadata.
const SUBSTITUTE_FOR: Duration = Duration::from_secs(1);

/// A client that has moved to this gate connects to the ports of its brokers within this time.
const MOVED_IDLE_MAX: Duration = Duration::from_secs(5);

/// Passes requests on until the client closes its stream.
pub(crate) async fn run<R: AsyncRead + Unpin, W: AsyncWrite + Unpin>(
    mut pipe: Pipe<R, W>,
    sent: mpsc::Sender<PendingRequest>,
    connection: &Connection<'_>,
) -> io::Result<()> {
    let connected_at = now();
    let mut bare_tokens = 0;
    let peer_port =
        connection.port.and_then(|port| connection.session.gate.peers.lock().peer_port(port)).map(Arc::new);
    let (mut questions, mut library) = (CoordinatorQuestions::default(), None);
    let mut has_moved = false;
    while has_next(&mut pipe, has_moved).await? {
        let producers = &connection.session.gate.producers;
        let admission = if bare_tokens > 0 {
            Admission::default()
        } else {
            producers.admit(&mut pipe, connection.session).await?
        };
        let mut awaited = begin(&mut pipe, connection).await?;
        producers.note_begun(&admission);
        check_broker(connection, connected_at)?;
        let (request, is_answered) = if bare_tokens > 0 {
            bare_tokens -= 1;
            pipe.pass_rest().await?;
            (None, true)
        } else {
            let mut request = header(pipe.peek().await?)?;
            (request.peer, request.is_committed) = (connection.peer(), admission.is_committed);
            if let (ApiKey::ApiVersions, 3..) = (request.key, request.version) {
                library = Some(ClientLibrary::named_in(pipe.peek_some(usize::MAX).await?));
            }
            if library == Some(ClientLibrary::Java) && request.key == ApiKey::Fetch {
                check_peers(connection, connected_at)?;
            }
            (request.library, request.peer_port) = (library, peer_port.clone());
            has_moved =
                library == Some(ClientLibrary::Librdkafka) && peer_port.is_some() && request.peer.is_none();
            request.reset = questions.reset(&request, library, &mut pipe).await?;
            let is_answered =
                pass(&mut pipe, &mut request, connection, admission.alias, &mut bare_tokens).await?;
            if let Some(awaited) = &mut awaited {
                awaited.is_write_unanswered = is_answered && request.is_idempotent;
                awaited.changes_settings =
                    matches!(request.key, ApiKey::AlterConfigs | ApiKey::IncrementalAlterConfigs);
            }
            (Some(request), is_answered)
        };
        if !is_answered || sent.capacity() == 0 {
            pipe.flush().await?;
        }
        if is_answered {
            let awaited = awaited.filter(|_| request.as_ref().is_none_or(|r| apis::is_awaited(r.key)));
            sent.send(PendingRequest { request, awaited }).await.map_err(|_| io::ErrorKind::BrokenPipe)?;
        }
    }
    pipe.close().await
}

/// What the gate remembers of a request.
#[derive(Debug)]
#[allow(clippy::struct_excessive_bools, reason = "each is a fact of another kind of request")]
pub(crate) struct Request {
    pub(crate) key: ApiKey,
    pub(crate) version: i16,
    pub(crate) correlation_id: [u8; 4],
    /// The scope of the gate when the request came.
    pub(crate) scope: Option<Arc<Scope>>,
    pub(crate) question: Question,
    /// Set at a peer port: the gate whose addresses the client gets.
    pub(crate) peer: Option<Arc<GateAddresses>>,
    /// Whether the client must not learn of other gates.
    pub(crate) stays: bool,
    pub(crate) library: Option<ClientLibrary>,
    /// The peer port that it came to, also if the gate of its client is lost.
    pub(crate) peer_port: Option<Arc<MetadataResponseBroker>>,
    pub(crate) reset: Option<CoordinatorReset>,
    /// Whether the request asks for the producer of a transactional id.
    pub(crate) is_transactional: bool,
    /// Whether the request is the heartbeat of a consumer that has joined its group before.
    pub(crate) has_joined: bool,
    /// Whether the request's producer id had the tag of the present epoch.
    pub(crate) is_tagged: bool,
    /// Whether the request has batches with the tag of another epoch.
    pub(crate) is_stale: bool,
    /// Whether the request ends a transaction that was committed before a switchover.
    pub(crate) is_committed: bool,
    /// Whether the request has batches of an idempotent producer outside any transaction.
    pub(crate) is_idempotent: bool,
    pub(crate) write: HeldWrite,
    /// When the request began to pass, if it writes with `acks=all`. An election may take any other write back.
    pub(crate) durable_write_at: Option<Moment>,
    /// What the answer waits for, if the request commits a transaction.
    pub(crate) commit: Option<Box<HeldCommit>>,
    pub(crate) end: Option<TransactionEnd>,
    /// Whether the request writes markers that are not known to abort.
    pub(crate) may_commit_by_marker: bool,
    /// The frame that the client gets instead of the broker's answer.
    pub(crate) refusal: Option<Vec<u8>>,
}

/// Waits while the session is paused. None for a request that passes all the same, because it writes nothing.
async fn begin<R: AsyncRead + Unpin, W: AsyncWrite + Unpin>(
    pipe: &mut Pipe<R, W>,
    connection: &Connection<'_>,
) -> io::Result<Option<InFlightGuard>> {
    loop {
        if let Some(awaited) = connection.session.begin(&connection.awaited) {
            return Ok(Some(awaited));
        }
        // The client's own gate may still wait for its transaction. KafkaJS asks any broker before it ends one.
        if connection.peer().is_some()
            && pipe.peek::<6>().await?[4..] == (ApiKey::FindCoordinator as i16).to_be_bytes()
        {
            return Ok(None);
        }
        pipe.flush().await?;
        connection.session.reaches(|stage| stage == Stage::Serving).await;
    }
}

/// Ends a connection that leads to a substitute once the broker of its port is back. Otherwise the client would
/// ask the wrong broker for ever.
fn check_broker(connection: &Connection<'_>, connected_at: Moment) -> io::Result<()> {
    let Some(port) = connection.port else { return Ok(()) };
    let brokers = connection.session.brokers.lock();
    let is_substitute = brokers.address_at(port).is_some_and(|own| *own != connection.broker);
    if is_substitute && now().since(connected_at) >= SUBSTITUTE_FOR {
        return Err(io::ErrorKind::ConnectionAborted.into());
    }
    Ok(())
}

/// Ends the connection of a Java consumer that may know no other gate, so that it asks for metadata. Otherwise the loss
/// of this gate would stop it for up to five minutes.
fn check_peers(connection: &Connection<'_>, connected_at: Moment) -> io::Result<()> {
    if connection.session.gate.peers.lock().may_be_unknown(connected_at, now()) {
        return Err(io::ErrorKind::ConnectionAborted.into());
    }
    Ok(())
}

/// Waits for the next request. The connection over which librdkafka `has_moved` to this gate ends when it is idle. If
/// this gate fell silent, the client would ask there for another one, and lose a second timeout.
async fn has_next<R: AsyncRead + Unpin, W: AsyncWrite + Unpin>(
    pipe: &mut Pipe<R, W>,
    has_moved: bool,
) -> io::Result<bool> {
    if has_moved {
        timeout(MOVED_IDLE_MAX, pipe.begin()).await.unwrap_or(Ok(false))
    } else {
        pipe.begin().await
    }
}

/// Reads the start of a frame, and refuses a request that does not pass.
fn header(frame: &mut [u8; 12]) -> io::Result<Request> {
    let [first, _, _, _, key_0, key_1, version_0, version_1, correlation_id @ ..] = *frame;
    let (number, version) = (i16::from_be_bytes([key_0, key_1]), i16::from_be_bytes([version_0, version_1]));
    let known = ApiKey::try_from(number).ok().and_then(|key| Some((key, apis::version_max(key)?)));
    let request = |key, version| {
        Ok(Request {
            key,
            version,
            correlation_id,
            scope: None,
            peer: None,
            stays: false,
            library: None,
            peer_port: None,
            reset: None,
            question: Question::Other,
            is_transactional: false,
            has_joined: false,
            is_tagged: false,
            is_stale: false,
            is_committed: false,
            is_idempotent: false,
            write: HeldWrite::default(),
            durable_write_at: None,
            commit: None,
            end: None,
            may_commit_by_marker: false,
            refusal: None,
        })
    };
    match known {
        Some((key, max)) if (0..=max).contains(&version) => request(key, version),
        // A client asks before it knows any version. No broker knows this one, so the broker refuses it in the
        // oldest format, and the client asks again.
        Some((key @ ApiKey::ApiVersions, _)) => {
            frame[6..8].copy_from_slice(&i16::MAX.to_be_bytes());
            request(key, 0)
        }
        // The first byte of a TLS handshake.
        _ if first == 0x16 => Err(malformed("the client speaks TLS, and the gate has no cert_file")),
        _ => Err(malformed(format!("request {number} in version {version} does not pass the gate"))),
    }
}

/// Passes one request on. Returns whether the broker answers it.
async fn pass<R: AsyncRead + Unpin, W: AsyncWrite + Unpin>(
    pipe: &mut Pipe<R, W>,
    request: &mut Request,
    connection: &Connection<'_>,
    alias: Option<Arc<Alias>>,
    bare_tokens: &mut u8,
) -> io::Result<bool> {
    let (session, key, version) = (connection.session, request.key, request.version);
    request.scope = session.gate.scope();
    let hold = session.hold();
    held::check(request, hold.as_deref())?;
    match (key, version) {
        (ApiKey::Produce, _) => {
            let mut edits = ProduceEdits::new(request.scope.clone(), alias);
            let arrival = match request.library {
                Some(ClientLibrary::Java) if !session.brokers.lock().is_single() => Arrival::AnyOrder,
                Some(_) | None => Arrival::InOrder,
            };
            session.sequences.load_copied().await;
            request.write = HeldWrite::new(hold, session.sequences.clone(), connection.port, arrival);
            let began = now();
            let produced =
                produce::pass(pipe, version, session.epoch, &mut edits, &mut request.write).await?;
            request.write.note_transaction(&session.transactions);
            request.question = edits.question();
            (request.is_stale, request.is_idempotent) = (produced.is_stale, produced.is_idempotent);
            request.durable_write_at = (produced.acks == -1 && version >= 3).then_some(began);
            return Ok(produced.acks != 0);
        }
        (ApiKey::Fetch, fetch::EPOCH_VERSION_MIN..) => fetch::pass_request(pipe).await?,
        _ if request.peer.is_some() && peers::is_listing(key) => {
            pipe.remove(DECODED_BYTES_MAX).await?;
            pipe.insert(&mut peers::list_nothing(request)?).await?;
        }
        _ if rewrite::reads_request(request, session) => {
            let frame = pipe.remove(DECODED_BYTES_MAX).await?;
            let frame = rewrite::request(frame, request, connection).await?;
            pipe.insert(&mut held::before_commit(frame, request, session).await?).await?;
        }
        (ApiKey::WriteTxnMarkers, _) => {
            let frame = pipe.remove(DECODED_BYTES_MAX).await?;
            request.may_commit_by_marker = !held::only_aborts(&frame, request);
            held::check(request, hold.as_deref())?;
            pipe.insert(&mut [&[0; LENGTH_BYTES], &frame[..]].concat()).await?;
        }
        (ApiKey::SaslHandshake, 0) => *bare_tokens = old_handshake(pipe).await?,
        _ => pipe.pass_rest().await?,
    }
    Ok(true)
}

/// Passes on the handshake of a client before Kafka 1.0. Returns how many frames without a header follow.
async fn old_handshake<R: AsyncRead + Unpin, W: AsyncWrite + Unpin>(pipe: &mut Pipe<R, W>) -> io::Result<u8> {
    pipe.pass(12).await?;
    pipe.classic_string().await?;
    let [_, _, mechanism @ ..] = pipe.take::<7>().await?;
    pipe.pass_rest().await?;
    match &mechanism {
        b"PLAIN" | b"OAUTH" => Ok(1),
        b"SCRAM" => Ok(2),
        _ => Err(malformed("this SASL mechanism needs a client of Kafka 1.0 or later")),
    }
}
