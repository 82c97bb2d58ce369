//! Tests of unary calls against nodes that are slow, failing or down.

mod fake;

use std::time::Duration;

use client::{Error, Reason};
use fake::{Fault, Net, refusal};
use futures::StreamExt;
use proto::admin::v1::AdvanceClockRequest;
use proto::v1::{
    AbortRequest, CancelRequest, HistoryGap, IfExists, ListCoverage, ListRequest, RetryNowRequest, ScheduleRequest,
    TriggerFilter, WatchEventKind, WatchRequest, WatchResponse,
};
use tonic::Code;

fn request(id: &str) -> ScheduleRequest {
    ScheduleRequest { id: id.to_owned(), topic: "t".to_owned(), ..ScheduleRequest::default() }
}

/// Fails if `Client::reroute_after_failure` does not cache the leader hint (`leaders.hinted`).
#[tokio::test(start_paused = true)]
async fn a_leader_hint_is_followed_and_remembered() {
    let net = Net::with(&["a:1", "b:1"]);
    // One partition whose leader is not known yet.
    net.truth.lock().leaders = vec![(0, String::new(), 0)];
    let client = net.client(&["a:1", "b:1"]).connect().await.unwrap();
    let hint = refusal(Code::Unavailable, "NOT_LEADER", &[("leader_endpoint", "http://b:1")]);
    net.fault("a:1", Fault::Refuse(hint));
    client.schedule_request(request("one")).await.unwrap();
    client.schedule_request(request("two")).await.unwrap();
    assert_eq!(net.calls("schedule"), ["http://a:1", "http://b:1", "http://b:1"]);
}

#[tokio::test(start_paused = true)]
async fn calls_go_straight_to_the_leader_of_their_id() {
    let net = Net::with(&["a:1", "b:1"]);
    net.truth.lock().leaders = vec![(0, "http://a:1".into(), 1), (1, "http://b:1".into(), 1)];
    let client = net.client(&["a:1", "b:1"]).connect().await.unwrap();
    assert_eq!(client.partitions(), 2);
    // Slots 0x2a2 and 0x34f: an even and an odd one.
    client.schedule_request(request("order-1")).await.unwrap();
    client.schedule_request(request("order-3")).await.unwrap();
    assert_eq!(net.calls("schedule"), ["http://a:1", "http://b:1"]);
}

#[tokio::test(start_paused = true)]
async fn a_dead_node_costs_nothing_noticeable() {
    let net = Net::with(&["b:1"]);
    let client = net.client(&["a:1", "b:1"]).connect_lazy().unwrap();
    let begun = tokio::time::Instant::now();
    client.schedule_request(request("one")).await.unwrap();
    assert!(begun.elapsed() < Duration::from_millis(20), "{:?}", begun.elapsed());
}

#[tokio::test(start_paused = true)]
async fn a_node_that_hangs_is_left_after_one_try() {
    let (net, client) = Net::with_client(&["a:1", "b:1"]);
    net.fault("a:1", Fault::Hang);
    let begun = tokio::time::Instant::now();
    client.cancel(CancelRequest { id: "x".into(), ..Default::default() }).await.unwrap();
    assert_eq!(begun.elapsed().as_secs(), 3);
    assert_eq!(net.calls("cancel"), ["http://a:1", "http://b:1"]);
}

#[tokio::test(start_paused = true)]
async fn a_call_without_an_id_is_not_repeated_when_its_outcome_is_unknown() {
    let (net, client) = Net::with_client(&["a:1", "b:1"]);
    net.fault("a:1", Fault::LoseAnswer);
    let error = client.advance_clock(AdvanceClockRequest::default()).await.unwrap_err();
    assert!(error.is_retryable());
    assert_eq!(net.calls("advance_clock").len(), 1);
}

#[tokio::test(start_paused = true)]
async fn a_call_ends_at_its_timeout_with_the_last_reason() {
    let net = Net::with(&["a:1"]);
    let client = net.client(&["a:1"]).timeout(Duration::from_secs(5)).connect_lazy().unwrap();
    for _ in 0..100 {
        net.fault("a:1", Fault::Refuse(refusal(Code::Unavailable, "NO_QUORUM", &[])));
    }
    let begun = tokio::time::Instant::now();
    let error = client.schedule_request(request("one")).await.unwrap_err();
    assert_eq!(error.reason(), Some(&client::Reason::NoQuorum));
    assert!(begun.elapsed() <= Duration::from_secs(5), "{:?}", begun.elapsed());
    assert!(net.calls("schedule").len() > 5);
}

