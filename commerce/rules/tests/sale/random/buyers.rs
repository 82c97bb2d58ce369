//! The steps of buyers: the line, and placing, paying and cancelling orders.

use commerce_rules::payment::{PaymentAuthorization, WALLET_PROVIDER};
use commerce_rules::sale::{
    self, CancelOrder, CancelQuote, ChangePlaceInLine, CommandKind, LineAction, OrderState, PayOrder, PlaceOrder,
    PlaceState, State,
};
use commerce_rules::secret::HashedAndEncryptedSecret;
use commerce_rules::subject;

use super::commands::of_sales;
use super::model::{Bought, USERS};
use super::run::{Run, SALE};
use crate::world::*;

fn make_move(run: &mut Run, user: &str, what: LineAction) {
    let (sale, user, priority) = (SALE.into(), user.into(), run.rng.chance(20));
    run.send(of_sales(CommandKind::ChangePlaceInLine(ChangePlaceInLine {
        sale,
        user,
        action: what.into(),
        created_generation: 0,
        priority,
    })));
}

pub fn move_in_line(run: &mut Run) {
    let (user, what) =
        (run.rng.of(&USERS), run.rng.of(&[LineAction::Join, LineAction::Join, LineAction::Enter, LineAction::Leave]));
    make_move(run, user, what);
}

fn draw(run: &mut Run, units: u32) -> Vec<HashedAndEncryptedSecret> {
    (0..units).map(|_| run.world.draw()).collect()
}

pub fn place(run: &mut Run) {
    let (user, units, is_given) = (run.rng.of(&USERS), run.rng.of(&[1, 2, 2, 3]), run.rng.chance(8));
    let item = run.rng.pick(run.model.items.iter()).expect("an item").clone();
    if run.sale().line.is_some() && run.rng.chance(80) {
        make_move(run, user, LineAction::Join);
        make_move(run, user, LineAction::Enter);
    }
    let standing = sale::line_status(&run.world.store, SHOP, SALE, user).expect("read").expect("there");
    let first = run.rng.below(item.stock.max(1).into()) as u32;
    let seat = |unit| Some(format!("{}-1-{}", item.seats.first()?.section, (first + unit) % item.stock + 1));
    let seats: Vec<String> = (0..units).filter_map(seat).collect();
    let (id, codes) = (format!("order-{}", run.serial()), draw(run, units));
    let price_won = if is_given { 0 } else { item.price_won * u64::from(units) };
    let bought = Bought {
        id: id.clone(),
        user: user.into(),
        units,
        seats: seats.clone(),
        price_won,
        placed: run.world.now,
        awaits_approval: !is_given && !item.approval_topic.is_empty(),
        codes: codes.iter().filter(|_| price_won == 0).map(|code| code.hash.clone()).collect(),
        had_start: item.starts_at != 0,
        item: item.clone(),
        ..Bought::default()
    };
    let given_by = if is_given { "park".into() } else { String::new() };
    let command = PlaceOrder { units, codes, seats, given_by, item: item.id.clone(), ..order(&id, user) };
    if !run.send_once(of_sales(CommandKind::PlaceOrder(command))) {
        return;
    }
    if !is_given {
        let is_admitted = standing.place.is_some_and(|place| place.state_at(run.now()) == PlaceState::Active);
        assert!(standing.sale.line.is_none() || is_admitted, "{id} bypassed the line");
        assert!(standing.sale.state(run.now()) == State::Open && item.on_sale, "{id} was not on sale");
        assert!(units_of(run, &bought) + units <= item.user_limit, "{id} exceeds the limit");
    }
    run.model.orders.insert(id, bought);
}

/// Returns the units of other orders that count toward the same limit as a new one.
fn units_of(run: &Run, new: &Bought) -> u32 {
    let is_same_show = |other: &Bought| !new.item.show.is_empty() && other.item.show == new.item.show;
    let counts = |other: &&Bought| other.user == new.user && (other.item.id == new.item.id || is_same_show(other));
    let units = |other: &Bought| match run.world.order(&other.id).state_at(run.now()) {
        OrderState::Pending => other.units,
        _ => other.held.iter().filter(|held| held.is_sold()).count() as u32,
    };
    run.model.orders.values().filter(counts).map(units).sum()
}

