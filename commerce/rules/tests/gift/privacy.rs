//! Deleting ended gifts, and erasing senders and recipients.

use std::collections::BTreeSet;
use std::ops::ControlFlow;

use business::{BusinessCommand, Reason, Refusal, stored};
use bytes::Bytes;
use commerce_rules::gift::{
    self, Cancel, DeleteGifts, Edit, Erase, Gift, GiftPrivacyBusiness, GiftToDelete, GiftVersion, Party, PrivacyAction,
    PrivacyCommand, Redeem, SendLater, Transfer,
};
use commerce_rules::payment::{self, Outcome, RefundOutcome};
use commerce_rules::triggers::Purpose;
use commerce_rules::{CommandKind, keys};
use golden::Golden;
use prost::Message;
use scheduler::store::Read;
use scheduler::upgrade::{FEATURE_LEVEL, LEVEL_0_2, LEVEL_0_3, LEVEL_0_7};

use crate::world::*;

fn own(kind: PrivacyAction) -> BusinessCommand {
    BusinessCommand::wrap::<GiftPrivacyBusiness>(&PrivacyCommand { kind: Some(kind) })
}

fn ask(world: &mut World, kind: PrivacyAction) -> Result<bool, Refusal> {
    Ok(world
        .ask(CommandKind::Business(own(kind)))?
        .decode_business_answer::<GiftPrivacyBusiness>()
        .expect("an answer")
        .answer)
}

/// Deletes with a retention of 7 days. It searches the links one at a time, as a leader does in larger pages.
fn delete(world: &mut World, id: &str) -> bool {
    let (mut old, mut next) =
        (GiftToDelete { id: id.into(), pre_transfer_link_hash: Bytes::new() }, Some(Bytes::new()));
    while let Some(after) = next {
        let (mut found, last) =
            gift::scan_pre_transfer_links(&world.store, SHOP, &[id.into()].into(), &after, 1).expect("read");
        (old, next) = (found.pop().unwrap_or(old), last);
    }
    ask(world, PrivacyAction::Delete(DeleteGifts { keep_days: 7, gifts: vec![old] })).expect("applied")
}

fn erasure(world: &World, id: &str, recipient: bool) -> PrivacyAction {
    PrivacyAction::Erase(Erase {
        as_recipient: recipient,
        gifts: vec![GiftVersion { id: id.into(), version: world.gift(id).version }],
    })
}

pub fn erase(world: &mut World, id: &str, recipient: bool) {
    let command = erasure(world, id, recipient);
    assert_eq!(ask(world, command), Ok(true));
}

fn redeem(world: &mut World, id: &str) {
    let redeem = Redeem { code_hash: world.code(id), request_id: request(200), shop: "s".into(), ..Redeem::default() };
    world.ask(CommandKind::Redeem(redeem)).expect("used");
}

fn cancel(world: &mut World, id: &str) {
    world.ask(CommandKind::Cancel(Cancel { gift_id: id.into(), ..Cancel::default() })).expect("cancelled");
}

/// Returns the tables of the domains that have rows.
fn tables(world: &World) -> BTreeSet<u8> {
    let mut found = BTreeSet::new();
    let mut visit = |key: &[u8], _: &[u8]| {
        found.insert(key[0]);
        ControlFlow::Continue(())
    };
    world.store.scan(&[keys::PRODUCT], &[0xff], &mut visit).expect("read");
    found
}

fn dead_letters(world: &World) -> usize {
    scheduler::read::list(&world.store, &scheduler::read::ListQuery::of_dead_letters(SHOP), None)
        .expect("read")
        .items
        .len()
}

#[test]
fn a_deleted_gift_leaves_only_its_amounts() {
    let mut world = World::with_gift(World::accepted);
    let (to, draw) = (Some(Party { phone: "+821055556666".into(), ..friend() }), Some(world.draw()));
    world
        .ask(CommandKind::Transfer(Transfer { link_hash: world.link("g1"), request_id: request(1), to, secrets: draw }))
        .expect("transferred");
    redeem(&mut world, "g1");
    let (report, ended) = (world.report(), world.now);
    world.pass_to(ended + 7 * DAY - 1);
    assert!(delete(&mut world, "g1") && world.is_there("g1"));
    world.pass(1);
    // One notification has just become a dead letter, and the others still wait for an executor.
    let dead = world.all_fired().remove(0);
    world.failed(&dead);
    assert_eq!(dead_letters(&world), 1);
    assert!(delete(&mut world, "g1") && delete(&mut world, "g1"));

    assert_eq!(
        tables(&world),
        [keys::LEDGER_JOURNAL, keys::LEDGER_DAY_TOTAL, keys::SEND_OUTCOME_COUNTER, keys::ARCHIVED_PAYMENT].into()
    );
    assert_eq!((world.report(), world.live_ids()), (report, Vec::new()));
    assert_eq!(dead_letters(&world), 0);
    let summary = payment::get_archived_summary(&world.store, SHOP, "g1").expect("read").expect("a summary");
    assert_eq!((summary.captured_won, summary.refunded_won(), summary.payment_key.as_str()), (PRICE, 0, ""));
    let again = world.reserve("g1");
    assert_eq!(
        world.ask(CommandKind::Reserve(again)).expect_err("its payment is spent").reason(),
        Reason::AlreadyExists
    );
}

