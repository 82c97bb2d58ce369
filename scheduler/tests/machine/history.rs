//! The history of triggers: cases that need more triggers or failures than the model has.

use std::cell::Cell;
use std::ops::Range;

use scheduler::command::*;
use scheduler::lane::{Class, LaneId, Position, TopicId};
use scheduler::overlay::Overlay;
use scheduler::read::{self, HistoryUse, ListQuery, SearchGap, TriggerHistory};
use scheduler::record::default_topic_settings;
use scheduler::reply::{Reply, TriggerStatus};
use scheduler::store::Direction;
use scheduler::time::Timestamp;
use scheduler::{keys, verify};

use crate::machine::harness::*;
use crate::machine::split::children_match;

const WEEK_MS: u64 = 7 * 86_400_000;
const LANE: u32 = 1;

fn customer(number: usize) -> Vec<Label> {
    vec![Label { key: "customer".into(), value: number.to_string() }]
}

fn job(id: &str, customer_number: usize) -> CommandKind {
    CommandKind::Schedule(Schedule { labels: customer(customer_number), ..schedule(id, 10) })
}

fn schedule_jobs(partition: &mut Partition, numbers: Range<usize>) -> Vec<Position> {
    let replies = partition.at(10, numbers.map(|number| job(&format!("j{number}"), number % 1_000)).collect());
    replies.iter().map(|reply| at(10, receipt(reply).generation)).collect()
}

fn raise_floor(partition: &mut Partition) {
    let command = CommandKind::RaiseFloor(RaiseFloor { lane: LANE, due: 11, generation: 0 });
    assert_eq!(partition.one(20, command), Reply::Done);
}

fn clear_completed(partition: &mut Partition) {
    let command = ClearCompleted { lane: LANE, due: 11, consecutive_rows_min: 64, ..ClearCompleted::default() };
    assert_eq!(partition.one(20, CommandKind::ClearCompleted(command)), Reply::Done);
}

fn history(partition: &Partition, id: &str) -> TriggerHistory {
    *read::add_history(&partition.store, partition.get(id).unwrap()).unwrap().history.unwrap()
}

fn search(number: usize) -> ListQuery {
    ListQuery {
        namespace: NAMESPACE.into(),
        labels: customer(number),
        history: HistoryUse::Returned,
        direction: Direction::Descending,
        ..ListQuery::default()
    }
}

fn block_rows(partition: &Partition) -> usize {
    partition
        .store
        .rows()
        .keys()
        .filter(|key| [keys::HISTORY_BLOCK, keys::HISTORY_BLOCK_EXPIRY].contains(&key[0]))
        .count()
}

#[test]
fn a_search_passes_many_jobs_in_few_bounded_pages() {
    let mut partition = Partition::default();
    for start in (0..12_000).step_by(2_000) {
        let positions = schedule_jobs(&mut partition, start..start + 2_000);
        partition.one(10, run(LANE, &positions));
    }
    raise_floor(&mut partition);
    assert!(block_rows(&partition) < 30, "{} rows", block_rows(&partition));
    let query = search(42);
    let page_after = |after| read::list_by_time(&partition.store, &query, after, 20).unwrap();
    let pages: Vec<_> =
        std::iter::successors(Some(page_after(None)), |page| Some(page_after(Some(page.next?)))).collect();
    assert!((2..10).contains(&pages.len()), "{} pages", pages.len());
    let found: Vec<_> = pages.into_iter().flat_map(|page| page.items).map(|view| view.id).collect();
    assert_eq!(found, (0..12).rev().map(|thousand| format!("j{}", thousand * 1_000 + 42)).collect::<Vec<_>>());
}

#[test]
fn the_newest_jobs_need_no_seek_for_each_job_or_empty_lane() {
    let mut partition = Partition::default();
    let positions = schedule_jobs(&mut partition, 0..2_000);
    partition.one(10, run(LANE, &positions));
    raise_floor(&mut partition);
    for number in 0..50 {
        let settings = Some(default_topic_settings());
        let idle = SetTopic { namespace: NAMESPACE.into(), topic: format!("idle{number}"), version: 1, settings };
        partition.one(20, CommandKind::SetTopic(idle));
    }
    let store = SeekCounter { store: &partition.store, seeks: Cell::new(0) };
    let query = ListQuery { labels: Vec::new(), limit: 100, ..search(0) };
    let items = read::list_by_time(&store, &query, None, 500).unwrap().items;
    let labels = items.into_iter().map(|view| view.history.unwrap().kept_content.unwrap().labels);
    assert_eq!(Vec::from_iter(labels), Vec::from_iter((900..1_000).rev().map(customer)));
    assert!(store.seeks.get() < 25, "{} seeks", store.seeks.get());

    store.seeks.set(0);
    assert_eq!(read::list_by_time(&store, &search(7), None, 500).unwrap().items.len(), 2);
    assert!(store.seeks.get() < 50, "{} seeks in a search", store.seeks.get());
}

