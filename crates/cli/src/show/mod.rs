//! The reports that only the command line has, beside those that it shares with the web page.

pub(crate) mod access;
pub(crate) mod adoption;
pub(crate) mod apply;
pub(crate) mod catalogue;
pub(crate) mod export;
pub(crate) mod refound;
pub(crate) mod users;

pub(crate) use primacy_show::*;
