//! Tests of delivery order, fairness, limits and memory bounds.

use super::store::Store;
use super::world::*;
use scheduler::command::{CommandKind, TopicSettings};
use scheduler::dispatcher::{Action, Config, FiredRow, Hello, RowLocation, RowSource, ScanProgress, Topic, WaitCause};
use scheduler::lane::{Class, Generation, LaneId, Position};
use scheduler::store::StoreError;
use scheduler::time::Delay;

/// A source that cannot read retries.
struct WithoutRetries<'a>(&'a Store);

impl RowSource for WithoutRetries<'_> {
    fn read_unended_rows(
        &self,
        lane: LaneId,
        from: Position,
        to: Position,
        rows_max: usize,
        bytes_max: usize,
        rows: &mut Vec<FiredRow>,
    ) -> Result<ScanProgress, StoreError> {
        if lane.class() == Class::Retry {
            return Err(StoreError("broken".into()));
        }
        self.0.read_unended_rows(lane, from, to, rows_max, bytes_max, rows)
    }

    fn last_position_and_count(
        &self,
        _: LaneId,
        _: Position,
        _: Position,
        _: usize,
    ) -> Result<Option<(Position, usize)>, StoreError> {
        Ok(None)
    }

    fn locate_fired(&self, _: &str, held: &[(&str, Generation)]) -> Result<Vec<Option<RowLocation>>, StoreError> {
        Ok(vec![None; held.len()])
    }
}

/// Fails if `PRIORITIES` in priority.rs lists normal before high.
#[test]
fn high_priority_scheduled_last_in_a_burst_goes_first() {
    let (mut w, topic) = with_topic();
    for n in 0..500 {
        w.schedule(topic, Class::Normal, 2_000, &format!("n-{n}"), "");
    }
    w.schedule(topic, Class::Low, 1_500, "low", "");
    w.schedule(topic, Class::High, 2_000, "urgent", "");
    let a = w.open("a", "shop", &["send"], 10);
    w.advance(2_000);
    let first = w.poll();
    assert_eq!((first.len(), ids(&first)[0]), (10, "urgent"));
    // In the middle of a burst, an urgent trigger also waits only for credit.
    w.schedule(topic, Class::High, 2_000, "urgent-2", "");
    let delivered = of(&first, a);
    w.complete(a, &delivered[..1]);
    assert_eq!(ids(&w.poll()), ["urgent-2"]);
}

/// Fails if `deliver_namespace` stops at the first topic that takes nothing (`idle >= 1`).
#[test]
fn a_topic_without_executors_delays_no_other() {
    let mut w = world();
    let (dead, busy) = (w.topic("shop", "dead"), w.topic("shop", "busy"));
    let live = w.topic("shop", "live");
    for n in 0..5_000 {
        w.schedule(dead, Class::Normal, 1_500, &format!("d-{n}"), "");
        w.schedule(busy, Class::Normal, 1_500, &format!("b-{n}"), "");
        w.schedule(live, Class::Normal, 2_000, &format!("l-{n:04}"), "");
    }
    let none = w.open("none", "shop", &["busy"], 0);
    let a = w.open("a", "shop", &["live"], 10_000);
    w.advance(2_000);
    let delivered = w.poll();
    assert_eq!(of(&delivered, a).len(), 5_000);
    assert_eq!(of(&delivered, none).len(), 0);
    assert!(ids(&delivered).is_sorted(), "in due order");
    let status = w.status();
    let cause = |topic| status.lanes.iter().find(|l| l.lane == LaneId::new(topic, Class::Normal)).unwrap().wait_cause;
    assert_eq!((cause(dead), cause(busy)), (Some(WaitCause::NoExecutor), Some(WaitCause::NoCredit)));
    // When an executor arrives, its delivery shows what the row waited for.
    w.open("b", "shop", &["dead"], 1);
    assert_eq!(w.poll()[0].1.wait_cause, Some(WaitCause::NoExecutor));
}

