//! The changes that an operator makes on an ordinary day. None has a flag of consent.

use super::Scene;
use super::api::{Failure, OPERATOR};
use super::files::{GROUP, member_name, node_address, number_of, site_name};
use crate::defect::Defect;
use primacy_core::{Command, Durability, GroupSpec};
use primacy_runtime::sleep;
use primacy_sim::Dice;
use primacy_wire::v1;
use primacy_wire::v1::admin_client::AdminClient;
use std::time::Duration;

/// The time between two steps of one change.
const BETWEEN_STEPS: Duration = Duration::from_secs(3);

/// A change that concerns one site.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Routine {
    /// A switchover to the site, or away from it if it has the primary.
    Switchover,
    /// The node at the site gets the leadership, and at once a switchover.
    SwitchoverAtNewLeader,
    Drill,
    Evacuate,
    EvacuateAndReturn,
    /// The member at the site gets the highest priority.
    Prefer,
    RemoveMember,
    RemoveAndAddMember,
    RemoveNode,
    /// A node at a new site is added and promoted, and then the node at the site is removed.
    MoveNode,
    /// A key that a client of the site has deleted is restored in place.
    Restore,
    /// The group gets `durability = "async"`.
    Async,
}

impl Routine {
    pub(super) fn draw(dice: &mut Dice) -> Routine {
        dice.pick(&[
            Routine::Switchover,
            Routine::Switchover,
            Routine::SwitchoverAtNewLeader,
            Routine::Drill,
            Routine::Evacuate,
            Routine::EvacuateAndReturn,
            Routine::Prefer,
            Routine::RemoveMember,
            Routine::RemoveAndAddMember,
            Routine::RemoveNode,
            Routine::MoveNode,
            Routine::Restore,
            Routine::Restore,
        ])
    }

    pub(super) async fn perform(self, scene: &Scene, site: u64) -> Result<(), Failure> {
        scene.cluster.trace(|| format!("-- the operator begins {self:?} at {site}"));
        let result = self.steps(scene, site).await;
        scene.cluster.trace(|| format!("-- {self:?} at {site}: {result:?}"));
        if result.is_ok() {
            scene.count(self.name());
        }
        result
    }

    async fn steps(self, scene: &Scene, site: u64) -> Result<(), Failure> {
        let mut spec = scene.group().ok_or_else(|| Failure::Refused("there is no group".to_owned()))?.spec;
        let before = spec.clone();
        match self {
            Routine::Switchover => {
                let to = member_name(site).filter(|_| scene.primary_site() != Some(site));
                scene.switchover(to.map(|name| name.to_string())).await
            }
            Routine::SwitchoverAtNewLeader => {
                let request = v1::TransferLeadershipRequest { to: Some(site) };
                scene.ask(async |node| AdminClient::new(node).transfer_leadership(request).await).await?;
                scene.switchover(None).await
            }
            Routine::Drill => scene.run(v1::RunKind::Drill, GROUP).await,
            Routine::Evacuate => scene.run(v1::RunKind::Evacuation, site_name(site)).await,
            Routine::EvacuateAndReturn => {
                scene.run(v1::RunKind::Evacuation, site_name(site)).await?;
                sleep(BETWEEN_STEPS).await;
                scene.run(v1::RunKind::Return, site_name(site)).await
            }
            Routine::Prefer => {
                spec.members
                    .iter_mut()
                    .filter(|it| number_of(&it.site) == site)
                    .for_each(|it| it.priority = 200);
                scene.apply(&spec).await
            }
            Routine::RemoveMember | Routine::RemoveAndAddMember => {
                spec.members.retain(|member| number_of(&member.site) != site);
                remove_member(scene, spec).await?;
                if self == Routine::RemoveAndAddMember {
                    sleep(BETWEEN_STEPS).await;
                    scene.apply(&before).await?;
                }
                Ok(())
            }
            Routine::Restore => super::restore::bring_key_back(scene, site).await,
            Routine::Async => {
                spec.policy.rpo = None;
                spec.redis_mut().into_iter().for_each(|redis| redis.durability = Durability::Async);
                scene.apply(&spec).await
            }
            Routine::RemoveNode => remove_node(scene, site).await,
            Routine::MoveNode => {
                add_node(scene).await?;
                remove_node(scene, site).await
            }
        }
    }

    /// The name of its counter.
    fn name(self) -> &'static str {
        match self {
            Routine::Switchover | Routine::SwitchoverAtNewLeader => "switchover",
            Routine::Drill => "drill",
            Routine::Evacuate | Routine::EvacuateAndReturn => "evacuation",
            Routine::Prefer | Routine::Async => "apply",
            Routine::Restore => "restore",
            Routine::RemoveMember | Routine::RemoveAndAddMember => "member_removed",
            Routine::RemoveNode | Routine::MoveNode => "node_removed",
        }
    }
}

async fn remove_member(scene: &Scene, spec: GroupSpec) -> Result<(), Failure> {
    let Some(leader) =
        scene.cluster.leader().filter(|_| scene.cluster.defect() == Some(Defect::ChecksSkipped))
    else {
        return scene.apply(&spec).await;
    };
    let (at, consensus) = (primacy_runtime::wall(), leader.consensus.clone());
    let command = Command::ConfigureGroups { groups: vec![spec], prune: false, by: OPERATOR.to_owned(), at };
    let proposed =
        scene.cluster.within(&leader, async move { consensus.propose(command, BETWEEN_STEPS).await.is_ok() });
    proposed
        .await
        .filter(|is_done| *is_done)
        .map(drop)
        .ok_or_else(|| Failure::Refused("no commit".to_owned()))
}

async fn add_node(scene: &Scene) -> Result<(), Failure> {
    let id = scene.cluster.setup().nodes + 1;
    scene.cluster.start(id);
    sleep(BETWEEN_STEPS / 3).await;
    let request = || v1::AddNodeRequest { id, site: site_name(id).to_owned(), address: node_address(id) };
    scene.ask(async |node| AdminClient::new(node).add_node(request()).await).await?;
    sleep(BETWEEN_STEPS).await;
    scene
        .ask(async |node| AdminClient::new(node).promote_node(v1::PromoteNodeRequest { id }).await)
        .await
        .map(drop)
}

/// The operator switches the node off once it is removed.
async fn remove_node(scene: &Scene, id: u64) -> Result<(), Failure> {
    scene.cluster.checker().truth.removed.insert(id);
    scene.ask(async |node| AdminClient::new(node).remove_node(v1::RemoveNodeRequest { id }).await).await?;
    scene.cluster.retire(id);
    Ok(())
}
