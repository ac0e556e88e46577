//! Copies the ACLs of clients, so that an authorizer on the standby lets them work there after a failover.
//!
//! The problem: clients must not change the standby's topics before the failover, and no client may get a
//! right there that it lacks on the active cluster. The idea: the mirror copies each ACL as it is, deny ACLs
//! first. Where clients use gates, they cannot reach the standby, so it copies the rights to change topics too, and narrows
//! an ACL that may concern other topics or groups to the mirrored ones. Elsewhere it leaves both out, and the status names what
//! is missing. The mirror does not touch the ACLs of its own users. An ACL that both clusters had is deleted when the source
//! deletes it.
//!
//! It also leaves out ACLs of the cluster, and denials for all users. If it logs in by certificate alone, it does not know its
//! own name, and so copies no ACL that could shut it out.

mod memory;
pub(crate) mod quotas;
mod users;

use super::topics::{SOURCE, STANDBY};
use crate::context::{Context, list};
use crate::findings::command::Command;
use crate::findings::{Finding, Role, Subject, own_user};
use crate::metadata::Occasion;
use memory::AclHistory;
use primacy_kafka::OWN_PREFIX;
use primacy_kafka::calls::{Acl, AclPattern, AclPlan, Resource, acls, create_acls, delete_acls, sort_acls};
use primacy_kafka::link::{LinkError, TopicSelection, Topology};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

const EVERY: Duration = Duration::from_secs(5);

/// The name of the operation in the status.
const COPYING: &str = "copying ACLs";

/// The name under which the status has what clients lack on the standby. It stays while the source does not
/// answer, because that is when it is needed.
pub const CLIENT_RIGHTS: &str = "rights of clients";

/// Copies until it is dropped.
pub(crate) async fn run(context: Arc<Context>) {
    loop {
        if context.plan.authority.holds()
            && let Err(e) = follow(&context, Occasion::Routine).await
        {
            tracing::debug!(group = context.plan.group, "copying rights: {e}");
        }
        tokio::time::sleep(EVERY).await;
    }
}

/// Copies ACLs and quotas, and compares the users. The status names the permanent errors.
///
/// # Errors
/// A transient error.
pub(crate) async fn follow(context: &Context, occasion: Occasion) -> Result<(), LinkError> {
    let _alone = context.copying_rights.lock().await;
    let (lacking, quotas, users) =
        tokio::join!(copy(context), quotas::follow(context, occasion), users::compare(context));
    // The status already says which cluster does not answer.
    context.report_error(COPYING, lacking.as_ref().err().filter(|e| !e.is_transient()));
    let acls = lacking.map(|lacking| context.report_problem(CLIENT_RIGHTS, lacking));
    [acls, quotas, users]
        .into_iter()
        .find(|outcome| outcome.as_ref().is_err_and(LinkError::is_transient))
        .unwrap_or(Ok(()))
}

