//! Both backends of the runtime.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic)]

mod tokio_backend;
mod virtual_time;
