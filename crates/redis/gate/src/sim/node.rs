//! What a node and `gate.rs` do for a gate: routes, leases, reports and jobs.

use super::executor::{Signal, has_come, ms, now, one_in, pick, sleep, spawn, timeout, trace, until, up_to};
use super::group::{Group, Phase, Scenario, Setup, Term};
use super::history::{LIMITED_USER, number};
use super::invariants::ensure;
use super::network::{NEAR, Path};
use super::upstream::{Tracker, Upstream};
use super::{commands, driver};
use crate::cluster::{ClusterGateOptions, Directory, Shard};
use crate::route::{GateTls, LocalReads, MissedMessages, RedisGateOptions, Route, Sharing, Stage};
use crate::shared::{Job, Shared};
use crate::threads::Threads;
use primacy_core::{Epoch, Lineage, Moment, Position};
use primacy_redis::{Access, Links, Server};
use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::sync::mpsc::{UnboundedReceiver, unbounded_channel};

const LEASE: Duration = ms(1_200);
const RENEW_EVERY: Duration = ms(400);
/// What other connections take of a gate whose memory is used up.
const FULL_BYTES: usize = 1 << 30;

pub(super) struct Node {
    pub(super) site: usize,
    pub(super) group: Rc<Group>,
    pub(super) shared: Arc<Shared>,
    /// To each member.
    pub(super) paths: [Rc<Path>; 2],
    /// Until then it has no contact with the leader.
    pub(super) silent_until: Cell<Moment>,
    pub(super) leased_until: Cell<Moment>,
    pub(super) report: Cell<Report>,
    has_news: Cell<bool>,
    unleased_until: Cell<Moment>,
    servers: [Server; 2],
    pub(super) upstream: RefCell<Option<Rc<Upstream>>>,
    jobs: RefCell<UnboundedReceiver<Job>>,
    /// A read or a sample may wait for the position of the standby.
    pub(super) standby_wanted: Signal,
}

/// What the leader knows of a gate since its last decision.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Report {
    None,
    Busy,
    Stopped,
    Moved,
}

impl Node {
    pub(super) fn start(group: &Rc<Group>, site: usize) -> Rc<Node> {
        let shares = group.setup != Setup::Unshared;
        let threads = Threads { first: 0, all: 1 + usize::from(shares && one_in(3)) };
        let options = RedisGateOptions {
            name: site.to_string(),
            connections_max: 100,
            local_reads: one_in(2)
                .then(|| LocalReads { follows_all_connections: !one_in(3), stale_max: ms(500) }),
            wait_max: ms(10_000),
            on_missed_messages: pick(&[MissedMessages::Close, MissedMessages::Close, MissedMessages::Ignore]),
            standby_commands: Vec::new(),
            sharing: if shares { Sharing::Always } else { Sharing::Never },
            threads: threads.all,
        };
        trace!("node {site}: {:?}, {:?}", options.local_reads, options.on_missed_messages);
        let ((sender, jobs), links) = (unbounded_channel(), Links::new(|_| Access::default()));
        let server = |port: u16| {
            let (name, address) = (format!("m{port}"), format!("127.0.0.1:{port}"));
            Server::new(&links, &"shop".parse().unwrap(), &name.parse().unwrap(), &address.parse().unwrap())
        };
        let shard = (group.setup == Setup::Shard).then(|| {
            let (name, announce) = ("shop".to_owned(), Some("gate".to_owned()));
            let directory = Arc::new(Directory::new(ClusterGateOptions { name, ports: 11..=12, announce }));
            directory.set_shards([(1, vec![server(1), server(2)]), (2, vec![server(3)])].into());
            Shard { number: 1, directory }
        });
        let node = Rc::new(Node {
            site,
            group: group.clone(),
            shared: Arc::new(Shared::new(options, shard, GateTls::default(), sender, threads, now())),
            paths: [0, 1].map(|to| Path::new(if to == site { NEAR } else { group.delay })),
            silent_until: Cell::default(),
            leased_until: Cell::default(),
            report: Cell::new(Report::None),
            has_news: Cell::new(true),
            unleased_until: Cell::default(),
            servers: [server(1), server(2)],
            upstream: RefCell::default(),
            jobs: RefCell::new(jobs),
            standby_wanted: Signal::default(),
        });
        node.shared.change(|view| view.commands = Arc::new(commands::table()));
        node.shared.memory_bytes.store(node.others_bytes(), Ordering::Relaxed);
        if !shares || one_in(2) {
            node.shared.load.busy_until_us.store(u64::MAX, Ordering::Relaxed);
        }
        let reporter = spawn(node.clone().send_reports());
        node.shared.on_change.get_or_init(|| Box::new(move || reporter.wake_at(now())));
        spawn(node.clone().follow_leader());
        node
    }

    pub(super) fn forget_report(&self) {
        self.report.set(Report::None);
        self.has_news.set(true);
    }

