//! Prepared gifts must behave like all others, except that their timers are scheduled later.

use business::{BusinessCommand, Reason};
use bytes::Bytes;
use commerce_rules::gift::prepared::{self, BeginFirstTurn, Command, Prepare, PreparedGift, PreparedGiftBusiness};
use commerce_rules::gift::{
    self, Accept, Cancel, Edit, Erase, Gift, GiftPrivacyBusiness, GiftVersion, PrivacyAction, PrivacyCommand, Redeem,
    SendLater, SendTurn, State,
};
use commerce_rules::notification::{Channel, NotificationKind, NotificationStatus};
use commerce_rules::triggers::Purpose;
use commerce_rules::{CommandKind, keys, recovery};
use golden::Golden;
use prost::Message;
use scheduler::lane::{Class, Position};
use scheduler::store::Read;
use scheduler::time::Timestamp;
use scheduler::upgrade::{FEATURE_LEVEL, LEVEL_0_3, LEVEL_0_5, LEVEL_0_6};

use crate::world::*;

const PRICE_WON: i64 = PRICE as i64;

pub fn kind(command: Command) -> CommandKind {
    CommandKind::Business(BusinessCommand::wrap::<PreparedGiftBusiness>(&command))
}

fn ask(world: &mut World, command: Command) -> prepared::Answer {
    world
        .ask(kind(command))
        .expect("applied")
        .decode_business_answer::<PreparedGiftBusiness>()
        .expect("an answer")
        .answer
}

fn prepare(world: &mut World, id: &str, draw_number: u64) {
    ask(
        world,
        Command {
            gifts_to_prepare: vec![Prepare { gift_id: id.into(), secrets: Some(draw(draw_number)) }],
            ..Command::default()
        },
    );
}

pub fn begin_command(world: &World, id: &str, version: u64) -> BeginFirstTurn {
    let expires_at = world.now + 30 * DAY;
    let remind_at = vec![expires_at - 3 * DAY, expires_at - DAY];
    BeginFirstTurn { gift_id: id.into(), expected_version: version, expires_at, remind_at, ..BeginFirstTurn::default() }
}

pub fn begin(world: &mut World, id: &str) -> Option<SendTurn> {
    let begin = vec![begin_command(world, id, world.gift(id).version)];
    ask(world, Command { turns_to_begin: begin, ..Command::default() })
        .granted_turns
        .first()
        .map(prepared::GrantedTurn::to_send_turn)
}

pub fn settle_all(world: &mut World) {
    let waiting = prepared::list_unsettled(&world.store, 0, 100).expect("read");
    ask(
        world,
        Command { gift_ids_to_settle: waiting.into_iter().map(|(_, one)| one.gift_id).collect(), ..Command::default() },
    );
}

fn is_prepared(world: &World, id: &str) -> bool {
    PreparedGift::exists(&world.store, SHOP, id).expect("read")
}

fn with_events(level: u32) -> World {
    let mut world = World::at_level(level);
    world.topic = "gift-events";
    world
}

/// Returns a partition with the prepared gift `g1`, and its send time.
fn ready() -> (World, u64) {
    ready_at(FEATURE_LEVEL)
}

fn ready_at(level: u32) -> (World, u64) {
    let mut world = with_events(level);
    let send_at = world.paid("g1");
    world.told();
    prepare(&mut world, "g1", 1);
    (world, send_at)
}

/// Returns a partition in which `g1` has its first turn, and the gift's trigger.
fn in_turn() -> (World, Work) {
    in_turn_at(FEATURE_LEVEL)
}

fn in_turn_at(level: u32) -> (World, Work) {
    let (mut world, send_at) = ready_at(level);
    world.pass_to(send_at);
    assert!(begin(&mut world, "g1").is_some());
    let work = world.work(Purpose::Send);
    (world, work)
}

pub fn sent_unsettled() -> World {
    sent_unsettled_at(FEATURE_LEVEL)
}

fn sent_unsettled_at(level: u32) -> World {
    let (mut world, work) = in_turn_at(level);
    world.done(&work, Some(taken("g1", 1, Channel::Kakao.into())));
    world
}

