//! Keeps the catalogue current, and takes a base when one is due.
//!
//! One is due daily, after a gap or damage, and when the stream has outgrown both the last base and 64 MiB, at most every ten
//! minutes.

use crate::leftovers::Unfinished;
use crate::shared::{Job, Shared};
use crate::{Options, Standby, Trouble, base};
use primacy_backup_store::{Base, Catalogue, Damage, Result};
use primacy_base::{Moment, WallTime};
use primacy_runtime::{Backoff, now, timeout, wall};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Notify;

const LIST_EVERY: Duration = Duration::from_hours(1);
/// How often one small object is read, to notice a store that was emptied or exchanged.
const CHECK_EVERY: Duration = Duration::from_secs(30);
/// How often a history that was written a moment ago is looked at, until it is known whether that goes on.
const RIVAL_EVERY: Duration = Duration::from_secs(5);
const TICK: Duration = Duration::from_secs(1);
/// Each attempt at a base makes a standby fork, so the pause doubles up to this.
const PAUSE_MAX: Duration = Duration::from_mins(10);
/// A stream that is longer than its base causes a new one, but not below these.
const OUTGROWN_BYTES_MIN: u64 = 64 << 20;
const OUTGROWN_AGE_MIN: Duration = Duration::from_mins(10);

struct Keeper {
    shared: Arc<Shared>,
    options: Options,
    damage: Damage,
    unfinished: Unfinished,
    checked_at: Option<Moment>,
    started_at: WallTime,
    rivals_due_at: Moment,
    /// The name of a base that another owner has stored. Readers without this cluster would not use it for its stream.
    foreign_base: Option<String>,
    served_requests: u64,
    /// A new request does not wait for the pause after a failure.
    attempted_requests: u64,
    attempted_at: Moment,
    failures_in_a_row: u32,
}

pub(crate) async fn run(shared: Arc<Shared>, options: Options) {
    let mut keeper = Keeper {
        shared,
        options,
        damage: Damage::default(),
        unfinished: Unfinished::default(),
        checked_at: None,
        started_at: wall(),
        rivals_due_at: now(),
        foreign_base: None,
        served_requests: 0,
        attempted_requests: 0,
        attempted_at: now(),
        failures_in_a_row: 0,
    };
    loop {
        if keeper.survey_and_report().await {
            keeper.store_stream_up_to_base();
            if let Some(standby) = keeper.due() {
                keeper.take_base(&standby).await;
            }
        }
        timeout(TICK, keeper.shared.wake_keeper.notified()).await.unwrap_or_default();
    }
}

impl Keeper {
    /// Returns whether the store has answered.
    async fn survey_and_report(&mut self) -> bool {
        let surveyed = self.survey().await;
        match &surveyed {
            Ok(()) => self.shared.works(Job::List),
            Err(error) => self.shared.fails(Job::List, Trouble::Store, &error.to_string()),
        }
        surveyed.is_ok()
    }

    async fn survey(&mut self) -> Result<()> {
        if self.needs_listing() {
            self.list().await?;
        }
        if self.unfinished.is_due() {
            self.look_for_leftovers().await?;
        }
        if self.checked_at.is_none_or(|at| now().since(at) > CHECK_EVERY)
            && let Some(base) = self.present_base()
        {
            match self.shared.backup.base_info(&base).await {
                Ok(_) => {
                    let is_own = self.shared.backup.owns(&base.position.replid).await?;
                    (self.foreign_base, self.checked_at) = ((!is_own).then(|| base.name()), Some(now()));
                }
                Err(error) if error.object().is_some() => {
                    self.shared.state.lock().suspects.insert(base.name());
                    self.list().await?;
                }
                Err(error) => return Err(error),
            }
        }
        self.look_for_rivals().await
    }

    /// A history that has ended before this recorder began is that of a former installation.
    async fn look_for_rivals(&mut self) -> Result<()> {
        if now() < self.rivals_due_at {
            return Ok(());
        }
        let written_at = self.shared.with_present_branches().rival_written_at(wall()).await?;
        let has_rival = written_at.is_some_and(|at| at > self.started_at);
        self.shared.state.lock().has_rival = has_rival;
        self.rivals_due_at =
            now().after(if written_at.is_some() && !has_rival { RIVAL_EVERY } else { CHECK_EVERY });
        Ok(())
    }

    fn needs_listing(&self) -> bool {
        let has_base = self.present_base().is_some();
        let state = self.shared.state.lock();
        // The chain may continue segments that another recorder stored after the last listing.
        state
            .listed_at
            .is_none_or(|at| now().since(at) > LIST_EVERY || (!has_base && at < state.chain_began_at))
    }

    async fn list(&mut self) -> Result<()> {
        let suspects = {
            let mut state = self.shared.state.lock();
            (state.listed_at, state.unlisted) = (Some(now()), Some(Vec::new()));
            std::mem::take(&mut state.suspects)
        };
        let backup = self.shared.with_present_branches();
        let listed = async {
            self.look_for_leftovers().await?;
            backup.survey(&mut self.damage, &suspects).await
        };
        let listed = listed.await;
        let mut state = self.shared.state.lock();
        let unlisted = state.unlisted.take().unwrap_or_default();
        let mut catalogue = listed.inspect_err(|_| {
            state.listed_at = None;
            state.suspects.extend(suspects);
        })?;
        for segment in unlisted {
            catalogue.add_segment(segment);
        }
        let faults = self.damage.faults(&catalogue);
        (state.catalogue, state.unusable) = (Some(catalogue), self.damage.unusable());
        drop(state);
        match &faults[..] {
            [] => self.shared.works(Job::Survey),
            [only] => self.shared.fails(Job::Survey, Trouble::Damage, &only.to_string()),
            [first, rest @ ..] => self.shared.fails(
                Job::Survey,
                Trouble::Damage,
                &format!("{first}, and {} more cannot be used", rest.len()),
            ),
        }
        Ok(())
    }

