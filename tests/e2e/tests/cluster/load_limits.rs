//! Overload and low disk space.

use std::time::Duration;

use e2e::{PATIENCE, Scene, in_ms};
use futures::{StreamExt, stream};
use harness::call::Problem;
use harness::cluster::Options;
use harness::worker::Act;
use harness::{caller, record, wait};
use proto::v1;
use tonic::Code;

/// Excess load is rejected early with RESOURCE_EXHAUSTED and a retry delay. No acknowledged trigger is lost, and the
/// node serves normally afterwards.
///
/// Fails if the proposer's queue has no limit in bytes.
#[tokio::test]
async fn overload_is_rejected_with_a_retry_hint() {
    let options = Options { nodes: 1, partitions: 1, ..Options::default() }
        .with("proposer.queue_bytes_max", "\"64KiB\"")
        .with("proposer.entry_bytes_max", "\"16KiB\"")
        .with("raft.sync_delay", "\"20ms\"");
    let scene = Scene::with(options).await.unwrap();
    let channel = caller::channel(&scene.cluster.node(1).endpoint()).unwrap();
    let calls = stream::iter(0..1_500u32).map(|number| {
        let mut client = caller::scheduler(channel.clone());
        async move {
            let request = v1::ScheduleRequest {
                payload: vec![1; 4_096].into(),
                ..record::request(format!("over-{number}"), "over", in_ms(3_600_000))
            };
            (number, client.schedule(request).await)
        }
    });
    let answers: Vec<_> = calls.buffer_unordered(500).collect().await;
    let mut refused = 0;
    let mut accepted = Vec::new();
    for (number, answer) in answers {
        match answer {
            Ok(_) => accepted.push(number),
            Err(status) => {
                let problem = Problem::from(status);
                assert_eq!(
                    (problem.code, problem.reason.as_str()),
                    (Code::ResourceExhausted, "OVERLOADED"),
                    "{problem}"
                );
                assert!(problem.retry_after.is_some_and(|after| after > Duration::ZERO), "{problem:?}");
                refused += 1;
            }
        }
    }
    assert!(refused > 0, "nothing was refused");
    assert!(!accepted.is_empty(), "nothing was accepted");
    for number in accepted {
        record::get(&scene.caller, "default", &format!("over-{number}")).await.unwrap();
    }
    scene.session(1).schedule(record::request("after", "over", in_ms(3_600_000))).await.unwrap();
}

/// Below `storage.free_space_min`, writes are rejected with DISK_LOW and reads still work. Writes resume when there is
/// enough space.
///
/// Fails if the proposer does not check the free space.
#[tokio::test]
async fn a_full_disk_rejects_writes_and_serves_reads() {
    let options = Options { nodes: 1, ..Options::default() };
    let mut scene = Scene::with(options).await.unwrap();
    scene.schedule("room", 5, in_ms(3_600_000)).await;
    scene.cluster.kill(1).unwrap();
    // This is more than the disk of a test machine has.
    let config = scene.cluster.config(1, scene.cluster.members());
    let config = config.replace("[storage]\n", "[storage]\nfree_space_min = \"1024GiB\"\n");
    let too_much = scene.cluster.spawn_with(1, &config).unwrap();
    scene.cluster.answering(1).await.unwrap();
    let read = wait::until("read from a full node", PATIENCE, || record::get(&scene.caller, "default", "room-0"))
        .await
        .unwrap();
    assert_eq!(read.state(), v1::TriggerState::Scheduled);
    let channel = &caller::channel(&scene.cluster.node(1).endpoint()).unwrap();
    let problem = wait::until("refusal for want of room", PATIENCE, || async move {
        let request = record::request("more", "room", in_ms(3_600_000));
        match caller::scheduler(channel.clone()).schedule(request).await {
            // The node has not been elected yet.
            Err(status) if status.code() == Code::Unavailable => Err(status.to_string()),
            answer => Ok(Problem::from(answer.expect_err("a write below the mark"))),
        }
    })
    .await
    .unwrap();
    assert_eq!((problem.code, problem.reason.as_str()), (Code::ResourceExhausted, "DISK_LOW"), "{problem}");
    drop(too_much);
    scene.cluster.spawn(1).unwrap();
    scene.cluster.ready().await.unwrap();
    let _worker = scene.worker("e1", "room", |_| Act::Succeed).await.unwrap();
    scene.session(1).schedule(record::request("more", "room", in_ms(0))).await.unwrap();
    scene.until("completion", PATIENCE, |history| history.completions.len() == 1).await.unwrap();
}

/// Fails if a node starts with too few files for its replicas, with data or without, or rejects the limit that it
/// names.
#[tokio::test]
async fn a_node_does_not_start_with_too_few_files() {
    let mut scene = Scene::with(Options { nodes: 1, partitions: 8, ..Options::default() }).await.unwrap();
    scene.cluster.kill(1).unwrap();
    let data = scene.cluster.node(1).data();
    let serve = |files: u32| {
        let mut command = tokio::process::Command::new("prlimit");
        command.arg(format!("--nofile={files}")).arg(harness::binary::find("bosingakd").unwrap());
        command.args(["serve", "--config"]).arg(data.with_file_name("config.toml")).kill_on_drop(true);
        command
    };
    for case in ["a restart", "a bootstrap"] {
        let output = tokio::time::timeout(PATIENCE, serve(64).output()).await.expect(case).unwrap();
        let printed = String::from_utf8_lossy(&output.stderr);
        assert!(!output.status.success(), "{case}");
        assert!(printed.contains("open files is 64, but 8 replicas need at least 152"), "{case}: {printed}");
        std::fs::remove_dir_all(&data).unwrap();
    }
    let mut node = serve(152).spawn().unwrap();
    scene.cluster.answering(1).await.unwrap();
    scene.session(1).schedule(record::request("after", "files", in_ms(3_600_000))).await.unwrap();
    node.kill().await.unwrap();
}

/// Fails if idle connections keep the files that 16 replicas need of 1,024.
#[tokio::test]
async fn idle_connections_leave_files_for_the_replicas() {
    let options = Options { nodes: 1, partitions: 16, ..Options::default() };
    let mut scene = Scene::with(options.with("limits.first_byte_timeout", "\"10m\"")).await.unwrap();
    scene.cluster.kill(1).unwrap();
    let config = scene.cluster.node(1).data().with_file_name("config.toml");
    let mut command = tokio::process::Command::new("sh");
    command.args(["-c", "ulimit -n 1024 && exec \"$0\" serve --config \"$1\""]);
    command.arg(harness::binary::find("bosingakd").unwrap()).arg(config);
    let mut node = command.kill_on_drop(true).spawn().unwrap();
    scene.cluster.answering(1).await.unwrap();

    let mut idle = Vec::new();
    for _ in 0..200 {
        idle.push(tokio::net::TcpStream::connect(scene.cluster.node(1).client).await.unwrap());
    }
    let at_most_128 = || async {
        let is_open = |stream: &&tokio::net::TcpStream| {
            stream.try_read(&mut [0]).is_err_and(|error| error.kind() == std::io::ErrorKind::WouldBlock)
        };
        let open = idle.iter().filter(is_open).count();
        if (1..=128).contains(&open) { Ok(()) } else { Err(open) }
    };
    wait::until("at most 128 connections", PATIENCE, at_most_128).await.unwrap();
    scene.session(1).schedule(record::request("after", "idle", in_ms(3_600_000))).await.unwrap();
    node.kill().await.unwrap();
}
