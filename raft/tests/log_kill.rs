//! A process that gets SIGKILL loses nothing that its log acknowledged.

use std::collections::BTreeMap;
use std::io::{BufRead, BufReader, Write};
use std::path::PathBuf;
use std::process::{Command, Stdio};

use crate::log_support::*;
use openraft::RaftLogReader;
use openraft::storage::RaftLogStorage;
use raft::log::{FileIo, Log, LogConfig};

const DIR: &str = "BOSINGAK_TEST_LOG_DIR";
const GROUPS: u32 = 4;
const ROUNDS: u64 = 12;

fn config() -> LogConfig {
    LogConfig { segments_max: 3, cache_bytes: 100_000, ..small() }
}

/// The work of the child process. It prints each write to standard output once it is durable.
async fn write_until_killed(dir: PathBuf) {
    let log = Log::open(dir, config(), Box::new(FileIo)).expect("opens");
    let tell = |what: String| {
        // One direct write per line, so that a kill never leaves half a line and libtest does not buffer it.
        std::io::stdout().write_all(what.as_bytes()).expect("the parent reads");
        std::io::stdout().flush().expect("the parent reads");
    };
    let writers = (0..GROUPS).map(|group_id| {
        let mut group = log.group(group_id);
        tokio::spawn(async move {
            let mut state = group.get_log_state().await.expect("reads");
            let term = group.read_vote().await.expect("reads").map_or(1, |vote| vote.leader_id.term + 1);
            group.save_vote(&vote(term)).await.expect("saves");
            tell(format!("vote {group_id} {term}\n"));
            loop {
                let next = state.last_log_id.map_or(1, |id| id.index + 1);
                let count = 1 + next % 3;
                fill(&mut group, term, next..next + count, 100 + 700 * (group_id as usize)).await;
                tell(format!("entry {group_id} {term} {next} {count}\n"));
                // The first group keeps its small entries for long. The others purge soon.
                let keep = if group_id == 0 { 400 } else { 20 };
                if next % 7 == 0 && next > keep {
                    group.purge(log_id(term, next - keep)).await.expect("purges");
                    group.check_invariants();
                }
                state = group.get_log_state().await.expect("reads");
            }
        })
    });
    futures::future::join_all(writers).await;
}

#[derive(Default)]
struct Acknowledged {
    term: u64,
    /// Term by index.
    entries: BTreeMap<u64, u64>,
}

/// Fails if the writer acknowledges appends before it writes them to the file, or deletes a segment without waiting for
/// the queued requests. A kill keeps the page cache, so a missing sync shows only in tests such as `log_power.rs`.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn killed_at_any_moment_nothing_acknowledged_is_lost() {
    // The test starts itself as the child process.
    if let Some(dir) = std::env::var_os(DIR) {
        return write_until_killed(dir.into()).await;
    }
    let dir = tempfile::tempdir().expect("a directory");
    let mut told: BTreeMap<u32, Acknowledged> =
        (0..GROUPS).map(|group_id| (group_id, Acknowledged::default())).collect();
    for round in 0..ROUNDS {
        let mut child = Command::new(std::env::current_exe().expect("this program"))
            .args(["--exact", "log_kill::killed_at_any_moment_nothing_acknowledged_is_lost"])
            .args(["--nocapture", "--test-threads=1"])
            .env(DIR, dir.path())
            .stdout(Stdio::piped())
            .spawn()
            .expect("starts");
        let mut lines = BufReader::new(child.stdout.take().expect("piped")).lines().map(|l| l.expect("text"));
        // Irregular counts, so that the kill hits the writer at different points.
        let kill_after = 3 + round * round * 7 % 310;
        let mut seen = 0;
        for line in lines.by_ref() {
            seen += u64::from(acknowledge(&mut told, &line));
            if seen == kill_after {
                child.kill().expect("kills");
                break;
            }
        }
        assert_eq!(seen, kill_after, "the child ended by itself");
        // Lines still in the pipe at the kill were acknowledged too.
        for line in lines {
            acknowledge(&mut told, &line);
        }
        child.wait().expect("ends");

        let log = Log::open(dir.path(), config(), Box::new(FileIo)).expect("opens after a kill");
        for (group_id, told) in &told {
            let mut group = log.group(*group_id);
            let term = group.read_vote().await.expect("reads").map_or(0, |vote| vote.leader_id.term);
            assert!(term >= told.term, "round {round}, group {group_id}: vote {term}, acknowledged {}", told.term);
            let state = group.get_log_state().await.expect("reads");
            let purged = state.last_purged_log_id.map_or(0, |id| id.index);
            let contents: BTreeMap<u64, _> = contents(&group).await.into_iter().collect();
            for (index, term) in told.entries.range(purged + 1..) {
                let expected = payload(*group_id, *term, *index, 100 + 700 * (*group_id as usize));
                assert_eq!(
                    contents.get(index).map(|p| &p[..]),
                    Some(&expected[..]),
                    "round {round}, group {group_id}, entry {index}"
                );
            }
        }
    }
    let last = told[&3].entries.keys().last().copied().unwrap_or_default();
    assert!(last > 300, "only {last} entries");
}

/// Records a line of the child's output. Returns `false` if it is not an acknowledgement.
fn acknowledge(told: &mut BTreeMap<u32, Acknowledged>, line: &str) -> bool {
    let mut words = line.split(' ');
    let kind = words.next();
    let numbers: Vec<u64> = words.map_while(|w| w.parse().ok()).collect();
    match (kind, &numbers[..]) {
        (Some("vote"), [group_id, term]) => told.get_mut(&(*group_id as u32)).expect("a group").term = *term,
        (Some("entry"), [group_id, term, first, count]) => {
            let told = told.get_mut(&(*group_id as u32)).expect("a group");
            told.entries.extend((*first..first + count).map(|index| (index, *term)));
        }
        _ => return false,
    }
    true
}
