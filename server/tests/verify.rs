//! `verify` on directories that a real node wrote. It changes nothing, and rejects a directory that is in use. Any
//! damage is either reported or harmless: a node that starts on the directory has the same rows.

use std::fs;
use std::path::Path;
use std::process::Command as Process;
use std::time::{Duration, Instant};

use bytes::Bytes;
use node::replica::machine::{PartitionMachine, StoreReadAdapter};
use node::time::clock::Clock;
use proto::v1;
use proto::v1::scheduler_service_client::SchedulerServiceClient;
use raft::{Health, Node};
use scheduler::command::run_codec::{self, Success};
use scheduler::command::*;
use scheduler::lane::{Class, LaneId, Position, TopicId};
use scheduler::read;
use scheduler::reply::Reply;
use server::start::{Listeners, Server};
use server::verify::{Error, verify};
use tempfile::TempDir;

use crate::bare_node::{self, LIMIT, PARTITIONS, leads, propose};
use crate::golden::files::tree;

/// The number of rounds of trigger commands.
const ROUNDS: u64 = 30;
/// The time of the last entry.
const END: u64 = 1_030_000;

async fn open(dir: &Path) -> Result<Node<PartitionMachine>, raft::Error> {
    bare_node::open("test", dir, |config| {
        (config.checkpoints.after_applied_bytes, config.log.segments_max) = (100 << 10, 4)
    })
    .await
}

fn schedule(id: String, at: u64) -> CommandKind {
    CommandKind::Schedule(Schedule {
        namespace: "shop".into(),
        id,
        topic: "mail".into(),
        when: Some(When::At(at)),
        priority: 1,
        fingerprint: 1,
        // The payload compresses badly, so that tables have more than a few blocks.
        payload: Bytes::from(
            (0..400u64).map(|n| (n.wrapping_mul(at | 1).wrapping_mul(0x9e37_79b9) >> 13) as u8).collect::<Vec<_>>(),
        ),
        ..Schedule::default()
    })
}

fn cancel(id: String) -> CommandKind {
    CommandKind::Cancel(Cancel { namespace: "shop".into(), id, ..Cancel::default() })
}

/// Fills a partition with scheduled, completed, retried, failed and cancelled triggers.
async fn run_workload(node: &Node<PartitionMachine>, partition: u32) {
    let lane = LaneId::new(TopicId(0), Class::Normal);
    let mut time = END - ROUNDS * 1_000;
    for round in 0..ROUNDS {
        let due = |place: u64| time + if place.is_multiple_of(2) { place } else { 60_000 * (1 + place) };
        let new = (0..16).map(|place| schedule(format!("{round}-{place}"), due(place))).collect();
        let replies = propose(node, partition, time, new).await.unwrap().replies;
        time += 1_000;
        let scheduled = |place: usize| match &replies[place] {
            Reply::Scheduled { receipt, .. } => Position { due: receipt.due, generation: receipt.generation },
            other => panic!("{other:?}"),
        };
        let report = |place: usize| DeliveryRef {
            namespace: "shop".into(),
            id: format!("{round}-{place}"),
            generation: scheduled(place).generation.number(),
            fencing_token: Some(FencingToken { epoch: 1, term: 1, counter: 1 }),
            attempt: 1,
            executor: "e".into(),
            delivered_ms: None,
        };
        let successes: Vec<_> = [0, 2, 4, 6, 8]
            .map(|place| Success {
                position: scheduled(place),
                executor: "e".into(),
                token_counter: place as u64,
                delivered_at: None,
            })
            .into();
        let mut commands = vec![
            CommandKind::CompleteRun(run_codec::encode(lane, 1, 1, successes.iter())),
            CommandKind::Complete(Complete {
                delivery: Some(report(10)),
                business_command: Bytes::new(),
                output: Bytes::new(),
            }),
            CommandKind::Retry(Retry { delivery: Some(report(12)), retry_after_ms: 70_000, ..Retry::default() }),
            CommandKind::Fail(Fail { delivery: Some(report(14)), error: "no".into() }),
            cancel(format!("{round}-1")),
        ];
        if round % 3 != 2 {
            let floor = scheduled(6);
            let (due, generation) = (floor.due.as_millis(), floor.generation.number());
            commands.push(CommandKind::RaiseFloor(RaiseFloor { lane: lane.number(), due, generation }));
        }
        let replies = propose(node, partition, time, commands).await.unwrap().replies;
        assert!(!replies.iter().any(|reply| matches!(reply, Reply::Refused(_))), "{replies:?}");
    }
}

