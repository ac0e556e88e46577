//! What people are told and shown: the assessment, the record of recoveries, drills and the canary.
//!
//! A drill or an evacuation only asks for switchovers, as an operator would.

pub mod assess;
pub mod canary;
pub mod measure;
pub mod record;
pub mod run;
