//! Proves the identity of a caller, and checks its role.

use super::caller::Caller;
use super::clients::Clients;
use super::trail::Trail;
use crate::opaque::Opaque;
use metrics::counter;
use primacy_config::NodeConfig;
use primacy_consensus::Consensus;
use primacy_core::state::findings::Rule;
use primacy_core::state::findings::shell_word;
use primacy_core::{AccessRole, GroupName, Identity, NodeId, Scope, State};
use primacy_node_grpc::Origin;
use primacy_runtime::wall;
use primacy_wire::Refusal;
use primacy_wire::refusal::{FORMER_NODE, MISSING_ROLE, NO_IDENTITY, RETIRED_NODE};
use std::sync::Arc;
use std::sync::atomic::Ordering;

/// The only action that may name a group which does not exist yet.
pub(crate) const APPLY: &str = "apply";

/// Checks identities and roles.
pub(super) struct Guard {
    pub(super) config: Opaque<Arc<NodeConfig>>,
    pub(super) consensus: Opaque<Consensus>,
    pub(super) trail: Arc<Trail>,
    pub(super) clients: Arc<Clients>,
}

impl Guard {
    /// A node that has not joined yet knows no members. A successor has the certificate of its original id.
    pub(super) fn may_be_member(&self, node: NodeId) -> bool {
        let nodes = self.consensus.membership().nodes;
        nodes.is_empty() || nodes.keys().any(|member| *member == node || member.succeeds(node))
    }

    /// Refuses a node that has left for good, and its successors.
    pub(super) fn check_not_retired(&self, node: NodeId) -> Result<(), Refusal> {
        if !self.consensus.read(|state| state.admin.settings.retired_nodes.contains(&node.original())) {
            return Ok(());
        }
        let message = format!(
            "node {node} has left the cluster for good, and its certificates are revoked; `primacy site add` and \
             `primacy site replace` write the files of a new node"
        );
        Err(Refusal::rule(RETIRED_NODE, message))
    }

    /// The refusal of a node that is no member. The key of a former node may be lost with its host, so an admin decides.
    pub(super) fn not_a_member(&self, origin: &Origin, node: NodeId) -> Refusal {
        let refusal =
            stranger(origin, &format!("node {node} is not in this cluster; use the files of one that is"));
        let admission = self.consensus.read(|state| {
            let former = state.refounding.as_ref()?.former_nodes.iter().rfind(|former| former.id.original() == node)?;
            Some(format!(
                "the cluster was founded anew without node {node}; when it runs with an empty data directory, an admin \
                 admits it: primacy cluster add {} --site {} --address {}",
                former.id.successor()?, former.site, former.address
            ))
        });
        admission.map_or(refusal, |message| Refusal::rule(FORMER_NODE, message))
    }

    /// Refuses a caller that lacks the role for one of the groups, or for the cluster if there are none.
    pub(super) fn permit_all(
        &self,
        caller: &Caller,
        role: AccessRole,
        groups: &[GroupName],
        action: &str,
    ) -> Result<(), Refusal> {
        let of_cluster = groups.is_empty().then_some(Scope::Cluster);
        groups
            .iter()
            .map(Scope::Group)
            .chain(of_cluster)
            .try_for_each(|scope| self.permit(caller, role, scope, action))
    }

    /// The identity that a token proves, or else the certificate of the connection.
    pub(crate) fn identify(&self, origin: &Origin, token: Option<&str>) -> Result<Option<Identity>, Refusal> {
        let identity = self.identify_even_retired(origin, token)?;
        if let Some(Identity::Node(node)) = identity {
            self.check_not_retired(node).inspect_err(|_| count_stranger(origin))?;
        }
        Ok(identity)
    }

    pub(super) fn identify_even_retired(
        &self,
        origin: &Origin,
        token: Option<&str>,
    ) -> Result<Option<Identity>, Refusal> {
        match (token, &origin.certified) {
            // A node without `[tls]` knows no tokens, and serves every caller.
            (Some(_), _) if self.config.tls.is_none() => Ok(None),
            (Some(_), _) if !origin.is_tls => {
                Err(stranger(origin, "a token counts only over TLS; this one is exposed: revoke it"))
            }
            (Some(secret), _) => {
                let known = self.consensus.read(|state| state.admin.settings.token_of(secret.trim(), wall()));
                if known.is_none() {
                    self.check_has_state()?;
                }
                known.map(Some).ok_or_else(|| {
                    stranger(origin, "the token is unknown, revoked or has ended; ask an admin for a new one")
                })
            }
            // A node keeps its connections when it renews its certificate.
            (None, Some((identity, ends_at)))
                if matches!(identity, Identity::Node(_)) || wall() <= *ends_at =>
            {
                Ok(Some(identity.clone()))
            }
            (None, Some(_)) => Err(stranger(
                origin,
                "the certificate of this connection has expired; connect with a new one",
            )),
            (None, None) => Ok(None),
        }
    }

