//! Sending: turns, channels, retries, outages, crashes and unknown results.

use business::Reason;
use commerce_rules::CommandKind;
use commerce_rules::gift::{
    BeginSend, Edit, Party, ResolveSend, SendAttempt, SendCheckResult, SendLater, SendUnknown, State,
};
use commerce_rules::notification::{Channel, NotificationKind};
use commerce_rules::payment::RefundOutcome;
use commerce_rules::triggers::Purpose;
use scheduler::reply::Reply as Answer;
use scheduler::upgrade::{FEATURE_LEVEL, LEVEL_0_1, LEVEL_0_3};

use crate::world::*;

fn later(round: u32, outage: bool, after_ms: u64) -> CommandKind {
    CommandKind::SendLater(SendLater { gift: "g1".into(), round, error: "503".into(), outage, after_ms, turn: 0 })
}

fn unknown(round: u32) -> CommandKind {
    CommandKind::SendUnknown(SendUnknown { gift: "g1".into(), round, error: "cut off".into(), turn: 0 })
}

fn resolve(found: SendCheckResult, by: &str) -> CommandKind {
    CommandKind::ResolveSend(ResolveSend {
        gift: "g1".into(),
        check_result: found.into(),
        provider_id: "m-9".into(),
        reported_by: by.into(),
        ..Default::default()
    })
}

fn refused(channel: Channel) -> SendAttempt {
    SendAttempt { channel: channel.into(), error: "not a user".into(), ..SendAttempt::default() }
}

/// Returns a world with a paid gift that is due.
fn due() -> World {
    due_at(World::default())
}

/// Returns a world in which the first turn of the gift has begun, and its send trigger.
fn begun() -> (World, Work) {
    let mut world = due();
    let work = world.work(Purpose::Send);
    world.begin("g1", 1);
    (world, work)
}

fn due_at(mut world: World) -> World {
    let send_at = world.paid("g1");
    world.told();
    world.pass_to(send_at);
    world
}

#[test]
fn channels_are_tried_in_order_until_one_takes_it() {
    let mut world = due();
    let work = world.work(Purpose::Send);
    let mut tried = vec![];
    let mut rejected = vec![];
    for _ in 0..3 {
        let command = BeginSend { rejected: rejected.clone(), ..world.begin_send("g1", 1) };
        let turn = world.ask(CommandKind::BeginSend(command)).expect("a turn").turn.expect("a turn");
        assert!(!turn.resumed && !turn.over, "{turn:?}");
        tried.push(turn.channel());
        rejected = vec![refused(turn.channel())];
    }
    assert_eq!(tried, [Channel::Kakao, Channel::Sms, Channel::Email]);
    world.done(&work, Some(sent("g1", 1, Channel::Email.into())));
    let sending = world.gift("g1").send_progress.expect("sent");
    assert_eq!(
        (sending.rejected_attempts.len(), sending.attempt_accepted_by_provider.expect("sent").channel()),
        (2, Channel::Email)
    );
    assert_eq!((world.state("g1"), world.told()), (State::Sent, vec![NotificationKind::Sent]));
}

/// Requests a turn for an executor that has no provider for these channels. Returns its channel, and if it is resumed.
fn turn_without(world: &mut World, channels: &[Channel]) -> (Channel, bool) {
    let without_provider = channels.iter().copied().map(i32::from).collect();
    let command = BeginSend { without_provider, ..world.begin_send("g1", 1) };
    let turn = world.ask(CommandKind::BeginSend(command)).expect("a turn").turn.expect("a turn");
    (turn.channel(), turn.resumed)
}

#[test]
fn a_channel_without_a_provider_gets_no_turn_unless_one_has_begun_on_it() {
    use Channel::{Email, Kakao, Sms};
    let mut world = due();
    assert_eq!(turn_without(&mut world, &[Kakao, Email]), (Sms, false));
    // Neither an executor with more channels nor one with fewer may send on another one now.
    assert_eq!(turn_without(&mut world, &[]), (Sms, true));
    assert_eq!(turn_without(&mut world, &[Kakao, Sms]), (Sms, true));
    let rejected = world.gift("g1").send_progress.expect("sending").rejected_attempts;
    assert_eq!(
        rejected.iter().map(|one| (one.channel(), &*one.error)).collect::<Vec<_>>(),
        [(Kakao, "NOT_CONFIGURED")]
    );

    let mut world = due();
    turn_without(&mut world, &[Kakao, Sms, Email]);
    assert_eq!(world.state("g1"), State::Failed);

    assert_eq!(turn_without(&mut due_at(World::at_level(LEVEL_0_3)), &[Kakao]), (Kakao, false));
}

