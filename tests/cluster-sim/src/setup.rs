//! What a seed draws before the run: the number of nodes, the delays between them, the speed of their disks,
//! the drift of their clocks, and how the executor chooses tasks.

use crate::defect::Defect;
use crate::disk::{DiskDefects, Speed};
use crate::executor::Pace;
use crate::net::LinkQuality;
use crate::whole::Incident;
use primacy_config::NodeConfig;
use primacy_consensus::{Config, Peer, Timings};
use primacy_core::{NodeId, SiteName};
use primacy_node::consensus_config;
use primacy_sim::Dice;
use std::path::PathBuf;
use std::time::Duration;

/// The largest drift of a clock. Leases allow for one per cent between two clocks.
const DRIFT_PPM_MAX: u64 = 4_000;

/// How many runs of whole nodes begin with an idle group, and for how long.
const IDLE_PERCENT: u64 = 15;
const IDLE_US: u64 = 22_000_000;

/// The timings of all runs.
pub(crate) const TIMINGS: Timings = Timings {
    heartbeat: Duration::from_millis(100),
    election_min: Duration::from_millis(400),
    election_max: Duration::from_millis(800),
};

/// The setup of one seed.
#[derive(Clone, Debug)]
pub(crate) struct Setup {
    /// The seed.
    pub(crate) seed: u64,
    /// The number of founding nodes.
    pub(crate) nodes: u64,
    /// How the executor chooses tasks.
    pub(crate) pace: Pace,
    /// The network without faults.
    pub(crate) link_quality: LinkQuality,
    /// The disks without faults.
    pub(crate) speed: Speed,
    /// The deliberate defects of the disks.
    pub(crate) disk_defects: DiskDefects,
    /// The number of entries after which a node takes a snapshot.
    pub(crate) snapshot_every: u64,
    /// The number of clients.
    pub(crate) clients: u64,
    /// The longest pause of a client in milliseconds.
    pub(crate) pause_max_ms: u64,
    /// For how long no fault happens at first, in microseconds. A group without writes becomes idle meanwhile.
    pub(crate) idle_us: u64,
    /// When the faults end, in microseconds.
    pub(crate) calm_us: u64,
}

impl Setup {
    /// The setup of `seed`.
    pub(crate) fn new(seed: u64, whole: bool, defect: Option<Defect>) -> Self {
        let mut dice = Dice::new(seed, 100);
        let delay_min_us = dice.pick(&[50, 300, 2_000, 15_000]);
        let sync_min_us = dice.pick(&[20, 200, 2_000]);
        let idle_us = if whole && Dice::new(seed, 110).chance(IDLE_PERCENT) { IDLE_US } else { 0 };
        Self {
            seed,
            nodes: dice.pick(&[3, 3, 5]),
            pace: Pace { in_order: dice.chance(20), step_us: dice.pick(&[0, 0, 1, 7]) },
            link_quality: LinkQuality {
                delay_min_us,
                delay_max_us: delay_min_us * dice.range(1, 3),
                // A run of whole nodes must be able to rest.
                loss_percent: dice.pick(&[0, 0, 1]) * u64::from(!whole),
            },
            speed: Speed { sync_min_us, sync_max_us: sync_min_us * dice.range(1, 10) },
            disk_defects: DiskDefects {
                about_votes: defect == Some(Defect::LostVote),
                about_entries: defect == Some(Defect::LostEntry),
            },
            snapshot_every: dice.pick(&[20, 60, 1_000]),
            clients: dice.range(1, 4),
            pause_max_ms: dice.pick(&[40, 150, 500]),
            idle_us,
            calm_us: idle_us + 1_000_000 * dice.range(12, 24),
        }
    }

    /// This setup with the three sites and the times of a staged incident.
    pub(crate) fn staged(self) -> Self {
        Self { nodes: 3, idle_us: 0, calm_us: Incident::CALM_US, ..self }
    }

    /// The consensus configuration of `node`. For a whole node it comes from the node's own configuration.
    pub(crate) fn config(&self, node: u64, whole: Option<&NodeConfig>) -> Option<Config> {
        if let Some(whole) = whole {
            return Some(Config { snapshot_every: self.snapshot_every, ..consensus_config(whole) });
        }
        let founding = (1..=self.nodes).map(peer).collect::<Option<Vec<_>>>()?;
        let me = peer(node)?;
        Some(Config {
            node: me.id,
            site: me.site,
            address: me.address,
            cluster: "simulated".to_owned(),
            founding,
            needs_all_founders: false,
            timings: TIMINGS,
            data_dir: PathBuf::new(),
            snapshot_every: self.snapshot_every,
        })
    }

    /// How much too fast the clock of `node` runs, in millionths.
    pub(crate) fn drift_ppm(&self, node: u64, defect: Option<Defect>) -> i64 {
        match defect.filter(|_| node == 1) {
            Some(Defect::SlowClock) => return -100_000,
            Some(Defect::LongLease) => return -600_000,
            _ => {}
        }
        Dice::new(self.seed, 300 + node).below(2 * DRIFT_PPM_MAX + 1).cast_signed()
            - DRIFT_PPM_MAX.cast_signed()
    }
}

/// A node as the other nodes know it.
pub(crate) fn peer(node: u64) -> Option<Peer> {
    let site = SiteName::new(format!("site-{node}")).ok()?;
    Some(Peer { id: NodeId(node), site, address: format!("node-{node}:7000") })
}
