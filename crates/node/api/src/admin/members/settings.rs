//! Tells the operator where a new member will run with other settings than before.

use primacy_core::{GroupName, GroupSpec, MemberSpec};
use primacy_redis::Inspection;

/// The `hz` on which the fence relies.
const HZ: u64 = 10;
/// The `hz` that Primacy gives a standby.
const HZ_STANDBY: u64 = 11;

type InspectedMember<'a> = (&'a GroupSpec, &'a MemberSpec, &'a Inspection);

pub(super) fn notes(inspected: &[InspectedMember<'_>]) -> Vec<(GroupName, String)> {
    let mut notes = Vec::new();
    for (group, member, found) in inspected {
        let backlog = found.resources.and_then(|resources| resources.backlog_note());
        let others = inspected.iter().filter(|(other, ..)| other.name == group.name);
        let texts = [backlog, hz(found), keyspace_events(found, others)].into_iter().flatten();
        notes.extend(texts.map(|text| (group.name.clone(), format!("note: {}: {text}", member.name))));
    }
    notes
}

fn hz(found: &Inspection) -> Option<String> {
    (found.hz > HZ_STANDBY).then(|| {
        format!(
            "Primacy lowers its hz from {} to {HZ}, because a fence would close later under load; it then looks for \
             expired keys every 100 ms",
            found.hz
        )
    })
}

/// Spring Session and others set this at their start, on the primary alone.
fn keyspace_events<'a>(
    found: &Inspection,
    mut others: impl Iterator<Item = &'a InspectedMember<'a>>,
) -> Option<String> {
    let events = &found.keyspace_events;
    let (_, lacking, _) =
        others.find(|(.., other)| !events.is_empty() && other.keyspace_events.is_empty())?;
    Some(format!(
        "it has notify-keyspace-events {events}, and {} has none; applications may no longer run CONFIG SET, so set it \
         on every member, in redis.conf too",
        lacking.name
    ))
}
