//! Sets a server up: its configuration, its adoption, its slots, and trial starts. The command line does this, not a node.

pub mod adoption;
pub(crate) mod conf;
pub(crate) mod first_log;
pub(crate) mod inspect;
pub(crate) mod lasting_setting;
pub mod reshard;
pub(crate) mod sentinels;
pub(crate) mod trial_start;
