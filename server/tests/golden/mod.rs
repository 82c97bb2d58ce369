//! Compatibility with a data directory of format 1, written by an old build. The current build must verify it, read the
//! same triggers from it, and continue to use it.
//!
//! `tests/golden/directory.1.txt` holds the files of the directory, and `triggers.1.txt` lists its triggers. Never edit
//! these golden files: a new format gets new files and a new test here. `GOLDEN=write cargo test … golden` writes
//! missing files.

pub mod files;

use std::fmt::Write as _;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::Instant;

use bytes::Bytes;
use files::{packed, tree, unpack};
use node::replica::machine::{EntryReplies, PartitionMachine, StoreReadAdapter};
use raft::Node;
use scheduler::command::run_codec::{self, Success};
use scheduler::command::*;
use scheduler::lane::{Class, LaneId, Position, TopicId};
use scheduler::read::{self, ListQuery, TriggerView};
use scheduler::reply::{Reply, TriggerStatus};
use server::verify::verify;

use crate::bare_node::{self, LIMIT, PARTITIONS};

/// The time of the first entry.
const BEGIN: u64 = 1_000_000;

pub fn golden_file(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/golden").join(name)
}

async fn open(dir: &Path) -> Node<PartitionMachine> {
    bare_node::open("kept", dir, |config| config.checkpoints.after_applied_bytes = 48 << 10).await.expect("it opens")
}

/// Shuts the node down and releases its data directory.
async fn close(node: Node<PartitionMachine>) {
    node.shutdown().await;
    drop(node);
}

async fn propose(node: &Node<PartitionMachine>, partition: u32, time: u64, commands: Vec<CommandKind>) -> EntryReplies {
    let answers = bare_node::propose(node, partition, time, commands).await.expect("it is applied");
    let refused = answers.replies.iter().any(|reply| matches!(reply, Reply::Refused(_)));
    assert!(!refused, "{:?}", answers.replies);
    answers
}

/// Returns a request id (a UUIDv7) with the timestamp `time`.
fn request(time: u64, number: u8) -> Bytes {
    let [.., a, b, c, d, e, f] = time.to_be_bytes();
    Bytes::copy_from_slice(&[a, b, c, d, e, f, 0x70, 0, 0x80, 0, 0, 0, 0, 0, 0, number])
}

fn schedule(id: &str, topic: &str, at: u64) -> Schedule {
    Schedule {
        namespace: "shop".into(),
        id: id.into(),
        topic: topic.into(),
        when: Some(When::At(at)),
        priority: 1,
        fingerprint: 0x0123_4567_89ab_cdef,
        payload: Bytes::from(format!("payload of {id}")),
        ..Schedule::default()
    }
}

fn settings(rate_milli_per_second: u64, paused: bool) -> TopicSettings {
    TopicSettings {
        rate_milli_per_second,
        paused,
        retention_ms: 86_400_000,
        ..scheduler::record::default_topic_settings()
    }
}