#[tokio::test(start_paused = true)]
async fn a_node_that_lacks_a_partition_is_left_only_if_another_one_has_it() {
    let (net, client) = Net::with_client(&["a:1", "b:1"]);
    let client = client.with_policy(client::retry::Policy { attempts_max: 2, ..client.policy() });
    let refuse = |node| net.fault(node, Fault::Refuse(refusal(Code::Unavailable, "NO_QUORUM", &[])));
    refuse("a:1");
    refuse("b:1");
    client.schedule_request(request("one")).await.unwrap_err();
    assert_eq!(client.endpoint_of("", "two"), "http://a:1");
    refuse("a:1");
    client.schedule_request(request("one")).await.unwrap();
    assert_eq!(client.endpoint_of("", "two"), "http://b:1");
}

#[tokio::test(start_paused = true)]
async fn an_unreachable_node_is_named_in_the_error() {
    let net = Net::default();
    let error = net.client(&["a:1"]).connect().await.err().expect("nobody is there");
    assert!(matches!(&error, Error::Disconnected { endpoint, .. } if endpoint == "http://a:1"), "{error}");
}

#[tokio::test(start_paused = true)]
async fn items_of_a_batch_are_repeated_alone() {
    let (net, client) = Net::with_client(&["a:1"]);
    net.truth.lock().overloaded_once = vec!["b".into()];
    let items = ["a", "b", "c"].map(request).to_vec();
    let results = client.batch_schedule(items).await.unwrap();
    let ids: Vec<String> = results.into_iter().map(|made| made.id).collect();
    assert_eq!(ids, ["a", "b", "c"]);
    assert_eq!(net.calls("batch_schedule").len(), 2);
    assert_eq!(net.ids(), ["a", "b", "c"]);
}

#[tokio::test(start_paused = true)]
async fn a_batch_with_a_failed_item_is_an_error_with_all_results() {
    let (net, client) = Net::with_client(&["a:1"]);
    let client = client.with_policy(client::retry::Policy { attempts_max: 1, ..client.policy() });
    net.truth.lock().overloaded_once = vec!["b".into()];
    let error = client.batch_schedule(["a", "b", "c"].map(request).to_vec()).await.unwrap_err();
    assert_eq!(error.results().iter().map(Result::is_ok).collect::<Vec<_>>(), [true, false, true]);
    assert!(error.to_string().starts_with("1 of 3 items failed, first item 1: "), "{error}");
    assert_eq!(Error::from(error).reason(), Some(&client::Reason::Overloaded));
}

#[tokio::test(start_paused = true)]
async fn an_outage_fails_every_item_of_a_batch() {
    let client = Net::default().client(&["a:1"]).connect_lazy().unwrap();
    let error = client.batch_schedule(["a", "b"].map(request).to_vec()).await.unwrap_err();
    assert!(matches!(error.results(), [Err(Error::Disconnected { .. }), Err(Error::Disconnected { .. })]), "{error}");
}

/// Fails if `Watch::next` does not keep the cursor of the event that it returns.
#[tokio::test(start_paused = true)]
async fn a_watch_resumes_at_its_cursor_when_its_node_stops() {
    let net = Net::with(&["a:1", "b:1"]);
    net.truth.lock().events = (1..=5)
        .map(|n| WatchResponse { kind: WatchEventKind::Changed.into(), cursor: format!("c{n}"), ..Default::default() })
        .collect();
    let client = net.client(&["a:1", "b:1"]).connect_lazy().unwrap();
    let mut watch = client.watch(WatchRequest::default());
    let mut seen = Vec::new();
    for _ in 0..5 {
        seen.push(watch.next().await.unwrap().cursor);
    }
    assert_eq!(seen, ["c1", "c2", "c3", "c4", "c5"]);
    // A watch has no time limit.
    let waited = tokio::time::timeout(Duration::from_secs(3_600), watch.next()).await;
    assert!(waited.is_err());

    let stale = refusal(Code::OutOfRange, "STALE_CURSOR", &[]);
    let mut watch = client.watch(WatchRequest { cursor: "old".into(), ..Default::default() });
    net.fault("a:1", Fault::Refuse(stale.clone()));
    net.fault("b:1", Fault::Refuse(stale));
    let error = watch.next().await.unwrap_err();
    assert_eq!(error.reason(), Some(&client::Reason::StaleCursor));
}

