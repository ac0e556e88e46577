//! An operator names the member or the shard whose users are right.

use crate::trail::{Operation, Requester};
use crate::{Api, refuse};
use primacy_core::{AccessRole, ActOutcome, Group, GroupName, MemberName, State};
use primacy_wire::{Refusal, v1};
use tonic::Status;

impl Api {
    pub(super) async fn copy_users(
        &self,
        requester: &Requester,
        request: v1::CopyUsersRequest,
    ) -> Result<v1::CopyUsersResponse, Status> {
        let name: GroupName = refuse::name(&request.group, "group")?;
        let from: MemberName = refuse::name(&request.from, "from")?;
        let detail = format!("from {from}{}", if request.prune { ", with --prune" } else { "" });
        let operation = Operation::new("users", vec![name.clone()], detail);
        self.guard.permit_all(&requester.caller, AccessRole::Admin, &operation.groups, operation.action)?;
        self.read_as_leader(requester).await?;
        let group = self.consensus.read(|state| state.groups.get(&name).cloned());
        let group = group.ok_or_else(|| refuse::unknown_group(&name))?;
        let Some((source, member)) = self.consensus.read(|state| source_of(state, &group, &from)) else {
            let reason = format!("{name} has no Redis server {from}");
            let remedy = format!("`primacy status {name}` lists the members");
            return Err(Refusal::Invalid { field: "from".to_owned(), reason, remedy }.into());
        };
        let of_source = std::slice::from_ref(&source.spec.name);
        self.guard.permit_all(&requester.caller, AccessRole::Admin, of_source, operation.action)?;
        if request.dry_run {
            return Ok(self.services.copy_users(&group, (&source, &member), &request).await?);
        }
        self.trail.begin(requester.within).await?;
        self.trail.audit(requester, &operation, ActOutcome::Begun, None).await?;
        let copied = self.services.copy_users(&group, (&source, &member), &request).await;
        match &copied {
            Ok(answer) if answer.problems.is_empty() => {}
            Ok(answer) => {
                let left_out = format!("left out: {}", answer.problems.join("; "));
                self.trail.note_failure(requester, operation, &Refusal::rule("users", left_out));
            }
            Err(refusal) => self.trail.note_failure(requester, operation, refusal),
        }
        Ok(copied?)
    }
}

/// The member of that name with its group, or else the primary of that shard of the same Redis Cluster.
fn source_of(state: &State, group: &Group, from: &MemberName) -> Option<(Group, MemberName)> {
    if group.spec.is_redis() && group.spec.member(from).is_some() {
        return Some((group.clone(), from.clone()));
    }
    let shard = state
        .shards_of(&group.spec.shard()?.cluster)
        .find(|shard| shard.spec.name.as_str() == from.as_str())?;
    Some((shard.clone(), shard.primary.as_ref()?.member.clone()))
}
