//! The rows that a shop key can add to a voucher are limited.

use business::{CommandOutcome, Refusal};
use bytes::Bytes;
use commerce_rules::keys;
use commerce_rules::sale::{Answer, CommandKind, ReturnVoucher, ShopApiKey, UseVoucher};

use crate::refunds::card;
use crate::reissue::reissue;
use crate::sweep::{pass, rows};
use crate::world::*;

fn key(id: &str, shop: &str) -> Option<ShopApiKey> {
    Some(ShopApiKey { id: id.into(), bound_shop: shop.into() })
}

fn use_of(world: &World, shop_key: &Option<ShopApiKey>, id: u128) -> UseVoucher {
    let code = world.order("order-1").vouchers[0].code.clone().expect("a code").hash;
    let (request, ShopApiKey { id: key_id, bound_shop: shop }) =
        (Bytes::copy_from_slice(&id.to_be_bytes()), shop_key.clone().unwrap_or_default());
    UseVoucher {
        code_hash: code,
        request_id: request,
        shop,
        api_key_id: key_id,
        shop_key: shop_key.clone(),
        amount_won: 1,
        ..UseVoucher::default()
    }
}

fn spend(world: &mut World, key: &Option<ShopApiKey>, id: u128) -> Result<CommandOutcome<Answer>, Refusal> {
    world.ask(CommandKind::UseVoucher(use_of(world, key, id)))
}

/// Returns a use, and reports whether the voucher had it.
fn undo(world: &mut World, key: &Option<ShopApiKey>, id: u128) -> bool {
    let UseVoucher { code_hash: code, request_id: request, shop_key, .. } = use_of(world, key, id);
    let answered = world.ask(CommandKind::ReturnVoucher(ReturnVoucher {
        code_hash: code,
        use_request_id: request,
        shop_key,
        use_number: 0,
    }));
    !answered.expect("a return is never rejected").answer.is_use_unknown
}

#[test]
fn unknown_returns_add_few_rows_and_all_their_uses_stay_rejected() {
    let (mut world, till, same_shop, other_shop) = (card(50_000, 90), key("a1", "A"), key("a2", "A"), key("b", "B"));
    spend(&mut world, &till, 1_000).expect("spent");
    assert!((0..300).all(|id| !undo(&mut world, &till, id)));
    assert_eq!(rows(&world, keys::VOUCHER_USE_REQUEST_ID), 101);
    for (id, expected) in [(0, "USE_RETURNED"), (99, "USE_RETURNED"), (100, "LIMIT_REACHED"), (299, "LIMIT_REACHED")] {
        assert_eq!([&till, &same_shop].map(|key| refused(spend(&mut world, key, id))), [expected; 2]);
    }
    assert!(spend(&mut world, &till, 1_000).expect("a retry").replayed);
    assert!(undo(&mut world, &till, 1_000));

    assert!(!undo(&mut world, &other_shop, 2_000));
    assert_eq!(refused(spend(&mut world, &other_shop, 2_000)), "USE_RETURNED");
    for (id, key) in (3_000..).zip([other_shop, key("A", ""), None]) {
        spend(&mut world, &key, id).expect("another caller");
    }
    reissue(&mut world, 1, "", 1).expect("reissued");
    spend(&mut world, &till, 4_000).expect("a new code");

    pass(&mut world, CLOSES + 2_000 * DAY);
    assert_eq!(rows(&world, keys::VOUCHER_USE_REQUEST_ID), 0);
}

#[test]
fn only_a_shop_key_runs_out_of_cycles_of_use_and_return() {
    for (key, expected) in [(key("a", ""), 100), (None, 150)] {
        let mut world = card(50_000, 90);
        let cycles = (0..150).filter(|id| spend(&mut world, &key, *id).is_ok() && undo(&mut world, &key, *id)).count();
        assert_eq!((cycles, rows(&world, keys::ARCHIVED_VOUCHER_USE)), (expected, expected - 32));
    }
}

#[test]
fn a_shop_key_spends_a_card_in_at_most_ten_thousand_parts() {
    let (mut world, till) = (card(50_000, 90), key("a", ""));
    let first = use_of(&world, &till, 0);
    for batch in 0..100_u128 {
        let request = |id: u128| Bytes::copy_from_slice(&(batch * 100 + id).to_be_bytes());
        let uses = (0..100).map(|id| CommandKind::UseVoucher(UseVoucher { request_id: request(id), ..first.clone() }));
        assert!(world.entry(uses.collect()).expect("applied").iter().all(Result::is_ok));
    }
    assert_eq!(refused(spend(&mut world, &till, 10_000)), "LIMIT_REACHED");
}