/// Creates a directory with tables, a purged log of several segments, and entries that exist only in the log.
async fn directory() -> TempDir {
    let dir = tempfile::tempdir().unwrap();
    let node = open(dir.path()).await.unwrap();
    for partition in 0..PARTITIONS {
        run_workload(&node, partition).await;
    }
    // A periodic task writes this file. Without the wait, only a slow run would damage it.
    let begun = Instant::now();
    while !dir.path().join("COUNTERS").exists() {
        assert!(begun.elapsed() < LIMIT, "the node wrote no COUNTERS");
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    node.shutdown().await;
    dir
}

/// Starts a node on the directory and returns the digest of each partition. Returns `None` if the node fails to start
/// or halts.
async fn digests(dir: &Path) -> Option<Vec<[u8; 32]>> {
    let node = open(dir).await.ok()?;
    let mut digests = Vec::new();
    for partition in 0..PARTITIONS {
        let group = node.group(partition)?;
        let begun = Instant::now();
        // On a busy machine the node may lose and regain leadership.
        while leads(&node, partition).await.is_none() || group.read_barrier().await.is_err() {
            if matches!(group.status().health, Health::Halted(_)) || begun.elapsed() > LIMIT {
                return None;
            }
        }
        digests.push(read::digest(&StoreReadAdapter(&group.store_if_open()?)).ok()?);
    }
    node.shutdown().await;
    Some(digests)
}

fn copy(from: &Path) -> TempDir {
    let to = tempfile::tempdir().unwrap();
    for (path, bytes) in tree(from) {
        let path = to.path().join(path.strip_prefix(from).unwrap());
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, bytes).unwrap();
    }
    to
}

/// A SplitMix64 random number generator.
struct Random(u64);

impl Random {
    fn below(&mut self, end: usize) -> usize {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut bits = self.0;
        bits = (bits ^ bits >> 30).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        bits = (bits ^ bits >> 27).wrapping_mul(0x94d0_49bb_1331_11eb);
        ((bits ^ bits >> 31) % end as u64) as usize
    }
}

/// Damages one file and returns a description of the damage.
fn damage(dir: &Path, random: &mut Random) -> String {
    let files: Vec<_> = tree(dir).into_iter().filter(|(_, bytes)| !bytes.is_empty()).collect();
    let (path, mut bytes) = files[random.below(files.len())].clone();
    // Most of a log segment is preallocated zeros.
    let used = bytes.iter().rposition(|byte| *byte != 0).map_or(1, |last| last + 1);
    let at = random.below(used);
    let what = match random.below(10) {
        0 => {
            bytes.truncate(at);
            format!("cut to {at} bytes")
        }
        1 => {
            let page = at / 4_096 * 4_096..bytes.len().min(at / 4_096 * 4_096 + 4_096);
            bytes[page.clone()].fill(0);
            format!("zeros in {page:?}")
        }
        2 => {
            let range = at..bytes.len().min(at + 20);
            bytes[range.clone()].fill(0);
            format!("zeros in {range:?}")
        }
        _ => {
            let bit = random.below(8);
            bytes[at] ^= 1 << bit;
            format!("bit {bit} of byte {at}")
        }
    };
    fs::write(&path, bytes).unwrap();
    format!("{}: {what}", path.strip_prefix(dir).unwrap().display())
}