    /// Refuses a caller without an identity, unless this node is open.
    pub(crate) fn check_open(&self, origin: &Origin) -> Result<(), Refusal> {
        if self.config.is_closed() {
            let message = "this cluster serves only callers with an identity; name its authority and your certificate or \
                           token: --ca-file, with --cert-file and --key-file, or with --token-file; on the host of \
                           a node, --as-node /etc/primacy/node.toml; a certificate \
                           needs a name that has no space at its ends, and does not begin with node: or token:";
            return Err(stranger(origin, message));
        }
        counter!("primacy_plain_requests_total").increment(1);
        Ok(())
    }

    /// Refuses a caller without that role. The audit trail gets the refusal if the caller has any role.
    ///
    /// A command tries the name of a Redis Cluster as a group first. If the caller has the role for all shards, the answer
    /// is the one that an admin gets: there is no such group.
    pub(crate) fn permit(
        &self,
        caller: &Caller,
        role: AccessRole,
        scope: Scope<'_>,
        action: &str,
    ) -> Result<(), Refusal> {
        if self.consensus.read(|state| caller.may(state, role, scope)) {
            return Ok(());
        }
        self.check_has_state()?;
        if let Scope::Group(name) = scope
            && action != APPLY
            && self.consensus.read(|state| {
                has_all_shards(state, name, |shard| caller.may(state, role, Scope::Group(shard)))
            })
        {
            return Err(Refusal::NotFound {
                code: Rule::UnknownGroup.word().to_owned(),
                message: format!("{name} is a Redis Cluster, and no group; name one of its shards"),
            });
        }
        counter!("primacy_requests_refused_total", "reason" => "role").increment(1);
        let (name, role) = (caller.name(""), role.word());
        let (place, flag, groups) = match scope {
            Scope::Group(group) => {
                (format!(" for group {group}"), format!(" --groups {group}"), vec![group.clone()])
            }
            Scope::Cluster => (" for all groups".to_owned(), String::new(), vec![]),
            Scope::Some => Default::default(),
        };
        let lack = format!("{name} lacks the role {role}{place}");
        self.trail.note_refusal(caller, action, groups, &lack);
        Err(Refusal::rule(
            MISSING_ROLE,
            format!("{lack}; an admin grants it: primacy access grant {} {role}{flag}", shell_word(&name)),
        ))
    }

    /// A node that has not joined knows no grants and no tokens. Its callers must ask another node, not give up.
    fn check_has_state(&self) -> Result<(), Refusal> {
        if self.consensus.read(|state| state.leadership.is_some()) {
            return Ok(());
        }
        let message =
            "this node has not joined its cluster yet, and knows no roles; ask another node".to_owned();
        Err(Refusal::Unavailable { message })
    }
}

/// Whether the name is that of a Redis Cluster, and each of its shards is permitted.
fn has_all_shards(state: &State, name: &GroupName, is_permitted: impl Fn(&GroupName) -> bool) -> bool {
    let mut shards = state.shards_of(name).peekable();
    !state.groups.contains_key(name)
        && shards.peek().is_some()
        && shards.all(|shard| is_permitted(&shard.spec.name))
}

fn stranger(origin: &Origin, message: &str) -> Refusal {
    count_stranger(origin);
    Refusal::rule(NO_IDENTITY, message)
}

/// Strangers are only counted, so that they cannot fill the log of Raft.
fn count_stranger(origin: &Origin) {
    counter!("primacy_requests_refused_total", "reason" => "no_identity").increment(1);
    origin.refusals.fetch_add(1, Ordering::Relaxed);
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::has_all_shards;
    use primacy_config::GroupsFile;
    use primacy_core::{Command, State, WallTime};

    const SHOP: &str = r#"
        [[redis]]
        name = "shop"
        [[redis.shard]]
        number = 1
        member = [
          { name = "a", site = "east", address = "127.0.0.1:7001" },
          { name = "b", site = "west", address = "127.0.0.1:7002" },
        ]
        [[redis.shard]]
        number = 2
        member = [
          { name = "a", site = "east", address = "127.0.0.1:7003" },
          { name = "b", site = "west", address = "127.0.0.1:7004" },
        ]
    "#;

    #[test]
    fn only_a_role_for_all_shards_covers_the_name_of_their_cluster() {
        let (mut state, groups) = (State::default(), GroupsFile::parse(SHOP).unwrap());
        let command =
            Command::ConfigureGroups { groups, prune: false, by: "test".to_owned(), at: WallTime(1) };
        state.apply(1, &command).unwrap();
        let found = [("shop", "shop-"), ("shop", "shop-1"), ("shop-1", "shop-"), ("other", "")].map(
            |(name, granted)| {
                has_all_shards(&state, &name.parse().unwrap(), |shard| shard.as_str().starts_with(granted))
            },
        );
        assert_eq!(found, [true, false, false, false]);
    }
}
