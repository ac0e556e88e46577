//! The status of the nodes, the groups and their members.

mod findings;
mod remarks;
mod tables;

use self::findings::FindingLines;
use super::Stamp;
use super::assessment::{AssessmentReport, FindingReport};
use super::away::{AwayReport, away_words};
use super::backup::BackupStatusReport;
use super::cluster::ClusterReport;
use super::fence::FenceReport;
use super::group::{GroupReport, REASON_WIDTH};
use super::hook::HookReport;
use super::member::MemberReport;
use super::mirror::Bar;
use super::outlook::OutlookReport;
use super::transition::TransitionReport;
use crate::remark;
use crate::screen::Screen;
use crate::screen::table::wrapped_findings;
use crate::shards::{RedisClusterReport, ShardReport};
use crate::vocabulary::{Health, Role};
use primacy_core::Transition;
use primacy_wire::{WireError, v1};
use serde::Serialize;

/// Who paused a group, and why.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct PausedReport {
    pub by: String,
    pub reason: Option<String>,
    pub at: Stamp,
}

/// Why a group needs an operator.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct BlockedReport {
    pub code: String,
    pub reason: String,
    pub remedy: String,
    pub since: Stamp,
}

/// What the leader waits for before it acts.
pub type WaitReport = v1::WaitStatus;

/// A group with its members.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct GroupStatusReport {
    #[serde(flatten)]
    pub group: GroupReport,
    pub assessment: AssessmentReport,
    pub members: Vec<MemberReport>,
    /// None while it has no primary.
    pub fence: Option<FenceReport>,
    /// The transition under way.
    pub transition: Option<TransitionReport>,
    pub paused: Option<PausedReport>,
    pub blocked: Option<BlockedReport>,
    /// None while nothing is waited for.
    pub wait: Option<WaitReport>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub away: Option<AwayReport>,
    /// What else is worth knowing, such as weaker settings and missing sites.
    pub notes: Vec<String>,
    pub hooks: Vec<HookReport>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub outlook: Option<OutlookReport>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub backup: Option<BackupStatusReport>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub shard: Option<ShardReport>,
}

/// `status -o json`.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct StatusReport {
    #[serde(flatten)]
    pub cluster: ClusterReport,
    pub groups: Vec<GroupStatusReport>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub redis_clusters: Vec<RedisClusterReport>,
}

impl StatusReport {
    /// All groups, one line each. Lists the members too if one group was asked for.
    pub fn text(&self, now_us: u64, with_members: bool, screen: Screen) -> String {
        let mut findings = FindingLines::new(screen);
        let mut text = findings.outages(self);
        if !text.is_empty() {
            text.push('\n');
        }
        text.extend([&self.cluster.headline(screen), "\n", &findings.cluster_lines(self)]);
        text.push('\n');
        if self.groups.is_empty() {
            return text + "no groups yet; `primacy apply -f groups.toml` creates them\n";
        }
        text += &self.groups_text(now_us, screen);
        let concerns = findings.all_group_lines(self);
        if !concerns.is_empty() {
            text.extend(["\n", &concerns]);
        }
        if with_members {
            for group in &self.groups {
                text.push('\n');
                text += &screen.text(&group.members_table());
                let remarks = group.remarks(now_us, if screen.tty { Bar::Drawn } else { Bar::Omitted });
                if !remarks.is_empty() {
                    text.extend(["\n", &remark::lines(&remarks), "\n"]);
                }
            }
        }
        text
    }

