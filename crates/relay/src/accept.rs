//! Accepts or refuses new connections.

use crate::connection::Connection;
use crate::gate::GateOptions;
use crate::stats::{Counters, add};
use crate::upstream::UpstreamController;
use primacy_runtime::Socket;
use std::sync::Arc;

pub(crate) struct Acceptor {
    options: Arc<GateOptions>,
    controller: Arc<UpstreamController>,
    counters: Arc<Counters>,
}

impl Acceptor {
    pub(crate) fn new(
        options: GateOptions,
        controller: Arc<UpstreamController>,
        counters: Arc<Counters>,
    ) -> Self {
        Self { options: Arc::new(options), controller, counters }
    }

    /// Connects `client` to the target, or closes the connection at once.
    pub(crate) fn admit(&self, client: Socket) {
        let slot = self.counters.slot(self.options.connections_max);
        let (Some(session), Some(slot)) = (self.controller.session(), slot) else {
            return add(&self.counters.refused, 1);
        };
        add(&self.counters.accepted, 1);
        let connection = Connection { client, session: session.clone(), slot };
        session.run(connection.serve(self.options.clone()));
    }
}
