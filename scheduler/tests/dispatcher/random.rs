//! Tests the dispatcher under random events: executors join, leave and send stale reports, leaders change, proposals
//! fail, and time passes.

use std::collections::{BTreeMap, BTreeSet};

use super::world::*;
use proptest::prelude::*;
use scheduler::command::TopicSettings;
use scheduler::dispatcher::{Config, Delivery, SessionId, Topic, WorkResult};
use scheduler::lane::{Class, Generation, LaneId, Position, TopicId};
use scheduler::time::{Delay, Uptime};

const LEASE_MS: u64 = 2_000;
const TOPICS: [&str; 4] = ["a", "b", "limited", "narrow"];
const EXECUTORS: [&str; 3] = ["x", "y", "z"];
/// Triggers per second. 0 means unlimited.
const RATES: [u64; 4] = [0, 5, 20, 50];
/// Allowed excess over a rate: a full bucket, plus one bucket per lane for releases that were proposed earlier and
/// applied later.
const AT_ONCE: u64 = 5 * 5;

#[derive(Clone, Debug)]
enum Event {
    Schedule {
        topic: usize,
        class: u8,
        in_ms: u64,
        key: u8,
        skip: bool,
    },
    /// Many triggers with one shard key.
    Burst {
        topic: usize,
        in_ms: u64,
        key: u8,
        count: u8,
    },
    Advance {
        ms: u64,
    },
    Wait {
        ms: u64,
    },
    /// Replicated time jumps.
    Jump {
        ms: u64,
    },
    /// Replicated time stands still.
    Stand {
        ms: u64,
    },
    Hello {
        executor: usize,
        topics: u8,
        in_flight_max: u32,
        keeps: u8,
    },
    Close {
        executor: usize,
    },
    Drain {
        executor: usize,
    },
    Credit {
        executor: usize,
        deliveries: u32,
    },
    Report {
        executor: usize,
        place: usize,
        what: u8,
    },
    Extend {
        executor: usize,
        place: usize,
    },
    Poll,
    Apply,
    /// The proposals are applied, but their replies are delayed.
    ApplyWithoutReplies,
    /// The proposals are applied, but their replies are lost.
    ApplyUnknown,
    SendReplies,
    Refuse,
    Floors,
    Set {
        topic: usize,
        paused: bool,
        rate: usize,
        concurrency_max: u32,
    },
    NewTerm,
}

fn event() -> impl Strategy<Value = Event> {
    let executor = 0..EXECUTORS.len();
    let topic = 0..TOPICS.len();
    prop_oneof![
        12 => (topic.clone(), 0..3u8, 0..50u64, 0..6u8, prop::bool::weighted(0.1))
            .prop_map(|(topic, class, in_ms, key, skip)| Event::Schedule { topic, class, in_ms, key, skip }),
        2 => (topic.clone(), 0..50u64, 0..6u8, 4..30u8)
            .prop_map(|(topic, in_ms, key, count)| Event::Burst { topic, in_ms, key, count }),
        5 => (1..60u64).prop_map(|ms| Event::Advance { ms }),
        1 => (1..LEASE_MS).prop_map(|ms| Event::Wait { ms }),
        1 => (1..100_000u64).prop_map(|ms| Event::Jump { ms }),
        1 => (1..LEASE_MS).prop_map(|ms| Event::Stand { ms }),
        3 => (executor.clone(), 1..16u8, 0..12u32, any::<u8>())
            .prop_map(|(executor, topics, in_flight_max, keeps)| Event::Hello { executor, topics, in_flight_max, keeps }),
        1 => executor.clone().prop_map(|executor| Event::Close { executor }),
        1 => executor.clone().prop_map(|executor| Event::Drain { executor }),
        3 => (executor.clone(), 0..5u32).prop_map(|(executor, deliveries)| Event::Credit { executor, deliveries }),
        12 => (executor.clone(), any::<usize>(), 0..10u8)
            .prop_map(|(executor, place, what)| Event::Report { executor, place, what }),
        1 => (executor, any::<usize>()).prop_map(|(executor, place)| Event::Extend { executor, place }),
        8 => Just(Event::Poll),
        6 => Just(Event::Apply),
        3 => Just(Event::ApplyWithoutReplies),
        1 => Just(Event::ApplyUnknown),
        3 => Just(Event::SendReplies),
        1 => Just(Event::Refuse),
        1 => Just(Event::Floors),
        3 => (topic, prop::bool::weighted(0.3), 0..RATES.len(), 0..4u32).prop_map(
            |(topic, paused, rate, concurrency_max)| Event::Set { topic, paused, rate, concurrency_max }
        ),
        1 => Just(Event::NewTerm),
    ]
}

