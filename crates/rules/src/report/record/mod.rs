//! The proof of recovery: what a fault would cost now, what has happened, and what that adds up to.
//!
//! The [`Recorder`] writes transitions and periods into the replicated journal. The other rules read it, or judge the
//! present.

mod availability;
mod contact;
mod gate_nodes;
mod incident;
mod leaderless;
mod outage;
mod outlook;
mod periods;
mod recorder;
mod tiers;
mod trend;

pub use availability::{Availability, Outage};
pub use contact::Contact;
pub use incident::{ClientLoss, Incident};
pub use leaderless::OwnRecord;
pub use outage::PresentOutage;
pub use outlook::{AtRisk, ClusterTimes, LinkDelay, Outlook, SiteDelay, Trends};
pub use recorder::Recorder;
pub use tiers::{Tier, Vault, tiers};
pub use trend::Trend;
