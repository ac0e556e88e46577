//! Runs the rules of a connection without sockets, for fuzzing.

use crate::connection::Connection;
use crate::context::GateContext;
use crate::pipe::Pipe;
use crate::session::Session;
use crate::{KafkaGateOptions, Route, requests, responses};
use primacy_base::{Epoch, Moment};
use primacy_kafka::ClusterAccess;
use std::sync::Arc;
use tokio::sync::mpsc;

/// What a broker and its client get from a gate when the client sends `requests`, and the broker `answers`. Each
/// direction ends at its first error.
pub async fn replay(requests: &[u8], answers: &[u8]) -> (Vec<u8>, Vec<u8>) {
    let session = session(route(), Arc::default());
    let connection = Connection {
        session: &session,
        client: None,
        port: None,
        broker: String::new(),
        awaited: Arc::default(),
    };
    let ((sent, expected), mut to_broker, mut to_client) = (mpsc::channel(16), Vec::new(), Vec::new());
    let _ = tokio::join!(
        requests::run(Pipe::new(requests, &mut to_broker), sent, &connection),
        responses::run(Pipe::new(answers, &mut to_client), expected, &session),
    );
    (to_broker, to_client)
}

pub(crate) fn session(route: Route, gate: Arc<GateContext>) -> Arc<Session> {
    let options = KafkaGateOptions {
        group: "events".to_owned(),
        announce: "gate".to_owned(),
        ports: 1..=2,
        connections_max: 1,
    };
    Arc::new(Session::new(
        route,
        gate,
        Arc::new(options),
        Arc::default(),
        Arc::default(),
        Some(Arc::default()),
    ))
}

pub(crate) fn route() -> Route {
    Route {
        tls: crate::GateTls::default(),
        epoch: Epoch(7),
        cluster: ClusterAccess::default(),
        until: Moment(u64::MAX),
        hold: None,
        transaction_hold: None,
        switched_from: None,
    }
}