#[test]
fn it_looks_like_an_unprepared_gift_at_every_step() {
    let (mut fast, send_at) = ready();
    let mut usual = with_events(FEATURE_LEVEL);
    usual.paid("g1");
    usual.told();
    usual.pass(0);
    let assert_same = |fast: &World, usual: &World| {
        let shown =
            |world: &World| Gift { version: 0, reminder_or_expiry_trigger_id: String::new(), ..world.gift("g1") };
        assert_eq!((shown(fast), fast.report()), (shown(usual), usual.report()));
        assert_eq!(gift::list(&fast.store, SHOP, "", 9), Ok(vec![fast.gift("g1")]));
        assert_eq!(gift::send_outcome_counts(&fast.store, SHOP), gift::send_outcome_counts(&usual.store, SHOP));
    };
    assert_same(&fast, &usual);
    fast.pass_to(send_at);
    usual.pass_to(send_at);
    assert_eq!(begin(&mut fast, "g1"), Some(usual.begin("g1", 1)));
    assert_same(&fast, &usual);
    for world in [&mut fast, &mut usual] {
        let work = world.work(Purpose::Send);
        world.done(&work, Some(taken("g1", 1, Channel::Sms.into())));
    }
    assert_same(&fast, &usual);
    assert_eq!((fast.news(), fast.money()), (usual.news(), [0, 0, PRICE_WON, 0]));
    assert_eq!((fast.events().len(), fast.notifications("g1").len()), (2, 2));
    assert_eq!(prepared::list_unsettled(&fast.store, 0, 9).expect("read")[0].1.settle_at, send_at + 2 * MINUTE);
    fast.pass(2 * MINUTE);

    let version = fast.gift("g1").version;
    settle_all(&mut fast);
    assert_same(&fast, &usual);
    assert_eq!((fast.gift("g1").version, is_prepared(&fast, "g1")), (version, false));
    let triggers = |world: &World| -> Vec<_> { world.live().into_iter().map(|view| (view.topic, view.due)).collect() };
    assert_eq!((triggers(&fast), fast.news()), (triggers(&usual), usual.news()));
    assert_eq!(prepared::list_unsettled(&fast.store, 0, 9), Ok(vec![]));
}

#[test]
fn an_upgrade_at_any_step_announces_it_once() {
    let steps: [fn(&mut World); 3] = [
        |world| assert!(begin(world, "g1").is_some()),
        |world| _ = world.done(&world.work(Purpose::Send), Some(taken("g1", 1, Channel::Kakao.into()))),
        settle_all,
    ];
    for upgraded_from in 0..=steps.len() {
        let (mut world, send_at) = ready_at(LEVEL_0_5);
        world.pass_to(send_at);
        for (index, step) in steps.iter().enumerate() {
            world.level = if index < upgraded_from { LEVEL_0_5 } else { FEATURE_LEVEL };
            step(&mut world);
            assert!(
                prepared::list_unsettled(&world.store, 0, 9).expect("read").iter().all(|(_, gift)| gift.settle_at == 0)
            );
        }
        assert_eq!((world.told(), world.events().len()), (vec![NotificationKind::Sent], 2), "{upgraded_from}");
        world.wait_for(Purpose::CheckSend);
        assert_eq!(world.now, send_at + 5 * MINUTE);
    }
}

#[test]
fn the_result_of_its_notification_survives_the_settling() {
    for expected in [NotificationStatus::Sent, NotificationStatus::Obsolete, NotificationStatus::Dead] {
        for settles_first in [false, true] {
            let mut world = sent_unsettled();
            if settles_first {
                settle_all(&mut world);
            }
            let work = world.notify();
            match expected {
                NotificationStatus::Dead => world.failed(&work),
                _ => world.done(&work, Some(told(&work, Channel::Push.into(), expected == NotificationStatus::Sent))),
            };
            let shown = world.notifications("g1");
            assert_eq!((shown.len(), shown[1].status(), is_prepared(&world, "g1")), (2, expected, !settles_first));
            settle_all(&mut world);
            assert_eq!(world.notifications("g1"), shown);
        }
    }
}

fn sent_late_by(lateness: u64) -> World {
    let (mut world, work) = in_turn();
    world.pass(lateness);
    world.done(&work, Some(taken("g1", 1, Channel::Kakao.into())));
    world
}

#[test]
fn in_a_long_burst_the_notification_gives_way_and_the_event_does_not() {
    for (lateness, delay) in [(2 * SECOND, SECOND), (HOUR, 20 * SECOND)] {
        let mut world = sent_late_by(lateness);
        assert_eq!(world.events().len(), 2, "reserved and sent");
        world.pass(delay - 1);
        assert_eq!(world.told(), []);
        world.pass(1);
        assert_eq!(world.told(), [NotificationKind::Sent]);
    }
}

