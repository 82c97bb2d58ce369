//! Accepting, transferring and redeeming gifts.

use business::Reason;
use commerce_rules::CommandKind;
use commerce_rules::gift::{self, Accept, Party, Redeem, State, Transfer};
use commerce_rules::notification::NotificationKind;
use scheduler::upgrade::{LEVEL_0_7, LEVEL_0_8};

use crate::world::*;

fn accept(link: bytes::Bytes, number: u8) -> CommandKind {
    CommandKind::Accept(Accept { link_hash: link, request_id: request(number) })
}

fn redeem(code: bytes::Bytes, number: u8) -> CommandKind {
    CommandKind::Redeem(Redeem { code_hash: code, request_id: request(number), shop: "s".into(), ..Redeem::default() })
}

fn pass_on(world: &mut World, number: u8) -> Transfer {
    let to = Party { name: "준호".into(), phone: "+821022222222".into(), ..Party::default() };
    Transfer { link_hash: world.link("g1"), request_id: request(number), to: Some(to), secrets: Some(world.draw()) }
}

/// Fails if the old code still finds the gift, or the link is not compared with the current holder's.
#[test]
fn passed_on_once_and_the_old_link_and_code_are_dead() {
    for take_first in [false, true] {
        let mut world = World::with_gift(World::sent);
        if take_first {
            let link = world.link("g1");
            world.ask(accept(link, 1)).expect("accepted");
        }
        let (state, money) = (world.state("g1"), world.money());
        world.told();
        let (old_link, old_code) = (world.link("g1"), world.code("g1"));
        let command = pass_on(&mut world, 2);
        world.ask(CommandKind::Transfer(command.clone())).expect("passed on");
        assert_eq!((world.state("g1"), world.money()), (state, money), "a transfer keeps the state");
        assert_eq!(world.gift("g1").recipient().name, "준호");
        assert_eq!(
            (world.gift("g1").holder_number, world.news()[0].to.clone().map(|to| to.name)),
            (2, Some("준호".into()))
        );
        assert_eq!(world.told(), [NotificationKind::Arrived]);

        for stale in
            [accept(old_link.clone(), 3), CommandKind::Transfer(Transfer { request_id: request(4), ..command })]
        {
            let refusal = world.ask(stale).expect_err("of an earlier holder");
            assert_eq!((refusal.reason(), refusal.field.as_str()), (Reason::StaleLink, "link"));
        }
        let refusal = world.ask(redeem(old_code, 5)).expect_err("dead");
        assert_eq!((refusal.reason(), refusal.field.as_str()), (Reason::NotFound, "code"));
        assert!(
            gift::get_by_link_hash(&world.store, SHOP, &old_link).expect("read").is_some(),
            "whoever opens it is told"
        );

        let again = pass_on(&mut world, 6);
        let refusal = world.ask(CommandKind::Transfer(again)).expect_err("once");
        assert_eq!(
            (refusal.reason(), gift_state(refusal.state), gift_state(refusal.target_state)),
            (Reason::TooLate, state, state)
        );
        let (link, code) = (world.link("g1"), world.code("g1"));
        world.ask(accept(link, 7)).expect("accepted by the new holder");
        assert_eq!(
            gift::get_by_code_hash(&world.store, SHOP, &code).expect("read").map(|gift| gift.id),
            Some("g1".into())
        );
        world.ask(redeem(code, 8)).expect("the new code works");
        assert_eq!(world.state("g1"), State::Used);
    }
}

#[test]
fn notifications_to_the_sender_do_not_name_the_new_holder() {
    for (level, name) in [(LEVEL_0_8, ""), (LEVEL_0_7, "준호")] {
        let mut world = World::at_level(level);
        world.sent("g1");
        let transfer = pass_on(&mut world, 1);
        world.ask(CommandKind::Transfer(transfer)).expect("passed on");
        let link = world.link("g1");
        world.ask(accept(link, 2)).expect("accepted");

        let name_in = |kind| world.news().into_iter().find(|notice| notice.news() == kind).expect("one").recipient_name;
        assert_eq!(name_in(NotificationKind::Received), name);
        assert_eq!(name_in(NotificationKind::Arrived), "준호");
    }
}

