//! The rules.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic)]

mod common;
mod configuration;
mod oversight;
mod placement;
mod properties;
mod rules;
mod scenarios;
mod words;
