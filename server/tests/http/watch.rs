//! Watches over server-sent events: the initial listing, changes, and resuming after a broken connection.

use std::time::Duration;

use proto::v1;
use reqwest::Method;
use serde_json::{Value, json};

use crate::http::support::{Http, TRIGGERS, in_an_hour, proto_json};
use crate::support::{One, after, until, within};

const WATCH: &str = "/v1/namespaces/default/watch";

/// A stream of events, read as a browser would.
pub struct Events {
    response: reqwest::Response,
    text: String,
    comments: usize,
}

#[derive(Debug)]
pub struct Event {
    pub name: String,
    pub id: String,
    pub data: Value,
}

impl Events {
    pub fn new(response: reqwest::Response) -> Events {
        Events { response, text: String::new(), comments: 0 }
    }

    async fn open(http: &Http, query: &str, last: &str) -> Events {
        let mut request = http.request(Method::GET, &format!("{WATCH}?{query}"));
        if !last.is_empty() {
            request = request.header("last-event-id", last);
        }
        let response = within(request.send()).await.expect("answered");
        assert_eq!(response.status(), 200);
        let header = |name: &str| response.headers()[name].to_str().expect("text");
        assert_eq!((header("content-type"), header("cache-control")), ("text/event-stream", "no-store"));
        assert_eq!(header("x-accel-buffering"), "no");
        Events::new(response)
    }

    /// Returns the next block of lines, or `None` at the end of the stream.
    pub async fn block(&mut self) -> Option<String> {
        loop {
            if let Some((block, rest)) = self.text.split_once("\n\n") {
                let (block, rest) = (block.to_owned(), rest.to_owned());
                self.text = rest;
                return Some(block);
            }
            let chunk = within(self.response.chunk()).await.expect("no error")?;
            self.text.push_str(std::str::from_utf8(&chunk).expect("UTF-8"));
        }
    }

    pub async fn next(&mut self) -> Option<Event> {
        loop {
            let block = self.block().await?;
            let field = |name: &str| {
                let line = block.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(':'));
                line.map(|value| value.strip_prefix(' ').unwrap_or(value).to_owned())
            };
            let Some(data) = field("data") else {
                assert!(block.starts_with(':'), "{block:?}");
                self.comments += 1;
                continue;
            };
            let data = serde_json::from_str(&data).expect("JSON");
            return Some(Event { name: field("event").expect("a name"), id: field("id").unwrap_or_default(), data });
        }
    }

    async fn expect(&mut self, http: &Http, name: &str, id: Option<&str>) -> Event {
        let event = self.next().await.expect("an event");
        http.check_schema(json!({ "$ref": "#/components/schemas/WatchResponse" }), &event.data, name);
        assert_eq!(event.name, name, "{event:?}");
        assert_eq!(event.data["trigger"].get("id").and_then(Value::as_str), id, "{event:?}");
        assert_eq!(event.data["cursor"], event.id, "{event:?}");
        event
    }
}

