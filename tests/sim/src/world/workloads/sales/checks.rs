//! Records what callers and payers saw of the sales, and runs their checkers.

use business::Refusal;
use checkers::sales::{self, Seen, Snapshot};
use commerce_rules::{Reply, keys, ledger, sale, subject, wallet};
use prost::Message as _;
use proto::payment::v1::Balance;
use proto::sale::v1;
use scheduler::reply::{Refusal as Refused, Reply as Answer};
use scheduler::store::Write;
use scheduler::time::Timestamp;

use super::shop::{BUYERS, SHOP, buyer};
use super::{Asked, READ, SALE, USERS, user, view, wallets};
use crate::coverage::Coverage;
use crate::world::node::Node;
use crate::world::workloads::gifts::NAMESPACE;
use crate::world::workloads::gifts::provider::Provider;
use crate::world::{Response, World};

impl World {
    /// Records the end of a call about a sale.
    pub fn sale_answered(&mut self, asked: Asked, invoked_us: i64, answer: &Result<Response, client::Error>) {
        let ended_us = self.recorded_us();
        let Some(sales) = &mut self.sales else { return };
        let answer = match answer {
            Ok(Response::Decided(Answer::Business(body))) => Some(Ok(Reply::decode(body.clone())
                .and_then(Reply::decode_business_answer::<sale::SaleBusiness>)
                .expect("an answer of sales"))),
            Ok(Response::Decided(Answer::Refused(Refused::Business(body)))) => {
                Some(Err(Refusal::decode(body.clone()).expect("a refusal of sales")))
            }
            _ => None,
        };
        if let Asked::Card(sent) = asked {
            let call = sales.shop.cards.ended(sent, (invoked_us, ended_us), answer.as_ref());
            sales.shop.seen.card_calls.push(call);
        }
        let Some(answer) = answer else { return };
        match (asked, &answer) {
            (Asked::Card(sent), _) => sent.count(&answer, &mut self.coverage),
            (Asked::FullRefundOfCard, Ok(done)) if !done.replayed => self.coverage.cards_refunded_in_full += 1,
            (Asked::SeatOfOtherClass, Err(refusal)) if refusal.reason_name == "SEAT_TAKEN" => {
                self.coverage.seats_taken_in_other_class += 1;
            }
            _ => {}
        }
        if let Some(order) = answer.ok().and_then(|done| done.answer.order) {
            let seen = if order.sale == SHOP { &mut sales.shop.seen } else { &mut sales.seen };
            seen.order(&view::order(order, Timestamp::MIN));
        }
    }

    /// Returns the ids of the sales whose rows these writes change.
    #[must_use]
    pub fn changed_sales(&self, writes: &[Write]) -> Vec<&'static str> {
        let changes = |id: &&str| {
            let tables = [keys::ITEM, keys::ITEM_COUNTS, keys::ORDER, keys::PLACE_IN_LINE];
            let (starts, line) = (
                tables.map(|tag| keys::sale_or_subject_range(tag, NAMESPACE, id).0),
                keys::line_counters(NAMESPACE, id),
            );
            let is_own = |key: &[u8]| key == line || starts.iter().any(|start| key.starts_with(start));
            writes.iter().any(|write| matches!(write, Write::Put { key, .. } if is_own(key)))
        };
        [SALE, SHOP].into_iter().filter(|_| self.sales.is_some()).filter(changes).collect()
    }

    /// Checks the changed sales of the first replica that has applied up to this entry.
    pub fn watch_sales(&mut self, node: usize, index: u64, changed: &[&str]) {
        let Some(sales) = self.sales.as_mut().filter(|sales| sales.checked < index) else { return };
        sales.checked = index;
        let (rows, now) = (&self.nodes[node].store, self.nodes[node].machine.watermark());
        for found in changed.iter().flat_map(|id| sales::check_moment(&view::snapshot(rows, id, now))) {
            if sales.broken.iter().all(|known| known.promise != found.promise) {
                sales.broken.push(found);
            }
        }
        if !changed.contains(&SALE) {
            return;
        }
        for status in
            (0..USERS).filter_map(|number| sale::line_status(rows, NAMESPACE, SALE, &user(number)).expect(READ))
        {
            if let Some(place) = &status.place {
                let name = format!("{} {} {}", place.user, place.created_generation, place.number);
                sales.seen.position(&format!("{name} {}", place.priority), status.counters.position(place) as u32);
            }
        }
    }

    /// Runs the final checks of both sales, and returns the violations as (promise, detail). `others` has a replica of
    /// each further partition.
    pub fn check_sale(&mut self, leader: usize, others: &[&Node]) -> Vec<(String, String)> {
        let (Some(sales), Some(gifts)) = (&mut self.sales, &self.gifts) else { return Vec::new() };
        let (rows, now) = (&self.nodes[leader].store, self.nodes[leader].machine.watermark());
        let replicas = [&[&self.nodes[leader]], others].concat();
        let (mut found, mut in_wallets) = (sales.broken.clone(), 0);
        let concert = (SALE, &mut sales.seen, (0..USERS).map(user).collect::<Vec<_>>());
        for (id, seen, users) in [concert, (SHOP, &mut sales.shop.seen, (0..BUYERS).map(buyer).collect())] {
            read_provider(&gifts.provider, id, seen);
            in_wallets += users.iter().map(|user| read_wallet(&replicas, user, seen)).sum::<i64>();
            let end = view::snapshot(rows, id, now);
            count(&mut self.coverage, &end, seen);
            found.extend([sales::check(&end, seen), sales::check_settled(&end)].concat());
            found.extend([sales::check_cards(&end, seen), sales::check_approvals(&end, seen)].concat());
        }
        // The ledger adds up only over all partitions, because a wallet's debits are posted where the sale is.
        let mut balance = Balance::default();
        for replica in &replicas {
            let report = ledger::report(&replica.store, NAMESPACE, replica.machine.watermark()).expect(READ);
            balance.captured_won += report.captured;
            balance.held_won += report.held;
            balance.in_transit_won += report.in_transit;
            balance.delivered_won += report.delivered;
            balance.refunded_won += report.refunded;
            balance.wallet_won += report.wallet;
        }
        found.extend(sales::check_ledger(&balance, &[&sales.seen, &sales.shop.seen], in_wallets));
        let found = found.into_iter().map(|one| (one.promise.to_owned(), format!("{}: {}", one.trigger, one.detail)));
        found.chain(wallets::check(&replicas)).collect()
    }
}

