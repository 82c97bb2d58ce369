//! Starts a node, and lists its background tasks.

use std::time::Duration;

use futures::FutureExt;
use futures::future::BoxFuture;
use tokio::net::TcpListener;

use crate::cluster::{feature_levels, quota};
use crate::config::Config;
use crate::health::warnings;
use crate::node::Node;
use crate::peers::{self, settings_sync};
use crate::time::clock::Clock;

/// How often figures that nobody pushes are collected.
const FIGURES_EVERY: Duration = Duration::from_secs(2);

/// Opens the data directory, and answers the other nodes on `listener`.
pub fn open(
    config: Config,
    me: raft::Member,
    listener: TcpListener,
    clock: Clock,
) -> BoxFuture<'static, anyhow::Result<Node>> {
    Box::pin(async {
        let node = Node::open(config, me, listener, clock).await?;
        node.raft().set_call_handler(std::sync::Arc::new(peers::Responder(node.downgrade())));
        Ok(node)
    })
}

/// Returns the tasks that must run for as long as the node serves.
pub fn background(node: &Node) -> Vec<BoxFuture<'static, ()>> {
    let mut tasks: Vec<_> = node.partitions().iter().map(|partition| partition.clone().run().boxed()).collect();
    tasks.extend([
        peers::ask(node.clone()).boxed(),
        node.pins().clone().run(node.raft().clone()).boxed(),
        feature_levels::ask(node.raft().clone(), node.levels().clone(), node.partitions().to_vec()).boxed(),
        node.tls().clone().keep_reading().boxed(),
        warnings::exchange(node.clone()).boxed(),
        quota::report(node.quotas().clone(), node.raft().clone()).boxed(),
        node.keyring().clone().keep_reading().boxed(),
        figures(node.clone()).boxed(),
        guard_disk(node.clone()).boxed(),
        settings_sync::reconcile(node.clone()).boxed(),
    ]);
    tasks
}

/// Looks at the disk now and then; waits for nothing else, so that writes are refused and taken again in time. Others lead meanwhile.
async fn guard_disk(node: Node) {
    let mut turn = tokio::time::interval(FIGURES_EVERY);
    turn.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    loop {
        turn.tick().await;
        node.disk().measure(&node.config().data);
        node.raft().set_full(node.disk().check().is_err());
    }
}

/// Collects figures that nobody pushes.
async fn figures(node: Node) {
    use crate::metrics as m;
    let mut turn = tokio::time::interval(FIGURES_EVERY);
    turn.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    loop {
        turn.tick().await;
        m::of_process(node.disk().free_bytes(), node.zones().version());
        for status in node.raft().status() {
            let partition = status.partition;
            m::of_partition(m::HAS_LEADER, partition, f64::from(u8::from(status.led)));
        }
        for partition in node.partitions() {
            let number = partition.number();
            m::of_partition(m::PENDING, number, partition.feed().pending() as f64);
            m::of_partition(m::CLOCK_HELD, number, f64::from(u8::from(partition.clock_hold().is_some())));
            // There from the start, so that the first burst is an increase.
            m::targets(number, (0, 0));
        }
    }
}
