//! Generates the calls of the concert's users and seller. They decide by the rows of any replica, which may be far
//! behind.

use business::BusinessCommand;
use bytes::Bytes;
use commerce_rules::sale::{
    self, CancelOrder, ChangePlaceInLine, CommandKind, Item, LineAction, LineSettings, Order, OrderState, PayOrder,
    PlaceOrder, PlaceState, PutSale, RefundStep, Sale, SeatBlock,
};
use commerce_rules::secret::HashedAndEncryptedSecret;
use commerce_rules::{payment, wallet};
use scheduler::command::{Business, CommandKind as Proposed};
use scheduler::store::Read;
use scheduler::upgrade::LEVEL_0_3;

use super::shop::{BUYERS, buyer};
use super::{Asked, CHARGE_WON, SALE, Sales, USERS, user};
use crate::rng::Rng;
use crate::swarm::NODES;
use crate::world::workloads::gifts::{NAMESPACE, encoded};
use crate::world::{About, Rpc, World};

const SEATS: u32 = 8;
/// The time for which an order holds its units.
pub(super) const HOLD_MS: u64 = 10_000;
pub(super) const YEAR_MS: u64 = 365 * 86_400_000;

impl World {
    /// Returns a caller's next call, or `None` in a run without sales.
    pub fn invent_purchase(&mut self) -> Option<(Rpc, About)> {
        let (sales, began_ms) = (self.sales.as_mut()?, self.gifts.as_ref()?.began_ms);
        let node = &self.nodes[sales.rng.below(NODES as u64) as usize];
        // Like the server, propose the shop's commands and fields only at this feature level.
        let at_shop = sales.rng.coin() && node.machine.feature_level() >= LEVEL_0_3;
        let (own, about) = if sales.rng.chance(80_000) {
            if self.link.is_some() {
                return self.invent_top_up();
            }
            let user = if at_shop { buyer(sales.rng.below(BUYERS)) } else { user(sales.rng.below(USERS)) };
            let (kind, id) = (wallet::MovementKind::Charge.into(), "once".into());
            let charge = wallet::Command { kind, user, deduplication_id: id, won: CHARGE_WON, ..Default::default() };
            (BusinessCommand::wrap::<wallet::WalletBusiness>(&charge), About::Nothing)
        } else {
            let (kind, asked) = if at_shop {
                sales.shop.next_request(&node.store, began_ms)
            } else {
                let kind = (0..20).find_map(|_| sales.next_request(&node.store)).filter(|_| !sales.rng.chance(20_000));
                (kind.unwrap_or_else(|| sales.put(began_ms)), Asked::Other)
            };
            (BusinessCommand::wrap::<sale::SaleBusiness>(&sale::Command { kind: Some(kind) }), About::Sale(asked))
        };
        let business =
            Business { namespace: NAMESPACE.to_owned(), body: encoded(commerce_rules::CommandKind::Business(own)) };
        Some((Rpc::Decide(Proposed::Business(business)), about))
    }
}

impl Sales {
    fn put(&mut self, began_ms: u64) -> CommandKind {
        let line =
            Some(LineSettings { active_max: 6, active_for_ms: 10_000, waiting_max: 12, ..LineSettings::DEFAULT });
        let (opens_at, closes_at) = (began_ms + 2_000, began_ms + YEAR_MS);
        let mug = Item {
            id: "mug".into(),
            stock: self.rng.between(4, 8) as u32,
            user_limit: 4,
            on_sale: true,
            valid_days: 30,
            price_won: self.rng.between(900, 1_100),
            pay_within: HOLD_MS,
            ..Item::default()
        };
        let seats = vec![SeatBlock { seats_per_row: SEATS, ..SeatBlock::default() }];
        let refund_steps = vec![RefundStep { days_before: 1, percent: 90 }];
        let show = Item { id: "show".into(), stock: SEATS, seats, starts_at: closes_at, refund_steps, ..mug.clone() };
        let sale = Some(Sale { id: SALE.into(), opens_at, closes_at, line, ..Sale::default() });
        CommandKind::Put(PutSale { sale, items: vec![mug, show], ..PutSale::default() })
    }

