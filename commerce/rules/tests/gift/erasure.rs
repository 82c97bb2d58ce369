//! An erased person is in no row, the scheduler's included. These tests search the raw bytes.

use business::BusinessCommand;
use commerce_rules::CommandKind;
use commerce_rules::gift::{
    self, Accept, BeginSend, Cancel, Edit, FeatureLevel4MigrationBusiness, GiftPrivacyBusiness, GiftSupportBusiness,
    Party, PersonIdentifier, PrivacyAction, PrivacyCommand, Redeem, Reserve, SendAttempt, State, SupportAction,
    SupportCommand, Transfer,
};
use commerce_rules::notification::{Channel, NOTIFICATIONS_PER_GIFT_MAX, NotificationKind, NotificationStatus};
use commerce_rules::payment::{Outcome, RefundOutcome, ResolveRefund, SettleRefund};
use commerce_rules::triggers::Purpose;
use scheduler::command::run_codec::{self, Success};
use scheduler::command::{CommandKind as Asked, CompleteRun, Fail};
use scheduler::lane::{Class, Generation, LaneId, Position};
use scheduler::time::Timestamp;
use scheduler::upgrade::{FEATURE_LEVEL, LEVEL_0_3, LEVEL_0_7};

use crate::world::*;

const MESSAGE: &str = "생일 축하해";

fn person(name: &str, number: u8) -> Party {
    Party {
        name: format!("{name}님"),
        phone: format!("+8210555500{number:02}"),
        email: format!("{name}@{name}.example"),
        push_token: format!("push-{name}"),
        ..friend()
    }
}

fn ann() -> Party {
    Party { id: "u1".into(), ..person("ann", 11) }
}

fn bob() -> Party {
    person("bob", 22)
}

fn eve() -> Party {
    person("eve", 33)
}

fn is_stored(world: &World, text: &str) -> bool {
    let has_text = |bytes: &[u8]| bytes.windows(text.len()).any(|window| window == text.as_bytes());
    world.store.rows().iter().any(|(key, value)| has_text(key) || has_text(value))
}

/// Returns the names and addresses of a person that some row has, whole or masked.
fn traces(world: &World, person: &Party) -> Vec<String> {
    let Party { name, phone, email, push_token, .. } = person.clone();
    let masks = [format!("{}***", &name[..1]), format!("***{}", &phone[phone.len() - 2..])];
    [name, phone, email, push_token].into_iter().chain(masks).filter(|text| is_stored(world, text)).collect()
}

#[track_caller]
fn assert_gone(world: &World, person: &Party) {
    assert_eq!(traces(world, person), [""; 0]);
}

/// Erases a person as a leader does, and returns the gifts that it found.
fn erase(world: &mut World, person: &PersonIdentifier) -> Vec<String> {
    let (gifts, next) = person.find_page_of_gifts(&world.store, SHOP, "").expect("read");
    assert_eq!(next, None);
    for recipient in [true, false] {
        let erase = person.erase_command(&world.store, SHOP, &gifts, recipient).expect("read");
        let command =
            BusinessCommand::wrap::<GiftPrivacyBusiness>(&PrivacyCommand { kind: Some(PrivacyAction::Erase(erase)) });
        assert!(
            world
                .ask(CommandKind::Business(command))
                .expect("applied")
                .decode_business_answer::<GiftPrivacyBusiness>()
                .expect("an answer")
                .answer
        );
    }
    gifts.into_iter().map(|gift| gift.id).collect()
}

fn pay(world: &mut World, id: &str, sender: Party, recipient: Party) {
    let command = Reserve { sender: Some(sender), recipient: Some(recipient), ..world.reserve(id) };
    world.ask(CommandKind::Reserve(command)).expect("reserved");
    world.provider(Purpose::ConfirmPayment, Outcome::Captured, PRICE);
}

/// Sends g1, after KakaoTalk has rejected it with an error that quotes the number.
fn send(world: &mut World) {
    let work = world.wait_for(Purpose::Send);
    world.begin("g1", 1);
    let error = format!("no account for {}", world.gift("g1").recipient().phone);
    let rejected = vec![SendAttempt { channel: Channel::Kakao.into(), error, ..SendAttempt::default() }];
    let command = BeginSend { rejected, ..world.begin_send("g1", 1) };
    let turn = world.ask(CommandKind::BeginSend(command)).expect("a turn").turn.expect("a turn");
    world.done(&work, Some(sent("g1", 1, turn.channel)));
}