/// Applies every kind of trigger command once.
async fn run_workload(node: &Node<PartitionMachine>, partition: u32) {
    let namespace = || "shop".to_owned();
    let set = |topic: &str, settings| {
        let (topic, settings) = (topic.to_owned(), Some(settings));
        CommandKind::SetTopic(SetTopic { namespace: namespace(), topic, version: 1, settings })
    };
    let topics =
        vec![set("mail", settings(0, false)), set("slow", settings(500, false)), set("held", settings(0, true))];
    propose(node, partition, BEGIN, topics).await;

    let time = BEGIN + 1_000;
    let (now, later) = (time + 10, time + 86_400_000);
    let local = Some(LocalTime {
        date_time: "1970-01-02T09:16:41".into(),
        zone: "Asia/Seoul".into(),
        policy: 1,
        tzdb_version: "2026a".into(),
    });
    let retry = Some(RetryPolicy { max_attempts: 3, initial_backoff_ms: 500, ..RetryPolicy::default() });
    let labels = vec![Label { key: "kind".into(), value: "gift".into() }];
    let mut new: Vec<Schedule> =
        ["run-1", "run-2", "run-3", "done", "retried", "given-up", "brought-back", "dropped", "fired"]
            .into_iter()
            .map(|id| schedule(id, "mail", now))
            .collect();
    new.extend(["cancelled", "moved", "hurried"].map(|id| schedule(id, "mail", later)));
    new.extend(["slow-1", "slow-2"].map(|id| schedule(id, "slow", now)));
    new.push(schedule("held", "held", now));
    new.push(Schedule { local_time: local, labels, retry, ..schedule("waits", "mail", later) });
    new.push(Schedule { priority: 0, shard_key: "customer-9".into(), ..schedule("high", "mail", later + 1) });
    new.push(Schedule { priority: 2, dead_letter_lateness_ms: 60_000, ..schedule("low", "mail", later + 2) });
    let replies =
        propose(node, partition, time, new.iter().cloned().map(CommandKind::Schedule).collect()).await.replies;
    let position = |id: &str| match &replies[new.iter().position(|one| one.id == id).expect("scheduled")] {
        Reply::Scheduled { receipt, .. } => Position { due: receipt.due, generation: receipt.generation },
        other => panic!("{other:?}"),
    };

    let time = time + 1_000;
    let token = Some(FencingToken { epoch: 1, term: 1, counter: 7 });
    let report = |id: &str| {
        Some(DeliveryRef {
            namespace: namespace(),
            id: id.into(),
            generation: position(id).generation.number(),
            fencing_token: token,
            attempt: 1,
            executor: "e-1".into(),
            delivered_ms: None,
        })
    };
    let run: Vec<_> = ["run-1", "run-2", "run-3"]
        .map(|id| Success { position: position(id), executor: "e-2".into(), token_counter: 9, delivered_at: None })
        .into();
    let lane = LaneId::new(TopicId(0), Class::Normal);
    let floor = position("done");
    let slow = position("slow-1");
    let fail = |id: &str| CommandKind::Fail(Fail { delivery: report(id), error: "never".into() });
    let commands = vec![
        CommandKind::CompleteRun(run_codec::encode(lane, 1, 1, run.iter())),
        CommandKind::Complete(Complete {
            delivery: report("done"),
            business_command: Bytes::new(),
            output: Bytes::new(),
        }),
        CommandKind::Retry(Retry {
            delivery: report("retried"),
            error: "busy".into(),
            retry_after_ms: 70_000,
            ..Retry::default()
        }),
        fail("given-up"),
        fail("brought-back"),
        fail("dropped"),
        CommandKind::Cancel(Cancel {
            namespace: namespace(),
            id: "cancelled".into(),
            request_id: request(time, 1),
            ..Cancel::default()
        }),
        CommandKind::Reschedule(Reschedule {
            namespace: namespace(),
            id: "moved".into(),
            request_id: request(time, 2),
            when: Some(When::After(3_600_000)),
            ..Reschedule::default()
        }),
        CommandKind::RunNow(RunNow { namespace: namespace(), id: "hurried".into(), ..RunNow::default() }),
        CommandKind::Requeue(Requeue { namespace: namespace(), id: "brought-back".into(), ..Requeue::default() }),
        CommandKind::Drop(Drop { namespace: namespace(), id: "dropped".into(), ..Drop::default() }),
        CommandKind::Release(Release {
            lane: LaneId::new(TopicId(1), Class::Normal).number(),
            due: slow.due.as_millis(),
            generation: slow.generation.number(),
        }),
        CommandKind::RaiseFloor(RaiseFloor {
            lane: lane.number(),
            due: floor.due.as_millis(),
            generation: floor.generation.number(),
        }),
    ];
    propose(node, partition, time, commands).await;
}

/// Fills the log until it has several segments and its start can be purged.
async fn fill(node: &Node<PartitionMachine>, partition: u32) {
    for number in 0..10 {
        let time = BEGIN + 3_000 + number;
        let payload = Bytes::from(vec![0; 12 << 10]);
        let filler = Schedule { payload, ..schedule(&format!("filler-{number}"), "mail", BEGIN + 90_000_000 + number) };
        propose(node, partition, time, vec![CommandKind::Schedule(filler)]).await;
    }
}

/// Returns whether the first log segment was purged, which requires a checkpoint of every partition.
fn is_cut(dir: &Path) -> bool {
    !dir.join("log/segment-0000000001.log").exists()
}

fn tables(dir: &Path, partition: u32) -> usize {
    let rows = tree(&dir.join("state").join(partition.to_string()));
    rows.keys().filter(|path| path.extension().is_some_and(|extension| extension == "sst")).count()
}

/// Returns one line for each readable trigger, partition by partition.
async fn triggers(node: &Node<PartitionMachine>) -> String {
    let mut text = String::new();
    for partition in 0..PARTITIONS {
        let group = node.group(partition).expect("there");
        let begun = Instant::now();
        // On a busy machine the node may lose and regain leadership.
        while group.read_barrier().await.is_err() {
            assert!(begun.elapsed() < LIMIT, "nobody leads partition {partition}");
        }
        let store = group.store_if_open().expect("there");
        let query = ListQuery { namespace: "shop".into(), ..ListQuery::default() };
        let mut after = None;
        loop {
            let page = read::list(&StoreReadAdapter(&store), &query, after).expect("rows can be read");
            page.items.iter().for_each(|view| line(&mut text, partition, view));
            after = page.next_cursor;
            if after.is_none() {
                break;
            }
        }
    }
    text
}