/// Fails if `RoundRobin::record_taken` does not move on to the next candidate.
#[test]
fn two_namespaces_share_a_burst() {
    let mut w = world();
    let mut sessions = Vec::new();
    for (namespace, class) in [("big", Class::High), ("small", Class::Low)] {
        let topic = w.topic(namespace, "send");
        for n in 0..4_000 {
            w.schedule(topic, class, 2_000, &format!("{namespace}-{n}"), "");
        }
        sessions.push(w.open("a", namespace, &["send"], 10_000));
    }
    w.advance(2_000);
    let (delivered, more) = w.poll_once();
    assert!(more);
    for session in sessions {
        let share = of(&delivered, session).len();
        assert!((1_792..=2_304).contains(&share), "{share} of {}", delivered.len());
    }
}

/// Fails if `deliver` resets each namespace's `turns`. The first topic would then get all of a small credit.
#[test]
fn two_topics_share_the_credit_of_one_executor() {
    let mut w = world();
    for topic in ["early", "late"] {
        let due = if topic == "early" { 1_500 } else { 1_900 };
        let id = w.topic("shop", topic);
        for n in 0..2_000 {
            w.schedule(id, Class::Normal, due, &format!("{topic}-{n}"), "");
        }
    }
    let a = w.open("a", "shop", &["early", "late"], 4);
    w.advance(2_000);
    let mut late = 0;
    for _ in 0..100 {
        let delivered = of(&w.poll(), a);
        assert_eq!(delivered.len(), 4);
        late += delivered.iter().filter(|d| &*d.topic.name == "late").count();
        w.complete(a, &delivered);
        w.apply();
    }
    assert!((180..=220).contains(&late), "{late} of 400");
}

/// Fails if `FULL_AFTER_MS` is a second. That much would then be released although no executor takes it.
#[test]
fn a_rate_limit_holds_and_waiting_triggers_can_still_be_cancelled() {
    let mut w = world();
    let settings = TopicSettings { rate_milli_per_second: 100_000, ..TopicSettings::default() };
    let topic = w.topic_with("shop", "send", settings);
    for n in 0..1_000 {
        w.schedule(topic, Class::Normal, 2_000, &format!("n-{n:04}"), "");
    }
    let a = w.open("a", "shop", &["send"], 10_000);
    w.advance(2_000);
    let mut delivered = w.settle();
    for _ in 0..300 {
        let wake = w.d.next_wake().unwrap();
        assert!(wake.saturating_since(w.up) <= Delay::from_millis(10), "{wake:?} at {:?}", w.up);
        w.wait(10);
        delivered.extend(w.settle());
    }
    // Three seconds' worth, plus a burst of at most a tenth of a second.
    assert!((300..=311).contains(&delivered.len()), "{} in 3 s", delivered.len());
    assert!(ids(&delivered).is_sorted());
    assert_eq!(delivered[200].1.wait_cause, Some(WaitCause::RateLimit));
    // Without an executor, at most one bucket is released.
    w.d.drain_session(a);
    for _ in 0..100 {
        w.wait(100);
        w.settle();
    }
    let lane = LaneId::new(topic, Class::Normal);
    let released = w.store.marks[&lane].released.unwrap();
    let ahead = w.store.rows.range((lane, Position::MIN)..=(lane, released)).count();
    assert!(ahead <= delivered.len() + 10, "{ahead} released for {}", delivered.len());
}

/// Fails if `released_undelivered` is a running sum of releases minus reads. In the second order of events, it would
/// never return to zero, and the topic would stall.
#[test]
fn every_rate_limit_holds_in_any_order_of_events() {
    for (rate, decided_late) in [1, 10, 100, 1_000].into_iter().flat_map(|rate| [(rate, false), (rate, true)]) {
        let mut w = world();
        let settings = TopicSettings { rate_milli_per_second: rate * 1_000, ..TopicSettings::default() };
        let topic = w.topic_with("shop", "send", settings);
        for n in 0..4_000 {
            w.schedule(topic, Class::Normal, 2_000, &n.to_string(), "");
        }
        w.open("a", "shop", &["send"], 10_000);
        w.advance(2_000);
        let mut count = 0;
        for _ in 0..=3_000 {
            count += w.poll().len() as u64;
            w.apply_without_replies();
            if decided_late {
                count += w.poll().len() as u64;
            }
            w.send_replies();
            count += w.poll().len() as u64;
            w.wait(1);
        }
        let most = 3 * rate + (rate / 10).max(1);
        assert!((3 * rate..=most).contains(&count), "{count} in 3 s at {rate} a second, decided late: {decided_late}");
    }
}

