//! What a request would do to the present state.
//!
//! The same request can do something else a minute later: `--prune` also removes a group that was added meanwhile. So a
//! request waits together with a digest of its effect, and an approval holds only while that digest is the same.
//!
//! A failover is bound to the group's settings and primary, to the process of the candidate, and to a ceiling of the
//! loss: twice the expected one, and at least 64 KiB or 100 records.

use primacy_core::sha256_hex;
use primacy_core::{CollectOrdered, GroupSpec, Loss, Settings, StartTransition, State};
use std::collections::BTreeMap;
use std::fmt::Debug;

/// The estimate of a loss moves while clients write. So an approval holds up to twice the estimate, or these amounts.
const LOSS_BYTES_LEAST: u64 = 64 << 10;
const LOSS_RECORDS_LEAST: u64 = 100;

/// The effect of a request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Effect {
    /// SHA-256 of all that the request changes. Another version of Primacy may compute another one.
    pub digest: String,
    /// What the request is expected to lose. None unless it is a failover.
    pub loss: Option<Loss>,
}

impl Effect {
    /// The effect of a configuration: each group that it changes, before and after.
    pub fn from_groups(state: &State, groups: &[GroupSpec], prune: bool) -> Effect {
        let mut next: BTreeMap<_, _> =
            state.groups.keys().filter(|_| prune).map(|name| (name, None)).collect_ordered();
        next.extend(groups.iter().map(|spec| (&spec.name, Some(spec))));
        let pairs =
            next.into_iter().map(|(name, next)| (state.groups.get(name).map(|group| &group.spec), next));
        Effect::of(&pairs.filter(|(before, next)| before != next).collect::<Vec<_>>())
    }

    /// The effect of new settings: what they add and what they remove.
    pub fn from_settings(before: &Settings, next: &Settings) -> Effect {
        Effect::of(&[only_in(before, next), only_in(next, before)])
    }

    /// The effect of a failover: which primary it replaces by which process, under which settings, and its loss.
    pub fn from_failover(state: &State, start: &StartTransition) -> Effect {
        let spec = state.groups.get(&start.group).map(|group| &group.spec);
        let off: Vec<_> = start.evidence.iter().filter_map(primacy_core::Evidence::declared_off).collect();
        Effect {
            loss: Some(start.lost),
            ..Effect::of(&(spec, &start.from, &start.to, &start.to_run_id, off))
        }
    }

    /// The effect of a restore in place: its moment and keys, from which backup, and after which earlier restore.
    pub fn from_restore(state: &State, request: &primacy_core::RestoreRequest) -> Effect {
        let spec = state.groups.get(&request.group).map(|group| &group.spec);
        let last = state.admin.journal.progress.restores.get(&request.group).map(|restore| restore.id);
        Effect::of(&(request, spec, last))
    }

    /// Binds the effect to the person who requests it. The name of a token can pass to another person.
    pub fn by(self, person: &str) -> Effect {
        Effect { loss: self.loss, ..Effect::of(&(self.digest, person)) }
    }

    /// The greatest loss that an approval of this effect covers. The second person is shown it.
    pub fn loss_covered(&self) -> Option<Loss> {
        Some(match self.loss? {
            Loss::Exact(n) | Loss::Measured(n) | Loss::AboutBytes(n) => {
                Loss::AboutBytes(n.saturating_mul(2).max(LOSS_BYTES_LEAST))
            }
            Loss::Records(n) | Loss::AboutRecords(n) => {
                Loss::Records(n.saturating_mul(2).max(LOSS_RECORDS_LEAST))
            }
            Loss::Unknown => Loss::Unknown,
        })
    }

    /// [`Effect::loss_covered`] in the unit of the group: bytes or records.
    pub fn loss_max(&self) -> u64 {
        amount(self.loss_covered())
    }

    /// Whether the approval of an effect with this digest and this [`Effect::loss_max`] covers it.
    pub fn is_covered_by(&self, digest: &str, loss_max: u64) -> bool {
        self.digest == digest && amount(self.loss) <= loss_max
    }

    /// `Debug` has every field, also one that is added later.
    fn of(changes: &dyn Debug) -> Effect {
        Effect { digest: sha256_hex(format!("{changes:?}")), loss: None }
    }
}

fn amount(loss: Option<Loss>) -> u64 {
    loss.map_or(0, |loss| loss.bytes().or(loss.records()).unwrap_or(u64::MAX))
}

/// What `settings` have, and `other` do not.
fn only_in(settings: &Settings, other: &Settings) -> String {
    // No approval is needed to retire a node.
    let Settings { version: _, grants, tokens, retention, drills, retired_nodes: _ } = settings;
    let grants: Vec<_> = grants.difference(&other.grants).collect();
    let tokens: Vec<_> =
        tokens.iter().filter(|(name, token)| other.tokens.get(*name) != Some(token)).collect();
    let retention = (*retention != other.retention).then_some(retention);
    format!("{:?}", (grants, tokens, retention, (*drills != other.drills).then_some(drills)))
}
