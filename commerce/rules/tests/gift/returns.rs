//! Undoing the redemption of a gift.

use business::{BusinessCommand, stored};
use bytes::Bytes;
use commerce_rules::CommandKind;
use commerce_rules::gift::{Gift, Redeem, Redemption, State, UndoRedemption, UndoRedemptionBusiness};
use commerce_rules::payment::RefundOutcome;
use commerce_rules::redemption::ShopApiKey;
use commerce_rules::triggers::Purpose;
use golden::Golden;
use prost::Message;
use scheduler::upgrade::{FEATURE_LEVEL, LEVEL_0_4};

use crate::support;
use crate::world::*;

fn key(id: &str, shop: &str) -> Option<ShopApiKey> {
    Some(ShopApiKey { id: id.into(), bound_shop: shop.into() })
}

fn till() -> Option<ShopApiKey> {
    key("till-1", "jongno")
}

/// Redeems `g1` at the till. The error is the name of the rejection.
fn redeem(world: &mut World, id: u8) -> Result<(), String> {
    let command = Redeem {
        code_hash: world.code("g1"),
        request_id: request(id),
        shop: "jongno".into(),
        shop_key: till(),
        ..Redeem::default()
    };
    world.ask(CommandKind::Redeem(command)).map(drop).map_err(|refusal| refusal.reason_name)
}

/// Returns a use of `g1`, and describes the answer.
fn undo(world: &mut World, request: Bytes, shop_key: Option<ShopApiKey>) -> String {
    let command = UndoRedemption { code_hash: world.code("g1"), redemption_request_id: request, shop_key };
    match world
        .ask(CommandKind::Business(BusinessCommand::wrap::<UndoRedemptionBusiness>(&command)))
        .map(|reply| reply.decode_business_answer::<UndoRedemptionBusiness>().expect("an answer"))
    {
        Ok(answered) if answered.answer.is_use_unknown => "unknown".into(),
        Ok(answered) if answered.replayed => "repeated".into(),
        Ok(_) => "returned".into(),
        Err(refusal) => refusal.reason_name,
    }
}

/// Returns a partition in which request 101 has redeemed `g1` at this feature level.
fn used_at(level: u32) -> World {
    let mut world = World::at_level(level);
    world.accepted("g1");
    world.told();
    redeem(&mut world, 101).expect("used");
    assert_eq!(world.gift("g1").redemption.is_some(), level > LEVEL_0_4);
    world.level = FEATURE_LEVEL;
    world
}

#[test]
fn a_used_gift_can_be_refunded_only_after_its_return() {
    for level in [LEVEL_0_4, FEATURE_LEVEL] {
        let mut world = used_at(level);
        let refund = support::kind(&support::refund(102));
        world.ask(refund.clone()).expect_err("it is used");
        assert_eq!(undo(&mut world, request(101), till()), "returned");
        assert_eq!(world.money(), [0, 0, PRICE as i64, 0]);
        world.ask(refund).expect("cancelled");
        world.refund("g1", RefundOutcome::Done);
        assert_eq!(world.money(), [0, 0, 0, PRICE as i64]);
        assert_eq!(redeem(&mut world, 101), Err("USE_RETURNED".into()));
    }
}

#[test]
fn late_duplicates_do_not_affect_the_next_use() {
    let mut world = used_at(FEATURE_LEVEL);
    assert_eq!([0; 2].map(|_| undo(&mut world, Bytes::new(), till())), ["returned", "repeated"]);
    redeem(&mut world, 102).expect("used again");
    assert_eq!(undo(&mut world, request(101), till()), "repeated");
    assert_eq!([101, 102].map(|id| redeem(&mut world, id)), [Err("USE_RETURNED".into()), Ok(())]);
    assert_eq!(world.state("g1"), State::Used);
}

#[test]
fn a_return_that_overtakes_its_use_rejects_it_and_a_shop_has_a_hundred_returns() {
    let mut world = World::with_gift(World::accepted);
    assert_eq!(undo(&mut world, Bytes::new(), None), "unknown");
    for id in 101..200 {
        assert_eq!(undo(&mut world, request(id), till()), "unknown");
    }
    assert_eq!(redeem(&mut world, 101), Err("USE_RETURNED".into()));
    redeem(&mut world, 200).expect("within the limit");
    assert_eq!(undo(&mut world, request(200), till()), "returned");
    assert_eq!(redeem(&mut world, 201), Err("LIMIT_REACHED".into()));
}

#[test]
fn a_shop_key_returns_only_the_use_of_its_own_key_or_shop() {
    for (caller, expected) in [
        (key("till-1", ""), "returned"),
        (key("till-2", "jongno"), "returned"),
        (None, "returned"),
        (key("till-2", ""), "PERMISSION_DENIED"),
        (key("till-2", "gangnam"), "PERMISSION_DENIED"),
    ] {
        assert_eq!(undo(&mut used_at(FEATURE_LEVEL), request(101), caller.clone()), expected, "{caller:?}");
    }
}

#[test]
fn a_gift_that_is_returned_after_its_validity_expires_at_once() {
    let mut world = used_at(FEATURE_LEVEL);
    world.pass(500 * DAY);
    assert_eq!(undo(&mut world, request(101), till()), "returned");
    redeem(&mut world, 102).expect_err("too late");
    let timer = world.work(Purpose::Expire);
    world.run_internal(&timer);
    assert_eq!(world.state("g1"), State::Expired);
}

#[test]
fn stored_bytes_are_unchanged() {
    let mut golden = Golden::of(concat!(env!("CARGO_MANIFEST_DIR"), "/tests/golden/gift-returns"));
    let command = UndoRedemption { code_hash: request(1), redemption_request_id: request(2), shop_key: till() };
    golden
        .assert_matches_and_read("return", &BusinessCommand::wrap::<UndoRedemptionBusiness>(&command).encode_to_vec());
    golden.assert_matches_and_read("redeem", &Redeem { shop_key: till(), ..Redeem::default() }.encode_to_vec());
    let redemption = Some(Box::new(Redemption { request_id: request(2), shop_key_id: "k".into(), returned_at: 3 }));
    golden.assert_matches_and_read("gift", &stored::encode(&Gift { redemption, ..Gift::default() }));
    golden.assert_all_files_used();
}
