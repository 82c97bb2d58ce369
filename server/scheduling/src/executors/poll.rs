//! Long polls, for executors without streams. One poll covers all partitions.
//!
//! A poll waits for `watch` to report work, and then takes it with a short session in the partitions that `selection`
//! chooses. It keeps sessions open only where the watch cannot predict work.

use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use futures::future::join_all;
use futures::stream::{FuturesUnordered, StreamExt};
use node::cluster::forward;
use node::error::Error;
use node::validate::Violations;
use node::wire::{self, Range};
use prost::Message;
use proto::v1;
use rpc::response_size::LISTED_BYTES_MAX;
use tokio::sync::watch::Receiver;
use tokio::time::Instant;
use tonic::Request;

use super::ExecutorHandler;
use super::poll_failures::{Failure, Failures};
use super::poll_session::{DELIVERY_BYTES_MAX, Poller, Session};
use super::selection::{Hint, Selection, uncertain};
use super::watch::Watch;

const WAIT_MS_MAX: u64 = 60_000;
/// The longest time that an empty poll stays open. Proxies and load balancers time out after 60 s.
const HELD_MAX: Duration = Duration::from_secs(55);
/// The longest time after its `wait` in which a poll asks further partitions.
const OVERTIME_MAX: Duration = Duration::from_secs(2);
const DELIVERIES_MAX: u32 = 1_000;
const LOST_POLLS_MAX: usize = 16;
/// The most sessions of a poll at once. The response fits even if each returns its largest delivery.
const SESSIONS_MAX: usize = 32;
/// The longest time after its first delivery in which a poll asks further partitions.
const GATHER_MAX: Duration = Duration::from_millis(250);
/// A poll with a shorter `wait` may end before the watch reports work that was already due at its start.
const WATCH_DELAY_MAX: Duration = Duration::from_millis(100);
/// The longest wait for other polls that are asking the same partition.
const QUEUE_WAIT_MAX: Duration = Duration::from_millis(100);
/// The interval at which a waiting poll looks up the leaders again.
const LEADER_CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// The time that a poll waits on one group of partitions, if it cannot have sessions in all that need one.
const TURN: Duration = Duration::from_millis(100);
/// The same, if nothing else reports the work of these partitions.
const TURN_WITHOUT_HINTS: Duration = Duration::from_millis(20);

impl ExecutorHandler {
    pub(crate) async fn poll_all(&self, request: Request<v1::PollRequest>) -> Result<v1::PollResponse, Error> {
        let is_forwarded = forward::is_forwarded(request.metadata());
        let message = request.into_inner();
        let mut v = Violations::new();
        v.executor("executor", &message.executor);
        let namespace: Arc<str> = v.namespace("namespace", message.namespace).into();
        v.not_reserved_namespace("namespace", &namespace);
        v.executor_topics("topics", &message.topics);
        v.require((1..=DELIVERIES_MAX).contains(&message.max), "max", || {
            format!("expected 1 to {DELIVERIES_MAX}, got {}", message.max)
        });
        let wait = message.wait.map(|wait| wire::delay_of(&mut v, "wait", &wait, Range(0, WAIT_MS_MAX)));
        check_lost_polls(&mut v, "lost_poll_ids", &message.lost_poll_ids);
        let is_own = message.poll_id != 0 && message.lost_poll_ids.contains(&message.poll_id);
        v.require(!is_own, "poll_id", || "expected a new number for each poll, got one of lost_poll_ids".into());
        v.finish(())?;
        self.poll_deflector.check(&self.node)?;
        let wait = time_held(wait.map_or(0, |wait| wait.as_millis()));
        let topics: Vec<Arc<str>> = message.topics.into_iter().map(Arc::from).collect();

        let poller = Poller {
            handler: self.clone(),
            executor: message.executor.into(),
            namespace,
            topics,
            poll_id: message.poll_id,
            lost_polls: message.lost_poll_ids,
            accepts_offers: message.accepts_offers,
            is_forwarded,
            failures: Failures::default(),
        };
        let subscription = self.watches.subscribe(
            &self.node,
            &poller.namespace,
            &poller.topics,
            &poller.executor,
            message.handlers.min(DELIVERIES_MAX),
        );
        let mut poll = LongPoll {
            poller,
            watch: subscription.watch.clone(),
            selection: Selection::new(self.node.partitions().len()),
            max: message.max,
            deliveries: Vec::new(),
            bytes: 0,
            ended: Vec::new(),
        };
        poll.run(wait).boxed().await?;
        poll.ended.into_iter().for_each(Session::confirm);
        Ok(v1::PollResponse { deliveries: poll.deliveries })
    }
}

fn time_held(wait_ms: u64) -> Duration {
    Duration::from_millis(wait_ms).min(HELD_MAX)
}

pub(super) fn check_lost_polls(v: &mut Violations, field: &str, ids: &[u64]) {
    v.require(ids.len() <= LOST_POLLS_MAX, field, || format!("expected at most {LOST_POLLS_MAX}, got {}", ids.len()));
}

