//! The data directories and the backup that `../golden/record.py` made with each release since 0.2.0: this build reads
//! them, answers as that release did, and continues the work in them.
//!
//! | file | content |
//! |---|---|
//! | `recording.N.txt` | the directories of killed nodes, keys, tokens and codes; a slightly older backup |
//! | `records.N.txt` | reads that have the same answers from the directories and from the restored backup |
//! | `exchanges.N.txt` | further requests to the nodes that opened the directories |
//! | `restored.N.txt` | further requests to the restored cluster |

use std::fs;
use std::path::Path;

use commerce_rules::gift;
use golden::Exchanges;
use scheduler::store::Read;
use serde_json::Value;
use server::restore::Options;
use tempfile::TempDir;

use super::caller::Caller;
use super::nodes::{Setup, assert_sound};
use super::{ANY, golden_file};
use crate::golden::files::{packed, unpack};
use crate::support::until;

/// The recording of a release.
pub(super) struct Recording {
    /// The `N` in the names of its files.
    pub number: u16,
    /// The data directory of each node.
    data: &'static [&'static str],
    partitions: u32,
}

pub(super) const RELEASE_2: Recording = Recording { number: 2, data: &["data"], partitions: 2 };
/// Every node has partition 0, and only one node has each other partition.
const RELEASE_3: Recording = Recording { number: 3, data: &["node-1", "node-2", "node-3"], partitions: 3 };
const RELEASE_4: Recording = Recording { number: 4, ..RELEASE_3 };
const RELEASE_5: Recording = Recording { number: 5, ..RELEASE_3 };
const RELEASE_6: Recording = Recording { number: 6, ..RELEASE_3 };
pub(super) const RELEASE_7: Recording = Recording { number: 7, ..RELEASE_3 };

/// 2031-03-05T03:00:00Z, when the recordings ended.
pub(super) const END: u64 = 1_930_446_000_000;

/// Fields of `records.N.txt` whose values may differ. Stored codes, versions and log indexes must be the same.
pub(super) const ANY_IN_RECORDS: &[&str] = &["requestId", "detail", "title", "expected", "tzdbVersion"];

/// Fields of the other request files whose values may differ, in addition to [`ANY`].
#[rustfmt::skip]
pub(super) const ANY_AFTER_WRITES: &[&str] = &[
    // Random, or derived from a log index.
    "token", "etag", "counter", "triggerId", "pollAfterMs",
    // Measured in real time.
    "schedulesPerSecondUsed",
    // Free text.
    "description", "note", "text",
];

