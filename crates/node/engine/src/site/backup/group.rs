//! The recorder of one group on this node.

use super::pruning::Pruning;
use super::restore_test::Tests;
use super::store::{self, StoreCheck};
use crate::site::SiteServices;
use futures::FutureExt;
use primacy_backup_recorder::{self as recorder, Connection, Options, Recorder, Source, Standby, Status};
use primacy_backup_store::{Branch, FamilyKey, KeyId, ShardSlots};
use primacy_config::NodeConfig;
use primacy_core::view::{
    AbandonedBranch, BackupReport, Recording, ShardStatus, StoreAccess, StoreView, Trouble,
};
use primacy_core::{BackupSpec, Group, MemberName, MemberSpec, Moment, MoveDirection, Slots};
use primacy_rules::upkeep::backup::{self, Order};
use primacy_runtime::{now, spawn, timeout, wall};
use std::sync::Arc;
use std::time::Duration;
use tracing::{debug, info};

const DIAL_WITHIN: Duration = Duration::from_secs(2);
/// A recorder that stops may take so long to store what it has read.
const STOP_WITHIN: Duration = Duration::from_secs(10);
/// A comparison of this node's clock holds for so long.
const COMPARED_WITHIN: Duration = Duration::from_mins(1);
/// A standby tells the slots of a shard whose primary has not answered this node for so long.
const PRIMARY_HEARD_WITHIN: Duration = Duration::from_secs(3);
/// A report names only so many abandoned branches, the newest.
const ABANDONED_MAX: usize = 4;

/// One group with one store.
pub(super) struct GroupWork {
    services: Arc<SiteServices>,
    spec: BackupSpec,
    group: Group,
    store: StoreCheck,
    running: Option<RunningRecorder>,
    lease_until: Moment,
    /// When the leader has last said how far this clock is ahead, in milliseconds.
    clock: Option<(Moment, i64)>,
    pruning: Pruning,
    pub(super) tests: Tests,
}

struct RunningRecorder {
    recorder: Arc<Recorder>,
    since: Moment,
    /// The store and the keys of its start.
    view: StoreView,
    key_ids: Vec<KeyId>,
    /// The standbys that it knows, the best first.
    standbys: Vec<MemberName>,
}

impl GroupWork {
    pub(super) fn new(services: Arc<SiteServices>, spec: BackupSpec, group: Group) -> GroupWork {
        GroupWork {
            tests: Tests::new(services.me),
            services,
            spec,
            group,
            store: StoreCheck::default(),
            running: None,
            lease_until: Moment(0),
            clock: None,
            pruning: Pruning::default(),
        }
    }

    pub(super) fn records(&self) -> bool {
        self.running.is_some()
    }

    /// A test would take an object that is pruned under it for damage.
    pub(super) fn prunes(&self) -> bool {
        self.pruning.is_running()
    }

    pub(super) fn has_store_of(&self, spec: &BackupSpec) -> bool {
        self.spec.store == spec.store
    }

    /// Takes in a committed change of the group.
    pub(super) fn follow(&mut self, spec: BackupSpec, group: Group) {
        if self.spec != spec {
            // The pruning under way goes by the former retention.
            self.pruning.cancel();
            self.pruning.make_due();
        }
        (self.spec, self.group) = (spec, group);
        self.pass_source_on();
    }

    /// The node has read its node.toml again, so what has failed may work now.
    pub(super) fn reload(&mut self) {
        self.tests.note_reload();
        if self.pruning.failure.is_some() {
            self.pruning.make_due();
        }
    }

    pub(super) fn obey(&mut self, order: Order, lease_until: Moment, clock_ahead_ms: Option<i64>) {
        self.clock = clock_ahead_ms.map(|ms| (now(), ms)).or(self.clock);
        match order {
            Order::Stop => self.stop(),
            Order::Record => self.start(),
            Order::Lease => {
                self.start();
                self.lease_until = lease_until;
            }
        }
        self.pass_clock_on();
    }

    /// Takes in the work that has ended, and begins what is due. There is no report before the store was checked.
    pub(super) fn advance(&mut self) -> Option<BackupReport> {
        let config = self.services.latest();
        self.follow_store(&config);
        self.pass_clock_on();
        self.pass_slots_on();
        if self
            .running
            .as_ref()
            .is_some_and(|running| !running.standbys.iter().eq(self.standbys().iter().map(|m| &m.name)))
        {
            self.pass_source_on();
        }
        let recording = self.running.as_ref().map(|running| self.recording(running));
        let may_begin = now() < self.lease_until && recording.as_ref().is_some_and(Recording::is_current);
        let recorded = self.services.consensus.read(|state| backup::last_test(state, &self.group).cloned());
        self.tests.last.take_if(|own| {
            recorded.as_ref().is_some_and(|test| test == own || (own.at..=wall()).contains(&test.at))
        });
        if let Some(RunningRecorder { recorder, .. }) = &self.running {
            self.tests.take_in(&self.group.spec.name, recorder);
            if may_begin {
                self.tests.plan(&self.spec, recorded, recorder);
            }
        }
        self.prune(config);
        let (spec, test) = (self.spec.clone(), self.tests.last.clone());
        Some(BackupReport { spec, at: wall(), access: self.store.access.clone()?, recording, test })
    }