/// Fails if `Watch::next_event` resets the attempts whenever a stream opens.
#[tokio::test(start_paused = true)]
async fn a_watch_that_always_fails_before_its_first_event_returns_the_error() {
    let net = Net::with(&["a:1"]);
    net.truth.lock().watch_error = Some(refusal(Code::Unavailable, "NO_QUORUM", &[]));
    let client = net.client(&["a:1"]).connect_lazy().unwrap();
    let mut watch = client.watch(WatchRequest::default());
    let result = tokio::time::timeout(Duration::from_secs(60), watch.next()).await.expect("the watch gives up");
    assert_eq!(result.unwrap_err().reason(), Some(&Reason::NoQuorum));
}

/// Fails if ids use this machine's time, or if the first REQUEST_TOO_OLD from a server with another time is final.
#[tokio::test(start_paused = true)]
async fn a_request_id_has_the_time_of_the_server() {
    let (net, client) = Net::with_client(&["a:1"]);
    let cancel = || CancelRequest { id: "x".into(), ..CancelRequest::default() };
    let mut refused = refusal(Code::FailedPrecondition, "REQUEST_TOO_OLD", &[("window_ms", "86400000")]);
    refused.metadata_mut().insert(client::proto::TIME_HEADER, "4102444800000".parse().unwrap());
    net.fault("a:1", Fault::Refuse(refused.clone()));
    client.cancel(cancel()).await.unwrap();
    let ids = net.truth.lock().requests.clone();
    assert_eq!((ids.len(), &ids[1][..13]), (2, "03bb2cc3-d800"), "{ids:?}");
    // An id chosen by the caller is not replaced.
    net.fault("a:1", Fault::Refuse(refused));
    let own = CancelRequest { request_id: ids[0].clone(), ..cancel() };
    assert_eq!(client.cancel(own).await.unwrap_err().reason(), Some(&client::Reason::RequestTooOld));
}

#[tokio::test(start_paused = true)]
async fn a_restart_and_an_abort_are_retried_with_the_request_id_that_the_client_generated() {
    let (net, client) = Net::with_client(&["a:1"]);
    net.fault("a:1", Fault::LoseAnswer);
    client.schedule("t", "x").after(Duration::from_secs(1)).if_exists(IfExists::Restart).send().await.unwrap();
    net.fault("a:1", Fault::LoseAnswer);
    client.abort(AbortRequest { id: "x".into(), ..Default::default() }).await.unwrap();
    let ids = net.truth.lock().requests.clone();
    assert!(ids.len() == 4 && ids.iter().all(|id| !id.is_empty()), "{ids:?}");
    assert!(ids[0] == ids[1] && ids[1] != ids[2] && ids[2] == ids[3], "{ids:?}");
}

#[tokio::test(start_paused = true)]
async fn not_retrying_is_another_reason() {
    let client = Net::with(&["a:1"]).client(&["a:1"]).connect_lazy().unwrap();
    let error = client.retry_now(RetryNowRequest { id: "x".into(), ..Default::default() }).await.unwrap_err();
    assert_eq!(error.reason(), Some(&Reason::Other("NOT_RETRYING".into())));
}

#[tokio::test(start_paused = true)]
async fn a_bulk_change_follows_all_pages_and_returns_the_total() {
    let client = Net::with(&["a:1"]).client(&["a:1"]).connect_lazy().unwrap();
    assert_eq!(client.requeue_dead_letters(TriggerFilter::default()).await.unwrap(), 5);
}

