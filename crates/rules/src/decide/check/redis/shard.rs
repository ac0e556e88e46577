//! The conditions for moving the primary of a shard. A plain group gets no entry.

use crate::decide::check::Checklist;
use crate::decide::shards;
use primacy_core::Group;
use primacy_core::state::findings::Rule;
use primacy_core::view::View;

/// The successor would not know which slots are open.
pub(super) fn check_at_rest(list: &mut Checklist, group: &Group, view: &View) {
    let name = &group.spec.name;
    if shards::slots_move(group, view) {
        list.check(Rule::Slots, false, format!("slots of {name} are moving; wait until the resharding has ended, as `primacy status {name}` shows"));
    } else if group.spec.shard().is_some() {
        list.check(Rule::Slots, true, "no slot is moving");
    }
}

/// A primary that is down cannot finish its moves, so they do not prevent its failover.
pub(super) fn warn_of_moves(list: &mut Checklist, group: &Group, view: &View) {
    if shards::is_loss_unknown(group, view) {
        list.check(Rule::Warning, true, shards::KEYS_ON_THEIR_WAY);
    }
}
