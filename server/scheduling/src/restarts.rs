//! Lets RESTART replace a job whose retry is due, but has found no worker.
//!
//! Apply aborts only a retry that has not fired, because it does not know the leases. So the dispatcher first postpones
//! each retry that no worker holds. That precedes the proposal of the requests, which thus keep their order, and a
//! transaction stays atomic.

use node::concurrent::join_all;
use node::leadership::dispatch::DispatchEvent;
use node::partition::Replica;
use scheduler::command::{IfExists, Schedule};
use scheduler::dispatcher::TriggerGeneration;
use scheduler::read;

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
        let Some(dispatcher) = replica.dispatcher() else { return };
        let mut postponements = Vec::new();
        for trigger in self.0.drain(..) {
            let event = move |reply| DispatchEvent::PostponeRetryUnlessHeld { trigger, reply };
            postponements.push(dispatcher.send_and_await_reply(replica.number(), event));
        }
        join_all(postponements).await;
    }
}
