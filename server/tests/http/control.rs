//! Control over fired work, over HTTP: abort, retry now, release, snooze, restart, and the work of a series.

use node::time::clock::Clock;
use reqwest::Method;
use scheduler::time::Timestamp;
use serde_json::{Value, json};

use crate::http::support::{Http, One, TRIGGERS, lease, until};

const BASE: &str = "/v1/namespaces/default";

async fn start() -> (One, Http) {
    One::start_with(|config| config.partition_count = 1).await.with_http().await
}

async fn fire(http: &Http, id: &str) {
    let answer = http.post(TRIGGERS, json!({"id": id, "topic": "t", "when": {"after": "0s"}})).await;
    assert_eq!(answer.status, 201, "{}", answer.json);
}

async fn poll_with(http: &Http, poll_id: u64, lost: &[u64]) -> Value {
    let body =
        json!({"executor": "e", "topics": ["t"], "max": 1, "wait": "15s", "pollId": poll_id, "lostPollIds": lost});
    let delivery = http.post(&format!("{BASE}/work/poll"), body).await.json["deliveries"][0].clone();
    assert!(delivery.is_object(), "a delivery");
    delivery
}

async fn poll(http: &Http) -> Value {
    poll_with(http, 0, &[]).await
}

/// Reports one outcome and returns its result.
async fn report(http: &Http, delivery: &Value, kind: &str, content: Value) -> Value {
    let mut outcome = lease(delivery);
    outcome[kind] = content;
    let body = json!({"executor": "e", "outcomes": [outcome]});
    http.post(&format!("{BASE}/work/complete"), body).await.json["results"][0].clone()
}

async fn act(http: &Http, id: &str, verb: &str) -> crate::http::support::Answer {
    let id = id.replace('{', "%7B").replace('}', "%7D");
    http.post(&format!("{TRIGGERS}/{id}/{verb}"), json!({})).await
}

