//! One connection, from its client to the target of its upstream session.

use crate::gate::GateOptions;
use crate::proxy_protocol;
use crate::relay;
use crate::session::UpstreamSession;
use crate::stats::{ConnectionSlot, add};
use primacy_runtime::{connect_tcp, timeout};
use rustix::net::sockopt;
use std::io;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;

/// When a silent peer is probed, how often, and how many unanswered probes close the connection: the values
/// of Redis.
const KEEPALIVE_AFTER: Duration = Duration::from_mins(5);
const KEEPALIVE_EVERY: Duration = Duration::from_secs(100);
const KEEPALIVE_PROBES: u32 = 3;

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

/// Makes a socket send at once, and notice a peer that is gone.
pub fn keep_alive(socket: &TcpStream) -> io::Result<()> {
    socket.set_nodelay(true)?;
    sockopt::set_socket_keepalive(socket, true)?;
    sockopt::set_tcp_keepidle(socket, KEEPALIVE_AFTER)?;
    sockopt::set_tcp_keepintvl(socket, KEEPALIVE_EVERY)?;
    Ok(sockopt::set_tcp_keepcnt(socket, KEEPALIVE_PROBES)?)
}

async fn prepare(
    client: &TcpStream,
    target: &mut TcpStream,
    session: &UpstreamSession,
    proxy_protocol: bool,
) -> io::Result<()> {
    keep_alive(client)?;
    keep_alive(target)?;
    if proxy_protocol {
        let header = proxy_protocol::header(client.peer_addr()?, client.local_addr()?);
        session.check()?;
        target.write_all(&header).await?;
    }
    Ok(())
}