fn line(text: &mut String, partition: u32, view: &TriggerView) {
    let TriggerView {
        topic,
        id,
        first_attempt_class: class,
        state,
        due,
        generation,
        failed_attempts: attempt,
        receipt,
        ..
    } = view;
    let content = view.content.clone().unwrap_or_default();
    let labels: Vec<String> = content.labels.iter().map(|label| format!("{}={}", label.key, label.value)).collect();
    let payload = match std::str::from_utf8(&content.payload) {
        Ok(text) if text.len() < 40 => format!("{text:?}"),
        _ => format!("{} bytes", content.payload.len()),
    };
    let local =
        content.local_time.map(|local| format!(" local={}[{}]", local.date_time, local.zone)).unwrap_or_default();
    let (due, number, decided, executor) = (due.as_millis(), generation.number(), receipt.log_index, &receipt.executor);
    // Writing to a String cannot fail.
    let _ = writeln!(
        text,
        "{partition} {topic} {id} {class:?} {state:?} due={due} generation={number} attempt={attempt} entry={decided} \
         executor={executor:?} error={:?} shard_key={:?} payload={payload} labels={labels:?}{local}",
        view.last_error, content.shard_key,
    );
}

/// Writes the golden files if `GOLDEN=write` is set and they are missing.
async fn keep(directory: &Path, listed: &Path) {
    if std::env::var_os("GOLDEN").is_none_or(|value| value != "write") || directory.exists() {
        return;
    }
    let dir = tempfile::tempdir().expect("made");
    let node = open(dir.path()).await;
    for partition in 0..PARTITIONS {
        run_workload(&node, partition).await;
        fill(&node, partition).await;
    }
    let begun = Instant::now();
    while !is_cut(dir.path()) {
        assert!(begun.elapsed() < LIMIT, "the log was not cut");
        tokio::task::yield_now().await;
    }
    for partition in 0..PARTITIONS {
        // Add a trigger that exists only in the log.
        let newest = CommandKind::Schedule(schedule("newest", "mail", BEGIN + 5_000));
        propose(&node, partition, BEGIN + 4_000, vec![newest]).await;
    }
    close(node).await;
    fs::create_dir_all(directory.parent().expect("below the crate")).expect("made");
    fs::write(directory, packed(dir.path())).expect("written");
    let node = open(dir.path()).await;
    fs::write(listed, triggers(&node).await).expect("written");
    close(node).await;
}

/// Fails if a log file, a RocksDB file, another file of the data directory or a row is no longer read as it was
/// written.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_directory_of_format_1_is_read_and_written() {
    let (directory, listed) = (golden_file("directory.1.txt"), golden_file("triggers.1.txt"));
    keep(&directory, &listed).await;
    let dir = tempfile::tempdir().expect("made");
    unpack(&fs::read_to_string(directory).expect("kept"), dir.path());

    let report = verify(dir.path()).expect("it can be looked through");
    assert!(report.is_intact_and_consistent(), "{}", report.text());
    assert!((0..PARTITIONS).all(|partition| tables(dir.path(), partition) > 0), "tables are part of it");
    assert!(is_cut(dir.path()), "and a log whose beginning is gone");

    let node = open(dir.path()).await;
    assert_eq!(triggers(&node).await, fs::read_to_string(listed).expect("kept"));
    for partition in 0..PARTITIONS {
        // 400 days later, waiting triggers have fired, the retry is due, and ended triggers are past their retention.
        let answers = propose(
            &node,
            partition,
            BEGIN + 400 * 86_400_000,
            vec![CommandKind::Schedule(schedule("new", "mail", 0))],
        );
        assert_eq!(answers.await.replies.len(), 1);
        let store = node.group(partition).expect("there").store_if_open().expect("there");
        let state = |id: &str| {
            read::get_trigger(&StoreReadAdapter(&store), "shop", id).expect("readable").map(|view| view.state)
        };
        for id in ["waits", "high", "low", "moved", "fired", "newest", "new"] {
            assert_eq!(state(id), Some(TriggerStatus::Fired), "{id}");
        }
        assert_eq!(
            (state("retried"), state("given-up")),
            (Some(TriggerStatus::Retrying), Some(TriggerStatus::DeadLettered))
        );
        assert_eq!((state("done"), state("cancelled"), state("run-1")), (None, None, None));
    }
    close(node).await;
    let report = verify(dir.path()).expect("it can be looked through");
    assert!(report.is_intact_and_consistent(), "{}", report.text());
}
