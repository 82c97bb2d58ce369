//! Bulk changes of dead letters, and the total of every bulk change.

use std::ops::Range;
use std::time::Duration;

use node::replica::disk::{DataKind, NamespaceBytes};
use proto::series::v1 as series;
use proto::series::v1::series_service_client::SeriesServiceClient;
use proto::v1::bulk_service_client::BulkServiceClient;
use proto::v1::delivery_outcome::Outcome;
use proto::v1::{self, BulkAction};
use serde_json::{Value, json};

use crate::links::{batch, request, schedule_all};
use crate::support::{HOUR, One, after, outcome, poll_request, reason, seconds, until, within};
use crate::world::{NOON_BEFORE, World, reservation};

const TOPIC: &str = "mail";
const MIB: u64 = 1 << 20;

/// Starts a node with a virtual clock, and pauses the topic.
async fn start() -> World {
    let world = World::without_executors(|_| {}).await;
    pause(&world.one, TOPIC).await;
    world
}

async fn pause(one: &One, topic: &str) {
    let request = v1::PauseDeliveryRequest { name: topic.into(), ..Default::default() };
    one.topics().pause_delivery(request).await.unwrap();
}

/// Schedules triggers with the label `half=0` or `half=1`.
async fn schedule(one: &One, numbers: Range<u64>, delay: Duration) {
    let item = |number: u64| v1::ScheduleRequest {
        labels: [("half".to_owned(), (number % 2).to_string())].into(),
        ..after(&format!("t{number}"), TOPIC, delay)
    };
    let items: Vec<_> = numbers.map(item).collect();
    for items in items.chunks(1_000) {
        one.scheduler().batch_schedule(v1::BatchScheduleRequest { items: items.to_vec() }).await.unwrap();
    }
}

async fn make_dead_letters(one: &One, numbers: Range<u64>) {
    schedule(one, numbers, Duration::ZERO).await;
    Bulk::preview(one, BulkAction::Skip, of_topic(TOPIC)).await.apply().await;
}

async fn dead_letters(one: &One) -> Vec<String> {
    let mut ids: Vec<String> =
        super::single_node::dead_letters(one).await.into_iter().map(|trigger| trigger.id).collect();
    ids.sort();
    ids
}

async fn put_hourly_series(one: &One) -> Result<(), tonic::Status> {
    let hourly = series::Series {
        id: "hourly".into(),
        rule: Some(series::series::Rule::Cron("@every 1h".into())),
        trigger: Some(series::Template { topic: TOPIC.into(), ..Default::default() }),
        ..Default::default()
    };
    let put = series::PutSeriesRequest { series: Some(hourly), ..Default::default() };
    SeriesServiceClient::new(one.channel.clone()).put_series(put).await.map(drop)
}

fn of_topic(topic: &str) -> v1::TriggerFilter {
    v1::TriggerFilter { topic: topic.into(), ..Default::default() }
}

fn even_half() -> v1::TriggerFilter {
    v1::TriggerFilter { labels: [("half".to_owned(), "0".to_owned())].into(), ..of_topic(TOPIC) }
}

/// A change that has been previewed.
struct Bulk {
    client: BulkServiceClient<tonic::transport::Channel>,
    request: v1::ApplyBulkRequest,
    counted: u64,
    kept: u64,
    left_pending: u64,
    past_deadline: u64,
    running: u64,
    /// The count, and whether there may be more.
    dependents: (u64, bool),
}

impl Bulk {
    async fn preview(one: &One, action: BulkAction, filter: v1::TriggerFilter) -> Bulk {
        Bulk::preview_shift(one, action, false, filter).await
    }

    async fn preview_shift(one: &One, action: BulkAction, earlier: bool, filter: v1::TriggerFilter) -> Bulk {
        let mut client = BulkServiceClient::new(one.channel.clone());
        let by = (action == BulkAction::Shift).then_some(prost_types::Duration { seconds: 60, nanos: 0 });
        let change = Some(v1::BulkChange { action: action.into(), filter: Some(filter), by, earlier });
        let mut request = v1::PreviewBulkRequest { change: change.clone(), ..Default::default() };
        let (mut counted, mut kept) = (0, 0);
        let mut left_pending = 0;
        let mut past_deadline = 0;
        let mut running = 0;
        let mut dependents = (0, false);
        loop {
            let page = client.preview_bulk(request.clone()).await.unwrap().into_inner();
            counted += page.topics.values().sum::<u64>();
            kept += page.kept;
            left_pending += page.left_pending;
            past_deadline += page.past_deadline;
            running += page.running;
            dependents = (dependents.0 + page.dependents, dependents.1 || page.has_more_dependents);
            if page.next_page_token.is_empty() {
                let request = v1::ApplyBulkRequest { change, token: page.token, ..Default::default() };
                return Bulk { client, request, counted, kept, left_pending, past_deadline, running, dependents };
            }
            request.page_token = page.next_page_token;
        }
    }

