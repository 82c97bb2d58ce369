//! Reminders and expiry of a sent gift.

use commerce_rules::CommandKind;
use commerce_rules::gift::{Expire, Party, Redeem, Remind, Reserve, State};
use commerce_rules::notification::NotificationKind;
use commerce_rules::payment::{Outcome, RefundOutcome};
use commerce_rules::triggers::Purpose;
use scheduler::command::{CommandKind as Asked, Requeue};
use scheduler::reply::Reply as Answer;

use crate::world::*;

fn clocks(world: &World) -> Vec<u64> {
    let of_clock = |id: &str| id.contains(".remind.") || id.contains(".expire.");
    world.live_ids().into_iter().filter(|(id, _)| of_clock(id)).map(|(_, due)| due).collect()
}

/// Fails if all reminders are scheduled at once, or the expiry does not follow the last.
#[test]
fn reminded_twice_then_expired_and_refunded_one_trigger_at_a_time() {
    let mut world = World::with_gift(World::sent);
    world.told();
    let expires_at = world.gift("g1").expires_at;
    for before in [3 * DAY, DAY] {
        assert_eq!(clocks(&world), [expires_at - before]);
        let work = world.wait_for(Purpose::Remind);
        world.run_internal(&work);
        assert_eq!(world.told(), [NotificationKind::ExpiresSoon]);
    }
    assert_eq!(clocks(&world), [expires_at]);
    let work = world.wait_for(Purpose::Expire);
    world.run_internal(&work);
    assert_eq!((world.state("g1"), world.money()), (State::Expired, [0, PRICE as i64, 0, 0]));
    assert_eq!(clocks(&world), [0; 0]);
    world.refund("g1", RefundOutcome::Done);
    assert_eq!((world.state("g1"), world.told()), (State::Refunded, vec![NotificationKind::Refunded]));
    assert_eq!(world.live_ids(), []);
}

/// Fails if the gift's history lists a reminder that was not sent, or omits one that was.
#[test]
fn an_unreachable_recipient_is_not_reminded_and_the_gift_records_it() {
    for (recipient, expected, news) in [
        (friend(), "a reminder goes to the recipient", vec![NotificationKind::ExpiresSoon]),
        (
            Party { phone: String::new(), email: String::new(), ..friend() },
            "nobody is reminded: no channel reaches the recipient",
            vec![],
        ),
    ] {
        let mut world = World::default();
        let command = Reserve { recipient: Some(recipient), ..world.reserve("g1") };
        let send_at = command.send_at;
        world.ask(CommandKind::Reserve(command)).expect("reserved");
        world.provider(Purpose::ConfirmPayment, Outcome::Captured, PRICE);
        world.pass_to(send_at);
        let work = world.work(Purpose::Send);
        let turn = world.begin("g1", work.round());
        world.done(&work, Some(sent("g1", work.round(), turn.channel)));
        world.told();
        let work = world.wait_for(Purpose::Remind);
        world.run_internal(&work);
        let last = world.gift("g1").events.pop().expect("it was time for a reminder");
        assert_eq!((last.description.as_str(), world.told()), (expected, news));
    }
}

#[test]
fn a_used_gift_sends_no_reminder() {
    let mut world = World::with_gift(World::accepted);
    let work = world.wait_for(Purpose::Remind);
    // The gift is used after the trigger fires and before the node runs it.
    let code = world.code("g1");
    world.ask(CommandKind::Redeem(Redeem { code_hash: code, ..Redeem::default() })).expect("used");
    world.told();
    world.run_internal(&work);
    assert_eq!((world.told(), world.live_ids(), world.state("g1")), (vec![], vec![], State::Used));
}

/// Fails if a duplicate reminder notifies again, or starts a second chain of timers.
#[test]
fn commands_of_time_that_come_early_or_twice_do_nothing() {
    let mut world = World::with_gift(World::sent);
    world.told();
    let expires_at = world.gift("g1").expires_at;
    let early = [CommandKind::Expire(Expire { gift_id: "g1".into() })].into_iter().chain(
        [0, 1, 2, u32::MAX].map(|number| CommandKind::Remind(Remind { gift_id: "g1".into(), reminder_index: number })),
    );
    for command in early {
        assert!(world.ask(command).expect("nothing").replayed);
        assert_eq!((clocks(&world), world.told()), (vec![expires_at - 3 * DAY], vec![]));
    }
    let work = world.wait_for(Purpose::Remind);
    world.run_internal(&work);
    assert_eq!(world.told(), [NotificationKind::ExpiresSoon]);
    assert!(
        world.ask(CommandKind::Remind(Remind { gift_id: "g1".into(), reminder_index: 0 })).expect("nothing").replayed
    );
    assert_eq!((clocks(&world), world.told()), (vec![expires_at - DAY], vec![]));
}

/// A gift that is sent after a reminder's time starts with the next future reminder.
#[test]
fn reminders_that_have_passed_are_left_out() {
    let mut world = World::default();
    let send_at = world.paid("g1");
    world.pass_to(send_at);
    let work = world.work(Purpose::Send);
    let begun = world.begin("g1", 1);
    world.pass(28 * DAY);
    world.done(&work, Some(sent("g1", 1, begun.channel)));
    assert_eq!(clocks(&world), [send_at + 29 * DAY]);
}

#[test]
fn a_dead_lettered_timer_needs_manual_review_until_the_gift_ends() {
    let mut world = World::with_gift(World::accepted);
    world.all_die(Purpose::Remind);
    assert!(world.gift("g1").needs_review);
    let code = world.code("g1");
    world.ask(CommandKind::Redeem(Redeem { code_hash: code, ..Redeem::default() })).expect("used");
    assert!(!world.gift("g1").needs_review, "nothing is left to be done");
}

#[test]
fn a_dead_lettered_timer_continues_when_it_is_requeued() {
    for purpose in [Purpose::Remind, Purpose::Expire] {
        let mut world = World::with_gift(World::accepted);
        while purpose == Purpose::Expire && world.gift("g1").next_reminder_index != u32::MAX {
            let work = world.wait_for(Purpose::Remind);
            world.run_internal(&work);
        }
        world.all_die(purpose);
        assert!(world.gift("g1").needs_review);
        let requeue = Requeue {
            namespace: SHOP.into(),
            id: world.gift("g1").reminder_or_expiry_trigger_id,
            ..Requeue::default()
        };
        assert!(matches!(world.entry(vec![Asked::Requeue(requeue)])[0], Answer::Moved(_)));
        let work = world.wait_for(purpose);
        world.run_internal(&work);
        let state = if purpose == Purpose::Expire { State::Expired } else { State::Accepted };
        assert_eq!((world.state("g1"), world.gift("g1").needs_review), (state, false));
    }
}