#[test]
fn a_transfer_needs_a_reachable_recipient_and_a_new_link_and_code() {
    let mut world = World::with_gift(World::sent);
    world.sent("g2");
    let good = pass_on(&mut world, 1);
    let nobody = Transfer { to: Some(Party { name: "?".into(), ..Party::default() }), ..good.clone() };
    let refusal = world.ask(CommandKind::Transfer(nobody)).expect_err("nobody");
    assert_eq!((refusal.reason(), refusal.field.as_str()), (Reason::Invalid, "to"));
    let undrawn = Transfer { secrets: None, ..good.clone() };
    assert_eq!(world.ask(CommandKind::Transfer(undrawn)).expect_err("nothing drawn").field, "draw");
    let taken = Transfer { secrets: world.gift("g2").secrets, ..good.clone() };
    assert_eq!(world.ask(CommandKind::Transfer(taken)).expect_err("taken").reason(), Reason::SecretCollision);
    let own = Transfer { secrets: world.gift("g1").secrets, ..good.clone() };
    assert_eq!(world.ask(CommandKind::Transfer(own)).expect_err("taken by itself").reason(), Reason::SecretCollision);
    world.ask(CommandKind::Transfer(good)).expect("passed on");
}

#[test]
fn accepted_once_used_once() {
    let mut world = World::with_gift(World::sent);
    let (link, code) = (world.link("g1"), world.code("g1"));
    let refusal = world.ask(redeem(code.clone(), 1)).expect_err("nobody has seen the code");
    assert_eq!(
        (refusal.reason(), gift_state(refusal.state), gift_state(refusal.target_state)),
        (Reason::WrongState, State::Sent, State::Used)
    );
    world.ask(accept(link.clone(), 2)).expect("accepted");
    assert!(world.ask(accept(link.clone(), 3)).expect("already").replayed);
    world.ask(redeem(code.clone(), 4)).expect("used");
    let refusal = world.ask(redeem(code, 5)).expect_err("used");
    assert_eq!(
        (refusal.reason(), gift_state(refusal.state), gift_state(refusal.target_state)),
        (Reason::WrongState, State::Used, State::Used)
    );
    let refusal = world.ask(accept(link, 6)).expect_err("used");
    assert_eq!(
        (refusal.reason(), gift_state(refusal.state), gift_state(refusal.target_state)),
        (Reason::WrongState, State::Used, State::Accepted)
    );
    let passed = pass_on(&mut world, 7);
    assert_eq!(world.ask(CommandKind::Transfer(passed)).expect_err("used").reason(), Reason::WrongState);
}

/// A gift expires on time, whether or not its expiry trigger has run.
///
/// Fails if `in_time` checks only the state.
#[test]
fn nothing_works_from_the_time_of_expiry() {
    let mut world = World::with_gift(World::accepted);
    let (link, code) = (world.link("g1"), world.code("g1"));
    world.now = world.gift("g1").expires_at;
    let refusal = world.ask(redeem(code, 1)).expect_err("expired");
    assert_eq!(
        (refusal.reason(), gift_state(refusal.state), gift_state(refusal.target_state)),
        (Reason::TooLate, State::Accepted, State::Used)
    );
    let passed = Transfer { link_hash: link, ..pass_on(&mut world, 2) };
    assert_eq!(world.ask(CommandKind::Transfer(passed)).expect_err("expired").reason(), Reason::TooLate);
}

#[test]
fn unknown_links_and_codes_are_not_found() {
    let mut world = World::with_gift(World::sent);
    for hash in [&b""[..], b"short", &[0xff; 64], &[0; 32]] {
        let hash = bytes::Bytes::copy_from_slice(hash);
        assert_eq!(world.ask(accept(hash.clone(), 1)).expect_err("none").field, "link");
        assert_eq!(world.ask(redeem(hash, 1)).expect_err("none").field, "code");
    }
}