/// Fails if `released_undelivered` counts the busy executor's ready rows while the other is idle. They fill a whole
/// bucket.
#[test]
fn a_limited_topic_waits_for_no_busy_executor_while_another_is_idle() {
    let mut w = world();
    let settings = TopicSettings { rate_milli_per_second: 10_000, lease_ms: 60_000, ..TopicSettings::default() };
    let topic = w.topic_with("shop", "send", settings);
    for n in 0..100 {
        w.schedule(topic, Class::Normal, 2_000, &n.to_string(), &format!("user-{}", n % 10));
    }
    // One executor works on its first trigger for a minute. Only that user's later triggers must wait for it.
    w.open("busy", "shop", &["send"], 1);
    let idle = w.open("idle", "shop", &["send"], 1_000);
    w.advance(2_000);
    let mut delivered = w.settle();
    for _ in 0..110 {
        w.wait(100);
        delivered.extend(w.settle());
        let done = of(&delivered, idle);
        w.complete(idle, &done[w.store.completed.len()..]);
    }
    assert_eq!((distinct(&delivered).len(), of(&delivered, idle).len()), (91, 90));
}

/// Fails if `again` forgets a release, or `decided_release` returns no tokens. The next one would be due in 1,000 s.
#[test]
fn a_slow_topic_loses_no_turn_to_a_log_that_rejects() {
    let mut w = world();
    let settings = TopicSettings { rate_milli_per_second: 1, ..TopicSettings::default() };
    let topic = w.topic_with("shop", "send", settings.clone());
    w.schedule(topic, Class::Normal, 2_000, "x", "");
    w.schedule(topic, Class::Normal, 2_000, "y", "");
    w.open("a", "shop", &["send"], 10);
    w.advance(2_000);
    assert!(w.poll().is_empty());
    w.refuse();
    w.wait(100);
    assert!(w.poll().is_empty());
    // The release is rejected because the topic is paused, and is proposed again after the pause.
    w.store.topics[0].settings.paused = true;
    w.apply();
    w.store.topics[0].settings.paused = false;
    assert_eq!(ids(&w.settle()), ["x"]);
    w.wait(1_000_000);
    assert_eq!(ids(&w.settle()), ["y"]);
}

/// Fails if `deliver_topic` ignores the pause.
#[test]
fn a_paused_topic_does_not_even_deliver_fired_triggers() {
    let (mut w, topic) = with_topic();
    w.schedule(topic, Class::Normal, 2_000, "before", "");
    w.schedule(topic, Class::Normal, 3_000, "after", "");
    w.open("a", "shop", &["send"], 10);
    w.advance(2_000);
    w.pause(topic, true);
    w.advance(3_000);
    assert!(w.settle().is_empty());
    assert_eq!(w.status().lanes[0].wait_cause, Some(WaitCause::Paused));
    w.pause(topic, false);
    let delivered = w.settle();
    assert_eq!((ids(&delivered), delivered[0].1.wait_cause), (vec!["before", "after"], Some(WaitCause::Paused)));
}

