//! One thread, virtual time, one seed: the executor below the runtime seam in a simulation.
//!
//! The problem: the outcome of an election depends on which task runs first, and on what one process does
//! while another is frozen. An ordinary executor decides both by accident. The idea: every task belongs to a
//! place, which is a process of a node or the world around the nodes. The seed chooses the next task among
//! those that can run. The clock advances when no task can run, and by a fixed time with each step. A place
//! can be frozen while time passes, and killed, which drops its tasks wherever they are.
//!
//! This module must not know what the tasks do.

mod clock;
mod queue;

pub(crate) use clock::{Clock, SleepUntil};

use futures::future::BoxFuture;
use parking_lot::{Mutex, MutexGuard};
use primacy_core::{Moment, WallTime};
use primacy_runtime::Job;
use primacy_sim::Dice;
use queue::{Ready, Running};
use std::collections::{BTreeMap, BTreeSet};
use std::future::Future;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::{Context, Waker};

/// The place of everything that is no node: the network, the disks, the clients and the faults.
pub(crate) const WORLD: u64 = 0;

/// After this number of steps without any passing of time, tasks wake each other in an endless loop.
const STEPS_AT_ONCE_MAX: u64 = 2_000_000;

/// The start value of the wall clocks in microseconds.
pub(crate) const WALL_START_US: u64 = 1_790_000_000_000_000;

/// One process of a node. A restart creates a new one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Place {
    /// The node, or [`WORLD`].
    pub(crate) node: u64,
    /// The number of this process among those of its node.
    pub(crate) life: u32,
}

/// How the executor chooses the next task, and how long a step takes.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Pace {
    /// Whether the task that was woken first runs first. Otherwise the seed chooses.
    pub(crate) in_order: bool,
    /// Microseconds that pass with each step.
    pub(crate) step_us: u64,
}

/// Runs tasks. Clones share it.
#[derive(Clone)]
pub(crate) struct Executor(Arc<Shared>);

struct Shared {
    ready: Arc<Mutex<Ready>>,
    inner: Mutex<Inner>,
}

struct Inner {
    now_us: u64,
    pace: Pace,
    /// The random numbers that choose tasks.
    order: Dice,
    /// The random numbers that the programs draw.
    rng: Dice,
    timers: BTreeMap<(u64, u64), Waker>,
    timers_set: u64,
    tasks_made: u64,
    here: Place,
    lives: BTreeMap<u64, u32>,
    clocks: BTreeMap<u64, Clock>,
    /// How far the time of day is ahead for each node, in microseconds.
    wall_ahead_us: BTreeMap<u64, i64>,
    frozen: BTreeSet<u64>,
    /// Tasks that wait until their frozen node resumes.
    held: BTreeMap<u64, Vec<Arc<Running>>>,
    tasks: BTreeMap<Place, BTreeMap<u64, Arc<Running>>>,
    steps: u64,
    steps_at_once: u64,
    hash: u64,
}

/// The result of one step.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Step {
    /// A task of this place ran.
    Ran(Place),
    /// The clock advanced.
    Waited,
    /// No task can ever run again.
    Dead,
    /// Tasks wake each other in an endless loop.
    Spins,
}

impl Executor {
    /// An empty world at time 0.
    pub(crate) fn new(seed: u64, pace: Pace) -> Self {
        let inner = Inner {
            now_us: 0,
            pace,
            order: Dice::new(seed, 101),
            rng: Dice::new(seed, 102),
            timers: BTreeMap::new(),
            timers_set: 0,
            tasks_made: 0,
            here: Place { node: WORLD, life: 0 },
            lives: BTreeMap::new(),
            clocks: BTreeMap::new(),
            wall_ahead_us: BTreeMap::new(),
            frozen: BTreeSet::new(),
            held: BTreeMap::new(),
            tasks: BTreeMap::new(),
            steps: 0,
            steps_at_once: 0,
            hash: 0xcbf2_9ce4_8422_2325,
        };
        Self(Arc::new(Shared { ready: Arc::default(), inner: Mutex::new(inner) }))
    }

