//! Lets the long reads of different namespaces take turns.
//!
//! A read occupies a thread and a core. Without turns, 64 searches of one namespace would leave any other thread a 65th
//! of the processors. So a call that may read much runs as a [`Reader`], and has two limits on a shared node:
//!
//! - After it has read for `READ_TIME_WITHOUT_TURN`, it needs a *turn* to continue. A node has fewer turns than
//!   cores, and rotates them among the namespaces. A turn ends with the read, or after `TURN_DURATION`.
//! - A read that waits for a turn keeps its thread and its snapshot, and a runtime that has run out of threads stops.
//!   So only a few calls of a namespace run at once. The others wait without a thread.
//!
//! A call holds neither across an `await`, so nodes that query each other cannot deadlock. It waits only until its
//! [page deadline](crate::time::deadline), and then reads the rows that its page needs to advance.

use std::future::poll_fn;
use std::pin::pin;
use std::sync::{Arc, LazyLock};
use std::task::Poll;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, SemaphorePermit};

use super::{Account, Fairness, Owner, Usage};
use crate::time::deadline;

/// A page of an ordinary list needs less. A search in one partition needs only a few times as much.
const READ_TIME_WITHOUT_TURN: Duration = Duration::from_millis(1);
const TURN_DURATION: Duration = Duration::from_millis(5);
/// A namespace may use this many more threads than there are turns, so that its short reads can pass its long ones.
const THREADS_BEYOND_TURNS: usize = 16;

tokio::task_local! {
    static READER: Arc<Reader>;
}

/// Returns the number of a node's turns, which leaves one core to all other work.
pub fn count() -> usize {
    static CORES: LazyLock<usize> = LazyLock::new(|| std::thread::available_parallelism().map_or(1, usize::from));
    (*CORES - 1).max(1)
}

/// The turns of a node.
#[derive(Debug)]
pub(super) struct Turns {
    free: Arc<Semaphore>,
    /// Operators do not wait behind the namespace that they inspect.
    operators_queue: ReadQueue,
}

impl Default for Turns {
    fn default() -> Turns {
        Turns { free: Arc::new(Semaphore::new(count())), operators_queue: ReadQueue::default() }
    }
}

/// The waiting reads of one namespace.
#[derive(Debug)]
pub(super) struct ReadQueue {
    threads: Semaphore,
    /// Only the read that holds this lock waits for the node's turns. Both serve in order of arrival, so the turns
    /// rotate among the queues.
    head: tokio::sync::Mutex<()>,
}

impl Default for ReadQueue {
    fn default() -> ReadQueue {
        ReadQueue { threads: Semaphore::new(count() + THREADS_BEYOND_TURNS), head: Default::default() }
    }
}

/// The reads of one call.
pub struct Reader {
    fairness: Fairness,
    namespace: String,
    is_operator: bool,
    account: Arc<Account>,
    progress: Mutex<Progress>,
}

#[derive(Default)]
struct Progress {
    /// The start of the current read, or the end of its last wait. `None` between reads.
    reading_since: Option<Instant>,
    turn: Option<OwnedSemaphorePermit>,
    /// The time of reading before `reading_since`.
    read_time: Duration,
    wait_time: Duration,
}

impl Reader {
    pub fn new(fairness: &Fairness, owner: Owner<'_>) -> Reader {
        Reader {
            fairness: fairness.clone(),
            namespace: owner.namespace.to_owned(),
            is_operator: owner.is_operator,
            account: fairness.account(owner.namespace),
            progress: Mutex::default(),
        }
    }

    /// Runs `work`, whose reads take turns and count in the namespace's account. It must not run another reader in the
    /// same task, or hold a lock that other namespaces need.
    pub async fn run<F: Future>(self, work: F) -> F::Output {
        let reader = Arc::new(self);
        let mut work = pin!(READER.scope(reader.clone(), work));
        loop {
            let thread = reader.wait_for_thread().await;
            if let Poll::Ready(output) = poll_fn(|cx| Poll::Ready(work.as_mut().poll(cx))).await {
                return output;
            }
            drop(thread);
            // `work` wakes this task when it can continue.
            futures::pending!();
        }
    }

    /// Returns the reader that is running.
    pub(crate) fn current() -> Option<Arc<Reader>> {
        READER.try_with(Arc::clone).ok()
    }

