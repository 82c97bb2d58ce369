//! Stored notifications and their results.

use commerce_rules::gift::{Accept, Party, SendAttempt, SendLater, Transfer};
use commerce_rules::notification::{Channel, Notice, NotificationKind, NotificationReport, NotificationStatus};
use commerce_rules::payment::Outcome;
use commerce_rules::triggers::{self, Purpose};
use commerce_rules::{CommandKind, Reply};
use scheduler::command::{CommandKind as Asked, Requeue};
use scheduler::reply::{Reply as Answer, TriggerStatus as Outcomes};

use crate::world::*;

/// Fails if notifications are stored in the gift, or their results write it.
#[test]
fn a_sent_notification_is_recorded_and_leaves_the_gift_unchanged() {
    let mut world = World::with_gift(World::paid);
    let gift = world.gift("g1");
    let known = world.notifications("g1").remove(0);
    assert_eq!(
        (known.news(), known.status(), known.ended_at),
        (NotificationKind::Reserved, NotificationStatus::Pending, 0)
    );
    assert_eq!((known.to.as_str(), known.created_at), ("K***", world.now));
    let ways: Vec<_> = known.addresses.iter().map(|way| (way.channel(), way.address.as_str())).collect();
    let email = (Channel::Email, "m***@example.com");
    assert_eq!(ways, [(Channel::Push, ""), (Channel::Kakao, "***78"), (Channel::Sms, "***78"), email]);

    let work = world.notify();
    assert_eq!(work.id, triggers::id("g1", Purpose::Notify, known.trigger_number));
    world.now += SECOND;
    assert!(matches!(world.done(&work, Some(told(&work, Channel::Kakao as i32, true))), Answer::OutcomeDecided(_)));
    let known = world.notifications("g1").remove(0);
    assert_eq!((known.status(), known.ended_at), (NotificationStatus::Sent, world.now));
    assert_eq!((known.channel(), known.provider_id.as_str()), (Channel::Kakao, "m-1"));
    assert_eq!(world.gift("g1"), gift, "news never change a gift");
}

/// Fails if a dead letter is not recorded, or still counts as dead after it was requeued and sent.
#[test]
fn an_undeliverable_notification_is_a_dead_letter_until_it_is_retried() {
    let mut world = World::with_gift(World::paid);
    let (gift, work) = (world.gift("g1"), world.notify());
    world.failed(&work);
    let known = world.notifications("g1").remove(0);
    assert_eq!((known.status(), known.ended_at), (NotificationStatus::Dead, world.now));
    assert_eq!(world.gift("g1"), gift);

    let requeue = Requeue { namespace: SHOP.into(), id: work.id.clone(), ..Requeue::default() };
    assert!(matches!(world.entry(vec![Asked::Requeue(requeue)])[0], Answer::Moved(_)));
    let again = world.notify();
    assert_ne!(again.generation, work.generation);
    world.done(&again, Some(told(&again, Channel::Sms as i32, true)));
    assert_eq!(world.notifications("g1")[0].status(), NotificationStatus::Sent);
}

/// Fails if a gift with an undelivered link is not marked for review, or stays marked after the link arrives.
#[test]
fn an_undelivered_link_needs_manual_review() {
    for accepted in [false, true] {
        let mut world = World::with_gift(World::sent);
        world.told();
        let to = Party { phone: "+821022222222".into(), ..Party::default() };
        let command =
            Transfer { link_hash: world.link("g1"), to: Some(to), secrets: Some(world.draw()), ..Transfer::default() };
        world.ask(CommandKind::Transfer(command)).expect("passed on");
        let work = world.notify();
        let notice: Notice = prost::Message::decode(work.payload.clone()).expect("a notice");
        assert_eq!((notice.news(), notice.holder), (NotificationKind::Arrived, 2));
        world.failed(&work);
        let gift = world.gift("g1");
        assert!(gift.needs_review && gift.trouble.contains("reached nobody"), "{gift:?}");
        assert_eq!(world.told(), [NotificationKind::Attention]);

        if accepted {
            let accept = Accept { link_hash: world.link("g1"), ..Accept::default() };
            world.ask(CommandKind::Accept(accept)).expect("it got there some other way");
        } else {
            let requeue = Requeue { namespace: SHOP.into(), id: work.id.clone(), ..Requeue::default() };
            assert!(matches!(world.entry(vec![Asked::Requeue(requeue)])[0], Answer::Moved(_)));
            let again = world.notify();
            world.done(&again, Some(told(&again, Channel::Sms as i32, true)));
        }
        let gift = world.gift("g1");
        assert_eq!((gift.needs_review, gift.trouble.as_str()), (false, ""));
    }
}