/// Fails if `deliver_topic` leaves `concurrency` out of `max`.
#[test]
fn deliveries_in_flight_stay_within_the_concurrency_limit() {
    let mut w = world();
    let settings = TopicSettings { concurrency_per_partition: 3, ..TopicSettings::default() };
    let topic = w.topic_with("shop", "send", settings);
    for n in 0..10 {
        w.schedule(topic, Class::Normal, 2_000, &format!("{n}"), "");
    }
    let a = w.open("a", "shop", &["send"], 10);
    let b = w.open("b", "shop", &["send"], 10);
    w.advance(2_000);
    let delivered = w.settle();
    assert!(distinct(&delivered).iter().eq(["0", "1", "2"]));
    assert_eq!(w.status().lanes[0].wait_cause, Some(WaitCause::Concurrency));
    let session = if of(&delivered, a).is_empty() { b } else { a };
    let done = of(&delivered, session);
    w.complete(session, &done);
    assert_eq!(w.poll().len(), done.len());
}

/// Fails if `deliver_topic` does not check `skip_when_later > Delay::ZERO`. Triggers without a late policy would be
/// skipped too.
#[test]
fn a_first_delivery_that_comes_too_late_is_skipped() {
    let (mut w, topic) = with_topic();
    let late = w.schedule_with(topic, Class::Normal, 2_000, "late", "", Delay::from_secs(1), 10);
    w.schedule_with(topic, Class::Normal, 2_000, "patient", "", Delay::from_secs(10), 10);
    w.schedule(topic, Class::Normal, 2_000, "whenever", "");
    w.advance(2_000);
    w.wait(1_001);
    w.open("a", "shop", &["send"], 10);
    assert_eq!(ids(&w.settle()), ["patient", "whenever"]);
    assert_eq!(w.store.dead, [late]);
}

/// Fails if a skipped row gets its lease only at the end of the visit. A read in that visit would queue it again.
#[test]
fn a_skipped_row_is_not_queued_again_when_its_lane_is_reread() {
    let (mut w, topic) = with_topic();
    w.schedule(topic, Class::Normal, 2_000, "keyed", "a");
    w.schedule(topic, Class::Normal, 2_000, "first", "b");
    let late = w.schedule_with(topic, Class::Normal, 2_000, "late", "b", Delay::from_millis(100), 10);
    w.advance(2_000);

    // A new leader defers the row with a concurrency key. `late` stays ready, because `first` uses the only credit.
    w.new_term();
    let session = w.open_with(Hello { reduced_initial_credit: 1, ..w.hello("a", "shop", &["send"], 10) }).session;
    w.wait(w.config.failover_grace.as_millis());
    assert_eq!(ids(&w.poll()), ["first"]);

    // The cursor moves back to the deferred row. One visit skips `late`, and then reads all three rows again.
    w.wait(w.config.concurrency_key_grace.as_millis());
    w.d.grant_credit(w.now(), session, 9);
    assert_eq!(ids(&w.poll()), ["keyed"]);
    let skips = w.proposals.iter().filter(|(_, command)| matches!(command, CommandKind::SkipLate(_)));
    assert_eq!(skips.count(), 1);
    assert!(w.settle().is_empty());
    assert_eq!(w.store.dead, [late]);
}

/// Fails if `LaneState::redistribute` does not redistribute the rows.
#[test]
fn shards_move_with_their_undelivered_rows() {
    let (mut w, topic) = with_topic();
    for n in 0..400 {
        w.schedule(topic, Class::Normal, 2_000, &format!("n-{n:03}"), &format!("user-{}", n % 40));
    }
    let sessions: Vec<_> = ["a", "b", "c"].iter().map(|name| w.open(name, "shop", &["send"], 20)).collect();
    w.advance(2_000);
    let first = w.poll();
    assert_eq!(first.len(), 60);
    w.d.drain_session(sessions[0]);
    let mut all = first.clone();
    let mut last = first;
    while !last.is_empty() {
        for &session in &sessions {
            w.complete(session, &of(&last, session));
        }
        last = w.settle();
        assert!(of(&last, sessions[0]).is_empty());
        all.extend(last.clone());
    }
    assert_eq!((all.len(), distinct(&all).len(), w.store.completed.len()), (400, 400, 400));
    let mut by_user = std::collections::BTreeMap::<u16, Vec<&str>>::new();
    all.iter().for_each(|(_, d)| by_user.entry(d.row.shard).or_default().push(&d.row.id));
    assert!(by_user.values().all(|ids| ids.is_sorted()), "order kept per shard, whoever has it");
    assert_eq!(w.assigned.iter().rev().take(2).map(|(_, _, owned)| owned).sum::<u32>(), 1_024);
}

