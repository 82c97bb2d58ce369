//! Gift cards that are bought, used, returned and refunded.

use anyhow::{Context, Result};
use checkers::sales::{CardAction, CardCall, CardOutcome};
use harness::clock;
use proto::sale::v1::{
    GiftCardTerms, Item, Order, PlaceOrderRequest, RefundOrderRequest, ReturnVoucherRequest, Sale, UseVoucherRequest,
};
use rand::RngExt;

use super::HOLD;
use super::customer::Customer;

pub(super) const SALE: &str = "cards";
const ITEM: &str = "card";
const FACE_WON: u64 = 10_000;
/// The number of visits that each user makes.
const VISITS_PER_USER: u32 = 4;

pub(super) fn sale() -> Sale {
    let card = Item {
        id: ITEM.into(),
        stock: 10_000,
        user_limit: 5,
        price_won: FACE_WON,
        pay_within: Some(clock::duration(HOLD)),
        gift_card: Some(GiftCardTerms { spent_percent: Some(20), ..GiftCardTerms::default() }),
        ..Item::default()
    };
    Sale { id: SALE.into(), items: vec![card], ..Sale::default() }
}

/// Buys one or two cards, uses one of them, and keeps or cancels them.
pub(super) async fn visit(holder: &mut Customer, visit: u32) -> Result<()> {
    let request = PlaceOrderRequest {
        sale_id: SALE.into(),
        id: format!("order-{}-{visit}", holder.number),
        item_id: ITEM.into(),
        user_id: format!("holder-{}-{}", holder.number, visit / VISITS_PER_USER),
        units: holder.rng.random_range(1..=2),
        ..Default::default()
    };
    let Some(order) = holder.place(request).await? else { return Ok(()) };
    let Some(order) = holder.pay(&order, visit > 0).await? else { return Ok(()) };
    // Together these stay within the balance, so no rejection depends on the order in which requests arrive.
    let [kept, undone, raced, refunded] = [(); 4].map(|()| holder.rng.random_range(1..=FACE_WON / 4));
    let card = Card { voucher: holder.rng.random_range(0..order.units as usize), holder, order: &order };
    card.call("kept", CardAction::Use(kept)).await?;
    if visit.is_multiple_of(2) {
        for action in [CardAction::Use(undone), CardAction::Return, CardAction::Use(undone)] {
            card.call("undone", action).await?;
        }
    } else {
        // The return may overtake its use.
        tokio::try_join!(card.call("raced", CardAction::Return), card.call("raced", CardAction::Use(raced)))?;
        card.call("kept", CardAction::Use(kept)).await?;
    }
    card.call("refund", CardAction::Refund(refunded)).await?;
    match visit % 3 {
        0 => holder.cancel(&order, 0, true).await,
        1 => holder.cancel(&order, 0, false).await,
        _ => Ok(()),
    }
}

struct Card<'a> {
    holder: &'a Customer,
    order: &'a Order,
    voucher: usize,
}

impl Card<'_> {
    /// Makes a call for the card, and records it. Calls with the same `name` carry the same request id.
    async fn call(&self, name: &str, action: CardAction) -> Result<()> {
        let Card { holder, order, voucher } = *self;
        let code = order.vouchers.get(voucher).context("a complete order lacks a voucher")?.code.clone();
        let (id, invoked_us) = (format!("{name}-{}", order.id), clock::now_us());
        let is_accepted = match action {
            CardAction::Use(amount_won) => {
                let request = UseVoucherRequest { code, request_id: id.clone(), amount_won, ..Default::default() };
                holder.call(request, &["USE_RETURNED"]).await?.is_ok()
            }
            CardAction::Return => {
                let request = ReturnVoucherRequest { code, use_id: id.clone(), ..Default::default() };
                let rejection = holder.call(request, &["WRONG_STATE"]).await?.err();
                rejection.is_none_or(|refusal| refusal.metadata.contains_key("remembered"))
            }
            CardAction::Refund(amount_won) => {
                let request = RefundOrderRequest {
                    sale_id: SALE.into(),
                    order_id: order.id.clone(),
                    amount_won,
                    voucher: voucher as u32 + 1,
                    reason: "goodwill".into(),
                    request_id: id.clone(),
                    ..Default::default()
                };
                let answer = holder.call(request, &[]).await?;
                answer.ok().map(|refunded| holder.saw(refunded.order)).transpose()?.is_some()
            }
        };
        let outcome = if is_accepted { CardOutcome::Accepted } else { CardOutcome::Rejected };
        let (order, ended_us) = (order.id.clone(), clock::now_us());
        let call = CardCall { order, voucher, id, action, invoked_us, ended_us, outcome };
        holder.record.with(|record| record.seen.card_calls.push(call));
        Ok(())
    }
}
