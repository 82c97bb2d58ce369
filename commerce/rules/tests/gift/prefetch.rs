//! Applies entries over a store that reads their rows in one batch, as RocksDB does. The results must be the same.

use std::cell::Cell;
use std::ops::ControlFlow;

use bytes::Bytes;
use commerce_rules::gift::State;
use commerce_rules::gift::prepared::{self, Prepare};
use commerce_rules::notification::Channel;
use commerce_rules::{AllBusinesses, CommandKind, keys, triggers};
use scheduler::command::{Command, CommandKind as Asked, Entry};
use scheduler::machine::{ApplyOutput, FEATURE_LEVEL, Machine};
use scheduler::memory::MemoryStore;
use scheduler::overlay::Overlay;
use scheduler::store::{Read, StoreError, Write};

use crate::world::*;

struct Many<'a> {
    rows: &'a MemoryStore,
    /// The number of gift rows that were read one by one.
    single: Cell<usize>,
}

impl Read for Many<'_> {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>, StoreError> {
        let is_of_gift = matches!(
            key[0],
            keys::GIFT
                | keys::PREPARED_GIFT
                | keys::GIFT_OF_LINK
                | keys::GIFT_OF_CODE
                | keys::PAYMENT
                | keys::NOTIFICATIONS
        );
        self.single.set(self.single.get() + usize::from(is_of_gift || key[0] == scheduler::keys::ID));
        self.rows.get(key)
    }

    fn get_batch_if_cheaper(&self, keys: &[Vec<u8>]) -> Result<Option<Vec<Option<Bytes>>>, StoreError> {
        keys.iter().map(|key| self.rows.get(key)).collect::<Result<_, _>>().map(Some)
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

/// Applies an entry of any test again over such a store, and returns how many rows were read one by one.
pub fn check(rows: &MemoryStore, index: u64, entry: &Bytes, applied: &ApplyOutput, writes: &[Write]) -> usize {
    let many = Many { rows, single: Cell::new(0) };
    let mut machine = Machine::open(AllBusinesses, rows).expect("readable");
    let mut overlay = Overlay::new(&many);
    assert_eq!(machine.apply(index, entry.clone(), &mut overlay).as_ref(), Ok(applied));
    assert_eq!(overlay.into_writes(), writes);
    many.single.get()
}

/// Fails if a row that every gift needs at midnight is not prefetched.
#[test]
fn sending_reads_no_row_alone() {
    let mut world = World::default();
    let gifts = ["g1", "g2"];
    let send_at = gifts.map(|id| world.paid(id));
    world.paid("unprepared");
    world.told();
    let single = |world: &mut World, commands: Vec<Asked>| {
        let index = world.machine.applied_index() + 1;
        let all = commands.iter().cloned().map(|kind| Command { kind: Some(kind) }).collect();
        let entry = Bytes::from(prost::Message::encode_to_vec(&Entry {
            time: world.now,
            commands: all,
            feature_level: FEATURE_LEVEL,
        }));
        let mut machine = Machine::open(AllBusinesses, &world.store).expect("readable");
        let mut overlay = Overlay::new(&world.store);
        let applied = machine.apply(index, entry.clone(), &mut overlay).expect("applied");
        let count = check(&world.store, index, &entry, &applied, &overlay.into_writes());
        world.entry(commands);
        count
    };
    let prepare = gifts.map(|id| Prepare { gift_id: id.into(), secrets: Some(world.draw()) }).to_vec();
    let prepared = |command| vec![business(crate::prepared::kind(command))];
    assert_eq!(single(&mut world, prepared(prepared::Command { gifts_to_prepare: prepare, ..Default::default() })), 0);
    world.pass_to(send_at[1]);
    let begin = gifts.map(|id| crate::prepared::begin_command(&world, id, world.gift(id).version)).to_vec();
    assert_eq!(single(&mut world, prepared(prepared::Command { turns_to_begin: begin, ..Default::default() })), 0);
    let usual = vec![business(CommandKind::BeginSend(world.begin_send("unprepared", 1)))];
    assert_eq!(single(&mut world, usual), 0);
    let works: Vec<Work> = world.fired().into_iter().filter(|work| !work.id.contains("unprepared")).collect();
    let report =
        |work: &Work| taken(&triggers::parse_id(&work.id).expect("of a gift").subject, 1, Channel::Kakao.into());
    let sent = world.run_command(&works, report);
    assert_eq!(single(&mut world, vec![sent]), 0);
    let news: Vec<Work> = world.all_fired().into_iter().filter(|work| work.id.contains(".notify.")).collect();
    let notified = world.run_command(&news, |work| told(work, Channel::Push.into(), true));
    assert_eq!(single(&mut world, vec![notified]), 0);
    let settle = gifts.map(str::to_owned).to_vec();
    assert_eq!(single(&mut world, prepared(prepared::Command { gift_ids_to_settle: settle, ..Default::default() })), 0);
    assert_eq!((gifts.map(|id| world.state(id)), news.len()), ([State::Sent; 2], 2));
}
