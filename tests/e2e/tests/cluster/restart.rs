//! Restarts after all nodes are killed at once, and after a torn write to the log.

use std::io::{Seek, SeekFrom, Write};
use std::path::{Path, PathBuf};

use checkers::Options as Allowed;
use e2e::{PATIENCE, Scene, in_ms};
use harness::caller;
use harness::cluster::Options;
use harness::worker::Act;
use proto::v1;

/// Kills all nodes in the middle of a burst. After the restart, every acknowledged trigger exists and the burst
/// completes.
///
/// Fails if entries after the last flush are not replayed.
///
/// A kill keeps the page cache, so this test cannot detect an acknowledgement before its sync.
/// `a_power_failure_at_any_call_loses_nothing_acknowledged` in `raft/tests/log_power.rs` does.
#[tokio::test]
async fn all_three_killed_at_once_and_restarted() {
    const BURST: u64 = 1_000;
    let mut scene = Scene::three().await.unwrap();
    let worker = scene.worker("e1", "all", |_| Act::Succeed).await.unwrap();
    scene.schedule("later", 100, in_ms(3_600_000)).await;
    scene.schedule("all", BURST, in_ms(2_000)).await;
    scene.until("first completions", PATIENCE, |history| history.completions.len() >= 50).await.unwrap();
    scene.cluster.kill_all().unwrap();
    for id in scene.cluster.ids() {
        scene.cluster.spawn(id).unwrap();
    }
    scene.cluster.ready().await.unwrap();
    scene
        .until("completion of the burst", PATIENCE, |history| {
            let mut done: Vec<&str> = history.completions.iter().map(|one| one.trigger.id.as_str()).collect();
            done.sort_unstable();
            done.dedup();
            done.len() as u64 == BURST
        })
        .await
        .unwrap();
    drop(worker);
    scene.verdict(&Allowed::default()).await;
}

/// Kills each node in turn and zeroes the end of its newest log record, as a torn write would. The node restarts and
/// catches up, and nothing that a majority acknowledged is lost.
///
/// Fails if replay stops the node at an incomplete record instead of truncating the log there.
#[tokio::test]
async fn torn_last_log_record() {
    let mut scene = Scene::three().await.unwrap();
    let _worker = scene.worker("e1", "torn", |_| Act::Succeed).await.unwrap();
    for (node, torn_bytes) in [(1, 1), (2, 7), (3, 40)] {
        let topic = format!("torn-{node}");
        scene.schedule(&topic, 40, in_ms(3_600_000)).await;
        scene.cluster.kill(node).unwrap();
        // The other two nodes acknowledge these triggers, and with them all earlier entries.
        scene.schedule(&format!("{topic}-without"), 20, in_ms(3_600_000)).await;
        tear(&scene.cluster.node(node).data(), torn_bytes);
        scene.cluster.spawn(node).unwrap();
        scene.cluster.ready().await.unwrap();
    }
    scene.schedule("torn", 50, in_ms(100)).await;
    scene.until("completion of what came last", PATIENCE, |history| history.completions.len() >= 50).await.unwrap();
    scene.verdict(&Allowed::default()).await;
}

/// Fails if changes are retained only while a client watches, or if a cursor is valid only in the process that issued
/// it.
#[tokio::test]
async fn a_watch_resumes_from_the_cursor_of_a_killed_node() {
    let mut scene = Scene::with(Options { nodes: 1, partitions: 1, ..Options::default() }).await.unwrap();
    let endpoint = scene.cluster.node(1).endpoint();
    let watch = async |cursor| {
        let request = v1::WatchRequest { cursor, ..Default::default() };
        caller::scheduler(caller::channel(&endpoint).unwrap()).watch(request).await.unwrap().into_inner()
    };
    scene.schedule("before", 3, in_ms(3_600_000)).await;
    let mut events = watch(String::new()).await;
    for _ in 0..3 {
        assert_eq!(events.message().await.unwrap().unwrap().kind(), v1::WatchEventKind::Listed);
    }
    let synced = events.message().await.unwrap().unwrap();
    assert_eq!(synced.kind(), v1::WatchEventKind::Synced);

    scene.cluster.kill(1).unwrap();
    scene.cluster.spawn(1).unwrap();
    scene.cluster.ready().await.unwrap();
    let ids = ["after-0", "after-1", "after-2"];
    for id in ids {
        scene.session(1).schedule(harness::record::request(id, "after", in_ms(3_600_000))).await.unwrap();
    }
    let mut events = watch(synced.cursor).await;
    for id in ids {
        let event = events.message().await.unwrap().unwrap();
        assert_eq!((event.kind(), event.trigger.unwrap().id), (v1::WatchEventKind::Changed, id.to_owned()));
    }
}

/// Zeroes the last `torn_bytes` bytes that were written to the newest log file.
fn tear(data: &Path, torn_bytes: usize) {
    let newest = newest_log_file(data).expect("a log file");
    let bytes = std::fs::read(&newest).unwrap();
    let end = written(&bytes);
    assert!(end > torn_bytes, "{} holds {end} bytes", newest.display());
    let mut file = std::fs::File::options().write(true).open(&newest).unwrap();
    file.seek(SeekFrom::Start((end - torn_bytes) as u64)).unwrap();
    file.write_all(&vec![0; torn_bytes]).unwrap();
}

/// Returns the length without the preallocated zeros at the end.
fn written(bytes: &[u8]) -> usize {
    bytes.iter().rposition(|byte| *byte != 0).map_or(0, |at| at + 1)
}

/// Returns the log segment with the highest number, which was written last.
fn newest_log_file(data: &Path) -> Option<PathBuf> {
    let entries = std::fs::read_dir(data.join("log")).ok()?;
    entries
        .flatten()
        .map(|entry| entry.path())
        .filter(|path| path.extension().is_some_and(|ending| ending == "log"))
        .max()
}
