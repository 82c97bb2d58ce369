//! The state of the items on a schedule stream: which are in flight, which must be sent again, and which have timed
//! out. This module does no I/O, and takes the time as an argument.
//!
//! ```text
//! offered -> Unsent -> InFlight -> final result
//!             ^  ^       |  |
//!             |  +-------+  | retryable error
//!             | stream broke|
//!             +- BackingOff +
//! ```

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::error::Error;
use crate::retry::{Attempts, Next, Policy, Target};

/// The items that have no final result yet, by sequence number. `T` is the caller's data for an item.
#[derive(Debug)]
pub struct Window<T> {
    policy: Policy,
    next_sequence: u64,
    items: BTreeMap<u64, Item<T>>,
    /// The items that are ready to be sent, oldest first.
    unsent: BTreeSet<u64>,
    /// The items in backoff, by the time at which it ends.
    backing_off: BTreeSet<(Duration, u64)>,
    in_flight: usize,
    /// The part of `in_flight` that has timed out. It counts until the next response, so that a silent stream is also
    /// detected if the items' timeout is shorter than that of a stall.
    expired_in_flight: usize,
    /// The time of the last response, or at which the first item in flight was sent, whichever is later.
    last_progress_at: Duration,
}

#[derive(Debug)]
struct Item<T> {
    value: T,
    attempts: Attempts,
    state: ItemState,
    last_error: Option<Error>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ItemState {
    Unsent,
    InFlight,
    /// Waiting until this time before it is sent again.
    BackingOff(Duration),
}

/// The action to take after a response, as returned by [`Window::answered`].
#[derive(Debug)]
pub enum Answered<T> {
    /// The item succeeded. Return the response to its caller.
    Settled(T),
    /// The item failed and will not be retried. Return this error to its caller.
    Failed(T, Error),
    /// The item failed and will be retried. The target shows whether the stream should move to another node.
    Again(Target),
    /// The sequence number is not in the window, because the response is a duplicate or the item has timed out.
    Unknown,
}

impl<T> Window<T> {
    /// Creates an empty window. `policy` applies to each item separately.
    pub fn new(policy: Policy) -> Self {
        Window {
            policy,
            next_sequence: 1,
            items: BTreeMap::new(),
            unsent: BTreeSet::new(),
            backing_off: BTreeSet::new(),
            in_flight: 0,
            expired_in_flight: 0,
            last_progress_at: Duration::ZERO,
        }
    }

    /// Returns the number of items without a final result.
    pub fn len(&self) -> usize {
        self.items.len()
    }

    /// Returns whether every item has a final result.
    pub fn is_empty(&self) -> bool {
        self.items.is_empty()
    }

    /// Queues an item for sending, and returns its sequence number.
    pub fn offered(&mut self, now: Duration, value: T) -> u64 {
        let sequence = self.next_sequence;
        self.next_sequence += 1;
        // `true`: every item is idempotent.
        let attempts = Attempts::new(self.policy, now, true);
        self.items.insert(sequence, Item { value, attempts, state: ItemState::Unsent, last_error: None });
        self.unsent.insert(sequence);
        sequence
    }

    /// Returns the oldest item that is ready to be sent, and marks it as in flight.
    pub fn take_unsent(&mut self, now: Duration) -> Option<(u64, &T)> {
        let sequence = loop {
            let sequence = self.unsent.pop_first()?;
            let item = self.items.get_mut(&sequence)?;
            // `begin` returns `None` if the item's deadline has passed. `tick` then removes the item.
            if item.attempts.begin(now).is_none() {
                continue;
            }
            if self.in_flight == 0 {
                self.last_progress_at = now;
            }
            self.in_flight += 1;
            item.state = ItemState::InFlight;
            break sequence;
        };
        self.items.get(&sequence).map(|item| (sequence, &item.value))
    }

    /// Returns whether any item is ready to be sent.
    pub fn has_unsent(&self) -> bool {
        !self.unsent.is_empty()
    }

    /// Records the server's response to an item. `rejection` is its error, if it failed. `random` is for the jitter of
    /// the backoff.
    pub fn answered(&mut self, now: Duration, sequence: u64, rejection: Option<&Error>, random: u32) -> Answered<T> {
        self.last_progress_at = now;
        self.in_flight -= std::mem::take(&mut self.expired_in_flight);
        let Some(item) = self.items.get_mut(&sequence) else {
            return Answered::Unknown;
        };
        if item.state == ItemState::InFlight {
            self.in_flight -= 1;
        }
        let next = rejection.map(|error| (item.attempts.failed(now, error, random), error));
        if let Some((Next::Again { after, target }, error)) = next {
            item.last_error = Some(error.clone());
            // A duplicate response must not queue the item twice.
            if let ItemState::BackingOff(until) = item.state {
                self.backing_off.remove(&(until, sequence));
            }
            self.unsent.remove(&sequence);
            let until = now.saturating_add(after);
            item.state = ItemState::BackingOff(until);
            self.backing_off.insert((until, sequence));
            return Answered::Again(target);
        }
        let Some(item) = self.remove_item(sequence) else { return Answered::Unknown };
        match rejection {
            // `verdict` gives the error of the whole item, which also depends on its earlier attempts.
            Some(error) => Answered::Failed(item.value, item.attempts.verdict(error.clone())),
            None => Answered::Settled(item.value),
        }
    }

