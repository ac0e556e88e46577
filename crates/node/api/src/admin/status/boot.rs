//! Whether each member would restart fenced, as far as any node can tell.
//!
//! A node can read the configuration of servers only on its own host. So a verdict from a node that has read
//! the file outranks the others. If there is none, the verdict from the member's own site gives the reason.

use super::GroupView;
use primacy_core::view::BootFence;
use primacy_core::{FencePolicy, MemberSpec, Moment};
use primacy_redis::BootFault;

/// The verdict that counts. Each entry says whether its node is at the member's site, when it was reported,
/// and what the node found.
fn verdict<'a>(told: impl Iterator<Item = (bool, Moment, &'a BootFence)>) -> Option<&'a BootFence> {
    let rank = |(near, at, boot): &(bool, Moment, &BootFence)| {
        (!matches!(boot, BootFence::Unproven { .. }), *near, *at)
    };
    told.max_by_key(rank).map(|(_, _, boot)| boot)
}

impl GroupView<'_> {
    /// The verdict on a member; `None` if no node has an answer of it.
    pub(super) fn boot(&self, m: &MemberSpec) -> Option<&BootFence> {
        let seen = self.view.of(&self.group.spec.name, &m.name);
        let told = seen.filter_map(|(_, site, o)| {
            let (at, status) = match o.status() {
                Some(status) => (o.at, status),
                None => o.last_up.as_ref().map(|(at, status)| (*at, &**status))?,
            };
            Some((*site == m.site, at, &status.boot))
        });
        verdict(told)
    }

    /// One line for each member that may not restart as it should.
    pub(super) fn boot_notes(&self) -> Vec<String> {
        let spec = &self.group.spec;
        if !spec.is_redis() {
            return Vec::new();
        }
        let lines = |m: &MemberSpec| format!("primacy redis-conf --group {} --member {}", spec.name, m.name);
        let fault = |m: &MemberSpec| match self.boot(m)? {
            BootFence::Open { why } => BootFault::read(why).map(|fault| format!("{} {}", m.name, fault.text)),
            BootFence::Fenced | BootFence::Unproven { .. } => None,
        };
        let note = |m: &MemberSpec| match self.boot(m).filter(|_| spec.fence() != FencePolicy::None)? {
            BootFence::Fenced => None,
            BootFence::Open { why } => Some(format!(
                "{} would not restart fenced: {why}; append the lines that `{}` prints to its configuration",
                m.name,
                lines(m)
            )),
            BootFence::Unproven { why } => Some(format!(
                "that {} restarts fenced is unproven: {why}; see that it has the lines that `{}` prints",
                m.name,
                lines(m)
            )),
        };
        let unseen = self.unseen_note().filter(|_| spec.fence() != FencePolicy::None);
        spec.members.iter().filter_map(|m| fault(m).or_else(|| note(m))).chain(unseen).collect()
    }

    /// Names the members whose process no node sees.
    fn unseen_note(&self) -> Option<String> {
        let is_unseen = |m: &&MemberSpec| {
            let seen = self.view.of(&self.group.spec.name, &m.name);
            let mut answers = seen.filter_map(|(_, _, o)| o.status()).peekable();
            answers.peek().is_some() && answers.all(|status| status.condition.process_unseen)
        };
        let unseen: Vec<_> =
            self.group.spec.members.iter().filter(is_unseen).map(|m| m.name.as_str()).collect();
        (!unseen.is_empty()).then(|| {
            format!(
                "no node can see the process of {}, so a command that outlasts down_after causes a failover, and a \
                 client without a gate loses what that command writes; run a node on the same host, in the server's \
                 PID namespace or, if the server uses the network of the host, outside any container",
                unseen.join(", ")
            )
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_verdict_from_the_file_outranks_others_and_then_the_nearest_node_counts() {
        let open = BootFence::Open { why: "its file".to_owned() };
        let unproven = |why: &str| BootFence::Unproven { why: why.to_owned() };
        let (far, near) = (unproven("it is on another host"), unproven("its file cannot be read"));
        let of = |told: &[(bool, u64, &BootFence)]| {
            verdict(told.iter().map(|(near, at, boot)| (*near, Moment(*at), *boot))).cloned()
        };
        assert_eq!(of(&[]), None);
        assert_eq!(of(&[(false, 9, &far), (true, 3, &near), (false, 8, &far)]), Some(near.clone()));
        assert_eq!(of(&[(true, 9, &near), (false, 3, &open)]), Some(open.clone()));
        assert_eq!(of(&[(true, 3, &open), (true, 9, &BootFence::Fenced)]), Some(BootFence::Fenced));
    }
}
