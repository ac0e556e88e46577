//! Shows what a library may hide from its application: a connection that it replaced, or a script that it
//! loaded again.

use parking_lot::Mutex;
use std::sync::Arc;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;

const UNKNOWN_SCRIPT: &[u8] = b"-NOSCRIPT";

type Incidents = Arc<Mutex<Vec<String>>>;

/// A relay in front of a gate. Dropping it closes its connections.
pub struct Tap {
    pub address: String,
    incidents: Incidents,
    _task: JoinSet<()>,
}

impl Tap {
    pub async fn start(gate: &str) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let (incidents, mut task) = (Incidents::default(), JoinSet::new());
        task.spawn(accept(listener, gate.to_owned(), incidents.clone()));
        Self { address, incidents, _task: task }
    }

    /// What has happened since the last call.
    pub fn take_incidents(&self) -> Vec<String> {
        std::mem::take(&mut self.incidents.lock())
    }
}

async fn accept(listener: TcpListener, gate: String, incidents: Incidents) {
    let mut relays = JoinSet::new();
    loop {
        let (client, _) = listener.accept().await.unwrap();
        relays.spawn(relay(client, gate.clone(), incidents.clone()));
    }
}

async fn relay(mut client: TcpStream, gate: String, incidents: Incidents) {
    let note = |what: &str| incidents.lock().push(format!("{what} at {gate}"));
    let Ok(mut upstream) = TcpStream::connect(&gate).await else {
        return note("the gate refused a connection");
    };
    client.set_nodelay(true).and(upstream.set_nodelay(true)).unwrap();
    let ((mut requests, mut to_client), (mut replies, mut to_gate)) = (client.split(), upstream.split());
    let pass_replies = async {
        let mut buffer = [0; 4096];
        while let Ok(length @ 1..) = replies.read(&mut buffer).await {
            if buffer[..length].windows(UNKNOWN_SCRIPT.len()).any(|bytes| bytes == UNKNOWN_SCRIPT) {
                note("a script was unknown");
            }
            if to_client.write_all(&buffer[..length]).await.is_err() {
                return "the client closed a connection";
            }
        }
        "the gate closed a connection"
    };
    note(tokio::select! {
        end = pass_replies => end,
        _ = tokio::io::copy(&mut requests, &mut to_gate) => "the client closed a connection",
    });
}
