//! Leases the waiting work of a partition to one *poll*: an executor's single call for work, as opposed to a stream.

use std::time::Instant;

use leader::rows::StoreAsRowSource;
use scheduler::dispatcher::{Delivery, Hello, IdleDemand, SessionId};
use scheduler::store::StoreError;

use super::inputs::PendingProposals;
use super::{DispatchEvent, DispatchLoop, DispatcherHandle, PollerActivity, PollerName};
use crate::replica::machine::StoreReadAdapter;

/// The work that a poll has taken. Unless [`PolledWorkGuard::keep_leases`] is called, dropping it returns the work to
/// the dispatcher without using an attempt.
pub struct PolledWorkGuard {
    pub partition: u32,
    pub deliveries: Vec<Delivery>,
    /// The response, if the poll was a report of occupancy.
    pub idle_demand: Option<IdleDemand>,
    pub(super) session: SessionId,
    /// `None` if there is nothing to return.
    return_to: Option<DispatcherHandle>,
}

impl PolledWorkGuard {
    /// Leaves the leases with the caller of the poll.
    pub fn keep_leases(mut self) {
        self.return_to = None;
    }
}

impl Drop for PolledWorkGuard {
    fn drop(&mut self) {
        let PolledWorkGuard { partition, session, .. } = *self;
        if let Some(dispatcher) = self.return_to.take()
            && let Ok(runtime) = tokio::runtime::Handle::try_current()
        {
            // This fails only if the term has ended, which also ends the leases.
            runtime.spawn(async move { dispatcher.send(partition, DispatchEvent::AbandonPoll(session)).await });
        }
    }
}

impl DispatchLoop {
    /// Opens a session for the poll, dispatches once, and closes it. `hello` names the poll's executor, topics and
    /// limits. Dispatch to the streams before calling this.
    pub(super) fn take_work(
        &mut self,
        mut hello: Hello,
        pending_proposals: &mut PendingProposals,
    ) -> Result<PolledWorkGuard, StoreError> {
        let name = PollerName { namespace: hello.namespace.clone(), executor: hello.executor.clone() };
        self.pollers.record_activity(Instant::now(), name.clone(), PollerActivity::Poll(hello.topics.clone()));
        self.driver.dispatcher.remove_topics_without_work(&mut hello);
        let store = self.store()?;
        let session = self
            .driver
            .dispatcher
            .open_session(self.now(), hello, &StoreAsRowSource(&StoreReadAdapter(&store)))?
            .session;
        let mut work = PolledWorkGuard {
            partition: self.context.partition,
            deliveries: Vec::new(),
            idle_demand: None,
            session,
            return_to: None,
        };
        self.dispatch(pending_proposals, Some(&mut work))?;
        // Note the lanes that a new leader holds back in its grace period, while it waits for executors to report their
        // leases. The dispatcher forgets them when the poll ends.
        self.remember_lanes_in_grace();
        self.driver.dispatcher.close_session(session);
        let rows = work.deliveries.iter().map(|delivery| (delivery.lane, delivery.row.position));
        self.pollers.record_held_rows(&name, rows, |lane, position| self.driver.dispatcher.has_lease(lane, position));
        work.return_to = (!work.deliveries.is_empty()).then(|| self.handle.clone());
        // The poll's shards belong to the streams again, so dispatch to those. `None`: no poll collects deliveries.
        self.dispatch(pending_proposals, None)?;
        Ok(work)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The work would otherwise wait for its lease to expire, and lose an attempt.
    #[tokio::test]
    async fn only_unconfirmed_work_returns_even_while_the_dispatcher_is_full() {
        let (handle, mut events) = DispatcherHandle::new(1, tokio::sync::watch::Sender::default().subscribe());
        handle.send(0, DispatchEvent::Drain(SessionId(1))).await.expect("there is room for one");
        let work = |session| PolledWorkGuard {
            partition: 0,
            deliveries: vec![],
            idle_demand: None,
            session,
            return_to: Some(handle.clone()),
        };
        work(SessionId(2)).keep_leases();
        drop(work(SessionId(3)));
        assert!(matches!(events.recv().await, Some(DispatchEvent::Drain(SessionId(1)))));
        assert!(matches!(events.recv().await, Some(DispatchEvent::AbandonPoll(SessionId(3)))));
    }
}