#[tokio::test(flavor = "multi_thread")]
async fn the_directory_of_release_2_is_read_and_its_work_continues() {
    RELEASE_2.continue_directories().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_backup_of_release_2_is_restored_into_a_working_cluster() {
    RELEASE_2.restore_backup().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_directories_of_release_3_are_read_and_their_work_continues() {
    RELEASE_3.continue_directories().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_backup_of_release_3_is_restored_into_a_working_cluster() {
    RELEASE_3.restore_backup().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_directories_of_release_4_are_read_and_their_work_continues() {
    RELEASE_4.continue_directories().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_backup_of_release_4_is_restored_into_a_working_cluster() {
    RELEASE_4.restore_backup().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_directories_of_release_5_are_read_and_their_work_continues() {
    RELEASE_5.continue_directories().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_backup_of_release_5_is_restored_into_a_working_cluster() {
    RELEASE_5.restore_backup().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_directories_of_release_6_are_read_and_their_work_continues() {
    RELEASE_6.continue_directories().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_backup_of_release_6_is_restored_into_a_working_cluster() {
    RELEASE_6.restore_backup().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_directories_of_release_7_are_read_and_their_work_continues() {
    RELEASE_7.continue_directories().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_backup_of_release_7_is_restored_into_a_working_cluster() {
    RELEASE_7.restore_backup().await;
}

/// Release 0.3.0 sent this link and code when it continued from the recording. It derived them from data that an
/// erasure clears.
#[tokio::test(flavor = "multi_thread")]
async fn a_link_that_release_3_sent_after_its_backup_works_after_a_restore_and_an_erasure() {
    const LINK: &str = r#"{"token":"CR2Y3fSoQWIXC_vkDw0srLiG"}"#;
    const CODE: &str = r#"{"code":"XGGPAZS1N67RX9WR","shop":"cafe"}"#;
    let (dir, now) = (RELEASE_3.unpacked(), END + 13 * 3_600_000);
    let setup = Setup { name: "restored", data: vec!["restored/node-1"], now, ..RELEASE_3.setup(dir.path()) };
    setup.restore(&["backup"], Options::default()).expect("restored");
    let mut caller = Caller::start(setup).await;
    let erase = r#"POST /v1/namespaces/default/gift-erasure {"recipientAddress":"010-3333-4444"}"#;
    assert_eq!(caller.ask(erase).await["status"], 200);
    assert_eq!(caller.ask("POST /v1/namespaces/*/resume {}").await["status"], 200);
    caller.ask("work").await;
    caller.ask("until GIFT_STATE_SENT GET /v1/namespaces/default/gifts/gift-reserved").await;
    let page = caller.ask(&format!("POST /v1/namespaces/default/links/open {LINK}")).await;
    assert!(page["status"] == 200 && page["body"]["passedOn"] == false, "{page}");
    let redeemed = caller.ask(&format!("POST /v1/namespaces/default/redeem {CODE}")).await;
    assert!(redeemed.to_string().contains("GIFT_STATE_USED"), "{redeemed}");
    caller.nodes.stop().await;
}

impl Recording {
    async fn continue_directories(&self) {
        let dir = self.unpacked();
        self.replay(self.setup(dir.path()), "exchanges").await;
    }

    async fn restore_backup(&self) {
        let dir = self.unpacked();
        assert_sound(&dir.path().join("backup")).await;
        let setup = Setup { name: "restored", data: vec!["restored/node-1"], ..self.setup(dir.path()) };
        setup.restore(&["backup"], Options::default()).expect("restored");
        self.replay(setup, "restored").await;
    }

    /// Starts the nodes, and replays the file of records and then that of further `requests`.
    async fn replay(&self, setup: Setup, requests: &str) {
        let mut caller = Caller::start(setup).await;
        // Leaders end the notifications that the release kept for erased people, which changes the pending triggers.
        let is_cleaned = |rows: &dyn Read| Ok(gift::is_level_4_cleanup_complete(rows)? || !gift::has_gifts(rows)?);
        for partition in caller.nodes.servers.iter().flat_map(|server| server.node().partitions()) {
            let is_done =
                || partition.local_replica().is_none_or(|replica| replica.read_local(is_cleaned).expect("read"));
            until(async || is_done().then_some(())).await;
        }
        for (name, any) in [("records", ANY_IN_RECORDS), (requests, &[ANY, ANY_AFTER_WRITES].concat())] {
            let file = format!("{name}.{}.txt", self.number);
            let mut exchanges = Exchanges::of(golden_file(&file), any);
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
        caller.nodes.stop().await;
    }

    /// Returns the recorded cluster in the folder into which it was unpacked.
    pub(super) fn setup(&self, root: &Path) -> Setup {
        Setup {
            root: root.into(),
            name: "bosingak",
            data: self.data.to_vec(),
            partitions: self.partitions,
            now: END,
            recording: Some(self.number),
        }
    }

    /// Unpacks the recording into a new folder. With `GOLDEN=write`, a missing golden file is made from `RECORDING`.
    pub(super) fn unpacked(&self) -> TempDir {
        let path = golden_file(&format!("recording.{}.txt", self.number));
        if std::env::var_os("GOLDEN").is_some_and(|value| value == "write") && !path.exists() {
            let recording = std::env::var_os("RECORDING").expect("RECORDING names the output of record.py");
            fs::write(&path, packed(Path::new(&recording))).expect("written");
        }
        let dir = tempfile::tempdir().expect("a directory");
        unpack(&fs::read_to_string(path).expect("a golden file"), dir.path());
        dir
    }
}

/// Removes values that differ between runs, where other fields of the same name must still be compared.
pub(super) fn remove_unstable(answer: &mut Value) {
    match answer {
        Value::Object(fields) => {
            // A queue entry shows the stock from a cache that expires in real time.
            if fields.contains_key("mayEnter") {
                fields.retain(|name, _| !["free", "held", "earliestReturn"].contains(&name.as_str()));
            }
            // The usage of a namespace is measured in real time, and estimated from files.
            if fields.contains_key("writtenBytes") {
                for figure in fields.values_mut().filter(|value| value.is_string()) {
                    *figure = "a figure".into();
                }
            }
            fields.values_mut().for_each(remove_unstable);
        }
        Value::Array(items) => items.iter_mut().for_each(remove_unstable),
        _ => {}
    }
}
