//! Changes the grants, the tokens and the retention of the audit trail.

use super::approvals::{Change, ProtectedRequest};
use crate::Api;
use crate::trail::{Operation, Requester};
use primacy_core::state::findings::shell_word;
use primacy_core::{
    AccessRole, AdminCommand, CollectOrdered, Grant, Identity, LossBudget, NodeId, Retention, Settings,
    Token, WallTime,
};
use primacy_rules::decide::approval::{self, Effect};
use primacy_runtime::wall;
use primacy_wire::v1::waiting_request::Request;
use primacy_wire::{Refusal, v1};
use std::collections::BTreeSet;

/// Each request of a caller reads all grants.
const GRANTS_MAX: usize = 1_000;
const DAYS: std::ops::RangeInclusive<u64> = 30..=3_660;
/// Each snapshot contains so much of the trail while a node is down.
const BYTES: std::ops::RangeInclusive<u64> = 1 << 20..=64 << 20;

impl Api {
    /// Returns one line for each change.
    pub(super) async fn change_settings(
        &self,
        requester: &Requester,
        request: v1::ChangeSettingsRequest,
    ) -> Result<Vec<String>, Refusal> {
        let term = self.read_as_leader(requester).await?;
        self.trail.begin(requester.within).await?;
        let turn = self.turn(term, requester).await?;
        self.guard.permit_all(&requester.caller, AccessRole::Admin, &[], "settings")?;
        let (before, needs_approval) =
            self.consensus.read(|state| (state.admin.settings.clone(), state.settings_need_approval()));
        let next = changed(&before, &request, requester)?;
        next.retired_nodes
            .difference(&before.retired_nodes)
            .try_for_each(|node| self.check_retirement(*node))?;
        // A node that is no member protects no data, and is no person.
        let rest =
            Settings { version: before.version, retired_nodes: before.retired_nodes.clone(), ..next.clone() };
        let needs_approval = needs_approval && rest != before;
        let lines = differences(&before, &next);
        let mut operation = Operation::new("settings", vec![], lines.join("; "));
        let checked = self.consensus.read(|state| state.admin.check_settings(&next));
        checked.map_err(|rejected| self.trail.refused(requester, &operation, Refusal::from(&rejected)))?;
        if request.dry_run || (lines.is_empty() && requester.approved.is_none()) {
            return Ok(lines);
        }
        if needs_approval || requester.approved.is_some() {
            let mut requester = requester.clone();
            let caller = &mut requester.caller;
            if caller.emergency.as_ref().is_none_or(|reason| reason.trim().is_empty()) {
                caller.emergency = approval::emergency_of_node(caller.identity.as_ref());
            }
            let (request, effect) =
                (Change::Other(Request::Settings(request)), Effect::from_settings(&before, &next));
            let protected = ProtectedRequest { request, effect, role: AccessRole::Admin, epoch: 0 };
            operation = self.require_approval(&turn, &requester, operation, protected).await?;
        }
        turn.commit(requester, operation, AdminCommand::ChangeSettings(next).into()).await?;
        Ok(lines)
    }

    /// Only a node that is no member retires.
    fn check_retirement(&self, retired: NodeId) -> Result<(), Refusal> {
        let nodes = self.cluster_status().nodes;
        if let Some(node) = nodes.iter().find(|node| NodeId(node.id).original() == retired) {
            return Err(invalid(
                "retire_nodes",
                format!("n{} is in the cluster", node.id),
                "remove it first",
            ));
        }
        Ok(())
    }
}

fn invalid(field: &str, reason: String, remedy: &str) -> Refusal {
    Refusal::Invalid { field: field.to_owned(), reason, remedy: remedy.to_owned() }
}

fn changed(
    before: &Settings,
    request: &v1::ChangeSettingsRequest,
    requester: &Requester,
) -> Result<Settings, Refusal> {
    let mut next = Settings { version: before.version + 1, ..before.clone() };
    next.retired_nodes.extend(request.retire_nodes.iter().map(|id| NodeId(*id).original()));
    let is_revoked = |grant: &v1::Grant| {
        let covers = |r: &v1::Grant| {
            r.identity == grant.identity
                && [0, grant.role].contains(&r.role)
                && ["", &grant.groups].contains(&&*r.groups)
        };
        request.revoke.iter().any(covers)
    };
    next.grants.retain(|grant| {
        !(is_revoked(&grant.into()) || request.prune && matches!(grant.identity, Identity::Client(_)))
    });
    if let Some(token) = &request.token {
        let created_by = requester
            .caller
            .identity
            .as_ref()
            .map_or_else(|| requester.by.clone(), |identity| before.person(identity));
        add_token(&mut next, token, created_by)?;
    }
    for grant in &request.grant {
        let grant = Grant::try_from(grant.clone())?;
        match &grant.identity {
            Identity::Node(_) => {
                return Err(invalid(
                    "identity",
                    "a node has every role".to_owned(),
                    "name a certificate or a token",
                ));
            }
            Identity::Token(name) if !next.tokens.contains_key(name) => {
                return Err(invalid(
                    "identity",
                    format!("there is no token {name}"),
                    "create it first; see: primacy access token --help",
                ));
            }
            Identity::Token(_) | Identity::Client(_) => next.grants.insert(grant),
        };
    }
    let grants = &next.grants;
    next.tokens.retain(|name, _| {
        grants.iter().any(|grant| matches!(&grant.identity, Identity::Token(of) if of == name))
    });
    if next.grants.len() > GRANTS_MAX {
        return Err(invalid(
            "grant",
            format!("there would be more than {GRANTS_MAX} grants"),
            "use patterns for groups",
        ));
    }
    if request.prune_drills || !request.drills.is_empty() {
        next.drills = request.drills.iter().cloned().map(TryInto::try_into).collect::<Result<_, _>>()?;
    }
    if let Some(reason) =
        next.drills.iter().find_map(|plan| plan.window.as_ref()?.parse::<primacy_core::Window>().err())
    {
        return Err(invalid("drill.window", reason, "correct it"));
    }
    let given = request.retention.unwrap_or_default();
    let or = |given: u64, before: u64| if given == 0 { before } else { given };
    next.retention = Retention {
        days: or(given.days, before.retention.days),
        bytes: or(given.bytes, before.retention.bytes),
    };
    if !DAYS.contains(&next.retention.days) || !BYTES.contains(&next.retention.bytes) {
        return Err(invalid(
            "retention",
            "it is out of range".to_owned(),
            "keep 30 to 3660 days, and 1 MiB to 64 MiB",
        ));
    }
    Ok(next)
}

