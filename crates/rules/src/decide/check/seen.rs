//! A request holds only for the primaries that its author has seen.

use super::{Refusal, Rule};
use primacy_core::{Epoch, GroupName, State};

/// Checks that no transition of the groups has begun after the epoch `seen`. Without one, nothing is checked.
///
/// # Errors
/// The first group that has changed.
pub fn unchanged_since(state: &State, groups: &[GroupName], seen: Option<Epoch>) -> Result<(), Refusal> {
    let Some(seen) = seen else { return Ok(()) };
    let changed =
        groups.iter().filter_map(|name| state.groups.get(name)).find(|group| group.epoch_last() > seen);
    changed.map_or(Ok(()), |group| {
        let (name, epoch) = (&group.spec.name, group.epoch_last());
        let message = format!(
            "{name} has changed since you saw it, and is at epoch {epoch} now; look again, and decide anew"
        );
        Err(Refusal { code: Rule::StaleEpoch, message })
    })
}
