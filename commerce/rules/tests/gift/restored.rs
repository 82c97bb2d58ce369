//! The marks of a restore: a second link, cancelling a gift in doubt, and a lost gift key.

use business::{BusinessCommand, Reason};
use bytes::Bytes;
use commerce_rules::CommandKind;
use commerce_rules::gift::{
    self, Accept, Cancel, Edit, GiftSecrets, Party, ResolveSend, SendCheckResult, SendUnknown, State, Transfer,
};
use commerce_rules::payment::RefundOutcome;
use commerce_rules::recovery::{self, BackupRestoreBusiness, LostRedemption};
use commerce_rules::triggers::Purpose;
use scheduler::command::{CommandKind as Asked, Requeue};

use crate::support;
use crate::world::*;

fn mark(world: &mut World, former: Option<GiftSecrets>, is_key_lost: bool) {
    let command = recovery::Command {
        gift_id: "g1".into(),
        restored_at: world.now,
        pre_restore_secrets: former,
        is_gift_key_lost: is_key_lost,
        ..Default::default()
    };
    world.ask(CommandKind::Business(BusinessCommand::wrap::<BackupRestoreBusiness>(&command))).expect("marked");
}

/// Returns a partition in which `g1` is due, and has come as far as this state.
fn due(state: State) -> World {
    let mut world = World::with_gift(World::paid);
    let work = world.wait_for(Purpose::Send);
    if state != State::Reserved {
        let turn = world.begin("g1", 1);
        if state == State::SendUnknown {
            let unknown = SendUnknown { gift: "g1".into(), round: 1, ..SendUnknown::default() };
            world.done(&work, Some(CommandKind::SendUnknown(unknown)));
        } else if state.is_held_by_recipient() {
            world.done(&work, Some(sent("g1", 1, turn.channel)));
        }
    }
    if state == State::Accepted {
        world
            .ask(CommandKind::Accept(Accept { link_hash: world.link("g1"), request_id: Bytes::new() }))
            .expect("accepted");
    }
    world.told();
    assert_eq!(world.state("g1"), state);
    world
}

fn send(world: &mut World) {
    let (work, turn) = (world.work(Purpose::Send), world.begin("g1", 1));
    assert!(!turn.resumed);
    world.done(&work, Some(sent("g1", 1, turn.channel)));
}

fn has_code(world: &World, code: &[u8]) -> bool {
    gift::get_by_code_hash(&world.store, SHOP, code).expect("read").is_some()
}

fn is_listed(world: &World) -> bool {
    !gift::list_needing_review(&world.store, SHOP, "", 1).expect("read").is_empty()
}

fn resend(world: &mut World, number: u8) {
    let command = gift::SupportCommand { replacement_secrets: Some(world.draw()), ..support::resend(number) };
    world.ask(support::kind(&command)).expect("resent");
}

fn stranger() -> Party {
    Party { phone: "+821055556666".into(), ..friend() }
}

#[test]
fn a_former_link_and_code_work_until_the_gift_has_another_holder() {
    let mut world = due(State::Reserved);
    let former = world.draw();
    let (link, code) = (former.link.clone().unwrap().hash, former.code.clone().unwrap().hash);
    mark(&mut world, Some(former), false);
    assert!(!has_code(&world, &code), "it is not known to be sent");
    // A second restore keeps them.
    mark(&mut world, None, false);
    send(&mut world);
    let accept = || CommandKind::Accept(Accept { link_hash: link.clone(), request_id: Bytes::new() });
    world.ask(accept()).expect("accepted");
    assert!(has_code(&world, &code) && has_code(&world, &world.code("g1")));

    let (to, draw) = (Some(stranger()), Some(world.draw()));
    world
        .ask(CommandKind::Transfer(Transfer { link_hash: link.clone(), request_id: Bytes::new(), to, secrets: draw }))
        .expect("transferred");
    assert!(!has_code(&world, &code));
    assert!(world.ask(accept()).is_err());
}

#[test]
fn the_history_of_a_marked_gift_does_not_claim_to_know_when_it_was_sent() {
    for (is_marked, level, is_noted) in [(true, 7, true), (false, 7, false), (true, 6, false)] {
        let mut world = World::at_level(level);
        world.paid("g1");
        world.wait_for(Purpose::Send);
        if is_marked {
            mark(&mut world, None, false);
        }
        send(&mut world);
        let last = world.gift("g1").events.pop().expect("an event").description;
        assert_eq!(last.ends_with("before the restore"), is_noted, "{last} at level {level}");
    }
}

