//! Turns on TLS and API keys in a cluster under load, as docs/operations/tls.md describes, and rotates a payload key.
//!
//! `./dev upgrade-test` sets `BOSINGAK_RELEASED` to a folder with the programs of the previous release. The cluster
//! then starts with those and is upgraded first, while the release's executor keeps working.

use std::collections::BTreeSet;
use std::fs;
use std::path::PathBuf;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use client::{Access, Client};
use harness::binary::RELEASED;
use harness::cluster::{Cluster, Options, PATIENCE};
use harness::wait::until;
use proto::admin::v1::TransferLeaderRequest;
use proto::v1::{GetRequest, GetTopicRequest, TriggerState, UpdateNamespaceRequest};
use tls::Pem;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::task::JoinSet;

use crate::setup::Shell;

const FILES: [(&str, &str); 4] = [
    ("tls.ca_file", "'ca.pem'"),
    ("tls.certificate_file", "'node.pem'"),
    ("tls.private_key_file", "'node.key'"),
    ("api.keys_file", "'keys.toml'"),
];
const PLAIN: &str = "bosingak_plain_connections_total";
const OPEN: &str = "bosingak_plain_connections_open";
const WITHOUT_KEY: &str = "bosingak_calls_without_key_total";

/// Callers that keep scheduling, and fail the test with their first error.
struct Load {
    callers: JoinSet<()>,
    acknowledged: Arc<Mutex<Vec<String>>>,
}

impl Load {
    /// Half of the callers follow hints to leaders. The calls of the others are forwarded.
    async fn start(builder: client::Builder) -> Load {
        let mut load = Load { callers: JoinSet::new(), acknowledged: Arc::default() };
        for routing in [true, false] {
            let client = builder.clone().routing(routing).timeout(PATIENCE).connect().await.unwrap();
            let acknowledged = load.acknowledged.clone();
            load.callers.spawn(async move {
                let mut pace = tokio::time::interval(Duration::from_millis(20));
                loop {
                    pace.tick().await;
                    let id = client::new_id();
                    client.schedule("t", &id).after(Duration::from_millis(1)).send().await.unwrap();
                    acknowledged.lock().unwrap().push(id);
                }
            });
        }
        load.goes_on().await;
        load
    }

    async fn goes_on(&mut self) {
        let count = || self.acknowledged.lock().unwrap().len();
        let goal = count() + 10;
        until("further calls", PATIENCE, || async { (count() >= goal).then_some(()).ok_or(count()) }).await.unwrap();
        assert!(self.callers.try_join_next().is_none(), "a call failed");
    }

    async fn stop(mut self) -> Vec<String> {
        self.goes_on().await;
        self.callers.shutdown().await;
        std::mem::take(&mut self.acknowledged.lock().unwrap())
    }
}

/// Restarts the nodes one at a time with the current build. `options` are passed to the CLI.
async fn roll(cluster: &mut Cluster, load: &mut Load, options: &str, settings: &[(&str, &str)]) {
    for id in cluster.ids() {
        cluster.terminate(id).unwrap();
        cluster.spawn_set(id, settings).unwrap();
        let status = format!("bosingak {options} --address {} cluster status", cluster.node(id).client);
        Shell(cluster.root()).until(&status, &[]).await;
        load.goes_on().await;
    }
}

fn install(cluster: &Cluster, files: &[&str]) {
    for node in cluster.nodes() {
        for file in files {
            fs::copy(cluster.root().join(format!("shop/node-{}/{file}", node.id)), node.directory.join(file)).unwrap();
        }
    }
}

/// Returns the sum of a metric over all nodes.
async fn total(cluster: &Cluster, name: &str) -> u64 {
    let mut pages = String::new();
    for node in cluster.nodes() {
        let mut stream = TcpStream::connect(node.admin).await.unwrap();
        stream.write_all(b"GET /metrics HTTP/1.0\r\n\r\n").await.unwrap();
        stream.read_to_string(&mut pages).await.unwrap();
    }
    let lines = pages.lines().filter(|line| line.starts_with(name));
    lines.map(|line| line.rsplit(' ').next().unwrap().parse::<u64>().unwrap()).sum()
}

fn first_program(name: &str) -> PathBuf {
    harness::binary::released(name).unwrap()
}

