//! Resending the link of a gift, correcting its number, and refunding a gift that was sent.

use business::{BusinessCommand, CommandOutcome, Detail, Reason, Refusal, stored};
use bytes::Bytes;
use commerce_rules::gift::{
    self, Accept, Gift, GiftSupportBusiness, Party, PhoneCorrection, Redeem, Reserve, State, SupportAction,
    SupportCommand, Transfer,
};
use commerce_rules::notification::{Channel, Notice, NotificationKind};
use commerce_rules::payment::{Outcome, RefundOutcome};
use commerce_rules::triggers::Purpose;
use commerce_rules::{CommandKind, keys};
use golden::Golden;
use prost::Message;
use scheduler::reply::{Refusal as Refused, Reply as Answer};
use scheduler::upgrade::{LEVEL_0_2, LEVEL_0_3};

use crate::world::*;

const WON: i64 = PRICE as i64;

pub fn kind(command: &SupportCommand) -> CommandKind {
    CommandKind::Business(BusinessCommand::wrap::<GiftSupportBusiness>(command))
}

pub fn resend(number: u8) -> SupportCommand {
    let kind = Some(SupportAction::Resend(()));
    SupportCommand {
        gift_id: "g1".into(),
        request_id: request(number),
        expected_version: 0,
        kind,
        replacement_secrets: None,
    }
}

pub fn refund(number: u8) -> SupportCommand {
    SupportCommand { kind: Some(SupportAction::Refund(())), ..resend(number) }
}

const RIGHT: &str = "+821055556666";

fn correct(world: &mut World, number: u8, phone: &str) -> SupportCommand {
    let to = PhoneCorrection { phone: phone.into(), secrets: Some(world.draw()), phone_checksum: phone.len() as u32 };
    SupportCommand { kind: Some(SupportAction::CorrectPhone(to)), ..resend(number) }
}

fn ask(world: &mut World, command: SupportCommand) -> Result<CommandOutcome<Gift>, Refusal> {
    let answered = world.ask(kind(&command))?.decode_business_answer::<GiftSupportBusiness>().expect("an answer");
    assert_eq!(answered.answer.secrets, None);
    Ok(answered)
}

/// Returns a partition in which `g1` was sent to this recipient, and no notification waits.
fn sent_to(recipient: Party) -> World {
    let mut world = World::default();
    world.ask(CommandKind::Reserve(Reserve { recipient: Some(recipient), ..world.reserve("g1") })).expect("reserved");
    world.provider(Purpose::ConfirmPayment, Outcome::Captured, PRICE);
    let (work, turn) = (world.wait_for(Purpose::Send), world.begin("g1", 1));
    world.done(&work, Some(sent("g1", 1, turn.channel)));
    world.told();
    world
}

#[test]
fn the_same_link_goes_to_the_current_holder_once_per_request() {
    let mut world = sent_to(friend());
    let to = Party { phone: "+821055556666".into(), push_token: "p-2".into(), ..friend() };
    let (link, draw) = (world.link("g1"), Some(world.draw()));
    let transfer = Transfer { link_hash: link, to: Some(to.clone()), secrets: draw.clone(), ..Transfer::default() };
    world.ask(CommandKind::Transfer(transfer)).expect("transferred");
    world.told();
    let [first, again] = [(); 2].map(|()| ask(&mut world, resend(1)).expect("resent"));
    assert_eq!((first.replayed, again.replayed, again.log_index), (false, true, first.log_index));
    let [notice] = world.news().try_into().expect("one notification");
    assert_eq!(notice.channels().collect::<Vec<_>>(), [Channel::Kakao, Channel::Sms, Channel::Email]);
    assert_eq!((notice.news(), notice.holder, notice.to), (NotificationKind::Arrived, 2, Some(to)));
    assert_eq!((world.gift("g1").secrets, world.state("g1")), (draw, State::Sent));
    assert_eq!(ask(&mut world, refund(1)).expect_err("the id of a resend").field, "request_id");
}

#[test]
fn a_link_is_resent_three_times_in_any_24_hours() {
    let mut world = sent_to(friend());
    let start = world.now;
    for number in 1..=3 {
        ask(&mut world, resend(number)).expect("resent");
        world.pass(HOUR);
    }
    world.pass_to(start + DAY - 1);
    let refusal = ask(&mut world, resend(4)).expect_err("the fourth");
    assert_eq!(
        (refusal.reason_name.as_str(), refusal.details),
        ("LIMIT_REACHED", vec![Detail::timestamp("retryAt", start + DAY)])
    );
    assert!(ask(&mut world, resend(3)).expect("a retry is not limited").replayed);
    world.pass(1);
    assert!(!ask(&mut world, resend(4)).expect("resent").replayed);
    assert_eq!(
        ask(&mut world, resend(5)).expect_err("too many").details,
        [Detail::timestamp("retryAt", start + DAY + HOUR)]
    );
    assert_eq!(world.told(), [NotificationKind::Arrived; 4]);
}