/// Returns what an operator should know.
async fn copy(context: &Context) -> Result<Option<String>, LinkError> {
    let both = tokio::try_join!(acls(&context.source, SOURCE), acls(&context.target, STANDBY));
    let (source, target) = both.inspect_err(|e| context.report_unknown(Subject::Acls, e))?;
    let Some(target) = target else {
        context.report_findings(Subject::Acls, source.map(|_| Finding::NoAuthorizer));
        return Ok(None);
    };
    let scope = Scope { context, at_source: context.source.topology(TopicSelection::All).await? };
    context.report_findings(
        Subject::Acls,
        never_copied(&scope, source.as_ref().unwrap_or(&BTreeSet::new()), &target),
    );
    let Some(source) = source else { return Ok(closed_topics(&scope, &target)) };
    // Until the mirror has listed the consumer groups, it narrows an ACL to none of them.
    let wide: Vec<Acl> = source.iter().filter(|acl| !scope.is_within_mirror(acl)).cloned().collect();
    let source = scope.narrowed(&source, &target);
    let memory = AclHistory::of(context, &source, &target);
    let gone = target.difference(&source).filter(|acl| memory.has(acl) && scope.has_held(acl));
    let (still_given, gone): (Vec<&Acl>, Vec<&Acl>) =
        gone.partition(|acl| wide.iter().any(|wide| wide.includes(acl)));
    let (revoked, mut gone): (Vec<&Acl>, Vec<&Acl>) = gone.into_iter().partition(|acl| scope.is_safe(acl));
    let staying: Vec<&Acl> = target.iter().filter(|acl| !revoked.contains(acl)).collect();
    let missing = source.iter().filter(|acl| scope.holds(acl) && !staying.iter().any(|t| t.includes(acl)));
    // Some clusters let all users in where no ACL is found. There the first ACL of a name shuts out all others, as it does on
    // the active cluster. So the mirror first admits itself, and leaves the transactional ids of other applications alone.
    let is_first = |acl: &Acl| !target.iter().any(|known| known.covers(acl));
    let own = own_user(&context.plan.target.security).filter(|_| context.plan.clients_use_gates);
    let is_of_all_ids =
        |acl: &Acl| acl.resource() == Resource::TransactionalId && acl.pattern == AclPattern::prefixed("");
    let may_copy = |acl: &Acl| {
        scope.is_safe(acl)
            && (!is_first(acl) || (own.is_some() && !is_of_all_ids(acl)))
            && (context.plan.clients_use_gates || !acl.is_about_changes())
    };
    let AclPlan { denials, rights, left } = sort_acls(missing.collect(), may_copy);
    let common = target.intersection(&source).filter(|acl| scope.has_held(acl));
    let common: Vec<&Acl> =
        common.chain([&denials, &rights, &gone, &still_given].into_iter().flatten().copied()).collect();
    let first = denials.iter().chain(&rights).filter(|acl| is_first(acl));
    let admissions: BTreeSet<Acl> = first.filter_map(|acl| Some(acl.opened_to(own?))).collect();
    for created in [admissions.iter().collect(), denials, rights] {
        context.may_write()?;
        create_acls(&context.target, &created).await?;
    }
    if !revoked.is_empty() {
        context.may_delete().await?;
        delete_acls(&context.target, &revoked).await?;
    }
    for acl in revoked {
        tracing::info!(group = context.plan.group, %acl, "deleted on the standby, as on the active cluster");
    }
    memory.replace(context, &common).await?;
    gone.retain(|acl| scope.holds(acl));
    let standby = &context.plan.target;
    let when = if context.plan.clients_use_gates { "" } else { " once the clients use gates" };
    let left = list(&left).zip(left.first()).map(|(acls, first)| {
        let add = Command::add_acl(standby, first);
        format!(
            "these ACLs are not on the standby, and no failover creates them: {acls}; create them{when}; for the first, {add}"
        )
    });
    let gone = list(gone).map(|acls| {
        format!("these ACLs were deleted on the active cluster only; delete them on the standby too: {acls}")
    });
    Ok(gone.into_iter().chain(left).reduce(|gone, left| format!("{gone}; {left}")))
}

/// Names the denials that only the standby has, and the rights on the cluster that the users of mirrored topics lack there.
fn never_copied(scope: &Scope<'_>, source: &BTreeSet<Acl>, target: &BTreeSet<Acl>) -> Vec<Finding> {
    let standby = &scope.context.plan.target;
    let is_of_client = |acl: &Acl| {
        acl.resource() == Resource::Cluster
            && source
                .iter()
                .any(|other| other.principal == acl.principal && other.is_of_topic() && scope.holds(other))
    };
    let is_only = |acl: &Acl, other: &BTreeSet<Acl>| !other.iter().any(|known| known.includes(acl));
    let denials = target
        .difference(source)
        .filter(|acl| acl.denies() && (scope.holds(acl) || is_of_client(acl)) && is_only(acl, source));
    let denials = denials.map(|acl| Finding::Denial {
        on: Role::Standby,
        acl: acl.clone(),
        remove: Command::remove_acl(standby, acl),
    });
    let rights = source.difference(target).filter(|acl| is_of_client(acl) && is_only(acl, target));
    denials
        .chain(
            rights.map(|acl| Finding::ClusterRight { acl: acl.clone(), add: Command::add_acl(standby, acl) }),
        )
        .collect()
}

/// Names the mirrored topics that no ACL of the standby opens to a client. The source has no authorizer, so there
/// is nothing to copy.
fn closed_topics(scope: &Scope<'_>, target: &BTreeSet<Acl>) -> Option<String> {
    let rights = target.iter().filter(|acl| acl.is_of_topic() && !acl.denies() && scope.holds(acl));
    let rights: Vec<&Acl> = rights.collect();
    let mirrored = scope.at_source.topics.keys().filter(|topic| scope.context.plan.topics.match_topic(topic));
    let closed: Vec<&String> =
        mirrored.filter(|topic| !rights.iter().any(|acl| acl.pattern.matches(topic))).collect();
    list(closed).map(|closed| {
        format!(
            "only the standby runs an authorizer, and no ACL there lets a client use these topics; create ACLs \
             for the clients and their groups before they move: {closed}"
        )
    })
}

