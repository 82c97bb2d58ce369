//! The rows that a gift writes from its reservation until its sender is notified that it was sent. Every replica pays
//! for every row.

use std::collections::BTreeMap;

use commerce_rules::gift::{Party, Reserve};
use commerce_rules::payment::Outcome;
use commerce_rules::triggers::Purpose;
use commerce_rules::{AllBusinesses, CommandKind, keys};
use scheduler::keys::{FIRE_RECORD, INDIVIDUALLY_ENDED_INDEX, META};
use scheduler::machine::Machine;
use scheduler::memory::MemoryStore;
use scheduler::overlay::Overlay;
use scheduler::store::Write;

use crate::world::{PRICE, SHOP, World, friend, taken, told};

fn live(world: &mut World, id: &str) {
    let tell = |world: &mut World| {
        let work = world.notify();
        world.done(&work, Some(told(&work, commerce_rules::notification::Channel::Push.into(), true)));
    };
    // Two different numbers take two index rows.
    let recipient = Some(Party { phone: "+821055556666".into(), ..friend() });
    let command = Reserve { recipient, ..world.reserve(id) };
    let send_at = command.send_at;
    world.ask(CommandKind::Reserve(command)).expect("reserved");
    world.provider(Purpose::ConfirmPayment, Outcome::Captured, PRICE);
    tell(world);
    world.pass_to(send_at);
    let work = world.work(Purpose::Send);
    let turn = world.begin(id, work.round());
    world.done(&work, Some(taken(id, work.round(), turn.channel)));
    tell(world);
}

/// Returns the rows and bytes by table that the entries from `first` on write. Leaves out counters, and what every
/// entry writes regardless of its commands.
fn written(world: &World, first: u64) -> BTreeMap<u8, (usize, usize)> {
    let (mut machine, mut store, mut tables) = (Machine::new(AllBusinesses), MemoryStore::default(), BTreeMap::new());
    for (index, entry) in (1..).zip(&world.log) {
        let mut overlay = Overlay::new(&store);
        let applied = machine.apply(index, entry.clone(), &mut overlay).expect("applied before");
        let writes = overlay.into_writes();
        for write in writes.iter().filter(|_| index >= first && !applied.replies.is_empty()) {
            let (key, bytes) = match write {
                Write::Put { key, value } => (key, key.len() + value.len()),
                Write::Delete { key } => (key, key.len()),
                Write::Add { .. } | Write::DeleteRange { .. } => continue,
            };
            let (rows, sum) = tables.entry(key[0]).or_insert((0, 0));
            (*rows, *sum) = (*rows + 1, *sum + bytes);
        }
        store.write(writes);
    }
    tables.retain(|table, _| ![META, FIRE_RECORD].contains(table));
    tables
}

/// The budgets are for all rows, the gift's own row, and history (docs/adr/0031). Raising one slows down every midnight
/// burst.
#[test]
fn a_gift_keeps_to_its_budget_of_rows_and_bytes() {
    let mut world = World::default();
    // The first gift creates the topics.
    live(&mut world, "gift-1");
    let first = world.machine.applied_index() + 1;
    live(&mut world, "gift-2");
    let tables = written(&world, first);
    let all = tables.values().fold((0, 0), |sum, table| (sum.0 + table.0, sum.1 + table.1));
    let gift = tables[&keys::gift(SHOP, "gift-2")[0]];
    let budget = [(47, 5_328), (4, 1_998), (4, 227)];
    let found = [all, gift, tables[&INDIVIDUALLY_ENDED_INDEX]];
    assert!(
        found.iter().zip(budget).all(|(found, most)| found.0 <= most.0 && found.1 <= most.1),
        "{found:?}: {tables:?}"
    );
}
