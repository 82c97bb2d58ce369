//! Metrics that show whether a sale is ready to open. Every replica of its partition reports them, because a
//! partition without a leader would otherwise go unreported.

use commerce_rules::sale::{self, Sale};
use commerce_rules::triggers::PAYMENT_CONFIRM_TOPIC;
use node::Node;
use node::leadership::dispatch::DispatchStatus;
use node::metrics::gauges::MetricsPage;
use node::partition::{Partition, backlog};
use scheduler::store::{Read, StoreError};
use scheduler::time::{Delay, Timestamp};

use super::metrics::REPORTED_SALES_MAX;

/// 1 if the partition of a sale has a leader, by `namespace` and `sale`.
const HAS_LEADER_METRIC: &str = "bosingak_sale_has_leader";
/// Executors of `payment.confirm` for a sale with a price, by `namespace` and `sale`.
const PAYMENT_EXECUTORS_METRIC: &str = "bosingak_sale_payment_executors";
/// The time before a sale opens from which it has these metrics.
const REPORT_AHEAD: Delay = Delay::from_secs(600);

/// Writes the metrics of sales that are open, or open within ten minutes.
pub async fn write_open_and_upcoming_metrics(page: &mut MetricsPage, node: &Node) {
    let mut sales_left = REPORTED_SALES_MAX;
    let mut executor_counts = Vec::new();
    page.begin_gauge(
        HAS_LEADER_METRIC,
        "1 if a sale's partition has a leader, from ten minutes before the opening. Labels: namespace, sale.",
    );
    for replica in node.partitions().iter().filter_map(Partition::member_replica_with_data).collect::<Vec<_>>() {
        // A replica that is being opened cannot be read, and is skipped.
        let sales = replica
            .read_local(|rows| open_or_upcoming_sales(rows, node.current_time(), sales_left))
            .unwrap_or_default();
        sales_left -= sales.len();
        let status = if sales.is_empty() { None } else { backlog::dispatch_status(&replica).await };
        for (namespace, sale, has_price) in sales {
            let count =
                status.as_ref().filter(|_| has_price).and_then(|status| payment_executor_count(status, &namespace));
            let labels = [("namespace", namespace), ("sale", sale)];
            page.add_sample(&labels, f64::from(u8::from(replica.has_confirmed_leader())));
            executor_counts.extend(count.map(|count| (labels, count)));
        }
    }
    page.begin_gauge(
        PAYMENT_EXECUTORS_METRIC,
        "Executors of payment.confirm for a paid sale, from ten minutes before the opening. Labels: namespace, sale.",
    );
    executor_counts.iter().for_each(|(labels, count)| page.add_sample(labels, *count as f64));
}

/// Returns the namespace and id of each sale that is open or opens soon, and whether it has an item with a price.
fn open_or_upcoming_sales(
    rows: &dyn Read,
    now: Timestamp,
    max: usize,
) -> Result<Vec<(String, String, bool)>, StoreError> {
    let is_open_or_opens_soon = |sale: &Sale| {
        // A sale can close before its planned time, when it sells out.
        now.after(REPORT_AHEAD).as_millis() >= sale.opens_at && now.as_millis() < sale.effective_closes_at()
    };
    let with_price = |(namespace, id): (String, String)| {
        let items = sale::get_with_items(rows, &namespace, &id)?.unwrap_or_default().items;
        Ok((namespace, id, items.iter().filter_map(|stock| stock.item.as_ref()).any(|item| item.price_won > 0)))
    };
    sale::find_in_all_namespaces(rows, is_open_or_opens_soon, max)?.into_iter().map(with_price).collect()
}

/// Returns the number of executors that confirm a namespace's payments, or `None` if it is unknown.
fn payment_executor_count(status: &DispatchStatus, namespace: &str) -> Option<usize> {
    let sessions = status.dispatcher_snapshot.sessions.iter().filter(|session| *session.namespace == *namespace);
    let confirming =
        sessions.filter(|session| session.subscribed_topics.iter().any(|topic| **topic == *PAYMENT_CONFIRM_TOPIC));
    (!status.unlisted_workers.may_serve(namespace, PAYMENT_CONFIRM_TOPIC)).then(|| confirming.count())
}
