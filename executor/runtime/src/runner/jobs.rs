//! Runs jobs. A *job* is the task in which a handler works on one delivery, which a [`WorkId`] identifies within its
//! pool. Each job sends exactly one [`JobEnd`], however it ends.

use std::any::Any;
use std::collections::HashMap;
use std::panic::AssertUnwindSafe;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock, Weak};

use futures::FutureExt;
use parking_lot::Mutex;
use proto::v1::{Progress, delivery_outcome};
use tokio::sync::{mpsc, watch};
use tokio::task::{AbortHandle, JoinError, JoinSet};

use super::PoolId;
use crate::delivery::{Delivery, JobHandle};
use crate::engine::{AbortCause, WorkId};
use crate::handler::Handler;
use crate::outcome::Outcome;

/// The handlers of all pools. Their tasks end when this is dropped.
pub(super) struct Jobs {
    handlers_by_topic: HashMap<String, Arc<dyn Handler>>,
    tasks: JoinSet<()>,
    /// The task of each handler that has neither ended nor been aborted. The reference is weak, because dropping the
    /// sender signals the handler's end.
    running: HashMap<(PoolId, WorkId), (AbortHandle, Weak<JobEndSender>)>,
    shared: Arc<SharedJobState>,
}

/// The state that all handlers share with the executor.
#[derive(Debug)]
struct SharedJobState {
    /// The channel is unbounded, but the number of concurrent handlers limits its length.
    events: mpsc::UnboundedSender<JobEvent>,
    is_draining: AtomicBool,
    /// Becomes `true` when a shutdown interrupts the handlers that still run.
    is_interrupted: AssertUnwindSafe<watch::Sender<bool>>,
    /// The newest progress of each handler, until the executor takes it. The wrapper keeps deliveries unwind safe.
    progress: AssertUnwindSafe<Mutex<HashMap<(PoolId, WorkId), Progress>>>,
}

/// A message from the handlers to the executor.
#[derive(Debug)]
pub(super) enum JobEvent {
    End(JobEnd),
    /// [`Jobs::take_progress`] has values again.
    Progress,
}

/// The end of a handler.
#[derive(Debug)]
pub(super) struct JobEnd {
    pub pool: PoolId,
    pub work: WorkId,
    /// `None` if the handler did not return, and the last clone of its delivery is gone.
    pub report: Option<delivery_outcome::Outcome>,
}

/// The sender of one [`JobEnd`]. The handler's task and all clones of its delivery share it.
#[derive(Debug)]
struct JobEndSender {
    pool: PoolId,
    work: WorkId,
    has_sent: AtomicBool,
    /// Whether the handler returns by itself when a shutdown interrupts it, so that its task need not be aborted.
    handles_interruption: AtomicBool,
    abort_cause: OnceLock<AbortCause>,
    shared: Arc<SharedJobState>,
}

impl Jobs {
    pub fn new(handlers: HashMap<String, Arc<dyn Handler>>, events: mpsc::UnboundedSender<JobEvent>) -> Self {
        let shared = Arc::new(SharedJobState {
            events,
            is_draining: AtomicBool::new(false),
            is_interrupted: AssertUnwindSafe(watch::Sender::new(false)),
            progress: Default::default(),
        });
        Jobs { handlers_by_topic: handlers, tasks: JoinSet::new(), running: HashMap::new(), shared }
    }

    /// Returns the progress that was reported since the last call.
    pub fn take_progress(&self) -> HashMap<(PoolId, WorkId), Progress> {
        std::mem::take(&mut self.shared.progress.lock())
    }

    /// Tells the handlers that the executor is shutting down.
    pub fn signal_drain(&self) {
        self.shared.is_draining.store(true, Ordering::Relaxed);
    }

    /// Signals the interruption to the handlers that wait for it. Call it before aborting the handlers for a shutdown.
    pub fn signal_interrupt(&self) {
        self.signal_drain();
        self.shared.is_interrupted.send_replace(true);
    }

