//! The queue in which the polls of one node wait for one set of topics.
//!
//! A *poll* is an executor's single call for work, as opposed to a stream. Its [`Hello`] names the executor, its topics
//! and its limits.

use std::collections::BTreeMap;
use std::time::Duration;

use parking_lot::Mutex;
use scheduler::dispatcher::Hello;
use tokio::sync::oneshot;
use tokio::time::Instant;

use super::PolledWorkGuard;

/// The reason why a poll has left the queue.
pub enum Wakeup {
    /// A dispatcher of this node has served it.
    GotLocalWork(PolledWorkGuard),
    /// This partition may have work.
    AskPartition(usize),
}

pub(super) type WaitingPoll = (Hello, oneshot::Sender<Wakeup>);

#[derive(Default)]
pub struct WaitingPolls(Mutex<PollQueue>);

#[derive(Default)]
struct PollQueue {
    /// Each poll with the start of its wait, by its number in the order of arrival.
    polls: BTreeMap<u64, (WaitingPoll, Instant)>,
    last_number: u64,
}

/// Removes a poll from the queue when dropped.
struct DequeueOnDrop<'a>(&'a WaitingPolls, u64);

impl WaitingPolls {
    /// Waits at the end of the queue for a wake-up, or until `stop` resolves.
    pub async fn wait(&self, hello: Hello, stop: impl Future<Output = ()>) -> Option<Wakeup> {
        let (sender, mut receiver) = oneshot::channel();
        let queue_entry = {
            let queue = &mut *self.0.lock();
            queue.last_number += 1;
            queue.polls.insert(queue.last_number, ((hello, sender), Instant::now()));
            DequeueOnDrop(self, queue.last_number)
        };
        tokio::select! {
            wakeup = &mut receiver => return wakeup.ok(),
            () = stop => drop(queue_entry),
        }
        // A dispatcher may be serving the poll right now.
        receiver.await.ok()
    }

    /// Returns how long the first poll has been waiting, or zero if none waits.
    pub fn longest_wait(&self) -> Duration {
        self.0.lock().polls.values().next().map_or(Duration::ZERO, |(_, since)| since.elapsed())
    }

    /// Makes the first poll ask a partition.
    pub fn wake_one_for_partition(&self, partition: usize) {
        if let Some((_, poll)) = self.pop_oldest() {
            let _ = poll.send(Wakeup::AskPartition(partition));
        }
    }

    /// Ends every wait with `None`.
    pub fn end_all_waits(&self) {
        self.0.lock().polls.clear();
    }

    /// Removes the first of the polls with the lowest rank, unless that rank exceeds `rank_max`. Ranks steer retries
    /// away from the workers that caused one most recently.
    pub(super) fn pop_lowest_ranked(&self, rank: impl Fn(&Hello) -> u64, rank_max: u64) -> Option<WaitingPoll> {
        let polls = &mut self.0.lock().polls;
        let ranked = polls.iter().map(|(&number, ((hello, _), _))| (rank(hello), number));
        let (_, number) = ranked.min().filter(|&(rank, _)| rank <= rank_max)?;
        polls.remove(&number).map(|(poll, _)| poll)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.lock().polls.is_empty()
    }

    pub(super) fn pop_oldest(&self) -> Option<WaitingPoll> {
        self.0.lock().polls.pop_first().map(|(_, (poll, _))| poll)
    }
}

impl Drop for DequeueOnDrop<'_> {
    fn drop(&mut self) {
        let DequeueOnDrop(WaitingPolls(queue), number) = self;
        queue.lock().polls.remove(number);
    }
}

#[cfg(test)]
mod tests {
    use std::future::pending;

    use futures::FutureExt;

    use super::*;

    #[test]
    fn a_wakeup_reaches_only_the_first_poll_that_still_waits() {
        let polls = WaitingPolls::default();
        assert!(matches!(polls.wait(Hello::default(), async {}).now_or_never(), Some(None)));
        let [cancelled, first, second] = [(); 3].map(|()| {
            let mut poll = polls.wait(Hello::default(), pending()).boxed();
            assert!((&mut poll).now_or_never().is_none());
            poll
        });
        drop(cancelled);
        polls.wake_one_for_partition(7);
        assert!(matches!(first.now_or_never(), Some(Some(Wakeup::AskPartition(7)))));
        assert!(second.now_or_never().is_none());
        assert!(polls.pop_oldest().is_none());
    }

    #[test]
    fn polls_leave_by_rank_up_to_a_maximum() {
        let polls = WaitingPolls::default();
        let _waiting = [3, 1, 2].map(|instance| {
            let mut poll = polls.wait(Hello { process_or_poll_id: instance, ..Hello::default() }, pending()).boxed();
            assert!((&mut poll).now_or_never().is_none());
            poll
        });
        let pop = |rank_max| {
            polls
                .pop_lowest_ranked(|hello| hello.process_or_poll_id, rank_max)
                .map(|(hello, _)| hello.process_or_poll_id)
        };
        assert_eq!([0, 9, 2, 2, 9].map(pop), [None, Some(1), Some(2), None, Some(3)]);
    }

    #[test]
    fn a_poll_that_is_being_served_outlasts_its_wait() {
        let polls = WaitingPolls::default();
        let (stop, stopped) = oneshot::channel::<()>();
        let mut poll = polls.wait(Hello::default(), stopped.map(drop)).boxed();
        assert!((&mut poll).now_or_never().is_none());
        let (_, reply) = polls.pop_oldest().expect("it waits");
        drop(stop);
        assert!((&mut poll).now_or_never().is_none());
        assert!(reply.send(Wakeup::AskPartition(0)).is_ok());
        assert!(matches!(poll.now_or_never(), Some(Some(_))));
    }
}
