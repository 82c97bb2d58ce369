//! The second sale of a run, without a line. It has gift cards, a show with two price classes on the same seats, and
//! items whose orders need approval. Callers decide by the rows of any replica, which may be far behind.

use checkers::sales::Seen;
use commerce_rules::sale::{
    self, CancelOrder, CommandKind, GiftCardTerms, Item, Order, OrderState, PlaceOrder, PutSale, RefundOrder, Sale,
    SeatBlock, UseVoucher,
};
use executor::Outcome;
use scheduler::store::Read;

use super::cards::Cards;
use super::users::{HOLD_MS, YEAR_MS, code, pay, request_id};
use super::{APPROVAL_TOPIC, Asked};
use crate::events::MS;
use crate::rng::Rng;
use crate::world::workloads::gifts::executors::{Happened, Next};
use crate::world::workloads::gifts::{MIDNIGHT_MS, NAMESPACE};

/// The id of the sale.
pub(super) const SHOP: &str = "shop";
/// The number of its users.
pub(super) const BUYERS: u64 = 8;
const SEATS: u32 = 6;
const CARD: &str = "card";
const CLASSES: [&str; 2] = ["adult", "youth"];
/// The items that need approval: one without a price, and one with a price.
const APPROVED: [&str; 2] = ["coupon", "bundle"];
/// Suffixes of order ids. Executors reject the first kind, and approve the second around the end of its hold.
const REJECTED: &str = "-rejected";
const LATE: &str = "-late";

/// The callers and executors of the sale.
#[derive(Debug)]
pub(super) struct Shop {
    rng: Rng,
    orders: u64,
    /// Orders per million that are paid from a wallet.
    wallet_ppm: u32,
    /// Whether the sale closes, and its cards expire, during the second suspension of all machines.
    ends_early: bool,
    pub(super) cards: Cards,
    pub(super) seen: Seen,
}

impl Shop {
    pub(super) fn new(wallet_ppm: u32, mut rng: Rng) -> Shop {
        Shop {
            orders: 0,
            wallet_ppm,
            ends_early: rng.coin(),
            cards: Cards::new(rng.fork()),
            seen: Seen::default(),
            rng,
        }
    }

    /// Returns the next command of a caller.
    pub(super) fn next_request(&mut self, rows: &dyn Read, began_ms: u64) -> (CommandKind, Asked) {
        if let Some(request) = self.cards.undo_doubtful() {
            return request;
        }
        if self.rng.chance(10_000) || !sale::get_item(rows, NAMESPACE, SHOP, CARD).is_ok_and(|item| item.is_some()) {
            return (self.put(began_ms), Asked::Other);
        }
        let orders = sale::list_orders(rows, NAMESPACE, SHOP, "", usize::MAX).unwrap_or_default();
        // Every seventh order is abandoned.
        let is_payable = |order: &&Order| {
            order.state() == OrderState::Pending
                && order.payment_started_at == 0
                && !order.awaits_approval
                && !order.number.is_multiple_of(7)
        };
        if let Some(order) = orders.iter().find(is_payable).filter(|_| self.rng.coin()) {
            return (pay(&mut self.rng, order, self.seen.from_wallet.contains(&order.id)), Asked::Other);
        }
        let (cards, others): (Vec<&Order>, Vec<&Order>) = orders
            .iter()
            .filter(|order| matches!(order.state(), OrderState::Pending | OrderState::Completed))
            .partition(|order| order.item == CARD && order.is_completed_cancelled_or_refunded());
        let request = match self.rng.below(100) {
            0..55 => self.cards.next_request(&cards),
            55..61 => self.rng.pick(&cards).map(|order| self.cancel(order)),
            61..75 => self.rng.pick(&others).map(|order| self.change(order)),
            _ => None,
        };
        request.unwrap_or_else(|| self.order(&others))
    }

    fn put(&mut self, began_ms: u64) -> CommandKind {
        let closes_at = began_ms + if self.ends_early { MIDNIGHT_MS * 3 / 2 } else { YEAR_MS };
        let item = |id: &str, stock| Item {
            id: id.into(),
            stock,
            user_limit: 3,
            on_sale: true,
            valid_until: closes_at,
            price_won: 500,
            pay_within: HOLD_MS,
            ..Item::default()
        };
        let terms = GiftCardTerms { full_within_days: 7, spent_percent: 60, expired_percent: 90 };
        let card = Item { gift_card: Some(terms), price_won: self.rng.between(900, 1_100), ..item(CARD, 20) };
        let seats = vec![SeatBlock { seats_per_row: SEATS, ..SeatBlock::default() }];
        let adult = Item { show: "friday".into(), seats, user_limit: 2, ..item(CLASSES[0], SEATS) };
        let youth = Item { id: CLASSES[1].into(), price_won: 300, ..adult.clone() };
        let bundle = Item { approval_topic: APPROVAL_TOPIC.into(), ..item(APPROVED[1], 5) };
        let coupon =
            Item { id: APPROVED[0].into(), price_won: 0, pay_within: 0, approve_within: HOLD_MS, ..bundle.clone() };
        let sale = Some(Sale { id: SHOP.into(), opens_at: began_ms, closes_at, ..Sale::default() });
        CommandKind::Put(PutSale { sale, items: vec![card, adult, youth, coupon, bundle], ..PutSale::default() })
    }

