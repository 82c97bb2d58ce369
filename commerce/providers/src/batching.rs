//! Batches requests that are made at nearly the same time into one call. During a burst, one call carries dozens.
//!
//! The first request is sent at once. Requests that arrive within [`BATCH_INTERVAL`] of a call wait for the next one.
//! Full batches follow each other without that wait.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep_until};

/// The time for which a batch grows after a call.
const BATCH_INTERVAL: Duration = Duration::from_millis(20);

/// A queued item, with the channel for its result. If it is dropped without a result, the outcome is unknown.
#[derive(Debug)]
pub struct QueuedItem<Item, Reply> {
    pub item: Item,
    pub reply: oneshot::Sender<Reply>,
}

/// A queue of items that wait for the next call. Clones share the queue.
#[derive(Debug)]
pub struct Batcher<Item, Reply> {
    state: Arc<Mutex<QueueState<Item, Reply>>>,
    batch_max: usize,
}

#[derive(Debug)]
struct QueueState<Item, Reply> {
    waiting: Vec<QueuedItem<Item, Reply>>,
    /// The earliest time of the next call.
    next_call_at: Option<Instant>,
    /// Whether a task is serving the queue.
    has_sender_task: bool,
}

impl<Item, Reply> Batcher<Item, Reply> {
    /// Creates a queue whose calls have at most `batch_max` items.
    pub fn new(batch_max: usize) -> Self {
        let state = QueueState { waiting: Vec::new(), next_call_at: None, has_sender_task: false };
        Batcher { state: Arc::new(Mutex::new(state)), batch_max }
    }

    /// Replies to the waiting items whose result is known without a call.
    pub(crate) fn answer_waiting(&self, mut known_result: impl FnMut(&Item) -> Option<Reply>) {
        let mut state = self.state.lock();
        for queued in std::mem::take(&mut state.waiting) {
            match known_result(&queued.item) {
                Some(result) => drop(queued.reply.send(result)),
                None => state.waiting.push(queued),
            }
        }
    }
}

impl<Item, Reply> Clone for Batcher<Item, Reply> {
    fn clone(&self) -> Self {
        Batcher { state: self.state.clone(), batch_max: self.batch_max }
    }
}

impl<Item: Send + 'static, Reply: Send + 'static> Batcher<Item, Reply> {
    /// Adds an item to the next batch, and waits for its reply. Returns `None` if `send_batch` gave it none.
    ///
    /// `acquire_permit` waits until a call is allowed, and the batch keeps growing meanwhile. `send_batch` makes the
    /// call and replies to the batch's items. It is never cancelled, so it needs its own timeout.
    pub async fn submit<Permit, Acquiring, Sending>(
        &self,
        item: Item,
        acquire_permit: impl Fn() -> Acquiring + Send + 'static,
        send_batch: impl Fn(Vec<QueuedItem<Item, Reply>>, Permit) -> Sending + Send + 'static,
    ) -> Option<Reply>
    where
        Permit: 'static,
        Acquiring: Future<Output = Permit> + Send + 'static,
        Sending: Future<Output = ()> + Send + 'static,
    {
        let (reply, result) = oneshot::channel();
        let had_sender_task = {
            let mut state = self.state.lock();
            state.waiting.push(QueuedItem { item, reply });
            std::mem::replace(&mut state.has_sender_task, true)
        };
        if !had_sender_task {
            tokio::spawn(self.clone().send_queued_batches(acquire_permit, send_batch));
        }
        result.await.ok()
    }

    /// Makes calls until the queue is empty.
    async fn send_queued_batches<Permit, Acquiring, Sending>(
        self,
        acquire_permit: impl Fn() -> Acquiring,
        send_batch: impl Fn(Vec<QueuedItem<Item, Reply>>, Permit) -> Sending,
    ) where
        Acquiring: Future<Output = Permit>,
        Sending: Future<Output = ()> + Send + 'static,
    {
        loop {
            let next_call_at = {
                let state = self.state.lock();
                state.next_call_at.filter(|_| state.waiting.len() < self.batch_max)
            };
            if let Some(at) = next_call_at.filter(|at| *at > Instant::now()) {
                sleep_until(at).await;
            }
            if !self.keep_task_if_items_wait() {
                return;
            }
            let permit = acquire_permit().await;
            let batch: Vec<QueuedItem<Item, Reply>> = {
                let mut state = self.state.lock();
                // Skip items whose caller has gone: it may have reported another outcome since.
                state.waiting.retain(|waiting| !waiting.reply.is_closed());
                state.next_call_at = Some(Instant::now() + BATCH_INTERVAL);
                let batch_size = state.waiting.len().min(self.batch_max);
                state.waiting.drain(..batch_size).collect()
            };
            if !batch.is_empty() {
                tokio::spawn(send_batch(batch, permit));
            }
        }
    }

    /// Returns whether an item waits. If none does, the next one starts a new task.
    fn keep_task_if_items_wait(&self) -> bool {
        let mut state = self.state.lock();
        state.has_sender_task = !state.waiting.is_empty();
        state.has_sender_task
    }
}

#[cfg(test)]
mod tests {
    use futures::future::join_all;

    use super::*;

    async fn at_once() {}

    /// Responds to each number with the size of its batch, but not to multiples of ten.
    async fn count(batch: Vec<QueuedItem<usize, usize>>, (): ()) {
        let number = batch.len();
        for one in batch.into_iter().filter(|one| one.item % 10 != 0) {
            one.reply.send(number).expect("somebody waits");
        }
    }

    /// Fails if the first item waits for others, if the others go one by one, or if an item gets the wrong result.
    #[tokio::test(start_paused = true)]
    async fn the_first_goes_alone_and_the_rest_together() {
        let queue = Batcher::new(100);
        let began = Instant::now();
        assert_eq!(queue.submit(1, at_once, count).await, Some(1));
        assert_eq!(began.elapsed(), Duration::ZERO);
        let answers = join_all((1..=150).map(|number| queue.submit(number, at_once, count))).await;
        for (number, reply) in (1..).zip(answers) {
            let expected = if number <= 100 { 100 } else { 50 };
            assert_eq!(reply, (number % 10 != 0).then_some(expected), "{number}");
        }
        assert_eq!(began.elapsed(), 2 * BATCH_INTERVAL);
    }

    #[tokio::test(start_paused = true)]
    async fn full_batches_do_not_wait() {
        let queue = Batcher::new(100);
        let began = Instant::now();
        assert_eq!(join_all((0..1_000).map(|_| queue.submit(1, at_once, count))).await, [Some(100); 1_000]);
        assert!(began.elapsed() <= BATCH_INTERVAL);
    }

    #[tokio::test(start_paused = true)]
    async fn a_batch_grows_while_it_waits_for_the_pace() {
        let queue = Batcher::new(500);
        let began = Instant::now();
        let each_second = move || sleep_until(began + Duration::from_secs(began.elapsed().as_secs() + 1));
        assert_eq!(queue.submit(1, each_second, count).await, Some(1));
        let spread = (1..=200).map(async |number| {
            tokio::time::sleep(Duration::from_millis(4 * number)).await;
            queue.submit(1, each_second, count).await
        });
        assert_eq!(join_all(spread).await, [Some(200); 200]);
        assert_eq!(began.elapsed(), Duration::from_secs(2));
    }
}