/// Fails if a block spans an earlier one.
#[test]
fn slow_jobs_around_removed_rows_keep_their_history() {
    let mut partition = Partition::default();
    let positions = schedule_jobs(&mut partition, 0..100);
    partition.one(10, run(LANE, &positions[1..99]));
    clear_completed(&mut partition);
    partition.one(20, run(LANE, &[positions[0], positions[99]]));
    raise_floor(&mut partition);
    for number in 0..100 {
        assert_eq!(history(&partition, &format!("j{number}")).kept_content.unwrap().labels, customer(number));
    }
    verify::check_rows(&partition.store, &mut |problem| panic!("{problem:?}")).unwrap();
    children_match(&partition.store).unwrap();

    for table in [keys::HISTORY_BLOCK, keys::HISTORY_BLOCK_EXPIRY] {
        let mut damaged = partition.store.clone();
        damaged.retain(|key, _| key[0] != table);
        assert_eq!(verify::check_rows(&damaged, &mut drop).unwrap().problem_count, 3);
    }
}

#[test]
fn blocks_expire_behind_a_job_that_never_ends() {
    let mut partition = Partition::default();
    let positions = schedule_jobs(&mut partition, 0..100);
    partition.one(10, run(LANE, &positions[1..]));
    clear_completed(&mut partition);
    partition.at(WEEK_MS, Vec::new());
    assert_eq!(block_rows(&partition), 2);
    partition.at(WEEK_MS + 60_000, Vec::new());
    assert_eq!(block_rows(&partition), 0);
}

#[test]
fn failures_are_bounded_and_survive_requeues() {
    let mut partition = Partition::default();
    partition.one(10, job("a", 1));
    for _ in 0..12 {
        let generation = partition.get("a").unwrap().generation;
        let fail = Fail { delivery: report("a", generation, 1), error: "종".repeat(1_025) };
        let requeue = Requeue { namespace: NAMESPACE.into(), id: "a".into(), ..Requeue::default() };
        partition.at(10, vec![CommandKind::Fail(fail), CommandKind::Requeue(requeue)]);
    }
    let generation = partition.get("a").unwrap().generation;
    let snooze = Retry { delivery: report("a", generation, 1), snooze: true, ..Retry::default() };
    partition.at(10, vec![CommandKind::Retry(snooze), complete("a", generation, 1)]);
    let failures = history(&partition, "a").failures;
    assert_eq!(failures.iter().map(|failure| failure.number).collect::<Vec<_>>(), [1, 4, 5, 6, 7, 8, 9, 10, 11, 12]);
    assert_eq!(failures[0].error, "종".repeat(1_024));
}

#[test]
fn a_failure_keeps_its_whole_error_unless_level_6_listed_it() {
    let error = format!("{} caused by: timeout", "종".repeat(1_000));
    // At level 5 a failure is not listed. The requeue lists it.
    for (fail_level, requeue_level, kept) in
        [(5, 6, &error[..1_023]), (6, 7, &error[..1_023]), (5, 7, &error[..]), (7, 7, &error[..])]
    {
        let mut partition = Partition::default();
        partition.apply_bytes(1, entry_at_level(fail_level, 10, vec![job("a", 1)])).unwrap();
        let fail = Fail { delivery: report("a", partition.get("a").unwrap().generation, 1), error: error.clone() };
        partition.apply_bytes(2, entry_at_level(fail_level, 10, vec![CommandKind::Fail(fail)])).unwrap();
        let requeue = Requeue { namespace: NAMESPACE.into(), id: "a".into(), ..Requeue::default() };
        partition.apply_bytes(3, entry_at_level(requeue_level, 10, vec![CommandKind::Requeue(requeue)])).unwrap();
        assert_eq!(history(&partition, "a").failures[0].error, kept, "levels {fail_level} and {requeue_level}");
    }
}