    async fn look_for_leftovers(&mut self) -> Result<()> {
        let own = {
            let state = self.shared.state.lock();
            self.unfinished.keep(state.catalogue.iter().flat_map(Catalogue::bases));
            state.base_folder.clone()
        };
        self.unfinished.look(&self.shared.backup, own).await?;
        let mut state = self.shared.state.lock();
        (state.unfinished_bytes, state.leftovers) = (self.unfinished.bytes(), self.unfinished.failed());
        Ok(())
    }

    /// The base of the present chain. The stored stream may not have reached it yet.
    fn present_base(&self) -> Option<Base> {
        let state = self.shared.state.lock();
        let (catalogue, (tip, _)) = state.catalogue.as_ref().zip(state.tip.as_ref())?;
        let is_ahead = |base: &&Base| {
            base.position.replid == tip.replid && base.position.offset_bytes > tip.offset_bytes
        };
        catalogue.bases().iter().rfind(is_ahead).or_else(|| catalogue.base_for(tip)).cloned()
    }

    /// Another recorder may have taken a base behind pings that this one would store only minutes later. Once the
    /// earlier base is pruned, the stored stream could not be restored until then.
    fn store_stream_up_to_base(&self) {
        let Some(offset_bytes) = self.present_base().map(|base| base.position.offset_bytes) else { return };
        let mut state = self.shared.state.lock();
        if state.tip.as_ref().is_some_and(|(tip, _)| tip.offset_bytes < offset_bytes) {
            state.flush_through.get_or_insert(offset_bytes);
        }
    }

    /// The standby from which a base is to be taken now. A stored segment has shown that the store works.
    fn due(&self) -> Option<Standby> {
        let (base, is_listed) = (self.present_base(), !self.needs_listing());
        let state = self.shared.state.lock();
        let (tip, _) = state.tip.as_ref()?;
        let is_due = state.base_requests > self.served_requests
            || base.is_none_or(|base| {
                let (age, stream_bytes) =
                    (wall().since(base.time), tip.offset_bytes.saturating_sub(base.position.offset_bytes));
                age >= self.options.base_every
                    || self.foreign_base == Some(base.name())
                    || (age >= OUTGROWN_AGE_MIN && stream_bytes > base.rdb_bytes.max(OUTGROWN_BYTES_MIN))
            });
        let store_works = !state.is_failing(Job::Upload) && self.shared.backup.trouble().is_none();
        let pause = Backoff::new(TICK / 2, PAUSE_MAX).pause_after(self.failures_in_a_row);
        let may_try =
            state.base_requests > self.attempted_requests || now().since(self.attempted_at) >= pause;
        let is_ready = is_listed && store_works && may_try;
        let standby = state.reading.clone().filter(|_| is_due && is_ready);
        drop(state);
        if !is_due {
            self.shared.works(Job::TakeBase);
        }
        standby
    }

    async fn take_base(&mut self, standby: &Standby) {
        self.attempted_requests = {
            let mut state = self.shared.state.lock();
            state.is_taking_base = true;
            state.base_requests
        };
        let (shared, has_ended) = (self.shared.clone(), Notify::new());
        let taking = async {
            let taken = base::take(&shared, standby).await;
            has_ended.notify_one();
            taken
        };
        // A base can take an hour. Damage that is found meanwhile must not stay in the window for so long.
        let surveys = async {
            while timeout(TICK, has_ended.notified()).await.is_err() {
                if !shared.state.lock().suspects.is_empty() {
                    self.survey_and_report().await;
                }
            }
        };
        match tokio::join!(biased; taking, surveys).0 {
            Ok(base) => {
                let (group, member) = (self.shared.backup.group(), &standby.name);
                tracing::info!(%group, %member, bytes = base.rdb_bytes, "the backup has a new base");
                self.shared.works(Job::TakeBase);
                let mut state = self.shared.state.lock();
                if let Some(catalogue) = &mut state.catalogue {
                    catalogue.add_base(base);
                }
                // Another recorder may have removed the parts while this process was frozen.
                state.listed_at = None;
                (self.served_requests, self.failures_in_a_row) = (self.attempted_requests, 0);
            }
            Err(why) => {
                let trouble =
                    if why.is::<primacy_backup_store::Error>() { Trouble::Store } else { Trouble::Base };
                self.shared.fails(Job::TakeBase, trouble, &format!("no base from {}: {why}", standby.name));
                self.failures_in_a_row = self.failures_in_a_row.saturating_add(1);
                if self.look_for_leftovers().await.is_err() {
                    self.shared.state.lock().listed_at = None;
                }
            }
        }
        self.attempted_at = now();
        self.shared.state.lock().is_taking_base = false;
    }
}