/// Fails if the checksums of tables, the log or the small files are not checked. Rows would then be lost silently.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn damage_is_reported_or_harmless() {
    let whole = directory().await;
    let report = verify(whole.path()).unwrap();
    assert!(report.is_intact_and_consistent(), "{}", report.text());
    let expected = digests(copy(whole.path()).path()).await.expect("a copy starts");

    let seed = std::env::var("SEED").ok().and_then(|seed| seed.parse().ok()).unwrap_or(1);
    let flips = std::env::var("FLIPS").ok().and_then(|flips| flips.parse().ok()).unwrap_or(80u64);
    let (mut reported, mut harmless) = (0, 0);
    for flip in 0..flips {
        let dir = copy(whole.path());
        let what = damage(dir.path(), &mut Random(seed << 32 | flip));
        let what = format!("seed {seed}, flip {flip}, {what}");
        let before = tree(dir.path());
        let report = verify(dir.path()).unwrap();
        assert!(tree(dir.path()) == before, "{what}: verify changed something");
        if report.is_intact_and_consistent() {
            let found = digests(dir.path()).await;
            assert_eq!(found.as_ref(), Some(&expected), "{what}: not reported, and not harmless\n{}", report.text());
            harmless += 1;
        } else {
            reported += 1;
        }
    }
    println!("{reported} reported, {harmless} harmless");
    assert!(reported > flips / 4 && harmless > 0, "{reported} reported, {harmless} harmless");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_directory_that_a_start_rejects_is_not_fine_but_can_be_restored() {
    let whole = directory().await;
    for file in ["COUNTERS", "CONFLICT"] {
        let dir = copy(whole.path());
        fs::write(dir.path().join(file), "some text\n").unwrap();
        assert!(open(copy(dir.path()).path()).await.is_err(), "{file}");
        let report = verify(dir.path()).unwrap();
        assert!(!report.is_intact_and_consistent(), "{}", report.text());

        let restored = tempfile::tempdir().unwrap();
        let mut restore = Process::new(env!("CARGO_BIN_EXE_bosingakd"));
        restore.args(["restore", "--cluster", "restored", "--from"]).arg(dir.path()).arg("--data").arg(restored.path());
        let output = restore.output().unwrap();
        assert!(output.status.success(), "{file}: {}", String::from_utf8_lossy(&output.stderr));
    }
}

/// Fails if opening RocksDB for reading writes a `LOG` file.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nothing_is_changed_and_a_directory_in_use_is_rejected() {
    let dir = tempfile::tempdir().unwrap();
    assert!(matches!(verify(dir.path()), Err(Error::Directory(raft::verify::Error::NotADataDirectory(_)))));
    assert!(matches!(verify(&dir.path().join("none")), Err(Error::Directory(raft::verify::Error::Io { .. }))));
    let node = open(dir.path()).await.unwrap();
    for partition in 0..PARTITIONS {
        run_workload(&node, partition).await;
    }
    assert!(matches!(verify(dir.path()), Err(Error::Directory(raft::verify::Error::InUse(_)))));
    let code = |arguments: &[&str]| {
        let run = Process::new(env!("CARGO_BIN_EXE_bosingakd")).args(arguments).output().unwrap();
        (run.status.code(), String::from_utf8(run.stdout).unwrap(), String::from_utf8(run.stderr).unwrap())
    };
    let data = dir.path().to_str().unwrap();
    let (in_use, _, error) = code(&["verify", "--data", data]);
    assert_eq!(in_use, Some(2), "{error}");
    assert!(error.contains("in use"), "{error}");
    assert_eq!(code(&["verify"]).0, Some(2));
    node.shutdown().await;
    drop(node);

    let before = tree(dir.path());
    let (fine, text, _) = code(&["verify", "--data", data]);
    assert!(fine == Some(0) && text.ends_with("\nfine\n"), "{text}");
    assert!(text.contains("node 1 of cluster \"test\", 2 partitions"), "{text}");
    let (_, text, _) = code(&["verify", "--json", "--data", data]);
    let json: serde_json::Value = serde_json::from_str(&text).unwrap();
    assert_eq!((&json["fine"], json["partitions"].as_array().unwrap().len()), (&true.into(), 2));
    assert!(json["partitions"][0]["triggers"].as_u64() > Some(100), "{json}");
    assert!(json["tables"]["files"].as_u64() > Some(0), "there are tables to be damaged: {json}");
    assert!(tree(dir.path()) == before, "verify changed something");

    let node_file = dir.path().join("NODE");
    fs::write(&node_file, fs::read_to_string(&node_file).unwrap().replace("cluster test", "cluster rest")).unwrap();
    let (damaged, text, _) = code(&["verify", "--data", data]);
    assert!(damaged == Some(1) && text.contains("DAMAGE: NODE: "), "{text}");
}

/// Damages the middle of every large table, so that the node starts and finds the damage only later. The start reads
/// metadata and the first block of 16 KiB, which may be the middle of a smaller table. Each partition's first
/// checkpoint is large enough; the size of the last one depends on timing.
fn damage_tables(dir: &Path) {
    for (path, mut bytes) in tree(dir) {
        if path.extension().is_some_and(|extension| extension == "sst") && bytes.len() > 64 << 10 {
            // Damage three blocks, because a single one may hold only rows that no command reads.
            let eighth = bytes.len() / 8;
            (3..=5).for_each(|place| bytes[place * eighth] ^= 1);
            fs::write(path, bytes).unwrap();
        }
    }
}