    pub(crate) fn owner(&self) -> Owner<'_> {
        Owner { namespace: &self.namespace, is_operator: self.is_operator }
    }

    fn queue(&self) -> &ReadQueue {
        if self.is_operator { &self.fairness.0.turns.operators_queue } else { &self.account.read_queue }
    }

    /// Returns `None` if the call may run without a permit.
    async fn wait_for_thread(&self) -> Option<SemaphorePermit<'_>> {
        if !self.fairness.is_shared() {
            return None;
        }
        let threads = &self.queue().threads;
        if let Ok(thread) = threads.try_acquire() {
            return Some(thread);
        }
        let waiting_since = Instant::now();
        let thread = deadline::await_until_page_deadline(threads.acquire()).await;
        self.count_wait(&mut self.progress.lock(), waiting_since.elapsed());
        thread?.ok()
    }

    async fn next_turn(&self) -> Option<OwnedSemaphorePermit> {
        let _head = self.queue().head.lock().await;
        self.fairness.0.turns.free.clone().acquire_owned().await.ok()
    }

    fn wait_for_turn_if_due(&self) {
        if !self.fairness.is_shared() {
            return;
        }
        let mut progress = self.progress.lock();
        let allowed_time = match progress.turn {
            Some(_) => TURN_DURATION,
            None => READ_TIME_WITHOUT_TURN.saturating_sub(progress.read_time),
        };
        if progress.reading_since.is_none_or(|since| since.elapsed() < allowed_time) {
            return;
        }
        self.stop_reading(&mut progress);
        let waiting_since = Instant::now();
        progress.turn = deadline::block_until_out_of_time(self.next_turn()).flatten();
        self.count_wait(&mut progress, waiting_since.elapsed());
        progress.reading_since = Some(Instant::now());
    }

    /// Returns false if a read has already begun.
    fn try_begin_reading(&self) -> bool {
        let reading_since = &mut self.progress.lock().reading_since;
        let is_between_reads = reading_since.is_none();
        reading_since.get_or_insert_with(Instant::now);
        is_between_reads
    }

    fn stop_reading(&self, progress: &mut Progress) {
        let time = progress.reading_since.take().map_or(Duration::ZERO, |since| since.elapsed());
        progress.turn = None;
        progress.read_time += time;
        self.account.add_time(Usage::ReadTime, time);
    }

    fn count_wait(&self, progress: &mut Progress, time: Duration) {
        progress.wait_time += time;
        // An operator's wait is no sign that the namespace is overloaded.
        if !self.is_operator {
            self.account.add_time(Usage::WaitTime, time);
            self.account.record_longest_wait(progress.wait_time);
        }
    }
}

/// Runs blocking work as a read of the current [`Reader`], if there is one. The work must call [`wait_if_due`] often. A
/// read within a read shares its turn.
pub fn as_read<T>(work: impl FnOnce() -> T) -> T {
    let reader = Reader::current().filter(|reader| reader.try_begin_reading());
    let result = work();
    if let Some(reader) = reader {
        reader.stop_reading(&mut reader.progress.lock());
    }
    result
}