    /// Removes the numbers that change all the time. If the rest differs, something has happened.
    pub fn at_rest(mut self) -> Self {
        self.cluster.revision = 0;
        for node in &mut self.cluster.nodes {
            node.last_heard_ms = None;
            node.matched_index = None;
        }
        self.cluster.findings.iter_mut().for_each(FindingReport::rest);
        for status in &mut self.groups {
            status.assessment.findings.iter_mut().for_each(FindingReport::rest);
            if let Some(primary) = &mut status.group.primary {
                (primary.revision, primary.age_ms) = (0, 0);
            }
            for member in &mut status.members {
                (member.offset_bytes, member.lag_bytes, member.rtt_ms) = (None, None, None);
                member.evidence.clear();
                if let Some(cluster) = &mut member.cluster {
                    cluster.end_records = 0;
                }
                if let Some(mirror) = &mut member.mirror {
                    mirror.rest();
                }
            }
            status.outlook.iter_mut().for_each(OutlookReport::rest);
            status.backup.iter_mut().for_each(BackupStatusReport::rest);
            if let Some(away) = &mut status.away {
                away.returns_in_ms = away.returns_in_ms.map(|_| 0);
            }
            if let Some(wait) = &mut status.wait {
                (wait.for_ms, wait.left_ms) = (0, None);
            }
            if let Some(fence) = &mut status.fence {
                fence.lease_left_ms = fence.lease_left_ms.map(|left| left.min(1));
                if let Some(witness) = &mut fence.witness {
                    (witness.end_bytes, witness.tail_bytes, witness.age_ms) = (0, 0, 0);
                }
            }
        }
        self
    }
}

impl GroupStatusReport {
    /// The last change of the group or its problem, and the changes that are to come.
    fn last_words(&self, now_us: u64) -> String {
        let away =
            self.away.iter().map(|away| wrapped_findings(&away_words(away, &self.group.group), REASON_WIDTH));
        let drill = self.outlook.iter().filter_map(|outlook| outlook.drill_planned_at);
        let mut lines = vec![self.group.last_words(self.transition.as_ref(), now_us)];
        lines.extend(away.chain(drill.map(|at| format!("a drill may start from {at}"))));
        lines.join("\n")
    }

    /// How the primary is, for the answer to `pause`.
    pub fn primary_while_paused(&self) -> String {
        match self.primary() {
            None => "it has no primary, and gets none meanwhile".to_owned(),
            Some(member) if member.is_lost() => {
                format!("its primary {} is {}, and is not replaced meanwhile", member.member, member.health)
            }
            Some(member) if member.health == Health::Up => "its primary keeps serving".to_owned(),
            Some(member) => format!("its primary {} is {}", member.member, member.health),
        }
    }

    pub fn primary(&self) -> Option<&MemberReport> {
        self.members.iter().find(|member| member.role == Role::Primary)
    }
}

/// The lag of the standby that is furthest behind.
fn lag_words(members: &[MemberReport]) -> String {
    let standbys = members.iter().filter(|member| member.role == Role::Standby);
    let by_much = |member: &&MemberReport| match &member.mirror {
        Some(mirror) => Some(mirror.lag.records),
        None => member.lag_bytes,
    };
    let furthest = standbys.max_by_key(by_much);
    furthest.and_then(MemberReport::lag_words).unwrap_or_else(|| "-".to_owned())
}

impl TryFrom<v1::GroupStatus> for GroupStatusReport {
    type Error = WireError;

    fn try_from(status: v1::GroupStatus) -> Result<Self, WireError> {
        let assessment = AssessmentReport::of(&status);
        let (backup, shard) = (BackupStatusReport::of(&status), ShardReport::of(&status));
        let group = GroupReport::try_from(status.summary.ok_or_else(|| WireError::missing("summary"))?)?;
        let transition = status.transition.map(Transition::try_from).transpose()?;
        Ok(GroupStatusReport {
            group,
            assessment,
            members: status.members.into_iter().map(MemberReport::try_from).collect::<Result<_, _>>()?,
            fence: status.fence.map(FenceReport::from),
            transition: transition.as_ref().map(TransitionReport::from),
            paused: status.paused.map(|paused| PausedReport {
                by: paused.by,
                reason: paused.reason,
                at: Stamp(paused.at_us),
            }),
            blocked: status.blocked.map(|blocked| BlockedReport {
                code: blocked.code,
                reason: blocked.reason,
                remedy: blocked.remedy,
                since: Stamp(blocked.since_us),
            }),
            wait: status.wait,
            away: status.away,
            notes: status.notes,
            hooks: HookReport::all(status.hooks),
            outlook: status.outlook.map(Into::into),
            backup,
            shard,
        })
    }
}

impl TryFrom<v1::StatusResponse> for StatusReport {
    type Error = WireError;

