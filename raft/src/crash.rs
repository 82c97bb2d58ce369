//! Crash points: places where a test can kill the process, such as between a write and its sync, or a sync and its
//! reply.
//!
//! Without the feature `crash-points` they compile to nothing, and production builds never enable it. With the feature,
//! and after [`enable`], each point reads the file named by `BOSINGAK_CRASH_FILE`, which holds one of:
//!
//! - `POINT kill`: the process gets SIGKILL. Its unsynced writes stay in the page cache.
//! - `POINT stop`: the process freezes at the point until the test simulates a power failure.
//! - `POINT wait`, for a step of moving a replica to another node: only the move pauses, until the file changes. The
//!   test can then kill any node.
//!
//! `tests/chaos` exercises every point.

use std::ffi::OsString;
use std::sync::OnceLock;

static INSTRUCTION_FILE: OnceLock<OsString> = OnceLock::new();

/// The environment variable that names the file.
pub const FILE_ENV_VAR: &str = "BOSINGAK_CRASH_FILE";

/// Every crash point, roughly in the order in which an entry passes them.
pub const POINTS: [&str; 28] = [
    // The log: `log::writer`.
    "log-encoded",
    "log-half-written",
    "log-written",
    "log-synced",
    // The writer has replied to the batch.
    "log-told",
    "vote-written",
    "vote-synced",
    // A spare file, which was created in advance, was taken for the log's next segment.
    "segment-taken",
    "segment-created",
    "purge-written",
    // An unused segment is about to be deleted.
    "segment-condemned",
    "segment-dropped",
    // Rows: `replica::apply`, and `replica::adapter` for a checkpoint, which flushes them to disk.
    "apply-begun",
    // The writes of the entries are computed, but not stored.
    "apply-decided",
    "apply-written",
    "checkpoint-begun",
    "checkpoint-flushed",
    // The checkpoint is recorded in the replica's progress.
    "checkpoint-marked",
    // Snapshots: the sender and receiver in `net::snapshot`, then `adapter`.
    "snapshot-made",
    "snapshot-half-sent",
    "snapshot-half-received",
    "snapshot-received",
    // The received files are verified and synced.
    "snapshot-sealed",
    "install-renamed",
    "install-opened",
    // The file `CURRENT` names the new rows.
    "install-current",
    // Small files: `store::group_dir`.
    "file-written",
    "file-renamed",
];

/// The steps of moving a replica, in order.
pub const MOVE_STEPS: [&str; 8] = [
    // On the leader: `membership` and `moves`. An empty replica exists, but is not a member yet.
    "move-created",
    // The new replicas exist, and have yet to catch up.
    "move-admitted",
    "move-caught-up",
    // Leadership was transferred to one of the new voters.
    "move-transferred",
    // Raft's joint state: both the old and the new voters decide.
    "move-joint",
    // The new membership is committed.
    "move-changed",
    // On the node that deletes its replica: `host`.
    "move-stopped",
    // The file `CURRENT` marks the replica as deleted.
    "move-vacated",
];

/// The crash point for a step of a replica's move. Unlike [`point`], it also supports `wait`.
pub(crate) async fn point_during_move(name: &'static str) {
    point(name);
    if is_armed(name) {
        eprintln!("crash point {name} reached");
        while is_armed(name) {
            tokio::time::sleep(std::time::Duration::from_millis(10)).await;
        }
    }
}

/// Switches the crash points on, if the build has them and the variable [`FILE_ENV_VAR`] is set.
pub fn enable() {
    if let Some(path) = std::env::var_os(FILE_ENV_VAR) {
        INSTRUCTION_FILE.get_or_init(|| path);
    }
}

/// Kills or stops the process if the file names this point.
#[inline]
pub(crate) fn point(name: &'static str) {
    let Some(instruction) = read_instruction() else { return };
    assert!(POINTS.contains(&name) || MOVE_STEPS.contains(&name), "the crash point {name} is not listed");
    let signal = match instruction.trim().split_once(' ') {
        Some((point, "kill")) if point == name => libc::SIGKILL,
        Some((point, "stop")) if point == name => libc::SIGSTOP,
        _ => return,
    };
    eprintln!("crash point {name} reached");
    #[expect(unsafe_code, reason = "two integers; the process means itself")]
    // SAFETY: neither call takes a pointer.
    unsafe {
        libc::kill(libc::getpid(), signal);
    }
    // The signal stops the whole process, but may reach this thread last.
    loop {
        std::thread::park();
    }
}

/// Returns whether the file names this point, so that the next [`point`] call for it will not return.
#[inline]
pub(crate) fn is_armed(name: &'static str) -> bool {
    read_instruction().is_some_and(|instruction| instruction.split(' ').next() == Some(name))
}

#[inline]
fn read_instruction() -> Option<String> {
    if !cfg!(feature = "crash-points") {
        return None;
    }
    std::fs::read_to_string(INSTRUCTION_FILE.get()?).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Fails if `POINTS` and the calls in the code differ: tests could not reach every point.
    #[test]
    fn every_listed_point_is_in_the_code_exactly_once() {
        let mut called = Vec::new();
        let mut folders = vec![std::path::PathBuf::from(concat!(env!("CARGO_MANIFEST_DIR"), "/src"))];
        while let Some(folder) = folders.pop() {
            for entry in std::fs::read_dir(folder).unwrap() {
                let path = entry.unwrap().path();
                if path.is_dir() {
                    folders.push(path);
                } else if !path.ends_with("crash.rs") {
                    let text = std::fs::read_to_string(&path).unwrap();
                    let calls =
                        text.split("crash::point(\"").skip(1).chain(text.split("crash::point_during_move(\"").skip(1));
                    called.extend(calls.map(|call| call.split('"').next().unwrap_or_default().to_owned()));
                }
            }
        }
        called.sort();
        let mut listed: Vec<String> = POINTS.into_iter().chain(MOVE_STEPS).map(str::to_owned).collect();
        listed.sort();
        assert_eq!(called, listed);
    }
}
