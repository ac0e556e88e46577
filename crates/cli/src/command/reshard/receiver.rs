//! Whether a shard may get further slots.

use super::Resharding;
use super::survey::Shard;
use crate::command::understood;
use crate::exit::Failure;
use crate::show::status::GroupStatusReport;
use primacy_core::state::findings::FindingKind;

impl Resharding<'_> {
    pub(super) async fn check_receiver(&self, receiver: &Shard) -> Result<(), Failure> {
        let findings = understood(GroupStatusReport::try_from(receiver.status.clone()))?.assessment.findings;
        let differs = findings.iter().find(|finding| finding.kind() == Some(FindingKind::ShardDiffers));
        if let Some(finding) = differs.filter(|_| !self.args.allow_differences) {
            return Err(Failure::refused("shards", finding.detail.clone()).remedy(format!(
                "do what `primacy status {}` says, or add --allow-differences",
                receiver.spec.name
            )));
        }
        self.check_room(receiver).await
    }

    pub(super) async fn check_room(&self, Shard { spec, primary, .. }: &Shard) -> Result<(), Failure> {
        if self.args.allow_eviction || !primary.is_nearly_full().await.map_err(|error| self.failure(error))? {
            return Ok(());
        }
        let message = format!(
            "{} is near its maxmemory, so more keys would evict others or stop its writes",
            spec.name
        );
        Err(Failure::refused("shards", message)
            .remedy("raise that limit, as `primacy redis-set --help` shows, or add --allow-eviction"))
    }
}
