//! Wait: returns a trigger as soon as it has ended.

use std::time::Duration;

use node::call::CallContext;
use node::error::Error;
use node::partition::Partition;
use node::validate::Violations;
use node::wire::{self, DurationBoundsMs};
use proto::v1::{self, TriggerState};
use rpc::calls::{LeaderContext, LeaderHandler};
use tokio::time::Instant;

use super::TriggerHandler;

const WAIT_MS_DEFAULT: u64 = 5_000;
const WAIT_MS_MAX: u64 = 60_000;

impl LeaderHandler<v1::WaitRequest> for TriggerHandler {
    /// Also limits the open waits, and ends them at a change of leader or a shutdown. The node that forwards a wait
    /// does this too, because a leader that hangs would not.
    async fn handle_or_forward_to_leader(
        &self,
        message: v1::WaitRequest,
        call: CallContext,
    ) -> Result<v1::WaitResponse, Error> {
        let namespace =
            Violations::run_checks(|v| v.check_namespace_or_default("namespace", message.namespace.clone()))?;
        let overloaded = Error::Overloaded { what: "the list of open waits", retry_after: Duration::from_secs(1) };
        let _permit = self.wait_permits.try_take(self.node.owner(&namespace, call), 1).ok_or(overloaded)?;
        let partition = self.node.partition_of(&namespace, &message.id);
        let response = async {
            if let Some(response) = self.node.forward_unless_leader(partition, &message, call).await? {
                return Ok(response);
            }
            partition.wait_until_leader_ready_within(call.time_left() * 9 / 10).await?;
            self.handle_on_leader(
                LeaderContext { replica: &partition.require_local_replica()?, namespace: &namespace, call },
                message,
            )
            .await
        };
        tokio::select! {
            // `wait_for_term_end` is polled first, because it must read the term before the call is routed.
            biased;
            () = wait_for_term_end(partition) => Err(partition.not_leader_error()),
            () = self.node.lifecycle().wait_until_stopping() => Err(Error::ShuttingDown),
            response = response => response,
        }
    }

    async fn handle_on_leader(
        &self,
        leader: LeaderContext<'_>,
        message: v1::WaitRequest,
    ) -> Result<v1::WaitResponse, Error> {
        let wait = Violations::run_checks(|v| {
            v.check_trigger_id("id", &message.id);
            message.wait.map(|wait| wire::delay_from_proto(v, "wait", &wait, DurationBoundsMs(0, WAIT_MS_MAX)))
        })?;
        let wait = Duration::from_millis(wait.map_or(WAIT_MS_DEFAULT, |wait| wait.as_millis()));
        // Leave time for the last read, and for the way back through a forwarding node.
        let until = Instant::now() + wait.min(leader.call.time_left() * 9 / 10);
        // Register before the first read, so that no change falls between the two.
        let mut watcher = leader.replica.published_state().trigger_watchers().watch(leader.namespace, &message.id);
        // The leader delays executors' successes to batch them. Propose them now, because one may end this trigger.
        leader.replica.proposer().rounds().release_deferred_successes();
        loop {
            let get = v1::GetRequest { id: message.id.clone(), ..Default::default() };
            let trigger = LeaderHandler::<v1::GetRequest>::handle_on_leader(self, leader, get).await?.trigger;
            let is_pending =
                |trigger: &v1::Trigger| matches!(trigger.state(), TriggerState::Scheduled | TriggerState::Fired);
            let ended = !trigger.as_ref().is_some_and(is_pending);
            if ended || Instant::now() >= until {
                return Ok(v1::WaitResponse { trigger, ended });
            }
            // The trigger may be large, and is read again anyway.
            drop(trigger);
            let _ = tokio::time::timeout_at(until, watcher.changed()).await;
        }
    }
}

/// Resolves when a later term has begun, or when this node has stopped leading.
async fn wait_for_term_end(partition: &Partition) {
    let mut leadership = partition.raft_group().watch_leadership();
    let (term, we_led) = {
        let initial = leadership.borrow();
        (initial.term, initial.we_lead)
    };
    let _ = leadership.wait_for(|current| current.term != term || (we_led && !current.we_lead)).await;
}
