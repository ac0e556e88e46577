//! Gives a running node another node.toml.
//!
//! Gates, credentials, webhooks and hooks follow it. Connections whose settings stay the same stay open.

use crate::observe::Neighbours;
use crate::open_files;
use crate::site::SiteServices;
use futures::future::BoxFuture;
use primacy_config::{GateConfig, NodeConfig};
use primacy_core::Execution;
use primacy_runtime::watch;
use std::sync::Arc;

/// Changes a running node.
pub struct Reloader {
    pub(crate) services: Arc<SiteServices>,
    pub(crate) neighbours: Arc<Neighbours>,
    pub(crate) latest: watch::Sender<Arc<NodeConfig>>,
}

impl Reloader {
    /// Puts `config` in force. Returns the sections whose changes need a restart.
    ///
    /// # Errors
    /// A new gate cannot listen, or has no group and would replace one that has. Nothing has changed then.
    pub fn reload(
        &mut self,
        config: NodeConfig,
        execution: Execution,
    ) -> BoxFuture<'_, Result<Vec<&'static str>, String>> {
        Box::pin(async move {
            let (services, before) = (&self.services, self.services.latest());
            let has_group = |gate: &GateConfig| {
                services.consensus.read(|state| state.groups.values().any(|group| gate.names(&group.spec)))
            };
            let replaces_one = |gate: &GateConfig| {
                before.gates.iter().any(|old| old.listen == gate.listen && has_group(old))
            };
            if let Some(gate) = config.gates.iter().find(|gate| !has_group(gate) && replaces_one(gate)) {
                return Err(format!(
                    "gate.{}: there is no group {}; correct the name, or apply that group first",
                    gate.name_key(),
                    gate.group
                ));
            }
            let (added, removed) =
                services.gates.replace(&config, execution).await.map_err(|error| error.to_string())?;
            let unchanged = services.config.needs_restart_for(&config);
            if execution.is_dry() {
                return Ok(unchanged);
            }
            open_files::permit(&config.gates);
            self.latest.send(Arc::new(config));
            services.links.renew_access();
            services.note_gates_changed(added);
            services.remove_gates(removed).await;
            Ok(unchanged)
        })
    }

    /// The gates that `config` would close and open, in words. A changed gate is among both.
    pub fn foresee_gates(&self, config: &NodeConfig) -> Vec<String> {
        let before = self.services.latest();
        let only_in = |verb: &str, one: &NodeConfig, other: &NodeConfig| -> Vec<String> {
            let own =
                one.gates.iter().filter(|gate| !other.gates.iter().any(|other| gate.is_same_gate(other)));
            own.map(|gate| format!("would {verb} the gate of {} at {}", gate.group, gate.listen)).collect()
        };
        [only_in("close", &before, config), only_in("open", config, &before)].concat()
    }

    /// Passes renewed certificates on to the Redis servers at this site. Runs until it is dropped.
    pub fn server_certificates(&self) -> BoxFuture<'static, ()> {
        Box::pin(crate::certificates::renew_at_servers(self.services.clone()))
    }

    /// Ends when this node learns that it has left the cluster for good.
    pub fn retired(&self) -> BoxFuture<'static, ()> {
        let neighbours = self.neighbours.clone();
        Box::pin(async move { neighbours.retired.notified().await })
    }

    /// Where the last error of the server on this host is noted, so that `primacy status` shows it.
    pub fn server_errors(&self) -> impl Fn(Option<String>) + use<> {
        let neighbours = self.neighbours.clone();
        move |error| neighbours.note_server_error(error)
    }

    /// Where the problems of this node's files are noted, so that `primacy status` shows them.
    pub fn problems(&self) -> impl Fn(&'static str, Option<String>) + use<> {
        let neighbours = self.neighbours.clone();
        move |file, problem| neighbours.note_file_problem(file, problem)
    }
}
