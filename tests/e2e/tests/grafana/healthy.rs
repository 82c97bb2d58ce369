//! Evaluates every expression against a healthy cluster under load.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use client::Client;
use client::retry::Policy;
use e2e::{Scene, in_ms};
use harness::worker::Act;
use harness::{caller, record, wait};
use proto::sale::v1::{
    EnterLineRequest, Item, JoinLineRequest, Line, PayOrderRequest, PlaceOrderRequest, PutSaleRequest, Sale,
};
use proto::series::v1::{PutSeriesRequest, Series, Template, series::Rule};
use proto::v1;
use proto::wallet::v1::ChargeWalletRequest;
use serde_json::Value;

use crate::dashboards::{self, string, substitute};
use crate::prometheus::Prometheus;
use crate::selectors;

/// Metrics that have no series on a healthy new cluster, each with the reason.
const EMPTY: &[(&str, &str)] = &[
    ("bosingak_wheel_recount_seconds", "a coarse slot is counted when its time comes near, hours ahead"),
    ("bosingak_raft_checkpoint_seconds", "a checkpoint is made after five minutes or many bytes"),
    ("bosingak_gifts_attention", "no gift needs manual review"),
    ("bosingak_orders_attention", "no order waits for a human"),
    ("bosingak_provider_failing", "no provider fails"),
    ("bosingak_topic_failing_triggers", "no job fails eight times"),
    ("bosingak_unserved_triggers", "every topic has an executor; faults.rs has one without"),
    ("bosingak_topic_no_executor_triggers", "the same"),
    ("bosingak_topic_past_target_seconds", "no trigger is late"),
    ("bosingak_topic_in_flight_triggers", "jobs end at once"),
    ("bosingak_verdict_problems", "the verdict has no problem; faults.rs has some"),
    ("bosingak_gifts_total", "there are no gifts; tonight.rs has some"),
    ("bosingak_certificate_remaining_seconds", "this cluster has no TLS"),
    ("bosingak_gift_sends_total", "executors of gifts tell it, and there is none"),
    ("bosingak_payment_confirms_total", "the same"),
];

/// Alerts that measure the machine, and remember a stall for minutes. A busy machine rightly raises them.
const RAISED_BY_A_STALL: &[&str] = &[
    "BosingakLatenessBurn",
    "BosingakLeaderChanges",
    "BosingakNamespaceOverloads",
    "BosingakNodeUnfit",
    "BosingakNotReady",
    "BosingakPeerSlow",
    "BosingakProposalsFailing",
    "BosingakSeriesSkipping",
    "BosingakSyncSlow",
];

/// The time allowed for Prometheus to collect enough samples for one-minute ranges.
const PATIENCE: Duration = Duration::from_secs(120);

fn asks(list: &[&str], expression: &str) -> bool {
    selectors::of(expression).iter().any(|selector| list.contains(&name(selector)))
}

/// Returns the metric name of a selector, without the suffixes of a histogram.
fn name(selector: &str) -> &str {
    let name = selector.split('{').next().unwrap_or(selector);
    ["_bucket", "_count", "_sum"].iter().find_map(|part| name.strip_suffix(part)).unwrap_or(name)
}

/// On a real cluster with executors and triggers, the expressions of panels and recording rules return series. The
/// inputs of every alert exist, and no alert fires.
///
/// Fails if a metric or label is renamed in the code but not in a panel or rule that uses it.
#[tokio::test]
async fn every_expression_returns_a_series_and_no_alert_is_raised() {
    let directory = tempfile::tempdir().unwrap();
    let scene = Scene::three_with_key(directory.path()).await.unwrap();
    let prometheus = Prometheus::watch(&scene.cluster).await;
    // In each round one trigger fails permanently, one is retried, and the others succeed.
    let act = |delivery: &v1::Delivery| match (delivery.id.as_str(), delivery.attempt) {
        (id, 1) if id.ends_with("-again") => Act::Retry(Some(Duration::from_millis(10))),
        (id, _) if id.ends_with("-dead") => Act::Fail,
        _ => Act::Succeed,
    };
    let _worker = scene.worker("e1", "panels", act).await.unwrap();
    let _payments = scene.worker("e2", "payment.confirm", act).await.unwrap();

    let client = Client::connect(scene.cluster.endpoints().join(",")).await.unwrap();
    let client = client.with_policy(Policy { total: PATIENCE, attempt: e2e::PATIENCE, ..Policy::default() });
    // Paused work within 24 hours would be a problem of the verdict.
    scene.session(1).schedule(record::request("held", "paused", in_ms(172_800_000))).await.unwrap();
    client.pause_topic(v1::PauseTopicRequest { name: "paused".into(), ..Default::default() }).await.unwrap();
    let open =
        v1::ScheduleRequest { children: Some(v1::Children::default()), ..record::request("open", "panels", in_ms(0)) };
    client.send(open).await.unwrap();
    let rule = Some(Rule::Every(prost_types::Duration { seconds: 5, nanos: 0 }));
    let trigger = Some(Template { topic: "panels".into(), ..Template::default() });
    let series = Some(Series { id: "often".into(), rule, trigger, ..Series::default() });
    client.send(PutSeriesRequest { series, ..Default::default() }).await.unwrap();

    let wanted = wanted(&prometheus).await;
    let deadline = Instant::now() + PATIENCE;
    for round in 0.. {
        work(&scene, round).await;
        sell(&client, round).await;
        let missing = missing(&prometheus, &wanted).await;
        if missing.is_empty() {
            break;
        }
        assert!(Instant::now() < deadline, "return no series:\n{}", missing.join("\n"));
    }
    is_silent(&prometheus).await;
}