    /// Records that the stream broke, and queues the items in flight again. This is safe because every item has an
    /// idempotency key.
    pub fn disconnected(&mut self, error: &Error) {
        for (sequence, item) in &mut self.items {
            if item.state == ItemState::InFlight {
                item.state = ItemState::Unsent;
                item.last_error = Some(error.clone());
                // The interrupted attempt may have taken effect.
                item.attempts.broken_off(error);
                self.unsent.insert(*sequence);
            }
        }
        self.in_flight = 0;
        self.expired_in_flight = 0;
    }

    /// Advances the time. Queues the items whose backoff has ended, and returns those that have timed out, with their
    /// errors.
    pub fn tick(&mut self, now: Duration) -> Vec<(T, Error)> {
        while let Some(&(until, sequence)) = self.backing_off.first()
            && until <= now
        {
            self.backing_off.pop_first();
            if let Some(item) = self.items.get_mut(&sequence) {
                item.state = ItemState::Unsent;
                self.unsent.insert(sequence);
            }
        }
        let mut expired = Vec::new();
        // Every item has the same timeout, so deadlines increase with sequence numbers.
        while let Some((&sequence, item)) = self.items.first_key_value()
            && item.attempts.deadline() <= now
        {
            let Some(item) = self.remove_item(sequence) else {
                break;
            };
            let timed_out = Error::TimedOut { after: self.policy.total };
            let error = match item.state {
                // The attempt in flight has an unknown outcome.
                ItemState::InFlight => {
                    self.expired_in_flight += 1;
                    timed_out
                }
                ItemState::Unsent | ItemState::BackingOff(_) => {
                    item.attempts.verdict(item.last_error.unwrap_or(timed_out))
                }
            };
            expired.push((item.value, error));
        }
        expired
    }

    /// Returns whether items are in flight and the stream has been silent for the time limit of one attempt.
    pub fn is_stalled(&self, now: Duration) -> bool {
        self.in_flight > 0 && now >= self.last_progress_at.saturating_add(self.policy.attempt)
    }

    /// Returns the time of the next deadline, end of a backoff, or stall check.
    pub fn wake_at(&self) -> Option<Duration> {
        let deadline = self.items.first_key_value().map(|(_, item)| item.attempts.deadline());
        let backoff_end = self.backing_off.first().map(|(until, _)| *until);
        let stall = (self.in_flight > 0).then(|| self.last_progress_at.saturating_add(self.policy.attempt));
        [deadline, backoff_end, stall].into_iter().flatten().min()
    }

