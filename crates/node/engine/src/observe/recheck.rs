//! Probes a standby again while it still claims a link to a primary whose connection has just ended.
//!
//! The standby's kernel learns of the end at the same time as this node, but the standby may answer our probe
//! before it handles that event, and the next regular probe is too late. So it is probed again after 2 ms, 4
//! ms, 8 ms and so on, until it has noticed or a second is over. In the latter case the primary lives, and
//! only our own connection ended.

use crate::timers::Timers;
use primacy_core::view::{LinkEnd, MemberRole, Observation, Reach};
use primacy_core::{Address, GroupName, MemberName, Moment};
use primacy_runtime::Backoff;
use std::collections::BTreeMap;
use std::time::Duration;

const FIRST: Duration = Duration::from_millis(2);
const LONGEST: Duration = Duration::from_millis(64);
const FOR: Duration = Duration::from_secs(1);

/// The standbys to probe again, and when.
#[derive(Default)]
pub(super) struct Rechecks {
    groups: BTreeMap<GroupName, Group>,
    timers: Timers,
}

#[derive(Default)]
struct Group {
    /// Members whose connection ended, with their address and the time.
    ended: BTreeMap<MemberName, (Address, Moment)>,
    /// Standbys that claim a link, with the address of their primary.
    claims: BTreeMap<MemberName, Claim>,
}

struct Claim {
    host: String,
    port: u16,
    next: Option<(Moment, Backoff)>,
}

impl Rechecks {
    /// Notes news about a member at `address`.
    pub(super) fn note(
        &mut self,
        name: &GroupName,
        member: &MemberName,
        address: &Address,
        seen: &Observation,
    ) {
        let group = self.groups.entry(name.clone()).or_default();
        match &seen.reach {
            Reach::Up(status) => {
                group.ended.remove(member);
                group.claim(member, &status.role);
            }
            Reach::Down { since, ended: Some(LinkEnd::Eof | LinkEnd::Reset), .. } => {
                group.claims.remove(member);
                group.ended.insert(member.clone(), (address.clone(), *since));
            }
            Reach::Down { .. } => {
                group.claims.remove(member);
            }
        }
        group.schedule(seen.at);
        self.timers.set(name, group.next_at());
    }

    /// Forgets a removed group.
    pub(super) fn forget(&mut self, name: &GroupName) {
        self.groups.remove(name);
    }

    /// When the next standby is due.
    pub(super) fn next_at(&self) -> Option<Moment> {
        self.timers.next()
    }

    /// The standbys that are due. The pause before the next probe of each is doubled.
    pub(super) fn take_due(&mut self, now: Moment) -> Vec<(GroupName, MemberName)> {
        let mut due = Vec::new();
        for name in self.timers.take_due(now) {
            let Some(group) = self.groups.get_mut(&name) else { continue };
            for (member, claim) in &mut group.claims {
                let Some((at, backoff)) = claim.next.as_mut().filter(|(at, _)| *at <= now) else { continue };
                *at = now.after(backoff.next_pause());
                due.push((name.clone(), member.clone()));
            }
            group.give_up(now);
            self.timers.set(&name, group.next_at());
        }
        due
    }
}

impl Group {
    fn next_at(&self) -> Option<Moment> {
        self.claims.values().filter_map(|claim| claim.next.as_ref().map(|(at, _)| *at)).min()
    }

    fn claim(&mut self, member: &MemberName, role: &MemberRole) {
        match role {
            MemberRole::Replica { host, port, link_up: true, .. } => {
                let known = self.claims.get_mut(member).filter(|c| c.host == *host && c.port == *port);
                if known.is_none() {
                    self.claims.insert(member.clone(), Claim { host: host.clone(), port: *port, next: None });
                }
            }
            MemberRole::Replica { .. }
            | MemberRole::Primary { .. }
            | MemberRole::Endpoint
            | MemberRole::Cluster(_) => {
                self.claims.remove(member);
            }
        }
    }

