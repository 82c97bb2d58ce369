//! A coupon campaign: concurrent requests on three nodes, and the expiry of its vouchers.

use std::collections::BTreeSet;

use futures::future::join_all;
use node::time::clock::Clock;
use proto::sale::v1;

use super::{Three, client, open, order, refused, start};
use crate::http::support::Http;
use crate::support::{One, replica, until, within};

/// Fails if one order takes two units, a voucher is used twice, or a duplicate request gets another response on any
/// node.
#[tokio::test(flavor = "multi_thread")]
async fn concurrent_requests_at_three_nodes_take_effect_once() {
    let three = Three::with_replicas(3, open(10)).await;
    let at = |number: usize| three.at(number).clone();

    let same = join_all((0..50).map(|number| async move { at(number).send(order("order-1", "kim")).await })).await;
    let same: Vec<v1::PlaceOrderResponse> = same.into_iter().collect::<Result<_, _>>().expect("one order");
    assert_eq!(same.iter().filter(|answer| !answer.replayed).count(), 1);
    assert!(same.iter().all(|answer| answer.receipt == same[0].receipt && answer.order == same[0].order));
    let other = at(1).send(order("order-1", "lee")).await;
    assert_eq!(refused(other), "ALREADY_EXISTS");
    let second = at(2).send(order("order-2", "kim")).await;
    assert_eq!(second.as_ref().expect_err("one each").refusal().expect("said").metadata["order"], "order-1");
    assert_eq!(refused(second), "LIMIT_REACHED");

    let rush = join_all((0..40).map(|number| async move {
        let user = format!("user-{number}");
        at(number).send(order(&format!("order-{user}"), &user)).await
    }));
    let (won, lost): (Vec<_>, Vec<_>) = rush.await.into_iter().partition(Result::is_ok);
    assert_eq!((won.len(), lost.len()), (9, 31), "one of ten was taken before");
    assert!(lost.into_iter().all(|answer| refused(answer) == "SOLD_OUT"));

    let code = same[0].order.as_ref().expect("an order").vouchers[0].code.clone();
    let using = |number: usize| {
        let request_id = format!("use-{number}");
        v1::UseVoucherRequest { code: code.to_lowercase(), request_id, ..Default::default() }
    };
    let uses = join_all((0..20).map(|number| {
        let (client, request) = (at(number), using(number));
        async move { (number, client.send(request).await) }
    }));
    let (used, late): (Vec<_>, Vec<_>) = uses.await.into_iter().partition(|(_, answer)| answer.is_ok());
    assert_eq!((used.len(), late.len()), (1, 19));
    assert!(late.into_iter().all(|(_, answer)| refused(answer) == "WRONG_STATE"));
    assert!(at(0).send(using(used[0].0)).await.expect("known").replayed);

    // Once per second the leader records the requests that it answered without the log: 49 duplicates and 33
    // rejections.
    let results = until(async || {
        let request = v1::GetSaleRequest { sale_id: "spring".into(), ..Default::default() };
        let sale = at(0).send(request).await.ok()?.sale?;
        let results = sale.items[0].results.clone()?;
        (results.requests >= 92).then_some(results)
    })
    .await;
    assert_eq!((results.requests, results.completed, results.repeated), (92, 10, 49), "{results:?}");
    let reasons: BTreeSet<(&str, u64)> =
        results.refused.iter().map(|(reason, count)| (reason.as_str(), *count)).collect();
    assert_eq!(reasons, [("ALREADY_EXISTS", 1), ("LIMIT_REACHED", 1), ("SOLD_OUT", 31)].into());
    within(three.cluster.shutdown()).await;
}

/// Fails if a voucher's expiry needs a trigger or a log entry, or comes a millisecond early or late.
#[tokio::test(flavor = "multi_thread")]
async fn a_thousand_vouchers_expire_together_silently() {
    const NOW: u64 = 1_800_000_000_000;
    let one = start(Clock::virtual_starting_at(moment(NOW))).await;
    let (http, client) = (Http::of(&one).await, client(&one).await);
    let mut sale = open(1_000);
    sale["closesAt"] = "2027-01-16T00:00:00Z".into();
    sale["items"][0]["validUntil"] = "2027-01-16T00:00:00Z".into();
    assert_eq!(http.put("/v1/namespaces/default/sales/spring", sale).await.status, 200);
    let orders = join_all((0..1_000).map(|number| {
        let client = client.clone();
        async move { client.send(order(&format!("order-{number}"), &format!("user-{number}"))).await }
    }));
    let orders: Vec<v1::Order> =
        orders.await.into_iter().map(|answer| answer.expect("placed").order.expect("one")).collect();
    let code = |number: usize| orders[number].vouchers[0].code.clone();

    let pending = |one: &One| {
        one.partitions()
            .iter()
            .map(|partition| replica(partition).published_state().future_trigger_count())
            .sum::<u64>()
    };
    let indexes = |one: &One| -> Vec<u64> {
        one.partitions().iter().map(|partition| partition.raft_group().status().last_index).collect()
    };
    assert_eq!(pending(&one), 1, "only the sale has a trigger, a day after it has closed");
    let before = indexes(&one);
    // 2027-01-16T00:00:00Z.
    let end = 1_800_057_600_000;
    for (now, state) in [(end - 1, v1::VoucherState::Issued), (end, v1::VoucherState::Expired)] {
        one.server.node().clock().advance_to_if_virtual(moment(now));
        for number in [0, 500, 999] {
            let request = v1::GetVoucherRequest { code: code(number), ..Default::default() };
            let found = client.send(request).await.expect("found");
            assert_eq!(found.voucher.expect("a voucher").state(), state, "{now}");
        }
    }
    assert_eq!(indexes(&one), before, "nothing was written");
    let late = v1::UseVoucherRequest { code: code(0), ..Default::default() };
    assert_eq!(refused(client.send(late).await), "TOO_LATE");
    one.stop().await;
}

fn moment(ms: u64) -> scheduler::time::Timestamp {
    scheduler::time::Timestamp::from_millis(ms)
}