/// Fails if a temporary provider outage loses the notification that has a gift's link.
#[test]
fn notifications_outlast_a_provider_outage() {
    let mut world = World::with_gift(World::sent);
    world.told();
    let to = Party { phone: "+821022222222".into(), ..Party::default() };
    let command =
        Transfer { link_hash: world.link("g1"), to: Some(to), secrets: Some(world.draw()), ..Transfer::default() };
    world.ask(CommandKind::Transfer(command)).expect("passed on");
    let lasts = |world: &mut World| {
        let (begun, id) = (world.now, world.notify().id);
        loop {
            let trigger = world.live().into_iter().find(|view| view.id == id).expect("it goes on");
            world.pass_to(world.now.max(trigger.retry_at.unwrap_or(trigger.due).as_millis()));
            let work = world.notify();
            match world.died(&work) {
                Answer::OutcomeDecided(receipt) if receipt.outcome == Outcomes::DeadLettered => break,
                Answer::OutcomeDecided(_) => {}
                other => panic!("answered {other:?}"),
            }
        }
        (world.now - begun) / HOUR
    };
    let hours = lasts(&mut world);
    assert!((18..=23).contains(&hours), "{hours}");
    world.told();
    let accept = Accept { link_hash: world.link("g1"), ..Accept::default() };
    world.ask(CommandKind::Accept(accept)).expect("accepted");
    let hours = lasts(&mut world);
    assert!((1..=2).contains(&hours), "{hours}");
}

/// Fails if a duplicate or late report changes a result.
#[test]
fn a_sent_notification_stays_sent() {
    let mut world = World::with_gift(World::paid);
    let work = world.notify();
    let CommandKind::ReportNotification(report) = told(&work, Channel::Sms as i32, true) else {
        unreachable!("as made")
    };
    assert!(!world.ask(CommandKind::ReportNotification(report.clone())).expect("noted").replayed);
    let known = world.notifications("g1");
    world.now += SECOND;
    for other in [
        report.clone(),
        NotificationReport { channel: Channel::Email.into(), provider_id: "m-2".into(), ..report.clone() },
        NotificationReport { is_obsolete: true, ..report.clone() },
        NotificationReport { trigger_number: 1, ..report.clone() },
        NotificationReport { gift: "nobody's".into(), ..report },
    ] {
        let reply = world.ask(CommandKind::ReportNotification(other)).expect("nothing to do");
        assert!(reply.replayed && reply.gift.is_none(), "{:?}", Reply { gift: None, ..reply });
        assert_eq!(world.notifications("g1"), known);
    }
}

#[test]
fn executors_that_report_no_result_are_supported() {
    let mut world = World::with_gift(World::paid);
    assert_eq!(world.told(), [NotificationKind::Reserved]);
    assert_eq!(world.notifications("g1")[0].status(), NotificationStatus::Pending, "its trigger says that it is done");
}

/// The reservation returned PENDING_PAYMENT, and the payment is declined later.
///
/// Fails if the sender is not notified, or is notified although the reservation already returned the result.
#[test]
fn a_payment_that_is_declined_later_causes_a_notification() {
    let mut world = World::with_gift(World::reserved);
    world.provider(Purpose::ConfirmPayment, Outcome::Declined, 0);
    assert_eq!(world.told(), [], "the answer to the reservation says so");

    world.reserved("g2");
    world.provider(Purpose::ConfirmPayment, Outcome::Unknown, 0);
    world.provider(Purpose::QueryPayment, Outcome::Declined, 0);
    assert_eq!(world.news()[0].to.clone().map(|to| to.id), Some("kim".into()));
    assert_eq!(world.told(), [NotificationKind::Declined]);

    world.reserved("g3");
    world.pass(MINUTE);
    world.provider(Purpose::ConfirmPayment, Outcome::Declined, 0);
    assert_eq!(world.told(), [NotificationKind::Declined], "whoever reserved it was answered before");

    world.reserved("g4");
    world.provider(Purpose::ConfirmPayment, Outcome::Unknown, 0);
    world.provider(Purpose::QueryPayment, Outcome::Captured, PRICE - 1);
    assert_eq!(world.told(), [], "the money goes back, and that is told");
}

#[test]
fn a_withdrawn_gift_leaves_no_notification() {
    let mut world = World::with_gift(World::reserved);
    world.provider(Purpose::ConfirmPayment, Outcome::NotReached, 0);
    assert!(!world.is_there("g1") && world.notifications("g1").is_empty());
}

#[test]
fn operators_are_alerted_without_an_address() {
    let mut world = World::default();
    let send_at = world.paid("g1");
    world.told();
    world.pass_to(send_at);
    let work = world.work(Purpose::Send);
    world.begin("g1", 1);
    let later = SendLater { gift: "g1".into(), round: 1, ..SendLater::default() };
    world.done(&work, Some(CommandKind::SendLater(later)));
    let work = world.wait_for(Purpose::Send);
    let rejected = [Channel::Kakao, Channel::Sms, Channel::Email]
        .map(|channel| SendAttempt { channel: channel.into(), ..SendAttempt::default() });
    let command =
        commerce_rules::gift::BeginSend { rejected: rejected.to_vec(), ..world.begin_send("g1", work.round()) };
    assert!(world.ask(CommandKind::BeginSend(command)).expect("over").turn.expect("a turn").over);
    world.refund("g1", commerce_rules::payment::RefundOutcome::Refused);
    let known = world.notifications("g1");
    let attention = known.iter().find(|one| one.news() == NotificationKind::Attention).expect("operators are told");
    assert_eq!((attention.to.as_str(), attention.addresses.len()), ("", 1));
    assert_eq!((attention.addresses[0].channel(), attention.addresses[0].address.as_str()), (Channel::Operator, ""));
}
