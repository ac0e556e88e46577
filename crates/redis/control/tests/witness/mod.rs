//! The witness with real servers: when it counts, what it keeps, how it ends, and which replicas may read its
//! tail.

mod copy;
mod history;
pub(crate) mod parts;
pub(crate) mod rescue;
pub(crate) mod tls;
mod write_access;
