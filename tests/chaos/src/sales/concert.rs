//! A concert with a line, and two price classes on the same seats.

use std::time::Instant;

use anyhow::{Result, ensure};
use harness::clock;
use proto::sale::v1::{
    EnterLineRequest, Item, JoinLineRequest, LeaveLineRequest, Line, PlaceOrderRequest, PlaceState, Sale, SeatBlock,
};
use rand::RngExt;

use super::customer::{ANSWERED_WITHIN, Customer, RETRY_AFTER};
use super::{FANS, HOLD};

pub(super) const SALE: &str = "concert";
const CLASSES: [(&str, u64); 2] = [("adult", 44_000), ("youth", 22_000)];
const SEATS: u32 = 5_000;
/// The number of visits that each user makes, which is enough to reach the user limit.
const VISITS_PER_USER: u32 = 4;

pub(super) fn sale() -> Sale {
    let item = |(id, price_won): (&str, u64)| Item {
        id: id.into(),
        show: "friday".into(),
        seats: vec![SeatBlock { seats_per_row: SEATS, ..SeatBlock::default() }],
        user_limit: 3,
        price_won,
        pay_within: Some(clock::duration(HOLD)),
        ..Item::default()
    };
    // One fan always has to wait.
    let line = Line { active_max: FANS as u32 - 1, active_for: Some(clock::duration(HOLD)), ..Line::default() };
    Sale { id: SALE.into(), items: CLASSES.map(item).into(), line: Some(line), ..Sale::default() }
}

/// Joins the line, orders seats, and then pays, cancels or abandons the order.
pub(super) async fn visit(fan: &mut Customer, visit: u32) -> Result<()> {
    let user = format!("fan-{}-{}", fan.number, visit / VISITS_PER_USER);
    if enter(fan, &user).await? {
        buy(fan, &user, visit).await?;
    }
    fan.call(LeaveLineRequest { sale_id: SALE.into(), user_id: user, ..Default::default() }, &[]).await.map(drop)
}

/// Waits in the line. Returns false if the place has ended.
async fn enter(fan: &Customer, user: &str) -> Result<bool> {
    fan.call(JoinLineRequest { sale_id: SALE.into(), user_id: user.into(), ..Default::default() }, &[]).await?.ok();
    let began = Instant::now();
    loop {
        let request = EnterLineRequest { sale_id: SALE.into(), user_id: user.into(), ..Default::default() };
        match fan.call(request, &["NOT_ADMITTED"]).await? {
            Ok(entered) if entered.place.as_ref().is_some_and(|place| place.state() == PlaceState::Active) => {
                return Ok(true);
            }
            Err(refusal) if !refusal.metadata.contains_key("position") => return Ok(false),
            _ => ensure!(began.elapsed() < ANSWERED_WITHIN, "{user} is never admitted"),
        }
        tokio::time::sleep(RETRY_AFTER).await;
    }
}

async fn buy(fan: &mut Customer, user: &str, visit: u32) -> Result<()> {
    // All fans choose among the same few seats. That range moves through the hall with each visit.
    let first = 3 * visit + fan.rng.random_range(0..8);
    let seats = (first..first + fan.rng.random_range(1..=2)).map(|seat| (seat % SEATS + 1).to_string()).collect();
    let request = PlaceOrderRequest {
        sale_id: SALE.into(),
        id: format!("order-{}-{visit}", fan.number),
        item_id: CLASSES[fan.rng.random_range(0..CLASSES.len())].0.into(),
        user_id: user.into(),
        seats,
        ..Default::default()
    };
    let Some(order) = fan.place(request).await? else { return Ok(()) };
    if fan.rng.random_bool(0.1) {
        fan.walk_away(order);
    } else if let Some(order) = fan.pay(&order, true).await?
        && fan.rng.random_bool(0.4)
    {
        let units = fan.rng.random_range(0..=1);
        fan.cancel(&order, units, false).await?;
    }
    Ok(())
}