    fn try_from(status: v1::StatusResponse) -> Result<Self, WireError> {
        let cluster = ClusterReport::from(status.cluster.ok_or_else(|| WireError::missing("cluster"))?);
        if status.groups.iter().any(|group| group.assessment.is_none()) {
            return Err(WireError::missing("assessment"));
        }
        let groups: Vec<_> =
            status.groups.into_iter().map(GroupStatusReport::try_from).collect::<Result<_, _>>()?;
        let redis_clusters = RedisClusterReport::all(&groups).into_iter().map(|(sum, _)| sum).collect();
        Ok(StatusReport { cluster, groups, redis_clusters })
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic)]
    use super::super::fence::WitnessStatusReport;
    use super::super::primary::tests::PLAIN;
    use super::super::transition::tests::NOW_US;
    use super::super::{cluster, group, mirror};
    use super::*;
    use crate::assessment::Condition;
    use crate::evidence::tests::seen_by;
    use crate::mirror::MirrorLinkReport;
    use expect_test::expect;
    use primacy_core::Finding;
    use primacy_core::state;
    use primacy_core::state::findings::{FindingKind, Remedy};

    fn assessed(writes: &str, findings: Vec<state::findings::Finding>) -> AssessmentReport {
        let findings = findings.into_iter().map(Into::into).collect();
        v1::GroupAssessment { writes: writes.to_owned(), site_losses: vec![], findings, shard: None }.into()
    }

    fn member(name: &str, site: &str) -> MemberReport {
        let primary = name == "east-a";
        MemberReport {
            member: name.into(),
            site: site.into(),
            address: "10.0.0.1:6379".into(),
            role: if primary { "primary" } else { "standby" }.into(),
            priority: 100,
            health: "up".into(),
            reachable_from: vec!["east".into(), "north".into(), "west".into()],
            offset_bytes: Some(88_231_904),
            lag_bytes: Some(0),
            link_up: (!primary).then_some(true),
            syncing: false,
            shut: Some(!primary),
            rtt_ms: Some(0.21),
            version: Some("7.0.15".into()),
            restarts: Some("fenced".into()),
            eligible: !primary,
            why_not: primary.then(|| "it is the primary".into()),
            evidence: Vec::new(),
            cluster: None,
            mirror: None,
        }
    }

    fn dead() -> MemberReport {
        MemberReport {
            health: "dead".into(),
            reachable_from: Vec::new(),
            offset_bytes: None,
            lag_bytes: None,
            link_up: Some(false),
            shut: None,
            rtt_ms: None,
            eligible: false,
            why_not: Some("it does not answer".into()),
            evidence: vec![seen_by(1, Finding::ConnectRefused)],
            ..member("west-a", "west")
        }
    }

    fn fence() -> FenceReport {
        FenceReport {
            min_replicas: 2,
            min_replicas_in_force: Some(2),
            replicas: vec!["north-a".into(), "west-a".into()],
            attached: Some(2),
            unmanaged_replicas: 0,
            strangers: 0,
            witness_node: Some(1),
            witness: Some(WitnessStatusReport {
                attached: true,
                end_bytes: 88_231_904,
                tail_bytes: 67_108_864,
                copies: 0,
                age_ms: 21,
            }),
            lease_left_ms: Some(2_400),
            ..FenceReport::default()
        }
    }

    fn report() -> StatusReport {
        let status = |group, members, fence| GroupStatusReport {
            group,
            members,
            fence,
            assessment: assessed("pass", vec![]),
            wait: None,
            away: None,
            transition: None,
            paused: None,
            blocked: None,
            notes: Vec::new(),
            hooks: Vec::new(),
            outlook: None,
            backup: None,
            shard: None,
        };
        let members = vec![member("east-a", "east"), member("north-a", "north"), dead()];
        StatusReport {
            cluster: cluster::tests::report(),
            redis_clusters: vec![],
            groups: vec![
                status(group::tests::serving(), members, Some(fence())),
                status(group::tests::blocked(), Vec::new(), None),
            ],
        }
    }

    #[test]
    fn an_outage_comes_first_with_its_command_on_a_line_of_its_own() {
        let mut report = report();
        assert_eq!(report.condition(), Condition::Ok);
        let down = state::findings::Finding::new(FindingKind::StandbyDown, "west-a is dead")
            .remedy(Remedy::repair("start it"));
        report.groups[0].assessment = assessed("pass", vec![down]);
        assert_eq!(report.condition(), Condition::AtRisk);
        let outage = state::findings::Finding::new(FindingKind::NoWrites, "east-a is down")
            .remedy(Remedy::repair("bring it back"))
            .remedy(Remedy::run("accept the loss", "failover sessions --allow-data-loss"));
        report.groups[1].assessment = assessed("fail", vec![outage]);
        assert_eq!(report.condition(), Condition::Outage);
        expect![[r#"
            outage: no writes to sessions: east-a is down
              Bring it back
              or accept the loss:
                primacy failover sessions --allow-data-loss

            prod  3/4 nodes  leader n1 east  term 4  revision 57

            GROUP     KIND   PRIMARY        EPOCH  STATE    STANDBYS  LAG  LEASE  LAST CHANGE
            features  redis  east-a (east)     42  serving  2/2       0 B  2.4 s  3m ago  death  61 ms  0 lost
            sessions  redis  east-a (east)     42  blocked  0/2         -      -  failover would lose up to 3145728 bytes (budget 1 MiB)

            at risk: features: west-a is dead. Start it
        "#]]
        .assert_eq(&report.text(NOW_US, false, PLAIN));
    }

    #[test]
    fn an_answer_without_an_assessment_is_not_taken_for_health() {
        let group = v1::GroupStatus { summary: Some(v1::GroupSummary::default()), ..Default::default() };
        let answer =
            v1::StatusResponse { cluster: Some(v1::ClusterStatusResponse::default()), groups: vec![group] };
        assert_eq!(StatusReport::try_from(answer).unwrap_err().field, "assessment");
    }

    #[test]
    fn what_shards_have_in_common_is_printed_once() {
        let mut report = report();
        let model = report.groups.remove(0);
        let kinds = [FindingKind::SlotsUnserved, FindingKind::StandbyDown, FindingKind::SlotsMoving];
        let shard = |(number, count): (u32, usize)| GroupStatusReport {
            group: GroupReport { group: format!("shop-{number}"), ..model.group.clone() },
            assessment: assessed(
                "pass",
                kinds[..count].iter().map(|kind| state::findings::Finding::new(*kind, kind.word())).collect(),
            ),
            shard: Some(ShardReport {
                redis_cluster: "shop".into(),
                number,
                slots: None,
                slot_count: None,
                moves: vec![],
            }),
            ..model.clone()
        };
        report.groups = [(1, 2), (2, 3), (3, 3)].map(shard).into();
        let text = report.text(NOW_US, false, PLAIN);
        assert!(text.starts_with("outage: shop: slots_unserved\n\n"), "{text}");
        assert!(
            text.ends_with(
                "\n\nat risk: each shard of shop: standby_down\nat risk: shop-2, shop-3: slots_moving\n"
            ),
            "{text}"
        );
    }

    #[test]
    fn pause_reports_the_state_of_the_primary() {
        let mut status = report().groups.remove(0);
        let mut told = |health: &str| {
            status.members[0].health = health.into();
            status.primary_while_paused()
        };
        assert_eq!(told("up"), "its primary keeps serving");
        assert_eq!(told("suspected"), "its primary east-a is suspected");
        let lost = "its primary east-a is dead, and is not replaced meanwhile";
        assert_eq!(told("dead"), lost);
        status.members.clear();
        assert_eq!(status.primary_while_paused(), "it has no primary, and gets none meanwhile");
    }

    #[test]
    fn a_mirror_that_does_not_reach_its_source_shows_the_age_of_its_lag() {
        let mut status = report().groups.remove(0);
        let cut_off = MirrorLinkReport {
            sample_age_ms: Some(41_000),
            source_unreachable_ms: Some(40_000),
            ..mirror::tests::mirror("connecting")
        };
        status.members[1].mirror = Some(cut_off);
        assert_eq!(lag_words(&status.members), "340 records, 41 s ago");
    }

    #[test]
    fn no_replica_counts_as_attached_to_a_dead_primary() {
        let mut status = report().groups.remove(0);
        status.members[0].health = "dead".into();
        assert!(remark::lines(&status.remarks(NOW_US, Bar::Omitted)).contains("fence: ? of 3 attached"));
    }

    #[test]
    fn one_group_is_shown_with_its_members() {
        let mut report = report();
        report.groups.truncate(1);
        let reason = Some("kernel update".into());
        report.groups[0].paused =
            Some(PausedReport { by: "ann@ops1".into(), reason, at: Stamp(NOW_US - 5_000_000) });
        let note = state::findings::Finding::new(
            FindingKind::WeakSetting,
            "fence = \"none\": two writers are possible",
        );
        report.groups[0].assessment = assessed("pass", vec![note]);
        let text = report.text(NOW_US, true, PLAIN);
        expect![[r#"
            MEMBER   SITE   ADDRESS        ROLE     HEALTH  SEEN FROM            OFFSET  LAG  FENCE     RTT  REMARK
            east-a   east   10.0.0.1:6379  primary  up      east north west  88,231,904    -  open   0.2 ms
            north-a  north  10.0.0.1:6379  standby  up      east north west  88,231,904  0 B  shut   0.2 ms
            west-a   west   10.0.0.1:6379  standby  dead    nowhere                   -    -  -           -  replication link down
                                                                                                             it does not answer
                                                                                                             west-a refuses connections (n1)

            fence: 2 of 3 attached (north-a, west-a, witness n1), 2 must be; lease 2.4 s
            witness: n1 attached, at offset 88,231,904, keeps the last 64 MiB
            paused by ann@ops1 5s ago: kernel update
            backup: none, so a deletion is final; to get one, set backup_store as deploy/manual/backup.md says
            note: fence = "none": two writers are possible
        "#]]
        .assert_eq(text.split_once("0 lost\n\n").unwrap().1);
    }

    #[test]
    fn a_weak_fence_quorum_is_shown() {
        let witness = WitnessStatusReport { attached: false, copies: 2, ..fence().witness.unwrap() };
        let weak = FenceReport {
            attached: None,
            witness: Some(witness),
            lease_left_ms: Some(0),
            copy_node: Some(3),
            ..fence()
        };
        expect![[r"
            fence: ? of 3 attached (north-a, west-a, witness n1), 2 must be; lease over
            witness: n1 not attached, at offset 88,231,904, keeps the last 64 MiB, 2 full syncs thrown away
            remote copy: n3 has a copy of the writes at another site"]]
        .assert_eq(&remark::lines(&weak.lines()));
        let none = FenceReport {
            replicas: vec![],
            witness_node: None,
            witness: None,
            lease_left_ms: None,
            ..fence()
        };
        assert_eq!((none.lines(), none.lease_words()), (vec![], "-".to_owned()));
    }

    #[test]
    fn json_always_has_the_members() {
        let mut report = report();
        report.cluster.nodes.clear();
        report.groups.truncate(1);
        report.groups[0].group.last_transition = None;
        report.groups[0].group.primary = None;
        report.groups[0].members.drain(1..);
        expect![[r#"{"cluster":"prod","revision":57,"leader":{"id":1,"site":"east","address":"10.0.0.1:7101","term":4},"nodes":[],"warnings":[],"findings":[],"own_view_of":null,"cluster_version":"0.7.0","groups":[{"group":"features","kind":"redis","primary":null,"state":"serving","reason":null,"remedy":null,"standbys_ready":2,"standbys_total":2,"last_transition":null,"assessment":{"condition":"ok","writes":"pass","site_losses":[],"findings":[]},"members":[{"member":"east-a","site":"east","address":"10.0.0.1:6379","role":"primary","priority":100,"health":"up","reachable_from":["east","north","west"],"offset_bytes":88231904,"lag_bytes":0,"link_up":null,"syncing":false,"shut":false,"rtt_ms":0.21,"version":"7.0.15","restarts":"fenced","eligible":false,"why_not":"it is the primary","evidence":[]}],"fence":{"min_replicas":2,"min_replicas_in_force":2,"replicas":["north-a","west-a"],"attached":2,"unmanaged_replicas":0,"strangers":0,"witness_node":1,"witness":{"attached":true,"end_bytes":88231904,"tail_bytes":67108864,"copies":0,"age_ms":21},"lease_left_ms":2400,"copy_node":null,"holder_node":null,"degraded":false,"sync_standby":null,"sync_complete":false,"by_gates":false},"transition":null,"paused":null,"blocked":null,"wait":null,"notes":[],"hooks":[]}]}"#]]
            .assert_eq(&serde_json::to_string(&report).unwrap());
    }
}
