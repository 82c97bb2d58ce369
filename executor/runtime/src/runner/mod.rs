//! Drives the engines with real streams, tasks and time. An *engine* is the state machine of one pool, and does no I/O.
//!
//! | file | subject |
//! |---|---|
//! | `driver` | passes events to the engine of each pool, and carries out its actions |
//! | `connections` | the tasks that talk to nodes |
//! | `jobs` | the tasks of handlers |
//! | `log` | the log of jobs that did not succeed |
//! | `process` | what the engines of all executors in the process know about each other |

mod connections;
mod driver;
mod jobs;
mod log;
mod process;

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::future::{Future, pending};
use std::sync::Arc;
use std::time::Duration;

use client::Client;
use tokio::sync::mpsc;
use tokio::time::Instant;

use crate::engine::{Settings, Settled};
use crate::handler::Handler;
use crate::monitor::Trouble;
use crate::shutdown::ShutdownDeadlines;
use driver::Driver;

/// The number of messages that are read ahead of the engine. Beyond it, the flow control of the streams applies.
const NODE_EVENT_QUEUE_MAX: usize = 1_024;
/// The number of events that are handled together, so that the resulting reports and credit share messages.
const EVENT_BATCH: usize = 256;

/// The index of a pool. The topics that are in no pool form a pool too.
type PoolId = usize;

/// A configured executor. Create one with [`Executor::builder`] and start it with [`Executor::run`]. The front page of
/// the crate `executor` has an example.
pub struct Executor {
    pub(crate) client: Client,
    pub(crate) name: String,
    pub(crate) topics: Vec<String>,
    pub(crate) pool_settings: Vec<Settings>,
    pub(crate) handlers: HashMap<String, Arc<dyn Handler>>,
    /// The topics that ignore the server's request to run a job alone, which it makes if the job may have crashed an
    /// executor.
    pub(crate) run_alone_exempt_topics: BTreeSet<String>,
    /// The time limits of built-in handlers, by topic.
    pub(crate) built_in_time_limits: BTreeMap<String, Duration>,
    pub(crate) drain_timeout: Option<Duration>,
    pub(crate) observers: Observers,
}

type OnSettled = dyn Fn(&Settled) + Send + Sync;
type OnTrouble = dyn Fn(Option<&Trouble>) + Send + Sync;

/// The callbacks that report an executor's progress to the application.
#[derive(Clone, Default)]
pub(crate) struct Observers {
    /// Called with the server's final answer to each outcome that a handler reported.
    pub on_settled: Option<Arc<OnSettled>>,
    /// Called when a problem keeps the executor from getting work, and with `None` when the problem is over.
    pub on_trouble: Option<Arc<OnTrouble>>,
}

/// The totals of one run of an executor.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Summary {
    /// The number of handlers that were started.
    pub started: u64,
    /// The number of reports that the server accepted.
    pub accepted: u64,
    /// The number of reports for triggers that were already decided, for example by a report whose result was lost.
    pub already_decided: u64,
    /// The number of reports for deliveries that a newer delivery had replaced.
    pub superseded: u64,
    /// The number of reports that were rejected permanently.
    pub refused: u64,
    /// The number of handlers that were dropped at their time limit, or because their lease expired or was revoked.
    pub aborted: u64,
    /// The number of streams that were opened.
    pub streams: u64,
    /// The number of partitions whose leader accepted a stream at least once. 0 means that the executor never
    /// connected.
    pub partitions: u64,
    /// The number of unfinished deliveries and unconfirmed reports at the end, including the jobs that the shutdown
    /// interrupted. It is above 0 after a drain that timed out.
    pub left: u64,
}

impl Executor {
    /// Returns the name of the executor.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Returns the topics of the executor, sorted.
    pub fn topics(&self) -> &[String] {
        &self.topics
    }

    /// Works until `shutdown` is ready. It then releases the work that has not started, and waits for the running
    /// handlers and their reports: see [`drain_timeout`](crate::Builder::drain_timeout).
    ///
    /// If the cluster is unreachable or rejects the executor, it keeps trying, and logs a warning at once and then
    /// every minute. Dropping the future stops all handlers at once, and their work is delivered again when its lease
    /// ends.
    pub async fn run(self, shutdown: impl Future<Output = ()>) -> Summary {
        self.run_with_interrupt(shutdown, pending()).await
    }

    /// Like [`Executor::run`], but `interrupt` ends the wait for running handlers as the drain timeout does.
    /// Use it for a second signal. If it is ready before `shutdown`, it also begins the shutdown.
    pub async fn run_with_interrupt(
        self,
        shutdown: impl Future<Output = ()>,
        interrupt: impl Future<Output = ()>,
    ) -> Summary {
        let (node_events, mut node_inbox) = mpsc::channel(NODE_EVENT_QUEUE_MAX);
        let (job_events, mut job_inbox) = mpsc::unbounded_channel();
        let drain_timeout = self.drain_timeout;
        let mut driver = Driver::new(self, node_events, job_events);
        let mut activities = process::ACTIVITIES.subscribe();
        tokio::pin!(shutdown, interrupt);
        let mut shutdown_deadlines: Option<ShutdownDeadlines> = None;
        let mut is_interrupted = false;
        let mut node_batch = Vec::new();
        let mut job_batch = Vec::new();
        loop {
            if shutdown_deadlines.as_mut().is_some_and(|deadline| deadline.take_due_interrupt(Instant::now())) {
                driver.interrupt_running_handlers();
            }
            driver.advance_engines();
            // After the last handler has ended, the executor waits only a limited time for the results of its reports.
            let result_wait_deadline = shutdown_deadlines
                .as_mut()
                .and_then(|deadline| deadline.result_wait_deadline(Instant::now(), driver.has_running_handlers()));
            if driver.is_drained() || result_wait_deadline.is_some_and(|at| Instant::now() >= at) {
                return driver.into_summary();
            }
            driver.report_problems();
            let wake_times = [
                driver.wake_at(),
                shutdown_deadlines.as_ref().and_then(ShutdownDeadlines::interrupt_at),
                result_wait_deadline,
            ];
            tokio::select! {
                // The shutdown comes first, so that no handler starts after it.
                biased;
                () = &mut shutdown, if shutdown_deadlines.is_none() => {
                    let expected_end = driver.last_expected_end();
                    shutdown_deadlines = Some(ShutdownDeadlines::new(Instant::now(), drain_timeout, expected_end));
                    driver.begin_drain();
                }
                () = &mut interrupt, if !is_interrupted => {
                    is_interrupted = true;
                    let begin_shutdown = || ShutdownDeadlines::new(Instant::now(), None, None);
                    shutdown_deadlines.get_or_insert_with(begin_shutdown).expire_timeout_now();
                }
                _ = node_inbox.recv_many(&mut node_batch, EVENT_BATCH) => {}
                _ = job_inbox.recv_many(&mut job_batch, EVENT_BATCH) => {}
                _ = activities.changed() => driver.wake_all_engines(),
                () = sleep_until(wake_times.into_iter().flatten().min()) => {}
            }
            // A busy inbox must not delay the outcomes, or a job that has finished could reach its time limit.
            job_batch.extend(std::iter::from_fn(|| job_inbox.try_recv().ok()));
            job_batch.drain(..).for_each(|event| driver.on_job_event(event));
            node_batch.drain(..).for_each(|event| driver.on_node_event(event));
        }
    }
}

async fn sleep_until(at: Option<Instant>) {
    match at {
        Some(at) => tokio::time::sleep_until(at).await,
        None => pending().await,
    }
}