/// An executor's own view of its state.
#[derive(Default)]
struct Executor {
    session: Option<SessionId>,
    /// Number of further deliveries that it allows.
    credit: u32,
    working: Vec<Delivery>,
}

struct Run {
    w: World,
    executors: Vec<Executor>,
    scheduled: BTreeSet<Generation>,
    /// The attempts dispatched in this term. `last` has the last position of each lane and shard.
    handed: BTreeSet<(Generation, u32)>,
    last: BTreeMap<(LaneId, u16), Position>,
    /// The leases adopted in this term, each with the time until which its row must not be dispatched.
    adopted: BTreeMap<Generation, Uptime>,
    /// For each topic, when its rate was set, and how many rows had been released by then.
    since: BTreeMap<TopicId, (Uptime, usize)>,
}

impl Run {
    fn new() -> Self {
        // Small limits, so that the test reaches them.
        let mut w = World::new(Config {
            failover_grace: Delay::from_millis(100),
            lease_slack: Delay::ZERO,
            lookahead_rows_max: 8,
            poll_rows_max: 5,
            topic_quantum: 2,
            namespace_quantum: 3,
            run_rows_max: 3,
            undecided_outcomes_max: 20,
            rows_per_removal: 2,
            wait_before_moving_shards: Delay::from_millis(500),
            ..Config::default()
        });
        for name in TOPICS {
            let settings = TopicSettings {
                lease_ms: LEASE_MS,
                rate_milli_per_second: if name == "limited" { 50_000 } else { 0 },
                concurrency_per_partition: if name == "narrow" { 2 } else { 0 },
                ..TopicSettings::default()
            };
            w.topic_with(if name == "b" { "other" } else { "shop" }, name, settings);
        }
        let executors = EXECUTORS.iter().map(|_| Executor::default()).collect();
        let (handed, last, adopted) = Default::default();
        let mut run = Run { w, executors, scheduled: BTreeSet::new(), handed, last, adopted, since: BTreeMap::new() };
        run.begin_pace();
        run
    }

    fn begin_pace(&mut self) {
        let paced = |topic: &Topic| (topic.id, (self.w.up, self.w.store.paced.get(&topic.id).copied().unwrap_or(0)));
        self.since = self.w.store.topics.iter().map(paced).collect();
    }

    fn check_pace(&self) {
        for topic in &self.w.store.topics {
            let (since, before) = self.since[&topic.id];
            let fired = (self.w.store.paced.get(&topic.id).copied().unwrap_or(0) - before) as u64;
            let may = self.w.up.saturating_since(since).as_millis() * topic.settings.rate_milli_per_second / 1_000_000
                + AT_ONCE;
            assert!(
                fired <= may,
                "{fired} of {} fired since {since:?}, now {:?}: {:?}",
                topic.name,
                self.w.up,
                topic.settings
            );
        }
    }

    fn poll(&mut self) {
        let (delivered, _) = self.w.poll_once();
        let narrow = delivered.iter().any(|(_, delivery)| &*delivery.topic.name == "narrow");
        let mut overtaken = self.last.clone();
        for (session, delivery) in delivered {
            let executor = self.executors.iter_mut().find(|e| e.session == Some(session)).expect("an open session");
            assert!(executor.credit > 0, "more than the credit to {session:?}");
            executor.credit -= 1;
            let (lane, row) = (delivery.lane, &delivery.row);
            let generation = row.position.generation;
            assert!(self.handed.insert((generation, row.attempt)), "{generation:?} attempt {} twice", row.attempt);
            assert!(row.position.due <= self.w.store.watermark, "early");
            let until = self.adopted.get(&generation);
            assert!(until.is_none_or(|&until| until <= self.w.up), "{generation:?} was adopted until {until:?}");
            if row.attempt == 1 {
                let last = overtaken.insert((lane, row.shard), row.position);
                assert!(last < Some(row.position), "{:?} after {last:?} in {lane:?} {}", row.position, row.shard);
            }
            executor.working.push(delivery);
        }
        self.last = overtaken;
        for session in self.w.status().sessions {
            let working = self.executors.iter().find(|e| e.session == Some(session.session)).unwrap();
            assert!(session.in_flight as usize <= working.working.len(), "{session:?}");
        }
        let bound = match self.w.store.topics[3].settings.concurrency_per_partition {
            0 => usize::MAX,
            bound => bound as usize + self.w.status().undecided_outcome_count + self.adopted.len(),
        };
        let lanes = self.w.status().lanes.into_iter().filter(|lane| &*lane.topic == "narrow");
        let held: usize = lanes.map(|lane| lane.unfinished_delivery_count).sum();
        assert!(!narrow || held <= bound, "{held} of narrow");
    }

