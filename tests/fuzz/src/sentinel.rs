//! Any bytes from a client of Sentinel get answers, or end the connection.

use primacy_core::view::View;
use primacy_core::{Address, GroupName, Moment, NodeId, Revision, State};
use primacy_runtime::watch;
use primacy_sentinel::{Cluster, Events, Login, NamedGates, Nodes, SwitchoverRefusal};

/// A node without groups that serves every caller.
struct Empty;

impl Cluster for Empty {
    fn is_confirmed(&self, _: &primacy_core::GroupName) -> bool {
        false
    }

    fn doubt(&self) -> Option<String> {
        None
    }

    fn state<R>(&self, read: impl FnOnce(&State) -> R) -> R {
        read(&State::default())
    }

    fn view<R>(&self, _: Moment, read: impl Fn(&State, &View) -> R) -> R {
        read(&State::default(), &View::default())
    }

    fn revisions(&self) -> watch::Receiver<Revision> {
        watch::channel(Revision(0)).1
    }

    fn gates(&self) -> watch::Receiver<NamedGates> {
        watch::channel(NamedGates::default()).1
    }

    fn nodes(&self) -> Nodes {
        let address = Address { host: "127.0.0.1".to_owned(), port: 26_379, tls: false };
        Nodes { me: NodeId(1), address, others: vec![], quorum: 1 }
    }
}

impl Login for Empty {
    fn log_in(&mut self, _: &str, password: &str) -> bool {
        password.len() > 3
    }

    fn is_logged_in(&self) -> bool {
        true
    }

    fn sees(&self, _: &State, _: &GroupName) -> bool {
        true
    }

    fn note_server_named(&self, _: &GroupName) {}

    fn switch_over(&self, _: &GroupName) -> impl Future<Output = Result<(), SwitchoverRefusal>> {
        std::future::ready(Ok(()))
    }
}

/// Serves a connection that sends `said`, and returns the answers.
pub fn sentinel(said: &[u8]) -> Vec<u8> {
    let (mut answers, events) = (Vec::new(), Events::default());
    if let Ok(runtime) = tokio::runtime::Builder::new_current_thread().enable_time().build() {
        // An error ends the connection, which is right.
        let _ = runtime.block_on(primacy_sentinel::serve(
            tokio::io::join(said, &mut answers),
            1,
            &Empty,
            Empty,
            &events,
        ));
    }
    answers
}
