//! The verdict on a cluster whose partitions are on two nodes: in the API, the console and the metrics.

use node::fairness::Usage;
use node::leadership::dispatch::{DispatchEvent, PollerActivity, PollerName};
use proto::admin::v1::StatusRequest;
use serde_json::{Value, json};

use super::shop::Shop;
use crate::support::until;
use crate::world::reservation;

const MIDNIGHT: &str = "2027-02-13T15:00:00Z";

/// Returns the findings of a list as `NAMESPACE/TOPIC KIND COUNT`, sorted.
async fn findings(shop: &Shop, list: &str) -> Vec<String> {
    let verdict = shop.api("GET /v1/namespaces/*/verdict", Value::Null).await;
    let line = |it: &Value| {
        let [namespace, topic, kind, count] =
            ["namespace", "topic", "kind", "count"].map(|name| it[name].as_str().unwrap());
        format!("{namespace}/{topic} {} {count}", kind.trim_start_matches("FINDING_KIND_"))
    };
    let mut found: Vec<_> = verdict[list].as_array().unwrap().iter().map(line).collect();
    found.sort();
    found
}

#[tokio::test(flavor = "multi_thread")]
async fn each_problem_is_named_for_its_own_topic_with_its_remedy() {
    let shop = Shop::start().await;
    let kim = shop.person("operator").await;
    shop.schedule("early", 5, json!({ "topic": "sms", "when": { "after": "0s" } })).await;
    shop.work("sms", 5, json!({ "success": {} })).await;
    let _executor = shop.world.one.work("worker", "sms").await;
    shop.api("PATCH topics/sms", json!({ "limits": { "ratePerSecond": 1 } })).await;
    shop.api("PUT topics/sms/target", json!({ "target": "5m" })).await;
    shop.schedule("first", 200, json!({ "topic": "sms", "when": { "at": MIDNIGHT } })).await;
    let page = kim.until_shows("tonight", "Rate limit").await;
    page.assert_shows(&[], &["Not ready"]);
    kim.until_shows("tonight", "Ready All work").await.assert_shows(&["2027-02-14 00:03:20 KST"], &[]);

    // Blocked work is a doubt only if it must meet a target that was set.
    shop.api("POST triggers", json!({ "id": "cause{x}", "topic": "sms", "when": { "at": "2027-02-13T14:00:00Z" } }))
        .await;
    let blocked = json!({ "topic": "sms", "when": { "at": MIDNIGHT }, "dependsOn": ["cause{x}"] });
    shop.schedule("next{x}", 100, blocked).await;
    assert_eq!(findings(&shop, "doubts").await, ["default/sms BLOCKED 100"]);
    shop.api("PUT topics/sms/target", json!({ "target": "0s" })).await;
    kim.until_shows("tonight", "Not judged").await.assert_shows(&["Ready All work", "100 triggers blocked"], &[]);
    shop.api("POST triggers/cause%7Bx%7D/cancel", json!({})).await;
    until(async || findings(&shop, "doubts").await.is_empty().then_some(())).await;

    // Each minute alone meets the target.
    shop.schedule("second", 200, json!({ "topic": "sms", "when": { "at": "2027-02-13T15:01:00Z" } })).await;
    let series = json!({ "cron": "0 0 * * *", "timeZone": "Asia/Seoul", "trigger": { "topic": "sms" } });
    shop.api("PUT /v1/namespaces/mall/series/nightly", series).await;
    shop.schedule("mail", 4, json!({ "topic": "mail", "when": { "after": "0s" } })).await;
    shop.work("mail", 4, json!({ "fail": { "error": "<b>no credit</b>" } })).await;
    let expected = ["default/mail FAILING 4", "default/sms RATE_LIMIT 38", "mall/sms NO_EXECUTOR 1"];
    assert_eq!(findings(&shop, "problems").await, expected);
    let page = kim.until_shows("tonight", "Not ready: 3 problems").await;
    let texts =
        ["mall/sms expects 1 trigger, and has no executor", "at least 5 minutes 37 seconds late", "<b>no credit</b>"];
    page.assert_shows(&texts, &[]);
    assert!(page.href("Change rate").contains("topic=sms"));
    kim.open("tonight?lang=ko").await.assert_shows(&["준비되지 않음: 문제 3건", "속도 제한 때문에"], &["will miss"]);
    kim.until_shows("topic?topic=sms&lang=en", "at least 5 minutes 37 seconds late")
        .await
        .assert_shows(&["State Not ready"], &["Show topic"]);
    // Only the series names this topic.
    kim.until_shows("topic?topic=sms&ns=mall", "has no executor").await.assert_shows(&[], &["Check the name"]);
    let tenant = shop.person("tenant").await;
    tenant.until_shows("tonight?ns=mall", "Not ready: 1 problem").await.assert_shows(&[], &["no credit"]);

    let metrics =
        until(async || Some(shop.world.one.metrics().await).filter(|it| it.contains("bosingak_verdict{"))).await;
    let samples: Vec<_> = metrics.lines().filter(|line| line.starts_with("bosingak_verdict")).collect();
    assert!(samples.len() == 4 && samples[0].ends_with(" 3"), "{samples:?}");
    assert!(metrics.contains(r#"namespace="mall",topic="sms",kind="no_executor"} 1"#), "{samples:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_topic_whose_worker_cannot_be_listed_has_unknown_executors() {
    let shop = Shop::start().await;
    let kim = shop.person("operator").await;
    for topic in ["excess", "unserved"] {
        shop.schedule(topic, 1, json!({ "topic": topic, "when": { "at": MIDNIGHT } })).await;
    }
    let all_that_fit: Vec<_> = (0..64).map(|number| format!("topic-{number}")).collect();
    let topics = [all_that_fit, vec!["excess".to_owned()]].concat();
    // A poll counts for ten seconds of real time, so it is repeated between the checks.
    let poll = async || report_polls(&shop, ["worker".to_owned()], &topics).await;

    poll().await;
    assert_eq!(findings(&shop, "doubts").await, ["default/excess UNKNOWN_EXECUTORS 1"]);
    assert_eq!(findings(&shop, "problems").await, ["default/unserved NO_EXECUTOR 1"]);
    poll().await;
    assert_eq!(shop.api("GET topics/excess/activity", Value::Null).await["partial"], true);
    let status = shop.api("GET /v1/cluster", Value::Null).await;
    assert_eq!(status["hasUnlistedExecutors"], true);
    assert_eq!(status["executorPartitions"], json!([]));
    poll().await;
    let page = kim.until_shows("topic?topic=excess", "State Unknown").await;
    page.assert_shows(&["are unknown"], &["No executor", "No attempt has failed", "There was no work"]);
    let metrics = shop.world.one.metrics().await;
    let is_unknown = |line: &&str| line.starts_with("bosingak_executor_connected{") && line.ends_with(" NaN");
    assert_eq!(metrics.lines().filter(is_unknown).count(), shop.world.one.partitions().len(), "one for each leader");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_status_lists_each_idle_worker_of_a_large_fleet_once() {
    const WORKERS: usize = 1_100;
    let shop = Shop::start().await;
    until(async || {
        report_polls(&shop, (0..WORKERS).map(|number| format!("worker-{number}")), &["mail".to_owned()]).await;
        let status = shop.world.one.admin().status(StatusRequest {}).await.ok()?.into_inner();
        let listed = status.executors.iter().chain(&status.remote_executors).filter(|executor| executor.polls);
        (status.executor_partitions.len() == status.partitions.len() && listed.count() == WORKERS).then_some(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_handlers_that_a_burst_needs_are_in_the_api_the_console_and_the_metrics() {
    let shop = Shop::start().await;
    let kim = shop.person("operator").await;
    shop.schedule("early", 1, json!({ "topic": "sms", "when": { "after": "0s" } })).await;
    shop.work("sms", 1, json!({ "success": {} })).await;
    // However fast that job was, the burst needs more than the limit.
    shop.api("PATCH topics/sms", json!({ "limits": { "maxConcurrency": 7 } })).await;
    shop.api("PUT topics/sms/target", json!({ "target": "0.05s" })).await;
    shop.schedule("burst", 500, json!({ "topic": "sms", "when": { "after": "600s" } })).await;
    shop.schedule("first", 1, json!({ "topic": "new", "when": { "after": "600s" } })).await;

    let expected = json!([
        { "namespace": "default", "topic": "new" },
        { "namespace": "default", "topic": "sms", "handlers": 7 },
    ]);
    assert_eq!(shop.api("GET verdict", Value::Null).await["demands"], expected);
    kim.until_shows("tonight", "7 none").await.assert_shows(&["Handlers needed", "unknown none"], &[]);
    kim.open("tonight?lang=ko").await.assert_shows(&["필요 핸들러", "7 무제한", "알 수 없음 무제한"], &[]);
    let gauge = "bosingak_topic_handlers_needed{";
    let metrics = until(async || Some(shop.world.one.metrics().await).filter(|page| page.contains(gauge))).await;
    let samples: Vec<_> = metrics.lines().filter(|line| line.starts_with(gauge)).collect();
    assert!(matches!(samples[..], [only] if only.ends_with(r#"topic="sms"} 7"#)), "{samples:?}");
}

/// Reports a poll of each worker to the leaders of all partitions.
async fn report_polls(shop: &Shop, workers: impl IntoIterator<Item = String>, topics: &[String]) {
    let poll = PollerActivity::Poll(topics.iter().map(|topic| topic.as_str().into()).collect());
    for worker in workers {
        let name = PollerName { namespace: "default".into(), executor: worker.into() };
        for partition in shop.world.one.partitions() {
            let dispatcher = until(async || partition.dispatcher()).await;
            dispatcher.send(partition.number(), DispatchEvent::PollerSeen(name.clone(), poll.clone())).await.unwrap();
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn gifts_and_sales_need_executors_for_the_work_that_they_will_create() {
    let shop = Shop::start().await;
    shop.world.put_product("coffee", 4_500).await;
    shop.world.work_on("payment.confirm").await;
    shop.world.gifts().reserve(reservation("g")).await.unwrap();
    shop.world.advance(1).await;
    let item = json!({ "id": "seat", "name": "Seat", "stock": 50, "priceWon": 1_000, "topic": "orders" });
    let sale = json!({ "opensAt": MIDNIGHT, "closesAt": "2027-02-14T15:00:00Z", "items": [item] });
    shop.api("PUT /v1/namespaces/mall/sales/show", sale).await;
    shop.api("POST /v1/namespaces/default/pause", json!({ "reason": "test" })).await;
    let problems = findings(&shop, "problems").await;
    for expected in ["mall/orders NO_EXECUTOR 50", "mall/payment.confirm NO_EXECUTOR 50"] {
        assert!(problems.iter().any(|it| it == expected), "{problems:?}");
    }
    // The notification of the reservation exists, and that of the sending will.
    assert!(problems.iter().any(|it| it.starts_with("default/notify.") && it.ends_with("PAUSED 2")), "{problems:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn work_that_fits_into_the_handlers_of_a_polling_worker_is_ready() {
    let shop = Shop::start().await;
    shop.schedule("night", 8, json!({ "topic": "sms", "when": { "at": MIDNIGHT } })).await;
    for (handlers, readiness) in [(8, "READINESS_READY"), (7, "READINESS_UNCERTAIN")] {
        let poll = json!({ "executor": "worker", "topics": ["sms"], "max": 1, "handlers": handlers });
        until(async || {
            shop.api("POST work/poll", poll.clone()).await;
            (shop.api("GET verdict", Value::Null).await["readiness"] == readiness).then_some(())
        })
        .await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_rejected_template_is_a_doubt_for_a_day() {
    let shop = Shop::start().await;
    let error = proto::notification::v1::ReportProviderErrorRequest {
        trigger_id: "ended".into(),
        provider: "solapi".into(),
        template_code: "1042".into(),
        ..Default::default()
    };
    let channel = shop.world.one.channel.clone();
    let mut client = proto::notification::v1::provider_service_client::ProviderServiceClient::new(channel);
    client.report_provider_error(error).await.expect("reported");
    shop.world.advance(23 * 3_600).await;
    shop.person("operator").await.until_shows("tonight", "was rejected within a day (solapi: 1042)").await;
    assert_eq!(findings(&shop, "doubts").await, ["default/ FAILING_PROVIDER 0"]);
    assert_eq!(shop.api("GET verdict", Value::Null).await["readiness"], "READINESS_UNCERTAIN");
    assert!(!shop.world.one.metrics().await.contains("bosingak_provider_failing{"));
    shop.world.until_review_alarms(&[]).await;

    shop.world.advance(2 * 3_600).await;
    until(async || findings(&shop, "doubts").await.is_empty().then_some(())).await;
}

/// Fails if an overload of another node stays green, or counts as a fault of the nodes, on which scripts act.
#[tokio::test(flavor = "multi_thread")]
async fn an_overload_is_a_problem_of_its_namespace_and_not_of_the_nodes() {
    let shop = Shop::start().await;
    let kim = shop.person("operator").await;
    let other_node = shop.world.one.holder.as_ref().expect("a second node").node();
    let keep_rejecting = until(async || {
        other_node.fairness().set_shared(true);
        other_node.fairness().account("noisy").add(Usage::Rejections, 1);
        None::<()>
    });
    let check = async {
        shop.world.until_review_alarms(&["overload by namespace noisy: requests are rejected"]).await;
        let status = shop.world.one.admin().status(StatusRequest {}).await.unwrap().into_inner();
        assert_eq!(status.alarms, [""; 0]);
        assert!(other_node.is_available());
        let page = kim.until_shows("tonight", "overload by namespace noisy").await;
        page.assert_shows(&["Not ready: 1 problem"], &["Ready All work", "manual review"]);
        shop.person("tenant").await.open("tonight").await.assert_shows(&[], &["noisy"]);
        let korean = ["noisy 네임스페이스 때문에", "docs/runbooks/BosingakNamespaceOverloads.md#what-to-do"];
        kim.until_shows("cluster?lang=ko", korean[0]).await.assert_shows(&korean, &["overload by namespace"]);
    };
    tokio::select! {
        () = keep_rejecting => {}
        () = check => {}
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_failing_provider_is_a_problem_tonight() {
    let shop = Shop::start().await;
    let error = proto::notification::v1::ReportProviderErrorRequest {
        namespace: "default".into(),
        trigger_id: "ended".into(),
        provider: "solapi".into(),
        code: "NotEnoughBalance".into(),
        ..Default::default()
    };
    let channel = shop.world.one.channel.clone();
    let mut client = proto::notification::v1::provider_service_client::ProviderServiceClient::new(channel);
    client.report_provider_error(error).await.expect("reported");
    let kim = shop.person("operator").await;
    kim.until_shows("tonight", "NotEnoughBalance").await.assert_shows(&["Not ready: 1 problem"], &["Ready All work"]);
    assert_eq!(findings(&shop, "problems").await, ["default/ FAILING_PROVIDER 0"]);
    let other_tenant = shop.person("tenant").await;
    other_tenant.open("tonight").await.assert_shows(&[], &["NotEnoughBalance"]);

    for topic in ["notify.sms", "report"] {
        shop.schedule(topic, 20, json!({ "topic": topic, "when": { "at": MIDNIGHT } })).await;
    }
    let verdict = shop.api("GET verdict", Value::Null).await;
    let bound = |topic| &verdict["peaks"].as_array().unwrap().iter().find(|it| it["topic"] == topic).unwrap()["bound"];
    assert_eq!(bound("notify.sms"), "FINDING_KIND_FAILING_PROVIDER");
    assert_eq!(bound("report"), "FINDING_KIND_NO_EXECUTOR");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stuck_series_links_to_its_run_and_only_work_past_its_target_is_late() {
    let shop = Shop::start().await;
    let kim = shop.person("operator").await;
    shop.schedule("overdue", 1, json!({ "topic": "mail", "when": { "after": "0s" } })).await;
    shop.schedule("timely", 1, json!({ "topic": "mail", "when": { "after": "230s" } })).await;
    shop.api("PUT topics/mail/target", json!({ "target": "2m" })).await;
    shop.api("PUT series/sync", json!({ "every": "60s", "missed": "all", "trigger": { "topic": "sync" } })).await;
    for outcome in [json!({ "success": {} }), json!({ "retry": { "error": "locked", "retryAfter": "1h" } })] {
        shop.api("POST series/sync/run-now", json!({})).await;
        shop.work("sync", 1, outcome).await;
    }
    shop.world.advance(250).await;
    shop.work("mail", 2, json!({ "success": {} })).await;
    assert_eq!(findings(&shop, "problems").await, ["default/sync STUCK_SERIES 3"]);
    kim.until_shows("tonight", "overdue-0").await.assert_shows(&[], &["timely-0"]);
    let page = kim.until_shows("tonight", "its series has not run 3 of its occurrences").await;
    assert!(page.href("Show trigger").contains("manual-"));
    kim.open("tonight?lang=ko").await.assert_shows(&["시리즈가 3회 실행되지 못했습니다"], &["has not ended"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_series_whose_runs_are_replaced_is_not_called_stuck() {
    let shop = Shop::start().await;
    let nightly = json!({ "cron": "0 0 * * *", "timeZone": "Asia/Seoul", "trigger": { "topic": "sync" } });
    shop.api("PUT series/sync", nightly).await;
    shop.world.advance(4 * 86_400).await;
    shop.work("sync", 1, json!({ "retry": { "error": "locked", "retryAfter": "1h" } })).await;
    let problems = findings(&shop, "problems").await;
    assert!(problems.iter().any(|problem| problem == "default/sync REPLACED_RUNS 3"), "{problems:?}");
    let kim = shop.person("operator").await;
    kim.until_shows("tonight", "were replaced without a success").await.assert_shows(&[], &["has not ended"]);
}
