//! Real Kafka: clusters of brokers, and any of its Java programs.
//!
//! The problem: a mirror must be tested with the brokers that operators run, and each JVM takes seconds and
//! memory to start. The idea: each broker is also a controller, with a small heap, a simple compiler, and
//! classes from the archive that `scripts/setup` made. Each is a [`Process`](crate::Process) that can be
//! killed, frozen and restarted, and that ends when it is dropped.

mod admin;
mod application;
mod broker;
mod clients;
mod cluster;
mod deployment;
mod install;
mod produce;
mod rights;

pub use admin::call;
pub use application::{Application, LIBRARIES};
pub use broker::Broker;
pub use clients::{Client, Seen, longest_gap};
pub use cluster::{KafkaCluster, KafkaOptions};
pub use deployment::{GROUP, KafkaDeployment, KafkaDeploymentOptions, member};
pub use install::{Jvm, KafkaVersion, java};
pub use produce::{RawTransaction, write_with_sequence, write_with_transactional_id};
pub use rights::{APP_LOGIN, APP_USER, Acl, AclOperation, AclResource, NODE_USER, PASSWORD};