    fn event(&mut self, event: Event) {
        let now = self.w.now();
        match event {
            Event::Schedule { topic, class, in_ms, key, skip } => {
                let class = [Class::High, Class::Normal, Class::Low][usize::from(class)];
                let due = self.w.store.watermark.as_millis() + in_ms;
                let prefix = if self.scheduled.len().is_multiple_of(3) { super::store::KEYED } else { "t" };
                let id = format!("{prefix}-{}", self.scheduled.len());
                let key = format!("k-{key}");
                let skip = if skip { Delay::from_millis(1_000) } else { Delay::ZERO };
                let topic = TopicId(topic as u32);
                self.scheduled.insert(self.w.schedule_with(topic, class, due, &id, &key, skip, 10));
            }
            Event::Burst { topic, in_ms, key, count } => {
                for _ in 0..count {
                    self.event(Event::Schedule { topic, class: 1, in_ms, key, skip: false });
                }
            }
            Event::Advance { ms } => self.w.advance(self.w.store.watermark.as_millis() + ms),
            Event::Wait { ms } => self.w.wait(ms),
            Event::Jump { ms } => self.w.now = self.w.now.after(Delay::from_millis(ms)),
            Event::Stand { ms } => self.w.up = self.w.up.after(Delay::from_millis(ms)),
            Event::Hello { executor, topics, in_flight_max, keeps } => {
                let namespace = if executor == 2 { "other" } else { "shop" };
                let names: Vec<_> = (0..4).filter(|bit| topics >> bit & 1 == 1).map(|bit| TOPICS[bit]).collect();
                let mut hello = self.w.hello(EXECUTORS[executor], namespace, &names, in_flight_max);
                let open = &mut self.executors[executor];
                let mut place = 0;
                open.working.retain(|delivery| {
                    place += 1;
                    let keeps = keeps >> (place % 8) & 1 == 1;
                    if !keeps {
                        self.adopted.remove(&delivery.row.position.generation);
                    }
                    keeps
                });
                hello.held_leases = open.working.iter().map(held).collect();
                let welcome = self.w.open_with(hello);
                assert!(welcome.replaced_session.is_none() || welcome.replaced_session == open.session);
                open.session = Some(welcome.session);
                open.working.retain(|delivery| welcome.adopted.contains(&held(delivery)));
                assert_eq!(open.working.len(), welcome.adopted.len());
                open.credit = in_flight_max.saturating_sub(open.working.len() as u32);
                let until = now.uptime.after(Delay::from_millis(LEASE_MS));
                self.adopted.extend(welcome.adopted.iter().map(|lease| (lease.generation, until)));
            }
            Event::Close { executor } => {
                if let Some(session) = self.executors[executor].session.take() {
                    self.w.d.close_session(session);
                }
            }
            Event::Drain { executor } => {
                if let Some(session) = self.executors[executor].session {
                    self.w.d.drain_session(session);
                    self.executors[executor].credit = 0;
                }
            }
            Event::Credit { executor, deliveries } => {
                if let Some(session) = self.executors[executor].session {
                    self.w.d.grant_credit(now, session, deliveries);
                    self.executors[executor].credit += deliveries;
                }
            }
            Event::Report { executor, place, what } => self.report(executor, place, what),
            Event::Extend { executor, place } => {
                let working = &self.executors[executor].working;
                if let Some(delivery) = working.get(place % working.len().max(1)) {
                    self.w.d.extend_leases(now, vec![held(delivery)]);
                }
            }
            Event::Poll => self.poll(),
            Event::Apply => self.w.apply(),
            Event::ApplyWithoutReplies => self.w.apply_without_replies(),
            Event::ApplyUnknown => {
                self.w.send_replies();
                self.w.apply_unknown();
            }
            Event::SendReplies => self.w.send_replies(),
            Event::Refuse => self.w.refuse(),
            Event::Floors => self.w.d.raise_floors(),
            Event::Set { topic, paused, rate, concurrency_max } => {
                let rate_milli_per_second = RATES[rate] * 1_000;
                let settings = &self.w.store.topics[topic].settings;
                let settings = TopicSettings {
                    paused,
                    rate_milli_per_second,
                    concurrency_per_partition: concurrency_max,
                    ..settings.clone()
                };
                self.w.set(TopicId(topic as u32), settings);
                self.begin_pace();
            }
            Event::NewTerm => {
                self.w.new_term();
                self.executors.iter_mut().for_each(|executor| executor.session = None);
                self.handed.clear();
                self.last.clear();
                self.adopted.clear();
                self.begin_pace();
            }
        }
        self.check_pace();
    }

