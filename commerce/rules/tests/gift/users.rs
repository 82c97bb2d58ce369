//! Sessions, erasure, and the golden bytes of users and of the audit log.

use business::{BusinessCommand, Refusal, audit, stored};
use bytes::Bytes;
use commerce_rules::gift::{Gift, Redeem};
use commerce_rules::keys;
use commerce_rules::users::{
    self, Answer, Block, Command, CommandKind, LogIn, PasswordHash, PendingErasure, Session, SignUp, User, UserBusiness,
};
use golden::Golden;
use prost::Message;
use scheduler::time::Timestamp;

use crate::world::*;

fn ask(world: &mut World, kind: CommandKind) -> Result<Answer, Refusal> {
    let command = BusinessCommand::wrap::<UserBusiness>(&Command { user: sender().id, kind: Some(kind) });
    Ok(world
        .ask(commerce_rules::CommandKind::Business(command))?
        .decode_business_answer::<UserBusiness>()
        .expect("an answer")
        .answer)
}

fn session(number: u8) -> Session {
    Session { token_hash: vec![number].into(), cluster_epoch: 1, expires_at: 2 }
}

fn password(salt: &'static str) -> PasswordHash {
    PasswordHash { salt: salt.into(), hash: "hash".into(), memory_kib: 3, passes: 4 }
}

fn sign_up() -> CommandKind {
    CommandKind::SignUp(SignUp { login_hash: "login".into(), password: Some(password("old")), session: session(0) })
}

fn log_in(number: u8) -> CommandKind {
    CommandKind::LogIn(LogIn { session: session(number), verified_password_hash: Some(password("old")) })
}

#[test]
fn sessions_end_by_number_by_age_and_with_the_epoch() {
    let mut world = World::default();
    let mut user = ask(&mut world, sign_up()).expect("signed up").user;
    for number in 1..=32 {
        user = ask(&mut world, log_in(number)).expect("logged in").user;
    }
    let open = |epoch, days: u64| -> Vec<u8> {
        user.valid_sessions(epoch, Timestamp::from_millis(world.now + days * DAY))
            .map(|session| session.token_hash[0])
            .collect()
    };
    assert_eq!(open(1, 29), (1..=32).collect::<Vec<_>>());
    assert!(open(1, 30).is_empty() && open(2, 0).is_empty());
}

#[test]
fn a_password_that_changes_while_it_is_compared_opens_no_session() {
    let mut world = World::default();
    ask(&mut world, sign_up()).expect("signed up");
    ask(&mut world, CommandKind::SetPassword(password("new"))).expect("set");
    assert_eq!(ask(&mut world, log_in(1)).expect_err("refused").reason_name, "UNAUTHENTICATED");
}

#[test]
fn an_erasure_makes_two_passes() {
    let mut world = World::default();
    let due = |world: &World| users::oldest_due_erasure(&world.store, Timestamp::from_millis(world.now)).expect("read");
    ask(&mut world, sign_up()).expect("signed up");
    ask(&mut world, CommandKind::Erase(())).expect("erased");
    for _ in 0..2 {
        let erasure = due(&world).expect("a pass");
        ask(&mut world, CommandKind::FinishErasurePass(erasure.due)).expect("ended");
        assert_eq!(due(&world), None);
        world.pass(DAY);
    }
    assert_eq!(due(&world), None);
}

#[test]
fn gifts_of_an_erased_user_stay_usable_and_are_overwritten_when_they_end() {
    let mut world = World::default();
    world.accepted("held");
    world.paid("waiting");
    let next = ask(&mut world, CommandKind::EraseFromSentGifts(0)).expect("erased").erase_gifts_cursor;
    assert_eq!(ask(&mut world, CommandKind::EraseFromSentGifts(next)).expect("erased").erase_gifts_cursor, 0);
    let known = |gift: Gift| {
        [
            gift.sender().name == sender().name,
            !gift.sender().notification_channels().is_empty(),
            !gift.recipient().notification_channels().is_empty(),
        ]
    };
    assert_eq!((known(world.gift("held")), known(world.gift("waiting"))), ([false, false, true], [true; 3]));
    let redeem =
        Redeem { code_hash: world.code("held"), request_id: request(9), shop: "s".into(), ..Redeem::default() };
    world.ask(commerce_rules::CommandKind::Redeem(redeem)).expect("used");
    world
        .ask(commerce_rules::CommandKind::Cancel(commerce_rules::gift::Cancel {
            gift_id: "waiting".into(),
            ..Default::default()
        }))
        .expect("cancelled");
    world.refund("waiting", commerce_rules::payment::RefundOutcome::Done);
    for id in ["held", "waiting"] {
        assert_eq!(known(world.gift(id)), [false; 3], "{id}");
        assert!(
            world
                .notifications(id)
                .iter()
                .all(|news| news.to.is_empty() && news.addresses.iter().all(|way| way.address.is_empty())),
            "{id}"
        );
    }
}

#[test]
fn stored_bytes_are_unchanged() {
    let mut golden = Golden::of(concat!(env!("CARGO_MANIFEST_DIR"), "/tests/golden/users"));
    let commands = [
        sign_up(),
        log_in(1),
        CommandKind::LogOut(Bytes::from("hash")),
        CommandKind::SetPassword(password("new")),
        CommandKind::Block(Block { blocked: true, reason: "fraud".into() }),
        CommandKind::Erase(()),
        CommandKind::EraseFromSentGifts(5),
        CommandKind::FinishErasurePass(6),
    ];
    let commands = commands.map(|kind| {
        BusinessCommand::wrap::<UserBusiness>(&Command { user: "u_1".into(), kind: Some(kind) })
            .encode_length_delimited_to_vec()
    });
    let user = User {
        id: "u_1".into(),
        login_hash: "login".into(),
        password: Some(password("old")),
        created_at: 7,
        blocked: true,
        blocked_reason: "fraud".into(),
        sessions: vec![session(1)],
    };
    let [key_id, address, method, subject, reason, operator, outcome] =
        ["a", "b", "c", "d", "e", "f", "g"].map(String::from);
    let entry =
        audit::Entry { time: 1, number: 2, node: 3, key_id, address, method, subject, reason, operator, outcome };
    for (name, bytes) in [
        ("commands", commands.concat()),
        (
            "keys",
            [
                keys::user("shop", "u_1"),
                keys::user_of_login("shop", b"login"),
                keys::pending_erasure(1, "u_1"),
                business::keys::audit(1, 2),
            ]
            .concat(),
        ),
        ("user", stored::encode(&user)),
        ("answer", Answer { user, erase_gifts_cursor: 8 }.encode_to_vec()),
        (
            "erasure",
            stored::encode(&PendingErasure {
                namespace: "shop".into(),
                user: "u_1".into(),
                due: 9,
                is_last_pass: true,
            }),
        ),
        ("gift-erased", stored::encode(&Gift { sender_erased: true, ..Gift::default() })),
        ("gift-transferred-by", stored::encode(&Gift { transferred_by: "민지".into(), ..Gift::default() })),
        ("audit-entry", stored::encode(&entry)),
        (
            "audit-command",
            BusinessCommand::wrap::<audit::AuditBusiness>(&audit::WriteEntry { entry, retention_ms: 4 })
                .encode_to_vec(),
        ),
    ] {
        golden.assert_matches_and_read(name, &bytes);
    }
    golden.assert_all_files_used();
}
