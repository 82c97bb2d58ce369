//! Facts that end the doubt about an e-mail: the late report of its executor, and the use of its link.

use commerce_rules::CommandKind;
use commerce_rules::gift::{Accept, BeginSend, Party, Reserve, ResolveSend, SendCheckResult, SendUnknown, State};
use commerce_rules::notification::NotificationKind;
use commerce_rules::payment::Outcome;
use commerce_rules::triggers::Purpose;
use scheduler::upgrade::{FEATURE_LEVEL, LEVEL_0_4};

use crate::world::*;

/// The nonces of the turn that began the attempt, and of two resumed ones.
const NONCES: [u64; 3] = [7, 8, 9];

fn resumed(level: u32, recipient: Party) -> World {
    let mut world = World::at_level(level);
    let command = Reserve { recipient: Some(recipient), ..world.reserve("g1") };
    let send_at = command.send_at;
    world.ask(CommandKind::Reserve(command)).expect("reserved");
    world.provider(Purpose::ConfirmPayment, Outcome::Captured, PRICE);
    world.pass_to(send_at);
    for nonce in NONCES {
        let command = BeginSend { nonce, ..world.begin_send("g1", 1) };
        world.ask(CommandKind::BeginSend(command)).expect("a turn");
    }
    world
}

fn correspondent() -> Party {
    Party { email: "minji@example.com".into(), ..Party::default() }
}

fn in_review(level: u32) -> World {
    let mut world = resumed(level, correspondent());
    let work = world.work(Purpose::Send);
    world
        .done(&work, Some(CommandKind::SendUnknown(SendUnknown { gift: "g1".into(), round: 1, ..Default::default() })));
    let find = world.wait_for(Purpose::CheckSend);
    world.done(&find, Some(report(SendCheckResult::Unknown, 0)));
    assert!(world.told().contains(&NotificationKind::Attention));
    world
}

fn report(found: SendCheckResult, nonce: u64) -> CommandKind {
    CommandKind::ResolveSend(ResolveSend { gift: "g1".into(), check_result: found.into(), nonce, ..Default::default() })
}

#[test]
fn the_report_of_the_first_turn_settles_the_gift_however_late_it_is() {
    for mut world in [resumed(FEATURE_LEVEL, correspondent()), in_review(FEATURE_LEVEL)] {
        let mut sent = world.fork();
        sent.ask(report(SendCheckResult::Sent, NONCES[0])).expect("applied");
        assert_eq!((sent.state("g1"), sent.gift("g1").needs_review), (State::Sent, false));

        world.ask(report(SendCheckResult::NotSent, NONCES[0])).expect("applied");
        assert_eq!((world.state("g1"), world.gift("g1").needs_review), (State::Sending, false));
        world.pass(SECOND);
        let round = world.work(Purpose::Send).round();
        let turn = world.begin("g1", round);
        assert!(!turn.over && !turn.resumed);
        // A repeated report says nothing about the new attempt.
        world.ask(report(SendCheckResult::NotSent, NONCES[0])).expect("ignored");
        assert!(world.begin("g1", round).resumed);
    }
}

/// Fails if a gift can be sent twice. On a channel that can be searched, a resumed turn sends too.
#[test]
fn the_report_of_a_resumed_turn_or_another_channel_proves_nothing() {
    for (mut world, nonces) in
        [(in_review(FEATURE_LEVEL), &NONCES[1..]), (resumed(FEATURE_LEVEL, friend()), &NONCES[..])]
    {
        let before = world.gift("g1");
        for nonce in nonces {
            world.ask(report(SendCheckResult::NotSent, *nonce)).expect("ignored");
        }
        assert_eq!(world.gift("g1"), before);
    }
}

#[test]
fn the_recipient_of_a_gift_in_review_can_accept_it() {
    for (level, state, news) in [
        (LEVEL_0_4, State::SendUnknown, vec![]),
        (FEATURE_LEVEL, State::Accepted, vec![NotificationKind::Sent, NotificationKind::Received]),
    ] {
        let mut world = in_review(level);
        let is_rejected =
            world.ask(CommandKind::Accept(Accept { link_hash: world.link("g1"), request_id: request(1) })).is_err();
        assert_eq!((world.state("g1"), world.gift("g1").needs_review, world.told()), (state, is_rejected, news));
    }
}