    fn remove_item(&mut self, sequence: u64) -> Option<Item<T>> {
        let item = self.items.remove(&sequence)?;
        self.unsent.remove(&sequence);
        if let ItemState::BackingOff(until) = item.state {
            self.backing_off.remove(&(until, sequence));
        }
        Some(item)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::error::{Reason, Refusal, Repeat};
    use proptest::prelude::*;
    use tonic::Code;

    const MS: Duration = Duration::from_millis(1);

    fn overloaded() -> Error {
        let refusal = Refusal::without_details(Code::ResourceExhausted, Reason::Overloaded);
        Error::Refused(Box::new(Refusal { retry_after: Some(100 * MS), ..refusal }))
    }

    fn gone() -> Error {
        Error::Disconnected { endpoint: "a".into(), message: "reset".into(), cause: None }
    }

    fn sent(window: &mut Window<u32>, now: Duration) -> Vec<u32> {
        std::iter::from_fn(|| window.take_unsent(now).map(|(_, value)| *value)).collect()
    }

    /// Fails if `disconnected` misses an item that was in flight.
    #[test]
    fn a_broken_stream_replays_its_unacknowledged_items_in_order() {
        let mut window = Window::new(Policy::default());
        let sequences: Vec<u64> = (0..4).map(|value| window.offered(MS, value)).collect();
        assert_eq!(sent(&mut window, MS), [0, 1, 2, 3]);
        let answer = window.answered(2 * MS, sequences[1], None, 0);
        assert!(matches!(answer, Answered::Settled(1)));
        window.disconnected(&gone());
        assert_eq!(sent(&mut window, 3 * MS), [0, 2, 3]);
        // A late response from the first stream, and then the duplicate from the second.
        assert!(matches!(window.answered(4 * MS, sequences[0], None, 0), Answered::Settled(0)));
        assert!(matches!(window.answered(4 * MS, sequences[0], None, 0), Answered::Unknown));
    }

    /// Fails if `tick` returns the error of an earlier attempt while another is in flight, or if `disconnected` does
    /// not record that its items may have taken effect.
    #[test]
    fn an_item_that_was_sent_never_ends_as_not_executed() {
        let mut window = Window::new(Policy::default());
        let refused = window.offered(Duration::ZERO, 1);
        let sent_again = window.offered(Duration::ZERO, 2);
        let broken_off = window.offered(Duration::ZERO, 3);
        sent(&mut window, Duration::ZERO);
        for sequence in [refused, sent_again] {
            window.answered(MS, sequence, Some(&overloaded()), 0);
        }
        window.disconnected(&overloaded());
        window.tick(1_000 * MS);
        while window.take_unsent(1_000 * MS).is_some() {}
        for sequence in [refused, broken_off] {
            window.answered(1_001 * MS, sequence, Some(&overloaded()), 0);
        }
        let repeats = window.tick(10_000 * MS).into_iter().map(|(value, error)| (value, error.repeat()));
        let unknown = Repeat::MaybeExecuted;
        assert_eq!(repeats.collect::<Vec<_>>(), [(1, Repeat::NotExecuted), (2, unknown), (3, unknown)]);
    }

    #[test]
    fn a_temporary_rejection_is_retried_after_a_delay() {
        let mut window = Window::new(Policy::default());
        let sequence = window.offered(Duration::ZERO, 7);
        sent(&mut window, Duration::ZERO);
        let answer = window.answered(MS, sequence, Some(&overloaded()), u32::MAX);
        assert!(matches!(answer, Answered::Again(Target::Same)));
        assert_eq!(window.wake_at(), Some(126 * MS));
        window.tick(125 * MS);
        assert!(sent(&mut window, 125 * MS).is_empty());
        window.tick(126 * MS);
        assert_eq!(sent(&mut window, 126 * MS), [7]);
    }

    #[test]
    fn a_final_refusal_settles() {
        let mut window = Window::new(Policy::default());
        let sequence = window.offered(Duration::ZERO, 7);
        sent(&mut window, Duration::ZERO);
        assert!(matches!(window.answered(MS, sequence, Some(&Error::Closed), 0), Answered::Failed(7, Error::Closed)));
        assert!(window.is_empty());
    }

    #[test]
    fn a_timeout_returns_the_last_error() {
        let mut window = Window::new(Policy::default());
        window.offered(Duration::ZERO, 1);
        window.offered(5 * MS, 2);
        sent(&mut window, 5 * MS);
        window.disconnected(&gone());
        let expired = window.tick(10_000 * MS);
        assert!(matches!(expired[..], [(1, Error::Disconnected { .. })]));
        assert_eq!(window.len(), 1);
    }

    #[test]
    fn silence_with_items_in_flight_is_a_stall() {
        let mut window = Window::new(Policy::default());
        assert!(!window.is_stalled(9_000 * MS));
        let first = window.offered(1_000 * MS, 1);
        window.offered(1_000 * MS, 2);
        sent(&mut window, 1_000 * MS);
        assert!(!window.is_stalled(3_999 * MS));
        window.answered(3_000 * MS, first, None, 0);
        assert!(!window.is_stalled(4_000 * MS));
        assert!(window.is_stalled(6_000 * MS));
    }

    #[test]
    fn an_item_that_timed_out_in_flight_counts_only_until_the_next_response() {
        let mut window = Window::new(Policy::default());
        let sequence = window.offered(Duration::ZERO, 1);
        sent(&mut window, 9_000 * MS);
        assert_eq!(window.tick(10_000 * MS).len(), 1);
        assert!(window.is_stalled(12_000 * MS));
        assert!(matches!(window.answered(10_001 * MS, sequence, None, 0), Answered::Unknown));
        assert!(!window.is_stalled(20_000 * MS));
        assert_eq!(window.wake_at(), None);
    }

    proptest! {
        #[test]
        fn every_item_ends_exactly_once(events in prop::collection::vec(0u8..6, 1..400)) {
            let mut window = Window::new(Policy::default());
            let mut now = Duration::ZERO;
            let mut offered = 0u32;
            let mut ended = Vec::new();
            let mut in_flight = Vec::new();
            for (i, event) in events.into_iter().enumerate() {
                now += 37 * MS;
                match event {
                    0 | 1 => { window.offered(now, offered); offered += 1; }
                    2 => while let Some((sequence, _)) = window.take_unsent(now) {
                        in_flight.push(sequence);
                    },
                    3 => if let Some(sequence) = in_flight.pop()
                        && let Answered::Settled(value) = window.answered(now, sequence, None, 0) {
                        ended.push(value);
                    },
                    4 => if !in_flight.is_empty() {
                        let sequence = in_flight[i % in_flight.len()];
                        if let Answered::Failed(value, _) =
                            window.answered(now, sequence, Some(&overloaded()), 0) {
                            ended.push(value);
                        }
                    },
                    _ => window.disconnected(&gone()),
                }
                ended.extend(window.tick(now).into_iter().map(|(value, _)| value));
            }
            ended.extend(window.tick(now + Duration::from_secs(60)).into_iter().map(|(value, _)| value));
            ended.sort_unstable();
            prop_assert_eq!(ended, (0..offered).collect::<Vec<_>>());
            prop_assert!(window.is_empty() && window.unsent.is_empty() && window.backing_off.is_empty());
        }
    }
}