    fn inner(&self) -> MutexGuard<'_, Inner> {
        self.0.inner.lock()
    }

    /// The true time in microseconds.
    pub(crate) fn now_us(&self) -> u64 {
        self.inner().now_us
    }

    /// The number of steps, and a hash of their order.
    pub(crate) fn trace(&self) -> (u64, u64) {
        let inner = self.inner();
        (inner.steps, inner.hash)
    }

    /// Completes once the true time has reached `at_us`, whatever the caller's clock shows.
    pub(crate) fn sleep_until_us(&self, at_us: u64) -> SleepUntil {
        SleepUntil::new(self.clone(), at_us)
    }

    /// The place of the caller.
    pub(crate) fn here(&self) -> Place {
        self.inner().here
    }

    /// Begins a new process of `node` with `clock`.
    pub(crate) fn begin(&self, node: u64, clock: Clock) -> Place {
        let mut inner = self.inner();
        inner.clocks.insert(node, clock);
        let life = inner.lives.entry(node).or_insert(0);
        *life += 1;
        Place { node, life: *life }
    }

    /// Whether the process `place` has not ended.
    pub(crate) fn is_alive(&self, place: Place) -> bool {
        self.inner().lives.get(&place.node) == Some(&place.life)
    }

    /// Runs `job` at `place`, unless that process has ended.
    pub(crate) fn spawn_at(&self, place: Place, job: impl Future<Output = ()> + Send + 'static) {
        self.start(place, Box::pin(job));
    }

    fn start(&self, place: Place, job: Job) {
        let mut inner = self.inner();
        if place.node != WORLD && inner.lives.get(&place.node) != Some(&place.life) {
            drop(inner);
            // Dropped outside of the lock, because the drop of its contents may use the runtime seam.
            return drop(job);
        }
        inner.tasks_made += 1;
        let id = inner.tasks_made;
        let task = Running::new(id, place, job, self.0.ready.clone());
        inner.tasks.entry(place).or_default().insert(id, task.clone());
        drop(inner);
        self.0.ready.lock().push(task);
    }

    /// Sets the clock of `node` back by `by_us`.
    pub(crate) fn set_back(&self, node: u64, by_us: u64) {
        let mut inner = self.inner();
        let now_us = inner.now_us;
        if let Some(clock) = inner.clocks.get_mut(&node) {
            let first_us = clock.shows(now_us).saturating_sub(by_us);
            *clock = Clock { began_us: now_us, first_us, ..*clock };
        }
    }

    /// Freezes the process of `node`. Its kernel continues.
    pub(crate) fn freeze(&self, node: u64) {
        self.inner().frozen.insert(node);
    }

    /// Resumes the process of `node`.
    pub(crate) fn thaw(&self, node: u64) {
        let mut inner = self.inner();
        inner.frozen.remove(&node);
        let held = inner.held.remove(&node).unwrap_or_default();
        drop(inner);
        let mut ready = self.0.ready.lock();
        for task in held {
            ready.push(task);
        }
    }

    /// Ends the process of `node`. Its tasks are dropped in the order in which they began.
    pub(crate) fn kill(&self, node: u64) {
        let mut inner = self.inner();
        let life = inner.lives.entry(node).or_insert(0);
        let place = Place { node, life: *life };
        // From now on no task can begin in this process.
        *life += 1;
        inner.frozen.remove(&node);
        inner.held.remove(&node);
        let tasks = inner.tasks.remove(&place).unwrap_or_default();
        drop(inner);
        self.at(place, || {
            for task in tasks.into_values() {
                drop(task.job.lock().take());
            }
        });
    }

    /// Runs `f` as if at `place`: with the clock of `place`, and tasks that `f` spawns belong there.
    pub(crate) fn at<R>(&self, place: Place, f: impl FnOnce() -> R) -> R {
        let before = std::mem::replace(&mut self.inner().here, place);
        let result = f();
        self.inner().here = before;
        result
    }

    /// Ends all processes, those of the nodes first.
    pub(crate) fn end(&self) {
        let places: Vec<Place> = self.inner().tasks.keys().rev().copied().collect();
        for place in places {
            let tasks = self.inner().tasks.remove(&place).unwrap_or_default();
            self.at(place, || tasks.into_values().for_each(|task| drop(task.job.lock().take())));
        }
    }

    /// Runs one task once, or advances the clock to the next timer.
    pub(crate) fn step(&self) -> Step {
        self.fire();
        match self.choose() {
            Some(task) => self.run(&task),
            None => self.wait(),
        }
    }

    /// Wakes the tasks whose timers are due.
    fn fire(&self) {
        loop {
            let mut inner = self.inner();
            let now_us = inner.now_us;
            let due = inner.timers.first_entry().filter(|entry| entry.key().0 <= now_us);
            let Some(waker) = due.map(std::collections::btree_map::OccupiedEntry::remove) else { return };
            drop(inner);
            waker.wake();
        }
    }

    fn choose(&self) -> Option<Arc<Running>> {
        loop {
            let mut inner = self.inner();
            let mut ready = self.0.ready.lock();
            let task = if inner.pace.in_order {
                ready.first()?
            } else {
                let length = ready.len();
                if length == 0 {
                    return None;
                }
                ready.take(if length > 1 { inner.order.index(length) } else { 0 })?
            };
            drop(ready);
            if !inner.frozen.contains(&task.place.node) {
                return Some(task);
            }
            inner.held.entry(task.place.node).or_default().push(task);
        }
    }

    fn run(&self, task: &Arc<Running>) -> Step {
        let mut inner = self.inner();
        inner.steps += 1;
        inner.steps_at_once += 1;
        inner.now_us += inner.pace.step_us;
        let word = inner.now_us ^ task.id << 40 ^ task.place.node << 32;
        // FNV-1a over 64-bit words.
        inner.hash = (inner.hash ^ word).wrapping_mul(0x0000_0100_0000_01b3).rotate_left(23);
        inner.here = task.place;
        let spins = inner.steps_at_once > STEPS_AT_ONCE_MAX;
        drop(inner);
        task.queued.store(false, Ordering::Relaxed);
        let waker = Waker::from(task.clone());
        let job = task.job.lock().take();
        let mut over = true;
        if let Some(mut job) = job {
            let polled = catch_unwind(AssertUnwindSafe(|| {
                job.as_mut().poll(&mut Context::from_waker(&waker)).is_ready()
            }));
            // The panic hook of the run records the message of a panic.
            over = polled.unwrap_or(true);
            if over {
                drop(job);
            } else {
                *task.job.lock() = Some(job);
            }
        }
        let mut inner = self.inner();
        inner.here = Place { node: WORLD, life: 0 };
        if over && let Some(tasks) = inner.tasks.get_mut(&task.place) {
            tasks.remove(&task.id);
        }
        if spins { Step::Spins } else { Step::Ran(task.place) }
    }

    fn wait(&self) -> Step {
        let mut inner = self.inner();
        let Some((&(at, _), _)) = inner.timers.first_key_value() else { return Step::Dead };
        if at > inner.now_us {
            inner.now_us = at;
            inner.steps_at_once = 0;
        }
        Step::Waited
    }
}