/// Fails if a comparison with the provider cannot explain the refund once the gift's history is gone.
#[test]
fn a_deleted_gift_leaves_the_fact_of_a_refund_by_other_means() {
    for (level, is_manual) in [(LEVEL_0_3, true), (FEATURE_LEVEL, true), (FEATURE_LEVEL, false)] {
        let mut world = World::at_level(level);
        world.paid("g1");
        cancel(&mut world, "g1");
        world.refund("g1", if is_manual { RefundOutcome::Refused } else { RefundOutcome::Done });
        if is_manual {
            world.ask(CommandKind::ResolveRefund(resolve_refund("g1"))).expect("resolved");
        }
        assert_eq!(world.payment("g1").refunded_manually, is_manual && level == FEATURE_LEVEL);
        world.level = FEATURE_LEVEL;
        world.pass(7 * DAY);
        assert!(delete(&mut world, "g1"));
        let summary = payment::get_archived_summary(&world.store, SHOP, "g1").expect("read").expect("a summary");
        assert_eq!((summary.refunded_won(), summary.refunded_manually), (PRICE, is_manual));
    }
}

#[test]
fn an_unpaid_gift_leaves_nothing() {
    let mut world = World::with_gift(World::reserved);
    world.provider(Purpose::ConfirmPayment, Outcome::Unknown, 0);
    world.provider(Purpose::QueryPayment, Outcome::Declined, 0);
    world.pass(7 * DAY);
    delete(&mut world, "g1");
    assert_eq!(tables(&world), BTreeSet::new());
}

#[test]
fn a_gift_stays_while_it_can_be_used_or_money_is_owed() {
    type Story = fn(&mut World);
    let stories: [(&str, Story); 6] = [
        ("payment open", |world| _ = world.reserved("g1")),
        ("not sent", |world| _ = world.paid("g1")),
        ("usable", |world| world.accepted("g1")),
        ("refund requested", |world| {
            world.paid("g1");
            cancel(world, "g1");
        }),
        ("refund under review", |world| {
            world.paid("g1");
            cancel(world, "g1");
            world.refund("g1", RefundOutcome::Refused);
        }),
        ("the provider may still report a capture", |world| {
            world.reserved("g1");
            world.pass(DAY);
            world.ask(CommandKind::ResolvePayment(resolve("g1", false, 0))).expect("resolved");
            assert!(world.gift("g1").has_ended());
        }),
    ];
    for (name, story) in stories {
        let mut world = World::default();
        story(&mut world);
        world.pass(8 * DAY);
        assert!(delete(&mut world, "g1") && world.is_there("g1"), "{name}");
    }
    let used = Gift { state: gift::State::Used.into(), ..Gift::default() };
    let is_past = |gift: &Gift| gift.is_past_retention(7, scheduler::time::Timestamp::from_millis(START));
    assert!(is_past(&used) && !is_past(&Gift { needs_review: true, ..used }));
}

#[test]
fn the_work_of_one_command_is_bounded() {
    let mut world = World::with_gift(World::paid);
    for number in 1..=120 {
        world
            .ask(CommandKind::Edit(Edit { gift_id: "g1".into(), request_id: request(number), ..Edit::default() }))
            .expect("edited");
    }
    cancel(&mut world, "g1");
    world.refund("g1", RefundOutcome::Done);
    world.pass(7 * DAY);
    assert!(!delete(&mut world, "g1") && world.is_there("g1"));
    assert!(delete(&mut world, "g1") && !tables(&world).contains(&keys::IDEMPOTENCY_RECORD));
    assert_eq!(
        payment::get_archived_summary(&world.store, SHOP, "g1").expect("read").map(|one| one.refunded_won()),
        Some(PRICE)
    );
    for (kind, field) in [
        (PrivacyAction::Delete(DeleteGifts { keep_days: 7, gifts: vec![GiftToDelete::default(); 21] }), "gifts"),
        (PrivacyAction::Erase(Erase { as_recipient: true, gifts: vec![GiftVersion::default(); 101] }), "gifts"),
        (PrivacyAction::Delete(DeleteGifts::default()), "keep_days"),
        (PrivacyAction::SetRetention(6), "keep_days"),
    ] {
        assert_eq!(ask(&mut world, kind).expect_err("rejected").field, field);
    }
}

