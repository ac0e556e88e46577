//! Sites and members that keep failing.
//!
//! The problem: a link that comes back within seconds ends each failover before its promotion, and between two
//! failures every check passes. The idea: count the failures. A site or a member with several in a row gets no work
//! that another one can do, until it has gone without a failure for [`ROW_ENDS_AFTER`].
//!
//! A site fails when its nodes stop reporting and its members answer no node. A node or one link that fails
//! alone must not move a healthy primary. The leader counts that, and the journal keeps the count for the next leader.
//! The failures of a single member are the failovers for its silence, which the history of its group has.

use crate::view::{CURRENT_WITHIN, ConnectFailure, LinkEnd, Observation, Reach, View};
use crate::{
    Cause, CollectOrdered, Group, MemberName, MemberSpec, Moment, Progress, SiteFailures, SiteName,
    Transition, WallTime,
};
use std::collections::BTreeMap;
use std::time::Duration;

/// Two failures that are further apart are not in a row.
pub const ROW_ENDS_AFTER: Duration = Duration::from_mins(10);
const FAILURES_MIN: u32 = 3;
/// The failures of a site must add up to this time. A few lost packets move nothing.
const DOWN_MIN: Duration = Duration::from_secs(5);
/// Until they do, the time between two failures, divided by this, is taken off their sum.
const UP_PER_DOWN: u32 = 100;
/// After so many failovers from one primary within [`ROLLBACKS_WITHIN`], the next one is not rolled back.
const ROLLBACKS_MAX: usize = 5;
const ROLLBACKS_WITHIN: Duration = Duration::from_mins(2);

/// What the leader remembers in order to count the failures of sites.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SiteWatch {
    failures: BTreeMap<SiteName, SiteFailures>,
    /// The sites that have members.
    contacts: BTreeMap<SiteName, MemberContact>,
    /// When this leader's own site was last cut off.
    isolated_at: Moment,
}

/// When any member of a site last answered a node, and last fell silent.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct MemberContact {
    answered_at: Moment,
    silent_since: Option<Moment>,
}

/// What keeps failing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Scope {
    /// The whole site of the member is cut off.
    Site,
    /// Only the member falls silent.
    Member,
}

/// Why a member is not to be relied on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Instability {
    /// What keeps failing.
    pub scope: Scope,
    count: u32,
    /// When it failed last.
    pub failed_at: WallTime,
}

impl Instability {
    /// None unless the member or its site keeps failing.
    pub fn of(group: &Group, member: &MemberSpec, view: &View) -> Option<Instability> {
        let own = Instability::from_member(group, &member.name, view.wall());
        let Some(site) = Instability::from_site(&member.site, view) else { return own };
        Some(Instability {
            failed_at: own.map_or(site.failed_at, |own| own.failed_at.max(site.failed_at)),
            ..site
        })
    }

    /// The instability of a site; none unless it keeps failing.
    pub fn from_site(site: &SiteName, view: &View) -> Option<Instability> {
        let SiteFailures { count, down, failed_at } = *view.site_watch.failures.get(site)?;
        let is_many = count >= FAILURES_MIN && down >= DOWN_MIN;
        (is_many && view.wall().since(failed_at) < ROW_ENDS_AFTER).then_some(Instability {
            scope: Scope::Site,
            count,
            failed_at,
        })
    }

    fn from_member(group: &Group, member: &MemberName, wall: WallTime) -> Option<Instability> {
        let mut row = silences(group, member, wall);
        let failed_at = row.next()?.started_at;
        let count = 1 + row.count() as u32;
        (count >= FAILURES_MIN).then_some(Instability { scope: Scope::Member, count, failed_at })
    }

    /// The instability of `member`, as a clause of a message.
    pub fn words(self, member: &MemberSpec) -> String {
        match self.scope {
            Scope::Site => self.words_of_site(&member.site),
            Scope::Member => {
                format!("{} keeps failing: it fell silent {} times in a row", member.name, self.count)
            }
        }
    }

    /// The instability of `site`, as a clause of a message.
    pub fn words_of_site(self, site: &SiteName) -> String {
        format!("the site {site} keeps failing: it was cut off {} times in a row", self.count)
    }
}

/// Whether a failover goes on although the old primary answers again. That primary is never back for long enough for a
/// switchover. A loss beyond the budget still ends the failover.
pub fn overrides_answer(group: &Group, t: &Transition) -> bool {
    let Some(primary) = group.primary.as_ref().filter(|_| is_for_silence(t) && group.blocked.is_none())
    else {
        return false;
    };
    let rolled_back = silences(group, &primary.member, t.started_at).filter(|earlier| {
        earlier.epoch > primary.epoch && t.started_at.since(earlier.started_at) < ROLLBACKS_WITHIN
    });
    rolled_back.count() >= ROLLBACKS_MAX && Instability::from_member(group, &t.to, t.started_at).is_none()
}

/// Keeps the failures of sites for the next leader.
pub fn record(view: &View, progress: &mut Progress) {
    let recent =
        view.site_watch.failures.iter().filter(|(_, row)| view.wall().since(row.failed_at) < ROW_ENDS_AFTER);
    progress.site_failures = recent.map(|(site, row)| (site.clone(), *row)).collect_ordered();
}

fn is_for_silence(t: &Transition) -> bool {
    t.cause == Cause::Silence && !t.planned
}

