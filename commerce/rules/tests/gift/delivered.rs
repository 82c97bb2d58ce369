//! Delivery reports from providers, and gifts whose link was not delivered.

use business::Reason;
use commerce_rules::CommandKind;
use commerce_rules::gift::{Accept, Edit, Party, ResolveSend, SendCheckResult, SendWork, State, Transfer};
use commerce_rules::notification::{Channel, Notice, NotificationKind, NotificationReport};
use commerce_rules::payment::Outcome;
use commerce_rules::triggers::Purpose;
use prost::Message;
use scheduler::upgrade::{FEATURE_LEVEL, LEVEL_0_1, LEVEL_0_2, LEVEL_0_3, LEVEL_0_4};

use crate::support;
use crate::world::*;

/// Returns a recipient whose only address is a mistyped phone number.
fn mistyped() -> Party {
    Party { name: "민지".into(), phone: "+821011111111".into(), ..Party::default() }
}

/// Returns a world in which a provider has accepted the gift's message to `recipient`.
fn taken_for(level: u32, recipient: Party) -> World {
    let mut world = World::at_level(level);
    let command = commerce_rules::gift::Reserve { recipient: Some(recipient), ..world.reserve("g1") };
    let send_at = command.send_at;
    world.ask(CommandKind::Reserve(command)).expect("reserved");
    world.provider(Purpose::ConfirmPayment, Outcome::Captured, PRICE);
    world.pass_to(send_at);
    let (work, turn) = (world.work(Purpose::Send), world.begin("g1", 1));
    world.done(&work, Some(taken("g1", 1, turn.channel)));
    world.told();
    world
}

fn resolve_send(found: SendCheckResult) -> CommandKind {
    let (provider_id, by) = ("m-1".into(), "provider".into());
    CommandKind::ResolveSend(ResolveSend {
        gift: "g1".into(),
        check_result: found.into(),
        provider_id,
        reported_by: by,
        ..Default::default()
    })
}

/// Fails if no delivery check runs, its result is ignored, or an undelivered gift is not marked for review.
#[test]
fn an_undelivered_message_uses_the_next_channel_and_then_needs_manual_review() {
    let mut world = taken_for(FEATURE_LEVEL, mistyped());
    for (failed, next) in [(Channel::Kakao, Some(Channel::Sms)), (Channel::Sms, None)] {
        let taken_at = world.now;
        let find = world.wait_for(Purpose::CheckSend);
        let work = SendWork::decode(find.payload.clone()).expect("work");
        assert_eq!((work.channel(), work.provider_id.as_str(), world.now - taken_at), (failed, "m-1", 5 * MINUTE));
        world.done(&find, Some(resolve_send(SendCheckResult::NotSent)));
        assert_eq!(world.gift("g1").needs_review, next.is_none());
        let Some(next) = next else { break };
        let news = world.notify();
        let notice = Notice::decode(news.payload.clone()).expect("a notice");
        assert_eq!((notice.news(), notice.channels().collect::<Vec<_>>()), (NotificationKind::Arrived, vec![next]));
        // A duplicate report sends nothing more.
        assert!(world.ask(resolve_send(SendCheckResult::NotSent)).expect("nothing").replayed);
        world.done(&news, Some(told(&news, next as i32, true)));
    }
    assert_eq!((world.state("g1"), world.told()), (State::Sent, vec![NotificationKind::Attention]));
    assert!(world.gift("g1").trouble.contains("reached nobody"));
}

#[test]
fn a_failure_of_the_account_costs_no_channel_for_a_day() {
    let CommandKind::ResolveSend(report) = resolve_send(SendCheckResult::NotSent) else { unreachable!() };
    let report = CommandKind::ResolveSend(ResolveSend { is_account_error: true, ..report });
    let both = [Channel::Kakao, Channel::Sms];
    for (level, expected) in [
        (LEVEL_0_4, vec![vec![Channel::Sms]]),
        (FEATURE_LEVEL, vec![vec![Channel::Sms, Channel::Kakao], both.into(), both.into()]),
    ] {
        let mut world = taken_for(level, mistyped());
        for channels in expected {
            world.ask(report.clone()).expect("applied");
            let news = world.notify();
            assert_eq!(news.notice().channels().collect::<Vec<_>>(), channels);
            world.done(&news, Some(told(&news, channels[0].into(), true)));
            world.pass(10 * HOUR);
        }
        world.ask(report.clone()).expect("applied");
        assert_eq!(world.told(), [NotificationKind::Attention]);
    }
}