    /// Applies pages until one has changed triggers. A forwarded call returns after one page.
    async fn apply_first_changes(&mut self) {
        loop {
            let mut request = tonic::Request::new(self.request.clone());
            request.metadata_mut().insert("bosingak-forwarded", "1".parse().unwrap());
            let page = self.client.apply_bulk(request).await.unwrap().into_inner();
            self.request.page_token = page.next_page_token;
            if page.changed > 0 || self.request.page_token.is_empty() {
                return;
            }
        }
    }

    /// Returns the sum of `changed` and the total.
    async fn apply(&mut self) -> (u64, Option<u64>) {
        let (mut request, mut changed) = (self.request.clone(), 0);
        loop {
            let page = self.client.apply_bulk(request.clone()).await.unwrap().into_inner();
            changed += page.changed;
            if page.next_page_token.is_empty() {
                return (changed, page.changed_total);
            }
            assert_eq!(page.changed_total, None);
            request.page_token = page.next_page_token;
        }
    }
}

fn random_32_kib() -> bytes::Bytes {
    let mut bytes = vec![0_u8; 32 << 10];
    rand::fill(&mut bytes[..]);
    bytes.into()
}

/// Restarts a node of one partition with a full disk. It then has only its files to go by, as after an upgrade.
async fn restart_with_full_disk(one: One) -> World {
    one.server.node().raft().groups()[0].store_if_open().unwrap().flush().unwrap();
    let full = World::open(one.stop().await, NOON_BEFORE, |config| {
        (config.partition_count, config.free_space_min_bytes) = (1, u64::MAX);
    });
    full.await
}

