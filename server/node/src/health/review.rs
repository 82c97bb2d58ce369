//! Reports the gifts and orders that need manual review, in alarms, alerts and metrics.

use std::collections::BTreeMap;
use std::time::Duration;

use domain::review::ReviewList;

use super::report::Survey;
use crate::metrics::gauges::Page;
use crate::node::Node;
use crate::partition::{Partition, Replica};

const COUNT_EVERY: Duration = Duration::from_secs(1);
/// The most records of a list that are counted in one partition.
const RECORDS_MAX: usize = 10_000;
/// The most namespaces of a list in a node's health report, which must stay small.
const NAMESPACES_MAX: usize = 64;

/// The number of records in the whole cluster, by list and namespace.
#[derive(Debug, Default)]
pub struct Reviews(BTreeMap<(ReviewList, String), u64>);

impl Reviews {
    pub fn of(survey: &Survey) -> Reviews {
        let mut totals = BTreeMap::new();
        for report in survey.values().flatten() {
            let lists = [(ReviewList::Gifts, &report.gifts_in_review), (ReviewList::Orders, &report.orders_in_review)];
            for (list, counts) in lists {
                for (namespace, count) in counts {
                    *totals.entry((list, namespace.clone())).or_default() += count;
                }
            }
        }
        Reviews(totals)
    }

    pub fn alarms(&self) -> Vec<String> {
        self.0.iter().map(|((list, namespace), count)| alarm(*list, namespace, *count)).collect()
    }

    /// Returns the kind and the text of an alert for each list that has grown. An old case thus hides no new one.
    pub(super) fn alerts_since(&self, earlier: &Reviews) -> Vec<(String, String)> {
        let grown = self.0.iter().filter(|(key, count)| earlier.0.get(key) < Some(count));
        grown
            .map(|((list, namespace), count)| (format!("{list:?} {namespace}"), alarm(*list, namespace, *count)))
            .collect()
    }
}

fn alarm(list: ReviewList, namespace: &str, count: u64) -> String {
    let (records, command) = match list {
        ReviewList::Gifts => ("gifts", "gift attention"),
        ReviewList::Orders => ("orders", "order list --attention"),
    };
    format!(
        "{records} of namespace {namespace} need manual review: {count} waiting; run `bosingak -n {namespace} {command}`"
    )
}

/// Keeps the counts for this node's health report current, because a report must not wait for the disk.
pub(crate) async fn run(node: Node) {
    loop {
        tokio::time::sleep(COUNT_EVERY).await;
        let led: Vec<Replica> = node.partitions().iter().filter_map(Partition::led_here).collect();
        let gifts = count(ReviewList::Gifts, &led);
        let orders = count(ReviewList::Orders, &led);
        let mut known = node.reports().lock();
        known.gifts_in_review = gifts.into_iter().take(NAMESPACES_MAX).collect();
        known.orders_in_review = orders.into_iter().take(NAMESPACES_MAX).collect();
    }
}

/// Writes the counts of the partitions that this node leads.
pub fn write_gauges(page: &mut Page, led: &[Replica]) {
    let gifts = "Gifts that need manual review (`bosingak gift attention`). Labels: namespace.";
    let orders = "Orders that need manual review (`bosingak order list --attention`). Labels: namespace.";
    for (list, name, help) in [
        (ReviewList::Gifts, "bosingak_gifts_attention", gifts),
        (ReviewList::Orders, "bosingak_orders_attention", orders),
    ] {
        page.gauge(name, help);
        for (namespace, count) in count(list, led) {
            page.value(&[("namespace", namespace)], count as f64);
        }
    }
}

fn count(list: ReviewList, led: &[Replica]) -> BTreeMap<String, u64> {
    let mut totals = BTreeMap::new();
    for partition in led {
        // A replica that is being opened cannot be read, and is skipped.
        for (namespace, count) in partition.read_local(|rows| list.count(rows, RECORDS_MAX)).unwrap_or_default() {
            *totals.entry(namespace).or_default() += count;
        }
    }
    totals
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::health::report::Report;

    /// Returns the reviews of a cluster whose nodes have these numbers of orders.
    fn orders(counts: &[u64]) -> Reviews {
        let report = |count| Report { orders_in_review: [("shop".to_owned(), count)].into(), ..Report::default() };
        Reviews::of(&(1..).zip(counts).map(|(node, count)| (node, Ok(report(*count)))).collect())
    }

    #[test]
    fn all_nodes_share_one_alarm_and_only_growth_raises_an_alert() {
        let now = orders(&[10, 20]);
        let text =
            "orders of namespace shop need manual review: 30 waiting; run `bosingak -n shop order list --attention`";
        assert_eq!(now.alarms(), [text]);
        let earlier: [&[u64]; 4] = [&[], &[29], &[30], &[31]];
        assert_eq!(earlier.map(|counts| now.alerts_since(&orders(counts)).len()), [1, 1, 0, 0]);
    }
}