#[test]
fn a_gift_that_arrived_or_ended_needs_no_further_step() {
    for level in LEVEL_0_2..=FEATURE_LEVEL {
        let mut world = taken_for(level, friend());
        let find = world.wait_for(Purpose::CheckSend);
        let mut expected = world.gift("g1");
        world.done(&find, Some(resolve_send(SendCheckResult::Sent)));
        if level >= LEVEL_0_4 {
            expected.has_link_arrived = true;
            expected.version = world.gift("g1").version;
        }
        assert_eq!((world.gift("g1"), world.told()), (expected, vec![]), "level {level}");
    }
    // The recipient got the link another way and transferred the gift, so the report is about an old link.
    let mut world = taken_for(FEATURE_LEVEL, friend());
    let (link, to, draw) = (world.link("g1"), Some(mistyped()), Some(world.draw()));
    world
        .ask(CommandKind::Transfer(Transfer { link_hash: link, to, secrets: draw, ..Transfer::default() }))
        .expect("passed on");
    world.told();
    let find = world.wait_for(Purpose::CheckSend);
    world.done(&find, Some(resolve_send(SendCheckResult::NotSent)));
    assert_eq!((world.gift("g1").needs_review, world.told()), (false, vec![]));
    // The first release makes no delivery checks.
    let world = taken_for(LEVEL_0_1, friend());
    assert!(world.live_ids().iter().all(|(id, _)| !id.contains(".find.")), "{:?}", world.live_ids());
}

#[test]
fn a_message_that_is_unconfirmed_at_the_last_check_goes_to_manual_review() {
    for (level, accepted, waits) in
        [(FEATURE_LEVEL, false, true), (FEATURE_LEVEL, true, false), (LEVEL_0_2, false, false)]
    {
        let mut world = taken_for(level, friend());
        let accept = CommandKind::Accept(Accept { link_hash: world.link("g1"), ..Accept::default() });
        if accepted {
            world.ask(accept.clone()).expect("accepted");
            world.told();
        }
        let find = world.wait_for(Purpose::CheckSend);
        world.done(&find, Some(resolve_send(SendCheckResult::Unknown)));
        let expected = if waits { vec![NotificationKind::Attention] } else { vec![] };
        assert_eq!((world.gift("g1").needs_review, world.told()), (waits, expected), "{level} {accepted}");
        assert!(world.ask(resolve_send(SendCheckResult::Unknown)).expect("a repeat").replayed);
        // The message arrives after all.
        world.ask(accept).expect("accepted");
        assert!(!world.gift("g1").needs_review);
    }
}

#[test]
fn only_the_message_to_the_current_holder_starts_a_review() {
    let mut world = taken_for(FEATURE_LEVEL, friend());
    let (link, to, draw) = (world.link("g1"), Some(mistyped()), Some(world.draw()));
    world
        .ask(CommandKind::Transfer(Transfer { link_hash: link, to, secrets: draw, ..Transfer::default() }))
        .expect("transferred");
    assert!(world.ask(resolve_send(SendCheckResult::Unknown)).expect("about the first holder").replayed);
    let news = world.notify();
    world.done(&news, Some(told(&news, Channel::Sms as i32, true)));
    world.ask(resolve_send(SendCheckResult::Unknown)).expect("about the second holder");
    assert!(world.gift("g1").needs_review);
}

/// Returns a world in which the gift was transferred to a wrong address, and its notification is a dead letter.
fn is_link_undelivered(level: u32) -> World {
    let mut world = World::at_level(level);
    world.sent("g1");
    world.told();
    let (link, to, draw) = (world.link("g1"), Some(mistyped()), Some(world.draw()));
    world
        .ask(CommandKind::Transfer(Transfer { link_hash: link, to, secrets: draw, ..Transfer::default() }))
        .expect("passed on");
    let news = world.notify();
    world.failed(&news);
    assert_eq!((world.gift("g1").needs_review, world.told()), (true, vec![NotificationKind::Attention]));
    world
}