#[test]
fn a_cancel_reads_only_a_row_that_has_something_to_keep() {
    let seeks_of_cancel = |created: CommandKind| {
        let mut partition = Partition::default();
        partition.one(1, created);
        let store = SeekCounter { store: &partition.store, seeks: Cell::new(0) };
        partition.machine.apply(2, entry(2, vec![cancel("a")]), &mut Overlay::new(&store)).unwrap();
        store.seeks.get()
    };
    assert_eq!(seeks_of_cancel(CommandKind::Schedule(schedule("a", 10))) + 1, seeks_of_cancel(job("a", 1)));
}

#[test]
fn a_job_that_began_without_labels_keeps_later_labels_and_failures() {
    let mut partition = Partition::default();
    let ids = ["replaced", "retried", "requeued"];
    partition.at(1, ids.map(|id| CommandKind::Schedule(schedule(id, 10))).into());
    let replacement = Schedule {
        labels: customer(1),
        if_exists: IfExists::Replace.into(),
        fingerprint: 77,
        ..schedule("replaced", 10)
    };
    partition.at(2, vec![CommandKind::Schedule(replacement), cancel("replaced")]);
    assert_eq!(history(&partition, "replaced").kept_content.unwrap().labels, customer(1));

    let generation = partition.get("retried").unwrap().generation;
    partition.at(10, vec![retry("retried", generation, 1), complete("retried", generation, 2)]);
    assert_eq!(history(&partition, "retried").failures.len(), 1);

    let generation = partition.get("requeued").unwrap().generation;
    let fail = Fail { delivery: report("requeued", generation, 1), error: "rejected".into() };
    let requeue = Requeue { namespace: NAMESPACE.into(), id: "requeued".into(), ..Requeue::default() };
    partition.at(10, vec![CommandKind::Fail(fail), CommandKind::Requeue(requeue)]);
    let generation = partition.get("requeued").unwrap().generation;
    partition.one(10, complete("requeued", generation, 1));
    assert_eq!(history(&partition, "requeued").failures.len(), 1);
    let states = ids.map(|id| partition.get(id).unwrap().state);
    assert_eq!(states, [TriggerStatus::Cancelled, TriggerStatus::Completed, TriggerStatus::Completed]);
}

#[test]
fn the_triggers_of_businesses_leave_no_copy() {
    let mut partition = Partition::default();
    let settings = Some(TopicSettings { history: HistoryLevel::Full.into(), ..default_topic_settings() });
    partition.one(
        1,
        CommandKind::SetTopic(SetTopic { namespace: NAMESPACE.into(), topic: "mail".into(), version: 1, settings }),
    );
    let ids = ["bosingak.gift.{a}.1", "bosingak.gift.{a}.2", "bosingak.series.{s}.1"];
    // Like the triggers of businesses, those in a Transact are applied as general commands.
    partition.one(1, CommandKind::Transact(transact(ids.map(|id| job(id, 1)))));
    partition.at(1, vec![cancel(ids[1]), cancel(ids[2])]);
    partition.one(10, run(LANE, &[partition.get(ids[0]).unwrap().position]));
    assert_eq!(read::list_by_time(&partition.store, &search(1), None, 100).unwrap().items.len(), 1);
    raise_floor(&mut partition);
    let copies = partition.store.rows().values().filter(|value| value.windows(5).any(|part| part == b"hello"));
    assert_eq!(copies.count(), 1);
    assert_eq!(
        ids.map(|id| history(&partition, id).level),
        [HistoryLevel::None, HistoryLevel::None, HistoryLevel::Full]
    );
    assert_eq!(read::search_gaps(&partition.store, &search(1)).unwrap().len(), 1);
    let other_key = ListQuery { labels: vec![Label { key: "series".into(), value: "s".into() }], ..search(1) };
    assert_eq!(read::search_gaps(&partition.store, &other_key).unwrap(), []);
}

#[test]
fn jobs_that_ended_before_the_upgrade_are_a_gap_for_their_retention() {
    let mut partition = Partition::default();
    partition.apply_bytes(1, entry_at_level(5, 1, vec![job("old", 1), job("new", 1), cancel("old")])).unwrap();
    let gap =
        |end: Option<u64>| vec![SearchGap { topic: "mail".into(), ended_before: end.map(Timestamp::from_millis) }];
    assert_eq!(read::search_gaps(&partition.store, &search(1)).unwrap(), gap(None));
    partition.at(2, Vec::new());
    partition.one(5, cancel("new"));
    assert_eq!(["old", "new"].map(|id| history(&partition, id).level), [HistoryLevel::None, HistoryLevel::Labels]);
    assert_eq!(read::search_gaps(&partition.store, &search(1)).unwrap(), gap(Some(3)));
    partition.at(WEEK_MS + 2, Vec::new());
    assert_eq!(read::search_gaps(&partition.store, &search(1)).unwrap(), []);
}