/// Starts a placed cluster, as `bosingak setup` does. An upgrade gets a fourth node, so that each lacks a partition.
async fn start(is_upgrade: bool) -> Cluster {
    let options = Options { nodes: if is_upgrade { 4 } else { 3 }, ..Options::default() };
    let mut cluster = Cluster::prepare(options.with("cluster.replicas", "3")).unwrap();
    for id in cluster.ids() {
        cluster.spawn_build(id, first_program("bosingakd").to_str().unwrap()).unwrap();
    }
    cluster.ready().await.unwrap();
    cluster
}

async fn upgraded_nodes(cluster: &Cluster) -> usize {
    let mut count = 0;
    for id in cluster.ids() {
        count += usize::from(cluster.status(id).await.unwrap().version == env!("CARGO_PKG_VERSION"));
    }
    count
}

async fn cluster_ids(cluster: &Cluster) -> BTreeSet<String> {
    let mut ids = BTreeSet::new();
    for id in cluster.ids() {
        ids.insert(cluster.status(id).await.unwrap().cluster_id);
    }
    ids
}

/// Restarts a node with a build, and waits until the cluster works with it as a leader. No node may have an alarm then.
async fn restart(cluster: &mut Cluster, load: &mut Load, id: u64, server: &str) {
    cluster.terminate(id).unwrap();
    cluster.spawn_build(id, server).unwrap();
    let leads = || async {
        let partitions = cluster.status(id).await.map_err(|status| status.to_string())?.partitions;
        partitions.iter().any(|partition| partition.leader == id).then_some(()).ok_or(format!("{partitions:?}"))
    };
    until("leadership of the restarted node", PATIENCE, leads).await.unwrap();
    for node in cluster.nodes() {
        Shell(cluster.root()).until(&format!("bosingak --address {} cluster status", node.client), &[]).await;
    }
    load.goes_on().await;
}

/// Returns a node's whole response to a GET.
async fn http_get(cluster: &Cluster, id: u64, path: &str) -> String {
    let head = format!("GET {path} HTTP/1.0\r\nHost: localhost\r\nAccept-Language: en\r\n\r\n");
    let mut stream = TcpStream::connect(cluster.node(id).client).await.unwrap();
    stream.write_all(head.as_bytes()).await.unwrap();
    let mut response = String::new();
    stream.read_to_string(&mut response).await.unwrap();
    response
}

/// Waits until the console of a new node shows each screen whole, while nodes of the previous release lead partitions.
async fn check_console(cluster: &Cluster, id: u64) {
    for (screen, text) in [
        ("tonight", "Tonight"),
        ("topic?topic=t", "Executors"),
        ("triggers?state=COMPLETED", "At least 50 triggers"),
        ("triggers?state=COMPLETED&order=newest", "At least 50 triggers"),
        ("triggers?state=UNSPECIFIED&label=customer%3D42&topic=unused", "No trigger matches"),
        ("dead-letters", "earliest first"),
        ("campaigns", "Campaign name"),
        ("attention", "Dead letters"),
    ] {
        let shows = || async {
            let page = http_get(cluster, id, &format!("/console/{screen}")).await;
            let is_whole =
                page.starts_with("HTTP/1.0 200") && !page.contains("data-failed") && !page.contains("not respond");
            if is_whole && page.contains(text) { Ok(()) } else { Err(page) }
        };
        until(screen, PATIENCE, shows).await.unwrap();
    }
}

/// Upgrades all nodes but the last, rolls one back, and then finishes the upgrade.
async fn upgrade(cluster: &mut Cluster, load: &mut Load) {
    assert_eq!(upgraded_nodes(cluster).await, 0, "{RELEASED} must hold an older version");
    let released = first_program("bosingakd");
    let (old, new) = (released.to_str().unwrap(), "bosingakd");
    let ids = cluster_ids(cluster).await;
    assert!(ids.len() == 1 && !ids.contains(""), "{ids:?}");
    let old_cli = format!("{} --address {}", first_program("bosingak").display(), cluster.node(1).client);
    for command in ["trigger schedule --topic unconfigured --in 1h", "topic update configured --lease 1m"] {
        Shell(cluster.root()).run(&format!("{old_cli} {command}"), 0, &[]).await;
    }
    for (id, server) in [(1, new), (2, new), (3, new), (1, old), (4, new), (1, new)] {
        restart(cluster, load, id, server).await;
        if id == 2 {
            check_console(cluster, id).await;
        }
    }
    assert_eq!(cluster_ids(cluster).await, ids);
    assert_eq!(upgraded_nodes(cluster).await, cluster.ids().len());
    let is_at_new_level = || async {
        let status = cluster.status(1).await.map_err(|status| status.to_string())?;
        let level = status.nodes.iter().map(|node| node.feature_level).max().unwrap();
        let is_raised = status.partitions.iter().all(|partition| partition.feature_level == level);
        is_raised.then_some(()).ok_or(format!("{:?}", status.partitions))
    };
    until("the feature level of this build", PATIENCE, is_at_new_level).await.unwrap();
    let status = format!("{} --address {} cluster status", first_program("bosingak").display(), cluster.node(1).client);
    Shell(cluster.root()).until(&status, &[env!("CARGO_PKG_VERSION")]).await;
    check_retry_policies(cluster).await;
}