    /// Places an order. `live` are the orders that hold or have units.
    fn order(&mut self, live: &[&Order]) -> (CommandKind, Asked) {
        self.orders += 1;
        let (item, end) = match (self.rng.below(10), self.rng.below(2) as usize) {
            (0..3, _) => (CARD, ""),
            (3..7, which) => (CLASSES[which], ""),
            (_, which) => (APPROVED[which], ["", "", REJECTED, LATE, LATE][self.rng.below(5) as usize]),
        };
        let (id, units) = (format!("order-{:04}{end}", self.orders), 1 + u32::from(self.rng.chance(300_000)));
        let numbers = self.rng.between(1, u64::from(SEATS + 1 - units))..;
        let seats: Vec<String> =
            numbers.take(units as usize).filter(|_| CLASSES.contains(&item)).map(|seat| seat.to_string()).collect();
        let is_rival = |order: &&Order| order.item != item && order.seats.iter().any(|seat| seats.contains(seat));
        let asked = if live.iter().any(is_rival) { Asked::SeatOfOtherClass } else { Asked::Other };
        if self.rng.chance(self.wallet_ppm) {
            self.seen.from_wallet.insert(id.clone());
        }
        let (user, codes) = (buyer(self.rng.below(BUYERS)), (0..units).map(|_| code(&mut self.rng)).collect());
        let (sale, item) = (SHOP.into(), item.into());
        (
            CommandKind::PlaceOrder(PlaceOrder { sale, id, item, user, units, codes, seats, ..PlaceOrder::default() }),
            asked,
        )
    }

    /// Uses, refunds or cancels an order that has no gift card.
    fn change(&mut self, order: &Order) -> (CommandKind, Asked) {
        let code = self.rng.pick(&order.vouchers).and_then(|voucher| voucher.code.clone());
        let request = request_id(&mut self.rng);
        match (self.rng.below(10), code) {
            (0..2, Some(code)) => (
                CommandKind::UseVoucher(UseVoucher {
                    code_hash: code.hash,
                    request_id: request,
                    ..UseVoucher::default()
                }),
                Asked::Other,
            ),
            // A card that is still being paid may be issued meanwhile, and only `Cards` records its refunds.
            (2, Some(_)) if order.item != CARD => {
                let (sale, order, won) = (SHOP.into(), order.id.clone(), self.rng.between(1, 200));
                (
                    CommandKind::RefundOrder(RefundOrder { sale, order, won, voucher_number: 0, request_id: request }),
                    Asked::Other,
                )
            }
            _ => self.cancel(order),
        }
    }

    fn cancel(&mut self, order: &Order) -> (CommandKind, Asked) {
        let (units, in_full) = (self.rng.below(2) as u32, self.rng.chance(400_000));
        let request = request_id(&mut self.rng);
        let asked = if in_full && order.item == CARD { Asked::FullRefundOfCard } else { Asked::Other };
        let (sale, order) = (SHOP.into(), order.id.clone());
        (
            CommandKind::CancelOrder(CancelOrder {
                sale,
                order,
                units,
                in_full,
                request_id: request,
                ..CancelOrder::default()
            }),
            asked,
        )
    }

    /// Returns the next step of an executor that decides about an order of this age.
    pub(super) fn approve(&mut self, order: &str, age_ms: u64, what: &Happened) -> Next {
        let (is_late, left_ms) = (order.ends_with(LATE), HOLD_MS.saturating_sub(age_ms));
        match what {
            // A retry frees the executor for other work, and a short pause then aims at the end of the hold.
            Happened::Begun if is_late && left_ms > 1_000 => Next::again("still checking", Some((left_ms - 500) * MS)),
            Happened::Begun if is_late => Next::Rest(1 + (left_ms * MS).saturating_sub(self.rng.below(2 * MS))),
            Happened::Begun => Next::Rest(1 + self.rng.below(50 * MS)),
            _ if order.ends_with(REJECTED) => {
                self.seen.rejected.insert(order.to_owned());
                Next::End(Outcome::Fail { error: "not a member".into() })
            }
            _ => {
                self.seen.approved.insert(order.to_owned());
                Next::End(Outcome::Success)
            }
        }
    }
}

pub(super) fn buyer(number: u64) -> String {
    format!("buyer-{number}")
}
