//! The Prometheus metrics of sales. They are read from the rows of the partitions that this node leads, so their values
//! carry over when the leader changes.

use commerce_rules::sale::{self, Answer};
use node::metrics::gauges::MetricsPage;
use node::partition::Replica;
use scheduler::store::{Read, StoreError};
use scheduler::time::{Delay, Timestamp};

/// Requests to place orders, by `namespace`, `sale`, `item` and `result`.
const REQUESTS: &str = "bosingak_sale_requests_total";
/// Units of items, by `namespace`, `sale`, `item` and `state`: free, held or sold.
const UNITS: &str = "bosingak_sale_units";
/// Orders, by `namespace`, `sale`, `item` and `state`.
const ORDERS: &str = "bosingak_sale_orders";
/// Users in waiting lines, by `namespace`, `sale` and `state`: waiting, offered (may enter) or active.
const LINE_USERS: &str = "bosingak_line_places";
/// Users who entered, by `namespace` and `sale`.
const LINE_ENTERED: &str = "bosingak_line_entered_total";
/// `active_max` of lines, by `namespace` and `sale`.
const LINE_ACTIVE_MAX: &str = "bosingak_line_active_max";
/// Seconds until a sale opens and closes, by `namespace`, `sale`, `partition` and `event`.
const COUNTDOWN: &str = "bosingak_sale_countdown_seconds";
/// Payments of orders, by `namespace`, `partition`, `provider` and `outcome`.
const PAYMENTS: &str = "bosingak_payments_total";
/// Payments of orders that are UNKNOWN, by `partition`.
const UNKNOWN_PAYMENTS: &str = "bosingak_payments_unknown";
/// The age of the oldest UNKNOWN payment, by `partition`.
const UNKNOWN_PAYMENT_AGE: &str = "bosingak_payment_unknown_age_seconds";

/// The maximum number of sales for which a node reports metrics. The first ones by partition, namespace and id are
/// chosen.
pub(super) const REPORTED_SALES_MAX: usize = 100;
/// The time for which a sale has metrics before it or its line opens, and after it closes.
const REPORT_MARGIN: Delay = Delay::from_secs(3_600);

/// Writes the metrics of the sales that are open, open soon or closed recently.
pub fn write_gauges(page: &mut MetricsPage, led_replicas: &[Replica]) {
    // Pairs of a namespace and an `Answer`, which here holds a sale with its items and the counts of its line.
    let mut sales = Vec::new();
    page.begin_gauge(
        COUNTDOWN,
        "Time until a sale opens or closes, negative afterwards. Labels: namespace, sale, partition, event.",
    );
    for partition in led_replicas {
        let now = partition.current_time();
        let is_in_report_period = |sale: &sale::Sale| {
            let opens = sale.line.as_ref().map_or(sale.opens_at, |line| line.opens_at.min(sale.opens_at));
            let opens = Timestamp::from_millis(opens);
            let closes = Timestamp::from_millis(sale.effective_closes_at());
            now.after(REPORT_MARGIN) >= opens && now < closes.after(REPORT_MARGIN)
        };
        let read = |rows: &dyn Read| -> Result<Vec<(String, Answer)>, StoreError> {
            let sale_ids = sale::find_in_all_namespaces(rows, is_in_report_period, REPORTED_SALES_MAX - sales.len())?;
            let with_items = sale_ids
                .into_iter()
                .map(|(namespace, id)| Ok(sale::get_with_items(rows, &namespace, &id)?.map(|sale| (namespace, sale))));
            Ok(with_items.collect::<Result<Vec<_>, StoreError>>()?.into_iter().flatten().collect())
        };
        // A replica that is being opened cannot be read, and is skipped.
        let partition_sales = partition.read_local(read).unwrap_or_default();
        write_countdowns(page, partition, &partition_sales);
        sales.extend(partition_sales);
    }
    write_waiting_line_metrics(page, &sales);
    page.begin_counter(REQUESTS, "Requests to place an order. Labels: namespace, sale, item, result.");
    for_each_item(&sales, |labels, _, counts| {
        let refused = counts.refused.iter().map(|refused| (refused.reason.as_str(), refused.count));
        for (result, count) in
            [("placed", counts.orders_placed), ("repeated", counts.duplicate_requests)].into_iter().chain(refused)
        {
            page.add_sample(&with_label(labels, "result", result), count as f64);
        }
    });
    page.begin_gauge(
        UNITS,
        "Units that are free, held for unpaid orders, or sold. Labels: namespace, sale, item, state.",
    );
    for_each_item(&sales, |labels, item, counts| {
        for (state, count) in [("free", item.free_units()), ("held", counts.held_units), ("sold", counts.sold_units)] {
            page.add_sample(&with_label(labels, "state", state), f64::from(count));
        }
    });
    page.begin_gauge(ORDERS, "Orders of a sale. Labels: namespace, sale, item, state.");
    for_each_item(&sales, |labels, _, counts| {
        for (state, count) in [
            // The stored count of pending orders includes those whose payment has begun.
            ("pending", counts.pending_orders.saturating_sub(counts.paying)),
            ("paying", counts.paying),
            ("completed", counts.completed_orders()),
            ("failed", counts.failed_orders),
            ("cancelled", counts.cancelled_orders),
        ] {
            page.add_sample(&with_label(labels, "state", state), count as f64);
        }
    });
}

