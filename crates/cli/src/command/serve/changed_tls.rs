//! Takes a change between `redis://` and `rediss://` in `groups_file` member by member.
//!
//! The problem: the file changes for all members at once, but the servers restart in turn. The idea: a member keeps its
//! committed address until the leader would accept the new one, which it does when that standby answers there.

use crate::command::{failure_of, stored_keys};
use crate::exit::Failure;
use primacy_client::Client;
use primacy_core::GroupSpec;
use primacy_wire::v1;

/// Gives the members that are not ready for their new address the committed one. Returns why each of them waits.
pub(super) async fn hold_back(groups: &mut [GroupSpec], client: &Client) -> Result<Vec<String>, Failure> {
    let mut waiting = Vec::new();
    for committed in stored_keys::stored(client).await?.into_values() {
        let Some(spec) = groups.iter_mut().find(|spec| spec.name == committed.name) else { continue };
        for (n, known) in committed.members.iter().enumerate() {
            let Some(member) = spec.members.iter_mut().find(|member| member.name == known.name) else {
                continue;
            };
            if member.address == known.address || member.address.authority() != known.address.authority() {
                continue;
            }
            let mut changed = committed.clone();
            changed.members[n].address.clone_from(&member.address);
            if let Some(why) = refusal(&changed, client).await {
                waiting
                    .push(format!("{} of {} is not yet at {}: {why}", known.name, spec.name, member.address));
                member.address.clone_from(&known.address);
            }
        }
    }
    Ok(waiting)
}

async fn refusal(spec: &GroupSpec, client: &Client) -> Option<String> {
    let request = v1::ApplyGroupsRequest { groups: vec![spec.into()], dry_run: true, ..Default::default() };
    match client.admin().apply_groups(request).await {
        Ok(answer) => answer.problems.into_iter().next().map(|problem| problem.reason),
        Err(error) => Some(failure_of(&error).message),
    }
}
