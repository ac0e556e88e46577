//! Keeps earlier owners of a mirror from writing to the target.
//!
//! `producers` remembers the producer ids and the epoch with which owners write. If the target has an authorizer,
//! `writers` also gives each owner a user of its own, and denies write access to the others.

pub(super) mod producers;
pub(super) mod writers;
