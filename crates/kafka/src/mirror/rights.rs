//! Copies the ACLs of clients, so that an authorizer on the standby lets them work there after a failover.
//!
//! The problem: clients must not change the standby's topics before the failover, and no client may get a
//! right there that it lacks on the active cluster. The idea: the mirror copies each ACL as it is, denials
//! first, and leaves out those about changes of topics, and those that may concern other topics or groups of
//! the standby. The status names what is missing. ACLs of the mirror's own users are left alone, and none is
//! deleted: after a failover clients may depend on them.

use super::context::Context;
use crate::Security;
use crate::calls::{Acl, acls, create_acls};
use crate::link::{LinkError, Topology, Wanted};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

const EVERY: Duration = Duration::from_secs(5);

/// The most ACLs that the status names.
const NAMED_MAX: usize = 10;

/// The name of the operation in the status.
const COPYING: &str = "copying ACLs";

/// The name under which the status has what clients lack on the standby. It stays while the source does not
/// answer, because that is when it is needed.
pub const CLIENT_RIGHTS: &str = "rights of clients";

/// Copies until it is dropped.
pub(super) async fn run(context: Arc<Context>) {
    let mut seen = BTreeSet::new();
    loop {
        if context.plan.authority.holds() {
            let copied = copy(&context, &mut seen).await;
            // The status already says which cluster does not answer.
            context.tell(COPYING, copied.as_ref().err().filter(|e| !e.is_transient()));
            if let Ok(lacking) = copied {
                context.tell_words(CLIENT_RIGHTS, lacking);
            }
        }
        tokio::time::sleep(EVERY).await;
    }
}

/// Returns what an operator should know. `seen` has the ACLs that the source had since the mirror started.
async fn copy(context: &Context, seen: &mut BTreeSet<Acl>) -> Result<Option<String>, LinkError> {
    let source = acls(&context.source, "at the source").await?;
    let Some(target) = acls(&context.target, "on the standby").await? else { return Ok(None) };
    let scope = Scope { context, at_source: context.source.topology(Wanted::All).await? };
    let Some(source) = source else { return Ok(closed_topics(&scope, &target)) };
    let missing = source.iter().filter(|acl| scope.holds(acl) && !target.iter().any(|t| t.includes(acl)));
    // Some clusters let all users in where no ACL is found. There the first ACL would shut out all others.
    let is_first = |acl: &Acl| !target.iter().any(|known| known.covers(acl));
    let Sorted { denials, rights, left } =
        sort(missing.collect(), |acl| scope.is_safe(acl) && !is_first(acl));
    for created in [denials, rights] {
        context.may_write()?;
        create_acls(&context.target, &created).await?;
    }
    let gone = seen.iter().filter(|acl| !source.contains(acl) && target.contains(acl) && scope.holds(acl));
    let gone: Vec<&Acl> = gone.collect();
    let told = [
        (left, "are not on the standby; create them when the clients move there"),
        (gone, "were deleted on the active cluster only; delete them on the standby too"),
    ];
    let told = told.iter().filter(|(acls, _)| !acls.is_empty());
    let told: Vec<String> = told.map(|(acls, what)| format!("these ACLs {what}: {}", list(acls))).collect();
    seen.extend(source);
    Ok((!told.is_empty()).then(|| told.join("; ")))
}

/// Names the mirrored topics that no ACL of the standby opens to a client. The source has no authorizer, so there
/// is nothing to copy.
fn closed_topics(scope: &Scope<'_>, target: &BTreeSet<Acl>) -> Option<String> {
    let rights = target.iter().filter(|acl| acl.is_of_topic() && !acl.denies() && scope.holds(acl));
    let rights: Vec<&Acl> = rights.collect();
    let mirrored = scope.at_source.topics.keys().filter(|topic| scope.context.plan.topics.match_topic(topic));
    let closed: Vec<&String> =
        mirrored.filter(|topic| !rights.iter().any(|acl| acl.pattern.matches(topic))).collect();
    (!closed.is_empty()).then(|| {
        format!(
            "only the standby runs an authorizer, and no ACL there lets a client use these topics; create ACLs \
             for the clients and their groups before they move: {}",
            list(&closed)
        )
    })
}

fn list(items: &[impl ToString]) -> String {
    let named: Vec<String> = items.iter().take(NAMED_MAX).map(ToString::to_string).collect();
    let more = items.len().saturating_sub(NAMED_MAX);
    let more = if more > 0 { format!(", and {more} more") } else { String::new() };
    named.join(", ") + &more
}

