//! Quotas and sealing hold for the other calls that create triggers.

use client::Client;
use proto::v1;
use proto::v1::operation::Operation;
use scheduler::sealed::is_sealed;

use super::sealed::{PHONE, Site};
use super::{HOUR, pending_max, update};
use crate::support::after;

async fn start() -> (Site, Client) {
    let site = Site::start().await;
    site.write_key("a");
    let client = Client::connect(&format!("http://{}", site.one.server.addresses().client)).await.unwrap();
    (site, client)
}

fn reason<T: std::fmt::Debug>(result: Result<T, client::Error>) -> String {
    result.unwrap_err().reason().unwrap().to_string()
}

/// Leaves room for so many more triggers.
async fn leave_room(site: &Site, count: u64) {
    let pending = update(&site.one.channel, Default::default()).await.pending;
    update(&site.one.channel, pending_max(pending + count)).await;
}

async fn assert_sealed(site: &Site, id: &str, payload: &str) {
    assert!(is_sealed(&site.stored(id)), "{id}");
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
    // Requests from before the sealing are still known as repeats.
    for replayed in [false, true] {
        site.seal(replayed).await;
        assert_eq!(client.send(replace("r", "first", PHONE)).await.unwrap().replayed, replayed);
        assert_eq!(client.send(transact(["a{1}", "b{1}"])).await.unwrap().replayed, replayed);
    }
    client.send(transact(["a{2}", "b{2}"])).await.unwrap();
    assert_sealed(&site, "b{2}", PHONE).await;
    let round = client.send(debounce("d", PHONE)).await.unwrap().trigger_id;
    assert_sealed(&site, &round, PHONE).await;

    leave_room(&site, 1).await;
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
