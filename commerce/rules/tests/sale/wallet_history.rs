//! The history of a wallet, and an operator's debits.

use business::BusinessCommand;
use commerce_rules::wallet::{self, Command, Cursor, MovementKind, WalletBusiness};
use commerce_rules::{CommandKind as Asked, ledger};
use prost::Message;
use scheduler::command::{Business, CommandKind as Proposed};
use scheduler::time::Timestamp;
use scheduler::upgrade::{FEATURE_LEVEL, LEVEL_0_2};

use crate::world::*;

fn moving(kind: MovementKind, id: &str, won: u64) -> Asked {
    let command = Command {
        kind: kind.into(),
        user: "kim".into(),
        deduplication_id: id.into(),
        reference: id.into(),
        won,
        refund_number: 0,
    };
    Asked::Business(BusinessCommand::wrap::<WalletBusiness>(&command))
}

fn proposed(kind: Asked) -> Proposed {
    let body = commerce_rules::Command { kind: Some(kind) }.encode_to_vec().into();
    Proposed::Business(Business { namespace: SHOP.into(), body })
}

/// Returns the references of the whole history, read in pages of this size.
fn listed(world: &World, size: usize) -> Vec<String> {
    let (mut after, mut found) = (Cursor::START, Vec::new());
    loop {
        let page = wallet::history(&world.store, SHOP, "kim", after, size).expect("read");
        let Some((last, _)) = page.last() else { return found };
        after = Cursor::parse(&last.to_string()).expect("a cursor");
        found.extend(page.into_iter().map(|(_, movement)| movement.reference));
    }
}

#[test]
fn the_history_has_every_movement_from_before_and_after_the_upgrade() {
    let (mut world, mut expected) = (World::at_level(LEVEL_0_2), Vec::new());
    for level in [LEVEL_0_2, FEATURE_LEVEL] {
        world.level = level;
        // The ids sort against the order of time, also within an entry.
        for entry in (0..20).rev() {
            let ids = ["z", "y", "x"].map(|name| format!("{level}-{entry:02}-{name}"));
            let commands = [
                moving(MovementKind::Charge, &ids[0], 100),
                moving(MovementKind::Debit, &ids[1], 30),
                moving(MovementKind::Debit, &format!("rejected-{}", ids[1]), 1_000_000),
                moving(MovementKind::Charge, &ids[2], 7),
            ];
            world.apply(commands.map(proposed).to_vec()).expect("applied");
            ids.into_iter().for_each(|id| expected.insert(0, id));
        }
        for size in [1, 7, 60, 1_000] {
            assert_eq!(listed(&world, size), expected, "level {level}, pages of {size}");
        }
    }
}

#[test]
fn corrections_and_payouts_act_once_and_keep_the_ledger_balanced() {
    let mut world = World::default();
    world.command(moving(MovementKind::Charge, "a", 5_000)).expect("charged");
    for (kind, id, won) in [(MovementKind::Correction, "a", 1_000), (MovementKind::Payout, "b", 1_500)] {
        assert_eq!([(); 2].map(|()| world.command(moving(kind, id, won)).expect("debited").replayed), [false, true]);
    }
    for (kind, id, won, why) in [
        (MovementKind::Correction, "a", 999, "debit"),
        (MovementKind::Payout, "a", 1_000, "debit"),
        (MovementKind::Payout, "c", 0, "amount_won"),
    ] {
        assert_eq!(refused(world.command(moving(kind, id, won))), why);
    }
    let refusal = world.command(moving(MovementKind::Payout, "c", 2_501)).expect_err("too much");
    assert_eq!(reason(&refusal, "balanceWon"), ("INSUFFICIENT_BALANCE", "2500".into()));
    let report = ledger::report(&world.store, SHOP, Timestamp::from_millis(world.now)).expect("read");
    assert_eq!((report.captured, report.refunded, report.wallet, report.imbalance()), (4_000, 1_500, 2_500, 0));
    assert_eq!(wallet::total_balances(&world.store).expect("read"), [(SHOP.to_owned(), 2_500)]);
}

#[test]
fn a_payout_halts_below_its_level_as_on_an_older_node() {
    assert!(World::at_level(LEVEL_0_2).apply(vec![proposed(moving(MovementKind::Payout, "a", 1))]).is_err());
}
