//! The witness with real servers: when it counts, what it keeps, how it ends, and which replicas may read its
//! tail.

mod copy;
mod history;
pub(crate) mod parts;
mod rescue;
mod tls;
mod write_access;