/// Schedules triggers of every kind, and reads through every node.
async fn work(scene: &Scene, round: u32) {
    let session = scene.session(1);
    for (node, kind) in (0..).zip(["a", "b", "c", "again", "dead"]) {
        let id = format!("{round}-{node}-{kind}");
        session.schedule(record::request(id, "panels", in_ms(20))).await.unwrap();
    }
    session.schedule(record::request(format!("{round}-pending"), "panels", in_ms(7_200_000))).await.unwrap();
    for node in scene.cluster.nodes() {
        // Call every node, so that some calls are forwarded. One call returns NOT_FOUND.
        let through = caller::Caller::new(&[node.endpoint()]).unwrap();
        record::get(&through, "default", &format!("{round}-pending")).await.unwrap();
        record::get(&through, "default", "unknown").await.unwrap_err();
    }
}

/// Lets two users pass the line of an open sale and order. One pays from a wallet. In the first round, the other tries
/// to pay from an empty wallet.
async fn sell(client: &Client, round: u32) {
    let at = |from_now: i64| Some(prost_types::Timestamp { seconds: in_ms(from_now) / 1_000, nanos: 0 });
    let (items, line) =
        (vec![Item { id: "mug".into(), stock: 1_000_000, price_won: 100, ..Item::default() }], Some(Line::default()));
    let sale =
        Sale { id: "noon".into(), opens_at: at(-60_000), closes_at: at(3_600_000), items, line, ..Sale::default() };
    client.send(PutSaleRequest { sale: Some(sale), ..Default::default() }).await.unwrap();
    let charge = ChargeWalletRequest {
        user_id: format!("rich-{round}"),
        charge_id: "a".into(),
        amount_won: 200,
        ..Default::default()
    };
    client.send(charge).await.unwrap();
    for (name, pays) in [("rich", true), ("poor", round == 0)] {
        let (sale, user) = (|| "noon".to_owned(), || format!("{name}-{round}"));
        client.send(JoinLineRequest { sale_id: sale(), user_id: user(), ..Default::default() }).await.unwrap();
        client.send(EnterLineRequest { sale_id: sale(), user_id: user(), ..Default::default() }).await.unwrap();
        client
            .send(PlaceOrderRequest {
                sale_id: sale(),
                id: user(),
                item_id: "mug".into(),
                user_id: user(),
                ..Default::default()
            })
            .await
            .unwrap();
        if pays {
            client
                .send(PayOrderRequest {
                    sale_id: sale(),
                    order_id: user(),
                    provider: "wallet".into(),
                    amount_won: 100,
                    ..Default::default()
                })
                .await
                .unwrap();
        }
    }
}

/// Returns every expression that must return a series, with the name of its panel or rule.
async fn wanted(prometheus: &Prometheus) -> Vec<(String, String)> {
    let mut wanted = Vec::new();
    for dashboard in dashboards::all() {
        for (place, expression) in dashboard.expressions() {
            wanted.push((place, substitute(&expression)));
        }
    }
    let rules = prometheus.rules().await.unwrap();
    for rule in of_groups(&rules) {
        let (place, expression) = (string(&rule["name"]).to_owned(), string(&rule["query"]));
        // An inactive alert returns nothing, so check that its inputs exist.
        if rule["type"] == "alerting" {
            let selectors = selectors::of(expression).into_iter().filter(|selector| name(selector) != "ALERTS");
            wanted.extend(selectors.map(|selector| (place.clone(), selector)));
        } else {
            wanted.push((place, expression.to_owned()));
        }
    }
    for dashboard in dashboards::all() {
        for (variable, label, selector) in dashboard.variables() {
            let values = prometheus.label_values(&label, &substitute(&selector)).await.unwrap();
            assert!(!values.is_empty(), "{}: variable {variable} has no values", dashboard.name);
        }
    }
    assert!(wanted.len() > 100, "{}", wanted.len());
    wanted
}

fn of_groups(rules: &Value) -> impl Iterator<Item = &Value> {
    let groups = rules["groups"].as_array().expect("groups of rules");
    groups.iter().flat_map(|group| group["rules"].as_array().expect("rules"))
}

async fn missing(prometheus: &Prometheus, wanted: &[(String, String)]) -> Vec<String> {
    let empty: Vec<&str> = EMPTY.iter().map(|(metric, _)| *metric).collect();
    let mut answers: BTreeMap<&str, bool> = BTreeMap::new();
    let mut missing = Vec::new();
    for (place, expression) in wanted {
        let may_be_empty = asks(&empty, expression);
        let answered = match answers.get(expression.as_str()) {
            Some(answered) => *answered,
            None => {
                // Every expression must parse, even one that may be empty.
                let series = prometheus.query(expression).await;
                let answered = !series.unwrap_or_else(|error| panic!("{place}: {expression}: {error}")).is_empty();
                answers.insert(expression, answered);
                answered
            }
        };
        if !answered && !may_be_empty {
            missing.push(format!("{place}: {expression}"));
        }
    }
    missing
}

/// Waits until every rule has been evaluated and no alert is pending or firing, apart from [`RAISED_BY_A_STALL`].
async fn is_silent(prometheus: &Prometheus) {
    let is_raised = |rule: &Value| {
        rule["type"] == "alerting" && rule["state"] != "inactive" && !RAISED_BY_A_STALL.contains(&string(&rule["name"]))
    };
    let raised = async || {
        let rules = prometheus.rules().await?;
        let raised: Vec<String> =
            of_groups(&rules).filter(|rule| rule["health"] != "ok" || is_raised(rule)).map(Value::to_string).collect();
        if raised.is_empty() { Ok(()) } else { Err(raised.join("\n")) }
    };
    wait::until("silence of a healthy cluster's alerts", e2e::PATIENCE, raised).await.unwrap();
}