impl Executor {
    /// The time by the clock of the caller's process.
    pub(crate) fn now(&self) -> Moment {
        let inner = self.inner();
        Moment(inner.clock().shows(inner.now_us))
    }

    /// The time of day by the clock of the caller's host.
    pub(crate) fn wall(&self) -> WallTime {
        let inner = self.inner();
        let ahead_us = inner.wall_ahead_us.get(&inner.here.node).copied().unwrap_or(0);
        WallTime((WALL_START_US + inner.now_us).saturating_add_signed(ahead_us))
    }

    /// Sets how far the time of day of `node` is ahead of the true time.
    pub(crate) fn set_wall_ahead(&self, node: u64, ahead_us: i64) {
        self.inner().wall_ahead_us.insert(node, ahead_us);
    }

    /// The next random bits for the programs.
    pub(crate) fn random_u64(&self) -> u64 {
        let mut inner = self.inner();
        // Two halves, because the upper bound of a range is excluded.
        let (high, low) = (inner.rng.below(1 << 32), inner.rng.below(1 << 32));
        high << 32 | low
    }

    /// Runs `job` in the caller's process.
    pub(crate) fn spawn(&self, job: Job) {
        self.start(self.here(), job);
    }

    /// Completes once the clock of the caller's process has reached `at`.
    pub(crate) fn sleep_until(&self, at: Moment) -> BoxFuture<'static, ()> {
        let at_us = self.inner().clock().reaches(at.0);
        Box::pin(self.sleep_until_us(at_us))
    }
}

impl Inner {
    fn clock(&self) -> Clock {
        self.clocks.get(&self.here.node).copied().unwrap_or_default()
    }
}