#[tokio::test(flavor = "multi_thread")]
async fn abort_reports_whether_the_work_may_have_run() {
    let (one, http) = start().await;
    fire(&http, "waiting").await;
    let refused = act(&http, "waiting", "cancel").await;
    assert_eq!(refused.reason(), (409, "ALREADY_FIRED"));
    assert!(refused.json.to_string().contains("Abort"), "{}", refused.json);
    let aborted = act(&http, "waiting", "abort").await.json;
    assert_eq!(aborted["receipt"]["outcome"], "OUTCOME_ABORTED");
    assert_eq!(aborted["receipt"]["execution"], "EXECUTION_NEVER_DELIVERED");
    assert_eq!(act(&http, "waiting", "abort").await.json, aborted);
    assert_eq!(http.get(&format!("{TRIGGERS}/waiting")).await.json["state"], "TRIGGER_STATE_ABORTED");

    fire(&http, "running").await;
    let delivery = poll(&http).await;
    assert_eq!(delivery["id"], "running");
    assert_eq!(act(&http, "running", "abort").await.json["receipt"]["execution"], "EXECUTION_MAY_HAVE_RUN");
    let body = json!({"executor": "e", "leases": [lease(&delivery)]});
    assert_eq!(http.post(&format!("{BASE}/work/extend"), body).await.json["lost"][0]["id"], "running");
    let late = report(&http, &delivery, "success", json!({})).await;
    assert_eq!(late["verdict"], "OUTCOME_VERDICT_ALREADY_DECIDED");
    assert_eq!(late["receipt"]["outcome"], "OUTCOME_ABORTED");

    assert_eq!(act(&http, "unknown", "abort").await.reason(), (404, "NOT_FOUND"));
    assert_eq!(act(&http, "bosingak.gift.{g-1}.send.7", "abort").await.fields(), ["id"]);
    one.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn only_failures_use_attempts_and_the_key_never_changes() {
    let (one, http) = start().await;
    fire(&http, "a").await;
    assert_eq!(act(&http, "a", "retry-now").await.reason(), (409, "NOT_RETRYING"));
    let lost = poll_with(&http, 1, &[]).await;
    let key = format!("default/a/{}", lost["generation"].as_str().expect("a generation"));
    let expect = |delivery: &Value, attempt: u32| {
        assert_eq!((&delivery["attempt"], &delivery["idempotencyKey"]), (&json!(attempt), &json!(key)), "{delivery}");
    };
    let released = poll_with(&http, 2, &[1]).await;
    expect(&released, 1);
    assert_ne!(released["first"], true);
    assert_eq!(report(&http, &released, "release", json!({})).await["verdict"], "OUTCOME_VERDICT_ACCEPTED");

    let snoozed = poll(&http).await;
    expect(&snoozed, 1);
    assert_eq!(report(&http, &snoozed, "snooze", json!({"after": "0s"})).await["verdict"], "OUTCOME_VERDICT_ERROR");
    assert_eq!(report(&http, &snoozed, "snooze", json!({"after": "1h"})).await["verdict"], "OUTCOME_VERDICT_ACCEPTED");
    assert_eq!(act(&http, "a", "retry-now").await.status, 200);

    let failed = poll(&http).await;
    expect(&failed, 1);
    report(&http, &failed, "retry", json!({"retryAfter": "0.001s"})).await;
    let dead = poll(&http).await;
    expect(&dead, 2);
    report(&http, &dead, "fail", json!({})).await;
    assert_eq!(http.post(&format!("{BASE}/dead-letters/a/requeue"), json!({})).await.status, 200);
    expect(&poll(&http).await, 1);
    one.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_replay_has_the_present_state_and_restart_starts_again() {
    let (one, http) = start().await;
    let body = json!({"id": "a", "topic": "t", "when": {"after": "1h"}});
    assert_eq!(http.post(TRIGGERS, body.clone()).await.json["state"], "TRIGGER_STATE_SCHEDULED");
    act(&http, "a", "cancel").await;
    assert_eq!(http.post(TRIGGERS, body).await.reason(), (409, "ALREADY_ENDED"));
    let keep = json!({"id": "a", "topic": "t", "when": {"after": "1h"}, "ifExists": "keep"});
    assert_eq!(http.post(TRIGGERS, keep).await.json["state"], "TRIGGER_STATE_CANCELLED");

    let restart = json!({"id": "a", "topic": "t", "when": {"after": "0s"}, "ifExists": "restart"});
    assert_eq!(http.post(TRIGGERS, restart.clone()).await.fields(), ["requestId"]);
    let nameless = json!({"topic": "t", "when": {"after": "0s"}, "ifExists": "restart", "requestId": "k-0"});
    assert_eq!(http.post(TRIGGERS, nameless).await.fields(), ["id"]);
    let send = async || http.send(http.posting(TRIGGERS, restart.clone()).header("Idempotency-Key", "k-1")).await.json;
    let first = send().await;
    report(&http, &poll(&http).await, "success", json!({})).await;
    let again = send().await;
    assert_eq!((&again["receipt"], &again["state"]), (&first["receipt"], &json!("TRIGGER_STATE_COMPLETED")));
    one.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_series_that_keeps_skipping_is_reported_and_its_work_can_be_aborted() {
    let (one, http) = start().await;
    let path = format!("{BASE}/series/s");
    assert_eq!(http.put(&path, json!({"every": "1s", "trigger": {"topic": "t"}})).await.status, 200);
    let job = poll(&http).await;
    assert_eq!(http.put(&format!("{BASE}/topics/t/target"), json!({"target": "1s"})).await.status, 200);
    let stuck = async || {
        let verdict = http.get(&format!("{BASE}/verdict")).await.json;
        verdict["doubts"].as_array()?.iter().find(|doubt| doubt["kind"] == "FINDING_KIND_STUCK_SERIES").cloned()
    };
    let doubt = until(stuck).await;
    let skipped = http.post(&format!("{path}/run-now"), json!({})).await.json;
    assert_eq!(skipped["result"], "RUN_NOW_RESULT_SKIPPED");
    let work = skipped["triggerId"].as_str().expect("an id");
    assert_eq!(doubt["triggerId"], work);

    // The next occurrence would replace a job that waits for a retry.
    assert_eq!(http.post(&format!("{path}/pause"), json!({})).await.status, 200);
    report(&http, &job, "retry", json!({"retryAfter": "1h"})).await;
    let deleted = http.send(http.request(Method::DELETE, &format!("{path}?abortPending=true"))).await.json;
    assert_eq!((&deleted["deleted"], &deleted["aborted"]), (&json!(true), &json!(1)));
    assert_eq!(act(&http, work, "retry-now").await.json["receipt"]["outcome"], "OUTCOME_ABORTED");
    assert_eq!(stuck().await, None);
    one.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_manual_run_follows_the_overlap_policy_and_is_idempotent() {
    let (one, http) = start().await;
    let path = format!("{BASE}/series/s");
    let series = json!({
        "every": "300d", "start": "2020-01-01T00:00", "timeZone": "UTC", "overlap": "buffer_one",
        "trigger": {"topic": "t"},
    });
    assert_eq!(http.put(&path, series).await.status, 200);
    let run = async |key: &str| http.post(&format!("{path}/run-now"), json!({"requestId": key})).await.json;
    let started = run("one").await;
    assert_eq!(started["result"], "RUN_NOW_RESULT_STARTED");
    let again = run("one").await;
    assert_eq!((&again["triggerId"], &again["replayed"]), (&started["triggerId"], &json!(true)));
    assert_eq!(run("two").await["result"], "RUN_NOW_RESULT_BUFFERED");

    let first = poll(&http).await;
    assert_eq!(first["id"], started["triggerId"]);
    report(&http, &first, "success", json!({})).await;
    assert_ne!(poll(&http).await["id"], first["id"]);
    one.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_server_ends_an_attempt_at_the_maximum_run_time() {
    let (one, http) = start().await;
    let path = format!("{BASE}/topics/t");
    assert_eq!(http.patch(&path, json!({"limits": {"maxRunTime": "0.5s"}})).await.fields(), ["limits.maxRunTime"]);
    assert_eq!(http.patch(&path, json!({"limits": {"maxRunTime": "1s"}})).await.json["limits"]["maxRunTime"], "1s");
    fire(&http, "a").await;
    let delivery = poll(&http).await;
    assert_eq!((&delivery["lease"], &delivery["maxRunTime"]), (&json!("1s"), &json!("1s")));
    until(async || {
        http.post(&format!("{BASE}/work/extend"), json!({"executor": "e", "leases": [lease(&delivery)]})).await;
        let error = http.get(&format!("{TRIGGERS}/a")).await.json["lastError"].clone();
        (error == "exceeded the topic's maximum run time").then_some(())
    })
    .await;
    assert!(http.patch(&path, json!({"limits": {"maxRunTime": "0s"}})).await.json["limits"]["maxRunTime"].is_null());
    one.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_creation_time_always_stays_and_the_idempotency_key_changes_only_with_a_restart() {
    let (one, http) = start().await;
    fire(&http, "a").await;
    let first = poll(&http).await;
    assert_eq!(first["created"], http.get(&format!("{TRIGGERS}/a")).await.json["created"]);
    report(&http, &first, "retry", json!({"retryAfter": "1ms"})).await;
    let retried = poll(&http).await;
    report(&http, &retried, "fail", json!({})).await;
    assert_eq!(http.post(&format!("{BASE}/dead-letters/a/requeue"), json!({})).await.status, 200);
    let requeued = poll(&http).await;
    report(&http, &requeued, "success", json!({})).await;
    let restart = json!({"id": "a", "topic": "t", "when": {"after": "0s"}, "ifExists": "restart", "requestId": "r"});
    assert_eq!(http.post(TRIGGERS, restart).await.status, 200);
    let restarted = poll(&http).await;
    for (delivery, is_same_work) in [(retried, true), (requeued, true), (restarted, false)] {
        assert_eq!(delivery["created"], first["created"]);
        assert_eq!(delivery["idempotencyKey"] == first["idempotencyKey"], is_same_work, "{delivery}");
    }
    one.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn complete_omits_receipts_on_request() {
    let (one, http) = start().await;
    fire(&http, "a").await;
    let mut outcome = lease(&poll(&http).await);
    outcome["success"] = json!({});
    for (omit, verdict) in [(true, "OUTCOME_VERDICT_ACCEPTED"), (false, "OUTCOME_VERDICT_ALREADY_DECIDED")] {
        let body = json!({"executor": "e", "outcomes": [outcome], "omitReceipts": omit});
        let answer = http.post(&format!("{BASE}/work/complete"), body).await.json;
        assert_eq!(answer["results"][0]["verdict"], verdict);
        assert_eq!(answer["results"][0].get("receipt").is_none(), omit);
    }
    one.stop().await;
}

/// Fails if "retry now" or a limit needs the clock to move, or if the hints of a report do not reach the log.
#[tokio::test(flavor = "multi_thread")]
async fn a_retry_after_only_lengthens_the_backoff_and_retry_now_works_on_a_standing_clock() {
    let clock = Clock::virtual_starting_at(Timestamp::from_millis(1_924_992_000_000));
    let one = One::open(tempfile::tempdir().expect("a directory"), clock, |config| config.partition_count = 1).await;
    let http = Http::of(&one).await;
    let limits = json!({"limits": {"maxConcurrency": 1}});
    assert_eq!(http.patch(&format!("{BASE}/topics/t"), limits).await.status, 200);
    let retry = json!({"maxAttempts": 3, "initialBackoff": "1h", "maxBackoff": "1h", "jitterPercent": 1});
    let job = json!({"id": "a", "topic": "t", "when": {"after": "0s"}, "priority": "PRIORITY_HIGH", "retry": retry});
    assert_eq!(http.post(TRIGGERS, job).await.status, 201);
    let mut delivery = poll(&http).await;
    for (kind, content, retry_at, next_attempt) in [
        ("snooze", json!({"after": "1s", "cause": "SNOOZE_CAUSE_THROTTLED", "noEffect": true}), "T00:59:", 1),
        ("retry", json!({"retryAfter": "1s", "atLeast": true}), "T00:59:", 2),
        ("retry", json!({"retryAfter": "2h", "atLeast": true, "noEffect": true}), "T02:00:00", 3),
        ("snooze", json!({"after": "1s", "cause": "SNOOZE_CAUSE_INTERRUPTED"}), "T00:00:00", 3),
        ("snooze", json!({"after": "1s", "cause": "SNOOZE_CAUSE_INTERRUPTED"}), "T00:00:00", 3),
        ("snooze", json!({"after": "1s"}), "T00:00:01", 3),
    ] {
        assert_eq!(report(&http, &delivery, kind, content.clone()).await["verdict"], "OUTCOME_VERDICT_ACCEPTED");
        let trigger = http.get(&format!("{TRIGGERS}/a")).await.json;
        assert!(trigger["retryAt"].as_str().is_some_and(|at| at.contains(retry_at)), "{content}: {trigger}");
        assert_eq!(trigger["priority"], "PRIORITY_HIGH");
        assert_eq!(http.get(TRIGGERS).await.json["triggers"][0]["id"], "a");
        assert_eq!(act(&http, "a", "retry-now").await.status, 200);
        delivery = poll(&http).await;
        assert_eq!(delivery["attempt"], next_attempt, "{content}");
        assert_eq!(delivery["snoozes"], trigger["snoozes"], "{content}");
        assert_eq!(delivery["lastError"], trigger["lastError"], "{content}");
        assert_eq!(delivery["noEarlierEffect"] == true, content["noEffect"] == true, "{content}");
    }
    one.stop().await;
}
