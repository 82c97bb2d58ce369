//! Reports the gifts and orders that need manual review, in alarms and metrics. There are two *lists* of such records:
//! one of gifts, and one of orders.

use std::collections::BTreeMap;
use std::time::Duration;

use commerce_rules::review::ReviewList;
use node::Node;
use node::health::report::Survey;
use node::metrics::gauges::MetricsPage;
use node::partition::Replica;
use node::time::clock::sleep_until_process_wide_tick;
use proto::admin::v1::{Alarm, AlarmKind};

use super::{link_base, provider_errors};

const COUNT_EVERY: Duration = Duration::from_secs(1);
/// The most records of a list that are counted in one partition.
const RECORDS_MAX: usize = 10_000;
/// The most namespaces of a list in a node's health report, which must stay small.
const NAMESPACES_MAX: usize = 64;

/// Returns an alarm for each list and namespace, with its number of records in the whole cluster, and those about
/// providers. `survey` has the health reports of all nodes.
pub fn alarms(survey: &Survey) -> Vec<Alarm> {
    let mut totals: BTreeMap<_, u64> = BTreeMap::new();
    for report in survey.values().flatten() {
        let lists = [(ReviewList::Gifts, &report.gifts_in_review), (ReviewList::Orders, &report.orders_in_review)];
        for (list, counts) in lists {
            for (namespace, count) in counts {
                *totals.entry((list, namespace)).or_default() += count;
            }
        }
    }
    let reviews = totals.into_iter().map(|((list, namespace), count)| alarm(list, namespace, count));
    provider_errors::alarms(survey).chain(reviews).collect()
}

fn alarm(list: ReviewList, namespace: &str, count: u64) -> Alarm {
    let kind = match list {
        ReviewList::Gifts => AlarmKind::GiftsInReview,
        ReviewList::Orders => AlarmKind::OrdersInReview,
    };
    Alarm { namespace: namespace.to_owned(), count, ..Alarm::new(kind) }
}

/// Keeps the counts for this node's health report current, because a report must not wait for the disk.
pub(crate) async fn keep_counts_current(node: Node) {
    loop {
        sleep_until_process_wide_tick(COUNT_EVERY).await;
        let led_replicas = node.led_replicas();
        provider_errors::refresh(&node, &led_replicas);
        link_base::refresh_alarm(&node);
        let gifts = count_by_namespace(ReviewList::Gifts, &led_replicas);
        let orders = count_by_namespace(ReviewList::Orders, &led_replicas);
        let mut reports = node.cluster().warning_reports.lock();
        reports.gifts_in_review = gifts.into_iter().take(NAMESPACES_MAX).collect();
        reports.orders_in_review = orders.into_iter().take(NAMESPACES_MAX).collect();
    }
}

/// Writes the counts of the partitions that this node leads.
pub fn write_gauges(page: &mut MetricsPage, led_replicas: &[Replica]) {
    let gifts_help = "Gifts that need manual review (`bosingak gift attention`). Labels: namespace.";
    let orders_help = "Orders that need manual review (`bosingak order list --attention`). Labels: namespace.";
    for (list, name, help) in [
        (ReviewList::Gifts, "bosingak_gifts_attention", gifts_help),
        (ReviewList::Orders, "bosingak_orders_attention", orders_help),
    ] {
        page.begin_gauge(name, help);
        for (namespace, count) in count_by_namespace(list, led_replicas) {
            page.add_sample(&[("namespace", namespace)], count as f64);
        }
    }
}

fn count_by_namespace(list: ReviewList, led_replicas: &[Replica]) -> BTreeMap<String, u64> {
    let mut totals = BTreeMap::new();
    for partition in led_replicas {
        // A replica that is being opened cannot be read, and is skipped.
        for (namespace, count) in
            partition.read_local(|rows| list.count_by_namespace(rows, RECORDS_MAX)).unwrap_or_default()
        {
            *totals.entry(namespace).or_default() += count;
        }
    }
    totals
}

#[cfg(test)]
mod tests {
    use node::health::report::HealthReport;
    use node::health::sentences::sentence;

    use super::*;

    #[test]
    fn all_nodes_share_one_alarm() {
        let report =
            |count| HealthReport { orders_in_review: [("shop".to_owned(), count)].into(), ..HealthReport::default() };
        let survey = Survey::from([(1, Ok(report(10))), (2, Ok(report(20)))]);
        let text =
            "orders of namespace shop need manual review: 30 waiting; run `bosingak -n shop order list --attention`";
        assert_eq!(Vec::from_iter(alarms(&survey).iter().map(sentence)), [text]);
    }
}