#[test]
fn the_notifications_of_a_tenth_of_a_second_are_due_together_from_level_7_on() {
    for (level, lateness, due_after) in [
        (FEATURE_LEVEL, 4_100, 6_100),
        (FEATURE_LEVEL, 4_130, 6_100),
        (FEATURE_LEVEL, 30, 30),
        (LEVEL_0_6, 4_100, 6_150),
    ] {
        let (mut world, send_at) = ready_at(level);
        world.pass_to(send_at + lateness);
        assert!(begin(&mut world, "g1").is_some());
        world.done(&world.work(Purpose::Send), Some(taken("g1", 1, Channel::Kakao.into())));
        if due_after > lateness {
            world.pass_to(send_at + due_after - 1);
            assert_eq!(world.told(), [], "{lateness} at level {level}");
        }
        world.pass_to(send_at + due_after);
        assert_eq!(world.told(), [NotificationKind::Sent], "{lateness} at level {level}");
    }
}

#[test]
fn its_sender_hears_of_the_sending_before_the_acceptance() {
    let mut world = sent_late_by(MINUTE);
    world.ask(CommandKind::Accept(Accept { link_hash: world.link("g1"), request_id: Bytes::new() })).expect("accepted");
    world.pass(20 * SECOND);
    assert_eq!(world.told(), [NotificationKind::Sent]);
    world.pass(2 * SECOND);
    assert_eq!(world.told(), [NotificationKind::Received]);
}

#[test]
fn late_settling_skips_no_reminder() {
    let mut world = sent_unsettled();
    world.pass(28 * DAY);
    settle_all(&mut world);
    assert_eq!(world.gift("g1").next_reminder_index, 0);
}

#[test]
fn without_a_channel_its_sender_gets_the_link_at_once() {
    let (mut world, work) = in_turn();
    world.done(&work, Some(sent("g1", 1, Channel::Unspecified.into())));
    assert_eq!((world.told(), is_prepared(&world, "g1")), (vec![NotificationKind::PassOn], false));
}

#[test]
fn the_first_turn_is_granted_once_when_due_and_for_the_version_that_was_read() {
    let (mut world, send_at) = ready();
    world.pass_to(send_at - 1);
    assert_eq!(begin(&mut world, "g1"), None);
    world.pass_to(send_at);
    let good = begin_command(&world, "g1", world.gift("g1").version);
    let stale = BeginFirstTurn { expected_version: good.expected_version - 1, ..good.clone() };
    let expired = BeginFirstTurn { expires_at: world.now, ..good.clone() };
    let unknown = BeginFirstTurn { gift_id: "g2".into(), ..good.clone() };
    let answer = ask(
        &mut world,
        Command { turns_to_begin: vec![stale, expired, unknown, good.clone(), good], ..Command::default() },
    );
    assert_eq!(
        answer.granted_turns.iter().map(|one| (one.request_index, one.link.clone())).collect::<Vec<_>>(),
        [(3, draw(1).link)]
    );
    assert_eq!(begin(&mut world, "g1"), None);

    let turn = world.begin("g1", 1);
    assert_eq!((turn.resumed, turn.number, turn.begun_at), (true, 2, send_at));
    assert_eq!((world.gift("g1").secrets, world.money()), (Some(draw(1)), [0, PRICE_WON, 0, 0]));
}

#[test]
fn its_link_and_code_work_only_from_its_first_turn() {
    let (mut world, send_at) = ready();
    let (link, code) = (draw(1).link.unwrap().hash, draw(1).code.unwrap().hash);
    assert_eq!(
        (gift::get_by_link_hash(&world.store, SHOP, &link), gift::get_by_code_hash(&world.store, SHOP, &code)),
        (Ok(None), Ok(None))
    );
    let accept = CommandKind::Accept(Accept { link_hash: link.clone(), request_id: Bytes::new() });
    for command in [accept, CommandKind::Redeem(Redeem { code_hash: code, ..Redeem::default() })] {
        assert_eq!(world.ask(command).unwrap_err().reason(), Reason::NotFound);
    }
    world.pass_to(send_at);
    assert!(begin(&mut world, "g1").is_some());
    assert_eq!(gift::get_by_link_hash(&world.store, SHOP, &link), Ok(Some(world.gift("g1"))));
}

