//! The store without a Redis server. The recorder's tests have real ones.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic)]

mod damage;
mod families;
mod find;
mod history;
mod moments;
mod newest;
mod s3;
mod sample;
mod survey;
