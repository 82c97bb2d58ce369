//! Quotas and payload encryption also apply to replacements, transactions, debouncing and series.

use std::time::Duration;

use client::Client;
use proto::series::v1 as series;
use proto::v1;
use proto::v1::operation::Operation;
use scheduler::command::encrypted_payload::is_encrypted;

use super::sealed::{PHONE, Site};
use super::{HOUR, pending_max, update};
use crate::support::{Work, after};

pub(super) async fn start() -> (Site, Client) {
    let site = Site::start().await;
    site.write_key("a");
    let client = Client::connect(&format!("http://{}", site.one.server.addresses().client)).await.unwrap();
    (site, client)
}

pub(super) fn reason<T: std::fmt::Debug>(result: Result<T, client::Error>) -> String {
    result.unwrap_err().reason().unwrap().to_string()
}

/// Sets the quota so that `count` more triggers fit.
async fn leave_room(site: &Site, count: u64) {
    let pending = update(&site.one.channel, Default::default()).await.pending;
    update(&site.one.channel, pending_max(pending + count)).await;
}

async fn assert_sealed(site: &Site, id: &str, payload: &str) {
    assert!(is_encrypted(&site.stored(id)), "{id}");
    assert_eq!(site.get(id).await.payload, payload, "{id}");
}

#[tokio::test(flavor = "multi_thread")]
async fn replacements_transactions_and_debounced_calls() {
    let (site, client) = start().await;
    let plain = |id: &str| v1::ScheduleRequest { payload: PHONE.into(), ..after(id, "t", HOUR) };
    let replace = |id: &str, request_id: &str, payload: &str| v1::ScheduleRequest {
        if_exists: v1::IfExists::Replace.into(),
        request_id: request_id.into(),
        payload: payload.to_owned().into(),
        ..plain(id)
    };
    let transact = |ids: [&str; 2]| v1::TransactRequest {
        operations: ids.map(|id| v1::Operation { operation: Some(Operation::Schedule(plain(id))) }).into(),
        request_id: ids.concat(),
        ..Default::default()
    };
    let debounce = |id: &str, payload: &str| v1::DebounceRequest {
        id: id.into(),
        topic: "t".into(),
        quiet: Some(HOUR.try_into().unwrap()),
        payload: payload.to_owned().into(),
        ..Default::default()
    };
    // Requests from before encryption was turned on are still recognized as duplicates.
    for replayed in [false, true] {
        site.seal(replayed).await;
        assert_eq!(client.send(replace("r", "first", PHONE)).await.unwrap().replayed, replayed);
        assert_eq!(client.send(transact(["a{1}", "b{1}"])).await.unwrap().replayed, replayed);
    }
    client.send(transact(["a{2}", "b{2}"])).await.unwrap();
    assert_sealed(&site, "b{2}", PHONE).await;
    let round = client.send(debounce("d", PHONE)).await.unwrap().trigger_id;
    assert_sealed(&site, &round, PHONE).await;

    // A new debounce id needs room for its round and for its timer.
    leave_room(&site, 3).await;
    client.send(debounce("fits", PHONE)).await.unwrap();
    assert_eq!(reason(client.send(debounce("new", PHONE)).await), "QUOTA_EXCEEDED");
    assert_eq!(reason(client.send(transact(["a{3}", "b{3}"])).await), "QUOTA_EXCEEDED");
    client.send(transact(["a{2}", "c{2}"])).await.unwrap();
    assert_eq!(reason(client.send(replace("new", "second", PHONE)).await), "QUOTA_EXCEEDED");
    assert_eq!(reason(client.send(debounce("new", PHONE)).await), "QUOTA_EXCEEDED");
    assert!(client.send(transact(["a{2}", "b{2}"])).await.unwrap().replayed);
    let largest = "x".repeat(64 << 10);
    client.send(replace("r", "third", &largest)).await.unwrap();
    assert_sealed(&site, "r", &largest).await;
    assert_eq!(client.send(debounce("d", &largest)).await.unwrap().trigger_id, round);
    assert_sealed(&site, &round, &largest).await;

    site.delete_key().await;
    assert_eq!(reason(client.send(replace("r", "fourth", PHONE)).await), "NOT_CONFIGURED");
    assert_eq!(reason(client.send(transact(["a{4}", "b{4}"])).await), "NOT_CONFIGURED");
    assert_eq!(reason(client.send(debounce("d", PHONE)).await), "NOT_CONFIGURED");
    site.one.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn series_and_their_backfills() {
    let (site, client) = start().await;
    let put = |id: &str, every: Duration| series::PutSeriesRequest {
        series: Some(series::Series {
            id: id.into(),
            rule: Some(series::series::Rule::Every(every.try_into().unwrap())),
            trigger: Some(series::Template { topic: id.into(), payload: PHONE.into(), ..Default::default() }),
            ..Default::default()
        }),
        ..Default::default()
    };
    let backfill = |id: &str, name: &str| series::BackfillRequest {
        id: id.into(),
        name: name.into(),
        from_time: "2020-01-01T00:00".into(),
        to_time: "2020-01-01T03:00".into(),
        ..Default::default()
    };
    let get = async |id: &str| {
        client.send(series::GetSeriesRequest { id: id.into(), ..Default::default() }).await.unwrap().series.unwrap()
    };
    client.send(put("old", HOUR)).await.unwrap();
    site.seal(true).await;
    client.send(put("new", HOUR)).await.unwrap();
    assert_eq!(get("new").await.trigger.unwrap().payload, PHONE);
    for id in ["old", "new"] {
        assert_eq!(client.send(backfill(id, "one")).await.unwrap().scheduled, 3);
        assert_sealed(&site, &format!("bosingak.series.{{{id}}}.2020-01-01T02:00:00Z+one"), PHONE).await;
    }

    leave_room(&site, 2).await;
    assert_eq!(reason(client.send(backfill("new", "two")).await), "QUOTA_EXCEEDED");
    update(&site.one.channel, pending_max(1)).await;
    assert_eq!(reason(client.send(put("third", HOUR)).await), "QUOTA_EXCEEDED");
    assert_eq!(client.send(backfill("new", "one")).await.unwrap().existed, 3);
    assert!(client.send(put("new", HOUR)).await.unwrap().replayed);

    // Putting a series again encrypts its payload. Its occurrences run even when the quota is full.
    client.send(put("old", Duration::from_secs(1))).await.unwrap();
    let mut work = Work::open(site.one.executor(), "e", "old", 0, Vec::new()).await;
    let delivery = loop {
        let of_new_rule = |it: &v1::Delivery| !it.id.ends_with("+one") && is_encrypted(&site.stored(&it.id));
        if let Some(delivery) = work.deliveries().await.into_iter().find(of_new_rule) {
            break delivery;
        }
    };
    assert_eq!(delivery.payload, PHONE);

    site.delete_key().await;
    assert_eq!(reason(client.send(put("new", HOUR)).await), "NOT_CONFIGURED");
    let read = get("new").await;
    assert!(read.trigger.as_ref().is_some_and(|it| it.unreadable && it.payload.is_empty()));
    let erasing = series::PutSeriesRequest { series: Some(read), ..Default::default() };
    assert_eq!(reason(client.send(erasing).await), "INVALID_FIELD");
    site.one.stop().await;
}