/// The topics and groups of a mirror.
struct Scope<'a> {
    context: &'a Context,
    at_source: Topology,
}

impl Scope<'_> {
    /// Whether an ACL is about something that is mirrored, and not one of the mirror's own users.
    fn holds(&self, acl: &Acl) -> bool {
        let (plan, status) = (&self.context.plan, self.context.status.borrow());
        let is_in_use = match (acl.pattern.literal(), acl.resource()) {
            (Some(_), _) | (None, Resource::TransactionalId | Resource::Cluster) => true,
            (None, Resource::Topic) => {
                self.at_source.topics.keys().any(|t| plan.topics.match_topic(t) && acl.pattern.matches(t))
            }
            (None, Resource::Group) => status.groups.keys().any(|group| acl.pattern.matches(group)),
        };
        is_in_use && self.has_held(acl)
    }

    /// Like `holds`, but also true for an ACL of many names whose topics or groups are gone.
    fn has_held(&self, acl: &Acl) -> bool {
        let plan = &self.context.plan;
        let is_meant = acl.pattern.literal().is_none_or(|name| match acl.resource() {
            Resource::Topic => plan.topics.match_topic(name),
            Resource::Group => plan.groups.match_group(name),
            Resource::TransactionalId | Resource::Cluster => !name.starts_with(OWN_PREFIX),
        });
        is_meant
            && acl.resource() != Resource::Cluster
            && !acl.principal.strip_prefix("User:").is_some_and(|user| is_own_user(self.context, user))
    }

    /// Whether the mirror may copy or delete an ACL: it is only about names that are mirrored, and cannot shut the mirror out.
    fn is_safe(&self, acl: &Acl) -> bool {
        let plan = &self.context.plan;
        // Transactional ids belong to no group. A mirror in the other direction would copy a deleted ACL back.
        let is_of_all_groups = acl.resource() == Resource::TransactionalId && plan.topics.is_shared();
        let may_be_own =
            own_user(&plan.target.security).is_none() && (acl.denies() || !plan.clients_use_gates);
        self.is_within_mirror(acl) && !is_of_all_groups && !may_be_own
    }

    fn is_within_mirror(&self, acl: &Acl) -> bool {
        let plan = &self.context.plan;
        acl.pattern.literal().is_some()
            || match acl.resource() {
                Resource::Topic => plan.topics.match_all_with(acl.pattern.prefix()),
                Resource::Group => plan.groups.match_all_with(acl.pattern.prefix()),
                Resource::TransactionalId => true,
                Resource::Cluster => false,
            }
    }

    /// Replaces each ACL that reaches beyond the mirrored names, and that the standby lacks, by one for each of them.
    fn narrowed(&self, source: &BTreeSet<Acl>, target: &BTreeSet<Acl>) -> BTreeSet<Acl> {
        let plan = &self.context.plan;
        let topics: Vec<&String> =
            self.at_source.topics.keys().filter(|topic| plan.topics.match_topic(topic)).collect();
        let groups: Vec<String> = self.context.status.borrow().groups.keys().cloned().collect();
        let narrow = |acl: Acl| {
            if !plan.clients_use_gates
                || self.is_within_mirror(&acl)
                || !self.holds(&acl)
                || target.contains(&acl)
            {
                return vec![acl];
            }
            let names = if acl.is_of_topic() { topics.clone() } else { groups.iter().collect() };
            // A denial must also limit each right that holds for topics and groups to come.
            let limited = source
                .iter()
                .filter(|right| acl.denies() && acl.covers(right) && self.is_within_mirror(right));
            let named = names
                .into_iter()
                .filter(|name| acl.pattern.matches(name))
                .map(|name| AclPattern::named(name));
            named
                .chain(limited.map(|right| right.pattern.clone()))
                .map(|pattern| acl.narrowed_to(pattern))
                .collect()
        };
        source.iter().cloned().flat_map(narrow).collect()
    }
}

/// Whether the mirror logs in as this user. Without a login, that is the user of all such clients.
fn is_own_user(context: &Context, name: &str) -> bool {
    [&context.plan.source.security, &context.plan.target.security].into_iter().any(|security| {
        let users = security.sasl.iter().chain(&security.writers).map(|sasl| sasl.username.as_str());
        users.chain(security.sasl.is_none().then_some("ANONYMOUS")).any(|user| user == name)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_list_is_cut() {
        let acls: Vec<String> = (0..12).map(|n| format!("Read on topic t{n} for User:a")).collect();
        assert!(list(&acls).is_some_and(|list| list.ends_with("t9 for User:a, and 2 more")));
    }
}