pub fn pay(run: &mut Run) {
    let Some(bought) = run.pick_order(|bought| bought.state == OrderState::Pending) else { return };
    let (provider, payment_key) =
        if run.rng.chance(25) { (WALLET_PROVIDER, bought.user) } else { ("toss", format!("key-{}", run.rng.below(2))) };
    let order_id = subject::id_of_order(SALE, &bought.id);
    let payment =
        Some(PaymentAuthorization { provider: provider.into(), payment_key, order_id, amount_won: bought.price_won });
    let codes = draw(run, bought.units);
    let hashes = codes.iter().map(|code| code.hash.clone()).collect();
    let command =
        of_sales(CommandKind::PayOrder(PayOrder { sale: SALE.into(), order: bought.id.clone(), payment, codes }));
    if run.send(command.clone()) {
        assert!(!bought.awaits_approval && !run.send(command), "{} was not to be paid", bought.id);
        if bought.codes.is_empty() {
            run.bought(&bought.id).codes = hashes;
        }
    }
}

/// Asks for a quote, and cancels with its refund as the expected one.
pub fn cancel(run: &mut Run) {
    let Some(bought) = run.pick_order(Bought::is_live) else { return };
    let (unit, in_full) = (run.rng.below(bought.units.into()) as usize, run.rng.chance(25));
    let (sale, order, request) = (SALE.into(), bought.id.clone(), run.request());
    let mut command = CancelOrder { sale, order, in_full, request_id: request, ..CancelOrder::default() };
    match run.rng.below(6) {
        0 | 1 => command.voucher_numbers = vec![unit as u32 + 1],
        2 => command.seats = bought.seats.get(unit).cloned().into_iter().collect(),
        3 | 4 => command.units = 1,
        _ => {}
    }
    let quote = sale::quote_cancellation(&run.world.order(&bought.id), &command, run.now(), run.world.level)
        .unwrap_or_default();
    if let Some(held) = bought.held.get(unit).filter(|_| !command.voucher_numbers.is_empty()) {
        let is_own = held.holder == bought.user && held.is_usable(run.now());
        let is_promised = !held.is_revoked && (in_full || (is_own && bought.promised_won(run.now()).is_some()));
        assert!(
            !is_promised || quote.unit_refunds.len() == 1,
            "voucher {} of {bought:?} cannot be cancelled",
            unit + 1
        );
    }
    command.expected_refund_won = Some(quote.refund_won());
    assert_eq!(run.send_once(of_sales(CommandKind::CancelOrder(command))), !quote.unit_refunds.is_empty(), "{quote:?}");
    if bought.is_live() && !quote.unit_refunds.is_empty() {
        revoke(run, &bought.id, &quote, in_full);
    }
}

/// Checks the refunds of a cancellation, and revokes its vouchers in the model.
fn revoke(run: &mut Run, id: &str, quote: &CancelQuote, in_full: bool) {
    let now = run.now();
    let bought = run.bought(id);
    for &(unit, won) in &quote.unit_refunds {
        let held = &bought.held[unit];
        let most = (bought.price_won / u64::from(bought.units)).min(bought.price_won - bought.owed_won);
        let most = if held.value_won > 0 { most.min(held.balance_won()) } else { most };
        let least = if in_full { most } else { bought.promised_won(now).unwrap_or_default().min(most) };
        assert!((least..=most).contains(&won), "{won} won for voucher {} of {bought:?}", unit + 1);
        let may = if in_full { !held.is_revoked } else { held.is_open() && held.holder == bought.user };
        assert!(may, "voucher {} of {bought:?} was cancelled", unit + 1);
        bought.owed_won += won;
        bought.held[unit].refunded_won += won;
        bought.held[unit].is_revoked = true;
    }
    if bought.is_live() {
        run.announced.push((id.into(), "order.partly_cancelled"));
    }
}
