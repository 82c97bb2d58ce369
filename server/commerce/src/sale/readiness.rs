//! Metrics that show whether a sale is ready to open. Every replica of its partition reports them, because a
//! partition without a leader would otherwise go unreported.

use domain::sale::{self, Sale};
use domain::triggers::PAYMENT_CONFIRM;
use node::Node;
use node::metrics::gauges::MetricsPage;
use node::partition::{Partition, backlog};
use scheduler::store::{Read, StoreError};
use scheduler::time::{Delay, Timestamp};

use super::metrics::SALES_MAX;

/// 1 if the partition of a sale has a leader, by `namespace` and `sale`.
const HAS_LEADER: &str = "bosingak_sale_has_leader";
/// Executors of `payment.confirm` for a sale with a price, by `namespace` and `sale`.
const EXECUTORS: &str = "bosingak_sale_payment_executors";
/// The time before a sale opens from which it has these metrics.
const REPORT_AHEAD: Delay = Delay::from_secs(600);

/// Writes the metrics of sales that are open, or open within ten minutes.
pub async fn write_readiness_metrics(page: &mut MetricsPage, node: &Node) {
    let mut sales_left = SALES_MAX;
    let mut priced = Vec::new();
    page.gauge(
        HAS_LEADER,
        "1 if a sale's partition has a leader, from ten minutes before the opening. Labels: namespace, sale.",
    );
    for partition in node.partitions().iter().filter_map(Partition::complete_replica).collect::<Vec<_>>() {
        // A replica that is being opened cannot be read, and is skipped.
        let near =
            partition.read_local(|rows| upcoming_sales(rows, node.current_time(), sales_left)).unwrap_or_default();
        sales_left -= near.len();
        let executors = if near.is_empty() { None } else { payment_executors(&partition).await };
        for (namespace, sale, has_price) in near {
            let count = executors
                .as_ref()
                .filter(|_| has_price)
                .map(|namespaces| namespaces.iter().filter(|served| **served == namespace).count());
            let labels = [("namespace", namespace), ("sale", sale)];
            page.value(&labels, f64::from(u8::from(partition.has_leader())));
            priced.extend(count.map(|count| (labels, count)));
        }
    }
    page.gauge(
        EXECUTORS,
        "Executors of payment.confirm for a paid sale, from ten minutes before the opening. Labels: namespace, sale.",
    );
    priced.iter().for_each(|(labels, count)| page.value(labels, *count as f64));
}

/// Returns the namespace and id of each sale that is open or opens soon, and whether it has an item with a price.
fn upcoming_sales(rows: &dyn Read, now: Timestamp, max: usize) -> Result<Vec<(String, String, bool)>, StoreError> {
    let is_near =
        |sale: &Sale| now.after(REPORT_AHEAD).as_millis() >= sale.opens_at && now.as_millis() < sale.ends_at();
    let with_price = |(namespace, id): (String, String)| {
        let items = sale::get(rows, &namespace, &id)?.unwrap_or_default().items;
        Ok((namespace, id, items.iter().filter_map(|stock| stock.item.as_ref()).any(|item| item.price_won > 0)))
    };
    sale::find_in_all_namespaces(rows, is_near, max)?.into_iter().map(with_price).collect()
}

/// Returns the namespace of each executor that confirms payments, or `None` if this node does not lead the partition.
async fn payment_executors(partition: &Partition) -> Option<Vec<String>> {
    let sessions = backlog::dispatch_status(partition).await?.dispatcher.sessions.into_iter();
    let confirming = sessions.filter(|session| session.subscribed.iter().any(|topic| **topic == *PAYMENT_CONFIRM));
    Some(confirming.map(|session| session.namespace.to_string()).collect())
}
