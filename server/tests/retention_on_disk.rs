//! The state machine on RocksDB: no reply depends on what a compaction removed or a crash lost from the memtable.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::path::Path;

use bytes::Bytes;
use node::replica::feed::PublishedState;
use node::replica::machine::{PartitionMachine, StoreReadAdapter};
use node::replica::recount::Recounter;
use prost::Message;
use raft::{Batch, CommittedEntry, StateMachine, Store, StoreConfig};
use scheduler::command::{Cancel, Command, CommandKind, CompleteRun, Entry, FencingToken, RaiseFloor, Schedule, When};
use scheduler::lane::{Class, Generation, LaneId, TopicId};
use scheduler::read;
use scheduler::reply::{Refusal, Reply};
use tempfile::TempDir;

const DAY_MS: u64 = 86_400_000;

/// A store and its state machine, without a log.
struct Replica {
    store: Store,
    adapter: PartitionMachine,
    applied: u64,
    /// Dropped last. A closing store flushes, and RocksDB sleeps for a second if that fails.
    dir: TempDir,
}

impl Replica {
    /// Opens the replica on the rows in `dir`.
    fn open(dir: TempDir, applied: u64) -> Replica {
        let mut adapter =
            PartitionMachine::new(&commerce_rules::AllBusinesses, PublishedState::new(0, Recounter::start().unwrap()));
        let config = StoreConfig { memory_bytes: 16 << 20, write_buffer_bytes: 4 << 20, background_threads: 1 };
        let store = Store::open_standalone(&dir.path().join("rows"), &config, adapter.compaction_filter()).unwrap();
        adapter.on_store_opened(&store).unwrap();
        // A newly opened store is entirely on disk, so its state decides what compaction may drop from now on.
        adapter.on_flushed(&store.snapshot());
        Replica { store, adapter, applied, dir }
    }

    fn fresh() -> Replica {
        Replica::open(tempfile::tempdir().unwrap(), 0)
    }

    fn apply(&mut self, entry: &(u64, Vec<CommandKind>)) -> Vec<Reply> {
        self.applied += 1;
        let commands = entry.1.iter().map(|kind| Command { kind: Some(kind.clone()) }).collect();
        let payload = Entry { time: entry.0, commands, feature_level: 1 }.encode_to_vec().into();
        let mut batch = Batch::default();
        let committed = CommittedEntry { index: self.applied, term: 1, payload };
        let answers = self.adapter.apply(&self.store, &[committed], &mut batch).unwrap();
        self.store.write(batch).unwrap();
        self.adapter.on_batch_written(&self.store);
        answers.into_iter().flat_map(|answer| answer.replies).collect()
    }

    fn flush_and_compact(&mut self) {
        let durable = self.store.snapshot();
        self.store.flush().unwrap();
        self.adapter.on_flushed(&durable);
        self.store.compact();
    }

    /// Returns the replica that a crash would leave now: the files, without the memtable.
    fn crashed(&self) -> Replica {
        // RocksDB deletes compacted files in the background. The copy is consistent if the list of files is unchanged
        // afterwards.
        let rows = self.dir.path().join("rows");
        let left = loop {
            let left = tempfile::tempdir().unwrap();
            let before = files(&rows);
            if copy(&before, &rows, &left.path().join("rows")).is_ok() && files(&rows) == before {
                break left;
            }
        };
        let mut replica = Replica::open(left, 0);
        replica.applied = read::meta(&StoreReadAdapter(&replica.store)).unwrap().applied_index;
        replica
    }
}

/// Returns the name and length of each file, except the lock file.
fn files(dir: &Path) -> BTreeMap<OsString, u64> {
    let entries = std::fs::read_dir(dir).unwrap().map(|entry| entry.unwrap());
    // Skip files that were deleted in the meantime.
    let files = entries.filter_map(|entry| Some((entry.file_name(), entry.metadata().ok()?.len())));
    files.filter(|(name, _)| name != "LOCK").collect()
}

