//! Lets RESTART replace a job whose retry is due, but has found no worker.
//!
//! Apply aborts only a retry that has not fired, because it does not know the leases. So the dispatcher first postpones
//! each retry that no worker holds. That precedes the proposal of the requests, which thus keep their order, and a
//! transaction stays atomic.

use std::time::Duration;

use node::concurrent::join_all;
use node::leadership::dispatch::{DispatchEvent, DispatcherHandle};
use node::partition::Replica;
use scheduler::command::{IfExists, Schedule};
use scheduler::dispatcher::{Holding, TriggerGeneration};
use scheduler::read;

/// The interval for asking again whether a worker holds a job.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// The jobs of one partition that requests will restart, and whose retries have fired.
#[derive(Default)]
pub(crate) struct FiredRetries(Vec<TriggerGeneration>);

impl FiredRetries {
    /// Adds the job with the id of this request, if it is such a job.
    pub fn consider(&mut self, replica: &Replica, command: &Schedule) {
        if command.if_exists() != IfExists::Restart {
            return;
        }
        let Schedule { namespace, id, .. } = command;
        // A read fails only if the replica has stopped, and the request's own proposal reports that.
        let found = replica.read_few_rows_local(|rows| read::generation_of_fired_retry(rows, namespace, id));
        if let Ok(Some(generation)) = found {
            self.0.push(TriggerGeneration { namespace: namespace.clone(), id: id.clone(), generation });
        }
    }

    /// Postpones those that no worker holds, and waits until that is applied. Apply rejects the restarts of the others.
    pub async fn postpone(&mut self, replica: &Replica) {
        if self.0.is_empty() {
            return;
        }
        // If another node leads, the request's own proposal reports that.
        let Ok(dispatcher) = replica.wait_for_dispatcher().await else { return };
        let mut postponements = Vec::new();
        for trigger in self.0.drain(..) {
            postponements.push(postpone_unless_held(&dispatcher, replica.number(), trigger));
        }
        join_all(postponements).await;
    }
}

async fn postpone_unless_held(dispatcher: &DispatcherHandle, partition: u32, trigger: TriggerGeneration) {
    // A new leader knows the leases only after its grace period. Callers would not retry a rejection before that.
    let ask = |reply| DispatchEvent::Holding(trigger.clone(), reply);
    while dispatcher.send_and_await_reply(partition, ask).await == Some(Holding::Unknown) {
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    dispatcher.send_and_await_reply(partition, |reply| DispatchEvent::PostponeRetryUnlessHeld { trigger, reply }).await;
}
