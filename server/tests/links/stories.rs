//! Linked triggers from their request to their end, on a virtual clock that the tests advance only for real delays.

use std::ops::ControlFlow;

use prost::Message;
use proto::v1::dead_letter_service_client::DeadLetterServiceClient;
use proto::v1::{self, TriggerState};
use scheduler::keys;
use serde_json::json;

use super::{request, schedule_all};
use crate::http::support::{Http, TRIGGERS};
use crate::results::{complete, take, with_output};
use crate::support::{One, advance_clock, all_pages, outcome, replica, seconds, within};
use crate::world::World;

/// Takes as many deliveries as there are ids, and checks that they are these.
async fn expect(one: &One, ids: &[&str]) -> Vec<v1::Delivery> {
    let deliveries = take(&one.channel, ids.len()).await;
    assert_eq!(Vec::from_iter(deliveries.iter().map(|delivery| &delivery.id)), ids);
    deliveries
}

/// Completes these triggers, each with the last letter of its id in upper case as its output.
async fn run(one: &One, ids: &[&str]) -> Vec<v1::Delivery> {
    let deliveries = expect(one, ids).await;
    let outcomes = deliveries.iter().map(|it| with_output(it, it.id[it.id.len() - 1..].to_uppercase()));
    assert_eq!(complete(&one.channel, outcomes.collect()).await, vec!["Accepted"; ids.len()]);
    deliveries
}

async fn give_up(one: &One, id: &str) {
    let failure = v1::delivery_outcome::Outcome::Fail(Default::default());
    assert_eq!(complete(&one.channel, vec![outcome(&expect(one, &[id]).await[0], failure)]).await, ["Accepted"]);
}

