//! Simulates the rules that ship, from seeds and in virtual time.
//!
//! The problem: a cluster fails through sequences of events that no test author thinks of. The idea: one
//! thread, one clock, one seed. The simulation uses `primacy-rules` as it ships and models its environment: a
//! log whose leaders are deposed, stale or late, links, clocks, Redis, gates and clients. It checks the
//! invariants after every event. The seed of a run reproduces a violation bit for bit.
//!
//! The simulation must not change a rule, and no rule may know that it is simulated.

mod client;
#[allow(clippy::unwrap_used, clippy::panic, clippy::missing_panics_doc)]
pub mod conformance;
mod coverage;
mod defect;
mod dice;
mod fault;
mod history;
mod incident;
mod invariant;
mod kafka;
mod message;
mod net;
mod node;
mod redis;
mod run;
mod setup;
mod trace;
mod two_shards;
mod world;

pub mod driver;
pub mod many;

pub use defect::Defect;
pub use dice::Dice;
pub use incident::Family;
pub use invariant::Violation;
pub use invariant::promotion::broken_by_promotion;
pub use run::RulesSimulator;
