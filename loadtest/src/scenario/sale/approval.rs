//! The approval of orders in `flash-sale --approval`: an executor that rejects every tenth order of an item.

use std::sync::Arc;

use anyhow::{Result, ensure};
use harness::wait;
use harness::worker::{Act, Reported, Setup, Sink, Worker};
use proto::sale::v1::{GetOrderRequest, Order, OrderState};
use proto::v1::{Delivery, OutcomeResult};

use super::shop::{CALL_WITHIN, Shop};

pub const TOPIC: &str = "approve-order";
/// One in this many orders is rejected.
const REJECTED_OF: u64 = 10;

/// Starts the executor, which works until it is dropped.
pub async fn start_executor(endpoints: &[String]) -> Result<Worker> {
    let setup = Setup {
        name: "approver".into(),
        namespace: "default".into(),
        topics: vec![TOPIC.into()],
        max_in_flight: 256,
        endpoints: endpoints.to_vec(),
        script: Arc::new(decide),
        sink: Arc::new(Unrecorded),
    };
    Ok(Worker::start(setup).await?)
}

fn decide(delivery: &Delivery) -> Act {
    let order: serde_json::Value = serde_json::from_slice(&delivery.payload).unwrap_or_default();
    match order["number"].as_str().and_then(|number| number.parse::<u64>().ok()) {
        Some(number) if !number.is_multiple_of(REJECTED_OF) => Act::Succeed,
        _ => Act::Fail,
    }
}

/// Waits for the decision about a new order. Returns the order if it was approved. Fails if there is no decision in
/// time, or the order does not show the executor's decision.
pub async fn approved(shop: &Shop, placed: Order) -> Result<Option<Order>> {
    ensure!(placed.awaits_approval, "NO_APPROVAL_ASKED");
    let request = GetOrderRequest { sale_id: placed.sale_id, order_id: placed.id, ..Default::default() };
    let decided = || async {
        let order = shop.ask(request.clone()).await.map_err(|problem| problem.label())?.order;
        order.filter(|order| !order.awaits_approval).ok_or_else(|| "it awaits approval".to_owned())
    };
    let order = wait::until("decision", CALL_WITHIN, decided).await?;
    let is_rejected = order.number.is_multiple_of(REJECTED_OF);
    let shown = (order.state() == OrderState::Failed, !order.rejection.is_empty());
    ensure!(shown == (is_rejected, is_rejected), "WRONG_DECISION");
    Ok((!is_rejected).then_some(order))
}

/// The orders show the decisions, so the executor records nothing.
struct Unrecorded;

impl Sink for Unrecorded {
    fn delivered(&self, _: &str, _: &Delivery, _: i64) {}

    fn answered(&self, _: &str, _: &Reported, _: &OutcomeResult, _: i64) {}
}
