//! What users and the business do next. They decide by the rows of any replica, which may be far behind.

use bytes::Bytes;
use domain::sale::{
    self, Block, CancelOrder, Item, Kind, LineTerms, Move, MoveInLine, Order, OrderState, PayOrder, PlaceOrder,
    PlaceState, PutSale, RefundStep, Sale,
};
use domain::secret::Secret;
use domain::{Own, payment, wallet};
use scheduler::command::{Business, Kind as Proposed};
use scheduler::store::Read;

use super::{CHARGE_WON, SALE, Sales, USERS, user};
use crate::gifts::{NAMESPACE, encoded};
use crate::swarm::NODES;
use crate::world::{About, Ask, World};

const SEATS: u32 = 8;
const YEAR_MS: u64 = 365 * 86_400_000;

impl World {
    /// A caller's next call, in a run with a sale.
    pub fn invent_purchase(&mut self) -> Option<(Ask, About)> {
        let (sales, began_ms) = (self.sales.as_mut()?, self.gifts.as_ref()?.began_ms);
        let rows = &self.nodes[sales.rng.below(NODES as u64) as usize].store;
        let own = if sales.rng.chance(80_000) {
            let (user, kind) = (user(sales.rng.below(USERS)), wallet::Kind::Charge.into());
            Own::of::<wallet::Wallets>(&wallet::Command {
                kind,
                user,
                id: "once".into(),
                won: CHARGE_WON,
                ..Default::default()
            })
        } else {
            let kind = (0..20).find_map(|_| sales.wish(rows)).filter(|_| !sales.rng.chance(20_000));
            Own::of::<sale::Sales>(&sale::Command { kind: Some(kind.unwrap_or_else(|| sales.put(began_ms))) })
        };
        let about =
            if own.business == <sale::Sales as domain::Business>::NUMBER { About::Sale } else { About::Nothing };
        let business = Business { namespace: NAMESPACE.to_owned(), body: encoded(domain::Kind::Own(own)) };
        Some((Ask::Decide(Proposed::Business(business)), about))
    }
}

impl Sales {
    fn put(&mut self, began_ms: u64) -> Kind {
        let line = Some(LineTerms { active_max: 6, active_for: 10_000, waiting_max: 12, ..LineTerms::USUAL });
        let (opens_at, closes_at) = (began_ms + 2_000, began_ms + YEAR_MS);
        let mug = Item {
            id: "mug".into(),
            stock: self.rng.between(4, 8) as u32,
            user_limit: 4,
            on_sale: true,
            valid_days: 30,
            price_won: self.rng.between(900, 1_100),
            pay_within: 10_000,
            ..Item::default()
        };
        let seats = vec![Block { seats_per_row: SEATS, ..Block::default() }];
        let refund_steps = vec![RefundStep { days_before: 1, percent: 90 }];
        let show = Item { id: "show".into(), stock: SEATS, seats, starts_at: closes_at, refund_steps, ..mug.clone() };
        let sale = Some(Sale { id: SALE.into(), opens_at, closes_at, line, ..Sale::default() });
        Kind::Put(PutSale { sale, items: vec![mug, show], expected_version: 0 })
    }

    /// What some user wants; `None`: nothing.
    fn wish(&mut self, rows: &dyn Read) -> Option<Kind> {
        let user = user(self.rng.below(USERS));
        let standing = sale::standing(rows, NAMESPACE, SALE, &user).ok()??;
        let orders = sale::of_user(rows, NAMESPACE, &user, 0, 8).ok()?;
        let newest = |state| orders.iter().find(|order| order.state() == state);
        let place = standing.place.unwrap_or_default();
        let what =
            match (self.rng.below(100), newest(OrderState::Pending), newest(OrderState::Completed), place.state()) {
                (0..3, ..) => Move::Leave,
                (3..5, ..) => Move::Join,
                (5..7, ..) => Move::Enter,
                (7..10, Some(order), ..) | (70.., _, Some(order), _) => return Some(self.cancel(order)),
                (10..70, Some(order), ..) if order.paying_since == 0 => return Some(self.pay(order)),
                (.., PlaceState::Active) => return Some(self.order(user)),
                (.., PlaceState::Waiting) if standing.line.position(&place) > 0 => return None,
                (.., PlaceState::Waiting) => Move::Enter,
                _ => Move::Join,
            };
        Some(Kind::MoveInLine(MoveInLine {
            sale: SALE.into(),
            user,
            what: what.into(),
            made: 0,
            priority: self.rng.chance(200_000),
        }))
    }

    fn order(&mut self, user: String) -> Kind {
        self.orders += 1;
        let (id, units) = (format!("order-{}", self.orders), self.rng.between(1, 2) as u32);
        let (item, first) = (if self.rng.coin() { "show" } else { "mug" }, self.rng.between(1, u64::from(SEATS) - 1));
        let seats = (first..).take(units as usize).filter(|_| item == "show").map(|seat| seat.to_string()).collect();
        if self.rng.chance(400_000) {
            self.seen.from_wallet.insert(id.clone());
        }
        Kind::PlaceOrder(PlaceOrder {
            sale: SALE.into(),
            id,
            item: item.into(),
            user,
            units,
            seats,
            ..PlaceOrder::default()
        })
    }

    fn pay(&mut self, order: &Order) -> Kind {
        let (provider, payment_key) = match self.seen.from_wallet.contains(&order.id) {
            true => (payment::WALLET, order.user.clone()),
            false => {
                ("money", format!("key-{}{}", order.id, if order.number.is_multiple_of(10) { "-declined" } else { "" }))
            }
        };
        let payment = payment::Ask {
            provider: provider.into(),
            payment_key,
            order_id: order.subject(),
            amount_won: order.price_won,
        };
        let codes = (0..order.units).map(|_| Secret { hash: self.random(), sealed: Bytes::new() }).collect();
        Kind::PayOrder(PayOrder { sale: SALE.into(), order: order.id.clone(), payment: Some(payment), codes })
    }

    fn cancel(&mut self, order: &Order) -> Kind {
        let (units, request) = (self.rng.below(2) as u32, self.random());
        Kind::CancelOrder(CancelOrder {
            sale: SALE.into(),
            order: order.id.clone(),
            units,
            request,
            ..CancelOrder::default()
        })
    }

    fn random(&mut self) -> Bytes {
        [self.rng.draw().to_be_bytes(), self.rng.draw().to_be_bytes()].concat().into()
    }
}