/// What to do with ACLs that the standby lacks.
#[derive(Debug, Default, PartialEq, Eq)]
struct Sorted<'a> {
    /// To copy first.
    denials: Vec<&'a Acl>,
    /// To copy then.
    rights: Vec<&'a Acl>,
    /// Not to copy.
    left: Vec<&'a Acl>,
}

fn sort(missing: Vec<&Acl>, is_safe: impl Fn(&Acl) -> bool) -> Sorted<'_> {
    let mut sorted = Sorted::default();
    let (denials, rights): (Vec<&Acl>, Vec<&Acl>) = missing.into_iter().partition(|acl| acl.denies());
    // A denial for all users would shut out the mirror too.
    (sorted.left, sorted.denials) = denials
        .into_iter()
        .partition(|acl| acl.is_for_all_users() || acl.is_about_changes() || !is_safe(acl));
    let denied = sorted.left.clone();
    for acl in rights {
        // Without the denial, the right would be larger than on the active cluster.
        let is_limited = denied.iter().any(|denial| denial.limits(acl));
        let copied = !is_limited && !acl.is_about_changes() && is_safe(acl);
        if copied { sorted.rights.push(acl) } else { sorted.left.push(acl) }
    }
    sorted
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
        let is_own = [&plan.source.security, &plan.target.security].into_iter().any(|s| is_own(s, acl));
        let is_meant = match (acl.pattern.literal(), acl.is_of_topic()) {
            (Some(name), true) => plan.topics.match_topic(name),
            (Some(name), false) => plan.groups.match_group(name),
            (None, true) => {
                self.at_source.topics.keys().any(|t| plan.topics.match_topic(t) && acl.pattern.matches(t))
            }
            (None, false) => status.groups.keys().any(|group| acl.pattern.matches(group)),
        };
        is_meant && !is_own
    }

    /// Whether the mirror may copy an ACL: it is only about names that are mirrored, and the mirror knows its own
    /// name among the users.
    fn is_safe(&self, acl: &Acl) -> bool {
        let plan = &self.context.plan;
        let mirrored = if acl.is_of_topic() { &plan.topics } else { &plan.groups };
        let is_mirrored = acl.pattern.literal().is_some() || mirrored.match_all_with(acl.pattern.prefix());
        let by_certificate = |security: &Security| {
            let certified = |tls: &Arc<rustls::ClientConfig>| tls.client_auth_cert_resolver.has_certs();
            security.sasl.is_none() && security.tls.as_ref().is_some_and(certified)
        };
        is_mirrored && !by_certificate(&plan.target.security)
    }
}

/// Whether an ACL is about a user of the mirror. Without a login, that is the user of all such clients.
fn is_own(security: &Security, acl: &Acl) -> bool {
    let users = security.sasl.iter().chain(&security.writers).map(|sasl| sasl.username.as_str());
    let nameless = security.sasl.is_none().then_some("ANONYMOUS");
    let name = acl.principal.strip_prefix("User:");
    users.chain(nameless).any(|user| name == Some(user))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::calls::acl;

    /// Sorts ACLs in words. Those of the topic `other` are not safe.
    fn sorted(missing: &[&str]) -> [String; 3] {
        let missing: Vec<Acl> = missing.iter().map(|words| acl(words)).collect();
        let is_other = acl("Read on topic other for User:a").pattern;
        let sorted = sort(missing.iter().collect(), |acl| acl.pattern != is_other);
        [sorted.denials, sorted.rights, sorted.left].map(|acls| list(&acls))
    }

    #[test]
    fn rights_to_read_are_copied_and_rights_to_change_topics_are_left() {
        let (read, write) = ("Read on topic orders for User:a", "Write on topic orders for User:a");
        let (deny, group) = ("no Read on topic orders for User:b", "All on group * for User:a");
        let found = sorted(&[write, read, group, deny, "Read on topic other for User:a"]);
        assert_eq!(found[0], deny);
        assert_eq!(found[1], format!("{read}, {group}"));
        assert_eq!(found[2], format!("{write}, Read on topic other for User:a"));
    }

    #[test]
    fn no_right_is_copied_without_the_denial_that_limits_it() {
        let deny = "no Read on topic clicks-* for User:* from 10.0.0.1";
        let (limited, free) = ("Read on topic clicks-eu for User:a", "Read on topic orders for User:a");
        assert_eq!(
            sorted(&[limited, free, deny]),
            [String::new(), free.into(), format!("{deny}, {limited}")]
        );
    }

    #[test]
    fn a_long_list_is_cut() {
        let acls: Vec<Acl> = (0..12).map(|n| acl(&format!("Read on topic t{n} for User:a"))).collect();
        assert!(list(&acls.iter().collect::<Vec<_>>()).ends_with("t9 for User:a, and 2 more"));
    }
}