fn copy(files: &BTreeMap<OsString, u64>, from: &Path, to: &Path) -> std::io::Result<()> {
    std::fs::create_dir_all(to)?;
    for name in files.keys() {
        std::fs::copy(from.join(name), to.join(name))?;
    }
    Ok(())
}

fn schedule(fingerprint: u64, at: u64) -> CommandKind {
    CommandKind::Schedule(Schedule {
        namespace: "shop".into(),
        id: "a".into(),
        topic: "mail".into(),
        when: Some(When::At(at)),
        priority: 1,
        fingerprint,
        payload: Bytes::from_static(b"hello"),
        ..Schedule::default()
    })
}

/// Returns a log that reuses one id just before and just after its retention of seven days ends.
fn log() -> Vec<(u64, Vec<CommandKind>)> {
    let lane = LaneId::new(TopicId(0), Class::Normal).number();
    let generation = Generation::new(1, 0);
    let run = CompleteRun {
        lane,
        executors: vec!["e1".into()],
        executor_counts: vec![1],
        first_fencing_token: Some(FencingToken { epoch: 1, term: 1, counter: 1 }),
        due_deltas: vec![1_000],
        generation_deltas: vec![generation.number() as i64],
        ..CompleteRun::default()
    };
    let floor = RaiseFloor { lane, due: 2_500, generation: u64::MAX };
    let cancel = Cancel { namespace: "shop".into(), id: "a".into(), ..Cancel::default() };
    let week = 7 * DAY_MS;
    vec![
        (1_000, vec![schedule(1, 1_000)]),
        (2_000, vec![CommandKind::CompleteRun(run)]),
        (3_000, vec![CommandKind::RaiseFloor(floor)]),
        (2_000 + week - 1, vec![schedule(2, 30 * DAY_MS)]),
        (2_000 + week, vec![schedule(2, 30 * DAY_MS), CommandKind::Cancel(cancel)]),
        (2_000 + week + 60_000, vec![]),
        (2_000 + 2 * week, vec![schedule(3, 60 * DAY_MS)]),
    ]
}

/// Fails if `retention::read_marks` uses the floor instead of `retention_floor`.
#[test]
fn id_reused_after_retention_same_answer_also_after_a_crash_that_lost_the_memtable() {
    let log = log();
    let mut plain = Replica::fresh();
    let expected: Vec<_> = log.iter().map(|entry| plain.apply(entry)).collect();
    assert!(matches!(&expected[3][0], Reply::Refused(Refusal::AlreadyExists(_))), "{:?}", expected[3]);
    assert!(matches!(expected[4][0], Reply::Scheduled { replayed: false, .. }), "{:?}", expected[4]);
    assert!(matches!(expected[6][0], Reply::Scheduled { replayed: false, .. }), "{:?}", expected[6]);
    let digest = |replica: &Replica| read::digest(&StoreReadAdapter(&replica.store)).unwrap();

    for flush in 0..=log.len() {
        let mut replica = Replica::fresh();
        for (number, entry) in log.iter().enumerate() {
            if number == flush {
                replica.flush_and_compact();
            }
            assert_eq!(replica.apply(entry), expected[number], "flush before {flush}, entry {number}");
        }
        if flush == log.len() {
            replica.flush_and_compact();
        }
        assert_eq!(digest(&replica), digest(&plain), "flush before {flush}");

        let mut crashed = replica.crashed();
        // RocksDB has not flushed on its own, so the crash lost every entry after the explicit flush.
        assert_eq!(crashed.applied, flush as u64);
        crashed.flush_and_compact();
        for (number, entry) in log.iter().enumerate().skip(flush) {
            assert_eq!(crashed.apply(entry), expected[number], "flush before {flush}, entry {number} after the crash");
        }
        crashed.flush_and_compact();
        assert_eq!(digest(&crashed), digest(&plain), "flush before {flush}, after the crash");
    }
}
