//! Runs an end-to-end test trigger, the canary, in each partition. It detects a partition that looks healthy but fires
//! nothing.
//!
//! In every interval the leader schedules a canary for the near future. The canary takes the same path as any trigger:
//! the wheel fires it, the dispatcher delivers it to a built-in session, and its outcome goes through the log. The
//! *age* is the time since the newest completed canary was due. Other nodes learn it when they ask the leader for its
//! clock reading.
//!
//! Canaries do not accumulate: a partition reuses four ids in rotation, and their topic has the shortest retention.

use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use scheduler::command::{CommandKind, RetryPolicy, Schedule, SetTopic, TopicSettings, When};
use scheduler::dispatcher::{OutcomeResult, OutcomeVerdict, SessionStatus};
use scheduler::lane::Class;
use scheduler::record;
use scheduler::reply::Refusal;
use scheduler::time::{Delay, Timestamp};
use tokio::sync::watch;

pub use crate::replica::canary_topic::{NAMESPACE, TOPIC, is_canary_topic};

use super::dispatch::DispatcherHandle;
use super::internal_executor::{BuiltInExecutor, succeed_with_business_command};
use super::leader_clock::LeaderClock;
use super::proposer::{Proposer, refusal_of};
use crate::replica::feed::PublishedState;
use crate::replica::routing;
use crate::time::clock::{Clock, duration_to_delay};

/// The executor name of the canary session. A built-in executor is named after its topic.
pub const EXECUTOR_NAME: &str = TOPIC;

/// The number of ids that a partition rotates through.
const ID_COUNT: u64 = 4;
/// The furthest that a canary is scheduled ahead. The finest level of the wheel always covers this range.
const LEAD_TIME_MAX: Duration = Duration::from_secs(1);
/// Increase this when [`settings`] changes.
const SETTINGS_VERSION: u64 = 1;
/// The delay before another attempt to store the topic's settings.
const RETRY_DELAY: Duration = Duration::from_millis(200);
/// A canary is overdue after three intervals plus this time.
const OVERDUE_SLACK: Duration = Duration::from_secs(5);

/// Returns whether a dispatcher session belongs to a built-in executor, such as that of canaries or internal triggers.
pub fn is_built_in_session(session: &SessionStatus) -> bool {
    session.executor.starts_with(crate::validate::INTERNAL_NAME_PREFIX)
}

/// The age of a partition's canary, as this node knows it.
#[derive(Debug)]
pub struct CanaryAge {
    interval: Option<Duration>,
    clock: Clock,
    /// The monotonic time at which the newest completed canary was due, or else the start of the node. It may be
    /// negative. A new term does not reset it: otherwise a partition that keeps changing leaders and fires nothing
    /// would look healthy.
    last_due_ms: AtomicI64,
}

impl CanaryAge {
    /// Starts counting the age from now.
    pub fn new(interval: Option<Duration>, clock: Clock) -> CanaryAge {
        let last_due_ms = AtomicI64::new(millis(clock.monotonic_time()));
        CanaryAge { interval, clock, last_due_ms }
    }

    /// Records a canary that completed `late` after its due time.
    fn record_completion(&self, late: Duration) {
        self.last_due_ms.fetch_max(millis(self.clock.monotonic_time()) - millis(late), Ordering::Relaxed);
    }

    /// Records the age that the leader reported at the monotonic time `at`.
    pub fn record_reported_age(&self, age: Duration, at: Duration) {
        self.last_due_ms.store(millis(at) - millis(age), Ordering::Relaxed);
    }

    /// Returns the time since the newest completed canary was due, or since the node started. `None` if canaries are
    /// off.
    ///
    /// It uses the monotonic clock, because the partition's time may stand still. A virtual clock moves only on
    /// request, and a jump of a day is not a fault. There the age is at most the real time since the last jump.
    pub fn age(&self) -> Option<Duration> {
        self.interval?;
        let age = (millis(self.clock.monotonic_time()) - self.last_due_ms.load(Ordering::Relaxed)).max(0);
        let age = Duration::from_millis(age as u64);
        Some(self.clock.real_time_since_virtual_advance().map_or(age, |since_advance| age.min(since_advance)))
    }

    /// Returns the age above which the canary is overdue. `None` if canaries are off.
    pub fn overdue_age(&self) -> Option<Duration> {
        self.interval.map(|interval| 3 * interval + OVERDUE_SLACK)
    }
}

fn millis(duration: Duration) -> i64 {
    i64::try_from(duration.as_millis()).unwrap_or(i64::MAX)
}

