//! The rules.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic)]

mod admin;
mod approval;
mod common;
mod configuration;
mod placement;
mod properties;
mod rules;
mod scenarios;
mod words;
