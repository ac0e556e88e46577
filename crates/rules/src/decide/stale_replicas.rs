//! Makes a primary drop replicas that have fallen silent, by a clock that cannot be set.
//!
//! The problem: the fence of a silent primary rests on the passive bound. Within it the primary must notice
//! that its replicas are gone, and it must not count them again later. Two things prevent that. Redis uses
//! its wall clock, and if that is set back, Redis counts a silent replica for that much longer. And a replica
//! may have just requested the stream when it was cut off and detached. Its kernel goes on sending that
//! request for minutes, and the primary counts the replica until it reads the end of the connection.
//!
//! The idea: each node at the primary's site watches by its boot-time clock, and tells the primary which
//! replicas to drop. The primary closes every connection of a replica that has acknowledged nothing for
//! [`SILENT_MAX`] while there was something to acknowledge; there is, once a second, because a primary pings.
//! It also closes those of a replica that is not attached and has not answered this node for as long. That
//! disturbs no live replica: if the wall clock is right, Redis no longer counts the first kind by then, and
//! the second kind cannot be attaching.

use primacy_core::view::{AttachedReplica, MemberRole, MemberStatus};
use primacy_core::{MemberName, MemberSpec, Moment};
use std::collections::BTreeMap;
use std::time::Duration;

/// With a second until the next ping, and one probe, this is as long as the passive bound allows.
pub const SILENT_MAX: Duration = Duration::from_millis(2_200);

/// How much later than at the full pace a node probes the primary.
#[derive(Clone, Copy, Debug, Default)]
pub struct Pauses {
    /// Before a probe. A silence may have begun in that time.
    pub before: Duration,
    /// After it. A member that is not attached is closed that much earlier, so that a lost site needs no full pace.
    pub after: Duration,
}

/// What a node at the primary's site remembers of the primary's replicas.
#[derive(Clone, Debug, Default)]
pub struct StaleReplicas {
    /// The run id of the primary.
    run_id: String,
    silent: BTreeMap<MemberName, Silence>,
}

/// Since when a replica has been silent, and the offset that it had acknowledged; none if it is not attached.
#[derive(Clone, Copy, Debug)]
struct Silence {
    acknowledged: Option<u64>,
    since: Moment,
}

impl StaleReplicas {
    /// Takes in an answer of the primary at `at`, and returns the members whose connections it should close.
    /// `heard` tells when a member last answered this node. A member that stays silent is returned once every
    /// [`SILENT_MAX`].
    pub fn to_close<'a>(
        &mut self,
        members: impl IntoIterator<Item = &'a MemberSpec>,
        status: &MemberStatus,
        at: Moment,
        pauses: Pauses,
        heard: impl Fn(&MemberName) -> Option<Moment>,
    ) -> Vec<MemberName> {
        if self.run_id != status.run_id {
            *self = StaleReplicas { run_id: status.run_id.clone(), silent: BTreeMap::new() };
        }
        let MemberRole::Primary { replicas } = &status.role else {
            self.silent.clear();
            return vec![];
        };
        let before = std::mem::take(&mut self.silent);
        let mut to_close = vec![];
        for member in members {
            let known = before.get(&member.name);
            let Some(silence) = silence(member, replicas, status, known, at.before(pauses.before), &heard)
            else {
                continue;
            };
            let early = if silence.acknowledged.is_none() { pauses.after } else { Duration::ZERO };
            let over = at.since(silence.since) + early >= SILENT_MAX;
            if over {
                to_close.push(member.name.clone());
            }
            let since = if over { at } else { silence.since };
            self.silent.insert(member.name.clone(), Silence { since, ..silence });
        }
        to_close
    }

    /// Since when an attached replica has been silent for the longest time. Closing it in time needs the full pace.
    pub fn longest_since(&self) -> Option<Moment> {
        self.silent
            .values()
            .filter(|silence| silence.acknowledged.is_some())
            .map(|silence| silence.since)
            .min()
    }
}

