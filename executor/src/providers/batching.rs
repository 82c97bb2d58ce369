//! Batches requests that are made at nearly the same time into one call. During a burst, one call carries dozens.
//!
//! The first request is sent at once. Requests that arrive within [`BATCH_INTERVAL`] of a call wait for the next one.
//! Full batches follow each other without that wait.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep_until};

use crate::providers::rate_limiter::RateLimiter;

/// The time for which a batch grows after a call.
const BATCH_INTERVAL: Duration = Duration::from_millis(20);
/// The default limit of items in one call. It is low because, if a call gets no response, the outcome of each of its
/// items has to be looked up at the provider.
const BATCH_MAX: usize = 100;

/// A queued item, with the channel for its result. If it is dropped without a result, the outcome is unknown.
#[derive(Debug)]
pub(crate) struct QueuedItem<Item, Reply> {
    pub(crate) item: Item,
    pub(crate) reply: oneshot::Sender<Reply>,
}

/// A queue of items that wait for the next call. Clones share the queue.
#[derive(Debug)]
pub(crate) struct Batcher<Item, Reply> {
    state: Arc<Mutex<QueueState<Item, Reply>>>,
    rate_limiter: RateLimiter,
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

impl<Item, Reply> Default for Batcher<Item, Reply> {
    fn default() -> Self {
        Batcher::with_rate_limiter(RateLimiter::default(), BATCH_MAX)
    }
}

impl<Item, Reply> Batcher<Item, Reply> {
    /// Creates a queue whose calls also wait for `rate_limiter`. A batch keeps growing during that wait.
    pub(crate) fn with_rate_limiter(rate_limiter: RateLimiter, batch_max: usize) -> Self {
        let state = QueueState { waiting: Vec::new(), next_call_at: None, has_sender_task: false };
        Batcher { state: Arc::new(Mutex::new(state)), rate_limiter, batch_max }
    }
}

impl<Item, Reply> Clone for Batcher<Item, Reply> {
    fn clone(&self) -> Self {
        Batcher { state: self.state.clone(), rate_limiter: self.rate_limiter.clone(), batch_max: self.batch_max }
    }
}

impl<Item: Send + 'static, Reply: Send + 'static> Batcher<Item, Reply> {
    /// Adds an item to the next batch, and waits for its reply. `send_batch` makes one call and replies to the batch's
    /// items; it is never cancelled, so it needs its own timeout. Returns `None` if it gave this item no reply.
    pub(crate) async fn submit<C, F>(&self, item: Item, send_batch: C) -> Option<Reply>
    where
        C: Fn(Vec<QueuedItem<Item, Reply>>) -> F + Send + 'static,
        F: Future<Output = ()> + Send + 'static,
    {
        let (reply, result) = oneshot::channel();
        let had_sender_task = {
            let mut state = self.state.lock();
            state.waiting.push(QueuedItem { item, reply });
            std::mem::replace(&mut state.has_sender_task, true)
        };
        if !had_sender_task {
            tokio::spawn(self.clone().send_queued_batches(send_batch));
        }
        result.await.ok()
    }

    /// Makes calls until the queue is empty.
    async fn send_queued_batches<C, F>(self, send_batch: C)
    where
        C: Fn(Vec<QueuedItem<Item, Reply>>) -> F,
        F: Future<Output = ()> + Send + 'static,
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
            self.rate_limiter.acquire().await;
            let batch: Vec<QueuedItem<Item, Reply>> = {
                let mut state = self.state.lock();
                // Skip items whose caller has gone: it may have reported another outcome since.
                state.waiting.retain(|waiting| !waiting.reply.is_closed());
                state.next_call_at = Some(Instant::now() + BATCH_INTERVAL);
                let batch_size = state.waiting.len().min(self.batch_max);
                state.waiting.drain(..batch_size).collect()
            };
            if !batch.is_empty() {
                tokio::spawn(send_batch(batch));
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

    /// Responds to each number with the size of its batch, but not to multiples of ten.
    async fn count(batch: Vec<QueuedItem<usize, usize>>) {
        let number = batch.len();
        for one in batch.into_iter().filter(|one| one.item % 10 != 0) {
            one.reply.send(number).expect("somebody waits");
        }
    }

    /// Fails if the first item waits for others, if the others go one by one, or if an item gets the wrong result.
    #[tokio::test(start_paused = true)]
    async fn the_first_goes_alone_and_the_rest_together() {
        let queue = Batcher::default();
        let began = Instant::now();
        assert_eq!(queue.submit(1, count).await, Some(1));
        assert_eq!(began.elapsed(), Duration::ZERO);
        let answers = join_all((1..=150).map(|number| queue.submit(number, count))).await;
        for (number, reply) in (1..).zip(answers) {
            let expected = if number <= 100 { 100 } else { 50 };
            assert_eq!(reply, (number % 10 != 0).then_some(expected), "{number}");
        }
        assert_eq!(began.elapsed(), 2 * BATCH_INTERVAL);
    }

    #[tokio::test(start_paused = true)]
    async fn full_batches_do_not_wait() {
        let (queue, began) = (Batcher::default(), Instant::now());
        assert_eq!(join_all((0..1_000).map(|_| queue.submit(1, count))).await, [Some(100); 1_000]);
        assert!(began.elapsed() <= BATCH_INTERVAL);
    }

    #[tokio::test(start_paused = true)]
    async fn a_batch_grows_while_it_waits_for_the_pace() {
        let (queue, began) = (Batcher::with_rate_limiter(RateLimiter::new(Some(1)), 500), Instant::now());
        assert_eq!(queue.submit(1, count).await, Some(1));
        let spread = (1..=200).map(async |number| {
            tokio::time::sleep(Duration::from_millis(4 * number)).await;
            queue.submit(1, count).await
        });
        assert_eq!(join_all(spread).await, [Some(200); 200]);
        assert_eq!(began.elapsed(), Duration::from_secs(1));
    }
}
