//! Triggers that a caller scheduled on a built-in topic.

use std::time::{Duration, SystemTime};

use commerce_handlers::{ConfirmPayment, FindGift, Notify, QueryPayment, RefundPart, RefundPayment, SendGift};
use executor_runtime::{Delivery, Handler};
use fakes::toss::NewPayment;
use proto::payment::v1::RefundWork;

use crate::payments::WON;
use crate::world::*;

/// A caller's own id, and the ids that the server generates for a caller's series and debounced calls.
const FOREIGN_IDS: [&str; 4] =
    ["mine", "my.bosingak.gift.{g}.refund.7", "bosingak.series.{s}.2027-01-01", "bosingak.debounce.{d}.1"];

fn with_id(id: &str, work: &RefundWork) -> Delivery {
    let genuine = delivery("payment.refund", work, 1);
    Delivery::from_proto(proto::v1::Delivery { id: id.into(), ..genuine.as_proto().clone() })
}

#[tokio::test]
async fn every_handler_snoozes_a_callers_trigger_and_calls_no_provider() {
    let world = World::open().await;
    let work = world.captured_as(NewPayment::new("order-1", WON)).await;
    let it = || world.services.clone();
    let handlers: [Box<dyn Handler>; 7] = [
        Box::new(ConfirmPayment::new(it().payments)),
        Box::new(QueryPayment::new(it().payments)),
        Box::new(RefundPayment::new(it().payments)),
        Box::new(RefundPart::new(it().payments)),
        Box::new(SendGift::new(it().client, it().messengers, it().templates, it().settle)),
        Box::new(FindGift::new(it().client, it().messengers, it().settle)),
        Box::new(Notify::new(it().client, it().messengers, it().templates, it().operators, it().settle)),
    ];
    for handler in &handlers {
        for id in FOREIGN_IDS {
            let delivery = with_id(id, &work);
            let (_, reason) = retry(handler.handle(delivery.clone()).await);
            assert!(delivery.is_snoozed() && reason.contains("use another topic"), "{id}: {reason}");
        }
    }
    let refunded_won = || world.fakes.toss().ledger(1).refunded_won;
    assert_eq!(refunded_won(), 0);
    handlers[2].handle(with_id("bosingak.order.{s}.o.refund.7", &work)).await;
    assert_eq!(refunded_won(), WON);

    // A trigger that has waited for a long time is snoozed for longer.
    let fired = Some((SystemTime::now() - Duration::from_secs(86_400)).into());
    let old = Delivery::from_proto(proto::v1::Delivery { fired, ..with_id("mine", &work).as_proto().clone() });
    assert_eq!(retry(handlers[2].handle(old).await).0, Some(Duration::from_secs(300)));
}
