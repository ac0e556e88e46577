//! The files that an operator writes: `node.toml` for one node, `groups.toml` for the cluster.
//!
//! The problem: a key that is misspelt, ignored or contradictory causes an outage months later. The idea: the
//! component that owns a key reads it, once. All errors are listed at once with their remedies, and features
//! that this version does not have are refused, so that no accepted setting is without effect. This crate
//! opens no connection.

mod backup;
mod canary;
mod credentials;
mod gate;
mod groups;
mod hook;
mod identity;
mod kafka;
mod listeners;
mod node;
mod passwords;
mod problem;
pub mod rewrite;
mod section;
mod sentinel;
mod settings;
mod text;
mod timings;
mod tls;
mod web;
mod webhook;

pub use backup::{BackupConfig, BackupStore, Pruner};
pub use canary::CanaryLogin;
pub use credentials::NAME_CERTIFICATE;
pub use credentials::{ByGroup, Credentials, RedisAccess, Secret, Tls};
pub use gate::{ClusterGateConfig, GateConfig, KafkaGateConfig, OnMissedMessages, Reads, ShareConnections};
pub use groups::GroupsFile;
pub use groups::problem_of;
pub use hook::Hook;
pub use identity::OwnEntry;
pub use kafka::KafkaAccess;
pub use node::{ClusterSection, LeaderPlacement, NodeConfig, NodeSection, Peer, Rejoin};
pub use passwords::{FollowedFiles, GroupPasswords, PasswordsSection, UnreadableUser};
pub use problem::{Problem, Problems};
pub use sentinel::{SentinelPrimary, SentinelSection};
pub use settings::FileSettings;
pub use text::read_text;
pub use timings::lease_arithmetic;
pub use tls::RENEW_BEFORE;
pub use tls::{TlsFiles, TlsMode, TlsSection};
pub use web::WebSection;
pub use webhook::{Webhook, WebhookFormat};

#[cfg(test)]
mod tests;
