//! The audit log.

use business::BusinessCommand;
use business::audit::sign_out::{SignInId, last_key_change_s};
use business::audit::{self, AuditBusiness, Entry, WriteEntry};
use golden::Golden;
use scheduler::upgrade::LEVEL_0_5;

use crate::world::*;

fn write(world: &mut World, entry: Entry) -> Entry {
    world.command(BusinessCommand::wrap::<AuditBusiness>(&WriteEntry { entry, retention_ms: 1_000 })).answer
}

#[test]
fn an_entry_gets_one_outcome_and_is_deleted_after_its_retention() {
    let mut world = World::default();
    let list = |world: &World| audit::list(&world.store, (0, 0), 10).expect("read");
    let first = write(&mut world, Entry { key_id: "kim".into(), ..Entry::default() });
    for outcome in ["OK", "INTERNAL"] {
        write(&mut world, Entry { key_id: "lee".into(), outcome: outcome.into(), ..first.clone() });
    }
    world.now += 600;
    let second = write(&mut world, Entry::default());
    assert_eq!(list(&world), [Entry { outcome: "OK".into(), ..first }, second.clone()]);
    world.now += 600;
    let third = write(&mut world, Entry::default());
    assert_eq!(list(&world), [second, third]);
}

#[test]
fn a_late_entry_keeps_its_time_and_is_stored_once() {
    let mut world = World::default();
    let first = write(&mut world, Entry::default());
    let late = Entry { time: first.time - 500, method: "PauseTopic".into(), ..Entry::default() };
    let number = write(&mut world, late.clone()).number;
    for outcome in ["", "OK", "OK", ""] {
        write(&mut world, Entry { outcome: outcome.into(), ..late.clone() });
    }
    let other = write(&mut world, Entry { node: 2, ..late.clone() });
    let expected = [Entry { number, outcome: "OK".into(), ..late }, other, first];
    assert_eq!(audit::list(&world.store, (0, 0), 10).expect("read"), expected);
}

/// Writes an entry about a sign-in that expires now.
fn write_about_sign_in(world: &mut World, method: &str, nonce_hash: &str) -> SignInId {
    let id = SignInId { expiry_s: world.now / 1_000, nonce_hash: nonce_hash.into() };
    write(world, Entry { method: method.into(), subject: id.to_audit_subject(), ..Entry::default() });
    id
}

#[test]
fn a_sign_out_revokes_its_sign_in_until_a_day_after_the_expiry() {
    let mut world = World::default();
    let ended = write_about_sign_in(&mut world, "SignOut", "a");
    assert!(!write_about_sign_in(&mut world, "SignIn", "b").is_revoked(&world.store).expect("read"));
    for (delay_ms, is_kept) in [(86_400_000, true), (1_000, false)] {
        world.now += delay_ms;
        write_about_sign_in(&mut world, "SignOut", "c");
        assert_eq!(ended.is_revoked(&world.store).expect("read"), is_kept);
    }
}

#[test]
fn a_sign_out_revokes_nothing_at_level_5() {
    let mut world = World::default();
    world.feature_level = LEVEL_0_5;
    assert!(!write_about_sign_in(&mut world, "SignOut", "a").is_revoked(&world.store).expect("read"));
}

#[test]
fn the_stored_bytes_of_a_sign_out_do_not_change() {
    let mut golden = Golden::of(concat!(env!("CARGO_MANIFEST_DIR"), "/tests/golden/sign-out"));
    let mut world = World::default();
    let id = write_about_sign_in(&mut world, "SignOut", "ab");
    let key = business::keys::revoked_sign_in(id.expiry_s, "ab");
    golden.assert_matches_and_read("subject", id.to_audit_subject().as_bytes());
    golden.assert_matches_and_read("key", &key);
    golden.assert_matches_and_read("row", &world.store.rows()[&key]);
    write(&mut world, Entry { method: "RemoveKey".into(), subject: "id=kim".into(), ..Entry::default() });
    let key = business::keys::last_key_change("kim");
    golden.assert_matches_and_read("change-key", &key);
    golden.assert_matches_and_read("change-row", &world.store.rows()[&key]);
    golden.assert_all_files_used();
}

#[test]
fn the_last_change_of_a_key_never_moves_back_or_into_the_future() {
    let mut world = World::default();
    for (method, time, expected) in [
        ("AddKey", NOON, 0),
        ("ChangeKey", NOON - 5_000, NOON - 5_000),
        ("RemoveKey", NOON - 9_000, NOON - 5_000),
        ("RemoveKey", NOON + 9_000, NOON),
    ] {
        write(
            &mut world,
            Entry { time, method: method.into(), subject: "id=kim role=reader".into(), ..Entry::default() },
        );
        assert_eq!(last_key_change_s(&world.store, "kim").expect("read"), expected / 1_000);
    }
}
