//! Tests of single rules at one moment: a group, what its leader sees of it, and the resulting steps. The
//! scenarios in `tests/scenarios` show how the rules work together.

mod acknowledgements;
mod archive;
mod budget;
mod busy;
mod by_hand;
mod committed;
mod confirmation;
mod differences;
mod endpoints;
mod evacuated;
mod fail_over;
mod failback;
mod fence_quorum;
mod first_primary;
mod host_off;
mod idle;
mod kafka;
mod leases;
mod lost_sites;
mod outages;
mod outcomes;
mod outlook;
mod refound;
mod repeated;
mod restart;
pub(crate) mod scene;
mod stop_first;
mod sync_standby;
mod tail;
mod transitions;
mod views;
mod vouches;
mod waiting_out;
mod waits;
mod wake;
mod words;
