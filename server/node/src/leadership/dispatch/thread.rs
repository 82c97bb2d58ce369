//! Starts and stops the dispatcher's thread.

use scheduler::dispatcher::Handover;
use tokio::sync::{oneshot, watch};

use super::messages::StopRequest;
use super::{DispatchContext, DispatchLoop, DispatcherHandle};

/// The capacity of the event channel. When it is full, the executors' streams wait.
const EVENTS_MAX: usize = 1_024;

/// A running dispatcher. Dropping it stops it.
pub struct DispatcherThread {
    handle: DispatcherHandle,
    stop: oneshot::Sender<StopRequest>,
    /// Closed when the thread has ended.
    ended: oneshot::Receiver<()>,
}

impl DispatcherThread {
    /// Starts the dispatcher's thread.
    pub fn start(context: DispatchContext) -> std::io::Result<DispatcherThread> {
        let readiness_feed = watch::Sender::default();
        let (handle, inbox) = DispatcherHandle::new(EVENTS_MAX, readiness_feed.subscribe());
        let (stop, stopped) = oneshot::channel();
        let (alive, ended) = oneshot::channel();
        let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build()?;
        let own_handle = handle.clone();
        std::thread::Builder::new().name(format!("dispatch-{}", context.partition)).spawn(move || {
            let _alive: oneshot::Sender<()> = alive;
            runtime.block_on(DispatchLoop::new(context, own_handle, readiness_feed).run(inbox, stopped));
        })?;
        Ok(DispatcherThread { handle, stop, ended })
    }

    pub fn handle(&self) -> DispatcherHandle {
        self.handle.clone()
    }

    /// Waits until the dispatcher ends by itself.
    pub async fn wait_until_ended(&mut self) {
        let _ = (&mut self.ended).await;
    }

    /// Stops the dispatcher, and returns its handover. Its sessions receive the address of the new leader.
    pub async fn stop(self, new_leader_address: Option<String>) -> Option<Handover> {
        let (reply, handover) = oneshot::channel();
        let _ = self.stop.send(StopRequest { new_leader_address, reply });
        handover.await.ok()?
    }
}