fn resend(world: &mut World) -> Work {
    let command = SupportCommand { gift_id: "g1".into(), kind: Some(SupportAction::Resend(())), ..Default::default() };
    world.ask(CommandKind::Business(BusinessCommand::wrap::<GiftSupportBusiness>(&command))).expect("resent");
    let newest = world.all_fired().into_iter().filter(|work| work.purpose() == Purpose::Notify);
    newest.max_by_key(|work| work.generation).expect("a notification")
}

/// Makes a notification a dead letter whose error quotes its addressee.
fn bounce(world: &mut World, work: &Work) {
    let error = format!("550 {}", work.notice().to.expect("an addressee").email);
    world.entry(vec![Asked::Fail(Fail { delivery: work.report(), error })]);
}

/// Returns a world in which ann has sent g1 to bob. Each has a dead letter and a notification that still waits.
fn busy(level: u32) -> World {
    let mut world = World::at_level(level);
    pay(&mut world, "g1", ann(), bob());
    let reserved = world.notify();
    bounce(&mut world, &reserved);
    send(&mut world);
    let resent = resend(&mut world);
    bounce(&mut world, &resent);
    resend(&mut world);
    assert_eq!((traces(&world, &ann()).len(), traces(&world, &bob()).len()), (6, 6));
    world
}

fn transfer(world: &mut World) {
    let (link, draw) = (world.link("g1"), Some(world.draw()));
    world
        .ask(CommandKind::Transfer(Transfer { link_hash: link, to: Some(eve()), secrets: draw, ..Transfer::default() }))
        .expect("transferred");
}

fn redeem(world: &mut World) {
    world.ask(CommandKind::Accept(Accept { link_hash: world.link("g1"), ..Accept::default() })).expect("accepted");
    world.ask(CommandKind::Redeem(Redeem { code_hash: world.code("g1"), ..Redeem::default() })).expect("used");
}

#[test]
fn a_sender_who_was_erased_before_the_gift_was_sent_goes_when_it_is_sent() {
    let mut world = World::default();
    pay(&mut world, "g1", ann(), bob());
    erase(&mut world, &PersonIdentifier::Id(ann().id));
    assert_eq!(world.gift("g1").sender, Some(ann()));
    send(&mut world);
    assert_gone(&world, &ann());
    assert!(!is_stored(&world, MESSAGE) && world.gift("g1").recipient == Some(bob()));
    redeem(&mut world);
    assert_gone(&world, &bob());
}

#[test]
fn an_erased_sender_leaves_the_notifications_and_the_recipient_still_gets_the_link() {
    let mut world = busy(FEATURE_LEVEL);
    erase(&mut world, &PersonIdentifier::Email(ann().email));
    assert_gone(&world, &ann());
    let to_bob = world.news().into_iter().find(|notice| notice.to.is_some()).expect("the link");
    assert_eq!((to_bob.to, to_bob.sender_name.as_str()), (Some(bob()), "탈퇴한 회원"));
    let fates: Vec<_> = world.notifications("g1").iter().take(3).map(|one| one.status()).collect();
    assert_eq!(fates, [NotificationStatus::Obsolete, NotificationStatus::Obsolete, NotificationStatus::Dead]);
}

#[test]
fn an_erased_recipient_goes_as_soon_as_the_gift_cannot_be_used() {
    let mut world = busy(FEATURE_LEVEL);
    erase(&mut world, &PersonIdentifier::Phone(bob().phone));
    assert_eq!(world.gift("g1").recipient, Some(bob()));
    world.pass_to(world.gift("g1").expires_at);
    world.ask(CommandKind::Expire(gift::Expire { gift_id: "g1".into() })).expect("expired");
    assert_eq!(world.state("g1"), State::Expired);
    assert_gone(&world, &bob());
    assert!(!is_stored(&world, MESSAGE));
    assert!(world.news().iter().any(|notice| notice.news() == NotificationKind::Sent && notice.to == Some(ann())));
}

