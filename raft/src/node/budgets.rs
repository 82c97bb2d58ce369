//! Divides the write buffers and the open files among the stores on this node. A store is a replica's RocksDB database.

use std::sync::Arc;
use std::time::Duration;

use crate::node::host::NodeInner;
use crate::status::Health;

const CHECK_INTERVAL: Duration = Duration::from_secs(1);

impl NodeInner {
    /// Returns the number of partitions that have a replica on this node.
    pub(crate) fn local_replica_count(&self) -> usize {
        self.groups.iter().filter(|group| group.health() != Health::NoReplica).count()
    }
}

/// Gives each store its part of both budgets whenever the number of replicas has changed, until the node stops.
pub(crate) async fn run(node: Arc<NodeInner>) {
    let mut has_warned = false;
    while node.shutdown_token.run_until_cancelled(node.ticker.wait_for_tick(CHECK_INTERVAL)).await.is_some() {
        let replicas = node.local_replica_count();
        if replicas == 0 {
            continue;
        }
        let wanted = node.store_resources.higher_file_limit_if_needed(replicas);
        if wanted.is_some() && !has_warned {
            tracing::warn!(
                replicas,
                wanted,
                "the open-file limit is low, so reads will slow down as data grows, and clients get fewer connections; \
                 raise the hard limit (ulimit -Hn, or LimitNOFILE= in systemd)"
            );
        }
        has_warned = wanted.is_some();
        let budget_per_store = node.store_resources.divide_among_stores(replicas);
        for group in &node.groups {
            let store = group.running_replica().ok().map(|replica| replica.rows.store());
            let Some(store) = store.filter(|store| store.budget() != Some(budget_per_store)) else { continue };
            if let Ok(Err(error)) = tokio::task::spawn_blocking(move || store.set_budget(budget_per_store)).await {
                tracing::warn!(partition = group.partition, %error, "cannot change the budgets of a store");
            }
        }
    }
}
