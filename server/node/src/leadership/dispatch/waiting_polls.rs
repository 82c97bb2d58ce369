//! The queues in which the polls of one node wait. A poll is in the queue of each of its topics.
//!
//! A *poll* is an executor's single call for work, as opposed to a stream. Its [`Hello`] names the executor, its topics
//! and its limits.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::time::Duration;

use parking_lot::Mutex;
use scheduler::dispatcher::{Hello, TopicName};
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
    numbers_by_topic: HashMap<TopicName, BTreeSet<u64>>,
    last_number: u64,
}

impl PollQueue {
    fn remove(&mut self, number: u64) -> Option<WaitingPoll> {
        let ((hello, sender), _) = self.polls.remove(&number)?;
        for topic in hello.topic_names() {
            if self
                .numbers_by_topic
                .get_mut(&topic)
                .is_some_and(|numbers| numbers.remove(&number) && numbers.is_empty())
            {
                self.numbers_by_topic.remove(&topic);
            }
        }
        Some((hello, sender))
    }

    fn oldest(&self, topic: &TopicName) -> Option<u64> {
        self.numbers_by_topic.get(topic)?.first().copied()
    }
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
            for topic in hello.topic_names() {
                queue.numbers_by_topic.entry(topic).or_default().insert(queue.last_number);
            }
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

    /// Returns how long a topic's first poll has been waiting.
    pub fn longest_wait(&self, topic: &TopicName) -> Option<Duration> {
        let queue = self.0.lock();
        queue.polls.get(&queue.oldest(topic)?).map(|(_, since)| since.elapsed())
    }

    /// Makes a topic's first poll ask a partition.
    pub fn wake_one_for_partition(&self, topic: &TopicName, partition: usize) {
        if let Some((_, poll)) = self.pop_oldest(topic) {
            let _ = poll.send(Wakeup::AskPartition(partition));
        }
    }

    /// Ends every wait for a topic with `None`.
    pub fn end_waits_for(&self, topic: &TopicName) {
        let mut queue = self.0.lock();
        while let Some(number) = queue.oldest(topic) {
            queue.remove(number);
        }
    }

    /// Ends every wait with `None`.
    pub fn end_all_waits(&self) {
        let mut queue = self.0.lock();
        queue.polls.clear();
        queue.numbers_by_topic.clear();
    }

    /// Removes the first of a topic's polls with the lowest rank, unless that rank exceeds `rank_max`. Ranks steer
    /// retries away from the workers that caused one most recently.
    pub(super) fn pop_lowest_ranked(
        &self,
        topic: &TopicName,
        rank: impl Fn(&Hello) -> u64,
        rank_max: u64,
    ) -> Option<WaitingPoll> {
        let mut queue = self.0.lock();
        let polls = queue.numbers_by_topic.get(topic)?.iter().filter_map(|number| queue.polls.get_key_value(number));
        let ranked = polls.map(|(&number, ((hello, _), _))| (rank(hello), number));
        let (_, number) = ranked.min().filter(|&(rank, _)| rank <= rank_max)?;
        queue.remove(number)
    }

    pub(super) fn pop_oldest(&self, topic: &TopicName) -> Option<WaitingPoll> {
        let mut queue = self.0.lock();
        let number = queue.oldest(topic)?;
        queue.remove(number)
    }
}

impl Drop for DequeueOnDrop<'_> {
    fn drop(&mut self) {
        let DequeueOnDrop(WaitingPolls(queue), number) = self;
        queue.lock().remove(*number);
    }
}

#[cfg(test)]
mod tests {
    use std::future::pending;

    use futures::FutureExt;

    use super::*;

    fn hello() -> Hello {
        Hello { topics: vec!["sms".into(), "mail".into(), "sms".into()], ..Hello::default() }
    }

    fn topic() -> TopicName {
        ("".into(), "mail".into())
    }

    #[test]
    fn a_wakeup_reaches_only_the_first_poll_that_still_waits() {
        let polls = WaitingPolls::default();
        assert!(matches!(polls.wait(hello(), async {}).now_or_never(), Some(None)));
        let [cancelled, first, second] = [(); 3].map(|()| {
            let mut poll = polls.wait(hello(), pending()).boxed();
            assert!((&mut poll).now_or_never().is_none());
            poll
        });
        drop(cancelled);
        polls.wake_one_for_partition(&topic(), 7);
        assert!(matches!(first.now_or_never(), Some(Some(Wakeup::AskPartition(7)))));
        assert!(second.now_or_never().is_none());
        assert!(polls.pop_oldest(&topic()).is_none());
        assert!(polls.0.lock().numbers_by_topic.is_empty());
    }

    #[test]
    fn polls_leave_by_rank_up_to_a_maximum() {
        let polls = WaitingPolls::default();
        let _waiting = [3, 1, 2].map(|instance| {
            let mut poll = polls.wait(Hello { process_or_poll_id: instance, ..hello() }, pending()).boxed();
            assert!((&mut poll).now_or_never().is_none());
            poll
        });
        let pop = |rank_max| {
            polls
                .pop_lowest_ranked(&topic(), |hello| hello.process_or_poll_id, rank_max)
                .map(|(hello, _)| hello.process_or_poll_id)
        };
        assert_eq!([0, 9, 2, 2, 9].map(pop), [None, Some(1), Some(2), None, Some(3)]);
    }

    #[test]
    fn a_poll_that_is_being_served_outlasts_its_wait() {
        let polls = WaitingPolls::default();
        let (stop, stopped) = oneshot::channel::<()>();
        let mut poll = polls.wait(hello(), stopped.map(drop)).boxed();
        assert!((&mut poll).now_or_never().is_none());
        let (_, reply) = polls.pop_oldest(&topic()).expect("it waits");
        drop(stop);
        assert!((&mut poll).now_or_never().is_none());
        assert!(reply.send(Wakeup::AskPartition(0)).is_ok());
        assert!(matches!(poll.now_or_never(), Some(Some(_))));
    }
}