/// Completes a job under the default retention of a week, and then gives its topic each of these settings in turn. The
/// job's row is deleted while the topic keeps no history.
fn job_that_lost_its_history(changes: &[(HistoryLevel, u64)]) -> Partition {
    let mut partition = Partition::default();
    let positions = schedule_jobs(&mut partition, 1..2);
    partition.one(10, run(LANE, &positions));
    for (version, &(level, retention_ms)) in (1..).zip(changes) {
        let settings = Some(TopicSettings { history: level.into(), retention_ms, ..default_topic_settings() });
        let change = SetTopic { namespace: NAMESPACE.into(), topic: "mail".into(), version, settings };
        assert_eq!(partition.one(20, CommandKind::SetTopic(change)), Reply::Done);
        if level == HistoryLevel::None {
            raise_floor(&mut partition);
        }
    }
    partition
}

#[test]
fn a_gap_lasts_for_the_retention_that_its_jobs_ended_with() {
    use HistoryLevel::{Labels, None};
    let shortened_with_history_off = [(None, 1_000), (Labels, 1_000)];
    let shortened_before = [(Labels, 2_000), (Labels, 1_000), (None, 1_000), (Labels, 1_000)];
    let shortened_after = [(None, WEEK_MS), (Labels, 1_000)];
    for changes in [&shortened_with_history_off[..], &shortened_before, &shortened_after] {
        let mut partition = job_that_lost_its_history(changes);
        let gap = SearchGap { topic: "mail".into(), ended_before: Some(Timestamp::from_millis(21)) };

        partition.at(WEEK_MS, Vec::new());
        assert_eq!(history(&partition, "j1").level, None, "{changes:?}");
        assert_eq!(read::search_gaps(&partition.store, &search(1)).unwrap(), [gap], "{changes:?}");

        partition.at(WEEK_MS + 20, vec![job("later", 1), cancel("later")]);
        assert_eq!(read::search_gaps(&partition.store, &search(1)).unwrap(), [], "{changes:?}");
    }
}

#[test]
fn a_removal_covers_fewer_large_rows() {
    let mut partition = Partition::default();
    let large = |number| Schedule { payload: vec![b'x'; 64_000].into(), ..schedule(&format!("j{number}"), 10) };
    partition.at(1, (0..200).map(large).map(CommandKind::Schedule).collect());
    let lane = LaneId::new(TopicId(0), Class::Normal);
    let all = Position::MIN..=Position::last_possible_at(Timestamp::from_millis(10));
    let found = read::last_position_and_weight(&partition.store, lane, all, 4_096).unwrap();
    assert_eq!(found, Some((partition.get("j127").unwrap().position, 4_096)));
}

#[test]
fn a_failure_from_before_the_upgrade_is_kept() {
    let mut partition = Partition::default();
    let ids = ["completes", "fails-again", "requeued"];
    partition.apply_bytes(1, entry_at_level(5, 10, ids.map(|id| job(id, 1)).into())).unwrap();
    let [first, second, third] = ids.map(|id| partition.get(id).unwrap().generation);
    let fail = CommandKind::Fail(Fail { delivery: report(ids[2], third, 1), error: "no".into() });
    partition
        .apply_bytes(2, entry_at_level(5, 10, vec![retry(ids[0], first, 1), retry(ids[1], second, 1), fail]))
        .unwrap();
    let requeue = Requeue { namespace: NAMESPACE.into(), id: ids[2].into(), ..Requeue::default() };
    partition.at(5_000, vec![complete(ids[0], first, 2), retry(ids[1], second, 2), CommandKind::Requeue(requeue)]);
    assert_eq!(ids.map(|id| history(&partition, id).failures.len()), [1, 2, 1]);
}

