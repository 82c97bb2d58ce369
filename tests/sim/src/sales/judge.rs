//! The sale as the protocol would show it, and what its checkers say.

use checkers::sales::{self, Snapshot};
use domain::sale::{self, Order, Stocked};
use domain::{Reply, ledger, wallet};
use prost::Message as _;
use proto::sale::v1;
use scheduler::reply::Reply as Answer;
use scheduler::store::Read;
use scheduler::time::Timestamp;

use super::{CHARGE_WON, SALE, USERS, user};
use crate::gifts::NAMESPACE;
use crate::world::{Said, World};

/// A panic is a finding of the run.
const READ: &str = "the rows of the sale can be read";

impl World {
    /// A call about the sale has ended.
    pub fn sale_answered(&mut self, answer: &Result<Said, client::Error>) {
        if let (Some(sales), Ok(Said::Decided(Answer::Business(body)))) = (&mut self.sales, answer) {
            let answered = Reply::decode(body.clone()).and_then(Reply::own::<sale::Sales>).expect("an answer of sales");
            if let Some(order) = answered.answer.order {
                sales.seen.order(&shown(order, Timestamp::MIN));
            }
        }
    }

    /// A replica has applied up to this entry. The first to get there is looked at.
    pub fn watch_sale(&mut self, node: usize, index: u64) {
        let Some(sales) = self.sales.as_mut().filter(|sales| sales.checked < index) else { return };
        sales.checked = index;
        let (rows, now) = (&self.nodes[node].store, self.nodes[node].machine.watermark());
        for found in sales::check_moment(&snapshot(rows, now)) {
            if sales.broken.iter().all(|known| known.promise != found.promise) {
                sales.broken.push(found);
            }
        }
        for standing in
            (0..USERS).filter_map(|number| sale::standing(rows, NAMESPACE, SALE, &user(number)).expect(READ))
        {
            if let Some(place) = &standing.place {
                let name = format!("{} {} {}", place.user, place.made, place.number);
                sales.seen.position(&format!("{name} {}", place.priority), standing.line.position(place) as u32);
            }
        }
    }

    /// What is broken when everything has come to rest.
    pub fn judge_sale(&mut self, leader: usize) -> Vec<(String, String)> {
        let (Some(sales), Some(gifts)) = (&mut self.sales, &self.gifts) else { return Vec::new() };
        let (rows, now) = (&self.nodes[leader].store, self.nodes[leader].machine.watermark());
        let (end, seen) = (snapshot(rows, now), &mut sales.seen);
        let captures = gifts.provider.captures.iter().map(|one| (&one.gift.id, one.won as i64));
        for (payment, won) in captures.chain(gifts.provider.refunds.iter().map(|one| (&one.gift.id, -(one.won as i64))))
        {
            *seen.kept.entry(payment.clone()).or_default() += won;
        }
        let wallets = (0..USERS).map(|number| wallet::get(rows, NAMESPACE, &user(number)).expect(READ));
        let mut in_wallets = 0;
        for wallet in wallets.filter(|wallet| !wallet.movements.is_empty()) {
            in_wallets += wallet.balance_won as i64;
            seen.kept.insert(wallet.user, CHARGE_WON as i64 - wallet.balance_won as i64);
        }
        let count = |is: &dyn Fn(&v1::Order) -> bool| end.orders.iter().filter(|order| is(order)).count() as u64;
        self.coverage.line_entered += end.sale.line.as_ref().map_or(0, |line| line.entered);
        self.coverage.orders_paid += count(&|order| !order.vouchers.is_empty());
        self.coverage.orders_from_wallets +=
            count(&|order| !order.vouchers.is_empty() && seen.from_wallet.contains(&order.id));
        self.coverage.orders_failed += count(&|order| order.state() == v1::OrderState::Failed);
        self.coverage.orders_refunded += count(&|order| order.refund_won > 0);
        let found = [sales.broken.clone(), sales::check(&end, seen), sales::check_settled(&end)].concat();
        let mut found: Vec<_> = found.into_iter().map(|one| (one.promise.to_owned(), one.detail)).collect();
        let (books, kept) = (ledger::report(rows, NAMESPACE, now).expect(READ), seen.kept.values().sum::<i64>());
        if (books.difference(), books.wallet, books.delivered) != (0, in_wallets, kept) {
            found.push((
                sales::MONEY.to_owned(),
                format!("{kept} won were kept and {in_wallets} are in wallets: {books:?}"),
            ));
        }
        found
    }
}

fn snapshot(rows: &dyn Read, now: Timestamp) -> Snapshot {
    let found = sale::get(rows, NAMESPACE, SALE).expect(READ).unwrap_or_default();
    let counters = found.line.unwrap_or_default();
    let line = found.sale.and_then(|sale| sale.line).map(|terms| v1::Line {
        active_max: terms.active_max,
        waiting: counters.waiting() as u32,
        offered: counters.offers() as u32,
        active: counters.active as u32,
        entered: counters.entered,
        ..v1::Line::default()
    });
    let orders = sale::orders(rows, NAMESPACE, SALE, "", usize::MAX).expect(READ);
    Snapshot {
        sale: v1::Sale { line, items: found.items.into_iter().map(item).collect(), ..v1::Sale::default() },
        orders: orders.into_iter().map(|order| shown(order, now)).collect(),
    }
}

fn item(stocked: Stocked) -> v1::Item {
    let (sale::Item { id, stock, user_limit, .. }, counts) =
        (stocked.item.unwrap_or_default(), stocked.counts.unwrap_or_default());
    v1::Item {
        id,
        stock,
        user_limit,
        free: counts.free(stock),
        held: counts.held,
        sold: counts.sold,
        ..v1::Item::default()
    }
}

fn shown(order: Order, now: Timestamp) -> v1::Order {
    let voucher = |one: &sale::Voucher| {
        let state = if one.revoked == 0 { v1::VoucherState::Issued } else { v1::VoucherState::Revoked };
        v1::Voucher { state: state.into(), ..v1::Voucher::default() }
    };
    let state = v1::OrderState::from_str_name(&format!("ORDER_STATE_{}", order.state_at(now).name()));
    v1::Order {
        state: state.unwrap_or_default().into(),
        vouchers: order.vouchers.iter().filter(|_| order.has_vouchers()).map(voucher).collect(),
        payment_order_id: order.subject(),
        id: order.id,
        item_id: order.item,
        user_id: order.user,
        units: order.units,
        seats: order.seats,
        price_won: order.price_won,
        refund_won: order.refund_won,
        attention: order.attention,
        ..v1::Order::default()
    }
}
