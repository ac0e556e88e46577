//! The addresses of hosts, and the ports that the shipped code opens.

use super::{Accepted, Net, SITES_MAX};
use parking_lot::Mutex;
use primacy_runtime::{BackendListener, Listener, Socket};
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::task::{Context, Poll, ready};

/// The first port that the kernel chooses by itself.
const FIRST_FREE_PORT: u16 = 32_768;

/// The address of a host. A node and the server at its site share one. The ranges are reserved for documentation, so
/// no machine has them.
pub(crate) fn ip_of(host: u64) -> IpAddr {
    let site = (host % SITES_MAX) as u8;
    if host < 2 * SITES_MAX { [192, 0, 2, site] } else { [198, 51, 100, site] }.into()
}

struct Port {
    address: SocketAddr,
    accepted: Mutex<Accepted>,
}

impl Net {
    /// Opens a port of `host`. The port 0 stands for any free one.
    pub(crate) fn open_port(&self, host: u64, port: u16) -> Listener {
        let address = SocketAddr::new(ip_of(host), if port == 0 { self.free_port() } else { port });
        let accepted = Mutex::new(self.accept_at(&address.to_string(), host));
        (Arc::new(Port { address, accepted }) as Arc<dyn BackendListener>).into()
    }

    pub(super) fn free_port(&self) -> u16 {
        let mut inner = self.inner();
        inner.last_port = inner.last_port.wrapping_add(1).max(FIRST_FREE_PORT);
        inner.last_port
    }
}

impl BackendListener for Port {
    fn poll_accept(&self, cx: &mut Context<'_>) -> Poll<Socket> {
        // The queue ends only with the process that has this port.
        ready!(self.accepted.lock().poll_recv(cx)).map_or(Poll::Pending, |socket| Poll::Ready(socket.into()))
    }

    fn local_addr(&self) -> SocketAddr {
        self.address
    }
}