    fn report(&mut self, executor: usize, place: usize, what: u8) {
        let Executor { session: Some(session), working, credit } = &mut self.executors[executor] else {
            return;
        };
        if working.is_empty() {
            return;
        }
        let (session, place) = (*session, place % working.len());
        let result = match what {
            0 => retry(),
            1 => WorkResult::Fail { error: "never".into() },
            2 => WorkResult::success(bytes::Bytes::from_static(b"x")),
            _ => success(),
        };
        let delivery = if what == 3 { working[place].clone() } else { working.swap_remove(place) };
        self.adopted.remove(&delivery.row.position.generation);
        self.w.report(session, &[delivery], result);
        if what.is_multiple_of(2) {
            self.w.d.grant_credit(self.w.now(), session, 1);
            *credit += 1;
        }
    }

    /// Runs working executors until the end, and checks that every trigger ends once and that the floors can be raised.
    fn finish(mut self) {
        for executor in 0..EXECUTORS.len() {
            self.event(Event::Close { executor });
        }
        for topic in 0..TOPICS.len() {
            self.w.pause(TopicId(topic as u32), false);
        }
        self.w.send_replies();
        let shop = self.w.open("last", "shop", &["a", "limited", "narrow"], 10_000);
        let other = self.w.open("last", "other", &["b"], 10_000);
        let mut rounds = 0;
        while !self.w.store.rows.is_empty() {
            let (delivered, _) = self.w.poll_once();
            for session in [shop, other] {
                self.w.complete(session, &of(&delivered, session));
            }
            self.w.apply();
            if delivered.is_empty() && self.w.proposals.is_empty() {
                self.w.advance(self.w.now.as_millis() + 20);
            }
            rounds += 1;
            assert!(rounds < 20_000, "forgotten: {:?}\n{:#?}", self.w.store.rows, self.w.status());
        }
        // The last failed proposals must still be repeated.
        self.w.wait(100);
        self.w.settle();
        let mut ended: Vec<_> = self.w.store.completed.iter().chain(&self.w.store.dead).copied().collect();
        ended.sort_unstable();
        assert!(ended.iter().eq(&self.scheduled), "each ends once");
        let status = self.w.status();
        assert_eq!((status.undecided_outcome_count, status.unfinished_delivery_count, status.ready_bytes), (0, 0, 0));
        self.w.wait(1);
        self.w.advance(self.w.now.as_millis());
        self.w.d.raise_floors();
        self.w.settle();
    }
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]

    /// Credit is never exceeded, no attempt is dispatched twice in a term, no adopted row is dispatched during its
    /// lease, order is kept per shard, and each trigger ends exactly once. No change of a topic's settings stalls it,
    /// whatever is in flight.
    ///
    /// Fails if a session always has room for `in_flight_max`, `mark_newly_due` does nothing, delivery ignores held
    /// rows, or `LaneState::redistribute` does not sort.
    #[test]
    fn every_trigger_ends_once_under_random_events(events in prop::collection::vec(event(), 1..250)) {
        let mut run = Run::new();
        for event in events {
            run.event(event);
        }
        run.finish();
    }
}
