//! The usage of namespaces: which calls count, and how the list and the metrics show it.

use futures::future::join_all;
use futures::{StreamExt, stream};
use node::config::Config;
use node::fairness::Usage;
use node::time::clock::Clock;
use proto::v1;
use serde_json::{Value, json};
use server::start::Server;

use crate::http::support::{Http, column, in_an_hour};
use crate::support::{HOUR, One, after, bind_members, outcome, poll_request, until, within};

const BASE: &str = "/v1/namespaces/default";

async fn list_with_usage(http: &Http) -> Value {
    http.get("/v1/namespaces?withUsage=true").await.json["namespaces"].take()
}

/// Returns one id for each partition. The node that a test calls forwards the calls for the second.
fn local_and_remote_id(one: &One, prefix: &str) -> [String; 2] {
    [0, 1].map(|partition| {
        let mut ids = (0..).map(|number| format!("{prefix}-{number}"));
        ids.find(|id| one.partition_of(id).number() == partition).unwrap()
    })
}

#[tokio::test(flavor = "multi_thread")]
async fn every_call_counts_once_where_it_arrives() {
    let (one, http) = One::start().await.with_http().await;
    let calls_at = |partition| one.host(partition).node().fairness().account("default").total(Usage::Calls);
    let mut expected = 0;
    let mut assert_added = |calls: u64, what: &str| {
        expected += calls;
        assert_eq!((calls_at(0), calls_at(1)), (expected, 0), "{what}");
    };
    let ids = local_and_remote_id(&one, "single");
    let requests = |prefix| local_and_remote_id(&one, prefix).map(|id| after(&id, "t", HOUR));

    for request in requests("single") {
        one.scheduler().schedule(request.clone()).await.unwrap();
        let replacement = v1::ScheduleRequest { if_exists: v1::IfExists::Replace.into(), ..request };
        one.scheduler().schedule(replacement).await.unwrap();
    }
    assert_added(4, "schedules and replacements");
    one.scheduler().batch_schedule(v1::BatchScheduleRequest { items: requests("batch").into() }).await.unwrap();
    assert_added(2, "a batch");
    let items = requests("stream").map(|item| v1::ScheduleStreamRequest { sequence: 0, item: Some(item) });
    within(one.scheduler().schedule_stream(stream::iter(items)).await.unwrap().into_inner().count()).await;
    assert_added(2, "a stream");
    let items = ids.clone().map(|id| v1::CancelRequest { id, ..Default::default() }).into();
    one.scheduler().batch_cancel(v1::BatchCancelRequest { items }).await.unwrap();
    assert_added(2, "cancellations");
    one.scheduler().list(v1::ListRequest::default()).await.unwrap();
    one.scheduler().watch(v1::WatchRequest { id: ids[1].clone(), ..Default::default() }).await.unwrap();
    assert_added(2, "a search and a watch");

    let http_ids = local_and_remote_id(&one, "http");
    let schedules = json!({ "items": http_ids.each_ref().map(|id| in_an_hour(id)) });
    assert_eq!(http.post(&format!("{BASE}/batch/schedule"), schedules).await.status, 200);
    let cancellations = json!({ "items": http_ids.map(|id| json!({ "id": id })) });
    assert_eq!(http.post(&format!("{BASE}/batch/cancel"), cancellations).await.status, 200);
    assert_added(4, "batches over HTTP");
    for path in ["triggers", &format!("triggers/{}", ids[1]), &format!("sales/{}", ids[1])] {
        http.get(&format!("{BASE}/{path}")).await;
        assert_added(1, path);
    }

    one.executor().poll(poll_request("worker", "t", 1, 0)).await.unwrap();
    assert_added(1, "a poll");
    let success = |id| {
        outcome(&v1::Delivery { id, ..Default::default() }, v1::delivery_outcome::Outcome::Success(Default::default()))
    };
    let outcomes = ids.map(success).into();
    one.executor()
        .complete(v1::CompleteRequest { executor: "worker".into(), outcomes, ..Default::default() })
        .await
        .unwrap();
    assert_added(2, "outcomes");
    one.work("executor", "t").await;
    assert_added(2, "the streams of an executor");
    http.get("/v1/forecast").await;
    let listed = list_with_usage(&http).await;
    assert_added(0, "calls about the whole cluster");

    assert_eq!(listed[0]["usage"]["calls"], expected.to_string());
    assert_ne!(listed[0]["usage"]["writtenBytes"], "0");
    assert!(!one.server.node().fairness().is_shared());
    let is_named = |line: &str| line.starts_with("bosingak_namespace_calls_total{") && line.contains("\"default\"}");
    until(async || one.metrics().await.lines().any(is_named).then_some(())).await;
    one.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_list_has_namespaces_that_only_search_and_marks_a_missing_node() {
    let dir = tempfile::tempdir().unwrap();
    let config =
        |node_id| Config { node_id, partition_count: 1, ..Config::for_tests(dir.path().join(format!("{node_id}"))) };
    let nodes = bind_members([1, 2, 3].map(config)).await.into_iter();
    let started = join_all(nodes.map(|(config, listeners)| Server::start(config, listeners, Clock::real()))).await;
    let mut servers: Vec<Server> = started.into_iter().map(Result::unwrap).collect();
    within(join_all(servers.iter().map(|server| server.node().wait_until_ready()))).await;
    // The last one is stopped, and must not be the leader.
    servers.sort_by_key(|server| server.node().led_replicas().is_empty());

    for server in &servers {
        let http = Http::at(&server.addresses().client.to_string()).await;
        for (namespace, is_shared) in [("a", false), ("b", true)] {
            assert_eq!(http.get(&format!("/v1/namespaces/{namespace}/triggers?label=k=v")).await.status, 200);
            assert_eq!(server.node().fairness().is_shared(), is_shared);
        }
    }
    let http = Http::at(&servers[0].addresses().client.to_string()).await;
    assert_eq!(http.get("/v1/namespaces").await.json["namespaces"], json!([]));
    let listed =
        until(async || Some(list_with_usage(&http).await).filter(|list| list[0]["usage"]["partial"] == false)).await;
    assert_eq!(column(&listed, "name"), ["a", "b"]);
    assert_eq!(listed[0]["usage"]["calls"], "3");

    within(servers.pop().unwrap().stop_without_handover()).await;
    let listed =
        until(async || Some(list_with_usage(&http).await).filter(|list| list[0]["usage"]["calls"] == "2")).await;
    assert_eq!(listed[0]["usage"]["partial"], true);
    within(join_all(servers.into_iter().map(Server::stop_without_handover))).await;
}