    pub(super) fn lose_lease(&self, until: Moment) {
        self.unleased_until.set(until);
        self.upstream.borrow().as_ref().unwrap().tracker.leased_until_us.store(0, Ordering::SeqCst);
    }

    pub(super) fn is_idle(&self) -> bool {
        self.shared.clients.lock().ids().next().is_none()
            && self.shared.links.open.load(Ordering::Relaxed) == 0
    }

    pub(super) fn check_counters(&self) {
        let shared = &self.shared;
        let counters = (
            shared.memory_bytes.load(Ordering::Relaxed).wrapping_sub(self.others_bytes()),
            shared.counters.snapshot().held_bytes,
            shared.departures.end(),
            shared.view().primary.as_ref().unwrap().has_subscribers(),
        );
        ensure!(CountersReturnToZero, counters == (0, 0, None, false), "gate {} has {counters:?}", self.site);
    }

    /// Does what a connection may have asked for in its turn.
    pub(super) fn note_turn(self: &Rc<Node>) {
        while let Ok(job) = self.jobs.borrow_mut().try_recv() {
            match job {
                Job::LookUp(rights) => spawn(async move {
                    sleep(up_to(ms(30))).await;
                    let is_limited = number(&rights.user) == Some(LIMITED_USER);
                    // A server may not tell the rights.
                    rights.take_in((!is_limited || !one_in(4)).then_some([
                        !is_limited,
                        true,
                        true,
                        true,
                        true,
                        true,
                    ]));
                }),
                Job::Multiplex(link) => spawn(driver::multiplex(self.clone(), link)),
                Job::TryWrite(has_run) => spawn(self.clone().try_write(has_run)),
                Job::LoadScript(..) => continue,
            };
        }
        self.settle();
    }

    fn others_bytes(&self) -> usize {
        if self.group.scenario == Scenario::FullMemory { FULL_BYTES } else { 0 }
    }

    async fn follow_leader(self: Rc<Node>) {
        loop {
            timeout(RENEW_EVERY, self.group.decided.until(|| self.has_news.get())).await;
            sleep(up_to(2 * self.group.delay)).await;
            until(|| has_come(self.silent_until.get())).await;
            self.lead(self.group.term());
            if self.has_news.take() {
                trace!("node {}: hears {:?}", self.site, self.group.phase.get());
                self.shared.tell_node();
            }
        }
    }

    async fn send_reports(self: Rc<Node>) {
        until(|| {
            let view = self.shared.view();
            self.report.set(match self.group.phase.get() {
                _ if self.has_news.get() => Report::None,
                Phase::Switchover if view.has_stopped() => Report::Stopped,
                Phase::Opening if !view.has_subscribers_to_move() => Report::Moved,
                Phase::Open | Phase::Switchover | Phase::Failover | Phase::Opening => Report::Busy,
            });
            self.group.reported.notify();
            false
        })
        .await;
    }

    fn lead(self: &Rc<Node>, term: Rc<Term>) {
        let known = self.upstream.borrow().clone().filter(|known| known.term.epoch == term.epoch);
        let tracker = known.as_ref().map_or_else(Tracker::new, |known| known.tracker.clone());
        let (phase, standby) = (self.group.phase.get(), self.servers[1 - term.site].clone());
        let is_leased = now() >= self.unleased_until.get();
        if phase == Phase::Open && is_leased {
            self.leased_until.set(now().after(LEASE));
            tracker.leased_until_us.store(self.leased_until.get().0, Ordering::SeqCst);
        }
        let stage = match phase {
            Phase::Open if !self.group.holds_replies => Stage::Open(None),
            // The probes of a node may stand in for its lease.
            Phase::Open if is_leased || !one_in(3) => Stage::Open(Some(now().after(LEASE))),
            Phase::Open => Stage::Closed,
            Phase::Switchover | Phase::Failover => {
                Stage::Leaving { next: standby.clone(), is_planned: phase == Phase::Switchover }
            }
            Phase::Opening => Stage::Opening,
        };
        let start = Position { replid: term.epoch.to_string(), offset_bytes: term.start_bytes };
        let probed = self.group.member(1 - term.site);
        let probed_bytes = if probed.epoch == term.epoch { probed.offset() } else { 0 };
        drop(probed);
        let route = Route {
            epoch: Epoch(term.epoch as u64),
            lineage: Lineage {
                run_id: format!("{}/{}", term.site, term.process),
                start,
                previous: Some((term.epoch - 1).to_string()),
            },
            has_all: term.has_all,
            probed_bytes,
            primary: self.servers[term.site].clone(),
            is_far: term.site != self.site,
            local_standby: (1 - term.site == self.site).then(|| standby.clone()),
            standbys: vec![standby],
            tracker: Some(tracker.clone()),
            holds_replies: self.group.holds_replies,
            stage,
        };
        self.shared.follow(Some(&route), now());
        if known.is_none() {
            self.start_upstream(term, tracker);
        }
    }
}