#[test]
fn the_sender_gets_the_link_of_a_recipient_without_an_address() {
    let mut world = sent_to(Party::default());
    ask(&mut world, resend(1)).expect("resent");
    assert_eq!(world.told(), [NotificationKind::PassOn]);
    crate::privacy::erase(&mut world, "g1", false);
    assert_eq!(ask(&mut world, resend(2)).expect_err("no address is left").reason_name, "WRONG_STATE");
}

#[test]
fn an_expired_gift_is_not_resent_even_if_its_trigger_is_late() {
    let mut world = sent_to(friend());
    world.pass_to(world.gift("g1").expires_at);
    assert_eq!(ask(&mut world, resend(1)).expect_err("expired").reason(), Reason::TooLate);
}

#[test]
fn a_resend_that_fails_needs_review_until_another_succeeds_or_the_gift_is_refunded() {
    for next in [resend(2), refund(2)] {
        let mut world = sent_to(friend());
        ask(&mut world, resend(1)).expect("resent");
        world.failed(&world.notify());
        assert_eq!((world.gift("g1").needs_review, world.told()), (true, vec![NotificationKind::Attention]));
        ask(&mut world, next).expect("applied");
        if world.state("g1") == State::Sent {
            let work = world.notify();
            world.done(&work, Some(told(&work, Channel::Sms.into(), true)));
        }
        let gift = world.gift("g1");
        assert_eq!((gift.needs_review, gift.is_link_undelivered, gift.trouble.as_str()), (false, false, ""));
    }
}

#[test]
fn a_refund_voids_the_link_and_the_code_and_returns_the_money_once() {
    for story in [World::sent, World::accepted] {
        let mut world = World::default();
        story(&mut world, "g1");
        world.told();
        let version = world.gift("g1").version;
        let stale = SupportCommand { expected_version: version - 1, ..refund(1) };
        assert_eq!(ask(&mut world, stale).expect_err("changed").reason(), Reason::VersionMismatch);
        let command = SupportCommand { expected_version: version, ..refund(1) };
        let first = ask(&mut world, command.clone()).expect("refunded");
        assert_eq!((first.answer.state(), world.money()), (State::Cancelled, [0, WON, 0, 0]));
        assert_eq!(world.told(), [NotificationKind::Withdrawn]);

        let (link, code, draw) = (world.link("g1"), world.code("g1"), Some(world.draw()));
        for void in [
            CommandKind::Accept(Accept { link_hash: link.clone(), request_id: Bytes::new() }),
            CommandKind::Transfer(Transfer {
                link_hash: link,
                to: Some(friend()),
                secrets: draw,
                ..Transfer::default()
            }),
            CommandKind::Redeem(Redeem { code_hash: code, ..Redeem::default() }),
        ] {
            let refusal = world.ask(void).expect_err("void");
            assert_eq!((refusal.reason(), gift_state(refusal.state)), (Reason::WrongState, State::Cancelled));
        }
        world.refund("g1", RefundOutcome::Done);
        let again = ask(&mut world, command).expect("a retry");
        assert_eq!((again.replayed, again.log_index, again.answer.state()), (true, first.log_index, State::Refunded));
        assert_eq!(ask(&mut world, refund(2)).expect_err("another request").reason_name, "WRONG_STATE");
        assert_eq!((world.told(), world.money()), (vec![NotificationKind::Refunded], [0, 0, 0, WON]));
        assert_eq!(world.live_ids(), [], "no reminder and no expiry is left");
    }
}

#[test]
fn an_expiry_that_has_fired_does_not_refund_again() {
    let mut world = sent_to(friend());
    world.pass_to(world.gift("g1").expires_at);
    world.run_internal(&world.work(Purpose::Remind));
    let expiry = world.wait_for(Purpose::Expire);
    ask(&mut world, refund(1)).expect("refunded");
    world.run_internal(&expiry);
    assert_eq!((world.state("g1"), world.money()), (State::Cancelled, [0, WON, 0, 0]));
}