/// Fails if an event's id is not the cursor after it, or if `Last-Event-ID` is ignored.
#[tokio::test(flavor = "multi_thread")]
async fn a_watch_resumes_at_its_cursor() {
    let one = One::start_with(|config| {
        config.partition_count = 1;
        config.canary_interval = None;
    })
    .await;
    let http = Http::of(&one).await;
    assert_eq!(http.post(TRIGGERS, in_an_hour("a")).await.status, 201);
    let mut events = Events::open(&http, "topic=t", "").await;
    let listed = events.expect(&http, "listed", Some("a")).await;
    assert_eq!(listed.id, "", "while listing there is nothing to go on from");
    let synced = events.expect(&http, "synced", None).await;
    assert_eq!(http.post(TRIGGERS, in_an_hour("b")).await.status, 201);
    let first = events.expect(&http, "changed", Some("b")).await;
    let request = v1::GetRequest { id: "b".into(), ..Default::default() };
    let found = one.scheduler().get(request).await.expect("found").into_inner().trigger.expect("a trigger");
    assert_eq!(first.data["trigger"], proto_json("bosingak.v1.Trigger", &found));
    drop(events);

    // A resumed watch sends the changes since the cursor, and not the initial listing.
    assert_eq!(http.post(TRIGGERS, in_an_hour("c")).await.status, 201);
    one.scheduler().schedule(after("other", "u", Duration::from_secs(3_600))).await.expect("scheduled");
    let mut events = Events::open(&http, "topic=t", &synced.id).await;
    events.expect(&http, "changed", Some("b")).await;
    events.expect(&http, "changed", Some("c")).await;
    assert_eq!(http.post(&format!("{TRIGGERS}/a/cancel"), json!({})).await.status, 200);
    let changed = events.expect(&http, "changed", Some("a")).await;
    assert_eq!(changed.data["trigger"]["state"], "TRIGGER_STATE_CANCELLED");

    // The cursor also works in the query, here with filters for id and state.
    let mut events = Events::open(&http, &format!("id=a&state=cancelled&cursor={}", synced.id), "").await;
    events.expect(&http, "changed", Some("a")).await;
    one.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_idle_stream_has_heartbeats_and_reports_why_it_ends() {
    let one = One::start_with(|config| {
        config.canary_interval = None;
        config.sse_heartbeat_interval = Duration::from_millis(5);
    })
    .await;
    let http = Http::of(&one).await;
    let mut events = Events::open(&http, "", "").await;
    events.expect(&http, "synced", None).await;
    for _ in 0..3 {
        assert!(events.block().await.expect("a comment").starts_with(':'));
    }
    let stopping = tokio::spawn(one.stop());
    let last = events.next().await.expect("a reason");
    assert_eq!((last.name.as_str(), last.data["reason"].as_str()), ("problem", Some("SHUTTING_DOWN")));
    http.check_schema(json!({ "$ref": "#/components/schemas/Problem" }), &last.data, "problem");
    assert!(events.next().await.is_none());
    within(stopping).await.expect("stopped");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cursor_that_is_too_old_lists_anew_and_a_wrong_one_is_rejected() {
    let (one, http) = One::start_with(|config| config.canary_interval = None).await.with_http().await;
    // Make more changes than the feed retains, all in one partition.
    for batch in 0..17 {
        let hour = Duration::from_secs(3_600);
        let items = (0..1_000).map(|item| after(&format!("{{same}}-{batch}-{item}"), "seen", hour)).collect();
        one.scheduler().batch_schedule(v1::BatchScheduleRequest { items }).await.expect("scheduled");
    }
    let zero = "0000000000000000";
    let cursor = format!("00000000{zero}{zero}00000001{zero}{zero}");
    let mut events = Events::open(&http, "topic=seen", &cursor).await;
    events.expect(&http, "listed", Some("{same}-0-0")).await;
    drop(events);
    for (query, field) in
        [("cursor=xyz", "cursor"), ("topic=a/b", "topic"), ("state=lost", "state[0]"), ("id=a%20b", "id")]
    {
        let refused = http.get(&format!("{WATCH}?{query}")).await;
        assert_eq!((refused.reason(), refused.fields()), ((400, "INVALID_FIELD"), vec![field]), "{query}");
    }
    one.stop().await;
}

/// Fails if a closed watch still counts against the limit.
#[tokio::test(flavor = "multi_thread")]
async fn watches_are_bounded_and_leave_nothing_behind() {
    let (one, http) = One::start_with(|config| config.canary_interval = None).await.with_http().await;
    // Use streams of one HTTP/2 connection. That many HTTP/1.1 connections would exceed the limit on open files.
    let mut open = Vec::new();
    for _ in 0..rpc::http::WATCHES_MAX {
        let mut channel = one.channel.clone();
        let request = tonic::codegen::http::Request::get(WATCH).body(tonic::body::Body::empty()).expect("a request");
        tower::ServiceExt::ready(&mut channel).await.expect("ready");
        let response = within(tower::Service::call(&mut channel, request)).await.expect("answered");
        assert_eq!(response.status(), 200);
        open.push(response);
    }
    let refused = http.get(WATCH).await;
    assert_eq!(refused.reason(), (429, "OVERLOADED"));
    assert_eq!(refused.header("retry-after"), "1");
    drop(open);
    until(async || (http.request(Method::GET, WATCH).send().await.expect("answered").status() == 200).then_some(()))
        .await;
    one.stop().await;
}