/// Fails if an undelivered reminder ends the review, or a delivered one does not.
#[test]
fn a_gift_needs_manual_review_until_its_link_arrives() {
    for (level, reminded, waits) in
        [(FEATURE_LEVEL, false, true), (FEATURE_LEVEL, true, false), (LEVEL_0_1, false, false)]
    {
        let mut world = is_link_undelivered(level);
        let remind = world.wait_for(Purpose::Remind);
        world.run_internal(&remind);
        let news = world.notify();
        match reminded {
            true => drop(world.done(&news, Some(told(&news, Channel::Sms as i32, true)))),
            false => drop(world.failed(&news)),
        }
        assert_eq!(world.gift("g1").needs_review, waits, "{level} {reminded}");
    }
    // A reminder's trigger also becomes a dead letter and is requeued. The link is still undelivered.
    let mut world = is_link_undelivered(FEATURE_LEVEL);
    world.all_die(Purpose::Remind);
    let (namespace, id) = (SHOP.into(), world.gift("g1").reminder_or_expiry_trigger_id);
    let requeue = scheduler::command::Requeue { namespace, id, ..Default::default() };
    world.entry(vec![scheduler::command::CommandKind::Requeue(requeue)]);
    let remind = world.wait_for(Purpose::Remind);
    world.run_internal(&remind);
    assert!(world.gift("g1").needs_review && world.gift("g1").trouble.contains("reached nobody"));
}

/// Fails if a gift that was transferred to a wrong address is lost, or its invalidated link still works.
#[test]
fn it_can_be_given_to_another_address() {
    let mut world = is_link_undelivered(FEATURE_LEVEL);
    let (void, old_code, draw) = (world.link("g1"), world.code("g1"), Some(world.draw()));
    let good = Edit { gift_id: "g1".into(), recipient: Some(friend()), secrets: draw, ..Edit::default() };
    for (field, wrong) in [
        ("recipient", Edit { recipient: None, ..good.clone() }),
        ("recipient", Edit { recipient: Some(Party::default()), ..good.clone() }),
        ("recipient", Edit { message: Some("late".into()), ..good.clone() }),
        ("recipient", Edit { send_at: world.now + DAY, ..good.clone() }),
        ("draw", Edit { secrets: None, ..good.clone() }),
    ] {
        let refusal = world.ask(CommandKind::Edit(wrong)).expect_err(field);
        assert_eq!((refusal.reason(), refusal.field.as_str()), (Reason::Invalid, field));
    }
    let by_sender = Edit { expected_sender_id: "kim".into(), ..good.clone() };
    assert_eq!(
        world.ask(CommandKind::Edit(by_sender)).expect_err("it is somebody else's by now").reason(),
        Reason::TooLate
    );

    world.ask(CommandKind::Edit(good.clone())).expect("given to another address");
    let gift = world.gift("g1");
    assert_eq!((gift.needs_review, gift.trouble.as_str(), gift.recipient()), (false, "", &friend()));
    let news = world.notify();
    let notice = Notice::decode(news.payload.clone()).expect("a notice");
    assert_eq!((notice.news(), notice.holder, notice.to), (NotificationKind::Arrived, 3, Some(friend())));
    assert_eq!(
        world.ask(CommandKind::Accept(Accept { link_hash: void, ..Accept::default() })).expect_err("void").field,
        "link"
    );
    assert!(commerce_rules::gift::get_by_code_hash(&world.store, SHOP, &old_code).expect("read").is_none());
    world.done(&news, Some(told(&news, Channel::Sms as i32, true)));
    // The link was delivered, so the gift belongs to that recipient from now on.
    let refusal = world.ask(CommandKind::Edit(good)).expect_err("sent");
    assert_eq!((refusal.reason(), gift_state(refusal.state)), (Reason::WrongState, State::Sent));
    let mut old = is_link_undelivered(LEVEL_0_1);
    let again = Edit { gift_id: "g1".into(), recipient: Some(friend()), secrets: Some(old.draw()), ..Edit::default() };
    assert_eq!(old.ask(CommandKind::Edit(again)).expect_err("as the first release").reason(), Reason::WrongState);
}

fn accept(world: &mut World) {
    world.ask(CommandKind::Accept(Accept { link_hash: world.link("g1"), ..Accept::default() })).expect("accepted");
    world.told();
}

fn confirm(world: &mut World) {
    world.ask(resolve_send(SendCheckResult::Sent)).expect("delivered");
}

/// Resends the link, and lets the notification become a dead letter.
fn fail_a_resend(world: &mut World) {
    world.ask(support::kind(&support::resend(1))).expect("resent");
    world.failed(&world.notify());
}

