//! The threads that apply the entries of all groups of a node.
//!
//! Waking a thread costs more than a small apply. So one thread takes the small jobs in turn, and a further thread is
//! woken only for a large job, or for one that has waited. A slow or blocked group therefore delays the others by no
//! more than [`QUEUE_WAIT_MAX`] and a tick of the timer.

use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use tokio::runtime::Handle;
use tokio::sync::oneshot;

/// How long a job waits for a busy thread.
const QUEUE_WAIT_MAX: Duration = Duration::from_millis(1);

/// The expected cost of a job.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum JobSize {
    Small,
    /// A job that gets its own thread at once, such as applying 16 KiB of entries or more.
    Large,
}

type Job = Box<dyn FnOnce() + Send>;

/// A queue of small jobs in front of the blocking threads of a runtime.
pub(crate) struct ApplyPool {
    runtime: Handle,
    state: Mutex<PoolState>,
}

#[derive(Default)]
struct PoolState {
    /// The jobs that no thread has taken yet, by the order of their arrival.
    jobs: BTreeMap<u64, Job>,
    last_job_number: u64,
    /// Number of threads that will look at the queue again.
    working_threads: usize,
}

impl ApplyPool {
    pub(crate) fn new(runtime: Handle) -> Arc<ApplyPool> {
        Arc::new(ApplyPool { runtime, state: Mutex::default() })
    }

    /// Runs `job` on a thread of the pool, and returns its result, or `None` if it panicked. Dropping the future does
    /// not cancel the job.
    pub(crate) async fn run<T: Send + 'static>(
        self: &Arc<Self>,
        size: JobSize,
        job: impl FnOnce() -> T + Send + 'static,
    ) -> Option<T> {
        if size == JobSize::Large {
            return self.runtime.spawn_blocking(job).await.ok();
        }
        let (done, mut outcome) = oneshot::channel();
        let queued = self.push(Box::new(move || drop(done.send(job()))));
        // Let the other groups of this round queue their jobs, so that one wake-up serves them all.
        tokio::task::yield_now().await;
        if !queued.start_if_idle()
            && let Ok(outcome) = tokio::time::timeout(QUEUE_WAIT_MAX, &mut outcome).await
        {
            return outcome.ok();
        }
        drop(queued);
        outcome.await.ok()
    }

    fn push(self: &Arc<Self>, job: Job) -> QueuedJob<'_> {
        let mut state = self.state.lock();
        state.last_job_number += 1;
        let number = state.last_job_number;
        state.jobs.insert(number, job);
        QueuedJob { pool: self, number }
    }

    /// Wakes a thread that runs `first`, and then works until the queue is empty.
    fn add_thread(self: &Arc<Self>, mut state: MutexGuard<'_, PoolState>, first: Job) {
        state.working_threads += 1;
        drop(state);
        let pool = self.clone();
        self.runtime.spawn_blocking(move || {
            for job in std::iter::once(first).chain(std::iter::from_fn(|| pool.next_job_or_retire())) {
                // The job's caller sees a panic as a missing result.
                let _ = catch_unwind(AssertUnwindSafe(job));
            }
        });
    }

    fn next_job_or_retire(&self) -> Option<Job> {
        let mut state = self.state.lock();
        let job = state.jobs.pop_first().map(|(_, job)| job);
        state.working_threads -= usize::from(job.is_none());
        job
    }
}

/// A job in the queue. If it is still there when this is dropped, it gets a thread of its own.
struct QueuedJob<'a> {
    pool: &'a Arc<ApplyPool>,
    number: u64,
}

impl QueuedJob<'_> {
    /// Gives the job a thread if none is working. Returns whether the job has left the queue.
    fn start_if_idle(&self) -> bool {
        let state = self.pool.state.lock();
        if state.working_threads > 0 {
            return !state.jobs.contains_key(&self.number);
        }
        self.start(state);
        true
    }

    fn start(&self, mut state: MutexGuard<'_, PoolState>) {
        if let Some(job) = state.jobs.remove(&self.number) {
            self.pool.add_thread(state, job);
        }
    }
}

impl Drop for QueuedJob<'_> {
    fn drop(&mut self) {
        self.start(self.pool.state.lock());
    }
}

#[cfg(test)]
mod tests {
    use std::collections::HashSet;
    use std::sync::mpsc;

    use futures::FutureExt;
    use futures::future::join_all;

    use super::*;

    /// Time is paused, so no job runs out of patience.
    #[tokio::test(start_paused = true)]
    async fn small_jobs_that_arrive_together_share_a_thread() {
        let pool = ApplyPool::new(Handle::current());
        let jobs = (0..16).map(|_| pool.run(JobSize::Small, || std::thread::current().id()));
        let threads: HashSet<_> = join_all(jobs).await.into_iter().map(Option::unwrap).collect();
        assert_eq!(threads.len(), 1);
    }

    #[tokio::test]
    async fn blocked_jobs_do_not_block_the_others() {
        let pool = ApplyPool::new(Handle::current());
        let (releases, waits): (Vec<mpsc::Sender<()>>, Vec<_>) = (0..3).map(|_| mpsc::channel()).unzip();
        let blocked = join_all(waits.into_iter().map(|wait| pool.run(JobSize::Small, move || wait.recv().is_err())));
        let (blocked, other) = tokio::join!(blocked, pool.run(JobSize::Small, move || drop(releases)));
        assert_eq!((blocked, other), (vec![Some(true); 3], Some(())));
    }

    #[tokio::test]
    async fn a_panic_or_a_dropped_caller_strands_no_job() {
        let pool = ApplyPool::new(Handle::current());
        let outcomes = tokio::join!(pool.run(JobSize::Small, || panic!("on purpose")), pool.run(JobSize::Small, || 7));
        assert_eq!(outcomes, (None::<()>, Some(7)));
        let (ran, has_run) = oneshot::channel();
        assert!(pool.run(JobSize::Small, move || ran.send(())).now_or_never().is_none());
        has_run.await.unwrap();
    }
}
