//! The steps of shops and of support. The model predicts whether each takes effect.

use bytes::Bytes;
use commerce_rules::ledger::KoreanDay;
use commerce_rules::sale::{CommandKind, ExtendVoucher, ReissueVoucher, ReturnVoucher, ShopApiKey, UseVoucher};
use scheduler::time::Timestamp;

use super::commands::of_sales;
use super::model::{Bought, Held, USERS};
use super::run::{Run, SALE};
use crate::world::*;

/// The id of a service key. The other keys are shop keys.
const SERVICE: &str = "app";
const KEYS: [&str; 3] = [SERVICE, "till-a", "till-b"];

/// Returns the id of an order, and one of its vouchers with its index.
fn pick(run: &mut Run, fits: impl Fn(&Bought) -> bool) -> Option<(String, usize, Held)> {
    let bought = run.pick_order(fits)?;
    let (unit, held) = run.rng.pick(bought.held.into_iter().enumerate())?;
    Some((bought.id, unit, held))
}

fn shop_key(key: &str) -> Option<ShopApiKey> {
    (key != SERVICE).then(|| ShopApiKey { id: key.into(), bound_shop: String::new() })
}

pub fn spend(run: &mut Run) {
    let Some((id, unit, held)) = pick(run, Bought::is_live) else { return };
    let (request, key) = (run.rng.below(6) as u8, run.rng.of(&KEYS));
    let balance_won = held.balance_won();
    let amount_won = if held.value_won == 0 { 0 } else { run.rng.of(&[1, 700, balance_won, balance_won + 1]) };
    let is_new = !held.uses.contains_key(&request) && !held.returned.contains(&request);
    let is_covered = held.value_won == 0 || (1..=balance_won).contains(&amount_won);
    let is_postponed = run.model.orders[&id].had_start && run.model.items[2].starts_at == 0;
    let is_valid = if is_postponed { held.is_open() } else { held.is_usable(run.now()) };
    let order = run.world.order(&id);
    let starts_at = run.model.items.iter().find(|item| item.id == order.item).expect("its item").starts_at;
    let is_early = KoreanDay::containing(run.now()).0 < KoreanDay::containing(Timestamp::from_millis(starts_at)).0;
    let names_show = request < 4;
    let show = if order.show.is_empty() { order.item } else { order.show };
    let expected = is_new && is_covered && is_valid && (names_show || !is_early);
    let command = UseVoucher {
        code_hash: held.code.clone(),
        request_id: Bytes::from(vec![request; 16]),
        amount_won,
        api_key_id: key.into(),
        shop_key: shop_key(key),
        expected_show: if names_show { show } else { String::new() },
        ..UseVoucher::default()
    };
    assert_eq!(run.send_once(of_sales(CommandKind::UseVoucher(command))), expected, "{id}: {held:?}");
    if expected {
        run.bought(&id).held[unit].uses.insert(request, (amount_won, key));
        run.announced.push((id, "voucher.used"));
    }
}

pub fn undo(run: &mut Run) {
    let Some((id, unit, held)) = pick(run, |bought| bought.held.iter().any(|held| !held.uses.is_empty())) else {
        return;
    };
    let (any, key) = (run.rng.below(6) as u8, run.rng.of(&KEYS));
    let request = run.rng.pick(held.uses.keys().copied().chain([any])).expect("one");
    let expected = match held.uses.get(&request) {
        Some((_, used_by)) => !held.is_revoked && (key == SERVICE || key == *used_by),
        None => !held.returned.contains(&request),
    };
    let (code, shop_key) = (held.code.clone(), shop_key(key));
    let command =
        ReturnVoucher { code_hash: code, use_request_id: Bytes::from(vec![request; 16]), shop_key, use_number: 0 };
    assert_eq!(run.send_once(of_sales(CommandKind::ReturnVoucher(command))), expected, "{id}: {held:?}");
    if expected {
        let held = &mut run.bought(&id).held[unit];
        held.returned.insert(request);
        if held.uses.remove(&request).is_some() {
            run.announced.push((id, "voucher.returned"));
        }
    }
}

pub fn reissue(run: &mut Run) {
    let Some((id, unit, held)) = pick(run, Bought::is_live) else { return };
    let (user, code) = (if run.rng.chance(60) { run.rng.of(&USERS) } else { "" }, run.world.draw());
    let command = ReissueVoucher {
        sale: SALE.into(),
        order: id.clone(),
        voucher_number: unit as u32 + 1,
        new_holder: user.into(),
        code: Some(code.clone()),
        request_id: run.request(),
    };
    assert_eq!(run.send_once(of_sales(CommandKind::ReissueVoucher(command))), held.is_open(), "{id}: {held:?}");
    if held.is_open() {
        run.model.replaced.push(held.code.clone());
        let holder = if user.is_empty() { held.holder.clone() } else { user.into() };
        run.bought(&id).held[unit] = Held { code: code.hash, holder, ..held };
        run.announced.push((id, "voucher.reissued"));
    }
}

pub fn extend(run: &mut Run) {
    let Some((id, unit, held)) = pick(run, Bought::is_live) else { return };
    let until = run.world.now + 1 + run.rng.below(12 * DAY);
    let expected = held.is_open() && until > held.valid_until;
    let command = ExtendVoucher {
        sale: SALE.into(),
        order: id.clone(),
        voucher_numbers: vec![unit as u32 + 1],
        valid_until: until,
    };
    assert_eq!(run.send(of_sales(CommandKind::ExtendVoucher(command))), expected, "{id}: {held:?}");
    if expected {
        run.bought(&id).held[unit].valid_until = until;
    }
}