#[test]
fn the_log_decides_between_a_refund_and_a_redemption() {
    for (refund_first, expected) in [(true, State::Cancelled), (false, State::Used)] {
        let mut world = World::with_gift(World::accepted);
        let mut commands =
            [CommandKind::Redeem(Redeem { code_hash: world.code("g1"), ..Redeem::default() }), kind(&refund(1))];
        commands.rotate_left(usize::from(refund_first));
        let answers = world.entry(commands.map(business).into());
        assert!(matches!(answers[..], [Answer::Business(_), Answer::Refused(Refused::Business(_))]), "{answers:?}");
        assert_eq!(world.state("g1"), expected);
    }
}

#[test]
fn a_gift_that_is_not_sent_yet_is_rejected_with_its_state() {
    let mut world = World::default();
    assert_eq!(ask(&mut world, resend(1)).expect_err("no gift").reason(), Reason::NotFound);
    let check = |world: &mut World, state: &str| {
        for command in [resend(1), refund(1)] {
            let refusal = ask(world, command).expect_err(state);
            assert_eq!(
                (refusal.reason_name.as_str(), &refusal.details[0]),
                ("WRONG_STATE", &Detail::text("state", state))
            );
        }
    };
    let send_at = world.reserved("g1");
    check(&mut world, "PENDING_PAYMENT");
    world.provider(Purpose::ConfirmPayment, Outcome::Captured, PRICE);
    check(&mut world, "RESERVED");
    world.pass_to(send_at);
    world.begin("g1", 1);
    check(&mut world, "SENDING");
}

#[test]
fn a_prepared_gift_is_settled_first() {
    for (command, state, news) in [
        (resend(1), State::Sent, [NotificationKind::Sent, NotificationKind::Arrived]),
        (refund(1), State::Cancelled, [NotificationKind::Sent, NotificationKind::Withdrawn]),
    ] {
        let mut world = crate::prepared::sent_unsettled();
        let expected_version = world.gift("g1").version;
        ask(&mut world, SupportCommand { expected_version, ..command }).expect("applied");
        let mut told = world.told();
        told.sort();
        assert_eq!((world.state("g1"), told), (state, news.to_vec()));
        assert_eq!(gift::prepared::list_unsettled(&world.store, 0, 9), Ok(Vec::new()));
    }
}

#[test]
fn a_refund_is_announced_to_a_recipient_who_may_have_the_link() {
    let mut world = sent_to(friend());
    ask(&mut world, refund(1)).expect("refunded");
    let work = world.notify();
    assert_eq!((work.notice().news(), work.notice().to), (NotificationKind::Withdrawn, Some(friend())));
    // An executor of 0.3.0 reads a reminder, finds no link for it, and drops it.
    let old = Notice::decode(work.payload).expect("a notice");
    assert_eq!((old.news(), old.holder, old.channels().next()), (NotificationKind::ExpiresSoon, 1, Some(Channel::Sms)));

    let erased: fn(&mut World) = |world| {
        crate::privacy::erase(world, "g1", true);
    };
    let never_reached: fn(&mut World) = |world| {
        let (link, draw) = (world.link("g1"), Some(world.draw()));
        world
            .ask(CommandKind::Transfer(Transfer {
                link_hash: link,
                to: Some(friend()),
                secrets: draw,
                ..Transfer::default()
            }))
            .expect("applied");
        world.failed(&world.notify());
        world.told();
    };
    for story in [erased, never_reached] {
        let mut world = sent_to(friend());
        story(&mut world);
        ask(&mut world, refund(1)).expect("refunded");
        assert_eq!(world.told(), []);
    }
}

#[test]
fn a_correction_voids_the_strangers_link_and_sends_a_new_one_once() {
    let mut world = sent_to(friend());
    let (link, code, expires_at) = (world.link("g1"), world.code("g1"), world.gift("g1").expires_at);
    for wrong in ["", "010-5555-6666", &friend().phone] {
        let command = correct(&mut world, 1, wrong);
        assert_eq!(ask(&mut world, command).expect_err(wrong).field, "phone");
    }
    for replayed in [false, true] {
        let command = correct(&mut world, 1, RIGHT);
        assert_eq!(ask(&mut world, command).expect("corrected").replayed, replayed);
    }
    let other = correct(&mut world, 1, "+12125550100");
    assert_eq!(ask(&mut world, other).expect_err("another number").field, "request_id");
    let right = Party { phone: RIGHT.into(), email: String::new(), ..friend() };
    let mut news: Vec<_> = world.news().into_iter().map(|one| (one.news(), one.holder, one.to)).collect();
    news.sort_by_key(|one| one.1);
    assert_eq!(news, [(NotificationKind::Withdrawn, 1, Some(friend())), (NotificationKind::Arrived, 2, Some(right))]);
    assert_eq!(gift::get_by_link_hash(&world.store, SHOP, &link), Ok(None));
    assert_eq!(gift::get_by_code_hash(&world.store, SHOP, &code), Ok(None));

    world.ask(CommandKind::Accept(Accept { link_hash: world.link("g1"), request_id: Bytes::new() })).expect("accepted");
    let late = correct(&mut world, 2, "+12125550100");
    assert_eq!(ask(&mut world, late).expect_err("accepted").reason_name, "WRONG_STATE");
    assert_eq!(world.gift("g1").expires_at, expires_at);
}

