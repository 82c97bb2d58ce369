//! Checks that this build applies the logs of released builds to the same rows.
//!
//! The logs are in `tests/golden/log/`, with one line per entry: its index, its bytes, and the tables that it changed,
//! each with its row count and a sum of the row hashes. An empty line starts another replica.
//!
//! - `triggers`: the result of running `triggers.sh`, in the same folder, against a node.
//! - `gifts-…`: the partitions of a `bosingak-gift-demo` run in which every node was killed.
//! - `random`: random commands of the first release, valid or not.
//! - `business-…`: the partitions of each release since 0.2.0, after `server/tests/golden/record.py`.
//!
//! Files named `*.1.txt` are from the first release. In later ones, a line ends with `=>` and a digest of each reply.
//!
//! `GOLDEN=write cargo test … released` adds tables to lines that have none. Other lines are never edited.
//! `docs/internals/golden-files.md` explains how to record a release.

mod replies;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;
use std::fs;
use std::path::Path;

use bytes::Bytes;
use commerce_rules::AllBusinesses;
use prost::Message;
use scheduler::command::Entry;
use scheduler::machine::Machine;
use scheduler::memory::MemoryStore;
use scheduler::overlay::Overlay;
use scheduler::store::Write;
use sha2::{Digest, Sha256};

/// After this many entries the replica restarts from its rows.
const RESTART_EVERY: usize = 100;

/// For each table tag, the number of rows and the sum of their hashes.
type Tables = BTreeMap<u8, (usize, u64)>;

/// Fails, naming the first such entry, if apply treats an entry differently than the released build did.
#[test]
fn released_logs_lead_to_the_same_rows_and_replies() {
    let writes = std::env::var("GOLDEN").is_ok_and(|value| value == "write");
    let dir = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/golden/log");
    let files = fs::read_dir(dir).expect("logs").map(|file| file.expect("a file").path());
    for path in files.filter(|path| path.extension().is_some_and(|extension| extension == "txt")) {
        let kept = fs::read_to_string(&path).expect("a log");
        let has_replies = !path.to_string_lossy().ends_with(".1.txt");
        let mut replica = Partition::default();
        let mut today = String::new();
        for (number, line) in kept.lines().enumerate() {
            if line.is_empty() {
                replica = Partition::default();
            } else {
                today += &replica.line(&format!("{}:{}", path.display(), number + 1), line, has_replies);
            }
            today.push('\n');
        }
        if today != kept {
            assert!(writes, "{} has lines without tables", path.display());
            fs::write(&path, today).expect("written");
        }
    }
}

/// A replica, and the sums of its tables.
struct Partition {
    machine: Machine<AllBusinesses>,
    store: MemoryStore,
    tables: Tables,
    entries: usize,
}

impl Default for Partition {
    fn default() -> Self {
        Partition {
            machine: Machine::new(AllBusinesses),
            store: MemoryStore::default(),
            tables: Tables::new(),
            entries: 0,
        }
    }
}

impl Partition {
    /// Applies an entry and compares the result with its golden tables. Returns the line as this build would write it.
    fn line(&mut self, place: &str, line: &str, has_replies: bool) -> String {
        let [index, entry, kept] = parts(line).unwrap_or_else(|| panic!("{place}: {line}"));
        let bytes = Bytes::from(::golden::unhex(entry).expect("an entry"));
        self.entries += 1;
        if self.entries.is_multiple_of(RESTART_EVERY) {
            self.machine = Machine::open(AllBusinesses, &self.store).expect("opened");
        }
        let mut overlay = Overlay::new(&self.store);
        let applied = self.machine.apply(index.parse().expect("an index"), bytes.clone(), &mut overlay);
        let applied = applied.unwrap_or_else(|halt| panic!("{place}: {}", halt.reason));
        let writes = overlay.into_writes();
        let touched = touched(&self.store, &writes);
        let before = self.tables.clone();
        self.sum(&touched, |table, hash| *table = (table.0 - 1, table.1.wrapping_sub(hash)));
        self.store.write(writes);
        self.sum(&touched, |table, hash| *table = (table.0 + 1, table.1.wrapping_add(hash)));
        let mut found = changed(&before, &self.tables);
        if has_replies && !applied.replies.is_empty() {
            let digests: Vec<String> = applied.replies.iter().map(replies::digest).collect();
            found = format!("{found} => {}", digests.join(" "));
        }
        assert!(
            kept.is_empty() || kept == found,
            "{place}: rows or replies differ from the release.\nthen:  {kept}\ntoday: {found}\n{}{:#?}\n{:?}",
            rows(&self.store, &touched),
            Entry::decode(bytes).expect("an entry"),
            applied.replies,
        );
        format!("{index} {entry} {found}")
    }

    fn sum(&mut self, keys: &BTreeSet<Vec<u8>>, count: impl Fn(&mut (usize, u64), u64)) {
        for key in keys {
            if let Some(value) = self.store.rows().get(key) {
                let length = (key.len() as u64).to_be_bytes();
                let hash = Sha256::new().chain_update(length).chain_update(key).chain_update(value).finalize();
                let hash = u64::from_be_bytes(hash[..8].try_into().expect("eight bytes"));
                count(self.tables.entry(key[0]).or_default(), hash);
            }
        }
    }
}

fn parts(line: &str) -> Option<[&str; 3]> {
    let (index, rest) = line.split_once(' ')?;
    let (entry, tables) = rest.split_once(' ').unwrap_or((rest, ""));
    Some([index, entry, tables])
}

/// Returns the keys that `writes` may change.
fn touched(store: &MemoryStore, writes: &[Write]) -> BTreeSet<Vec<u8>> {
    let mut keys = BTreeSet::new();
    for write in writes {
        match write {
            Write::Put { key, .. } | Write::Delete { key } | Write::Add { key, .. } => drop(keys.insert(key.clone())),
            Write::DeleteRange { from, to } if from < to => {
                keys.extend(store.rows().range(from.clone()..to.clone()).map(|(key, _)| key.clone()));
            }
            Write::DeleteRange { .. } => {}
        }
    }
    keys
}

/// Returns `TAG:ROWS:SUM` for every table that has changed.
fn changed(before: &Tables, after: &Tables) -> String {
    let changed = after.iter().filter(|(tag, table)| before.get(tag).copied().unwrap_or_default() != **table);
    let changed: Vec<String> =
        changed.map(|(tag, (rows, sum))| format!("{tag:02x}:{rows}:{:08x}", sum >> 32)).collect();
    changed.join(" ")
}

/// Formats the current rows with these keys.
fn rows(store: &MemoryStore, keys: &BTreeSet<Vec<u8>>) -> String {
    let mut text = String::new();
    for key in keys {
        let value = store.rows().get(key).map_or("gone".into(), |value| ::golden::hex(value).replace('\n', ""));
        // Writing to a String cannot fail.
        let _ = writeln!(text, "{} = {value}", ::golden::hex(key).replace('\n', ""));
    }
    text
}
