//! `no_minority_promotion` and `linearizable_directory`: at most one node has a valid quorum lease at
//! any instant, and that node has applied every state that was ever returned to a client. Nodes check
//! this lease before they act, grant a lease or answer. No leader acts on a member after the leader of a
//! later term has taken over.

use crate::world::World;
use primacy_core::Action;

/// Runs when a quorum has answered or an entry was applied. The passing of time can only end a quorum lease.
pub(crate) fn check(world: &mut World) {
    let sits =
        |n: usize| world.nodes[n].alive && !world.nodes[n].frozen && world.nodes[n].leader_state.is_some();
    let mut sitting = (0..world.nodes.len()).filter(|n| sits(*n));
    // A single leader that has applied exactly what was answered violates nothing.
    if let (first, None) = (sitting.next(), sitting.next())
        && first.is_none_or(|n| world.nodes[n].raft.commit == world.truth.commit_answered)
    {
        return;
    }
    let mut acting = None;
    for n in 0..world.nodes.len() {
        let node = &world.nodes[n];
        if !node.alive || node.frozen || node.leader_state.is_none() || !world.has_authority(n) {
            continue;
        }
        if let Some(other) = acting {
            world.violate(
                "no_minority_promotion",
                format!("n{} and n{} both hold the quorum's lease", other + 1, n + 1),
            );
            return;
        }
        acting = Some(n);
        let commit = world.nodes[n].raft.commit;
        let answered = world.truth.commit_answered;
        if commit < answered {
            let text = format!("n{} would answer from entry {commit}, {answered} was answered before", n + 1);
            world.violate("linearizable_directory", text);
        }
        world.truth.commit_answered = answered.max(commit);
    }
}

/// A leader is about to act on a member.
pub(crate) fn acts(world: &mut World, n: usize, action: &Action) {
    let term = world.nodes[n].raft.term;
    let assumed = world.truth.state.leadership.filter(|l| l.term.0 > term);
    if let Some(later) = assumed {
        let (word, m) = (action.kind.word(), &action.member);
        let text = format!(
            "n{} does {word} to {m} in term {term}, n{} has taken over in {}",
            n + 1,
            later.node,
            later.term
        );
        world.violate("no_minority_promotion", text);
    }
}