#[test]
fn only_the_seller_cancels_a_gift_in_doubt_after_its_time() {
    for state in [State::Reserved, State::Sending, State::SendUnknown] {
        let mut world = due(state);
        let cancel = |by: &str| {
            CommandKind::Cancel(Cancel { gift_id: "g1".into(), expected_sender_id: by.into(), ..Cancel::default() })
        };
        assert_eq!(world.fork().ask(cancel("")).is_ok(), state == State::Reserved, "{state:?}");
        mark(&mut world, None, false);
        assert!(world.ask(cancel(&sender().id)).is_err(), "{state:?}");
        world.ask(cancel("")).expect("cancelled");
        assert!(world.fired().iter().all(|work| work.purpose() != Purpose::Send), "{state:?}");
        world.refund("g1", RefundOutcome::Done);
        assert_eq!((world.state("g1"), world.money()), (State::Refunded, [0, 0, 0, PRICE as i64]));
    }
}

#[test]
fn a_gift_that_was_being_sent_with_a_lost_key_is_sent_with_a_new_link() {
    let mut world = due(State::Sending);
    let old = world.link("g1");
    mark(&mut world, None, true);
    send(&mut world);
    assert_ne!(world.link("g1"), old);
    assert!(world.state("g1") == State::Sent && !is_listed(&world));
}

#[test]
fn a_lost_link_is_listed_until_a_resend_replaces_it() {
    for state in [State::SendUnknown, State::Sent, State::Accepted] {
        let mut world = due(state);
        let old = world.code("g1");
        if state.is_held_by_recipient() {
            // These use up the day's resends.
            (11..14).for_each(|number| resend(&mut world, number));
            world.told();
        }
        mark(&mut world, None, true);
        if state == State::SendUnknown {
            let (found, by) = (SendCheckResult::Sent.into(), "lee".into());
            let resolve =
                ResolveSend { gift: "g1".into(), check_result: found, reported_by: by, ..ResolveSend::default() };
            world.ask(CommandKind::ResolveSend(resolve)).expect("resolved");
        }
        assert!(is_listed(&world), "{state:?}");
        assert!(world.gift("g1").recent_resend_times.is_empty());
        let reminder = world.wait_for(Purpose::Remind);
        world.run_internal(&reminder);
        world.told();
        assert!(is_listed(&world), "{state:?}, after a reminder");

        resend(&mut world, 1);
        assert!(!is_listed(&world) && !has_code(&world, &old), "{state:?}");
        world.failed(&world.notify());
        assert!(is_listed(&world), "{state:?}, after the new link was not delivered");
        let (recipient, draw) = (Some(stranger()), Some(world.draw()));
        let redirect =
            Edit { gift_id: "g1".into(), expected_sender_id: sender().id, recipient, secrets: draw, ..Edit::default() };
        assert_eq!(world.ask(CommandKind::Edit(redirect)).unwrap_err().reason(), Reason::WrongState);

        resend(&mut world, 2);
        let link = world.link("g1");
        resend(&mut world, 3);
        assert!(!is_listed(&world) && world.link("g1") == link, "{state:?}");
    }
}

#[test]
fn a_dead_send_trigger_does_not_refund_a_gift_in_doubt() {
    for (state, is_requeued) in [(State::Reserved, true), (State::Sending, true), (State::Reserved, false)] {
        let mut world = due(state);
        mark(&mut world, None, false);
        let work = world.work(Purpose::Send);
        world.failed(&work);
        assert!(world.state("g1") == state && is_listed(&world), "{state:?}");
        if is_requeued {
            world.entry(vec![Asked::Requeue(Requeue { namespace: SHOP.into(), id: work.id, ..Requeue::default() })]);
            let (work, turn) = (world.wait_for(Purpose::Send), world.begin("g1", 1));
            world.done(&work, Some(sent("g1", 1, turn.channel)));
        } else {
            world.ask(CommandKind::Cancel(Cancel { gift_id: "g1".into(), ..Cancel::default() })).expect("cancelled");
        }
        assert_eq!(world.state("g1"), if is_requeued { State::Sent } else { State::Cancelled });
        assert!(!is_listed(&world), "{state:?}");
    }
}

#[test]
fn a_lost_use_is_recorded_without_the_code() {
    let lost_use = Some(LostRedemption { shop: "cafe".into(), operator: "lee".into() });
    let command = recovery::Command { gift_id: "g1".into(), lost_redemption: lost_use, ..Default::default() };
    let used = || CommandKind::Business(BusinessCommand::wrap::<BackupRestoreBusiness>(&command));
    assert!(due(State::Reserved).ask(used()).is_err(), "no restore found it due");
    for state in [State::Reserved, State::Sending, State::SendUnknown, State::Sent, State::Accepted] {
        let mut world = due(state);
        mark(&mut world, None, true);
        world.pass(40 * DAY);
        for _ in 0..2 {
            world.ask(used()).expect("recorded");
            assert_eq!((world.state("g1"), world.money()), (State::Used, [0, 0, PRICE as i64, 0]), "{state:?}");
        }
        assert!(!is_listed(&world) && world.fired().iter().all(|work| work.purpose() != Purpose::Send), "{state:?}");
    }
}