#[test]
fn gifts_are_kept_for_five_years_unless_a_retention_is_set() {
    for (level, default_days) in [(LEVEL_0_7, 0), (FEATURE_LEVEL, 1_827)] {
        let mut world = World::at_level(level);
        assert_eq!(gift::retention_days(&world.store, SHOP, level).expect("read"), default_days);
        for days in [30, 0] {
            ask(&mut world, PrivacyAction::SetRetention(days)).expect("set");
            assert_eq!(gift::retention_days(&world.store, SHOP, level).expect("read"), days);
        }
        let row = world.store.get(&keys::gift_retention(SHOP)).expect("read");
        assert_eq!(row.is_some(), level == FEATURE_LEVEL);
    }
}

#[test]
fn a_namespace_with_gifts_is_found_once() {
    assert_eq!(gift::namespaces_with_gifts(&World::default().store).expect("read"), [""; 0]);
    let mut world = World::with_gift(World::paid);
    world.paid("g2");
    assert_eq!(gift::namespaces_with_gifts(&world.store).expect("read"), [SHOP]);
}

#[test]
fn an_erased_recipient_can_use_the_gift_and_is_overwritten_when_it_ends() {
    let mut world = World::with_gift(World::accepted);
    erase(&mut world, "g1", true);
    assert_eq!((world.gift("g1").recipient, world.gift("g1").reservation_fingerprint), (Some(friend()), 0));
    redeem(&mut world, "g1");
    let gift = world.gift("g1");
    let nobody = Party { time_zone: friend().time_zone, language: friend().language, ..Party::default() };
    assert_eq!((gift.sender, gift.recipient, gift.message), (Some(sender()), Some(nobody), String::new()));
}

#[test]
fn the_last_notification_and_the_providers_errors_do_not_keep_an_erased_recipient() {
    let mut world = World::default();
    let send_at = world.paid("g1");
    erase(&mut world, "g1", true);
    world.pass_to(send_at);
    while world.state("g1") != gift::State::Failed {
        let work = world.wait_for(Purpose::Send);
        world.begin("g1", work.round());
        let error = format!("550 {}: mailbox full", friend().email);
        let later = SendLater { gift: "g1".into(), round: work.round(), error, ..SendLater::default() };
        world.done(&work, Some(CommandKind::SendLater(later)));
    }
    world.told();
    world.refund("g1", RefundOutcome::Done);
    let [notice] = world.news().try_into().expect("the sender is notified of the refund");
    assert_eq!((notice.recipient_name, notice.reason, world.gift("g1").trouble), Default::default());
}

#[test]
fn an_erasure_leaves_a_gift_alone_that_has_changed_since_the_search() {
    let mut world = World::with_gift(World::paid);
    let stale = erasure(&world, "g1", true);
    let recipient = Some(Party { phone: "+821055556666".into(), ..friend() });
    world.ask(CommandKind::Edit(Edit { gift_id: "g1".into(), recipient, ..Edit::default() })).expect("edited");
    assert_eq!(ask(&mut world, stale), Ok(false));
    assert!(!world.gift("g1").recipient_erased);
}

#[test]
fn the_erasure_of_a_user_clears_the_fingerprint_from_level_3_on() {
    use commerce_rules::users::{Command, CommandKind as Asked, UserBusiness};
    for (level, fingerprint) in [(LEVEL_0_2, 7), (LEVEL_0_3, 0), (FEATURE_LEVEL, 0)] {
        let mut world = World::at_level(level);
        world.accepted("g1");
        let command = Command { user: sender().id, kind: Some(Asked::EraseFromSentGifts(0)) };
        world.ask(CommandKind::Business(BusinessCommand::wrap::<UserBusiness>(&command))).expect("erased");
        assert_eq!(world.gift("g1").reservation_fingerprint, fingerprint);
        world.level = FEATURE_LEVEL;
        erase(&mut world, "g1", false);
        assert_eq!((world.gift("g1").reservation_fingerprint, world.gift("g1").sender().phone.as_str()), (0, ""));
    }
}

#[test]
fn stored_bytes_are_unchanged() {
    let mut golden = Golden::of(concat!(env!("CARGO_MANIFEST_DIR"), "/tests/golden/privacy"));
    let commands = [
        PrivacyAction::SetRetention(30),
        PrivacyAction::Delete(DeleteGifts {
            keep_days: 30,
            gifts: vec![GiftToDelete { id: "g1".into(), pre_transfer_link_hash: "link".into() }],
        }),
        PrivacyAction::Erase(Erase { as_recipient: true, gifts: vec![GiftVersion { id: "g1".into(), version: 5 }] }),
    ];
    for (name, bytes) in [
        ("commands", commands.map(|kind| own(kind).encode_length_delimited_to_vec()).concat()),
        ("keys", [keys::gift_retention("shop"), keys::archived_payment("shop", "g1")].concat()),
        ("cleanup", BusinessCommand::wrap::<gift::FeatureLevel4MigrationBusiness>(&()).encode_to_vec()),
        ("retention", stored::encode(&30_u32)),
        ("retention-forever", stored::encode(&0_u32)),
        ("recipient-erased", stored::encode(&Gift { recipient_erased: true, ..Gift::default() })),
    ] {
        golden.assert_matches_and_read(name, &bytes);
    }
    golden.assert_all_files_used();
}