/// Runs the canaries of a partition for one term.
pub struct CanaryRunner<'a> {
    pub partition: u32,
    pub partition_count: u32,
    pub canary_age: &'a CanaryAge,
    pub proposer: &'a Proposer,
    pub published_state: &'a PublishedState,
    pub clock: &'a LeaderClock,
    /// `None` until the dispatcher has started.
    pub dispatcher: watch::Receiver<Option<DispatcherHandle>>,
}

impl CanaryRunner<'_> {
    /// Schedules and completes canaries until dropped.
    pub async fn run(self) {
        let Some(interval) = self.canary_age.interval else { return std::future::pending().await };
        self.store_settings().await;
        let partition = self.partition;
        let executor = BuiltInExecutor {
            partition,
            namespace: NAMESPACE.into(),
            topic: TOPIC,
            in_flight_max: 2 * ID_COUNT as u32,
        };
        // The command is empty, because a canary's completion changes nothing else.
        let handler = |_, _, _| succeed_with_business_command(Bytes::new());
        let complete_canaries = executor.serve(self.dispatcher.clone(), &handler, |result| self.record_result(result));
        tokio::join!(self.schedule_periodically(interval), complete_canaries);
    }

    /// Stores the settings of the canary topic, unless they are current.
    async fn store_settings(&self) {
        while !self
            .published_state
            .topics()
            .iter()
            .any(|topic| is_canary_topic(topic) && topic.settings_version >= SETTINGS_VERSION)
        {
            let command = SetTopic {
                namespace: NAMESPACE.into(),
                topic: TOPIC.into(),
                version: SETTINGS_VERSION,
                settings: Some(settings()),
            };
            if let Ok(pending) = self.proposer.propose_internal(CommandKind::SetTopic(command))
                && pending.wait().await.is_ok()
            {
                return;
            }
            tokio::time::sleep(RETRY_DELAY).await;
        }
    }

    async fn schedule_periodically(&self, interval: Duration) {
        let partition = self.partition;
        let prefix = id_prefix(partition, self.partition_count);
        let interval = duration_to_delay(interval);
        // A virtual clock may never move, so the canary is due at once. With a real clock it is due later, so that it
        // also tests the wheel.
        let lead_time = if self.clock.node_clock().is_virtual() {
            Delay::ZERO
        } else {
            duration_to_delay(LEAD_TIME_MAX).min(half(interval))
        };
        let mut id_suffix = 0;
        loop {
            let now = self.clock.now();
            let clock = self.clock.node_clock();
            let pause = if clock.is_virtual() {
                interval
            } else {
                until_next_aligned_tick(duration_to_delay(clock.monotonic_time()), interval)
            };
            for _ in 0..ID_COUNT {
                id_suffix = (id_suffix + 1) % ID_COUNT;
                let command = schedule_command(format!("{prefix}{id_suffix}"), now.after(lead_time));
                let answer = match self.proposer.propose_internal(CommandKind::Schedule(command)) {
                    Ok(pending) => pending.wait().await,
                    Err(error) => Err(error),
                };
                // If an earlier canary with this id is in flight or still retained, try the next id.
                if !matches!(refusal_of(&answer), Some(Refusal::AlreadyExists(_))) {
                    if let Err(error) = answer {
                        tracing::debug!(partition, %error, "cannot schedule a canary");
                    }
                    break;
                }
            }
            self.clock.sleep_until(now.after(pause)).await;
        }
    }

    fn record_result(&self, result: &OutcomeResult) {
        if let (OutcomeVerdict::Accepted, Some(receipt)) = (&result.verdict, &result.receipt) {
            self.canary_age.record_completion(crate::metrics::lateness::lateness(self.clock.now(), receipt.due));
        }
    }
}

/// Returns the settings of the canary topic. Retention is the minimum that the state machine allows. There are enough
/// retries that a canary does not become a dead letter when the server is too busy to complete it.
fn settings() -> TopicSettings {
    let retry = RetryPolicy {
        max_attempts: 100,
        initial_backoff_ms: 100,
        max_backoff_ms: 5_000,
        multiplier_percent: 200,
        // The stored value is the percentage plus one, so this is 20 %.
        jitter_percent_plus_one: 21,
    };
    TopicSettings { lease_ms: 5_000, retention_ms: 1_000, retry: Some(retry), ..record::default_topic_settings() }
}

fn schedule_command(id: String, due: Timestamp) -> Schedule {
    Schedule {
        namespace: NAMESPACE.into(),
        id,
        topic: TOPIC.into(),
        when: Some(When::At(due.as_millis())),
        priority: Class::Normal as u32,
        // A different fingerprint keeps the canary from being taken for a retry of the previous one.
        fingerprint: due.as_millis(),
        ..Default::default()
    }
}

