//! One connection, from its client to the target of its upstream session.

use crate::gate::GateOptions;
use crate::proxy_protocol;
use crate::relay;
use crate::session::UpstreamSession;
use crate::stats::{ConnectionSlot, add};
use primacy_runtime::{Socket, Unsent, open_socket, timeout};
use std::io;
use std::sync::Arc;
use tokio::io::AsyncWriteExt;

pub(crate) struct Connection {
    pub(crate) client: Socket,
    pub(crate) session: Arc<UpstreamSession>,
    /// Freed when both sockets are closed.
    pub(crate) slot: ConnectionSlot,
}

impl Connection {
    /// Connects to the target and relays until either side is done.
    pub(crate) async fn serve(self, options: Arc<GateOptions>) {
        let Connection { mut client, session, slot } = self;
        // Bytes that the kernel still buffers for the target must not arrive after the end of the session or of this process.
        let authority = session.target().authority();
        let connecting = timeout(options.connect_within, open_socket(&authority, Unsent::Forgotten)).await;
        let connected = connecting.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into()));
        let mut target = match connected {
            Ok(target) => target,
            Err(error) => {
                add(&session.counters().unreachable, 1);
                tracing::debug!(target = %session.target(), %error, "the gate's target cannot be reached");
                return;
            }
        };
        if prepare(&mut client, &mut target, &session, options.proxy_protocol).await.is_ok() {
            // The error needs no log: both peers see how the connection ends.
            let _ = relay::run(client, target, session, options.left_open_max).await;
        }
        drop(slot);
    }
}

async fn prepare(
    client: &mut Socket,
    target: &mut Socket,
    session: &UpstreamSession,
    proxy_protocol: bool,
) -> io::Result<()> {
    client.keep_alive()?;
    if proxy_protocol {
        let header = proxy_protocol::header(client.peer_addr()?, client.local_addr()?);
        session.check()?;
        target.write_all(&header).await?;
    }
    Ok(())
}