#[test]
fn a_recipient_does_not_wait_for_settling() {
    let mut world = sent_unsettled();
    world.ask(CommandKind::Accept(Accept { link_hash: world.link("g1"), request_id: Bytes::new() })).expect("accepted");
    assert_eq!(prepared::list_unsettled(&world.store, 0, 9), Ok(vec![]));
    ask(&mut world, Command { gift_ids_to_settle: vec!["g1".into()], ..Command::default() });
    assert_eq!(
        (world.state("g1"), world.told()),
        (State::Accepted, vec![NotificationKind::Sent, NotificationKind::Received])
    );
    assert_eq!(world.events().len(), 3, "reserved, sent and accepted");
}

#[test]
fn a_change_before_the_send_time_ends_the_preparation() {
    let cancel = CommandKind::Cancel(Cancel { gift_id: "g1".into(), ..Cancel::default() });
    let edit = CommandKind::Edit(Edit { gift_id: "g1".into(), message: Some("changed".into()), ..Edit::default() });
    for command in [cancel, edit] {
        let (mut world, send_at) = ready();
        world.ask(command).expect("applied");
        world.pass_to(send_at);
        assert_eq!((is_prepared(&world, "g1"), begin(&mut world, "g1")), (false, None));
        assert_eq!(world.store.get(&keys::gift_link_index(SHOP, &draw(1).link.unwrap().hash)), Ok(None));
    }
}

#[test]
fn the_first_of_a_cancellation_and_a_turn_wins() {
    let cancel = || CommandKind::Cancel(Cancel { gift_id: "g1".into(), ..Cancel::default() });
    let (mut world, send_at) = ready();
    world.pass_to(send_at);

    let mut begun = world.fork();
    assert!(begin(&mut begun, "g1").is_some());
    assert_eq!(begun.ask(cancel()).expect_err("being sent").reason(), Reason::WrongState);

    world.ask(cancel()).expect("cancelled");
    assert_eq!((world.state("g1"), begin(&mut world, "g1")), (State::Cancelled, None));
}

#[test]
fn a_dead_letter_refunds_it_only_if_it_had_no_turn() {
    let (mut world, _) = ready();
    world.all_die(Purpose::Send);
    assert_eq!((world.state("g1"), world.gift("g1").secrets), (State::Failed, None));
    let (mut world, _) = in_turn();
    world.all_die(Purpose::Send);
    assert_eq!((world.state("g1"), world.money()), (State::SendUnknown, [0, PRICE_WON, 0, 0]));
}

#[test]
fn a_failed_first_turn_continues_with_the_same_link() {
    let (mut world, work) = in_turn();
    world.done(
        &work,
        Some(CommandKind::SendLater(SendLater { gift: "g1".into(), round: 1, turn: 1, ..SendLater::default() })),
    );
    let work = world.wait_for(Purpose::Send);
    assert!(!world.begin("g1", work.round()).resumed);
    assert_eq!((work.round(), world.gift("g1").secrets), (2, Some(draw(1))));
}

#[test]
fn a_report_without_a_turn_does_not_count() {
    let (mut world, send_at) = ready();
    world.pass_to(send_at);
    assert_eq!(world.ask(sent("g1", 1, Channel::Kakao.into())).expect_err("rejected").field, "round");
    assert_eq!((world.state("g1"), world.money()), (State::Reserved, [PRICE_WON, 0, 0, 0]));
}

#[test]
fn an_erasure_finds_the_version_that_queries_show() {
    let mut world = sent_unsettled();
    let gifts = vec![GiftVersion { id: "g1".into(), version: world.gift("g1").version }];
    let erase = PrivacyCommand { kind: Some(PrivacyAction::Erase(Erase { as_recipient: false, gifts })) };
    assert!(
        world
            .ask(CommandKind::Business(BusinessCommand::wrap::<GiftPrivacyBusiness>(&erase)))
            .unwrap()
            .decode_business_answer::<GiftPrivacyBusiness>()
            .unwrap()
            .answer
    );
    assert_eq!((world.state("g1"), world.gift("g1").message.as_str()), (State::Sent, ""));
}

#[test]
fn a_restore_doubts_it_until_it_is_reported_as_sent() {
    let may_still_be_captured =
        |world: &World| recovery::due_unsent_gifts(&world.store, Timestamp::MAX).expect("read").len();
    assert_eq!(
        [
            may_still_be_captured(&ready().0),
            may_still_be_captured(&in_turn().0),
            may_still_be_captured(&sent_unsettled())
        ],
        [1, 1, 0]
    );
    let (mut world, _) = ready();
    let mark = recovery::Command { gift_id: "g1".into(), restored_at: world.now, ..Default::default() };
    world.ask(CommandKind::Business(BusinessCommand::wrap::<recovery::BackupRestoreBusiness>(&mark))).expect("marked");
    prepare(&mut world, "g1", 1);
    assert!(!is_prepared(&world, "g1"));
}

