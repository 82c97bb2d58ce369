//! Finds out whether an executor holds a trigger, and lets a successor replace one that only waits.
//!
//! Leases are not replicated, so apply cannot tell a running job from a waiting one. A business therefore asks the
//! dispatcher, which keeps the job from delivery until the log has decided the command that ends it.

use bytes::Bytes;

use crate::command::{Business, CommandKind, PostponeRetry};
use crate::dispatcher::Dispatcher;
use crate::dispatcher::types::{OutcomeReporterId, RowLocation, RowSource};
use crate::lane::Generation;
use crate::store::StoreError;
use crate::time::Now;
use crate::upgrade::ApplyRule;

/// One generation of a trigger.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TriggerGeneration {
    pub namespace: String,
    pub id: String,
    pub generation: Generation,
}

/// Whether an executor holds a trigger.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Holding {
    /// An executor has its lease.
    Held,
    /// It has fired, and waits for an executor.
    AwaitsExecutor(RowLocation),
    /// It has not fired, waits for the end of a backoff, or has ended.
    NotDeliverable,
    /// Ask again shortly: the log is deciding its outcome, or an executor may yet report a lease of an earlier leader.
    Unknown,
}

impl Dispatcher {
    /// Returns whether an executor holds a trigger.
    pub fn holding(
        &self,
        now: Now,
        trigger: &TriggerGeneration,
        source: &dyn RowSource,
    ) -> Result<Holding, StoreError> {
        if let Some(lease) = self.leases.get(trigger.generation) {
            return Ok(if lease.is_awaiting_outcome() { Holding::Held } else { Holding::Unknown });
        }
        let located = source.locate_fired(&trigger.namespace, &[(&trigger.id, trigger.generation)])?.pop().flatten();
        let Some(row) = located else { return Ok(Holding::NotDeliverable) };

        let may_have_earlier_lease = now.uptime < self.failover_grace_end
            && self.term.was_deliverable_earlier(trigger.generation, row.firing_entry);
        // The store may be ahead of the dispatcher.
        let is_lane_known = self.topics.lane(row.lane).is_some();
        Ok(if may_have_earlier_lease || !is_lane_known { Holding::Unknown } else { Holding::AwaitsExecutor(row) })
    }

    /// Proposes a business command that ends a trigger, and returns true. `caller` gets a verdict when the log has
    /// decided. Returns false, and does nothing, if an executor may hold the trigger.
    ///
    /// Only a trigger that has fired is withheld. So the command must leave it alone if it has fired in another
    /// position than the one that [`holding`](Self::holding) returned.
    pub fn replace_unless_held(
        &mut self,
        now: Now,
        caller: OutcomeReporterId,
        trigger: TriggerGeneration,
        business_command: Bytes,
        source: &dyn RowSource,
    ) -> Result<bool, StoreError> {
        match self.holding(now, &trigger, source)? {
            Holding::Held | Holding::Unknown => return Ok(false),
            Holding::AwaitsExecutor(row) => self.withhold_from_delivery(&trigger.id, row),
            Holding::NotDeliverable => {}
        }
        let command = CommandKind::Business(Business { namespace: trigger.namespace, body: business_command });
        self.proposals.propose_single_command(command, self.leases.get(trigger.generation), Some((caller, 0)));
        Ok(true)
    }

    /// Proposes to postpone a retry that has fired and that no executor holds, so that apply lets a successor abort it.
    /// `caller` gets a verdict when the log has decided. Returns false, and does nothing, for any other trigger.
    pub fn postpone_retry_unless_held(
        &mut self,
        now: Now,
        caller: Option<OutcomeReporterId>,
        trigger: TriggerGeneration,
        source: &dyn RowSource,
    ) -> Result<bool, StoreError> {
        let Holding::AwaitsExecutor(row) = self.holding(now, &trigger, source)? else { return Ok(false) };
        if !row.lane.class().is_retry() || !ApplyRule::PostponeRetry.applies_at(self.feature_level) {
            return Ok(false);
        }
        self.withhold_from_delivery(&trigger.id, row);
        let TriggerGeneration { namespace, id, generation } = trigger;
        let due_ms = row.position.due.as_millis();
        let command = PostponeRetry { namespace, id, generation: generation.number(), due_ms };
        let reply_to = caller.map(|caller| (caller, 0));
        self.proposals.propose_single_command(
            CommandKind::PostponeRetry(command),
            self.leases.get(generation),
            reply_to,
        );
        Ok(true)
    }
}