    pub fn start(&mut self, pool: PoolId, work: WorkId, delivery: Delivery) {
        self.reap_finished_tasks();
        let end_sender = Arc::new(JobEndSender {
            pool,
            work,
            has_sent: AtomicBool::new(false),
            handles_interruption: AtomicBool::new(false),
            abort_cause: OnceLock::new(),
            shared: self.shared.clone(),
        });
        let delivery = delivery.with_job_handle(end_sender.clone());
        let weak_sender = Arc::downgrade(&end_sender);
        let handler = self.handlers_by_topic.get(delivery.topic()).cloned();
        let task = self.tasks.spawn(async move {
            let report = match handler {
                Some(handler) => run_handler(handler, &delivery).await,
                None => Outcome::retry(format!("no handler for topic {}", delivery.topic())).into_proto(),
            };
            end_sender.send(Some(report));
        });
        self.running.insert((pool, work), (task, weak_sender));
    }

    /// Drops a handler at its next `await`, unless it was interrupted and returns by itself.
    pub fn abort(&mut self, pool: PoolId, work: WorkId, cause: AbortCause) {
        let Some((task, end_sender)) = self.running.remove(&(pool, work)) else { return };
        if let Some(end_sender) = end_sender.upgrade() {
            end_sender.abort_cause.get_or_init(|| cause);
            if cause == AbortCause::Shutdown && end_sender.handles_interruption.load(Ordering::Relaxed) {
                return;
            }
        }
        task.abort();
    }

    /// Forgets a handler that has ended. Returns `false` if it was aborted.
    pub fn remove(&mut self, pool: PoolId, work: WorkId) -> bool {
        self.running.remove(&(pool, work)).is_some()
    }

    /// Frees the tasks that have ended. A task has panicked if its handler did so while it was dropped.
    fn reap_finished_tasks(&mut self) {
        while let Some(result) = self.tasks.try_join_next() {
            if let Err(Ok(panic)) = result.map_err(JoinError::try_into_panic) {
                drop_panic_payload(panic);
            }
        }
    }
}

impl JobEndSender {
    fn send(&self, report: Option<delivery_outcome::Outcome>) {
        if !self.has_sent.swap(true, Ordering::Relaxed) {
            // This fails only if the executor has ended.
            let _ = self.shared.events.send(JobEvent::End(JobEnd { pool: self.pool, work: self.work, report }));
        }
    }
}

impl JobHandle for JobEndSender {
    fn is_shutting_down(&self) -> bool {
        self.shared.is_draining.load(Ordering::Relaxed)
    }

    fn abort_cause(&self) -> Option<AbortCause> {
        self.abort_cause.get().copied()
    }

    fn opt_into_interrupt_signal(&self) -> Option<watch::Receiver<bool>> {
        self.handles_interruption.store(true, Ordering::Relaxed);
        Some(self.shared.is_interrupted.subscribe())
    }

    fn report_progress(&self, progress: Progress) {
        let mut by_job = self.shared.progress.lock();
        if by_job.is_empty() {
            let _ = self.shared.events.send(JobEvent::Progress);
        }
        by_job.insert((self.pool, self.work), progress);
    }
}

impl Drop for JobEndSender {
    fn drop(&mut self) {
        self.send(None);
    }
}

/// Runs a handler and returns its report. A panic becomes a plain retry.
async fn run_handler(handler: Arc<dyn Handler>, delivery: &Delivery) -> delivery_outcome::Outcome {
    // This also catches a panic in the part of a handler that runs before it returns its future.
    let work = async { handler.handle(delivery.clone()).await };
    match AssertUnwindSafe(work).catch_unwind().await {
        // This only builds the report, and does not send it.
        Ok(outcome) => delivery.report(outcome),
        Err(panic) => {
            let outcome = Outcome::retry(format!("handler panicked: {}", panic_text(panic.as_ref())));
            drop_panic_payload(panic);
            outcome.into_proto()
        }
    }
}

fn panic_text(panic: &(dyn Any + Send)) -> &str {
    let text = panic.downcast_ref::<&str>().copied();
    text.or_else(|| panic.downcast_ref::<String>().map(String::as_str)).unwrap_or("(no text)")
}

/// Drops the payload of a panic, which may panic again.
fn drop_panic_payload(panic: Box<dyn Any + Send>) {
    if let Err(second_panic) = std::panic::catch_unwind(AssertUnwindSafe(|| drop(panic))) {
        std::mem::forget(second_panic);
    }
}