#[tokio::test(start_paused = true)]
async fn a_generated_id_has_the_tag_of_its_links() {
    let (net, client) = Net::with_client(&["a:1"]);
    let stream = client.stream_scheduler(Default::default()).await;
    let batch = client.batch_schedule(vec![client.schedule("t", "").depends_on(["a-{o7}"]).into_request().unwrap()]);
    let made = [
        (client.schedule("t", "").parent("report-{c9}").send().await, "{c9}-"),
        (stream.schedule("t", "").strict().concurrency("shop-3", 5).send().await, "{shop-3}-"),
        (Ok(batch.await.unwrap().remove(0)), "{o7}-"),
        (client.schedule("t", "").wait_for_dead_letters().children().send().await, ""),
    ];
    let ids = made.map(|(made, prefix)| {
        let id = made.unwrap().id;
        assert_eq!(id.strip_prefix(prefix).map(str::len), Some(36), "{id}");
        id
    });
    let sent = ids.map(|id| net.truth.lock().triggers[&id].clone());
    assert_eq!(sent[1].concurrency, Some(proto::v1::Concurrency { key: "shop-3".into(), limit: 5, strict: true }));
    assert_eq!(sent[3].children, Some(proto::v1::Children { wait_for_dead_letters: true }));
    assert!(sent.iter().all(|request| request.when.is_none()));
    for (key, length) in [("k".repeat(89), 128), ("k".repeat(90), 0), ("a}b".to_owned(), 0)] {
        assert_eq!(stream.schedule("t", "").concurrency(key, 1).send().await.unwrap().id.len(), length);
    }
    let unlinked = client.schedule("t", "").after(Duration::ZERO).parent("").send().await;
    assert_eq!(unlinked.unwrap_err().to_string(), "parent: is empty");
}

#[tokio::test(start_paused = true)]
async fn a_wait_outlasts_hanging_nodes_and_an_outage() {
    let (net, client) = Net::with_client(&["a:1", "b:1"]);
    let (begun, second) = (tokio::time::Instant::now(), Duration::from_secs(1));
    net.truth.lock().ends_at = Some(begun + 100 * second);
    net.fault("a:1", Fault::Hang);
    let outage = async {
        tokio::time::sleep(20 * second).await;
        assert!(net.calls("wait").contains(&"http://b:1".into()), "it has left the node that hangs");
        net.kill("a:1");
        net.kill("b:1");
        tokio::time::sleep(60 * second).await;
        net.start("a:1");
    };
    let (trigger, ()) = tokio::join!(client.wait(Default::default(), Duration::MAX), outage);
    assert_eq!((trigger.unwrap().state(), begun.elapsed().as_secs()), (proto::v1::TriggerState::Cancelled, 100));
}

#[tokio::test(start_paused = true)]
async fn a_wait_ends_at_its_deadline_or_with_a_permanent_error() {
    let (net, client) = Net::with_client(&["a:1"]);
    let not_found = Fault::Refuse(refusal(Code::NotFound, "NOT_FOUND", &[]));
    for (fault, timeout, expected) in [
        (None, 0, (0, "no answer within 0 ms")),
        (None, 12, (12, "no answer within 12000 ms")),
        (Some(not_found), 12, (0, "no (NOT_FOUND)")),
        (Some(Fault::Hang), 1, (4, "no answer within 1000 ms")),
    ] {
        fault.into_iter().for_each(|fault| net.fault("a:1", fault));
        let begun = tokio::time::Instant::now();
        let error = client.wait(Default::default(), Duration::from_secs(timeout)).await.unwrap_err();
        assert_eq!((begun.elapsed().as_secs(), error.to_string().as_str()), expected);
    }
}

#[tokio::test(start_paused = true)]
async fn a_list_that_may_lack_a_match_ends_with_an_error() {
    let net = Net::with(&["a:1"]);
    let client = net.client(&["a:1"]).connect().await.unwrap();
    let gap = ListCoverage { gaps: vec![HistoryGap::default()], ..Default::default() };
    let new_leader = ListCoverage { new_leader: true, ..Default::default() };
    for (with_history, coverage, expected) in [
        (true, Some(ListCoverage::default()), "found"),
        (true, Some(gap.clone()), "found INCOMPLETE_LIST"),
        (true, Some(new_leader), "found INCOMPLETE_LIST"),
        (false, Some(gap), "found INCOMPLETE_LIST"),
        (false, None, "found"),
    ] {
        net.truth.lock().coverage = coverage;
        let items = client.list_all(ListRequest { with_history, ..Default::default() }).map(|item| match item {
            Ok(trigger) => trigger.id,
            Err(error) => error.reason().unwrap().as_str().to_owned(),
        });
        assert_eq!(items.collect::<Vec<_>>().await.join(" "), expected);
    }
}
