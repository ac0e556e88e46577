//! The client of one command, and the exit code for each of its errors.

use super::{Emergency, invalid_file};
use crate::args::Global;
use crate::exit::{Exit, Failure};
use crate::screen::Screen;
use primacy_client::{Builder, Client, ClientError};
use primacy_config::{NodeConfig, Secret, TlsFiles};
use primacy_core::{GroupSpec, SiteName};
use primacy_tls::Pems;
use primacy_wire::refusal::MISSING_ROLE;
use primacy_wire::{WireError, v1};
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::path::PathBuf;
use std::time::Duration;
use tonic::Code;

/// The client of one command, and the screen for its answer.
pub(crate) struct Ask {
    pub(crate) client: Client,
    pub(crate) screen: Screen,
    /// How long the command may wait for an answer.
    pub(crate) timeout: Duration,
    pub(super) login: Login,
}

/// Which nodes are asked, and as whom.
#[derive(Default)]
pub(super) struct Login {
    endpoints: Vec<String>,
    /// With these a command reaches the nodes while the name service is down.
    known_ips: BTreeMap<String, IpAddr>,
    pems: Option<Pems>,
    token: Option<Secret>,
    /// The site of the node whose key is used.
    pub(super) site: Option<SiteName>,
    /// The data directory of the node that `--as-node` names.
    pub(super) data_dir: Option<PathBuf>,
}

impl Login {
    fn of(global: &Global) -> Result<Login, Failure> {
        if let Some(path) = &global.as_node {
            let config = NodeConfig::load(path).map_err(|problems| invalid_file(path, &problems))?;
            super::serve::copy_mark::refuse_copy(&config.node.data_dir)?;
            let known_ips = primacy_node::site::saved_ips(&config.node.data_dir);
            return Ok(Login {
                known_ips,
                data_dir: Some(config.node.data_dir.clone()),
                ..Login::as_node(&config, vec![config.node.advertise.clone()])?
            });
        }
        let pems = read(files(global)?)?;
        let load = |file: &PathBuf| Secret::load(file).map_err(|problems| invalid_file(file, &problems));
        let token = global.token_file.as_ref().map(load).transpose()?;
        Ok(Login { endpoints: global.endpoints.clone(), pems, token, ..Login::default() })
    }

    fn as_node(config: &NodeConfig, endpoints: Vec<String>) -> Result<Login, Failure> {
        let pems = read(config.tls.as_ref().map(|tls| TlsFiles { crl: None, ..tls.files.clone() }))?;
        Ok(Login { endpoints, pems, site: Some(config.node.site.clone()), ..Login::default() })
    }

    fn builder(&self, endpoints: &[String], timeout: Duration) -> Builder {
        let mut builder = Client::builder(endpoints).deadline(timeout).known_ips(self.known_ips.clone());
        if let Some(Pems { ca, own, .. }) = self.pems.clone() {
            builder = own
                .into_iter()
                .fold(builder.authorities(ca), |builder, (cert, key)| builder.certificate(cert, key));
        }
        self.token.iter().fold(builder, |builder, token| builder.token(token.expose()))
    }
}

/// A client with the key of a node. It asks the other founding nodes first, because this one may be no member yet.
pub(super) fn client_of_node(config: &NodeConfig, timeout: Duration) -> Result<Client, Failure> {
    let own = &config.node.advertise;
    let others = config.cluster.peers.iter().map(|peer| &peer.address).filter(|address| *address != own);
    client_at(config, others.chain([own]).cloned().collect(), timeout)
}

/// A client with the key of a node, which asks the nodes at `endpoints`.
pub(super) fn client_at(
    config: &NodeConfig,
    endpoints: Vec<String>,
    timeout: Duration,
) -> Result<Client, Failure> {
    let login = Login::as_node(config, endpoints)?;
    login.builder(&login.endpoints, timeout).build().map_err(|error| failure_of(&error))
}

fn read(files: Option<TlsFiles>) -> Result<Option<Pems>, Failure> {
    files.map(|files| files.read()).transpose().map_err(|e| Failure::usage(e.reason).remedy(e.remedy))
}

pub(super) fn files(global: &Global) -> Result<Option<TlsFiles>, Failure> {
    let own = global.cert_file.clone().zip(global.key_file.clone());
    if own.is_none() && (global.cert_file.is_some() || global.key_file.is_some()) {
        return Err(Failure::usage("a certificate and its key belong together")
            .remedy("name both: --cert-file and --key-file"));
    }
    if global.ca_file.is_none() && (own.is_some() || global.token_file.is_some()) {
        return Err(Failure::usage("a certificate or a token needs TLS")
            .remedy("name the cluster's authority: --ca-file"));
    }
    Ok(global.ca_file.clone().map(|ca| TlsFiles { ca, own, crl: None }))
}

impl Ask {
    /// Opens no connection yet.
    pub(crate) fn new(global: &Global, screen: Screen) -> Result<Self, Failure> {
        let login = Login::of(global)?;
        let client =
            login.builder(&login.endpoints, global.timeout).build().map_err(|error| failure_of(&error))?;
        Ok(Ask { client, screen, timeout: global.timeout, login })
    }