/// One poll in progress.
struct LongPoll {
    poller: Poller,
    watch: Arc<Watch>,
    selection: Selection,
    max: u32,
    deliveries: Vec<v1::Delivery>,
    /// The encoded size of `deliveries`.
    bytes: usize,
    /// The sessions that `deliveries` came from.
    ended: Vec<Session>,
}

impl LongPoll {
    /// Collects deliveries until there are some or `wait` is over. Fails if no partition has a leader, or if
    /// the poll may have missed work.
    async fn run(&mut self, wait: Duration) -> Result<(), Error> {
        let node = self.poller.handler.node.clone();
        let deadline = Instant::now() + wait;
        let mut hints = self.watch.hints();
        // Only a session takes back the work of lost polls, and their partitions are unknown.
        self.selection.asks_all = !self.poller.lost_polls.is_empty();
        loop {
            if !(0..node.partitions().len()).any(|partition| self.poller.reaches(partition)) {
                return Err(Error::LeaderUnreachable { partition: 0 });
            }
            self.gather(deadline).await;
            if self.deliveries.is_empty() && wait < WATCH_DELAY_MAX && !self.selection.asks_all {
                self.selection.asks_all = true;
                continue;
            }
            if self.deliveries.is_empty() && Instant::now() < deadline {
                self.check_failures()?;
                self.wait(&mut hints, deadline).await;
                self.gather(deadline).await;
            }
            self.check_failures()?;
            if !self.deliveries.is_empty() || node.stopping().now_or_never().is_some() {
                return Ok(());
            }
            if Instant::now() >= deadline {
                let missed = self.poller.failures.find(&node, Failure::NotOpened);
                return missed.map_or(Ok(()), |partition| Err(Error::LeaderUnreachable { partition }));
            }
        }
    }

    /// Fails if the worker should poll again at once, at another node.
    ///
    /// Work that was lost between two nodes comes back when the worker lists this poll as lost. If the worker can do
    /// that, the poll therefore fails even with other deliveries, which come back in the same way.
    fn check_failures(&self) -> Result<(), Error> {
        let Poller { handler, failures, poll_id, lost_polls, .. } = &self.poller;
        let can_be_listed = *poll_id != 0 && lost_polls.len() < LOST_POLLS_MAX;
        match failures.find(&handler.node, Failure::BrokenOff) {
            Some(partition) if can_be_listed || self.deliveries.is_empty() => {
                Err(Error::OutcomeUnknown { reason: format!("the leader of partition {partition} did not respond") })
            }
            _ if self.deliveries.is_empty() => handler.node.check_reach(),
            _ => Ok(()),
        }
    }

    /// Takes the work that is waiting now. It begins with one partition, which may fill the whole response, and asks
    /// more of them in each further round.
    async fn gather(&mut self, deadline: Instant) {
        let (mut width, mut until) = (1, deadline + OVERTIME_MAX);
        loop {
            let now = Instant::now();
            if !self.deliveries.is_empty() {
                until = until.min(now + GATHER_MAX);
            }
            self.selection.is_ending = !self.deliveries.is_empty() || now >= deadline;
            let hints = self.watch.hints().borrow().clone();
            let count = width.min(self.sessions_max());
            let partitions = self.selection.next(&hints, count, |partition| self.watch.last_asked(partition));
            if partitions.is_empty() || now >= until {
                return;
            }
            let mut takes = Vec::new();
            for (partition, max, bytes_max) in self.divide(&partitions) {
                takes.push(take(&self.poller, &self.watch, &self.selection, partition, max, bytes_max));
            }
            for (partition, taken) in partitions.into_iter().zip(join_all(takes).await) {
                if let Some(hint) = taken.exhausted {
                    self.selection.exhaust(partition, hint);
                }
                if let Some(session) = taken.session {
                    self.keep(session, taken.deliveries);
                }
            }
            width = (width * 4).min(SESSIONS_MAX);
        }
    }