    pub(super) fn start_test(&mut self) {
        if let Some(((backup, _), running)) = self.store.opened.as_ref().zip(self.running.as_ref()) {
            self.tests.start(
                backup.for_family(self.family()),
                running.recorder.status().unusable,
                self.services.latest().backup.scratch.clone(),
            );
        }
    }

    /// A new recorder finds out what the store has, and takes a base if that is nothing.
    fn follow_store(&mut self, config: &Arc<NodeConfig>) {
        self.store.is_in_doubt = self.running.as_ref().is_some_and(|running| {
            running.recorder.status().troubles.contains_key(&recorder::Trouble::Store)
        });
        let is_reopened = self.store.advance(config, self.services.consensus.store_id(), &self.group.spec);
        let Some(running) = &self.running else { return };
        let is_same =
            |view: &StoreView| (&view.mark, &view.key_id) == (&running.view.mark, &running.view.key_id);
        let is_outdated = self
            .store
            .opened
            .as_ref()
            .is_none_or(|(backup, view)| !is_same(view) || backup.key_ids() != running.key_ids)
            || (is_reopened && self.store.is_in_doubt);
        if is_outdated || store::refusal(config, &self.group.spec).is_some() {
            self.stop();
            self.start();
        }
    }

    fn start(&mut self) {
        if self.records() || store::refusal(&self.services.latest(), &self.group.spec).is_some() {
            return;
        }
        let Some(((backup, view), source)) = self.store.opened.clone().zip(self.source()) else { return };
        info!(group = %self.group.spec.name, store = self.spec.store, "this node records the backup");
        let standbys = source.standbys.iter().map(|standby| standby.name.clone()).collect();
        let recorder =
            Arc::new(Recorder::start(backup.for_family(self.family()), Options::default(), source));
        self.services.recorders.lock().insert(self.group.spec.name.clone(), recorder.clone());
        self.running =
            Some(RunningRecorder { recorder, since: now(), view, key_ids: backup.key_ids(), standbys });
        self.pass_slots_on();
    }

    fn pass_clock_on(&self) {
        let clock = self.clock.filter(|(at, _)| now().since(*at) < COMPARED_WITHIN);
        self.running.iter().for_each(|running| running.recorder.note_clock(clock.map(|(_, ms)| ms)));
    }

    fn pass_slots_on(&self) {
        let Some(running) = self.running.as_ref().filter(|_| self.group.spec.shard().is_some()) else {
            return;
        };
        let (services, reading) = (&self.services, running.recorder.status().reading);
        let answer = services.cluster_view.with_own_answers(
            &services.consensus,
            &self.group.spec.name,
            |group, answers| {
                let table = |member: &MemberName| {
                    let (at, status) = answers(member)?;
                    // A server that has lost its nodes.conf knows only itself, and has no slots or those of its keys.
                    Some((at, status.condition.shard.clone().filter(|shard| shard.known_nodes > 1)?))
                };
                let is_member = |id: &String| {
                    group
                        .spec
                        .members
                        .iter()
                        .filter_map(|member| table(&member.name))
                        .any(|(_, of)| of.id == *id)
                };
                let is_own = |shard: &ShardStatus| shard.primary_id.as_ref().is_none_or(is_member);
                match table(&group.primary.as_ref()?.member)
                    .filter(|(at, _)| now().since(*at) <= PRIMARY_HEARD_WITHIN)
                {
                    Some((at, shard)) if is_own(&shard) => Some((at, shard)),
                    // It has given its last slot away, and shows those of the receiver.
                    Some((at, _)) => Some((at, Arc::default())),
                    None => table(reading.as_ref()?).filter(|(_, shard)| is_own(shard)),
                }
            },
        );
        let Some((at, shard)) = answer.flatten() else { return };
        let [incoming, outgoing] = [MoveDirection::In, MoveDirection::Out].map(|direction| {
            let moves = shard.moves.iter().filter(|moving| moving.direction == direction);
            moves.flat_map(|moving| moving.slots.ranges()).collect::<Slots>()
        });
        let settled = shard.slots.without(&incoming).without(&outgoing);
        running
            .recorder
            .note_slots(wall().before(now().since(at)), ShardSlots { settled, incoming, outgoing });
    }

    fn family(&self) -> FamilyKey {
        self.services.backup_family(&self.group.spec.name)
    }

