//! Every order of events in a small world.
//!
//! The problem: random seeds find likely sequences, but breaking a cluster may take three unlikely events in
//! a row. The idea: a world small enough to visit completely. Starting from a group that serves clients, the
//! search makes every possible move in every order, within bounds on time steps, faults and writes. Worlds
//! that no rule and no server can tell apart are one state, identified by a hash.
//!
//! The rules are those that ship. Their environment is simpler than in the seeded runs: a commit is one move,
//! all nodes probe at the same time, and an action is one move at the server.

mod check;
mod effect;
mod moves;
mod print;
mod search;
mod world;

pub use moves::Move;
pub use search::{Found, Report, search};

/// The size of the world and the depth of the search.
#[derive(Clone, Copy, Debug)]
pub struct Bounds {
    /// Two or three members, each at its own site. There are always three nodes at three sites.
    pub members: usize,
    /// Deaths, freezes, restarts, cuts, changes of leader and requests of operators.
    pub faults: u8,
    /// Client writes that a member may accept.
    pub writes: u8,
    /// Half seconds of simulated time.
    pub steps: u8,
    /// The search stops after this number of states.
    pub states_max: u64,
    /// A deliberate defect that the search must find.
    pub defect: Option<Defect>,
}

/// Deliberate defects around the rules.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Defect {
    /// A fence is reported although it was not set.
    LostFence,
    /// The leader waits neither for leases to expire nor for a primary to drop silent replicas.
    NoWaiting,
    /// The leader checks its authority only before the first write of an action.
    AsksOnce,
    /// A switchover does not wait until the candidate has caught up.
    NoDrain,
}

impl Defect {
    /// All defects.
    pub const ALL: [Defect; 4] = [Defect::LostFence, Defect::NoWaiting, Defect::AsksOnce, Defect::NoDrain];
}