/// Ends three jobs: by a run with one unknown time, and by a failure, a requeue and a success of its own.
fn timed_jobs(level: u32) -> Partition {
    let mut partition = Partition::default();
    let mut apply = |time, commands| {
        let index = partition.machine.applied_index() + 1;
        partition.apply_bytes(index, entry_at_level(level, time, commands)).unwrap().replies
    };
    let scheduled = apply(10, (0..4).map(|number| job(&format!("j{number}"), number)).collect());
    let generations: Vec<_> = scheduled.iter().map(|reply| receipt(reply).generation).collect();
    let successes = [None, Some(15), None].map(|time| time.map(Timestamp::from_millis));
    let successes = successes.into_iter().zip(&generations).map(|(delivered_at, generation)| run_codec::Success {
        position: at(10, *generation),
        executor: "e1".into(),
        token_counter: 1,
        delivered_at,
    });
    let run = run_codec::encode(LaneId::from_number(LANE).unwrap(), 1, 1, successes.collect::<Vec<_>>().iter());
    let delivery = |generation, time| {
        report("j3", generation, 1).map(|delivery| DeliveryRef { delivered_ms: Some(time), ..delivery })
    };
    let failure = Fail { delivery: delivery(generations[3], 12), error: "no".into() };
    apply(20, vec![CommandKind::CompleteRun(run), CommandKind::Fail(failure)]);
    let requeue = Requeue { namespace: NAMESPACE.into(), id: "j3".into(), ..Requeue::default() };
    let requeued = receipt(&apply(30, vec![CommandKind::Requeue(requeue)])[0]).generation;
    apply(40, vec![CommandKind::Complete(Complete { delivery: delivery(requeued, 33), ..Complete::default() })]);
    partition
}

#[test]
fn the_times_of_attempts_are_kept_from_level_7() {
    for (level, deliveries, failure) in
        [(7, [None, Some(15), None, Some(33)], (Some(12), Some(30))), (6, [None; 4], (None, None))]
    {
        let partition = timed_jobs(level);
        let receipts = ["j0", "j1", "j2", "j3"].map(|id| partition.get(id).unwrap().receipt);
        assert!(receipts.iter().all(|receipt| receipt.outcome == TriggerStatus::Completed));
        assert_eq!(receipts.map(|receipt| receipt.delivered_at.map(Timestamp::as_millis)), deliveries);
        let kept = history(&partition, "j3").failures.remove(0);
        assert_eq!((kept.delivered_ms, kept.requeued_ms), failure);
        children_match(&partition.store).unwrap();
    }
}

#[test]
fn a_drop_or_an_abort_is_not_the_outcome_of_an_attempt() {
    let mut partition = Partition::default();
    let positions = schedule_jobs(&mut partition, 0..2);
    let delivery = |id, position: Position| {
        report(id, position.generation, 1).map(|delivery| DeliveryRef { delivered_ms: Some(12), ..delivery })
    };
    let fail = CommandKind::Fail(Fail { delivery: delivery("j0", positions[0]), error: "no".into() });
    let retry = CommandKind::Retry(Retry { delivery: delivery("j1", positions[1]), ..Retry::default() });
    assert!(partition.at(20, vec![fail, retry]).iter().all(|reply| receipt(reply).delivered_at.is_some()));
    let drop = CommandKind::Drop(Drop { namespace: NAMESPACE.into(), id: "j0".into(), ..Drop::default() });
    let abort = CommandKind::Abort(Abort { namespace: NAMESPACE.into(), id: "j1".into(), ..Abort::default() });
    partition.at(30, vec![drop, abort]);
    assert_eq!(["j0", "j1"].map(|id| partition.get(id).unwrap().receipt.delivered_at), [None; 2]);
}

#[test]
fn a_label_is_compared_in_encoded_rows_in_every_list() {
    let mut partition = Partition::default();
    schedule_jobs(&mut partition, 0..1_000);
    let rows_read = |query: ListQuery| {
        let page = read::list_by_time(&partition.store, &query, None, usize::MAX).unwrap();
        assert_eq!(page.items.len(), 1);
        page.rows_read
    };
    let not_ended = vec![TriggerStatus::Scheduled, TriggerStatus::Fired];
    for history in [HistoryUse::Ignored, HistoryUse::Returned] {
        let read = rows_read(ListQuery { states: not_ended.clone(), history, ..search(42) });
        assert!(read < 100, "{read} rows were decoded");
    }
}

#[test]
fn a_list_of_pending_triggers_by_label_has_bounded_pages() {
    let mut partition = Partition::default();
    schedule_jobs(&mut partition, 0..4_000);
    let query = ListQuery { history: HistoryUse::Ignored, ..search(42) };
    let mut pages = vec![read::list_by_time(&partition.store, &query, None, 1).unwrap()];
    while let Some(after) = pages.last().unwrap().next {
        pages.push(read::list_by_time(&partition.store, &query, Some(after), 1).unwrap());
    }
    let ids: Vec<_> = pages.iter().flat_map(|page| &page.items).map(|view| view.id.as_str()).collect();
    assert_eq!(ids, ["j3042", "j2042", "j1042", "j42"]);
    assert!(pages.len() > 1);
}
