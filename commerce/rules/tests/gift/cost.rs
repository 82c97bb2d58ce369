//! The rows that a gift writes from its reservation until its sender is notified that it was sent. Every replica pays
//! for every row.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::ControlFlow;

use bytes::Bytes;
use commerce_rules::gift::prepared::{Command, Prepare};
use commerce_rules::gift::{self, Party, Reserve};
use commerce_rules::notification::Channel;
use commerce_rules::payment::Outcome;
use commerce_rules::triggers::{self, Purpose};
use commerce_rules::{AllBusinesses, CommandKind, keys};
use scheduler::keys::{FIRE_RECORD, ID, INDIVIDUALLY_ENDED_INDEX, META, RUN, TRIGGER};
use scheduler::machine::Machine;
use scheduler::memory::MemoryStore;
use scheduler::overlay::Overlay;
use scheduler::store::{Read, StoreError, Write};

use crate::prepared;
use crate::world::{PRICE, SHOP, Work, World, friend, taken, told};

fn live(world: &mut World, id: &str) {
    let tell = |world: &mut World| {
        let work = world.notify();
        world.done(&work, Some(told(&work, Channel::Push.into(), true)));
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

/// The budgets are for all rows, the gift's own row, and history (docs/adr/0042). Raising one slows down every midnight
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
    let budget = [(47, 5_348), (4, 1_998), (4, 227)];
    let found = [all, gift, tables[&INDIVIDUALLY_ENDED_INDEX]];
    assert!(
        found.iter().zip(budget).all(|(found, most)| found.0 <= most.0 && found.1 <= most.1),
        "{found:?}: {tables:?}"
    );
}

const BURST: [&str; 4] = ["g1", "g2", "g3", "g4"];

/// Returns a partition in which the gifts of [`BURST`] are prepared and due.
fn at_midnight() -> World {
    let mut world = World::default();
    let [send_at, ..] = BURST.map(|id| world.paid(id));
    world.told();
    let gifts_to_prepare = BURST.map(|id| Prepare { gift_id: id.into(), secrets: Some(world.draw()) }).into();
    world.ask(prepared::kind(Command { gifts_to_prepare, ..Command::default() })).expect("prepared");
    world.pass_to(send_at);
    world
}

fn send_and_notify(world: &mut World) {
    let turns_to_begin = BURST.map(|id| prepared::begin_command(world, id, world.gift(id).version)).into();
    world.ask(prepared::kind(Command { turns_to_begin, ..Command::default() })).expect("begun");
    let sent = |work: &Work| taken(&triggers::parse_id(&work.id).expect("of a gift").subject, 1, Channel::Kakao.into());
    world.done_in_run(&world.fired(), sent);
    world.done_in_run(&world.all_fired(), |work| told(work, Channel::Push.into(), true));
}

#[test]
fn a_prepared_gift_writes_nine_rows_in_the_burst_and_eight_afterwards() {
    let mut world = at_midnight();
    let mut rows_of = |step: fn(&mut World)| -> BTreeMap<u8, usize> {
        let first = world.machine.applied_index() + 1;
        step(&mut world);
        // The division drops the one run that all notifications share.
        written(&world, first).into_iter().map(|(table, (rows, _))| (table, rows / BURST.len())).collect()
    };
    let burst = [
        (keys::PREPARED_GIFT, 2),
        (keys::LEDGER_JOURNAL, 2),
        (keys::UNSETTLED_GIFT, 2),
        (RUN, 1),
        (TRIGGER, 1),
        (ID, 1),
    ];
    assert_eq!(rows_of(send_and_notify), burst.into());
    let mut settling = rows_of(prepared::settle_all);
    settling.retain(|_, rows| *rows > 0);
    let expected = [
        (keys::GIFT, 1),
        (keys::NOTIFICATIONS, 1),
        (keys::PREPARED_GIFT, 1),
        (keys::UNSETTLED_GIFT, 1),
        (TRIGGER, 2),
        (ID, 2),
    ];
    assert_eq!(settling, expected.into());
}

/// A store that records the tables of the rows that are read by key.
#[derive(Default)]
struct RecordingStore {
    rows: MemoryStore,
    tables: RefCell<BTreeSet<u8>>,
}

impl Read for RecordingStore {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>, StoreError> {
        self.tables.borrow_mut().insert(key[0]);
        self.rows.get(key)
    }

    fn get_batch_if_cheaper(&self, keys: &[Vec<u8>]) -> Result<Option<Vec<Option<Bytes>>>, StoreError> {
        keys.iter().map(|key| self.get(key)).collect::<Result<_, _>>().map(Some)
    }

    fn scan(
        &self,
        from: &[u8],
        to: &[u8],
        visit: &mut dyn FnMut(&[u8], &[u8]) -> ControlFlow<()>,
    ) -> Result<(), StoreError> {
        self.rows.scan(from, to, visit)
    }
}

/// In every other table, the due gifts are scattered among those of other days, so each read may need the disk.
/// The lost period is one row for all gifts.
#[test]
fn a_burst_looks_up_only_prepared_rows() {
    let mut world = at_midnight();
    let World { mut machine, store: rows, log, .. } = world.fork();
    send_and_notify(&mut world);
    let mut store = RecordingStore { rows, ..RecordingStore::default() };
    assert!(gift::get_for_turn(&store, SHOP, "g1").expect("read").is_some());
    for (index, entry) in (1..).zip(&world.log).skip(log.len()) {
        let mut overlay = Overlay::new(&store);
        machine.apply(index, entry.clone(), &mut overlay).expect("applied before");
        let writes = overlay.into_writes();
        store.rows.write(writes);
    }
    assert_eq!(store.tables.into_inner(), [keys::PREPARED_GIFT, keys::UNSETTLED_GIFT, keys::LOST_PERIOD].into());
}