/// A replica that reads a wrong checksum returns an error. If it was applying an entry, it halts.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_damaged_row_is_never_answered() {
    let dir = directory().await;
    let truth = copy(dir.path());
    damage_tables(dir.path());
    let report = verify(dir.path()).unwrap();
    assert!(report.text().contains("checksum mismatch"), "{}", report.text());

    let sound = open(truth.path()).await.unwrap();
    leads(&sound, 0).await.unwrap();
    sound.group(0).unwrap().read_barrier().await.unwrap();
    let sound_store = sound.group(0).unwrap().store_if_open().unwrap();
    let ids: Vec<String> = (0..ROUNDS).flat_map(|round| (0..16).map(move |place| format!("{round}-{place}"))).collect();

    let node = open(dir.path()).await.expect("the damage is found only after the start");
    let group = node.group(0).unwrap();
    let halted = || matches!(group.status().health, Health::Halted(_));
    let begun = Instant::now();
    let mut compared = false;
    // A checkpoint or a compaction may find the damage first. The whole node must then exit.
    let fatal = node.watch_fatal_error();
    let ends = || fatal.borrow().is_some();
    while !halted() && !ends() {
        assert!(begun.elapsed() < LIMIT, "no command met a damaged row");
        if leads(&node, 0).await.is_none() || group.read_barrier().await.is_err() {
            continue;
        }
        let Some(store) = group.store_if_open() else { continue };
        for id in ids.iter().filter(|_| !compared) {
            match read::get_trigger(&StoreReadAdapter(&store), "shop", id) {
                Ok(view) => assert_eq!(view, read::get_trigger(&StoreReadAdapter(&sound_store), "shop", id).unwrap()),
                Err(error) => assert!(error.to_string().contains("checksum"), "{error}"),
            }
        }
        compared = true;
        // `RunNow` on a trigger that has not fired has to read its row.
        for id in &ids {
            let (namespace, id) = ("shop".to_owned(), id.clone());
            let command = CommandKind::RunNow(RunNow { namespace, id, ..RunNow::default() });
            if halted() || propose(&node, 0, END, vec![command]).await.is_err() {
                break;
            }
        }
    }
    assert!(ends() || group.store_if_open().is_none() && group.read_barrier().await.is_err());
    node.shutdown().await;
    drop(sound_store);
    sound.shutdown().await;
}

/// In a full server, an unreadable row is an error for the caller, and the replica halts so that another node can lead
/// and deliver.
///
/// Fails if `Replica::read_local` and the dispatcher only return the error.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_server_that_reads_a_damaged_row_stops_the_replica() {
    let dir = directory().await;
    damage_tables(dir.path());
    let mut config = node::config::Config::for_tests(dir.path().to_owned());
    (config.cluster_name, config.node_id, config.partition_count, config.canary_interval) =
        ("test".into(), 1, PARTITIONS, None);
    let listeners = Listeners::bind(&config).await.unwrap();
    let started = Server::start(config, listeners, Clock::real()).await;
    let server = started.expect("the damage is found only after the start");
    let address = format!("http://{}", server.addresses().client);
    let channel = tonic::transport::Channel::from_shared(address).unwrap().connect_lazy();
    let mut scheduler = SchedulerServiceClient::new(channel);
    let halted = |partition| {
        let group = server.node().raft().group(partition).unwrap();
        matches!(group.status().health, Health::Halted(_))
    };
    // If a checkpoint or a compaction cannot read a table, the disk is at fault and the whole node must exit.
    let fatal = server.node().raft().watch_fatal_error();
    let ends = || fatal.borrow().is_some();
    let begun = Instant::now();
    let mut answered = 0;
    while !ends() && !(0..PARTITIONS).all(halted) {
        assert!(begun.elapsed() < LIMIT, "{answered} answers, and a replica still serves");
        for (round, place) in (0..ROUNDS).flat_map(|round| (0..16u64).map(move |place| (round, place))) {
            let request =
                v1::GetRequest { namespace: "shop".into(), id: format!("{round}-{place}"), with_history: false };
            if let Ok(reply) = scheduler.get(request).await {
                answered += 1;
                let content = reply.into_inner().trigger.unwrap();
                assert_eq!(content.id, format!("{round}-{place}"));
            }
        }
    }
    server.stop_without_handover().await;
}
