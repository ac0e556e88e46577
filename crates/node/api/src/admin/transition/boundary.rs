//! The wait of an operator's Kafka switchover for open transactions. The rules are in [`primacy_rules::decide::transaction_boundary`].

use super::{CHECK_EVERY, Kind, TransitionCall};
use primacy_core::StartTransition;
use primacy_core::state::findings::Rule;
use primacy_rules::decide::approval;
use primacy_rules::decide::check::{self, Request};
use primacy_rules::decide::transaction_boundary::Boundary;
use primacy_runtime::{now, sleep};
use primacy_wire::v1::transition_progress::News;
use primacy_wire::{Refusal, v1};

impl TransitionCall {
    /// An abort can lose data, and only a failover can wait for a second person.
    pub(super) fn permit_abort(&self, start: StartTransition) -> Result<StartTransition, Refusal> {
        let (group, to) = (&start.group, &start.to);
        let is_protected = self.api.consensus.read(|state| approval::is_protected(state, group));
        if !(start.planned && start.loss_accepted && is_protected) {
            return Ok(start);
        }
        let message = format!(
            "an abort can lose data, so a second operator must approve it for {group}; a failover copies the same \
             records, and aborts too: primacy failover {group} --to {to} --allow-data-loss"
        );
        Err(check::Refusal { code: Rule::Transactions, message }.into())
    }

    /// Waits until `start` may be proposed. Returns it as the checks give it then.
    pub(super) async fn at_boundary(
        &self,
        start: StartTransition,
        request: &Request,
    ) -> Result<StartTransition, Refusal> {
        if !start.planned {
            return Ok(start);
        }
        self.api.services.forget_boundary_wait(&start.group);
        if self.api.services.await_boundary(&start) == Boundary::Reached {
            return Ok(start);
        }
        let request = Request { to: Some(start.to.clone()), ..request.clone() };
        let (mut told, mut refused_since) = (None, None);
        loop {
            sleep(CHECK_EVERY).await;
            let (boundary, checked) =
                (self.api.services.await_boundary(&start), self.check(&Kind::Switchover, &request)?);
            // The mirror lags for a moment when a long transaction has ended.
            let may_pass = checked.may_pass()
                && now().since(*refused_since.get_or_insert_with(now)) < check::CheckResults::PASSES_WITHIN;
            let next = match checked.start {
                Ok(next) if next.from == start.from => next,
                Ok(_) => {
                    let message = format!("the active cluster of {} has changed meanwhile", start.group);
                    return Err(check::Refusal { code: Rule::TransitionInProgress, message }.into());
                }
                Err(_) if may_pass => continue,
                Err(refusal) => return Err(refusal.into()),
            };
            refused_since = None;
            match boundary {
                Boundary::Reached => return Ok(next),
                Boundary::Missed(message) => {
                    return Err(check::Refusal { code: Rule::Transactions, message }.into());
                }
                Boundary::Awaited { reason, until } if told.as_ref() != Some(&reason) => {
                    told = Some(reason.clone());
                    let waiting =
                        v1::TransactionWait { reason, left_ms: until.since(now()).as_millis() as u64 };
                    let to = Some(start.to.to_string());
                    self.send(News::Checks(v1::Checks { checks: vec![], to, waiting: Some(waiting) })).await;
                }
                Boundary::Awaited { .. } | Boundary::Unlisted => {}
            }
        }
    }
}
