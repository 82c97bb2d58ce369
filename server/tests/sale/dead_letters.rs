//! The dead letters of orders can be requeued and dropped, one by one and in bulk.

use node::time::clock::Clock;
use proto::v1;
use proto::v1::delivery_outcome::Outcome;
use serde_json::json;

use super::{SALES, client, open, order, start};
use crate::http::support::Http;
use crate::support::outcome;

const WORK: &str = "/v1/namespaces/default/work";

/// Fails if a throttle or a shutdown uses an attempt of an order's trigger, or a plain snooze of it does not.
#[tokio::test(flavor = "multi_thread")]
async fn only_a_snooze_with_a_cause_keeps_the_attempt_of_an_event() {
    let one = start(Clock::real()).await;
    let (http, client) = (Http::of(&one).await, client(&one).await);
    let mut sale = open(2);
    sale["items"][0]["topic"] = json!("orders");
    assert_eq!(http.put(&format!("{SALES}/spring"), sale).await.status, 200);
    client.send(order("order-1", "kim")).await.expect("placed");
    for (cause, failed) in
        [(v1::SnoozeCause::Interrupted, 0), (v1::SnoozeCause::Unspecified, 1), (v1::SnoozeCause::Throttled, 1)]
    {
        let poll = json!({"executor": "shop", "topics": ["orders"], "max": 1, "wait": "30s"});
        let delivery = http.post(&format!("{WORK}/poll"), poll).await.json["deliveries"][0].clone();
        let mut outcome = json!({"snooze": {"after": "0.001s", "cause": cause.as_str_name()}});
        for field in ["id", "generation", "token", "attempt", "partition"] {
            outcome[field] = delivery[field].clone();
        }
        let report = json!({"executor": "shop", "outcomes": [outcome]});
        let results = http.post(&format!("{WORK}/complete"), report).await.json;
        assert_eq!(results["results"][0]["receipt"]["attempt"], failed, "{cause:?}: {results}");
    }
    one.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_event_of_an_order_is_requeued_and_dropped() {
    let one = start(Clock::real()).await;
    let (http, client) = (Http::of(&one).await, client(&one).await);
    let mut sale = open(2);
    sale["items"][0]["topic"] = json!("orders");
    assert_eq!(http.put(&format!("{SALES}/spring"), sale).await.status, 200);
    let mut streams = one.work("shop", "orders").await;
    // Fails the next event, and returns its id once it is a dead letter.
    let mut fail = async || {
        let waiting = streams.iter_mut().map(|stream| Box::pin(stream.deliveries()));
        let (deliveries, place, others) = futures::future::select_all(waiting).await;
        drop(others);
        let failure = Outcome::Fail(v1::Failure { error: "HTTP 400".into(), ..Default::default() });
        streams[place].report(vec![outcome(&deliveries[0], failure)]).await;
        streams[place].results().await;
        deliveries[0].id.clone()
    };
    let bulk = async |action: v1::BulkAction| {
        let filter = Some(v1::TriggerFilter { topic: "orders".into(), ..Default::default() });
        let change = Some(v1::BulkChange { action: action.into(), filter, ..Default::default() });
        let preview = v1::PreviewBulkRequest { change: change.clone(), ..Default::default() };
        let token = client.send(preview).await.expect("previewed").token;
        client.send(v1::ApplyBulkRequest { change, token, ..Default::default() }).await.expect("applied").changed
    };

    client.send(order("order-1", "kim")).await.expect("placed");
    let id = fail().await;
    let requeue = v1::RequeueDeadLetterRequest { id: id.clone(), ..Default::default() };
    client.requeue_dead_letter(requeue).await.expect("requeued");
    assert_eq!(fail().await, id);
    assert_eq!(bulk(v1::BulkAction::Requeue).await, 1);
    assert_eq!(fail().await, id);
    client.drop_dead_letter(v1::DropDeadLetterRequest { id, ..Default::default() }).await.expect("dropped");

    client.send(order("order-2", "lee")).await.expect("placed");
    fail().await;
    assert_eq!(bulk(v1::BulkAction::Drop).await, 1);
    assert_eq!(http.get("/v1/namespaces/default/dead-letters").await.json["triggers"], json!([]));
    one.stop().await;
}

#[test]
fn every_dead_letter_of_a_business_can_be_requeued_or_dropped() {
    use commerce_rules::triggers::Purpose::*;
    use commerce_rules::triggers::{Purpose, id, shop_alert_id};
    use services::convert::{drop_dead_letter_command, requeue_command};
    let allowed = |id: String| {
        let requeued = requeue_command(
            &commerce::CommerceExtension,
            proto::v1::RequeueDeadLetterRequest { id: id.clone(), ..Default::default() },
        );
        (
            requeued.is_ok(),
            drop_dead_letter_command(
                &commerce::CommerceExtension,
                proto::v1::DropDeadLetterRequest { id, ..Default::default() },
            )
            .is_ok(),
        )
    };
    for purpose in Purpose::ALL {
        let expected = match purpose {
            Notify | GiftOrSaleEvent | ApproveOrder | EndOrderHold | Housekeeping | ExpireOffers => (true, true),
            ConfirmPayment | QueryPayment | Refund | Send | CheckSend => (false, true),
            Remind | Expire | EndPlaceInLine => (true, false),
        };
        assert_eq!(["g-1", "s=o"].map(|subject| allowed(id(subject, purpose, 7))), [expected; 2], "{purpose:?}");
    }
    assert_eq!(allowed(shop_alert_id("jongno", 7)), (true, true));
    assert_eq!(allowed("bosingak.canary.1".into()), (false, false));
}