    /// Waits for work in any partition, for one turn at most.
    async fn wait(&mut self, hints: &mut Receiver<Vec<Hint>>, deadline: Instant) {
        let before = hints.borrow().clone();
        let mut partitions: Vec<usize> = uncertain(&before).filter(|it| self.poller.reaches(*it)).collect();
        let has_all = partitions.len() <= self.sessions_max();
        let turn = match () {
            () if has_all => LEADER_CHECK_INTERVAL,
            () if partitions.iter().any(|it| before[*it].readiness.is_none()) => TURN_WITHOUT_HINTS,
            () => TURN,
        };
        partitions.sort_by_cached_key(|partition| self.watch.last_asked(*partition));
        partitions.truncate(self.sessions_max());
        let mut opening = Vec::new();
        for (partition, max, bytes_max) in self.divide(&partitions) {
            opening.push(self.poller.open(partition, max, bytes_max));
        }
        let mut sessions: Vec<Session> = join_all(opening).await.into_iter().flatten().collect();
        let (selection, was_uncertain) = (&self.selection, Vec::from_iter(uncertain(&before)));
        let needs_other_sessions = |now: &Vec<Hint>| {
            now.iter().enumerate().any(|(partition, hint)| selection.wants(partition, *hint))
                || has_all && uncertain(now).any(|partition| !was_uncertain.contains(&partition))
        };
        let mut first = tokio::select! {
            first = first_deliveries(&mut sessions) => Some(first),
            () = hints.wait_for(needs_other_sessions).map(drop) => None,
            () = tokio::time::sleep_until(deadline.min(Instant::now() + turn)) => None,
            () = self.poller.handler.node.stopping() => None,
        };
        let ending: Vec<_> = sessions.iter_mut().map(Session::end).collect();
        let rest = join_all(ending).await;
        for (place, (session, rest)) in sessions.into_iter().zip(rest).enumerate() {
            let mut deliveries = first.take_if(|(from, _)| *from == place).map_or_else(Vec::new, |(_, first)| first);
            deliveries.extend(rest);
            self.keep(session, deliveries);
        }
    }

    /// Returns the number of sessions among which the rest of the response can be divided.
    fn sessions_max(&self) -> usize {
        let by_bytes = LISTED_BYTES_MAX.saturating_sub(self.bytes) / (DELIVERY_BYTES_MAX + 1);
        SESSIONS_MAX.min(by_bytes).min((self.max as usize).saturating_sub(self.deliveries.len()))
    }

    /// Gives these partitions their turn, and returns each with its share of the remaining deliveries and bytes.
    fn divide(&self, partitions: &[usize]) -> Vec<(usize, u32, usize)> {
        let (count, left) = (partitions.len(), self.max as usize - self.deliveries.len());
        let shares = partitions.iter().enumerate().map(|(place, &partition)| {
            self.watch.record_ask(partition);
            let max = left / count + usize::from(place < left % count);
            // A session ends with the first delivery that exceeds its limit, so leave room for that delivery.
            (partition, max as u32, (LISTED_BYTES_MAX - self.bytes) / count - DELIVERY_BYTES_MAX)
        });
        shares.collect()
    }

    /// Adds the deliveries of an ended session to the response.
    fn keep(&mut self, session: Session, deliveries: Vec<v1::Delivery>) {
        if deliveries.is_empty() {
            return session.confirm();
        }
        self.bytes += deliveries.iter().map(Message::encoded_len).sum::<usize>();
        self.deliveries.extend(deliveries);
        self.ended.push(session);
    }
}

/// The result of asking one partition.
#[derive(Default)]
struct Taken {
    session: Option<Session>,
    deliveries: Vec<v1::Delivery>,
    /// The partition's hint, if it had less work than it was asked for.
    exhausted: Option<Hint>,
}

/// Takes the waiting work of one partition, unless another poll has taken it meanwhile.
async fn take(
    poller: &Poller,
    watch: &Watch,
    selection: &Selection,
    partition: usize,
    max: u32,
    bytes_max: usize,
) -> Taken {
    let _turn = tokio::time::timeout(QUEUE_WAIT_MAX, watch.queue(partition).lock()).await;
    let hint = watch.hint(partition);
    let mut taken = Taken::default();
    if selection.wants(partition, hint) {
        taken.session = poller.open(partition, max, bytes_max).await;
        if let Some(session) = &mut taken.session {
            taken.deliveries = session.end().await;
        }
        taken.exhausted = (taken.deliveries.len() < max as usize).then_some(hint);
    }
    taken
}

/// Waits for the first session with deliveries, and returns its index with them.
async fn first_deliveries(sessions: &mut [Session]) -> (usize, Vec<v1::Delivery>) {
    let mut waiting = FuturesUnordered::new();
    for (place, session) in sessions.iter_mut().enumerate() {
        waiting.push(async move { (place, session.next().await) });
    }
    while let Some(first) = waiting.next().await {
        if !first.1.is_empty() {
            return first;
        }
    }
    std::future::pending().await
}

#[cfg(test)]
mod tests {
    use super::super::poll_remote::REMOTE_TIMEOUT;
    use super::*;

    #[test]
    fn the_protocol_declares_the_limit_on_lost_polls() {
        for (message, field) in [("bosingak.v1.PollRequest", 7), ("bosingak.v1.Polled", 3)] {
            assert_eq!(proto::limits::max_items(message, field), Some(LOST_POLLS_MAX));
        }
    }

    #[test]
    fn the_longest_poll_ends_before_a_proxy_gives_up() {
        assert_eq!(time_held(30_000), Duration::from_secs(30));
        assert!(time_held(WAIT_MS_MAX) + OVERTIME_MAX + QUEUE_WAIT_MAX + REMOTE_TIMEOUT * 2 < Duration::from_secs(60));
    }
}
