//! Repairs refunds from before feature level 4. If a partial refund of an order had failed, the refund of the rest
//! waited behind it. This task replaces both with one full refund. From level 4 on, apply does that itself.

use std::time::Duration;

use commerce_rules::payment::{self, RetryRefund};
use commerce_rules::review::ReviewList;
use commerce_rules::{CommandKind, sale};
use node::error::Error;
use node::partition::{Partition, Replica};
use node::time::clock::sleep_until_process_wide_tick;

use crate::commands::EnumStyleCommands;

const CHECK_INTERVAL: Duration = Duration::from_secs(2);
const ORDERS_PER_READ: usize = 100;

/// Makes one pass over the orders that need manual review, once this node leads the partition.
pub(crate) async fn run(partition: Partition) {
    loop {
        sleep_until_process_wide_tick(CHECK_INTERVAL).await;
        let Some(replica) = partition.replica_if_leader() else { continue };
        match merge_in_all_orders(&replica).await {
            // One successful pass is enough, so the task stays idle from now on.
            Ok(()) => return std::future::pending().await,
            Err(error) => {
                tracing::debug!(partition = partition.number(), %error, "merging refunds failed, and will be retried");
            }
        }
    }
}

async fn merge_in_all_orders(replica: &Replica) -> Result<(), Error> {
    let namespaces =
        replica.read_few_rows_linearizable(|rows| ReviewList::Orders.count_by_namespace(rows, usize::MAX)).await?;
    for namespace in namespaces.keys() {
        let mut after_order_id = String::new();
        loop {
            let orders = replica
                .read_few_rows_linearizable(|rows| {
                    sale::orders_in_review(rows, namespace, &after_order_id, ORDERS_PER_READ)
                })
                .await?;
            let Some(last) = orders.last() else { break };
            after_order_id = last.sale_and_order_id();
            for order in &orders {
                // The combined id of the sale and the order is also the id of the order's payment.
                merge_refunds_of(replica, namespace, order.sale_and_order_id()).await?;
            }
        }
    }
    Ok(())
}

async fn merge_refunds_of(replica: &Replica, namespace: &str, payment_id: String) -> Result<(), Error> {
    let stored = replica.read_few_rows_local(|rows| payment::get(rows, namespace, &payment_id))?;
    if stored.is_some_and(|payment| payment.can_merge_into_full_refund()) {
        // Applying this retry merges the refunds.
        let command =
            RetryRefund { payment: payment_id.clone(), operator: "the cluster".to_owned(), ..RetryRefund::default() };
        replica.commit_enum_style_command(namespace, CommandKind::RetryRefund(command)).await?;
        tracing::info!(namespace, payment = payment_id, "one full refund replaces a partial refund that failed");
    }
    Ok(())
}