fn write_countdowns(page: &mut MetricsPage, partition: &Replica, sales: &[(String, Answer)]) {
    for (namespace, sale) in sales.iter().filter_map(|(namespace, details)| Some((namespace, details.sale.as_ref()?))) {
        let labels = [
            ("namespace", namespace.clone()),
            ("sale", sale.id.clone()),
            ("partition", partition.number().to_string()),
        ];
        for (event, at) in [("opens", sale.opens_at), ("closes", sale.effective_closes_at())] {
            page.add_sample(
                &with_label(&labels, "event", event),
                (at as f64 - partition.current_time().as_millis() as f64) / 1_000.0,
            );
        }
    }
}

fn write_waiting_line_metrics(page: &mut MetricsPage, sales: &[(String, Answer)]) {
    let line_of = |(namespace, details): &(String, Answer)| {
        let sale = details.sale.as_ref()?;
        let labels = [("namespace", namespace.clone()), ("sale", sale.id.clone())];
        Some((labels, sale.line.as_ref()?.active_max, details.line_counters.clone().unwrap_or_default()))
    };
    let lines: Vec<_> = sales.iter().filter_map(line_of).collect();
    page.begin_gauge(LINE_USERS, "Users in a line who wait, may enter, or are active. Labels: namespace, sale, state.");
    for (labels, _, line) in &lines {
        for (state, count) in
            [("waiting", line.waiting_count()), ("offered", line.open_offer_count()), ("active", line.active_count)]
        {
            page.add_sample(&with_label(labels, "state", state), count as f64);
        }
    }
    page.begin_gauge(LINE_ACTIVE_MAX, "Maximum number of active users of a line. Labels: namespace, sale.");
    lines.iter().for_each(|(labels, active_max, _)| page.add_sample(labels, f64::from(*active_max)));
    page.begin_counter(LINE_ENTERED, "Users who entered a sale through its line. Labels: namespace, sale.");
    lines.iter().for_each(|(labels, _, line)| page.add_sample(labels, line.entered_total as f64));
}

/// Writes the outcomes of order payments, across all sales.
pub fn write_payment_metrics(page: &mut MetricsPage, led_replicas: &[Replica]) {
    page.begin_counter(
        PAYMENTS,
        "Order payments; an unknown one counts again once resolved. Labels: namespace, partition, provider, outcome.",
    );
    let mut unknown = Vec::new();
    for partition in led_replicas {
        let label = ("partition", partition.number().to_string());
        for ([namespace, provider, outcome], count) in
            partition.read_local(sale::payment_outcome_counts).unwrap_or_default()
        {
            page.add_sample(
                &[("namespace", namespace), label.clone(), ("provider", provider), ("outcome", outcome)],
                count as f64,
            );
        }
        // `None` selects all sales of the partition.
        if let Ok(totals) = partition.read_local(|rows| sale::unknown_payment_totals(rows, None)) {
            let age_ms =
                totals.oldest_started_at.map_or(0, |since| partition.current_time().as_millis().saturating_sub(since));
            unknown.push(([label], totals.count, age_ms));
        }
    }
    page.begin_gauge(UNKNOWN_PAYMENTS, "Order payments whose outcome is unknown. Labels: partition.");
    unknown.iter().for_each(|(labels, count, _)| page.add_sample(labels, *count as f64));
    page.begin_gauge(
        UNKNOWN_PAYMENT_AGE,
        "Age of the oldest order payment whose outcome is unknown. Labels: partition.",
    );
    unknown.iter().for_each(|(labels, _, age_ms)| page.add_sample(labels, *age_ms as f64 / 1_000.0));
}

type ItemLabels = [(&'static str, String); 3];

fn for_each_item(
    sales: &[(String, Answer)],
    mut write: impl FnMut(&ItemLabels, &sale::ItemWithCounts, sale::ItemCounts),
) {
    for (namespace, details) in sales {
        let sale = details.sale.as_ref().map(|sale| sale.id.clone()).unwrap_or_default();
        for item in &details.items {
            let id = item.item.as_ref().map(|item| item.id.clone()).unwrap_or_default();
            write(
                &[("namespace", namespace.clone()), ("sale", sale.clone()), ("item", id)],
                item,
                item.counts.clone().unwrap_or_default(),
            );
        }
    }
}

fn with_label(labels: &[(&'static str, String)], name: &'static str, value: &str) -> Vec<(&'static str, String)> {
    labels.iter().cloned().chain([(name, value.to_owned())]).collect()
}
