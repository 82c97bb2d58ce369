//! Measures what one replica spends on applying schedule commands: the state machine, the write to RocksDB, and the
//! update of the feed.
//!
//! `cargo bench -p bosingak-server --bench apply -- [TRIGGERS] [PER_ENTRY] [ENTRIES_PER_WRITE] [STORES] [BUFFER_MIB]`
//!
//! The defaults are one million triggers, 250 triggers per entry, one entry per write, and four partitions with write
//! buffers of 32 MiB each, like a default node.
//!
//! The stores take turns, as the partitions of a node do, because the cost of an insert depends on the contents of the
//! CPU caches. The first three rows of the output are CPU time of this thread. Flushes and compactions run on other
//! threads and appear in the last row.

use std::time::Duration;

use bytes::Bytes;
use node::replica::feed::PublishedState;
use node::replica::machine::PartitionMachine;
use node::replica::recount::Recounter;
use prost::Message;
use raft::{Batch, CommittedEntry, StateMachine, Store, StoreConfig};
use scheduler::command::{Command, CommandKind, Entry, Schedule, When};

#[global_allocator]
static ALLOCATOR: tikv_jemallocator::Jemalloc = tikv_jemallocator::Jemalloc;

/// The same jemalloc settings as in `bosingakd`.
#[expect(unsafe_code, reason = "the name is jemalloc's, and nobody else's")]
#[unsafe(export_name = "malloc_conf")]
pub static MALLOC_CONF: &[u8; 11] = b"thp:always\0";

struct Partition {
    machine: PartitionMachine,
    store: Store,
    index: u64,
}

/// Returns the CPU time of this thread or of the whole process, depending on `clock`.
fn used(clock: libc::clockid_t) -> Duration {
    let mut time = libc::timespec { tv_sec: 0, tv_nsec: 0 };
    // SAFETY: `time` is valid for writes, and both clocks exist on every Linux.
    #[expect(unsafe_code, reason = "the standard library has no clock of processor time")]
    let outcome = unsafe { libc::clock_gettime(clock, &raw mut time) };
    assert_eq!(outcome, 0, "no clock of processor time");
    Duration::new(time.tv_sec.unsigned_abs(), u32::try_from(time.tv_nsec).unwrap_or(0))
}

/// Builds an entry of triggers that are due in one to two hours, like those of `bosingak-loadtest schedule`.
fn entry(payload: &Bytes, partition: usize, first: u64, count: u64) -> Bytes {
    let start = 1_800_000_000_000;
    let one = |number: u64| {
        let spread = number.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 32;
        let kind = CommandKind::Schedule(Schedule {
            namespace: "default".into(),
            id: format!("load-1-19b2f7c0a11-{partition}{number}"),
            topic: "load-1-19b2f7c0a11".into(),
            when: Some(When::At(start + 3_600_000 + spread % 3_600_000)),
            payload: payload.clone(),
            priority: 1,
            fingerprint: number,
            ..Schedule::default()
        });
        Command { kind: Some(kind) }
    };
    let commands = (first..first + count).map(one).collect();
    Entry { time: start + first / 40, commands, feature_level: 1 }.encode_to_vec().into()
}

fn main() {
    // Cargo adds an argument of its own.
    let numbers: Vec<u64> = std::env::args().skip(1).filter_map(|argument| argument.parse().ok()).collect();
    let given = |place: usize, default| numbers.get(place).copied().unwrap_or(default).max(1);
    let (triggers, per_entry, per_write, stores) = (given(0, 1_000_000), given(1, 250), given(2, 1), given(3, 4));

    let directory = tempfile::tempdir().expect("a directory");
    let recounter = Recounter::start().expect("a thread");
    let buffers = usize::try_from(given(4, 32)).expect("small") << 20;
    let config = StoreConfig { write_buffer_bytes: buffers, ..StoreConfig::default() };
    let mut partitions: Vec<Partition> = (0..stores)
        .map(|number| {
            let feed = PublishedState::new(u32::try_from(number).expect("few"), recounter.clone());
            let mut machine = PartitionMachine::new(&commerce_rules::AllBusinesses, feed);
            let filter = machine.compaction_filter();
            let rows = directory.path().join(number.to_string());
            let store = Store::open_standalone(&rows, &config, filter).expect("opens");
            machine.on_store_opened(&store).expect("empty");
            Partition { machine, store, index: 0 }
        })
        .collect();

    let payload = Bytes::from(vec![7; 200]);
    let mut spent = [Duration::ZERO; 3];
    let mut outside = Duration::ZERO;
    let began = used(libc::CLOCK_PROCESS_CPUTIME_ID);
    let mut done = 0;
    while done < triggers {
        for (number, partition) in partitions.iter_mut().enumerate() {
            let before = used(libc::CLOCK_THREAD_CPUTIME_ID);
            let entries: Vec<CommittedEntry> = (0..per_write)
                .map(|_| {
                    partition.index += 1;
                    let payload = entry(&payload, number, done, per_entry);
                    done += per_entry;
                    CommittedEntry { index: partition.index, term: 1, payload }
                })
                .collect();
            let start = used(libc::CLOCK_THREAD_CPUTIME_ID);
            let mut batch = Batch::default();
            let answers = partition.machine.apply(&partition.store, &entries, &mut batch).expect("applies");
            let decided = used(libc::CLOCK_THREAD_CPUTIME_ID);
            partition.store.write(batch).expect("written");
            let written = used(libc::CLOCK_THREAD_CPUTIME_ID);
            partition.machine.on_batch_written(&partition.store);
            let told = used(libc::CLOCK_THREAD_CPUTIME_ID);
            drop((answers, entries));
            spent[0] += decided - start;
            spent[1] += written - decided;
            spent[2] += told - written;
            outside += (start - before) + (used(libc::CLOCK_THREAD_CPUTIME_ID) - told);
        }
    }
    let whole = used(libc::CLOCK_PROCESS_CPUTIME_ID) - began;
    let each = |time: Duration| time.as_nanos() / u128::from(done);
    println!("{done} triggers, {per_entry} an entry, {per_write} entries a write, {stores} partitions; ns per trigger");
    for (what, time) in ["decide", "write", "tell"].into_iter().zip(spent) {
        println!("{what:>8} {:>7}", each(time));
    }
    println!("{:>8} {:>7}", "beside", each(whole.saturating_sub(outside + spent.iter().sum::<Duration>())));
}