    fn schedule(&mut self, now: Moment) {
        let Group { ended, claims } = self;
        for claim in claims.values_mut() {
            let gone = |(address, since): &(Address, Moment)| {
                address.host == claim.host && address.port == claim.port && now < since.after(FOR)
            };
            let contradicted = ended.values().any(gone);
            if contradicted && claim.next.is_none() {
                let mut backoff = Backoff::new(FIRST, LONGEST);
                claim.next = Some((now.after(backoff.next_pause()), backoff));
            } else if !contradicted {
                claim.next = None;
            }
        }
    }

    fn give_up(&mut self, now: Moment) {
        self.ended.retain(|_, (_, since)| now < since.after(FOR));
        self.schedule(now);
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use primacy_core::view::{BootFence, Condition, MemberStatus};

    fn names() -> (GroupName, MemberName, MemberName) {
        (GroupName::new("g").unwrap(), MemberName::new("a").unwrap(), MemberName::new("b").unwrap())
    }

    fn at(text: &str) -> Address {
        text.parse().unwrap()
    }

    fn replica(moment: u64, link_up: bool) -> Observation {
        let role =
            MemberRole::Replica { host: "h".into(), port: 1, link_up, read_offset_bytes: 0, read_only: true };
        let status = MemberStatus {
            run_id: "r".into(),
            pid: 1,
            uptime_s: 1,
            version: "7".into(),
            role,
            replid: "x".into(),
            replid2: None,
            second_offset_bytes: 0,
            offset_bytes: 0,
            min_replicas: 0,
            notices_silence: true,
            loading: false,
            keys: 0,
            clients: 0,
            sentinels: 0,
            boot: BootFence::Fenced,
            condition: Condition::default(),
            rtt_us: 0,
        };
        Observation {
            at: Moment(moment),
            reach: Reach::Up(status.into()),
            last_up: None,
            rate_peak_bytes: Some(0),
            pause: Duration::ZERO,
            offsets: Vec::new(),
        }
    }

    fn ended(moment: u64) -> Observation {
        let reach = Reach::Down {
            since: Moment(moment),
            ended: Some(LinkEnd::Eof),
            connect: None,
            exited_pid: None,
            access: None,
            busy_since: None,
            detail: String::new(),
        };
        Observation {
            at: Moment(moment),
            reach,
            last_up: None,
            rate_peak_bytes: Some(0),
            pause: Duration::ZERO,
            offsets: Vec::new(),
        }
    }

    #[test]
    fn a_standby_that_has_not_noticed_is_asked_until_it_has() {
        let (group, a, b) = names();
        let mut rechecks = Rechecks::default();
        rechecks.note(&group, &b, &at("h:2"), &replica(1_000, true));
        assert_eq!(rechecks.next_at(), None);
        rechecks.note(&group, &a, &at("h:1"), &ended(2_000));
        assert_eq!(rechecks.next_at(), Some(Moment(4_000)));
        assert_eq!(rechecks.take_due(Moment(4_000)), [(group.clone(), b.clone())]);
        assert_eq!(rechecks.next_at(), Some(Moment(8_000)), "twice as long");
        rechecks.note(&group, &b, &at("h:2"), &replica(5_000, true));
        assert_eq!(rechecks.next_at(), Some(Moment(8_000)), "it has not noticed yet");
        rechecks.note(&group, &b, &at("h:2"), &replica(6_000, false));
        assert_eq!(rechecks.next_at(), None);
    }

    #[test]
    fn rechecks_stop_after_a_second_if_the_standby_keeps_its_link() {
        let (group, a, b) = names();
        let mut rechecks = Rechecks::default();
        rechecks.note(&group, &b, &at("h:2"), &replica(1_000, true));
        rechecks.note(&group, &a, &at("h:1"), &ended(2_000));
        let mut asked = 0;
        while let Some(next) = rechecks.next_at() {
            asked += rechecks.take_due(next).len();
        }
        assert!((10..40).contains(&asked), "{asked}");
    }

    #[test]
    fn a_standby_that_follows_another_server_is_not_rechecked() {
        let (group, a, b) = names();
        let mut rechecks = Rechecks::default();
        rechecks.note(&group, &b, &at("h:2"), &replica(1_000, true));
        rechecks.note(&group, &a, &at("elsewhere:1"), &ended(2_000));
        assert_eq!(rechecks.next_at(), None);
    }
}