/// Checks that only the topics that the previous release has configured keep its default retry policy.
async fn check_retry_policies(cluster: &Cluster) {
    let client = Client::builder().endpoints(cluster.endpoints()).connect().await.unwrap();
    // The load has created `t` in every partition.
    for (name, attempts) in [("t", 36), ("unconfigured", 36), ("configured", 5)] {
        let response = client.send(GetTopicRequest { name: name.into(), ..Default::default() }).await.unwrap();
        assert_eq!(response.topic.unwrap().limits.unwrap().retry.unwrap().max_attempts, attempts, "{name}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_running_cluster_gets_tls_keys_and_new_certificates_without_a_failed_call() {
    let is_upgrade = std::env::var_os(RELEASED).is_some();
    let mut cluster = start(is_upgrade).await;
    let root = cluster.root().to_owned();
    let shell = Shell(&root);
    let mut executor =
        shell.executor_from(first_program("bosingak-executor"), "--address", &cluster.endpoints().join(","));
    let mut plain = Load::start(Client::builder().endpoints(cluster.endpoints())).await;
    if is_upgrade {
        upgrade(&mut cluster, &mut plain).await;
    }

    let nodes: Vec<_> = cluster.nodes().iter().map(|node| format!("--node {}={}", node.id, node.client)).collect();
    shell.run(&format!("bosingak setup shop {}", nodes.join(" ")), 0, &[]).await;
    shell.run("bosingak api-key new orders --role service --namespaces default --in shop", 0, &[]).await;
    shell.run("bosingak api-key new worker --role executor --topics t --in shop", 0, &[]).await;
    install(&cluster, &["ca.pem", "node.pem", "node.key", "keys.toml"]);
    let open_to_all = [("tls.mode", "'migrate'"), ("api.anonymous", "true")];
    roll(&mut cluster, &mut plain, "", &[&FILES[..], &open_to_all].concat()).await;
    for name in [PLAIN, OPEN, WITHOUT_KEY] {
        assert!(total(&cluster, name).await > 0, "{name}");
    }

    // Switch the callers to TLS and keys.
    let access = Access::read(root.join("shop/orders.access")).unwrap();
    let mut secure = Load::start(Client::builder().access(access.clone())).await;
    let _executor = shell.executor("--access", root.join("shop/worker.access").to_str().unwrap());
    let mut acknowledged = plain.stop().await;
    executor.terminate(PATIENCE).unwrap();
    let none_open = || async { (total(&cluster, OPEN).await == 0).then_some(()).ok_or("some are open") };
    until("end of plain connections", PATIENCE, none_open).await.unwrap();
    let counted = (total(&cluster, PLAIN).await, total(&cluster, WITHOUT_KEY).await);

    shell.run("bosingak setup shop --renew", 0, &[]).await;
    let certificate = |node: &harness::cluster::Node| {
        Pem::read(String::new(), &node.directory.join("node.pem")).unwrap().certificates().unwrap()
    };
    let (old, connector) = (certificate(cluster.node(1)), access.connector().unwrap());
    install(&cluster, &["node.pem", "node.key"]);
    assert_ne!(certificate(cluster.node(1)), old);
    for node in cluster.nodes() {
        let is_renewed = || async {
            let stream = connector.connect("127.0.0.1", TcpStream::connect(node.client).await.unwrap()).await.unwrap();
            (stream.get_ref().1.peer_certificates().unwrap() == certificate(node)).then_some(()).ok_or(node.id)
        };
        until("new certificate", PATIENCE, is_renewed).await.unwrap();
    }
    secure.goes_on().await;
    assert_eq!((total(&cluster, PLAIN).await, total(&cluster, WITHOUT_KEY).await), counted);

    roll(&mut cluster, &mut secure, "--access shop/operator.access", &[&FILES[..], &[("tls.mode", "'on'")]].concat())
        .await;
    shell.run(&format!("bosingak --address {} topic list", cluster.node(1).client), 7, &["only TLS"]).await;
    acknowledged.extend(secure.stop().await);
    let client = Client::builder().access(access).connect().await.unwrap();
    for id in &acknowledged {
        let is_completed = || async {
            let state = client.get(GetRequest { id: id.clone(), ..Default::default() }).await.unwrap().state();
            (state == TriggerState::Completed).then_some(()).ok_or(state)
        };
        until("completion", PATIENCE, is_completed).await.unwrap();
    }
    assert_eq!((total(&cluster, PLAIN).await, total(&cluster, WITHOUT_KEY).await), (0, 0));
    println!("{} triggers were acknowledged and completed", acknowledged.len());
}

/// A payload key rotates only when every member has it. Node 3 starts with the previous release, if there is one.
#[tokio::test(flavor = "multi_thread")]
async fn a_payload_key_rotates_only_with_all_members() {
    let options = Options::default().sharing_cores().with("payload.key_directory", "'payload-keys'");
    let mut cluster = Cluster::prepare(options).unwrap();
    let files: Vec<PathBuf> =
        cluster.nodes().iter().map(|node| node.directory.join("payload-keys/default.key")).collect();
    let write_keys = |node: usize, digits: &[&str]| {
        let lines: Vec<String> = digits.iter().map(|digit| digit.repeat(64)).collect();
        fs::create_dir_all(files[node - 1].parent().unwrap()).unwrap();
        fs::write(&files[node - 1], lines.join("\n")).unwrap();
    };
    (1..=3).for_each(|node| write_keys(node, &["a"]));
    cluster.spawn(1).unwrap();
    cluster.spawn(2).unwrap();
    cluster.spawn_build(3, first_program("bosingakd").to_str().unwrap()).unwrap();
    cluster.ready().await.unwrap();
    let client = &Client::builder().endpoints(cluster.endpoints()).timeout(PATIENCE).connect().await.unwrap();
    let seal = || async move {
        client.transfer_leader(TransferLeaderRequest { partition: 0, to: 1 }).await?;
        client.send(UpdateNamespaceRequest { sealed: Some(true), ..Default::default() }).await
    };
    let until_rejected = async |expected: &'static str| {
        let is_rejected = || async {
            match seal().await {
                Err(error) if error.to_string().contains(expected) => Ok(()),
                other => Err(format!("{other:?}")),
            }
        };
        until(expected, PATIENCE, is_rejected).await.unwrap();
    };
    // These ids reach all leaders. Returns the number of duplicates.
    let schedule = async |prefix: &str| {
        let mut duplicates = 0;
        for id in (0..16).map(|number| format!("{prefix}-{number}")) {
            let request = client.schedule("t", &id).after(Duration::from_secs(3_600)).payload("secret");
            duplicates += usize::from(request.send().await.unwrap().replayed);
            assert_eq!(client.get(GetRequest { id, ..Default::default() }).await.unwrap().payload, "secret");
        }
        duplicates
    };
    until("encryption", PATIENCE, seal).await.unwrap();
    (1..=2).for_each(|node| write_keys(node, &["a", "b"]));
    until_rejected("node 3 cannot seal").await;
    schedule("old").await;

    cluster.terminate(3).unwrap();
    until_rejected("node 3 cannot seal payloads: it has not confirmed").await;
    (1..=2).for_each(|node| write_keys(node, &["a"]));
    until("a single key without node 3", PATIENCE, seal).await.unwrap();

    // The leader's own file is the outdated one.
    (2..=3).for_each(|node| write_keys(node, &["a", "b"]));
    cluster.spawn(3).unwrap();
    cluster.ready().await.unwrap();
    until_rejected("differs from that of node 1").await;
    write_keys(1, &["a", "b"]);
    until("the rotation", PATIENCE, seal).await.unwrap();
    assert_eq!(schedule("old").await, 16);
    schedule("new").await;

    (1..=3).for_each(|node| write_keys(node, &["b"]));
    until("the new key alone", PATIENCE, seal).await.unwrap();
    assert_eq!(schedule("new").await, 16);
}