/// Fails if `set_back` does nothing, so that a row inserted before the cursor is never read.
#[test]
fn a_row_inserted_behind_the_read_cursor_is_delivered_once() {
    let (mut w, topic) = with_topic();
    let early = w.schedule(topic, Class::Normal, 1_500, "early", "");
    w.schedule(topic, Class::Normal, 2_000, "x", "");
    let lane = LaneId::new(topic, Class::Normal);
    let (key, live) = w.store.rows.pop_first().unwrap();
    assert_eq!(key.1.generation, early);
    w.open("a", "shop", &["send"], 10);
    w.advance(2_000);
    assert_eq!(ids(&w.poll()), ["x"]);
    w.store.rows.insert(key, live);
    w.d.handle_effects(w.now(), &[scheduler::reply::Effect::RowInserted { lane, position: key.1 }]);
    assert_eq!(ids(&w.poll()), ["early"]);
}

/// Fails if `set_topic` keeps the old name of a reused number. The old topic's executors would get the new topic's
/// work.
#[test]
fn a_number_that_another_topic_has_now_is_served_under_its_name() {
    let mut w = world();
    let id = w.topic("shop", "old");
    let (old, new) = (w.open("a", "shop", &["old"], 9), w.open("b", "pub", &["new"], 9));
    let topic = Topic { namespace: "pub".into(), name: "new".into(), ..w.store.topics[0].clone() };
    w.store.topics[0] = topic.clone();
    w.d.set_topic(w.now(), topic);
    w.schedule(id, Class::Normal, 2_000, "x", "");
    w.advance(2_000);
    let delivered = w.settle();
    assert_eq!((of(&delivered, old).len(), of(&delivered, new).len()), (0, 1));
    // The old name is free again.
    let again = w.topic("shop", "old");
    w.schedule(again, Class::Normal, 2_000, "y", "");
    assert_eq!(ids(&w.settle()), ["y"]);
}

/// Fails if `read` ignores the look-ahead limits.
#[test]
fn a_burst_of_a_million_stays_bounded_in_memory() {
    let (mut w, topic) = with_topic();
    for n in 0..1_000_000 {
        w.schedule(topic, Class::Normal, 2_000, &n.to_string(), "");
    }
    let sessions: Vec<_> = (0..4).map(|n| w.open(&format!("e-{n}"), "shop", &["send"], 1_000)).collect();
    w.advance(2_000);
    let mut delivered = w.poll();
    let mut done = 0;
    while !delivered.is_empty() {
        let status = w.status();
        let lane = &status.lanes[0];
        assert!(
            lane.ready_rows_in_memory <= 4_096 && status.unfinished_delivery_count <= 8_000,
            "{} ready, {} held",
            lane.ready_rows_in_memory,
            status.unfinished_delivery_count
        );
        for &session in &sessions {
            let delivered = of(&delivered, session);
            done += delivered.len();
            w.complete(session, &delivered);
        }
        delivered = w.poll();
        w.apply();
        delivered.extend(w.poll());
    }
    while !w.proposals.is_empty() {
        w.apply();
        w.poll();
    }
    assert_eq!((done, w.store.completed.len(), w.status().unfinished_delivery_count), (1_000_000, 1_000_000, 0));
    assert!(w.store.reads.get() < 5_000, "{} reads", w.store.reads.get());
    let floor = w.store.marks[&LaneId::new(topic, Class::Normal)].floor;
    assert!(floor.generation.log_index() > 980_000, "the floor follows, now at {floor:?}");
}

