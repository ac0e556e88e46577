//! The reports of a run.

pub(crate) mod html;
pub(crate) mod text;