fn add_token(settings: &mut Settings, token: &v1::Token, created_by: String) -> Result<(), Refusal> {
    let v1::Token { name, hash, ends_at_us, .. } = token.clone();
    if hash.len() != 64 || WallTime(ends_at_us) <= wall() {
        return Err(invalid(
            "token",
            "it has no SHA-256, or has ended".to_owned(),
            "see how to create it: primacy access token --help",
        ));
    }
    // A request with the hash of the known token is a repetition, and no conflict.
    if settings.tokens.get(&name).is_some_and(|known| known.hash != hash && known.ends_at > wall()) {
        return Err(invalid(
            "token",
            format!("{name} exists"),
            &format!("choose another name, or: primacy access revoke token:{name}"),
        ));
    }
    settings.tokens.insert(name, Token { hash, ends_at: WallTime(ends_at_us), created_by });
    Ok(())
}

fn differences(before: &Settings, next: &Settings) -> Vec<String> {
    let created = next.tokens.iter().filter(|(name, token)| before.tokens.get(*name) != Some(token));
    let created = created.map(|(name, token)| format!("created: token:{name}, until {}", token.ends_at));
    let granted = next.grants.difference(&before.grants).map(|grant| format!("granted: {grant}"));
    let revoked = before.grants.difference(&next.grants).map(|grant| format!("revoked: {grant}"));
    let Retention { days, bytes } = next.retention;
    let kept = (next.retention != before.retention).then(|| {
        format!(
            "the audit trail keeps {days} days, and at most {} outside the archive",
            LossBudget::Bytes(bytes)
        )
    });
    let drills = |of: &Settings, other: &Settings, verb| {
        let line = |plan: &primacy_core::DrillPlan| {
            let groups: Vec<&str> = plan.groups.iter().map(primacy_core::GroupPattern::as_str).collect();
            let every = humantime::format_duration(std::time::Duration::from_millis(plan.every_ms));
            let notice = humantime::format_duration(std::time::Duration::from_millis(plan.notice_ms));
            format!(
                "{verb}: drills of {} every {every}, {}, announced {notice} before",
                groups.join(" "),
                plan.window.as_deref().unwrap_or("at any time")
            )
        };
        of.drills.iter().filter(|_| of.drills != other.drills).map(line).collect::<Vec<_>>()
    };
    let drills = [drills(before, next, "removed"), drills(next, before, "scheduled")].concat();
    let retired =
        next.retired_nodes.difference(&before.retired_nodes).map(|node| format!("retired: n{node}"));
    created
        .chain(granted)
        .chain(revoked)
        .chain(retired)
        .chain(tokens_left(before, next))
        .chain(kept)
        .chain(drills)
        .collect()
}

/// A person who loses a role still knows the tokens that they have created. Programs may depend on those.
fn tokens_left<'a>(before: &'a Settings, next: &'a Settings) -> impl Iterator<Item = String> + 'a {
    let revoked: BTreeSet<String> =
        before.grants.difference(&next.grants).map(|grant| grant.identity.to_string()).collect_ordered();
    next.tokens.iter().filter(move |(_, token)| revoked.contains(&token.created_by)).map(|(name, token)| {
        let (identity, by) = (shell_word(&format!("token:{name}")), &token.created_by);
        format!(
            "still valid: {identity}, which {by} has created; end it by: primacy access revoke {identity}"
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_end_of_a_role_names_the_tokens_that_its_holder_has_created() -> Result<(), primacy_wire::WireError>
    {
        let token = |by: &str| {
            (by.to_owned(), Token { hash: String::new(), ends_at: WallTime(1), created_by: by.to_owned() })
        };
        let next = Settings { tokens: ["ann", "dave"].map(token).into(), ..Settings::default() };
        let grant =
            v1::Grant { identity: "dave".into(), role: v1::AccessRole::Admin.into(), groups: "*".into() };
        let lines = differences(&Settings { grants: [grant.try_into()?].into(), ..next.clone() }, &next);
        assert!(matches!(&lines[..], [_, left] if left.contains("which dave has created")), "{lines:?}");
        Ok(())
    }
}