fn results(dependencies: &[v1::Dependency]) -> Vec<(&str, TriggerState, &[u8])> {
    dependencies.iter().map(|it| (it.id.as_str(), it.state(), &it.output[..])).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn dependents_wait_for_successes_and_for_dead_letters() {
    let (world, http) = World::without_executors(|_| {}).await.with_http().await;
    // This story comes first, because for 5 s after a poll the clock waits for that worker to take ready work.
    a_watch_reports_the_unblocking_and_the_firing(&world.one).await;
    a_diamond_passes_outputs_on(&world.one, &http).await;
    a_dead_letter_blocks_until_it_is_requeued_or_dropped(&world.one).await;
    world.one.stop().await;
}

async fn a_diamond_passes_outputs_on(one: &One, http: &Http) {
    let operations = [
        json!({ "id": "{1}a", "when": { "after": "0s" } }),
        json!({ "id": "{1}b", "dependsOn": ["{1}a"] }),
        json!({ "id": "{1}c", "dependsOn": ["{1}a"] }),
        json!({ "id": "{1}d", "dependsOn": ["{1}b", "{1}c"] }),
    ];
    let transact =
        v1::TransactRequest { operations: operations.map(|it| request(it).into()).into(), ..Default::default() };
    let last = one.scheduler().transact(transact).await.unwrap().into_inner().results.remove(3).result;
    let Some(v1::operation_result::Result::Schedule(last)) = last else { panic!("{last:?}") };
    assert_eq!(last.state(), TriggerState::Scheduled);
    let blocked = async || http.all_pages(&format!("{TRIGGERS}?blocked=true"), "triggers", "id").await;
    assert_eq!(blocked().await, ["{1}b", "{1}c", "{1}d"]);
    run(one, &["{1}a"]).await;
    assert_eq!(blocked().await, ["{1}d"]);
    run(one, &["{1}b", "{1}c"]).await;
    let shown = http.get(&format!("{TRIGGERS}/%7B1%7Dd")).await.json;
    assert_eq!([&shown["dependsOn"][1], &shown["dependencies"][1]["outputText"]], ["{1}c", "C"], "{shown}");
    let d = run(one, &["{1}d"]).await.remove(0);
    assert_eq!(d.requested_due, last.due);
    let completed = TriggerState::Completed;
    assert_eq!(results(&d.dependencies), [("{1}b", completed, &b"B"[..]), ("{1}c", completed, b"C")]);
    assert_eq!((d.generation, d.attempt, one.get("{1}d").await.output), (last.generation, 1, "D".into()));
}

async fn a_dead_letter_blocks_until_it_is_requeued_or_dropped(one: &One) {
    let mut dead_letters = DeadLetterServiceClient::new(one.channel.clone());
    for (tag, is_requeued) in [("{2}", true), ("{3}", false)] {
        let [a, b, c] = ["a", "b", "c"].map(|name| format!("{tag}{name}"));
        let items = [
            json!({ "id": a, "when": { "after": "0s" } }),
            json!({ "id": b, "dependsOn": [a] }),
            json!({ "id": c, "dependsOn": [a], "ignoreFailedDependencies": true }),
        ];
        schedule_all(&one.channel, items).await;
        give_up(one, &a).await;
        assert_eq!(results(&run(one, &[&c]).await[0].dependencies), [(&a[..], TriggerState::DeadLettered, &b""[..])]);
        one.scheduler().run_now(v1::RunNowRequest { id: b.clone(), ..Default::default() }).await.unwrap();
        let waiting = one.get(&b).await;
        assert_eq!(
            (waiting.state(), waiting.blocked.unwrap().dependencies),
            (TriggerState::Scheduled, vec![a.clone()])
        );
        let listed = dead_letters.list_dead_letters(v1::ListDeadLettersRequest::default()).await.unwrap().into_inner();
        assert!(listed.triggers[0].blocks_others, "{listed:?}");
        if is_requeued {
            let requeue = v1::RequeueDeadLetterRequest { id: a.clone(), ..Default::default() };
            dead_letters.requeue_dead_letter(requeue).await.unwrap();
            run(one, &[&a]).await;
            run(one, &[&b]).await;
            assert_eq!(one.get(&c).await.state(), TriggerState::Completed);
        } else {
            dead_letters
                .drop_dead_letter(v1::DropDeadLetterRequest { id: a.clone(), ..Default::default() })
                .await
                .unwrap();
            let cancelled = one.get(&b).await;
            assert!(cancelled.state() == TriggerState::Cancelled && cancelled.last_error.contains(&a), "{cancelled:?}");
        }
    }
}

async fn a_watch_reports_the_unblocking_and_the_firing(one: &One) {
    let items = [
        json!({ "id": "{4}a", "when": { "after": "60s" } }),
        json!({ "id": "{4}b", "topic": "w", "when": { "after": "30s" }, "dependsOn": ["{4}a"] }),
        json!({ "id": "{4}c", "topic": "x", "when": { "after": "90s" }, "dependsOn": ["{4}a"] }),
    ];
    schedule_all(&one.channel, items).await;
    let filter = Some(v1::TriggerFilter { topic: "w".into(), ..Default::default() });
    let mut watches = Vec::new();
    for (id, filter) in [("", filter), ("{4}c", None)] {
        let request = v1::WatchRequest { id: id.into(), filter, ..Default::default() };
        let mut watch = one.scheduler().watch(request).await.unwrap().into_inner();
        assert!(watch.message().await.unwrap().unwrap().trigger.unwrap().blocked.is_some());
        assert_eq!(watch.message().await.unwrap().unwrap().kind(), v1::WatchEventKind::Synced);
        watches.push(watch);
    }
    assert_eq!(advance_clock(&one.channel, 60).await.fired, 1, "b is due, but blocked");
    run(one, &["{4}a"]).await;
    let mut next = async |watch: usize| within(watches[watch].message()).await.unwrap().unwrap().trigger.unwrap();
    loop {
        let b = next(0).await;
        assert_eq!(b.blocked, None);
        if b.state() == TriggerState::Fired {
            assert!(b.requested_due.is_some());
            break;
        }
    }
    let c = next(1).await;
    assert_eq!((c.state(), c.blocked), (TriggerState::Scheduled, None));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_failing_job_frees_its_slot_and_its_retry_waits_for_one() {
    let world = World::without_executors(|_| {}).await;
    let one = &world.one;
    let items = ["{k}a", "{k}b", "{k}c"].map(|id| json!({ "id": id, "concurrency": { "key": "k", "limit": 2 } }));
    schedule_all(&one.channel, items).await;
    let running = expect(one, &["{k}a", "{k}b"]).await;
    let failure = v1::delivery_outcome::Outcome::Retry(Default::default());
    assert_eq!(complete(&one.channel, vec![outcome(&running[0], failure)]).await, ["Accepted"]);
    let successor = expect(one, &["{k}c"]).await;

    one.scheduler().retry_now(v1::RetryNowRequest { id: "{k}a".into(), ..Default::default() }).await.unwrap();
    let waiting = one.get("{k}a").await;
    assert_eq!(waiting.state(), TriggerState::Fired);
    assert_eq!(waiting.blocked.unwrap().key_holders, ["{k}b", "{k}c"]);

    assert_eq!(complete(&one.channel, vec![with_output(&successor[0], String::new())]).await, ["Accepted"]);
    assert_eq!(expect(one, &["{k}a"]).await[0].attempt, 2);
    world.one.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_job_of_tomorrow_does_not_block_that_of_today() {
    let world = World::without_executors(|_| {}).await;
    let (one, key) = (&world.one, json!({ "key": "k" }));
    let x = schedule_all(&one.channel, [json!({ "id": "{k}x", "when": { "after": "24h" }, "concurrency": key })]).await;
    schedule_all(&one.channel, [json!({ "id": "{k}y", "concurrency": key })]).await;
    let forecast = async || {
        let request = v1::ForecastRequest { topic: "t".into(), step: Some(seconds(3_600)), ..Default::default() };
        let forecast = one.scheduler().forecast(request).await.unwrap().into_inner();
        forecast.beyond + forecast.cells.iter().map(|cell| cell.count).sum::<u64>()
    };
    assert_eq!((one.get("{k}x").await.blocked.unwrap().key_holders, forecast().await), (vec!["{k}y".into()], 1));
    run(one, &["{k}y"]).await;
    assert_eq!(forecast().await, 1);
    // The worker has just polled, so the clock waits for it to take the job.
    let (advanced, _) = tokio::join!(advance_clock(&one.channel, 86_400), run(one, &["{k}x"]));
    assert_eq!(advanced.fired, 1);
    assert_eq!(one.get("{k}x").await.receipt.unwrap().fired, x[0].due);
    let mut rows = 0;
    let count = |store: &dyn scheduler::store::Read| {
        store.scan(&[keys::CONCURRENCY_KEY], &[keys::CONCURRENCY_QUEUE + 1], &mut |_, _| {
            rows += 1;
            ControlFlow::Continue(())
        })
    };
    replica(one.partition_of("k")).read_local(count).unwrap();
    assert_eq!(rows, 0);

    // Advancing returns only when the successors have run, although each is due a millisecond after the target.
    for mut work in one.work("e", "chain").await {
        tokio::spawn(async move {
            while let Ok(Some(response)) = work.answers.message().await {
                if let Some(v1::work_response::Message::Deliveries(found)) = response.message {
                    work.report(found.deliveries.iter().map(crate::support::success).collect()).await;
                }
            }
        });
    }
    let when = json!({ "after": "60s" });
    let job = |number| json!({ "id": format!("{{k}}{number}"), "topic": "chain", "when": when, "concurrency": key });
    schedule_all(&one.channel, (1..=20).map(job)).await;
    assert_eq!(advance_clock(&one.channel, 60).await.fired, 20);
    assert_eq!(one.get("{k}20").await.state(), TriggerState::Completed);
    world.one.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn pages_of_the_largest_dependents_stay_below_three_mebibytes() {
    let one = World::without_executors(|_| {}).await.one;
    let id = |name: &str, number: usize| format!("{{big}}{name}{number:0>122}");
    let inputs: Vec<String> = (0..32).map(|number| id("i", number)).collect();
    schedule_all(&one.channel, inputs.iter().map(|id| json!({ "id": id, "when": { "after": "0s" } }))).await;
    let outcomes = take(&one.channel, 32).await.iter().map(|it| with_output(it, vec![0xfe; 64 << 10])).collect();
    assert_eq!(complete(&one.channel, outcomes).await, ["Accepted"; 32]);
    let dependent = |number| json!({ "id": id("d", number), "when": { "after": "1h" }, "dependsOn": inputs });
    schedule_all(&one.channel, (0..60).map(dependent)).await;
    let triggers = all_pages(async |page_token| {
        let request = v1::ListRequest { page_size: 1_000, page_token, ..Default::default() };
        let page = one.scheduler().list(request).await.unwrap().into_inner();
        assert!(page.encoded_len() < 3 << 20);
        (page.triggers, page.next_page_token)
    })
    .await;
    assert_eq!(triggers.len(), 92);
    let omitted = triggers.iter().flat_map(|it| &it.dependencies).filter(|it| it.output_omitted);
    assert_eq!(omitted.count(), 60 * 31);
    one.stop().await;
}
