//! Repairs refunds from before feature level 4. If a partial refund of an order had failed, the refund of the rest
//! waited behind it. This task replaces both with one full refund. From level 4 on, apply does that itself.

use std::time::Duration;

use domain::payment::{self, RetryRefund};
use domain::review::ReviewList;
use domain::{Kind, sale};
use node::error::Error;
use node::partition::{Partition, Replica};
use node::time::clock::sleep_until_beat;

const LOOK_EVERY: Duration = Duration::from_secs(2);
const ORDERS_PER_READ: usize = 100;

/// Makes one pass over the orders that need manual review, once this node leads the partition.
pub(crate) async fn run(partition: Partition) {
    loop {
        sleep_until_beat(LOOK_EVERY).await;
        let Some(replica) = partition.led_replica() else { continue };
        match pass(&replica).await {
            // One successful pass is enough, so the task stays idle from now on.
            Ok(()) => return std::future::pending().await,
            Err(error) => {
                tracing::debug!(partition = partition.number(), %error, "merging refunds failed, and will be retried");
            }
        }
    }
}

async fn pass(replica: &Replica) -> Result<(), Error> {
    let namespaces = replica.find(|rows| ReviewList::Orders.count(rows, usize::MAX)).await?;
    for namespace in namespaces.keys() {
        let mut after = String::new();
        loop {
            let orders = replica.find(|rows| sale::orders_in_review(rows, namespace, &after, ORDERS_PER_READ)).await?;
            let Some(last) = orders.last() else { break };
            after = last.subject();
            for order in &orders {
                merge_refunds_of(replica, namespace, order.subject()).await?;
            }
        }
    }
    Ok(())
}

async fn merge_refunds_of(replica: &Replica, namespace: &str, id: String) -> Result<(), Error> {
    let stored = replica.find_local(|rows| payment::get(rows, namespace, &id))?;
    if stored.is_some_and(|payment| payment.can_merge_refunds()) {
        let command = RetryRefund { payment: id.clone(), by: "the cluster".to_owned(), ..RetryRefund::default() };
        replica.commit(namespace, Kind::RetryRefund(command)).await?;
        tracing::info!(namespace, payment = id, "one full refund replaces a partial refund that failed");
    }
    Ok(())
}