#[test]
fn a_replaced_recipient_is_gone_without_an_erasure() {
    let mut world = busy(FEATURE_LEVEL);
    transfer(&mut world);
    assert_eq!(traces(&world, &bob()), [bob().name], "the new holder sees who has transferred the gift");
    assert_eq!((traces(&world, &ann()).len(), traces(&world, &eve()).len()), (6, 6));
    redeem(&mut world);
    assert_gone(&world, &bob());

    let mut world = World::default();
    pay(&mut world, "g1", ann(), bob());
    world
        .ask(CommandKind::Edit(Edit { gift_id: "g1".into(), recipient: Some(eve()), ..Edit::default() }))
        .expect("edited");
    assert_gone(&world, &bob());
    assert_eq!(world.told(), [NotificationKind::Reserved]);
}

/// Returns the names from which the waiting notifications to eve say that the gift comes.
fn givers_in_notices_to_eve(world: &mut World) -> Vec<String> {
    world.news().into_iter().filter(|notice| notice.to == Some(eve())).map(|notice| notice.sender_name).collect()
}

#[test]
fn a_new_holder_gets_the_name_of_the_former_one_and_nothing_of_the_sender() {
    let mut world = busy(FEATURE_LEVEL);
    transfer(&mut world);
    let gift = world.gift("g1");
    assert_eq!((gift.giver_name(), gift.message_for_holder()), ("bob님", ""));
    assert!(gift.message.contains(MESSAGE), "the sender still reads it");
    assert_eq!(givers_in_notices_to_eve(&mut world), ["bob님"]);
    erase(&mut world, &PersonIdentifier::Id(ann().id));
    assert_eq!(givers_in_notices_to_eve(&mut world), ["bob님"]);
}

#[test]
fn a_transfer_of_level_7_names_no_giver() {
    let mut world = busy(LEVEL_0_7);
    transfer(&mut world);
    assert_gone(&world, &bob());
    assert_eq!(givers_in_notices_to_eve(&mut world), ["ann님"], "level 7 keeps its rules");
    world.told();
    world.level = FEATURE_LEVEL;
    let gift = world.gift("g1");
    assert_eq!((gift.giver_name(), gift.message_for_holder()), ("", ""));
    assert_eq!(resend(&mut world).notice().sender_name, "");
}

#[test]
fn an_erased_holder_transfers_a_gift_without_a_name() {
    let mut world = busy(FEATURE_LEVEL);
    erase(&mut world, &PersonIdentifier::Phone(bob().phone));
    transfer(&mut world);
    assert_gone(&world, &bob());
    assert_eq!(givers_in_notices_to_eve(&mut world), [""]);
}

#[test]
fn an_erased_sender_is_still_asked_to_forward_the_link() {
    for is_delivered in [true, false] {
        let mut world = World::default();
        pay(&mut world, "g1", ann(), Party::default());
        erase(&mut world, &PersonIdentifier::Phone(ann().phone));
        send(&mut world);
        let work = world.notify();
        assert_eq!((work.notice().news(), work.notice().to), (NotificationKind::PassOn, Some(ann())));
        if is_delivered {
            world.done(&work, Some(told(&work, Channel::Email.into(), true)));
        } else {
            bounce(&mut world, &work);
        }
        assert_gone(&world, &ann());
        assert_eq!(world.gift("g1").needs_review, !is_delivered);
    }
}

#[test]
fn an_address_is_erased_from_exactly_the_gifts_that_a_search_finds() {
    for person in [PersonIdentifier::Phone(bob().phone), PersonIdentifier::Email(bob().email)] {
        let mut world = World::default();
        let as_sender = || Party { id: "u2".into(), ..bob() };
        for (id, sender, recipient) in
            [("both", as_sender(), bob()), ("from", as_sender(), eve()), ("none", ann(), eve()), ("to", ann(), bob())]
        {
            pay(&mut world, id, sender, recipient);
            world.ask(CommandKind::Cancel(Cancel { gift_id: id.into(), ..Cancel::default() })).expect("cancelled");
            world.refund(id, RefundOutcome::Done);
        }
        let search = |world: &World| -> Vec<String> {
            let examined = gift::list_by_phone(&world.store, SHOP, &bob().phone, "", 9).expect("read");
            examined.into_iter().filter_map(|(id, gift)| gift.and(Some(id))).collect()
        };
        let other = world.gift("none");
        assert_eq!(search(&world), ["both", "from", "to"]);
        assert_eq!(erase(&mut world, &person), ["both", "from", "to"]);
        assert_gone(&world, &bob());
        assert_eq!((search(&world), world.gift("none")), (Vec::new(), other));
    }
}

