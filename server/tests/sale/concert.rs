//! Concurrent seat orders and wallet payments on three nodes, and the trial page.

use futures::future::{join_all, try_join_all};
use proto::sale::v1;
use proto::wallet::v1::ChargeWalletRequest;
use reqwest::Method;
use serde_json::json;

use super::{SALES, Three, open, order, refused};
use crate::http::tools::Tools;
use crate::support::{until, within};

/// Fails if a seat gets two owners, or if the seat map of a big hall is too large, stays stale, or is resent unchanged.
#[tokio::test(flavor = "multi_thread")]
async fn fifty_users_want_one_seat_of_a_big_hall() {
    let mut sale = open(0);
    sale["items"][0]["seats"] = json!([{ "section": "A", "rows": 1_000, "seatsPerRow": 100 }]);
    let three = Three::with_replicas(3, sale).await;
    let path = format!("{SALES}/spring/items/coupon/seats");
    let plan = three.http.get(&path).await;
    assert!(plan.json["seats"] == ".".repeat(100_000) && plan.json.to_string().len() <= 128 << 10);
    let again = async || {
        let request = three.http.request(Method::GET, &path).header("if-none-match", plan.header("etag"));
        within(request.send()).await.expect("answered").status()
    };
    assert_eq!(again().await, 304);

    let click = |user: usize| {
        let seats = vec![["A-2-3", "A-02-03"][user % 2].to_owned()];
        three.at(user).send(v1::PlaceOrderRequest { seats, ..order(&format!("order-{user}"), &user.to_string()) })
    };
    let lost: Vec<String> =
        join_all((0..50).map(click)).await.into_iter().filter(Result::is_err).map(refused).collect();
    assert_eq!(lost, ["SEAT_TAKEN"; 49]);
    until(async || (again().await == 200).then_some(())).await;
    assert_eq!(three.http.get(&path).await.json["seats"].as_str().and_then(|seats| seats.find('s')), Some(102));
    assert_eq!(three.http.get(&format!("{SALES}/spring/items/other/seats")).await.reason(), (404, "NOT_FOUND"));
    within(three.cluster.shutdown()).await;
}

/// Fails if a wallet is overdrawn, or if a cross-partition step does not reach a partition that another node leads.
#[tokio::test(flavor = "multi_thread")]
async fn a_wallet_pays_for_fifty_of_a_hundred_orders_and_gets_a_refund() {
    let mut sale = open(100);
    (sale["items"][0]["priceWon"], sale["items"][0]["userLimit"]) = (1_000.into(), 100.into());
    let three = Three::selling(sale).await;
    let leader =
        |id: &str| three.cluster.servers().iter().position(|one| one.node().partition_of("default", id).is_leader());
    let user =
        until(async || (0..32).map(|number| format!("user-{number}")).find(|user| leader(user) != leader("spring")))
            .await;
    let charge =
        ChargeWalletRequest { user_id: user.clone(), charge_id: "a".into(), amount_won: 50_000, ..Default::default() };
    try_join_all((0..3).map(|node| three.at(node).send(charge.clone()))).await.expect("charged once");
    let buy = async |number: usize| {
        let (sale_id, order_id) = ("spring".into(), format!("order-{number}"));
        three.at(number).send(order(&order_id, &user)).await.expect("placed");
        let pay = v1::PayOrderRequest {
            sale_id,
            order_id,
            provider: "wallet".into(),
            amount_won: 1_000,
            ..Default::default()
        };
        let is_decided = |order: &v1::Order| order.state() != v1::OrderState::Pending;
        until(async || three.at(number).send(pay.clone()).await.expect("answered").order.filter(is_decided)).await
    };
    let (paid, failed): (Vec<_>, Vec<_>) =
        join_all((0..100).map(buy)).await.into_iter().partition(|order| order.state() == v1::OrderState::Completed);
    let balance =
        async || three.http.get(&format!("/v1/namespaces/default/wallets/{user}")).await.json["balanceWon"].clone();
    assert_eq!((paid.len(), balance().await), (50, json!(0)));
    assert!(failed.iter().all(|order| order.events.iter().any(|event| event.what.contains("INSUFFICIENT_BALANCE"))));

    let path = format!("{SALES}/spring/orders/{}", paid[0].id);
    let events = within(three.http.request(Method::GET, &format!("{path}/watch")).send()).await.expect("a stream");
    let mut watch = three.at(1).watch_order(v1::WatchOrderRequest {
        sale_id: "spring".into(),
        order_id: paid[0].id.clone(),
        ..Default::default()
    });
    let mut last = within(watch.next()).await.expect("as it is");
    assert_eq!(three.http.post(&format!("{path}/cancel"), json!({ "units": 1 })).await.fields(), ["requestId"]);
    assert_eq!(three.http.post(&format!("{path}/cancel"), json!({})).await.json["refundWon"], 1_000);
    while let Some(order) = within(watch.next()).await.expect("a change") {
        last = Some(order);
    }
    assert_eq!((last.map(|order| order.state()), balance().await), (Some(v1::OrderState::Refunded), json!(1_000)));
    assert!(within(events.text()).await.expect("it ends").contains("ORDER_STATE_REFUNDED"));
    within(three.cluster.shutdown()).await;
}

/// Fails if a user with a phone cannot get from the line to a ticket, in either language.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a browser: ./dev test --slow"]
async fn the_trial_page_sells_a_ticket_in_a_browser() {
    let tools = Tools::find();
    let mut over = open(1);
    over["closesAt"] = "2021-01-01T00:00:00Z".into();
    let three = Three::selling(over).await;
    let arguments = [three.http.base.clone()];
    tokio::task::spawn_blocking(move || tools.run("trial.mjs", &arguments)).await.expect("every step works");
    within(three.cluster.shutdown()).await;
}