#[test]
fn a_duplicate_request_gets_its_turn_again_while_that_is_the_newest() {
    let turns = |mut world: World, nonces: &[u64]| -> Vec<(u32, bool)> {
        let turn = |nonce: &u64| {
            let command = BeginSend { nonce: *nonce, ..world.begin_send("g1", 1) };
            let turn = world.ask(CommandKind::BeginSend(command)).expect("a turn").turn.expect("a turn");
            (turn.number, turn.resumed)
        };
        nonces.iter().map(turn).collect()
    };
    assert_eq!(turns(due(), &[7, 7, 8, 8, 7]), [(1, false), (1, false), (2, true), (2, true), (3, true)]);
    assert_eq!(turns(due(), &[7, 0, 0, 7]), [(1, false), (2, true), (3, true), (4, true)]);
    assert_eq!(turns(due_at(World::at_level(LEVEL_0_3)), &[7, 7]), [(1, false), (2, true)]);
}

#[test]
fn a_gift_in_manual_review_keeps_the_cause_of_its_unknown_result() {
    for (mut world, cause) in [(due(), ": cut off"), (due_at(World::at_level(LEVEL_0_3)), "")] {
        let work = world.work(Purpose::Send);
        world.begin("g1", 1);
        world.done(&work, Some(unknown(1)));
        let find = world.wait_for(Purpose::CheckSend);
        world.done(&find, Some(resolve(SendCheckResult::Unknown, "provider")));
        assert_eq!(world.gift("g1").trouble, format!("nobody knows whether it was sent{cause}"));
    }
}

#[test]
fn a_gift_that_every_channel_rejects_fails_and_is_refunded() {
    let (mut world, work) = begun();
    let rejected = [Channel::Kakao, Channel::Sms, Channel::Email].map(refused).to_vec();
    let command = BeginSend { rejected, ..world.begin_send("g1", 1) };
    assert!(world.ask(CommandKind::BeginSend(command)).expect("over").turn.expect("a turn").over);
    world.done(&work, None);
    assert_eq!((world.state("g1"), world.told()), (State::Failed, vec![NotificationKind::Failed]));
    world.refund("g1", RefundOutcome::Done);
    assert_eq!((world.state("g1"), world.money()), (State::Refunded, [0, 0, 0, PRICE as i64]));
}

/// A provider account has no balance. The gift uses another channel, or waits until the account is fixed.
///
/// Fails if the gift fails for a reason that has nothing to do with its recipient.
#[test]
fn a_gift_waits_for_a_provider_that_rejects_all_messages() {
    let mut world = due();
    let account = |channel| SendAttempt { is_account_error: true, ..refused(channel) };
    let work = world.work(Purpose::Send);
    world.begin("g1", 1);
    let rejected = vec![account(Channel::Kakao), account(Channel::Sms)];
    let command = BeginSend { rejected, ..world.begin_send("g1", 1) };
    let turn = world.ask(CommandKind::BeginSend(command));
    let turn = turn.expect("a turn").turn.expect("a turn");
    assert_eq!((turn.channel(), turn.later), (Channel::Email, false));
    let rejected = vec![refused(Channel::Email)];
    let command = BeginSend { rejected, ..world.begin_send("g1", 1) };
    let turn = world.ask(CommandKind::BeginSend(command));
    let turn = turn.expect("an answer").turn.expect("a turn");
    assert!(turn.later && !turn.over, "{turn:?}");
    assert_eq!((world.state("g1"), world.told()), (State::Sending, vec![]));
    // The executor crashes before it reports.
    world.died(&work);
    let work = world.wait_for(Purpose::Send);
    assert!(world.begin("g1", 1).later);
    world.done(&work, Some(later(1, true, 0)));
    // The account is fixed. The mailbox that rejected the gift permanently is not tried again.
    let work = world.wait_for(Purpose::Send);
    assert_eq!(world.begin("g1", 2).channel(), Channel::Kakao);
    let kept: Vec<_> =
        world.gift("g1").send_progress.expect("begun").rejected_attempts.iter().map(SendAttempt::channel).collect();
    assert_eq!(kept, [Channel::Email]);
    world.done(&work, Some(sent("g1", 2, Channel::Kakao.into())));
    assert_eq!(world.state("g1"), State::Sent);
}

