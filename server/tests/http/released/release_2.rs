//! The data directory and the backup that release 0.2.0 wrote: this build reads them, answers as that release did, and
//! continues the work in them.
//!
//! The files are in `tests/golden`, and `record.py` there explains how they were made.
//!
//! | file | content |
//! |---|---|
//! | `recording.2.txt` | a killed node's data directory, keys, tokens and codes; a backup from before its last writes |
//! | `records.2.txt` | reads that have the same answers from the directory and from the restored backup |
//! | `exchanges.2.txt` | further requests to the node that opened the directory |
//! | `restored.2.txt` | further requests to the restored cluster |

use std::fs;
use std::path::Path;

use golden::Exchanges;
use node::config::Config;
use scheduler::time::Timestamp;
use serde_json::Value;
use server::restore::{Options, restore};
use server::verify::{Error, verify};
use tempfile::TempDir;
use tokio::task::block_in_place;

use super::{ANY, Caller, kept};
use crate::golden::files::{packed, unpack};
use crate::http::support::{Http, until};
use crate::world::World;

/// 2031-03-05T03:00:00Z, when the recording ended.
pub(super) const END: u64 = 1_930_446_000_000;

/// Fields of `records.2.txt` whose values may differ. Stored codes, versions and log indexes must be the same.
pub(super) const ANY_IN_RECORDS: &[&str] = &["requestId", "detail", "title", "expected", "tzdbVersion"];

/// Fields of the other request files whose values may differ, in addition to [`ANY`].
#[rustfmt::skip]
pub(super) const ANY_AFTER_WRITES: &[&str] = &[
    // Random, or derived from a log index.
    "token", "etag", "counter", "triggerId", "pollAfterMs",
    // Measured in real time.
    "schedulesPerSecondUsed",
    // Free text.
    "description", "note",
];

#[tokio::test(flavor = "multi_thread")]
async fn the_data_directory_is_read_and_its_work_continues() {
    let dir = unpacked();
    assert_sound(&dir.path().join("data")).await;
    replay(dir, "bosingak", "exchanges.2.txt").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_backup_is_restored_into_a_working_cluster() {
    let dir = unpacked();
    let backup = dir.path().join("backup");
    assert_sound(&backup).await;

    fs::remove_dir_all(dir.path().join("data")).expect("removed");
    let mut config = Config::for_tests(dir.path().join("data"));
    configure(&mut config, dir.path(), "restored");
    // `restore` starts its own runtime.
    block_in_place(|| restore(&[backup], &config, Options::default(), Timestamp::from_millis(END))).expect("restored");
    replay(dir, "restored", "restored.2.txt").await;
}

/// Starts a node on the directory, replays `records.2.txt` and then `file`, and verifies what the node leaves behind.
async fn replay(dir: TempDir, cluster: &str, file: &str) {
    let root = dir.path().to_owned();
    let said = serde_json::from_slice(&fs::read(root.join("values.json")).expect("recorded")).expect("texts by name");
    let world = World::open(dir, END, |config| configure(config, &root, cluster)).await;
    let mut caller = Caller { http: Http::of(&world.one).await, world, said };
    for (file, any) in [("records.2.txt", ANY_IN_RECORDS), (file, &[ANY, ANY_AFTER_WRITES].concat())] {
        let mut exchanges = Exchanges::of(kept(file), any);
        while let Some(request) = exchanges.next_request() {
            // Shows where a run that timed out has stopped.
            println!("{file}: {request}");
            let mut answer = caller.ask(&request).await;
            remove_unstable(&mut answer);
            if let Some(id) = answer.pointer_mut("/body/userId").filter(|_| request.contains("/users {")) {
                *id = "a new user id".into();
            }
            exchanges.answered(&answer);
        }
        exchanges.done();
    }
    let dir = caller.world.one.stop().await;
    assert_sound(&dir.path().join("data")).await;
}

pub(super) fn configure(config: &mut Config, dir: &Path, cluster: &str) {
    config.cluster = cluster.into();
    config.canary_interval = None;
    config.wallet_enabled = true;
    config.gift_key_file = Some(dir.join("gift.key"));
    config.payload_key_directory = Some(dir.join("payload-keys"));
    // Verifying the zeros in segments of the default size takes many seconds.
    config.log_segment_bytes = 1 << 20;
    config.proposer.entry_bytes_max = 128 << 10;
}

/// Removes values that differ between runs, where other fields of the same name must still be compared.
pub(super) fn remove_unstable(answer: &mut Value) {
    match answer {
        Value::Object(fields) => {
            // A queue entry shows the stock from a cache that expires in real time.
            if fields.contains_key("mayEnter") {
                fields.retain(|name, _| !["free", "held", "earliestReturn"].contains(&name.as_str()));
            }
            fields.values_mut().for_each(remove_unstable);
        }
        Value::Array(items) => items.iter_mut().for_each(remove_unstable),
        _ => {}
    }
}

pub(super) async fn assert_sound(dir: &Path) {
    // The task that counts rejected orders outlives a stopped server briefly, and keeps the directory locked.
    let report = until(async || match verify(dir) {
        Err(Error::Directory(raft::verify::Error::InUse(_))) => None,
        report => Some(report.expect("it can be verified")),
    });
    let report = report.await;
    assert!(report.is_fine(), "{}", report.text());
}

/// Unpacks the recording into a new directory. With `GOLDEN=write`, a missing golden file is made from `RECORDING`.
pub(super) fn unpacked() -> TempDir {
    let path = kept("recording.2.txt");
    let text = if std::env::var_os("GOLDEN").is_some_and(|value| value == "write") && !path.exists() {
        let recording = std::env::var_os("RECORDING").expect("RECORDING names the output of record.py");
        let text = packed(Path::new(&recording));
        // Both tests may get here at once, and neither may read half a file.
        let file = tempfile::NamedTempFile::new_in(kept("")).expect("a file");
        fs::write(&file, &text).expect("written");
        file.persist(path).expect("renamed");
        text
    } else {
        fs::read_to_string(path).expect("a golden file")
    };
    let dir = tempfile::tempdir().expect("a directory");
    unpack(&text, dir.path());
    dir
}