/// Records the captures and refunds of a sale's payments.
fn read_provider(provider: &Provider, sale: &str, seen: &mut Seen) {
    let is_own = |payment: &str| subject::parse_sale_and_order(payment).is_some_and(|(of, _)| of == sale);
    for capture in provider.captures.iter().filter(|one| is_own(&one.gift.id)) {
        *seen.kept.entry(capture.gift.id.clone()).or_default() += capture.won.cast_signed();
    }
    for refund in provider.refunds.iter().filter(|one| is_own(&one.gift.id)) {
        *seen.kept.entry(refund.gift.id.clone()).or_default() -= refund.won.cast_signed();
        *seen.refunded.entry(refund.gift.id.clone()).or_default() += refund.won;
    }
}

/// Records what a wallet has paid and got back, and returns its balance.
fn read_wallet(replicas: &[&Node], user: &str, seen: &mut Seen) -> i64 {
    let (movements, balance_won) = wallets::read(replicas, user);
    if !movements.is_empty() {
        seen.kept.insert(user.to_owned(), wallets::topped_up_won(&movements) - balance_won);
    }
    for refund in movements.into_iter().filter(|movement| movement.kind() == wallet::MovementKind::Refund) {
        *seen.refunded.entry(refund.reference).or_default() += refund.won;
    }
    balance_won
}

fn count(coverage: &mut Coverage, end: &Snapshot, seen: &Seen) {
    let orders = |is: &dyn Fn(&v1::Order) -> bool| end.orders.iter().filter(|order| is(order)).count() as u64;
    let is_paid = |order: &v1::Order| !order.vouchers.is_empty() && order.price_won > 0;
    let is_failed = |order: &v1::Order| order.state() == v1::OrderState::Failed;
    coverage.line_entered += end.sale.line.as_ref().map_or(0, |line| line.entered);
    coverage.orders_paid += orders(&is_paid);
    coverage.orders_from_wallets += orders(&|order| is_paid(order) && seen.from_wallet.contains(&order.id));
    coverage.orders_failed += orders(&is_failed);
    coverage.orders_refunded += orders(&|order| order.refund_won > 0);
    coverage.orders_approved += orders(&|order| seen.approved.contains(&order.id) && !order.vouchers.is_empty());
    coverage.orders_rejected += orders(&|order| !order.rejection.is_empty());
    coverage.orders_undecided +=
        orders(&|order| order.price_won == 0 && is_failed(order) && order.rejection.is_empty());
    coverage.orders_approved_too_late +=
        orders(&|order| seen.approved.contains(&order.id) && order.price_won == 0 && is_failed(order));
    for voucher in end.orders.iter().flat_map(|order| &order.vouchers) {
        let is_revoked = voucher.state() == v1::VoucherState::Revoked;
        coverage.used_units_cancelled += u64::from(is_revoked && voucher.used_at.is_some());
        coverage.cards += u64::from(voucher.value_won > 0);
        coverage.cards_with_forfeit += u64::from(voucher.forfeited_won > 0);
    }
}