/// Fails if any reported channel enters the list of rejected channels.
#[test]
fn channels_that_the_recipient_does_not_have_are_not_kept() {
    let mut world = due();
    for channel in [-1, 0, 4, 5, 99, i32::MAX] {
        let rejected = vec![SendAttempt { channel, ..SendAttempt::default() }];
        let command = BeginSend { rejected, ..world.begin_send("g1", 1) };
        world.ask(CommandKind::BeginSend(command)).expect("a turn");
    }
    assert_eq!(world.gift("g1").send_progress.expect("begun").rejected_attempts, []);
}

#[test]
fn whom_no_channel_reaches_the_sender_passes_the_link_on() {
    let mut world = World::default();
    let send_at = world.paid("g1");
    let recipient = Some(Party { name: "?".into(), ..Party::default() });
    world.ask(CommandKind::Edit(Edit { gift_id: "g1".into(), recipient, ..Edit::default() })).expect("changed");
    world.told();
    world.pass_to(send_at);
    let work = world.work(Purpose::Send);
    let turn = world.begin("g1", 1);
    assert_eq!(turn.channel(), Channel::Unspecified);
    world.done(&work, Some(sent("g1", 1, turn.channel)));
    assert_eq!((world.state("g1"), world.told()), (State::Sent, vec![NotificationKind::PassOn]));
}

/// Kakao is not tried for a number outside Korea.
#[test]
fn a_friend_abroad_gets_a_text_message() {
    let abroad = Party { phone: "+12125550100".into(), ..Party::default() };
    assert_eq!(abroad.gift_delivery_channels(), [Channel::Sms]);
    assert_eq!(friend().gift_delivery_channels(), [Channel::Kakao, Channel::Sms, Channel::Email]);
}

/// Fails if the pauses do not grow, there is a fourth retry, or the sender is not notified.
#[test]
fn three_retries_with_growing_pauses_then_failed_and_refunded() {
    let mut world = due();
    let mut pauses = vec![];
    for round in 1..=4 {
        let before = world.now;
        let work = world.wait_for(Purpose::Send);
        pauses.push((world.now - before) / SECOND);
        assert_eq!(work.round(), round);
        assert!(!world.begin("g1", round).resumed, "a new round begins anew");
        world.done(&work, Some(later(round, false, 0)));
    }
    assert_eq!(pauses, [0, 5, 20, 80]);
    assert_eq!((world.state("g1"), world.told()), (State::Failed, vec![NotificationKind::Failed]));
    assert_eq!(world.gift("g1").trouble, "503");
    world.refund("g1", RefundOutcome::Done);
    assert_eq!(world.state("g1"), State::Refunded);
}

/// A gift waits out a provider outage for a day, without losing its history.
///
/// Fails if the rounds of an outage count as failures, or each adds an event.
#[test]
fn an_outage_is_waited_out_for_a_day_and_does_not_count() {
    for ends in [true, false] {
        let mut world = due();
        let begin = world.now;
        let mut round = 0;
        while world.now - begin < 24 * HOUR {
            round += 1;
            let work = world.wait_for(Purpose::Send);
            world.begin("g1", round);
            world.done(&work, Some(later(round, true, 30 * MINUTE)));
        }
        assert_eq!((world.state("g1"), round), (State::Sending, 49));
        assert_eq!(world.gift("g1").send_progress.expect("begun").failed_rounds, 0);
        assert_eq!(world.gift("g1").events.len(), 4, "an outage is one event");
        let work = world.wait_for(Purpose::Send);
        world.begin("g1", work.round());
        let outcome = if ends { sent("g1", work.round(), 1) } else { later(work.round(), true, 0) };
        world.done(&work, Some(outcome));
        assert_eq!(world.state("g1"), if ends { State::Sent } else { State::Failed });
        // The wait does not shorten the validity.
        let valid = world.gift("g1").expires_at - world.now;
        assert!(!ends || valid == 30 * DAY, "{valid}");
    }
}

#[test]
fn the_retry_time_of_a_provider_is_respected() {
    for (after_ms, pause) in [(0, 5 * SECOND), (MINUTE, MINUTE), (u64::MAX, HOUR)] {
        let (mut world, work) = begun();
        world.done(&work, Some(later(1, false, after_ms)));
        let begin = world.now;
        world.wait_for(Purpose::Send);
        assert_eq!(world.now - begin, pause);
    }
}