#[test]
fn a_number_is_found_in_a_kakao_address_and_an_id_in_a_recipient() {
    let by_kakao = Party { kakao: "010-5555-0022".into(), phone: String::new(), ..bob() };
    let by_id = Party { id: "u2".into(), name: bob().name, ..Party::default() };
    for level in [LEVEL_0_3, FEATURE_LEVEL] {
        for (recipient, person) in [
            (by_kakao.clone(), PersonIdentifier::Phone(bob().phone)),
            (bob(), PersonIdentifier::Kakao("ryan".into(), Some(by_kakao.kakao.clone()))),
            (by_id.clone(), PersonIdentifier::Id("u2".into())),
            (by_id.clone(), PersonIdentifier::RecipientId("u2".into())),
        ] {
            let mut world = World::at_level(level);
            pay(&mut world, "g1", ann(), recipient);
            world
                .ask(CommandKind::Business(BusinessCommand::wrap::<gift::IndexBackfillBusiness>(&())))
                .expect("indexed");
            world.level = FEATURE_LEVEL;
            if level == LEVEL_0_3 {
                world
                    .ask(CommandKind::Business(BusinessCommand::wrap::<FeatureLevel4MigrationBusiness>(&())))
                    .expect("applied");
            }
            assert_eq!(erase(&mut world, &person), ["g1"]);
            world.ask(CommandKind::Cancel(Cancel { gift_id: "g1".into(), ..Cancel::default() })).expect("cancelled");
            assert_gone(&world, &bob());
            assert!(!is_stored(&world, &by_kakao.kakao) && world.gift("g1").sender == Some(ann()));
        }
    }
}

#[test]
fn the_pages_of_an_id_have_every_gift_once() {
    let mut world = World::default();
    let other = || Party { id: "u2".into(), ..bob() };
    let people = |number: usize| [(ann(), other()), (other(), ann()), (ann(), ann())][number % 3].clone();
    let reservation = |number: usize| {
        let (sender, recipient) = people(number);
        let id = format!("g{number}");
        business(CommandKind::Reserve(Reserve {
            sender: Some(sender),
            recipient: Some(recipient),
            ..reserve(&id, START + DAY)
        }))
    };
    world.entry((0..240).map(reservation).collect());
    let (mut ids, mut next) = (Vec::new(), Some(String::new()));
    while let Some(after) = next {
        let (gifts, rest) =
            PersonIdentifier::Id(ann().id).find_page_of_gifts(&world.store, SHOP, &after).expect("read");
        assert!(gifts.len() <= gift::ERASE_GIFTS_MAX);
        ids.extend(gifts.into_iter().map(|gift| gift.id));
        next = rest;
    }
    let count = ids.len();
    ids.sort();
    ids.dedup();
    assert_eq!((count, ids.len()), (240, 240));
}

#[test]
fn the_erasure_of_a_recipient_does_not_pass_to_another_person() {
    let same_phone = Party { phone: bob().phone, ..eve() };
    for (to, is_kept) in [(eve(), true), (same_phone, false)] {
        let mut world = World::default();
        pay(&mut world, "g1", ann(), bob());
        erase(&mut world, &PersonIdentifier::Phone(bob().phone));
        let edit = Edit { gift_id: "g1".into(), recipient: Some(to.clone()), ..Edit::default() };
        world.ask(CommandKind::Edit(edit)).expect("edited");
        send(&mut world);
        assert!(is_stored(&world, MESSAGE));
        redeem(&mut world);
        assert_gone(&world, &bob());
        assert_eq!((world.gift("g1").recipient == Some(to), is_stored(&world, MESSAGE)), (is_kept, false));
    }
}

