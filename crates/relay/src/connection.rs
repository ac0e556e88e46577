//! One connection, from its client to the target of its upstream session.

use crate::gate::GateOptions;
use crate::proxy_protocol;
use crate::relay;
use crate::session::UpstreamSession;
use crate::stats::{ConnectionSlot, add};
use primacy_runtime::{connect_tcp, keep_alive, timeout};
use std::io;
use std::sync::Arc;
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;

pub(crate) struct Connection {
    pub(crate) client: TcpStream,
    pub(crate) session: Arc<UpstreamSession>,
    /// Freed when both sockets are closed.
    pub(crate) slot: ConnectionSlot,
}

impl Connection {
    /// Connects to the target and relays until either side is done.
    pub(crate) async fn serve(self, options: Arc<GateOptions>) {
        let Connection { client, session, slot } = self;
        let connecting = timeout(options.connect_within, connect_tcp(&session.target().authority())).await;
        let connected = connecting.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into()));
        let mut target = match connected {
            Ok(target) => target,
            Err(error) => {
                add(&session.counters().unreachable, 1);
                tracing::debug!(target = %session.target(), %error, "the gate's target cannot be reached");
                return;
            }
        };
        if prepare(&client, &mut target, &session, options.proxy_protocol).await.is_ok() {
            // The error needs no log: both peers see how the connection ends.
            let _ = relay::run(client, target, session, options.left_open_max).await;
        }
        drop(slot);
    }
}

async fn prepare(
    client: &TcpStream,
    target: &mut TcpStream,
    session: &UpstreamSession,
    proxy_protocol: bool,
) -> io::Result<()> {
    keep_alive(client)?;
    if proxy_protocol {
        let header = proxy_protocol::header(client.peer_addr()?, client.local_addr()?);
        session.check()?;
        target.write_all(&header).await?;
    }
    Ok(())
}