/// The executor crashes between its turn and its report. The next one learns of that attempt and gets the same code.
///
/// Fails if `begin_send` stores a new code in every turn, or forgets the attempt.
#[test]
fn a_crash_between_turn_and_report_issues_no_second_code() {
    let mut world = due();
    let work = world.work(Purpose::Send);
    let (begun, code) = (world.begin("g1", 1).begun_at, world.code("g1"));
    world.died(&work);
    let work = world.wait_for(Purpose::Send);
    assert_eq!(work.attempt, 2);
    let turn = world.begin("g1", work.round());
    assert!(turn.resumed && turn.begun_at == begun && turn.channel() == Channel::Kakao, "{turn:?}");
    assert_eq!(world.code("g1"), code);
    world.done(&work, Some(sent("g1", 1, turn.channel)));
    // Both executors come back. Late reports change nothing, and no further turn is given.
    assert!(world.begin("g1", 1).over);
    assert!(world.ask(sent("g1", 1, Channel::Sms.into())).expect("a repetition").replayed);
    assert!(world.ask(later(1, false, 0)).expect("a repetition").replayed);
    assert_eq!(
        world.gift("g1").send_progress.expect("sent").attempt_accepted_by_provider.expect("sent").channel(),
        Channel::Kakao
    );
}

#[test]
fn reports_of_an_earlier_round_change_nothing() {
    let (mut world, work) = begun();
    world.done(&work, Some(later(1, false, 0)));
    world.begin("g1", 2);
    for report in [sent("g1", 1, 1), later(1, false, 0), unknown(1)] {
        assert!(world.ask(report).expect("nothing").replayed);
    }
    assert!(world.begin("g1", 1).over);
    assert_eq!((world.state("g1"), world.gift("g1").send_progress.expect("begun").retry_round), (State::Sending, 2));
}

/// An executor has lost its lease to another, which is sending. Then the first one's report arrives.
///
/// Fails if the report starts a new round with another key, or skips the channel on which a message is in flight. The
/// gift would be sent twice.
#[test]
fn a_report_about_an_earlier_turn_does_not_count() {
    // Executors of the first release report turn 0.
    for (level, turn, counts) in
        [(FEATURE_LEVEL, 1, false), (FEATURE_LEVEL, 2, true), (FEATURE_LEVEL, 0, true), (LEVEL_0_1, 1, true)]
    {
        let begun = || {
            let mut world = due_at(World::at_level(level));
            let numbers = [world.begin("g1", 1).number, world.begin("g1", 1).number];
            assert_eq!(numbers, if level == LEVEL_0_1 { [0, 0] } else { [1, 2] });
            world
        };
        let later = SendLater { gift: "g1".into(), round: 1, turn, ..SendLater::default() };
        let unknown = SendUnknown { gift: "g1".into(), round: 1, turn, ..SendUnknown::default() };
        for report in [CommandKind::SendLater(later), CommandKind::SendUnknown(unknown)] {
            let mut world = begun();
            let (work, before) = (world.work(Purpose::Send), world.gift("g1"));
            let answer = world.done(&work, Some(report));
            assert_eq!(matches!(answer, Answer::OutcomeDecided(_)), counts, "{level} {turn}: {answer:?}");
            // The whole completion is rejected, so the executor that is sending still has its trigger.
            assert!(counts || world.gift("g1") == before && world.work(Purpose::Send) == work);
        }
        let mut world = begun();
        let command = BeginSend { rejected: vec![refused(Channel::Kakao)], turn, ..world.begin_send("g1", 1) };
        let turn = world.ask(CommandKind::BeginSend(command)).expect("a turn").turn.expect("a turn");
        assert_eq!((turn.channel(), turn.resumed), if counts { (Channel::Sms, false) } else { (Channel::Kakao, true) });
    }
}