    fn stop(&mut self) {
        let Some(RunningRecorder { recorder, .. }) = self.running.take() else { return };
        info!(group = %self.group.spec.name, "this node stops recording the backup");
        (self.lease_until, self.pruning.failure) = (Moment(0), None);
        self.pruning.cancel();
        self.tests.cancel();
        // The recorder of another store may have taken its place.
        self.services.recorders.lock().retain(|_, listed| !Arc::ptr_eq(listed, &recorder));
        let Some(recorder) = Arc::into_inner(recorder) else { return };
        let stopping = async move {
            if timeout(STOP_WITHIN, recorder.stop()).await.is_err() {
                debug!("a recorder has not stored its last writes");
            }
        };
        spawn(stopping).detach();
    }

    fn standbys(&self) -> Vec<&MemberSpec> {
        let answers = |member: &MemberName| self.services.cluster_view.reaches(&self.group.spec.name, member);
        backup::sources(&self.group, &self.services.config.node.site, &answers)
    }

    fn source(&self) -> Option<Source> {
        let standby = |member: &MemberSpec| {
            let link = self.services.links.link(&self.group.spec.name, &member.name, &member.address);
            let dial = move || {
                let link = link.clone();
                async move {
                    link.open_reader(DIAL_WITHIN).await.map(|(stream, login)| Connection { stream, login })
                }
                .boxed()
            };
            Standby { name: member.name.clone(), dial: Arc::new(dial) }
        };
        let primary = self.group.primary.as_ref()?;
        Some(Source {
            epoch: primary.epoch,
            replid: primary.lineage.start.replid.clone(),
            lineages: backup::lineages(&self.group),
            primary: self.group.primary_member().map(standby),
            standbys: self.standbys().into_iter().map(standby).collect(),
        })
    }

    fn pass_source_on(&mut self) {
        let source = self.running.as_ref().and_then(|_| self.source());
        if let Some((running, source)) = self.running.as_mut().zip(source) {
            running.standbys = source.standbys.iter().map(|standby| standby.name.clone()).collect();
            running.recorder.follow(source);
        }
    }

    fn recording(&self, running: &RunningRecorder) -> Recording {
        let Status {
            reading,
            stored,
            complete_until,
            windows,
            stored_bytes,
            has_rival,
            troubles,
            abandoned,
            ..
        } = running.recorder.status();
        let troubles = troubles.into_iter().map(|(trouble, why)| match trouble {
            recorder::Trouble::NoStandby | recorder::Trouble::Standby => (Trouble::Standby, why),
            recorder::Trouble::Store => (Trouble::Store, why),
            recorder::Trouble::Base => (Trouble::Base, why),
            recorder::Trouble::Damage => (Trouble::Damage, why),
        });
        // A recorder that hangs in a lost mount reports nothing.
        let of_check = self.store.access.iter().filter_map(|access| match access {
            StoreAccess::Fails(why) => Some((Trouble::Store, why.clone())),
            StoreAccess::Unnamed | StoreAccess::Open(_) => None,
        });
        let troubles = of_check.chain(troubles);
        let newest = &windows[windows.len().saturating_sub(Recording::WINDOWS_MAX)..];
        Recording {
            age: now().since(running.since),
            source: reading,
            stored,
            lag: complete_until.or(newest.last().map(|window| window.until)).map(|until| wall().since(until)),
            windows: newest.iter().map(|window| window.from..window.until).collect(),
            stored_bytes,
            has_rival,
            troubles: troubles.chain(self.pruning.failure.clone().map(|why| (Trouble::Prune, why))).collect(),
            abandoned: abandoned.into_iter().rev().take(ABANDONED_MAX).map(abandoned_end).collect(),
        }
    }

    /// Pruning also runs while the backup is behind: the store may be full.
    fn prune(&mut self, config: Arc<NodeConfig>) {
        let Some(running) = self.running.as_ref().filter(|_| now() < self.lease_until) else {
            return self.pruning.cancel();
        };
        let may_prune = self.services.consensus.read(|state| backup::may_prune(state, &self.group, wall()));
        if !may_prune {
            self.pruning.keep_old_objects();
        }
        self.pruning.take_in(&self.group.spec.name, &running.recorder);
        let retention =
            (may_prune && !self.tests.needs_bases()).then(|| Duration::from_millis(self.spec.retention_ms));
        if let Some(deletion) = self.pruning.due(retention, running.recorder.leftovers()) {
            self.pruning.start(config, self.group.spec.clone(), self.family(), deletion);
        }
    }
}

impl Drop for GroupWork {
    fn drop(&mut self) {
        self.stop();
    }
}

fn abandoned_end(Branch { end, until, abandoned_bytes, is_continued, .. }: Branch) -> AbandonedBranch {
    AbandonedBranch { replid: end.replid, until, bytes: is_continued.then_some(abandoned_bytes) }
}