#[test]
fn a_code_of_another_gift_is_not_taken() {
    let (mut world, _) = ready();
    world.paid("g2");
    prepare(&mut world, "g2", 1);
    assert!(!is_prepared(&world, "g2"));
}

#[test]
fn the_leader_finds_the_unprepared_gifts_of_busy_minutes_in_the_last_hour() {
    let (mut world, send_at) = ready();
    world.paid("g2");
    world.paid("g3");
    let lane = world.machine.topics().iter().find(|topic| topic.name == "gift.send").unwrap().lane(Class::High);
    let at = Timestamp::from_millis;
    let busy = |now, least| prepared::upcoming_burst_minutes(&world.store, lane, at(now), least).expect("read");
    assert_eq!([busy(send_at - 59 * MINUTE, 3), busy(send_at - 1, 3)], [[at(send_at)]; 2]);
    assert_eq!([busy(send_at - HOUR, 3), busy(send_at, 3), busy(send_at - 1, 4)], [[]; 3]);
    let (mut from, mut pages) = (Position { due: at(send_at), ..Position::MIN }, Vec::new());
    while let (gifts, Some(last)) =
        prepared::gifts_to_prepare(&world.store, SHOP, (lane, from), at(world.now), 2).unwrap()
    {
        pages.push(gifts.into_iter().map(|gift| gift.id).collect::<Vec<_>>());
        from = last.next_possible();
    }
    assert_eq!(pages, [["g2"], ["g3"]]);
}

/// Fails if settling forgets a channel that was passed over: an executor that has it would send the gift again.
#[test]
fn a_first_turn_passes_over_channels_without_a_provider_from_level_4_on() {
    for (level, channel) in [(LEVEL_0_3, Channel::Kakao), (FEATURE_LEVEL, Channel::Sms)] {
        let mut world = World::at_level(level);
        let send_at = world.paid("g1");
        prepare(&mut world, "g1", 1);
        world.pass_to(send_at);
        let (passed_over, version) = (vec![Channel::Kakao.into()], world.gift("g1").version);
        let begin = vec![BeginFirstTurn {
            skipped_channels: passed_over,
            channel: Channel::Sms.into(),
            ..begin_command(&world, "g1", version)
        }];
        let granted = ask(&mut world, Command { turns_to_begin: begin, ..Command::default() }).granted_turns;
        assert_eq!(granted[0].to_send_turn().channel(), channel);
        let next = world.begin("g1", 1);
        assert_eq!((next.channel(), next.resumed), (channel, true));
    }
}

#[test]
fn stored_bytes_are_unchanged() {
    let world = sent_unsettled_at(LEVEL_0_5);
    let command = Command {
        gifts_to_prepare: vec![Prepare { gift_id: "g1".into(), secrets: Some(draw(1)) }],
        turns_to_begin: vec![begin_command(&world, "g2", 7)],
        gift_ids_to_settle: vec!["g3".into()],
    };
    let rows = |world: &World, tag| -> Vec<u8> {
        let rows = world.store.rows().iter().filter(|(key, _)| key[0] == tag);
        rows.flat_map(|(key, value)| [&key[..], &value[..]].concat()).collect()
    };
    let mut golden = Golden::of(concat!(env!("CARGO_MANIFEST_DIR"), "/tests/golden/prepared"));
    golden.assert_matches_and_read("command", &BusinessCommand::wrap::<PreparedGiftBusiness>(&command).encode_to_vec());
    golden.assert_matches_and_read("prepared", &rows(&world, keys::PREPARED_GIFT));
    golden.assert_matches_and_read("unsettled", &rows(&world, keys::UNSETTLED_GIFT));
    golden.assert_matches_and_read("with-copy", &rows(&ready().0, keys::PREPARED_GIFT));
    golden.assert_matches_and_read("announced", &rows(&sent_unsettled(), keys::PREPARED_GIFT));
    golden.assert_matches_and_read("unsettled-with-time", &rows(&sent_unsettled(), keys::UNSETTLED_GIFT));
    golden.assert_matches_and_read("postponed", &rows(&sent_late_by(MINUTE), keys::UNSETTLED_GIFT));
    golden.assert_all_files_used();
}