#[test]
fn unknown_is_asked_about_after_a_minute_and_found() {
    for (found, by, state) in [
        (SendCheckResult::Sent, "provider", State::Sent),
        (SendCheckResult::NotSent, "provider", State::Failed),
        (SendCheckResult::Sent, "lee", State::Sent),
        (SendCheckResult::NotSent, "lee", State::Failed),
    ] {
        let (mut world, work) = begun();
        world.done(&work, Some(unknown(1)));
        assert_eq!((world.state("g1"), world.money()), (State::SendUnknown, [0, PRICE as i64, 0, 0]));
        let begin = world.now;
        let work = world.wait_for(Purpose::CheckSend);
        assert_eq!((world.now - begin, work.round()), (MINUTE, 1));
        if by == "provider" {
            world.done(&work, Some(resolve(found, by)));
        } else {
            world.done(&work, Some(resolve(SendCheckResult::Unknown, "provider")));
            assert_eq!((world.gift("g1").needs_review, world.told()), (true, vec![NotificationKind::Attention]));
            world.ask(resolve(found, by)).expect("a human found out");
        }
        assert_eq!((world.state("g1"), world.gift("g1").needs_review), (state, false));
        let refusal = world.ask(resolve(SendCheckResult::Sent, "lee")).expect_err("known by now");
        assert_eq!(
            (refusal.reason(), gift_state(refusal.state), gift_state(refusal.target_state)),
            (Reason::WrongState, state, State::Sent)
        );
        // The delivery check of a message that was sent reports in the same way.
        let confirms = found == SendCheckResult::Sent;
        assert_eq!(world.ask(resolve(SendCheckResult::Sent, "provider")).expect("a report").replayed, !confirms);
        assert!(world.ask(resolve(SendCheckResult::Sent, "provider")).expect("a repetition").replayed);
    }
}

/// Fails if a gift counts as sent without an attempt. The recipient would have no link, and the money would be gone.
#[test]
fn a_gift_without_a_turn_was_not_sent() {
    let (mut world, work) = begun();
    world.done(&work, Some(later(1, false, 0)));
    for report in [sent("g1", 2, 1), unknown(2)] {
        let refusal = world.ask(report).expect_err("not begun");
        assert_eq!((refusal.reason(), refusal.field.as_str()), (Reason::Invalid, "round"));
    }
}

/// Fails if `begin_send` ignores the time or the round. A gift would arrive early, or have a round without a trigger.
#[test]
fn a_turn_is_granted_when_it_is_due_and_in_the_named_round() {
    let mut world = World::default();
    let send_at = world.paid("g1");
    let command = world.begin_send("g1", 1);
    let refusal = world.ask(CommandKind::BeginSend(command)).expect_err("early");
    assert_eq!((refusal.reason(), refusal.field.as_str()), (Reason::Invalid, "gift"));
    world.pass_to(send_at);
    for round in [0, 2, u32::MAX] {
        let command = world.begin_send("g1", round);
        assert_eq!(world.ask(CommandKind::BeginSend(command)).expect_err("no such round").field, "round");
    }
    let good = world.begin_send("g1", 1);
    for (field, command) in [
        ("draw", BeginSend { secrets: None, ..good.clone() }),
        ("expires_at", BeginSend { expires_at: world.now, remind_at: vec![], ..good.clone() }),
        ("expires_at", BeginSend { expires_at: u64::MAX, ..good.clone() }),
        ("expires_at", BeginSend { expires_at: world.now + 3_653 * DAY, ..good.clone() }),
        ("expires_at", BeginSend { remind_at: vec![good.expires_at], ..good.clone() }),
        ("expires_at", BeginSend { remind_at: vec![2, 1], ..good.clone() }),
        ("expires_at", BeginSend { remind_at: vec![1; 9], ..good.clone() }),
    ] {
        let refusal = world.ask(CommandKind::BeginSend(command)).expect_err("out of range");
        assert_eq!((refusal.reason(), refusal.field.as_str()), (Reason::Invalid, field));
    }
    // The expiry can be scheduled even for the longest validity.
    let longest = BeginSend { expires_at: world.now + 3_652 * DAY, remind_at: vec![], ..good };
    world.ask(CommandKind::BeginSend(longest)).expect("a turn");
    let work = world.work(Purpose::Send);
    assert!(matches!(world.done(&work, Some(sent("g1", 1, 1))), Answer::OutcomeDecided(_)));
    assert_eq!(world.state("g1"), State::Sent);
}

#[test]
fn a_code_that_is_taken_is_generated_again() {
    let mut world = World::default();
    world.sent("g0");
    let send_at = world.paid("g1");
    world.pass_to(send_at);
    let taken = BeginSend { secrets: world.gift("g0").secrets, ..world.begin_send("g1", 1) };
    let refusal = world.ask(CommandKind::BeginSend(taken)).expect_err("taken");
    assert_eq!(refusal.reason(), Reason::SecretCollision);
    assert_eq!(world.state("g1"), State::Reserved);
    assert!(!world.begin("g1", 1).over);
}