    /// Returns the next command of a random user, or `None` if that user has nothing to do.
    fn next_request(&mut self, rows: &dyn Read) -> Option<CommandKind> {
        let user = user(self.rng.below(USERS));
        let status = sale::line_status(rows, NAMESPACE, SALE, &user).ok()??;
        let orders = sale::orders_of_user(rows, NAMESPACE, &user, 0, 8).ok()?;
        let newest = |state| orders.iter().find(|order| order.state() == state);
        let place = status.place.unwrap_or_default();
        let what =
            match (self.rng.below(100), newest(OrderState::Pending), newest(OrderState::Completed), place.state()) {
                (0..3, ..) => LineAction::Leave,
                (3..5, ..) => LineAction::Join,
                (5..7, ..) => LineAction::Enter,
                (7..10, Some(order), ..) | (70.., _, Some(order), _) => return Some(self.cancel(order)),
                (10..70, Some(order), ..) if order.payment_started_at == 0 => {
                    return Some(pay(&mut self.rng, order, self.seen.from_wallet.contains(&order.id)));
                }
                (.., PlaceState::Active) => return Some(self.order(user)),
                (.., PlaceState::Waiting) if status.counters.position(&place) > 0 => return None,
                (.., PlaceState::Waiting) => LineAction::Enter,
                _ => LineAction::Join,
            };
        Some(CommandKind::ChangePlaceInLine(ChangePlaceInLine {
            sale: SALE.into(),
            user,
            action: what.into(),
            created_generation: 0,
            priority: self.rng.chance(200_000),
        }))
    }

    fn order(&mut self, user: String) -> CommandKind {
        self.orders += 1;
        let (id, units) = (format!("order-{}", self.orders), self.rng.between(1, 2) as u32);
        let (item, first) = (if self.rng.coin() { "show" } else { "mug" }, self.rng.between(1, u64::from(SEATS) - 1));
        let seats = (first..).take(units as usize).filter(|_| item == "show").map(|seat| seat.to_string()).collect();
        if self.rng.chance(self.wallet_ppm) {
            self.seen.from_wallet.insert(id.clone());
        }
        CommandKind::PlaceOrder(PlaceOrder {
            sale: SALE.into(),
            id,
            item: item.into(),
            user,
            units,
            seats,
            ..PlaceOrder::default()
        })
    }

    fn cancel(&mut self, order: &Order) -> CommandKind {
        let (units, request) = (self.rng.below(2) as u32, request_id(&mut self.rng));
        CommandKind::CancelOrder(CancelOrder {
            sale: SALE.into(),
            order: order.id.clone(),
            units,
            request_id: request,
            ..CancelOrder::default()
        })
    }
}

/// Returns the command that pays an order. Every tenth card is declined.
pub(super) fn pay(rng: &mut Rng, order: &Order, from_wallet: bool) -> CommandKind {
    let (provider, payment_key) = match from_wallet {
        true => (payment::WALLET_PROVIDER, order.user.clone()),
        false => {
            let end = if order.number.is_multiple_of(10) { "-declined" } else { "" };
            ("money", format!("key-{}{end}", order.sale_and_order_id()))
        }
    };
    let payment = payment::PaymentAuthorization {
        provider: provider.into(),
        payment_key,
        order_id: order.sale_and_order_id(),
        amount_won: order.price_won,
    };
    let codes = (0..order.units).map(|_| code(rng)).collect();
    CommandKind::PayOrder(PayOrder { sale: order.sale.clone(), order: order.id.clone(), payment: Some(payment), codes })
}

pub(super) fn code(rng: &mut Rng) -> HashedAndEncryptedSecret {
    HashedAndEncryptedSecret { hash: request_id(rng), ciphertext: Bytes::new() }
}

pub(super) fn request_id(rng: &mut Rng) -> Bytes {
    [rng.draw().to_be_bytes(), rng.draw().to_be_bytes()].concat().into()
}