fn redirect(world: &mut World) -> Result<commerce_rules::Reply, business::Refusal> {
    let draw = Some(world.draw());
    world.ask(CommandKind::Edit(Edit {
        gift_id: "g1".into(),
        recipient: Some(friend()),
        secrets: draw,
        ..Edit::default()
    }))
}

#[test]
fn a_gift_that_has_arrived_stays_arrived() {
    let failures: [fn(&mut World); 3] = [
        fail_a_resend,
        |world| drop(world.ask(resolve_send(SendCheckResult::NotSent)).expect("a late report")),
        |world| drop(world.ask(resolve_send(SendCheckResult::Unknown)).expect("the last check")),
    ];
    for arrive in [accept, confirm] {
        for fail in failures {
            let mut world = taken_for(FEATURE_LEVEL, mistyped());
            arrive(&mut world);
            fail(&mut world);
            assert_eq!((world.gift("g1").needs_review, world.told()), (false, vec![]));
            assert_eq!(redirect(&mut world).expect_err("arrived").reason(), Reason::WrongState);
        }
    }
}

#[test]
fn a_resend_still_falls_back_after_the_arrival() {
    let mut world = taken_for(FEATURE_LEVEL, mistyped());
    accept(&mut world);
    world.ask(support::kind(&support::resend(1))).expect("resent");
    for (channel, id) in [(Channel::Kakao, "m-2"), (Channel::Sms, "m-3")] {
        let work = world.notify();
        assert_eq!(work.notice().channels().next(), Some(channel));
        let CommandKind::ReportNotification(told) = told(&work, channel.into(), true) else { unreachable!("a result") };
        world.done(&work, Some(CommandKind::ReportNotification(NotificationReport { provider_id: id.into(), ..told })));
        let CommandKind::ResolveSend(report) = resolve_send(SendCheckResult::NotSent) else { unreachable!("a report") };
        world.ask(CommandKind::ResolveSend(ResolveSend { provider_id: id.into(), ..report })).expect("applied");
    }
    assert_eq!((world.gift("g1").needs_review, world.told()), (false, vec![]));
}

/// The recipient may have opened the first message, which leaves no record.
#[test]
fn only_a_gift_whose_messages_all_failed_or_stayed_unconfirmed_is_redirected() {
    let mut world = taken_for(FEATURE_LEVEL, mistyped());
    fail_a_resend(&mut world);
    assert_eq!(redirect(&mut world).expect_err("the first message has not failed").reason(), Reason::TooLate);
    confirm(&mut world);
    assert!(!world.gift("g1").needs_review);

    let mut world = taken_for(FEATURE_LEVEL, mistyped());
    world.ask(resolve_send(SendCheckResult::Unknown)).expect("the last check");
    world.told();
    redirect(&mut world).expect("unconfirmed");
    let mut news = world.told();
    news.sort();
    assert_eq!(news, [NotificationKind::Arrived, NotificationKind::Withdrawn]);

    // A resend that was rejected after the last check changes nothing about that.
    let mut world = taken_for(FEATURE_LEVEL, mistyped());
    world.ask(resolve_send(SendCheckResult::Unknown)).expect("the last check");
    world.told();
    fail_a_resend(&mut world);
    redirect(&mut world).expect("unconfirmed");
}

#[test]
fn a_new_holder_does_not_inherit_the_arrival() {
    let mut world = taken_for(FEATURE_LEVEL, friend());
    accept(&mut world);
    let (link, to, draw) = (world.link("g1"), Some(mistyped()), Some(world.draw()));
    world
        .ask(CommandKind::Transfer(Transfer { link_hash: link, to, secrets: draw, ..Transfer::default() }))
        .expect("transferred");
    confirm(&mut world);
    world.failed(&world.notify());
    assert!(world.gift("g1").needs_review);
    redirect(&mut world).expect("the second holder was never reached");
}

#[test]
fn an_accepted_gift_that_an_earlier_release_marked_is_not_redirected() {
    let mut world = taken_for(LEVEL_0_3, mistyped());
    accept(&mut world);
    fail_a_resend(&mut world);
    assert!(world.gift("g1").needs_review);
    world.level = FEATURE_LEVEL;
    assert_eq!(redirect(&mut world).expect_err("accepted").reason(), Reason::TooLate);
    world
        .ask(CommandKind::Business(business::BusinessCommand::wrap::<
            commerce_rules::gift::FeatureLevel4MigrationBusiness,
        >(&())))
        .expect("applied");
    assert!(!world.gift("g1").needs_review);
}