/// Returns the id prefix of a partition's canaries. Its hash tag routes to that partition, so that a read by id finds
/// them.
fn id_prefix(partition: u32, partition_count: u32) -> String {
    let mut tags = (0u32..).map(|number| format!("{TOPIC}.{{{partition}-{number}}}."));
    tags.find(|id| routing::partition_of(NAMESPACE, id, partition_count) == partition)
        .expect("slots are many and spread")
}

/// Returns the time until the node's uptime is the next multiple of `interval`, so that all its partitions propose
/// their canaries together. A multiple that is less than a tenth of an interval away is skipped, so a timer that fires
/// slightly early does not cause a second canary.
fn until_next_aligned_tick(uptime: Delay, interval: Delay) -> Delay {
    let earliest_ms = uptime.as_millis() + interval.as_millis() / 10;
    Delay::from_millis(earliest_ms.next_multiple_of(interval.as_millis()) - uptime.as_millis())
}

fn half(delay: Delay) -> Delay {
    Delay::from_millis(delay.as_millis() / 2)
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    #[test]
    fn partitions_that_start_at_different_times_meet_on_one_beat() {
        let next_beat = |ms| ms + until_next_aligned_tick(Delay::from_millis(ms), Delay::from_secs(10)).as_millis();
        assert_eq!([0, 3_456, 9_999, 10_002].map(next_beat), [10_000, 10_000, 20_000, 20_000]);
    }

    /// Fails if a late canary increases the age.
    #[test]
    fn the_age_is_that_of_the_newest_completed_canary() {
        let clock = Clock::virtual_starting_at(Timestamp::from_millis(0));
        let canary = CanaryAge::new(Some(10 * SECOND), clock.clone());
        let age = || canary.clock.monotonic_time().as_millis() as i64 - canary.last_due_ms.load(Ordering::Relaxed);
        clock.advance_to_if_virtual(Timestamp::from_millis(60_000));
        assert_eq!(age(), 60_000);
        canary.record_completion(3 * SECOND);
        assert_eq!(age(), 3_000);
        canary.record_completion(50 * SECOND);
        assert_eq!(age(), 3_000);
        canary.record_reported_age(20 * SECOND, clock.monotonic_time());
        assert_eq!(age(), 20_000);
    }

    #[test]
    fn a_virtual_clock_that_leaps_ages_no_canary() {
        let clock = Clock::virtual_starting_at(Timestamp::from_millis(0));
        let canary = CanaryAge::new(Some(SECOND), clock.clone());
        clock.advance_to_if_virtual(Timestamp::from_millis(86_400_000));
        assert!(canary.age().expect("there are canaries") < canary.overdue_age().expect("there are canaries"));
        assert_eq!(CanaryAge::new(None, clock).age(), None);
    }

    #[test]
    fn the_ids_of_a_partition_are_routed_to_it() {
        for count in [1, 2, 4, 1_024] {
            for partition in [0, count / 2, count - 1] {
                let id = format!("{}3", id_prefix(partition, count));
                assert_eq!(routing::partition_of(NAMESPACE, &id, count), partition, "{id}");
                assert!(
                    id.starts_with(crate::validate::INTERNAL_NAME_PREFIX) && id.len() <= crate::validate::ID_CHARS_MAX,
                    "{id}"
                );
            }
        }
    }

    /// Fails if the state machine rejects the settings or the command, or takes a reused id for a retry.
    #[test]
    fn the_machine_accepts_the_commands_of_canaries() {
        use prost::Message;
        use scheduler::command::{Command, Entry};
        use scheduler::machine::{FEATURE_LEVEL, Machine};
        use scheduler::overlay::Overlay;
        use scheduler::reply::Reply;

        let store = scheduler::memory::MemoryStore::default();
        let set = SetTopic {
            namespace: NAMESPACE.into(),
            topic: TOPIC.into(),
            version: SETTINGS_VERSION,
            settings: Some(settings()),
        };
        let at =
            |due| CommandKind::Schedule(schedule_command(format!("{}0", id_prefix(0, 1)), Timestamp::from_millis(due)));
        let commands = [CommandKind::SetTopic(set), at(5_000), at(6_000)].map(|kind| Command { kind: Some(kind) });
        let entry = Entry { time: 1_000, commands: commands.into(), feature_level: FEATURE_LEVEL };
        let mut machine = Machine::new(scheduler::domain::NoDomain);
        let applied = machine.apply(1, entry.encode_to_vec().into(), &mut Overlay::new(&store)).expect("applied");
        assert_eq!(applied.replies[0], Reply::Done);
        assert!(matches!(applied.replies[1], Reply::Scheduled { replayed: false, .. }), "{:?}", applied.replies[1]);
        assert!(matches!(&applied.replies[2], Reply::Refused(Refusal::AlreadyExists(_))), "{:?}", applied.replies[2]);
    }
}