/// The silence of a member; none if it has acknowledged all, or receives a full copy.
fn silence(
    member: &MemberSpec,
    replicas: &[AttachedReplica],
    status: &MemberStatus,
    known: Option<&Silence>,
    at: Moment,
    heard: impl Fn(&MemberName) -> Option<Moment>,
) -> Option<Silence> {
    let acknowledged = match replicas.iter().find(|r| r.is_at(&member.address)) {
        Some(r) if r.online && (1..status.offset_bytes).contains(&r.offset_bytes) => Some(r.offset_bytes),
        // The replica is up to date, or it receives or loads a full copy. It acknowledges nothing until the
        // copy is loaded, however long that takes, and only Redis knows that it is alive.
        Some(_) => return None,
        None => None,
    };
    let since = known.filter(|k| k.acknowledged == acknowledged).map_or(at, |k| k.since);
    let since =
        if acknowledged.is_none() { heard(&member.name).map_or(since, |h| h.max(since)) } else { since };
    Some(Silence { acknowledged, since })
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use primacy_core::{Address, Probe, SiteName};

    fn member(name: &str, port: u16) -> MemberSpec {
        MemberSpec {
            name: MemberName::new(name).unwrap(),
            site: SiteName::new("north").unwrap(),
            address: Address { host: "h".into(), port, tls: false },
            priority: 100,
            probe: Probe::Tcp,
        }
    }

    /// The members besides the primary.
    fn members() -> Vec<MemberSpec> {
        vec![member("b", 2), member("c", 3)]
    }

    /// An answer of the primary at `offset`, with the offset that each replica has acknowledged.
    fn answer(offset: u64, acknowledged: &[(u16, u64)]) -> MemberStatus {
        let replica = |(port, offset_bytes): &(u16, u64)| AttachedReplica {
            host: "h".into(),
            port: *port,
            online: true,
            offset_bytes: *offset_bytes,
        };
        MemberStatus {
            run_id: "r".into(),
            role: MemberRole::Primary { replicas: acknowledged.iter().map(replica).collect() },
            offset_bytes: offset,
            ..MemberStatus::endpoint(0)
        }
    }

    fn at(ms: u64) -> Moment {
        Moment(ms * 1_000)
    }

    /// The members whose connections are closed, and when, over six seconds of answers.
    fn closed(
        status: impl Fn(u64) -> MemberStatus,
        heard: impl Fn(&MemberName, u64) -> Option<Moment>,
    ) -> Vec<(String, u64)> {
        let mut unheard = StaleReplicas::default();
        let looks = (0..60).map(|n| n * 100);
        looks
            .flat_map(|ms| {
                let named =
                    unheard.to_close(&members(), &status(ms / 100), at(ms), Pauses::default(), |name| {
                        heard(name, ms)
                    });
                named.into_iter().map(move |name| (name.to_string(), ms)).collect::<Vec<_>>()
            })
            .collect()
    }

    #[test]
    fn a_replica_that_stops_acknowledging_is_closed() {
        // `b` acknowledges once a second, `c` stopped at 5. The replica at port 9 is not a member.
        let status = |n| answer(10 + n, &[(2, 10 + n / 10 * 10), (3, 5), (9, 0)]);
        let named = closed(status, |_, ms| Some(at(ms)));
        assert_eq!(named, [("c".to_owned(), 2_200), ("c".to_owned(), 4_400)]);
    }

    #[test]
    fn a_silence_counts_from_the_begin_of_a_pause() {
        let mut unheard = StaleReplicas::default();
        let mut look = |ms, pause_ms| {
            let pause = Duration::from_millis(pause_ms);
            let pauses = Pauses { before: pause, after: pause };
            unheard.to_close(&members(), &answer(10, &[(2, 5), (3, 10)]), at(ms), pauses, |_| None).len()
        };
        assert_eq!([look(1_000, 150), look(3_000, 150), look(3_050, 0)], [0, 0, 1]);
    }

    #[test]
    fn no_replica_is_closed_while_the_stream_is_idle() {
        assert_eq!(closed(|_| answer(10, &[(2, 10), (3, 10)]), |_, ms| Some(at(ms))), []);
    }

    #[test]
    fn a_detached_replica_that_does_not_answer_is_closed() {
        // `b` answers and is about to attach; `c` answered until 1 s.
        let heard =
            |name: &MemberName, ms: u64| Some(at(if name.as_str() == "c" { ms.min(1_000) } else { ms }));
        let named = closed(|n| answer(10 + n, &[]), heard);
        assert_eq!(named, [("c".to_owned(), 3_200), ("c".to_owned(), 5_400)]);
    }

    #[test]
    fn a_detached_replica_is_closed_in_time_at_a_slow_pace() {
        let (mut unheard, pause) = (StaleReplicas::default(), Duration::from_millis(400));
        let closed = (1..12).map(|n| n * 500).filter(|ms| {
            let pauses = Pauses { before: pause, after: pause };
            !unheard
                .to_close(&members(), &answer(10, &[(2, 10)]), at(*ms), pauses, |_| Some(at(500)))
                .is_empty()
        });
        assert_eq!(closed.collect::<Vec<_>>(), [2_500, 4_500]);
        assert_eq!(unheard.longest_since(), None);
    }

    #[test]
    fn a_replica_that_receives_a_full_copy_is_not_closed() {
        let status = |n| {
            let mut status = answer(10 + n, &[(2, 10 + n), (3, 0)]);
            // The copy is sent for three seconds, and then loaded.
            if let MemberRole::Primary { replicas } = &mut status.role {
                replicas[1].online = n >= 30;
            }
            status
        };
        assert_eq!(closed(status, |_, _| None), []);
    }

    #[test]
    fn a_restarted_primary_begins_with_no_silent_replicas() {
        let mut unheard = StaleReplicas::default();
        let mut look = |run_id: &str, ms| {
            let status = MemberStatus { run_id: run_id.into(), ..answer(10, &[(2, 5), (3, 10)]) };
            unheard.to_close(&members(), &status, at(ms), Pauses::default(), |_| None).len()
        };
        assert_eq!([look("r", 0), look("s", 5_000), look("s", 8_000)], [0, 0, 1]);
    }
}