#[test]
fn a_reserved_gift_is_corrected_until_it_is_sent() {
    let mut world = World::default();
    let send_at = world.paid("g1");
    world.told();
    world.pass_to(send_at);
    let command = correct(&mut world, 1, "+12125550100");
    ask(&mut world, command).expect("corrected");
    assert_eq!((world.told(), world.begin("g1", 1).channel()), (vec![], Channel::Sms));
    let command = correct(&mut world, 2, RIGHT);
    assert_eq!(ask(&mut world, command).expect_err("in flight").reason_name, "WRONG_STATE");
}

#[test]
fn an_accepted_gift_that_was_transferred_to_an_unreachable_number_is_corrected() {
    let mut world = World::with_gift(World::accepted);
    world.told();
    let (link, draw) = (world.link("g1"), Some(world.draw()));
    world
        .ask(CommandKind::Transfer(Transfer {
            link_hash: link,
            to: Some(friend()),
            secrets: draw,
            ..Transfer::default()
        }))
        .expect("applied");
    let command = correct(&mut world, 1, RIGHT);
    assert_eq!(ask(&mut world, command.clone()).expect_err("the holder may see the code").reason_name, "WRONG_STATE");
    world.failed(&world.notify());
    let gift = ask(&mut world, command).expect("corrected").answer;
    assert_eq!((gift.recipient().phone.as_str(), gift.needs_review), (RIGHT, false));
}

#[test]
fn a_gift_goes_to_at_most_ten_addresses() {
    let mut world = sent_to(friend());
    for number in 2..=11 {
        let command = correct(&mut world, number, &format!("+8210555566{number:02}"));
        let refused = ask(&mut world, command).err().map(|refusal| refusal.reason_name);
        assert_eq!(refused.as_deref(), (number == 11).then_some("LIMIT_REACHED"));
    }
}

#[test]
fn corrections_and_withdrawals_need_feature_level_4() {
    let mut world = World::at_level(LEVEL_0_3);
    world.sent("g1");
    world.told();
    ask(&mut world, refund(1)).expect("refunded");
    assert_eq!(world.told(), []);
    let command = correct(&mut world, 2, RIGHT);
    assert!(world.try_entry(vec![business(kind(&command))]).is_err());
}

#[test]
fn the_commands_need_feature_level_3() {
    let mut world = World::at_level(LEVEL_0_2);
    world.sent("g1");
    assert!(world.try_entry(vec![business(kind(&refund(1)))]).is_err());
}

#[test]
fn stored_bytes_are_unchanged() {
    let mut golden = Golden::of(concat!(env!("CARGO_MANIFEST_DIR"), "/tests/golden/support"));
    let command = |command| BusinessCommand::wrap::<GiftSupportBusiness>(&command).encode_to_vec();
    golden.assert_matches_and_read("resend", &command(resend(7)));
    golden.assert_matches_and_read("refund", &command(SupportCommand { expected_version: 5, ..refund(7) }));
    golden.assert_matches_and_read("correct", &command(correct(&mut World::default(), 7, RIGHT)));
    golden.assert_matches_and_read("arrived", &stored::encode(&Gift { has_link_arrived: true, ..Gift::default() }));
    golden.assert_matches_and_read("withdrawn", &Notice { withdrawn: true, ..Notice::default() }.encode_to_vec());
    golden.assert_matches_and_read(
        "resent",
        &stored::encode(&Gift { recent_resend_times: vec![1, 2], ..Gift::default() }),
    );
    golden.assert_matches_and_read("phone-key", &keys::gift_phone_index(SHOP, "+821012345678", "g1"));
    golden.assert_all_files_used();
}