/// Blocks until the next turn, if the current [read](as_read) has used up its time.
pub fn wait_if_due() {
    // Background tasks have no reader.
    let _ = READER.try_with(|reader| reader.wait_for_turn_if_due());
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::AtomicUsize;
    use std::sync::atomic::Ordering::SeqCst;

    use futures::FutureExt;
    use futures::stream::{FuturesUnordered, StreamExt};
    use tokio::runtime::Handle;
    use tokio::sync::oneshot;

    use super::*;

    fn shared_node(turn_count: usize) -> Fairness {
        let fairness = Fairness::default();
        fairness.set_shared(true);
        fairness.0.turns.free.forget_permits(usize::MAX);
        fairness.0.turns.free.add_permits(turn_count);
        fairness
    }

    /// Returns a reader that needs a turn for any further row.
    fn long_reader(fairness: &Fairness, namespace: &str) -> Reader {
        let reader = Reader::new(fairness, Owner { namespace, is_operator: false });
        reader.progress.lock().read_time = READ_TIME_WITHOUT_TURN;
        reader
    }

    /// Reads one row, and returns whether it had a turn.
    fn read_row() -> bool {
        as_read(|| {
            wait_if_due();
            Reader::current().is_some_and(|reader| reader.progress.lock().turn.is_some())
        })
    }

    #[tokio::test]
    async fn another_namespace_and_an_operator_overtake_64_searches() {
        let fairness = shared_node(0);
        let mut readers: Vec<_> = (0..64).map(|_| long_reader(&fairness, "noisy")).collect();
        readers.push(long_reader(&fairness, "quiet"));
        readers.push(Reader::new(&fairness, Owner { namespace: "noisy", is_operator: true }));
        let mut waiting: FuturesUnordered<_> =
            readers.iter().enumerate().map(|(index, reader)| reader.next_turn().map(move |_| index)).collect();
        assert!(waiting.next().now_or_never().is_none());
        fairness.0.turns.free.add_permits(1);
        assert_eq!(waiting.take(5).collect::<Vec<_>>().await, [0, 64, 65, 1, 2]);
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn of_64_searches_no_more_read_than_there_are_turns_and_few_hold_a_thread() {
        static ON_THREADS: AtomicUsize = AtomicUsize::new(0);
        static READING: AtomicUsize = AtomicUsize::new(0);
        async fn search() -> (usize, usize) {
            let on_threads = ON_THREADS.fetch_add(1, SeqCst) + 1;
            let read = || {
                wait_if_due();
                let reading = READING.fetch_add(1, SeqCst) + 1;
                std::thread::yield_now();
                READING.fetch_sub(1, SeqCst);
                reading
            };
            let reading = deadline::run_blocking(|| as_read(read));
            ON_THREADS.fetch_sub(1, SeqCst);
            (on_threads, reading)
        }

        let fairness = shared_node(0);
        let threads_max = count() + THREADS_BEYOND_TURNS;
        let searches: Vec<_> = (0..64).map(|_| tokio::spawn(long_reader(&fairness, "noisy").run(search()))).collect();
        while ON_THREADS.load(SeqCst) < threads_max.min(64) {
            tokio::task::yield_now().await;
        }
        // A call that reads nothing is not held up.
        long_reader(&fairness, "quiet").run(tokio::task::yield_now()).await;
        fairness.0.turns.free.add_permits(2);
        for search in searches {
            let (on_threads, reading) = search.await.unwrap();
            assert!(on_threads <= threads_max && reading <= 2, "{on_threads} {reading}");
        }
        assert_eq!(fairness.0.turns.free.available_permits(), 2);
        assert!(fairness.account("noisy").total(Usage::WaitTime) > 0);
    }

    #[tokio::test]
    async fn a_turn_ends_after_its_time_and_with_its_outermost_read() {
        let fairness = shared_node(1);
        let free_turns = || fairness.0.turns.free.available_permits();
        let work = async {
            as_read(|| {
                assert!(read_row() && read_row());
                assert_eq!(free_turns(), 0);
                Reader::current().unwrap().progress.lock().reading_since = Some(Instant::now() - TURN_DURATION);
                wait_if_due();
                assert!(fairness.account("noisy").total(Usage::ReadTime) >= 5_000);
            });
            assert_eq!(free_turns(), 1);
        };
        long_reader(&fairness, "noisy").run(work).await;
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn a_wait_ends_at_the_page_deadline_and_with_its_caller() {
        let fairness = shared_node(0);
        let (begin, begun) = oneshot::channel();
        let (end, ended) = oneshot::channel();
        let work = long_reader(&fairness, "noisy").run(async move {
            let _ = begin.send(());
            let _ = end.send(deadline::run_blocking(read_row));
            Ok(())
        });
        let call = deadline::spawn_cancellable(&Handle::current(), work);
        begun.await.unwrap();
        drop(call);
        assert_eq!(ended.await, Ok(false));

        for threads_taken in [0, usize::MAX] {
            let reader = long_reader(&fairness, "noisy");
            reader.queue().threads.forget_permits(threads_taken);
            assert!(!deadline::with_page_deadline(Duration::from_millis(4), reader.run(async { read_row() })).await);
        }
    }

    #[tokio::test]
    async fn nothing_waits_on_an_unshared_node_or_in_the_background() {
        let fairness = shared_node(0);
        assert!(!read_row());
        fairness.set_shared(false);
        let reader = long_reader(&fairness, "noisy");
        reader.queue().threads.forget_permits(usize::MAX);
        assert!(!reader.run(async { read_row() }).await);
    }
}