    /// The client for a request that may go without its approval.
    pub(crate) fn client_in(&self, emergency: &Emergency) -> Result<Client, Failure> {
        if emergency.emergency.is_none() {
            return Ok(self.client.clone());
        }
        let builder = self.login.builder(&self.login.endpoints, self.timeout);
        let builder = emergency.emergency.iter().fold(builder, Builder::emergency);
        builder.build().map_err(|error| failure_of(&error))
    }

    /// A client of one node alone.
    pub(crate) fn client_of(&self, address: &str) -> Result<Client, ClientError> {
        self.client_within(address, self.timeout)
    }

    /// A client of one node alone, with its own timeout.
    pub(crate) fn client_within(&self, address: &str, timeout: Duration) -> Result<Client, ClientError> {
        self.login.builder(&[address.to_owned()], timeout).build()
    }

    /// A group as the cluster knows it.
    pub(crate) async fn spec_of(&self, group: &str) -> Result<GroupSpec, Failure> {
        let request = v1::StatusRequest { group: Some(group.to_owned()) };
        let answer = self.client.admin().status(request).await.map_err(|error| failure_of(&error))?;
        let spec = answer.groups.into_iter().find_map(|status| status.spec);
        understood(spec.ok_or_else(|| WireError::missing("groups.spec")).and_then(GroupSpec::try_from))
    }

    /// The site of the primary, if it is known.
    pub(crate) async fn site_of_primary(&self, group: &str) -> Option<String> {
        let primary = self.client.get_primary(group, v1::Consistency::Linearizable).await;
        primary.ok().and_then(|primary| primary.site)
    }
}

/// Converts a part of an answer, or says that this version does not understand it.
pub(crate) fn understood<T>(converted: Result<T, WireError>) -> Result<T, Failure> {
    converted.map_err(|error| {
        Failure::failed(format!("the answer has a part that this version does not understand: {error}"))
            .remedy(format!("use the version of the nodes; this is {}", env!("CARGO_PKG_VERSION")))
    })
}

/// Turns an error of the client into a failure of the command.
pub(crate) fn failure_of(error: &ClientError) -> Failure {
    let message = error.to_string();
    match error {
        ClientError::Refused { rule, message } => {
            Failure { may_name_no_group: rule == MISSING_ROLE, ..Failure::refused(rule, message) }
        }
        ClientError::Invalid { field, reason, remedy } => {
            Failure::usage(format!("{field}: {reason}")).remedy(remedy)
        }
        // The message already says what to do.
        ClientError::NotFound { .. } => Failure { may_name_no_group: true, ..Failure::usage(message) },
        ClientError::Other(status) if status.code() == Code::Unimplemented => {
            Failure::failed("the node at that address does not offer this command")
                .remedy("name the `listen` address of a node by --endpoints, not its `directory`")
        }
        ClientError::Compacted { .. } | ClientError::Other(_) => Failure::failed(message),
        ClientError::NoLeader { .. } | ClientError::Stale { .. } => Failure::new(Exit::NoLeader, message)
            .remedy(
                "a majority of the nodes must run and see each other; primacy cluster status shows which do",
            ),
        ClientError::Unreachable { .. } => Failure::new(Exit::NoLeader, message).remedy(
            "is a node running there? name others with --endpoints HOST:PORT,... or PRIMACY_ENDPOINTS",
        ),
        // `Exit::Unknown` already says that the outcome is unknown.
        ClientError::TimedOut { outcome_unknown: true, detail } => Failure::new(Exit::Unknown, detail)
            .remedy("it may have been executed, or may still be; primacy status shows the state"),
        ClientError::TimedOut { outcome_unknown: false, .. } => Failure::new(Exit::NoLeader, message)
            .remedy("nothing was changed; wait longer with --timeout, or ask other nodes with --endpoints"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_error_of_the_client_has_an_exit_code_and_a_remedy() {
        let text = || "something".to_owned();
        let timed_out = |outcome_unknown| ClientError::TimedOut { outcome_unknown, detail: text() };
        let invalid = ClientError::Invalid { field: text(), reason: text(), remedy: text() };
        for (error, code) in [
            (ClientError::Other(tonic::Status::internal("no")), 1),
            (ClientError::Other(tonic::Status::unimplemented("")), 1),
            (ClientError::Compacted { oldest: 5 }, 1),
            (invalid, 2),
            (ClientError::NotFound { code: text(), message: text() }, 2),
            (ClientError::Refused { rule: text(), message: text() }, 3),
            (ClientError::NoLeader { detail: text() }, 4),
            (ClientError::Stale { age_ms: 1, bound_ms: 1 }, 4),
            (ClientError::Unreachable { detail: text() }, 4),
            (timed_out(false), 4),
            (timed_out(true), 5),
        ] {
            let failure = failure_of(&error);
            assert_eq!(failure.exit.code(), code, "{error}");
            assert!(failure.remedy.is_some() || matches!(code, 1..=3), "{error}");
        }
    }
}