#[test]
fn executors_that_die_over_a_gift() {
    // The executors crash before any turn, during a turn, and (below) after a turn has ended.
    for (begun, state) in [(false, State::Failed), (true, State::SendUnknown)] {
        let mut world = due();
        if begun {
            world.begin("g1", 1);
        }
        world.all_die(Purpose::Send);
        assert_eq!(world.state("g1"), state);
        if begun {
            world.all_die(Purpose::CheckSend);
            assert!(world.gift("g1").needs_review);
        } else {
            assert_eq!(world.told(), [NotificationKind::Failed]);
            world.refund("g1", RefundOutcome::Done);
        }
    }
    let (mut world, work) = begun();
    world.done(&work, Some(later(1, false, 0)));
    world.all_die(Purpose::Send);
    assert_eq!(world.state("g1"), State::Failed, "certainly not sent");
}

/// Notifications have their own retries and dead letters.
#[test]
fn undeliverable_notifications_change_nothing() {
    let mut world = World::with_gift(World::paid);
    let before = world.gift("g1");
    let work = world.all_fired().into_iter().find(|work| work.purpose() == Purpose::Notify).expect("news");
    world.failed(&work);
    assert_eq!(world.gift("g1"), before);
}

/// A full entry has no room for the triggers that its dead letters need. Nothing halts or gets stuck: the gifts are
/// marked for review.
///
/// Fails if `dead_lettered` schedules by the rules of commands. This entry would then halt every replica.
#[test]
fn a_full_entry_of_dead_letters_does_not_halt() {
    let mut world = due();
    world.reserved("g2");
    let works: Vec<Work> = world.fired();
    assert_eq!(works.len(), 2, "a payment and a sending");
    let mut entry: Vec<_> = works.iter().map(fail).collect();
    let filler = scheduler::command::CommandKind::Cancel(scheduler::command::Cancel::default());
    entry.resize(scheduler::lane::Generation::GENERATIONS_PER_ENTRY_MAX, filler);
    let answers = world.entry(entry);
    assert!(answers[..2].iter().all(|answer| matches!(answer, Answer::OutcomeDecided(_))), "{:?}", &answers[..2]);
    assert_eq!((world.state("g1"), world.gift("g1").needs_review), (State::Failed, true));
    assert_eq!((world.state("g2"), world.gift("g2").needs_review), (State::PendingPayment, true));
    world.ask(settle_refund("g1", RefundOutcome::Done)).expect("done by hand");
    assert_eq!(world.state("g1"), State::Refunded);
}

/// A command for which a full entry has no room is rejected with that reason, and leaves nothing behind.
#[test]
fn a_full_entry_has_no_room_for_a_reservation() {
    let mut world = World::default();
    let mut entry = vec![business(CommandKind::Reserve(world.reserve("g1")))];
    let filler = scheduler::command::CommandKind::Cancel(scheduler::command::Cancel::default());
    entry.resize(scheduler::lane::Generation::GENERATIONS_PER_ENTRY_MAX, filler);
    let Answer::Refused(scheduler::reply::Refusal::Business(body)) = world.entry(entry).remove(0) else {
        panic!("not refused")
    };
    let refusal: business::Refusal = prost::Message::decode(body).expect("a refusal");
    assert_eq!((refusal.reason(), refusal.field.as_str()), (Reason::NoRoomForTriggers, "trigger"));
    world.reserved("g1");
}

/// Fails if such a report completes the trigger. The paid gift would stay RESERVED for good.
#[test]
fn a_report_on_a_turn_that_a_restore_has_lost_is_rejected() {
    let mut world = due();
    let work = world.work(Purpose::Send);
    for report in [sent("g1", 1, Channel::Sms.into()), later(1, true, 0), unknown(1)] {
        assert!(matches!(world.done(&work, Some(report)), Answer::Refused(_)));
        assert_eq!((world.state("g1"), world.work(Purpose::Send).round()), (State::Reserved, 1));
    }
    let turn = world.begin("g1", 1);
    world.done(&work, Some(sent("g1", 1, turn.channel)));
    assert_eq!(world.state("g1"), State::Sent);
}