/// Fails if `read` does not count bytes.
#[test]
fn large_payloads_are_kept_ready_by_bytes() {
    let mut w =
        World::new(Config { lookahead_bytes_max: 1 << 20, total_ready_bytes_max: 2 << 20, ..Config::default() });
    let mut total = 0;
    for topic in 0..5 {
        let name = format!("t-{topic}");
        let id = w.topic("shop", &name);
        for n in 0..200 {
            w.schedule_with(id, Class::Normal, 2_000, &format!("{topic}-{n}"), "", Delay::ZERO, 65_536);
            total += 1;
        }
        w.open(&name, "shop", &[&name], 1);
    }
    w.advance(2_000);
    let mut delivered = w.poll();
    let mut all = 0;
    while !delivered.is_empty() {
        let bytes = w.status().ready_bytes;
        assert!(bytes <= (2 << 20) + 5 * 16 * 65_536, "{bytes} bytes ready");
        all += delivered.len();
        for (session, delivery) in std::mem::take(&mut delivered) {
            w.complete(session, &[delivery]);
        }
        delivered = w.settle();
    }
    assert_eq!(all, total);
}

/// Fails if `deliver_topic` ignores a session's byte limit. A poll is answered in one message, which could reach 62
/// MiB.
#[test]
fn a_session_takes_no_more_than_its_bytes() {
    let (mut w, topic) = with_topic();
    for n in 0..10 {
        w.schedule_with(topic, Class::Normal, 2_000, &format!("{n}"), "", Delay::ZERO, 60_000);
    }
    w.advance(2_000);
    for expected in [3, 3, 3, 1, 0] {
        let hello = w.hello("a", "shop", &["send"], 100);
        let a = w.open_with(Hello { bytes_max: 130_000, is_poll: true, ..hello }).session;
        assert_eq!(w.settle().len(), expected);
        w.d.close_session(a);
    }
}

/// Fails if `report_one` does not count merged successes in `undecided`.
#[test]
fn nothing_is_delivered_while_too_much_is_undecided() {
    let mut w = World::new(Config { undecided_outcomes_max: 50, ..Config::default() });
    let topic = w.topic("shop", "send");
    for n in 0..200 {
        w.schedule(topic, Class::Normal, 2_000, &n.to_string(), "");
    }
    let a = w.open("a", "shop", &["send"], 40);
    w.advance(2_000);
    let mut total = 0;
    for _ in 0..10 {
        let delivered = of(&w.poll(), a);
        total += delivered.len();
        w.complete(a, &delivered);
    }
    assert_eq!(total, 80, "the bound and what was under way when it was reached");
    assert_eq!(w.status().lanes[0].wait_cause, Some(WaitCause::TooManyUndecidedOutcomes));
    w.apply();
    assert_eq!(w.poll().len(), 40);
}

/// Fails if `deliver_topic` returns a read error at once. The rows that it had taken for skipping would be lost.
#[test]
fn a_read_that_fails_loses_nothing() {
    let mut w = World::new(Config { lookahead_rows_max: 2, ..Config::default() });
    let topic = w.topic("shop", "send");
    for n in 0..6 {
        let skip = if n % 2 == 0 { Delay::from_secs(1) } else { Delay::ZERO };
        w.schedule_with(topic, Class::Normal, 2_000, &n.to_string(), "", skip, 10);
    }
    w.open("a", "shop", &["send"], 10);
    w.advance(2_000);
    w.wait(2_000);
    w.store.failures.set(1);
    let mut actions = Vec::new();
    assert!(w.d.poll(w.now(), &w.store, &mut actions).is_err());
    assert_eq!(actions.len(), 1, "its share of shards, and nothing else: {actions:?}");
    // This time some rows are read before a read fails.
    let source = WithoutRetries(&w.store);
    assert!(w.d.poll(w.now(), &source, &mut actions).is_err());
    let mut delivered = 0;
    for action in actions {
        match action {
            Action::Deliver { deliveries, .. } => delivered += deliveries.len(),
            Action::Propose { ticket, command } => w.proposals.push((ticket, command)),
            _ => {}
        }
    }
    assert_eq!((delivered, w.proposals.len()), (1, 1));
    delivered += w.settle().len();
    assert_eq!((delivered, w.store.dead.len()), (3, 3));
}