/// One ended failover for each silence of a member in the row that reaches up to `wall`, the newest first.
fn silences<'a>(
    group: &'a Group,
    member: &'a MemberName,
    wall: WallTime,
) -> impl Iterator<Item = &'a Transition> {
    let mut next_began = wall;
    let row = group.history.iter().rev().map_while(move |t| {
        (next_began.since(t.phase_since) < ROW_ENDS_AFTER).then(|| {
            // One silence may take several attempts.
            let counts = is_for_silence(t) && t.from.as_ref() == Some(member) && t.started_at < next_began;
            if counts {
                next_began = t.detected_at;
            }
            counts.then_some(t)
        })
    });
    row.flatten()
}

impl SiteWatch {
    /// Takes in what earlier leaders have counted.
    pub(crate) fn follow(&mut self, progress: &Progress) {
        for (site, recorded) in &progress.site_failures {
            let known = self.failures.entry(site.clone()).or_default();
            if recorded.failed_at > known.failed_at {
                *known = *recorded;
            }
        }
    }

    /// Takes in an observation of a member at `site`. A process that has ended or is busy says nothing about its site.
    pub(crate) fn observe(&mut self, site: &SiteName, seen: &Observation) {
        let silent_since = match seen.reach {
            Reach::Up(_)
            | Reach::Down { busy_since: Some(_), .. }
            | Reach::Down { ended: Some(LinkEnd::Eof), .. }
            | Reach::Down { connect: Some(ConnectFailure::Refused), .. } => None,
            Reach::Down { since, .. } => seen.last_up.as_ref().map(|_| since),
        };
        let contact = self.contacts.entry(site.clone()).or_default();
        contact.silent_since = silent_since.max(contact.silent_since);
        if let Some((at, _)) = seen.last_answer() {
            contact.answered_at = at.max(contact.answered_at);
        }
    }

    /// Counts a failure while it lasts, because its end may bring another leader. Only its first seconds change the row.
    fn count(&mut self, site: &SiteName, down: Duration, wall: WallTime) {
        let row = self.failures.entry(site.clone()).or_default();
        let began = wall.before(down);
        if began.since(row.failed_at) >= ROW_ENDS_AFTER {
            *row = SiteFailures::default();
        }
        if began > row.failed_at {
            if row.down < DOWN_MIN {
                row.down = row.down.saturating_sub(began.since(row.failed_at) / UP_PER_DOWN);
            }
            (row.count, row.failed_at) = (row.count.saturating_add(1), began);
        }
        let more = began.after(down.min(DOWN_MIN)).since(row.failed_at);
        (row.down, row.failed_at) = (row.down.saturating_add(more), row.failed_at.after(more));
    }
}

impl View {
    /// Whether a site gets work only where no other site can do it: it is evacuated, or keeps failing.
    pub fn avoids(&self, site: &SiteName) -> bool {
        self.is_evacuated(site) || Instability::from_site(site, self).is_some()
    }

    /// Whether a member is chosen only as a last resort: its site is evacuated, or it or its site keeps failing.
    pub fn avoids_member(&self, group: &Group, member: &MemberSpec) -> bool {
        self.is_evacuated(&member.site) || Instability::of(group, member, self).is_some()
    }

    /// Counts the sites that fail now.
    pub(crate) fn count_failures(&mut self, now: Moment) {
        let Some(own) = self.nodes.get(&self.me).filter(|_| !self.site_watch.contacts.is_empty()) else {
            return;
        };
        for (node, site) in &self.nodes {
            if self.is_heard(*node, now) || self.leaving.contains(node) {
                continue;
            }
            let Some(since) = self.failed_since(site, now) else { continue };
            // If all other sites fell silent at once, this leader's own link has failed.
            let mut others = self.nodes.values().filter(|other| *other != site && *other != own).peekable();
            let is_as_long = |other| {
                let (a, b) = (self.unheard_since(site), self.unheard_since(other));
                a.since(b).max(b.since(a)) < CURRENT_WITHIN / 2
            };
            let wall = self.wall();
            if others.peek().is_some() && others.all(is_as_long) {
                self.site_watch.isolated_at = now;
                if self.is_cut_from_all(own, since, now) {
                    self.site_watch.count(own, now.since(since), wall);
                }
            } else if since > self.site_watch.isolated_at {
                self.site_watch.count(site, now.since(since), wall);
            }
        }
    }

    /// A leader that only lacks CPU time gets some answers from other sites, or misses those of its own site too.
    fn is_cut_from_all(&self, own: &SiteName, since: Moment, now: Moment) -> bool {
        self.site_watch.contacts.get(own).is_none_or(|contact| contact.silent_since < Some(since))
            && self.nodes.values().all(|site| site == own || self.failed_since(site, now).is_some())
    }

    fn failed_since(&self, site: &SiteName, now: Moment) -> Option<Moment> {
        let is_long = |since: &Moment| now.since(*since) > CURRENT_WITHIN;
        let unheard = Some(self.unheard_since(site)).filter(is_long)?;
        let began_earlier = unheard <= self.leading_since.max(self.awake_since);
        let Some(contact) = self.site_watch.contacts.get(site) else {
            return (!began_earlier).then_some(unheard);
        };
        let silent = contact.silent_since?;
        let since = contact.answered_at.max(if began_earlier { silent } else { unheard });
        Some(since).filter(|since| is_long(since) && since.since(silent) <= CURRENT_WITHIN)
    }

    /// Since when no node of a site has reported, although this leader could have heard it.
    fn unheard_since(&self, site: &SiteName) -> Moment {
        let heard = self.nodes.iter().filter(|(_, at)| *at == site).map(|(node, _)| self.heard_at(*node));
        heard.fold(self.awake_since, Moment::max)
    }

    /// The present time by the wall clock that this leader began with.
    fn wall(&self) -> WallTime {
        self.leading_since_wall.after(self.heard_at(self.me).since(self.leading_since))
    }
}
