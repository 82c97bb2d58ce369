//! A Raft node with the state machine and no server, for tests of stored data.

use std::path::Path;
use std::time::Duration;

use bytes::Bytes;
use node::replica::feed::PublishedState;
use node::replica::machine::{EntryReplies, PartitionMachine};
use node::replica::recount::Recounter;
use prost::Message;
use raft::{CheckpointConfig, Config, Member, Node, Timing};
use scheduler::command::{Command, CommandKind, Entry};
use tokio::net::TcpListener;

pub const PARTITIONS: u32 = 2;
/// A timeout that is long enough for a busy machine.
pub const LIMIT: Duration = Duration::from_secs(60);

fn config(cluster: &str, dir: &Path, port: u16) -> Config {
    let peer_endpoint = format!("127.0.0.1:{port}");
    let mut config = Config::new(cluster, Member { node: 1, client_endpoint: "client:1".into(), peer_endpoint }, dir);
    config.partitions = PARTITIONS;
    config.timing = Timing {
        heartbeat: Duration::from_millis(80),
        election_min: Duration::from_millis(500),
        election_max: Duration::from_millis(600),
    };
    config.checkpoints = CheckpointConfig {
        silent_follower_timeout: Duration::ZERO,
        check_interval: Duration::from_millis(10),
        ..CheckpointConfig::default()
    };
    config.log.segment_bytes = 64 << 10;
    config.store.memory_bytes = 8 << 20;
    config.store.write_buffer_bytes = 1 << 20;
    config
}

/// Opens the only node of a cluster, with small logs and tables.
pub async fn open(
    cluster: &str,
    dir: &Path,
    change: impl FnOnce(&mut Config),
) -> Result<Node<PartitionMachine>, raft::Error> {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let mut config = config(cluster, dir, listener.local_addr().expect("bound").port());
    change(&mut config);
    let member = config.member.clone();
    let recounter = Recounter::start().expect("a thread");
    let machine = move |partition| {
        PartitionMachine::new(&commerce_rules::AllBusinesses, PublishedState::new(partition, recounter.clone()))
    };
    let node = Node::open(config, listener, machine).await?;
    // This does nothing if the cluster already exists.
    if let Err(error) = node.bootstrap(&[member]).await {
        node.shutdown().await;
        return Err(error);
    }
    Ok(node)
}

/// Waits until this node leads a partition, and returns the term.
pub async fn leads(node: &Node<PartitionMachine>, partition: u32) -> Option<u64> {
    let mut leadership = node.group(partition)?.watch_leadership();
    let led = tokio::time::timeout(LIMIT / 4, leadership.wait_for(|leadership| leadership.we_lead)).await;
    Some(led.ok()?.ok()?.term)
}

pub async fn propose(
    node: &Node<PartitionMachine>,
    partition: u32,
    time: u64,
    commands: Vec<CommandKind>,
) -> Result<EntryReplies, String> {
    let term = leads(node, partition).await.ok_or("no leader")?;
    let commands = commands.into_iter().map(|kind| Command { kind: Some(kind) }).collect();
    let payload = Bytes::from(Entry { time, commands, feature_level: 1 }.encode_to_vec());
    let proposed = node.group(partition).ok_or("no such group")?.propose(term, payload).await;
    proposed.map(|proposed| proposed.reply).map_err(|error| error.to_string())
}
