//! The keys by which executors find the notifications that a cluster sent after its backup.

use std::collections::BTreeSet;

use business::BusinessCommand;
use bytes::Bytes;
use commerce_rules::CommandKind;
use commerce_rules::gift::{Accept, Cancel, ResolveSend, SendCheckResult};
use commerce_rules::notification::{LostPeriod, Notice, NotificationKind};
use commerce_rules::payment::{Outcome, RefundOutcome};
use commerce_rules::recovery::{self, BackupRestoreBusiness};
use commerce_rules::triggers::Purpose;
use scheduler::upgrade::LEVEL_0_7;

use crate::support;
use crate::world::*;

/// Returns a copy of the partition that is restored at this time.
fn restore(backup: &World, restored_at: u64) -> World {
    let mut world = backup.fork();
    let command = recovery::Command { restored_at, ..Default::default() };
    world.ask(CommandKind::Business(BusinessCommand::wrap::<BackupRestoreBusiness>(&command))).expect("recorded");
    world
}

fn send(world: &mut World) {
    let work = world.wait_for(Purpose::Send);
    let turn = world.begin("g1", 1);
    world.done(&work, Some(taken("g1", 1, turn.channel)));
}

fn accept(world: &mut World) {
    let accept = Accept { link_hash: world.link("g1"), request_id: Bytes::new() };
    world.ask(CommandKind::Accept(accept)).expect("accepted");
}

fn report_undelivered(world: &mut World) {
    let check = world.wait_for(Purpose::CheckSend);
    let report = ResolveSend {
        gift: "g1".into(),
        check_result: SendCheckResult::NotSent.into(),
        provider_id: "m-1".into(),
        reported_by: "provider".into(),
        ..Default::default()
    };
    world.done(&check, Some(CommandKind::ResolveSend(report)));
}

fn remind(world: &mut World) {
    let timer = world.wait_for(Purpose::Remind);
    world.run_internal(&timer);
}

fn cancel(world: &mut World) {
    world.ask(CommandKind::Cancel(Cancel { gift_id: "g1".into(), ..Cancel::default() })).expect("cancelled");
    world.refund("g1", RefundOutcome::Done);
}

/// Takes the steps, and returns the notification that each of them has caused.
fn notices_of(world: &mut World, steps: &[fn(&mut World)]) -> Vec<Notice> {
    let mut notices = Vec::new();
    for step in steps {
        world.told();
        step(world);
        notices.push(world.notify().notice());
    }
    notices
}

fn keys(notices: &[Notice]) -> Vec<&str> {
    notices.iter().map(|notice| notice.message_key.as_str()).collect()
}

#[test]
fn a_restored_cluster_repeats_each_key_and_names_the_lost_period() {
    let stories: [&[fn(&mut World)]; 3] = [&[send, accept, remind, remind], &[send, report_undelivered], &[cancel]];
    for steps in stories {
        let backup = World::with_gift(World::paid);
        let mut lost = backup.fork();
        let sent = notices_of(&mut lost, steps);
        let repeated = notices_of(&mut restore(&backup, lost.now), steps);

        assert_eq!(keys(&repeated), keys(&sent));
        assert_eq!(keys(&sent).into_iter().collect::<BTreeSet<_>>().len(), steps.len());
        assert!(sent.iter().all(|notice| !notice.message_key.is_empty() && notice.lost_period.is_none()));
        for notice in repeated {
            let period = notice.lost_period.expect("a period");
            assert!(period.from_ms >= backup.now && period.until_ms == lost.now, "{notice:?}");
        }
    }
}

#[test]
fn a_notification_that_was_not_possible_before_the_restore_needs_no_search() {
    let backup = World::with_gift(World::paid);
    let send_at = backup.gift("g1").send_at;
    let lost_period = Some(LostPeriod { from_ms: send_at, until_ms: send_at });
    for (restored_at, expected) in [(send_at - 1, [None; 3]), (send_at, [lost_period, lost_period, None])] {
        let notices = notices_of(&mut restore(&backup, restored_at), &[send, accept, remind]);
        assert_eq!(notices.iter().map(|notice| notice.lost_period).collect::<Vec<_>>(), expected);
    }
}

#[test]
fn a_second_restore_keeps_the_period_of_the_first_for_a_day() {
    let backup = World::with_gift(World::paid);
    let first_restore = backup.now + HOUR;
    for (age, from_ms) in [(HOUR, backup.now), (DAY, first_restore + DAY)] {
        let mut world = backup.fork();
        let reserve = reserve("g2", backup.now + 30 * DAY);
        world.ask(CommandKind::Reserve(reserve)).expect("reserved");
        world.provider(Purpose::ConfirmPayment, Outcome::Captured, PRICE);
        let mut world = restore(&world, first_restore);
        world.pass_to(first_restore + age);
        let until_ms = world.now + MINUTE;
        let mut world = restore(&world, until_ms);
        world.told();
        world.ask(CommandKind::Cancel(Cancel { gift_id: "g2".into(), ..Cancel::default() })).expect("cancelled");
        world.refund("g2", RefundOutcome::Done);
        assert_eq!(world.notify().notice().lost_period, Some(LostPeriod { from_ms, until_ms }));
    }
}

/// Fails if a link that a caller asks for is taken for a repeat, and never sent.
#[test]
fn a_resend_has_no_key() {
    let backup = World::with_gift(World::sent);
    let mut world = restore(&backup, backup.now + HOUR);
    world.told();
    world.ask(support::kind(&support::resend(1))).expect("resent");
    let notice = world.notify().notice();
    assert_eq!((notice.news(), notice.message_key.as_str(), notice.lost_period), (NotificationKind::Arrived, "", None));
}

#[test]
fn level_7_stores_neither_keys_nor_a_period() {
    let mut backup = World::at_level(LEVEL_0_7);
    let send_at = backup.paid("g1");
    let notices = notices_of(&mut restore(&backup, send_at), &[send]);
    assert_eq!((notices[0].message_key.as_str(), notices[0].lost_period), ("", None));
}
