//! The rotation of a payload key on one node. Removing the old key shows which key has encrypted a payload.

use std::time::Duration;

use proto::series::v1 as series;
use proto::v1;
use proto::v1::IfExists::{Keep, Replace, Restart, Same};
use proto::v1::operation::Operation;

use super::HOUR;
use super::calls::{reason, start};
use super::sealed::{PHONE, Site};
use crate::results::{complete, take, with_output};
use crate::support::{after, until};

/// Installs these keys, and selects the last.
async fn use_keys(site: &Site, digits: &[&str]) {
    site.write_keys(digits);
    site.seal(true).await;
}

fn schedule(id: &str, if_exists: v1::IfExists, payload: &'static str) -> v1::ScheduleRequest {
    v1::ScheduleRequest { if_exists: if_exists.into(), payload: payload.into(), ..after(id, "t", HOUR) }
}

#[tokio::test(flavor = "multi_thread")]
async fn all_keys_decrypt_and_only_the_selected_one_encrypts() {
    let (site, client) = start().await;
    let channel = &site.one.channel;
    let limits = Some(v1::TopicLimits { history: Some(v1::HistoryLevel::Full.into()), ..Default::default() });
    let keep_payloads = v1::UpdateTopicRequest { name: "t".into(), limits, ..Default::default() };
    until(async || site.one.topics().update_topic(keep_payloads.clone()).await.ok()).await;
    let job = |id: &str| v1::ScheduleRequest { payload: PHONE.into(), ..after(id, "t", Duration::ZERO) };
    let kept = async |id: &str| {
        let request = v1::GetRequest { id: id.into(), with_history: true, ..Default::default() };
        let trigger = client.get(request).await.unwrap();
        [trigger.payload, trigger.output]
    };
    let warns_of_unused_key = || {
        let warnings = node::health::warnings::for_cluster(site.one.server.node());
        warnings.iter().any(|text| text.contains("the last key in default.key is not in use"))
    };
    site.seal(true).await;
    client.send(job("{t}old")).await.unwrap();
    assert_eq!(complete(channel, vec![with_output(&take(channel, 1).await[0], "first")]).await, ["Accepted"]);

    site.write_keys(&["a", "b"]);
    until(async || warns_of_unused_key().then_some(())).await;
    client.send(job("{t}between")).await.unwrap();
    site.seal(true).await;
    assert!(!warns_of_unused_key());
    let between = take(channel, 1).await.remove(0);
    assert_eq!(between.payload, PHONE);
    assert_eq!(complete(channel, vec![with_output(&between, "second")]).await, ["Accepted"]);

    let depends_on = vec!["{t}old".into(), "{t}between".into()];
    client.send(v1::ScheduleRequest { depends_on, ..job("{t}new") }).await.unwrap();
    let new = take(channel, 1).await.remove(0);
    let mut outputs: Vec<_> = new.dependencies.iter().map(|dependency| dependency.output.clone()).collect();
    outputs.sort();
    assert_eq!(outputs, ["first", "second"]);
    assert_eq!(complete(channel, vec![with_output(&new, "third")]).await, ["Accepted"]);
    assert_eq!(kept("{t}old").await, [PHONE, "first"]);
    assert_eq!(kept("{t}between").await, [PHONE, "second"]);

    site.write_keys(&["b"]);
    until(async || (kept("{t}old").await == ["", ""]).then_some(())).await;
    assert_eq!(kept("{t}between").await, ["", "second"]);
    assert_eq!(kept("{t}new").await, [PHONE, "third"]);
    site.one.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_invalid_line_stops_the_rotation_but_no_work() {
    let (site, client) = start().await;
    let node = site.one.server.node();
    site.seal(true).await;
    site.write_keys(&["a", "x"]);
    let seal = v1::UpdateNamespaceRequest { sealed: Some(true), ..Default::default() };
    assert_eq!(reason(client.send(seal).await), "NOT_CONFIGURED");
    let is_about_line = |text: &String| text.contains("a line of default.key is ignored");
    until(async || node::health::warnings::for_cluster(node).into_iter().find(is_about_line)).await;
    assert_eq!(node.payload_keyring().reload_keys("default").unwrap().len(), 1);
    client.send(v1::ScheduleRequest { payload: PHONE.into(), ..after("job", "t", Duration::ZERO) }).await.unwrap();
    assert_eq!(take(&site.one.channel, 1).await[0].payload, PHONE);

    // Overwriting the file still destroys its keys.
    site.write_keys(&["x"]);
    until(async || site.get("job").await.unreadable.then_some(())).await;
    site.one.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_retry_is_recognized_under_every_later_key() {
    let (site, client) = start().await;
    let keys = ["a", "b", "c"];
    for (index, current) in keys.iter().enumerate() {
        use_keys(&site, &keys[..=index]).await;
        // Each key has its own requests. Those of the earlier keys are retries.
        for key in &keys[..=index] {
            let is_retry = key != current;
            let id = |name: &str| format!("{{{key}}}{name}");
            let with_id = |request: v1::ScheduleRequest| v1::ScheduleRequest { request_id: "r".into(), ..request };
            for request in [
                schedule(&id("same"), Same, PHONE),
                schedule(&id("kept"), Keep, PHONE),
                schedule(&id("replaced"), Same, "first"),
                with_id(schedule(&id("replaced"), Replace, PHONE)),
                with_id(schedule(&id("restarted"), Restart, PHONE)),
            ] {
                assert_eq!(client.send(request.clone()).await.unwrap().replayed, is_retry, "{current}: {request:?}");
            }
            assert!(client.send(schedule(&id("replaced"), Same, PHONE)).await.unwrap().replayed);
            let priority = v1::Priority::Normal.into();
            let with_explicit_default = v1::ScheduleRequest { priority, ..schedule(&id("same"), Same, PHONE) };
            assert!(client.send(with_explicit_default).await.unwrap().replayed);

            // The kept trigger has other content, so no row has the fingerprint of that operation.
            let transact = |payload: &'static str| v1::TransactRequest {
                operations: [schedule(&id("added"), Same, PHONE), schedule(&id("kept"), Keep, payload)]
                    .map(|request| v1::Operation { operation: Some(Operation::Schedule(request)) })
                    .into(),
                request_id: "t".into(),
                ..Default::default()
            };
            assert_eq!(client.send(transact("unused")).await.unwrap().replayed, is_retry);

            assert_eq!(reason(client.send(transact("other")).await), "INVALID_FIELD");
            assert_eq!(reason(client.send(schedule(&id("same"), Same, "other")).await), "ALREADY_EXISTS");
            assert_eq!(reason(client.send(with_id(schedule(&id("replaced"), Replace, "x"))).await), "INVALID_FIELD");
        }
    }
    use_keys(&site, &["c"]).await;
    assert!(client.send(schedule("{c}same", Same, PHONE)).await.unwrap().replayed);
    assert_eq!(reason(client.send(schedule("{a}same", Same, PHONE)).await), "ALREADY_EXISTS");
    site.one.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_debounced_round_continues_with_the_new_key() {
    let (site, client) = start().await;
    let call = async |text: &'static str| {
        let request = v1::DebounceRequest {
            id: "d".into(),
            topic: "t".into(),
            quiet: Some(HOUR.try_into().unwrap()),
            payload: text.into(),
            request_id: text.into(),
            ..Default::default()
        };
        client.send(request).await.unwrap()
    };
    site.seal(true).await;
    let round = call("first").await.trigger_id;
    use_keys(&site, &["a", "b"]).await;
    assert!(call("first").await.replayed);
    assert_eq!(site.get(&round).await.payload, "first");
    assert_eq!(call("second").await.calls, 2);
    use_keys(&site, &["b"]).await;
    assert_eq!(site.get(&round).await.payload, "second");
    site.one.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_series_keeps_its_key_until_it_is_put_again() {
    let (site, client) = start().await;
    let put = |payload: &'static str, expected_version: u64| series::PutSeriesRequest {
        series: Some(series::Series {
            id: "s".into(),
            rule: Some(series::series::Rule::Every(HOUR.try_into().unwrap())),
            trigger: Some(series::Template { topic: "t".into(), payload: payload.into(), ..Default::default() }),
            ..Default::default()
        }),
        expected_version,
        ..Default::default()
    };
    let backfill = |name: &str| series::BackfillRequest {
        id: "s".into(),
        name: name.into(),
        from_time: "2020-01-01T00:00".into(),
        to_time: "2020-01-01T01:00".into(),
        ..Default::default()
    };
    let payload_of =
        async |name: &str| site.get(&format!("bosingak.series.{{s}}.2020-01-01T00:00:00Z+{name}")).await.payload;
    site.seal(true).await;
    client.send(put("first", 0)).await.unwrap();
    client.send(put(PHONE, 1)).await.unwrap();

    use_keys(&site, &["a", "b"]).await;
    assert!(client.send(put(PHONE, 1)).await.unwrap().replayed);
    assert_eq!(reason(client.send(put("other", 1)).await), "VERSION_MISMATCH");
    client.send(backfill("old")).await.unwrap();
    assert_eq!(payload_of("old").await, PHONE);

    assert!(!client.send(put(PHONE, 2)).await.unwrap().replayed);
    assert_eq!(client.send(backfill("old")).await.unwrap().existed, 1);
    client.send(backfill("new")).await.unwrap();
    use_keys(&site, &["b"]).await;
    assert_eq!([payload_of("old").await, payload_of("new").await], ["", PHONE]);
    site.one.stop().await;
}
