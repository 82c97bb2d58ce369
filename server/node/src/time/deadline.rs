//! Ends reads when their time is up.
//!
//! A read of rows blocks its task. If the caller waited in the same task, it could neither time out nor notice a closed
//! connection. So a call that may read much runs in a task of its own ([`spawn_cancellable`]), and its reads have two
//! limits:
//!
//! - After most of the call's time ([`with_page_deadline`]), `Read::is_out_of_time` returns true. A list then ends its
//!   page early.
//! - When the caller has stopped waiting, reads fail. That ends any loop over rows, and frees its thread and snapshot.
//!
//! Both limits are task-local. The state machine and the background tasks have none.

use std::cell::Cell;
use std::ops::ControlFlow;
use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Poll, Wake, Waker};
use std::thread::{self, Thread};
use std::time::{Duration, Instant};

use bytes::Bytes;
use scheduler::store::{Read, StoreError};
use tokio::runtime::{Handle, RuntimeFlavor};
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;

use crate::error::Error;

/// After this many rows, a scan checks whether its caller is still waiting.
const CHECK_EVERY_ROWS: u32 = 64;

tokio::task_local! {
    /// Cancelled when the caller of this task has stopped waiting.
    static CALLER_GONE: CancellationToken;
    /// The time at which lists end their pages.
    static PAGE_DEADLINE: Instant;
}

/// Starts `work` in a task of its own, and returns its result. Dropping the future ends the task, even within a read.
pub fn spawn_cancellable<T, F>(runtime: &Handle, work: F) -> impl Future<Output = Result<T, Error>> + use<T, F>
where
    T: Send + 'static,
    F: Future<Output = Result<T, Error>> + Send + 'static,
{
    let caller_gone = CancellationToken::new();
    let cancel_on_drop = caller_gone.clone().drop_guard();
    let task = AbortOnDropHandle::new(runtime.spawn(CALLER_GONE.scope(caller_gone, work)));
    async move {
        let _cancel_on_drop = cancel_on_drop;
        task.await.unwrap_or_else(|error| match error.is_panic() {
            true => Err(Error::Internal(error.to_string())),
            false => Err(Error::OutcomeUnknown { reason: "this node is shutting down".into() }),
        })
    }
}

/// Runs `work`, whose result is needed within `time`. Lists end their page after three quarters of it, which leaves
/// time for their last rows and the response.
pub fn with_page_deadline<F: Future>(time: Duration, work: F) -> impl Future<Output = F::Output> {
    PAGE_DEADLINE.scope(Instant::now() + time * 3 / 4, work)
}

/// Returns whether the caller of this task has stopped waiting, so that its result will be discarded.
pub fn is_caller_gone() -> bool {
    CALLER_GONE.try_with(CancellationToken::is_cancelled).unwrap_or(false)
}

/// Returns whether a list should return the items that it has, with the token of the next page.
pub fn is_out_of_time() -> bool {
    PAGE_DEADLINE.try_with(|end| Instant::now() >= *end).unwrap_or(false) || is_caller_gone()
}

/// Waits for a future. Returns `None` if the page deadline comes first.
pub(crate) async fn await_until_page_deadline<F: Future>(future: F) -> Option<F::Output> {
    match PAGE_DEADLINE.try_with(|end| *end) {
        Ok(end) => tokio::time::timeout_at(end.into(), future).await.ok(),
        Err(_) => Some(future.await),
    }
}

/// Blocks this thread on a future that needs no runtime. Returns `None` if the call [runs out of time](is_out_of_time)
/// first. It uses no timer of the runtime, because those panic when the runtime shuts down.
pub(crate) fn block_until_out_of_time<F: Future>(future: F) -> Option<F::Output> {
    struct Unpark(Thread);
    impl Wake for Unpark {
        fn wake(self: Arc<Self>) {
            self.0.unpark();
        }
    }

    let caller_gone = CALLER_GONE.try_with(Clone::clone).unwrap_or_default();
    let mut future = pin!(tokio::task::unconstrained(caller_gone.run_until_cancelled(future)));
    let waker = Waker::from(Arc::new(Unpark(thread::current())));
    while !is_out_of_time() {
        if let Poll::Ready(output) = future.as_mut().poll(&mut Context::from_waker(&waker)) {
            return output;
        }
        match PAGE_DEADLINE.try_with(|end| end.saturating_duration_since(Instant::now())) {
            Ok(time_left) => thread::park_timeout(time_left),
            Err(_) => thread::park(),
        }
    }
    None
}

/// Runs work that computes for long or waits for the disk, while another thread takes over this thread's tasks. On a
/// single-threaded runtime, as in tests, it blocks all tasks.
pub fn run_blocking<T>(work: impl FnOnce() -> T) -> T {
    // Not generic, so that tokio's part is compiled once for all reads.
    fn run(work: &mut dyn FnMut()) {
        match Handle::try_current().map(|runtime| runtime.runtime_flavor()) {
            Ok(RuntimeFlavor::MultiThread) => tokio::task::block_in_place(work),
            _ => work(),
        }
    }
    let mut work = Some(work);
    let mut result = None;
    run(&mut || result = work.take().map(|work| work()));
    result.expect("`run` calls its argument once")
}