async fn until_stored(one: &One, condition: impl Fn(&NamespaceBytes) -> bool) -> NamespaceBytes {
    let stored = || one.server.node().disk().stored_bytes().by_namespace.get("default").cloned();
    until(async || stored().filter(&condition)).await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_full_disk_accepts_removals_and_frees_their_space() {
    let one = World::without_executors(|config| config.partition_count = 1).await.one;
    pause(&one, TOPIC).await;
    // 4 MiB in each topic, which do not compress.
    for (topic, delay) in [(TOPIC, Duration::ZERO), ("later", HOUR)] {
        for number in 0..128 {
            let labels = [("half".to_owned(), (number % 2).to_string())].into();
            let request = after(&format!("{topic}-{number}"), topic, delay);
            one.scheduler()
                .schedule(v1::ScheduleRequest { payload: random_32_kib(), labels, ..request })
                .await
                .unwrap();
        }
    }
    Bulk::preview(&one, BulkAction::Skip, of_topic(TOPIC)).await.apply().await;
    put_hourly_series(&one).await.unwrap();

    let one = &restart_with_full_disk(one).await.one;
    let before = until_stored(one, |_| true).await;
    for kind in [DataKind::DeadLetters, DataKind::Scheduled] {
        assert!((2 * MIB..8 * MIB).contains(&before.of_kind(kind)), "{before:?}");
    }
    assert_eq!(reason(one.scheduler().schedule(after("more", TOPIC, HOUR)).await).1, "DISK_LOW");
    assert_eq!(reason(put_hourly_series(one).await).1, "DISK_LOW");

    let delete = series::DeleteSeriesRequest { id: "hourly".into(), ..Default::default() };
    SeriesServiceClient::new(one.channel.clone()).delete_series(delete).await.unwrap();
    one.scheduler().cancel(v1::CancelRequest { id: "later-1".into(), ..Default::default() }).await.unwrap();
    assert_eq!(Bulk::preview(one, BulkAction::Drop, of_topic(TOPIC)).await.apply().await.0, 128);
    let half = v1::TriggerFilter { topic: "later".into(), ..even_half() };
    assert_eq!(Bulk::preview(one, BulkAction::Cancel, half).await.apply().await.0, 64);
    until_stored(one, |now| now.of_kind(DataKind::DeadLetters) < MIB && now.of_kind(DataKind::Scheduled) < 3 * MIB)
        .await;
    assert_eq!(one.get("later-3").await.payload.len(), 32 << 10);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_full_disk_frees_aborted_retries_and_expired_outputs() {
    let world = World::without_executors(|config| config.partition_count = 1).await;
    let one = world.one;
    let limits = Some(v1::TopicLimits { retention: Some(seconds(600)), ..Default::default() });
    let update = v1::UpdateTopicRequest { name: TOPIC.into(), limits, ..Default::default() };
    one.topics().update_topic(update).await.unwrap();
    one.scheduler().schedule(after("later", TOPIC, 2 * HOUR)).await.unwrap();
    // 6 MiB wait for a retry, and 3 MiB are outputs.
    let failure = v1::Failure { error: "broken".into(), retry_after: Some(seconds(3_600)), ..Default::default() };
    for batch in 0..9 {
        let is_failing = batch < 6;
        let item = |number| v1::ScheduleRequest {
            payload: if is_failing { random_32_kib() } else { bytes::Bytes::new() },
            ..after(&format!("t{batch}-{number}"), TOPIC, Duration::ZERO)
        };
        one.scheduler().batch_schedule(v1::BatchScheduleRequest { items: (0..32).map(item).collect() }).await.unwrap();
        let result = || match is_failing {
            true => Outcome::Retry(failure.clone()),
            false => Outcome::Success(v1::Success { output: random_32_kib(), ..Default::default() }),
        };
        let mut outcomes = Vec::new();
        while outcomes.len() < 32 {
            let polled = one.executor().poll(poll_request("worker", TOPIC, 32, 10)).await.unwrap().into_inner();
            outcomes.extend(polled.deliveries.iter().map(|delivery| outcome(delivery, result())));
        }
        let complete = v1::CompleteRequest { executor: "worker".into(), outcomes, ..Default::default() };
        one.executor().complete(complete).await.unwrap();
    }

    let full = restart_with_full_disk(one).await;
    let one = &full.one;
    let largest = until_stored(one, |now| now.of_kind(DataKind::Due) < MIB).await.largest_kind().unwrap();
    assert_eq!((largest.kind(), largest.topic.as_str()), (DataKind::Retrying, TOPIC));
    let due_to = Some(prost_types::Timestamp { seconds: full.advance(1).await, nanos: 0 });
    let due = v1::TriggerFilter { due_to, ..of_topic(TOPIC) };
    assert_eq!(Bulk::preview(one, BulkAction::Abort, due).await.apply().await.0, 192);
    let left = until_stored(one, |now| now.of_kind(DataKind::Retrying) < MIB).await;
    assert_eq!(left.largest_kind().unwrap().kind(), DataKind::Ended);

    full.advance(700).await;
    until_stored(one, |now| now.total < MIB).await;
    assert_eq!(one.get("later").await.state(), v1::TriggerState::Scheduled);
}

#[tokio::test(flavor = "multi_thread")]
async fn only_previewed_dead_letters_are_requeued_and_only_once() {
    let one = &start().await.one;
    make_dead_letters(one, 0..4).await;
    schedule(one, 4..6, Duration::ZERO).await;
    let mut requeue = Bulk::preview(one, BulkAction::Requeue, even_half()).await;
    assert_eq!(requeue.counted, 2);
    // t4 was scheduled before the preview, but becomes a dead letter after it.
    make_dead_letters(one, 6..7).await;
    assert_eq!(requeue.apply().await, (2, Some(2)));
    assert_eq!(dead_letters(one).await, ["t1", "t3", "t4", "t5", "t6"]);

    // The requeued triggers become dead letters again.
    make_dead_letters(one, 0..0).await;
    assert_eq!(requeue.apply().await, (0, Some(2)));
    assert_eq!(dead_letters(one).await.len(), 7);
}

/// Reports this outcome for the next `count` deliveries. Returns their ids, sorted.
async fn report(one: &One, count: usize, result: Outcome) -> Vec<String> {
    let mut outcomes = Vec::new();
    while outcomes.len() < count {
        let polled = within(one.executor().poll(poll_request("worker", TOPIC, 32, 10))).await.unwrap().into_inner();
        outcomes.extend(polled.deliveries.iter().map(|delivery| outcome(delivery, result.clone())));
    }
    let mut ids: Vec<String> = outcomes.iter().map(|outcome| outcome.id.clone()).collect();
    ids.sort();
    let complete = v1::CompleteRequest { executor: "worker".into(), outcomes, ..Default::default() };
    one.executor().complete(complete).await.unwrap();
    ids
}

#[tokio::test(flavor = "multi_thread")]
async fn retry_now_ends_the_previewed_backoffs_once_and_no_snooze() {
    let world = World::without_executors(|_| {}).await;
    let one = &world.one;
    let failure = v1::Failure { error: "down".into(), retry_after: Some(seconds(3_600)), ..Default::default() };
    schedule(one, 0..4, Duration::ZERO).await;
    report(one, 4, Outcome::Retry(failure.clone())).await;
    schedule(one, 4..5, Duration::ZERO).await;
    report(one, 1, Outcome::Snooze(v1::Snooze { after: Some(seconds(3_600)), ..Default::default() })).await;
    schedule(one, 6..7, HOUR).await;

    let mut retry_now = Bulk::preview(one, BulkAction::RetryNow, even_half()).await;
    assert_eq!((retry_now.counted, retry_now.kept, retry_now.left_pending), (2, 0, 0));
    assert_eq!(retry_now.apply().await, (2, Some(2)));
    assert_eq!(report(one, 2, Outcome::Retry(failure)).await, ["t0", "t2"]);
    assert_eq!(retry_now.apply().await.0, 0, "they have failed again since the preview");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_requeue_leaves_out_the_dead_letters_that_are_past_their_deadlines() {
    let world = start().await;
    let one = &world.one;
    let job = |(id, lateness_s): (&str, i64)| v1::ScheduleRequest {
        late: Some(v1::LatePolicy { skip_when_later_than: Some(seconds(lateness_s)) }),
        ..after(id, TOPIC, Duration::ZERO)
    };
    let items = [("before-preview", 10), ("before-apply", 30), ("in-time", 50)].map(job).into();
    one.scheduler().batch_schedule(v1::BatchScheduleRequest { items }).await.unwrap();
    make_dead_letters(one, 0..1).await;

    world.advance(20).await;
    let mut requeue = Bulk::preview(one, BulkAction::Requeue, of_topic(TOPIC)).await;
    assert_eq!((requeue.counted, requeue.past_deadline), (3, 1));
    world.advance(20).await;
    assert_eq!(requeue.apply().await, (2, Some(2)));
    assert_eq!(dead_letters(one).await, ["before-apply", "before-preview"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_preview_counts_debounced_triggers_and_series_separately() {
    let one = &start().await.one;
    let quiet = Some(prost_types::Duration { seconds: 600, nanos: 0 });
    let call = v1::DebounceRequest { id: "page".into(), topic: TOPIC.into(), quiet, ..Default::default() };
    one.scheduler().debounce(call).await.unwrap();
    put_hourly_series(one).await.unwrap();

    let at = |seconds| Some(prost_types::Timestamp { seconds, nanos: 0 });
    let all = v1::TriggerFilter { due_from: at(1), ..Default::default() };
    let change = Some(v1::BulkChange { action: BulkAction::Cancel.into(), filter: Some(all), ..Default::default() });
    let request = v1::PreviewBulkRequest { change, ..Default::default() };
    let preview = BulkServiceClient::new(one.channel.clone()).preview_bulk(request).await.unwrap().into_inner();
    assert_eq!((preview.topics.len(), preview.kept, preview.kept_debounced, preview.kept_series), (0, 2, 1, 1));

    // An empty or reversed period lists nothing, but is a mistake in a bulk change.
    let due_from = at(4_000_000_000);
    for due_to in [due_from, at(4)] {
        let filter = Some(v1::TriggerFilter { due_from, due_to, ..Default::default() });
        let request = v1::ListRequest { filter: filter.clone(), with_total: true, ..Default::default() };
        let listed = one.scheduler().list(request).await.unwrap().into_inner();
        assert_eq!((listed.triggers.len(), listed.total.unwrap().count), (0, 0));
        let change = Some(v1::BulkChange { action: BulkAction::Cancel.into(), filter, ..Default::default() });
        let request = v1::PreviewBulkRequest { change, ..Default::default() };
        let error = BulkServiceClient::new(one.channel.clone()).preview_bulk(request).await.unwrap_err();
        assert!(error.message().contains("filter.due_to"), "{error}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn dropped_dead_letters_are_not_counted_again() {
    let one = &start().await.one;
    make_dead_letters(one, 0..4).await;
    assert_eq!(Bulk::preview(one, BulkAction::Drop, even_half()).await.apply().await, (2, Some(2)));
    assert_eq!(dead_letters(one).await, ["t1", "t3"]);
    for action in [BulkAction::Drop, BulkAction::Requeue] {
        assert_eq!(Bulk::preview(one, action, of_topic(TOPIC)).await.counted, 2);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_failed_gift_is_not_sent_again_and_its_dead_letter_can_be_dropped() {
    let world = World::start().await;
    world.gifts().reserve(reservation("g")).await.unwrap();
    pause(&world.one, "gift.send").await;
    world.until_midnight_less(-5).await;
    Bulk::preview(&world.one, BulkAction::Skip, of_topic("gift.send")).await.apply().await;
    for (action, changed) in [(BulkAction::Requeue, 0), (BulkAction::Drop, 1)] {
        let mut bulk = Bulk::preview(&world.one, action, of_topic("gift.send")).await;
        assert_eq!((bulk.counted, bulk.kept), (changed, 1 - changed));
        assert_eq!(bulk.apply().await, (changed, Some(changed)));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_total_includes_half_applied_pages_and_lost_responses() {
    // More than one page in each partition.
    const COUNT: u64 = 1_200;
    for action in [BulkAction::Cancel, BulkAction::Shift, BulkAction::Skip, BulkAction::Requeue, BulkAction::Drop] {
        let one = &start().await.one;
        match action {
            BulkAction::Requeue | BulkAction::Drop => make_dead_letters(one, 0..COUNT).await,
            BulkAction::Skip => schedule(one, 0..COUNT, Duration::ZERO).await,
            _ => schedule(one, 0..COUNT, HOUR).await,
        }
        let mut bulk = Bulk::preview(one, action, of_topic(TOPIC)).await;
        // This has the same effect as an earlier attempt that applied half of every page.
        Bulk::preview(one, action, even_half()).await.apply().await;
        assert_eq!(bulk.apply().await, (COUNT / 2, Some(COUNT)), "{action:?}");
        // A retry after the response was lost.
        assert_eq!(bulk.apply().await, (0, Some(COUNT)), "{action:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_total_excludes_triggers_that_another_action_has_changed() {
    for (action, other) in [
        (BulkAction::Cancel, BulkAction::Shift),
        (BulkAction::Shift, BulkAction::Cancel),
        (BulkAction::Requeue, BulkAction::Drop),
        (BulkAction::Drop, BulkAction::Requeue),
    ] {
        let one = &start().await.one;
        match action {
            BulkAction::Requeue | BulkAction::Drop => make_dead_letters(one, 0..10).await,
            _ => schedule(one, 0..10, HOUR).await,
        }
        let mut bulk = Bulk::preview(one, action, of_topic(TOPIC)).await;
        Bulk::preview(one, other, even_half()).await.apply().await;
        schedule(one, 10..20, HOUR).await;
        assert_eq!(bulk.apply().await, (5, Some(5)), "{action:?}");
        assert_eq!(bulk.apply().await, (0, Some(5)), "{action:?}");
    }
}

/// Returns a request for a trigger of the paused topic, with the concurrency key of its tag.
fn keyed(tag: &str, number: u64, after_s: u64) -> Value {
    let (id, when) = (format!("{{{tag}}}{number}"), json!({ "after": format!("{after_s}s") }));
    json!({ "id": id, "topic": TOPIC, "when": when, "concurrency": { "key": tag } })
}

fn of_key(key: &str) -> v1::TriggerFilter {
    v1::TriggerFilter { labels: [("concurrency-key".to_owned(), key.to_owned())].into(), ..Default::default() }
}

#[tokio::test(flavor = "multi_thread")]
async fn linked_triggers_are_changed_exactly_once() {
    let one = &start().await.one;
    // A shift of more than a page keeps the order of the key.
    let scheduled = schedule_all(&one.channel, (0..700).map(|number| keyed("k", number, 100 + number / 2))).await;
    let mut shift = Bulk::preview(one, BulkAction::Shift, of_key("k")).await;
    assert_eq!((shift.counted, shift.apply().await, shift.apply().await.0), (700, (700, Some(700)), 0));
    for number in [0, 1, 499, 500, 699] {
        let trigger = one.get(&format!("{{k}}{number}")).await;
        assert_eq!(trigger.due.unwrap().seconds, scheduled[number].due.unwrap().seconds + 60);
        assert_eq!(trigger.blocked.map(|it| it.key_holders), (number > 0).then(|| vec!["{k}0".to_owned()]));
    }

    assert_eq!(Bulk::preview(one, BulkAction::Cancel, of_key("k")).await.apply().await, (700, Some(700)));

    // So does a shift into the past, where all are due now. They have arrived in the opposite order.
    schedule_all(&one.channel, (0..3).rev().map(|number| keyed("p", number, 10 + number))).await;
    assert_eq!(Bulk::preview_shift(one, BulkAction::Shift, true, of_key("p")).await.apply().await, (3, Some(3)));
    for number in 0..2 {
        let id = format!("{{p}}{number}");
        assert_eq!(one.get("{p}2").await.blocked.expect("the last one is blocked").key_holders, [&id[..]]);
        one.scheduler().cancel(v1::CancelRequest { id, ..Default::default() }).await.unwrap();
    }

    // A skip leaves blocked triggers. The successor of the dead letter is shifted from its own due time.
    let scheduled = schedule_all(&one.channel, (0..3).map(|number| keyed("s", number, 0))).await;
    let mut skip = Bulk::preview(one, BulkAction::Skip, of_key("s")).await;
    assert_eq!((skip.counted, skip.kept, skip.apply().await), (1, 2, (1, Some(1))));
    assert_eq!(Bulk::preview(one, BulkAction::Shift, of_key("s")).await.apply().await, (2, Some(2)));
    let due = scheduled[1].due.map(|due| prost_types::Timestamp { seconds: due.seconds + 60, ..due });
    assert_eq!(one.get("{s}1").await.due, due);

    // A chain is cancelled from its end, so each trigger counts as changed.
    let link = |number: u64| {
        let [before, id] = [number, number + 1].map(|number| format!("{{s}}c{number}"));
        json!({ "id": id, "topic": "chain", "dependsOn": [before] })
    };
    schedule_all(&one.channel, [json!({ "id": "{s}c0", "topic": "chain", "when": { "after": "1h" } })]).await;
    schedule_all(&one.channel, (0..600).map(link)).await;
    let states = vec![v1::TriggerState::Scheduled.into()];
    let mut cancel =
        Bulk::preview(one, BulkAction::Cancel, v1::TriggerFilter { blocked: true, states, ..of_topic("chain") }).await;
    assert_eq!((cancel.counted, cancel.apply().await), (600, (600, Some(600))));
    assert_eq!(one.get("{s}c0").await.state(), v1::TriggerState::Scheduled);
}

/// Fails if a holder in one topic is changed before its successor in another, which would then fire.
#[tokio::test(flavor = "multi_thread")]
async fn a_bulk_change_releases_none_of_its_triggers() {
    let one = &start().await.one;
    let pair = async |tag: &str, after_s: [u64; 2]| {
        let mut second = keyed(tag, 2, after_s[1]);
        second["topic"] = "running".into();
        schedule_all(&one.channel, [keyed(tag, 1, after_s[0]), second]).await;
    };
    for (tag, action) in [("c", BulkAction::Cancel), ("l", BulkAction::Shift)] {
        pair(tag, [0, 0]).await;
        assert_eq!(Bulk::preview(one, action, of_key(tag)).await.apply().await, (2, Some(2)), "{tag}");
    }
    // Neither does a page release a dependent or a parent in a later page.
    let item = |id: &str, topic: &str, links: Value| {
        let mut item = request(links);
        (item.id, item.topic) = (format!("{{f}}{id}"), topic.into());
        item.labels.insert("flow".into(), "f".into());
        item
    };
    let after = |id: u64| json!({ "dependsOn": [format!("{{f}}{id}")], "ignoreFailedDependencies": true });
    let mut items = vec![
        item("parent", "reports", json!({ "children": {} })),
        item("child", "running", json!({ "parent": "{f}parent", "children": {} })),
        item("0", "running", json!({ "when": { "after": "1h" } })),
    ];
    items.extend((1..900).map(|id| item(&id.to_string(), "running", after(id - 1))));
    assert!(batch(&one.channel, items).await.iter().all(Result::is_ok));
    let close = v1::CloseChildrenRequest { id: "{f}parent".into(), ..Default::default() };
    one.scheduler().close_children(close).await.unwrap();
    let flow = v1::TriggerFilter { labels: [("flow".to_owned(), "f".to_owned())].into(), ..Default::default() };
    assert_eq!(Bulk::preview(one, BulkAction::Cancel, flow).await.apply().await, (902, Some(902)));
    // The clock would have moved for an unblocked trigger.
    assert_eq!(one.server.node().clock().wall_time().as_millis(), NOON_BEFORE);

    pair("e", [10, 20]).await;
    assert_eq!(Bulk::preview_shift(one, BulkAction::Shift, true, of_key("e")).await.apply().await, (2, Some(2)));
    assert_eq!(one.get("{e}2").await.blocked.unwrap().key_holders, ["{e}1"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_trigger_that_is_blocked_behind_the_cursor_is_found() {
    let one = &World::without_executors(|config| config.partition_count = 1).await.one;
    schedule(one, 0..600, HOUR).await;
    schedule_all(&one.channel, [keyed("k", 1, 7_200)]).await;
    let mut cancel = Bulk::preview(one, BulkAction::Cancel, of_topic(TOPIC)).await;
    cancel.apply_first_changes().await;
    schedule_all(&one.channel, [keyed("k", 2, 60)]).await;
    assert_eq!(cancel.apply().await, (101, Some(601)));
    let states = [one.get("{k}1").await.state(), one.get("{k}2").await.state()];
    assert_eq!(states, [v1::TriggerState::Cancelled, v1::TriggerState::Scheduled]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_trigger_that_is_unblocked_during_the_preview_is_counted_once() {
    let world = World::without_executors(|config| config.partition_count = 1).await;
    let one = &world.one;
    pause(one, TOPIC).await;
    schedule_all(&one.channel, (0..600).map(|number| keyed("k", number, 0))).await;
    let mut client = BulkServiceClient::new(one.channel.clone());
    let change =
        v1::BulkChange { action: BulkAction::Cancel.into(), filter: Some(of_topic(TOPIC)), ..Default::default() };
    let preview = v1::PreviewBulkRequest { change: Some(change), ..Default::default() };
    let mut request = tonic::Request::new(preview.clone());
    request.metadata_mut().insert("bosingak-forwarded", "1".parse().unwrap());
    let first = client.preview_bulk(request).await.unwrap().into_inner();
    world.advance(1).await;
    one.scheduler().cancel(v1::CancelRequest { id: "{k}0".into(), ..Default::default() }).await.unwrap();
    let rest = v1::PreviewBulkRequest { page_token: first.next_page_token, ..preview };
    let rest = client.preview_bulk(rest).await.unwrap().into_inner();
    assert_eq!((first.topics[TOPIC], rest.topics[TOPIC]), (500, 99));
}

#[tokio::test(flavor = "multi_thread")]
async fn an_abort_stops_the_work_that_a_cancellation_leaves() {
    let one = &World::without_executors(|_| {}).await.one;
    schedule(one, 0..4, Duration::ZERO).await;
    schedule(one, 4..6, HOUR).await;
    schedule_all(&one.channel, (0..3).map(|number| keyed("k", number, 0))).await;
    let cancel = Bulk::preview(one, BulkAction::Cancel, of_topic(TOPIC)).await;
    assert_eq!((cancel.counted, cancel.left_pending), (4, 5));
    let mut abort = Bulk::preview(one, BulkAction::Abort, of_topic(TOPIC)).await;
    assert_eq!((abort.counted, abort.left_pending), (9, 0));
    schedule(one, 6..7, Duration::ZERO).await;
    assert_eq!([abort.apply().await, abort.apply().await], [(9, Some(9)), (0, Some(9))]);
    use v1::TriggerState::{Aborted, Cancelled, Fired};
    for (id, state) in [("t0", Aborted), ("t4", Cancelled), ("t6", Fired), ("{k}0", Aborted), ("{k}1", Cancelled)] {
        assert_eq!(one.get(id).await.state(), state, "{id}");
    }
    assert_eq!(one.get("t0").await.receipt.unwrap().execution(), v1::Execution::NeverDelivered);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_preview_of_an_abort_counts_running_jobs_and_the_others_that_it_stops() {
    let one = &World::without_executors(|_| {}).await.one;
    let jobs = [
        json!({ "id": "{t}running", "topic": TOPIC, "when": { "after": "0s" } }),
        json!({ "id": "{t}root", "topic": TOPIC, "children": {} }),
        json!({ "id": "{t}selected", "topic": TOPIC, "parent": "{t}root", "when": { "after": "1h" } }),
        json!({ "id": "{t}shop", "topic": "other", "parent": "{t}root", "children": {} }),
        json!({ "id": "{t}pay", "topic": "other", "parent": "{t}shop" }),
        json!({ "id": "{t}both", "topic": "other", "dependsOn": ["{t}running", "{t}pay"] }),
        json!({ "id": "{t}anyway", "topic": "other", "dependsOn": ["{t}root"], "ignoreFailedDependencies": true }),
    ];
    schedule_all(&one.channel, jobs).await;
    let polled = within(one.executor().poll(poll_request("worker", TOPIC, 1, 10))).await.unwrap().into_inner();
    assert_eq!(polled.deliveries.len(), 1);
    schedule(one, 0..1, Duration::ZERO).await;

    let mut abort = Bulk::preview(one, BulkAction::Abort, of_topic(TOPIC)).await;
    assert_eq!((abort.counted, abort.running, abort.dependents), (4, 1, (3, false)));
    assert_eq!(abort.apply().await.1, Some(4));
    use v1::TriggerState::{Aborted, Cancelled};
    for (id, state) in [("{t}running", Aborted), ("{t}shop", Cancelled), ("{t}pay", Aborted), ("{t}both", Cancelled)] {
        assert_eq!(one.get(id).await.state(), state, "{id}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_preview_stops_counting_dependents_at_its_limit() {
    let one = &World::without_executors(|_| {}).await.one;
    schedule_all(&one.channel, [json!({ "id": "{t}root", "topic": TOPIC, "children": {} })]).await;
    let child = |number: u64| json!({ "id": format!("{{t}}{number}"), "topic": "other", "parent": "{t}root" });
    for first in (0..10_100).step_by(505) {
        schedule_all(&one.channel, (first..first + 505).map(child)).await;
    }
    let mut abort = Bulk::preview(one, BulkAction::Abort, of_topic(TOPIC)).await;
    assert_eq!(abort.dependents, (10_000, true));
    assert_eq!(abort.apply().await, (1, Some(1)));
    assert_eq!(one.get("{t}10099").await.state(), v1::TriggerState::Aborted);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_call_that_stops_a_parent_responds_when_its_descendants_are_stopped() {
    let one = &World::without_executors(|_| {}).await.one;
    for call in ["cancel", "abort", "transact"] {
        let id = format!("{{{call}}}root");
        schedule_all(&one.channel, [json!({ "id": id, "topic": TOPIC, "children": {} })]).await;
        let child = |number: u64| json!({ "id": format!("{{{call}}}{number}"), "topic": "other", "parent": id });
        for first in (0..4_000).step_by(500) {
            schedule_all(&one.channel, (first..first + 500).map(child)).await;
        }

        let mut client = one.scheduler();
        let cancel = v1::CancelRequest { id: id.clone(), ..Default::default() };
        match call {
            "cancel" => drop(client.cancel(cancel).await.unwrap()),
            "abort" => drop(client.abort(v1::AbortRequest { id, ..Default::default() }).await.unwrap()),
            _ => {
                let operations = vec![v1::Operation { operation: Some(v1::operation::Operation::Cancel(cancel)) }];
                let request = v1::TransactRequest { operations, request_id: "stop".into(), ..Default::default() };
                client.transact(request).await.unwrap();
            }
        }
        assert_eq!(one.get(&format!("{{{call}}}3999")).await.state(), v1::TriggerState::Aborted, "{call}");
    }
}

/// Returns a job of the key `k`. The jobs alternate between two topics, beginning with the newer one.
fn alternating(number: u64, after_s: u64) -> Value {
    let mut job = keyed("k", number, after_s);
    job["topic"] = ["push", TOPIC][number as usize % 2].into();
    job
}

#[tokio::test(flavor = "multi_thread")]
async fn a_half_applied_shift_has_kept_the_order_of_a_key_with_two_topics() {
    let one = &World::without_executors(|config| config.partition_count = 1).await.one;
    schedule_all(&one.channel, (0..600).map(|number| alternating(number, 3_600))).await;
    // A shift to later times leaves the rows in another order than that of the key.
    for earlier in [false, true, false, false] {
        let mut shift = Bulk::preview_shift(one, BulkAction::Shift, earlier, of_key("k")).await;
        // The jobs fill two pages, and a shift to later times moves the holder in a third.
        for _ in 0..if earlier { 1 } else { 2 } {
            shift.apply_first_changes().await;
            let mut dues = Vec::new();
            for number in [0, 1, 2, 450, 451, 598, 599] {
                dues.push(one.get(&format!("{{k}}{number}")).await.due.unwrap().seconds);
            }
            assert!(dues.is_sorted() && dues[0] < dues[6], "earlier: {earlier}, {dues:?}");
        }
        assert_eq!(shift.apply().await.1, Some(600));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_job_that_gets_its_slot_during_a_shift_into_the_past_keeps_it() {
    let one = &World::without_executors(|config| config.partition_count = 1).await.one;
    let job = |number: u64| {
        let mut job = keyed("k", number, 30);
        job["labels"] = json!({ "page": (number / 500).to_string() });
        job
    };
    schedule_all(&one.channel, (0..503).map(job)).await;
    let mut shift = Bulk::preview_shift(one, BulkAction::Shift, true, of_key("k")).await;
    shift.apply_first_changes().await;
    let first_page = v1::TriggerFilter { labels: [("page".to_owned(), "0".to_owned())].into(), ..Default::default() };
    Bulk::preview(one, BulkAction::Abort, first_page).await.apply().await;
    assert_eq!(shift.apply().await, (3, Some(503)));
    assert_eq!(one.get("{k}502").await.blocked.unwrap().key_holders, ["{k}500"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_requeue_keeps_the_order_of_a_key_with_two_topics() {
    let world = start().await;
    let one = &world.one;
    pause(one, "push").await;
    schedule_all(&one.channel, (0..3).map(|number| alternating(number, 0))).await;
    while dead_letters(one).await.len() < 3 {
        world.advance(1).await;
        Bulk::preview(one, BulkAction::Skip, of_key("k")).await.apply().await;
    }
    // A job of this topic would fire at once if it were requeued first.
    one.topics().resume_topic(v1::ResumeTopicRequest { name: TOPIC.into(), ..Default::default() }).await.unwrap();
    assert_eq!(Bulk::preview(one, BulkAction::Requeue, of_key("k")).await.apply().await, (3, Some(3)));
    assert_eq!(one.get("{k}2").await.blocked.unwrap().key_holders, ["{k}0"]);
}