#[test]
fn the_error_and_the_note_of_a_manual_refund_go_with_the_sender() {
    let mut world = World::default();
    pay(&mut world, "g1", ann(), bob());
    world.ask(CommandKind::Cancel(Cancel { gift_id: "g1".into(), ..Cancel::default() })).expect("cancelled");
    let (payment, error) = ("g1".to_owned(), format!("the card of {} is closed", ann().name));
    let refused = SettleRefund { payment, outcome: RefundOutcome::Refused.into(), error, ..SettleRefund::default() };
    let work = world.wait_for(Purpose::Refund);
    world.done(&work, Some(CommandKind::SettleRefund(refused)));
    erase(&mut world, &PersonIdentifier::Id(ann().id));
    assert_eq!(world.gift("g1").sender, Some(ann()), "the operator must reach the sender");
    let note = format!("paid to the account of {}", ann().name);
    world.ask(CommandKind::ResolveRefund(ResolveRefund { note, ..resolve_refund("g1") })).expect("resolved");
    assert_gone(&world, &ann());
    assert!(world.gift("g1").events.iter().any(|event| event.description == "lee gave the money back"));
}

#[test]
fn a_notification_that_was_completed_in_a_run_loses_its_payload() {
    let mut world = World::default();
    pay(&mut world, "g1", ann(), bob());
    let work = world.notify();
    world.entry(vec![Asked::CompleteRun(run_of(&world, &work))]);
    assert_eq!(world.news(), []);
    world
        .ask(CommandKind::Edit(Edit { gift_id: "g1".into(), recipient: Some(eve()), ..Edit::default() }))
        .expect("edited");
    assert_gone(&world, &bob());
    erase(&mut world, &PersonIdentifier::Id(ann().id));
    send(&mut world);
    assert_gone(&world, &ann());
}

/// Returns the command that completes a notification that has just fired, as a leader does without a result.
fn run_of(world: &World, work: &Work) -> CompleteRun {
    let topics = scheduler::read::topics(&world.store).expect("read");
    let topic = topics.into_iter().find(|topic| topic.name == work.topic).expect("a topic");
    let position =
        Position { due: Timestamp::from_millis(world.now), generation: Generation::from_number(work.generation) };
    let success = Success { position, executor: "e-1".into(), token_counter: 1, delivered_at: None };
    run_codec::encode(LaneId::new(topic.id, Class::Low), 1, 1, [success].iter())
}

#[test]
fn a_dead_letter_does_not_outlive_its_place_in_the_list_of_notifications() {
    let mut world = World::default();
    pay(&mut world, "g1", ann(), bob());
    let reserved = world.notify();
    bounce(&mut world, &reserved);
    send(&mut world);
    for _ in 0..NOTIFICATIONS_PER_GIFT_MAX {
        world.pass(9 * HOUR);
        resend(&mut world);
        world.told();
    }
    erase(&mut world, &PersonIdentifier::Id(ann().id));
    assert_gone(&world, &ann());
}

#[test]
fn the_cleanup_completes_the_erasures_of_level_3() {
    type Story = fn(&mut World);
    let stories: [(Story, Party); 3] = [
        (|world| _ = erase(world, &PersonIdentifier::Id(ann().id)), ann()),
        (transfer, bob()),
        (
            |world| {
                redeem(world);
                erase(world, &PersonIdentifier::Phone(bob().phone));
            },
            bob(),
        ),
    ];
    for (story, person) in stories {
        let mut world = busy(LEVEL_0_3);
        story(&mut world);
        assert!(traces(&world, &person).contains(&person.phone), "level 3 keeps its rules");
        world.level = FEATURE_LEVEL;
        assert_eq!(gift::is_level_4_cleanup_complete(&world.store), Ok(false));
        world
            .ask(CommandKind::Business(BusinessCommand::wrap::<FeatureLevel4MigrationBusiness>(&())))
            .expect("applied");
        assert_gone(&world, &person);
        assert_eq!(gift::is_level_4_cleanup_complete(&world.store), Ok(true));
    }
}