/// A view of the rows that observes the current task's page deadline and cancellation.
pub(crate) struct InterruptibleRows<'a> {
    rows: &'a dyn Read,
    /// Called before each read and every few rows of a scan. It may block.
    wait_for_turn: fn(),
    is_interrupted: Cell<bool>,
}

impl<'a> InterruptibleRows<'a> {
    pub fn new(rows: &'a dyn Read, wait_for_turn: fn()) -> InterruptibleRows<'a> {
        InterruptibleRows { rows, wait_for_turn, is_interrupted: Cell::new(false) }
    }

    /// Returns whether a read has failed because of its caller, and not because of the rows.
    pub fn is_interrupted(&self) -> bool {
        self.is_interrupted.get()
    }

    /// Waits for a turn if necessary. Fails if the caller has stopped waiting.
    fn wait_to_continue(&self) -> Result<(), StoreError> {
        (self.wait_for_turn)();
        self.fail_if_caller_gone()
    }

    fn fail_if_caller_gone(&self) -> Result<(), StoreError> {
        self.is_interrupted.set(is_caller_gone());
        if self.is_interrupted() { Err(StoreError("the caller has stopped waiting".into())) } else { Ok(()) }
    }
}

impl Read for InterruptibleRows<'_> {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>, StoreError> {
        self.wait_to_continue()?;
        self.rows.get(key)
    }

    fn get_batch_if_cheaper(&self, keys: &[Vec<u8>]) -> Result<Option<Vec<Option<Bytes>>>, StoreError> {
        self.wait_to_continue()?;
        self.rows.get_batch_if_cheaper(keys)
    }

    fn scan(
        &self,
        from: &[u8],
        to: &[u8],
        visit: &mut dyn FnMut(&[u8], &[u8]) -> ControlFlow<()>,
    ) -> Result<(), StoreError> {
        self.wait_to_continue()?;
        let mut visited = 0;
        self.rows.scan(from, to, &mut |key, value| {
            visited = (visited + 1) % CHECK_EVERY_ROWS;
            if visited == 0 && self.wait_to_continue().is_err() { ControlFlow::Break(()) } else { visit(key, value) }
        })?;
        // A scan that was cut short must not look complete.
        self.fail_if_caller_gone()
    }

    /// Only lists scan in this direction, and they read a bounded chunk at a time.
    fn scan_descending(
        &self,
        from: &[u8],
        to: &[u8],
        visit: &mut dyn FnMut(&[u8], &[u8]) -> ControlFlow<()>,
    ) -> Result<(), StoreError> {
        self.wait_to_continue()?;
        self.rows.scan_descending(from, to, visit)
    }

    fn is_out_of_time(&self) -> bool {
        is_out_of_time()
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use scheduler::memory::MemoryStore;
    use scheduler::store::Write;
    use tokio::sync::oneshot;

    use super::*;

    /// Fails if the caller cannot time out while its read blocks, or if the read then goes on.
    #[tokio::test(flavor = "multi_thread")]
    async fn a_scan_ends_when_its_caller_times_out() {
        let mut store = MemoryStore::default();
        store.write((0..1_000u32).map(|key| Write::Put { key: key.to_be_bytes().into(), value: Vec::new() }).collect());
        let (begin, begun) = oneshot::channel();
        let (end, ended) = oneshot::channel();
        let (resume, resumed) = mpsc::channel::<()>();
        let answer = spawn_cancellable(&Handle::current(), async move {
            let _ = begin.send(());
            run_blocking(move || {
                let rows = InterruptibleRows::new(&store, || ());
                let mut visited = 0;
                let scan = rows.scan(&[0], &[1], &mut |_, _| {
                    visited += 1;
                    let _ = resumed.recv();
                    ControlFlow::Continue(())
                });
                let _ = end.send((visited, [scan.is_err(), rows.get(&[0]).is_err(), rows.is_interrupted()]));
            });
            Ok(())
        });
        begun.await.unwrap();
        assert!(tokio::time::timeout(Duration::from_millis(10), answer).await.is_err());
        drop(resume);
        let (visited, failed) = ended.await.unwrap();
        assert!(visited < CHECK_EVERY_ROWS, "{visited}");
        assert_eq!(failed, [true; 3]);
    }

    #[tokio::test]
    async fn only_a_call_runs_out_of_time_and_its_rows_stay_readable() {
        let store = MemoryStore::default();
        let rows = InterruptibleRows::new(&store, || ());
        let look = async || (rows.is_out_of_time(), rows.get(&[0]));
        assert_eq!(look().await, (false, Ok(None)));
        assert_eq!(with_page_deadline(Duration::from_secs(3_600), look()).await, (false, Ok(None)));
        assert_eq!(with_page_deadline(Duration::ZERO, look()).await, (true, Ok(None)));
    }
}
