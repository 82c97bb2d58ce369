//! `bosingak sale top`: a live view of one sale. Rates come from the difference between two polls.

use std::collections::BTreeMap;
use std::collections::HashSet;
use std::time::{Duration, Instant};

use client::Client;
use client::retry::Policy;
use crossterm::cursor::MoveTo;
use crossterm::terminal::{Clear, ClearType};
use proto::sale::v1::{Item, Results, Sale, SaleState};
use serde_json::json;
use unicode_width::UnicodeWidthStr;

use crate::common::failure::Failure;
use crate::common::table::{Table, escape_controls, truncate_to_width};
use crate::common::{Context, duration, json, output, plural, text_fit, timestamp};

/// The live view reports an outage after this time, or after one interval if that is longer.
const OUTAGE_AFTER: Duration = Duration::from_secs(2);
/// The width of the labels, including the space after them.
const LABEL_WIDTH: usize = 13;
/// The minimum width of an item's id, however narrow the terminal is.
const ITEM_ID_WIDTH_MIN: usize = 8;

#[derive(clap::Args)]
pub struct TopOptions {
    /// The id of the sale.
    id: String,
    /// The time between updates, at least 100ms.
    #[arg(long, value_name = "DURATION", value_parser = duration::parse, default_value = "2s")]
    interval: Duration,
}

/// The sale's partition, its leader, and the number of payment executors there.
#[derive(Clone, Copy, Debug)]
struct SaleLeader {
    partition: u32,
    leader: u64,
    /// `None` if it is unknown.
    payment_executors: Option<usize>,
}

/// The space that is available for the view.
#[derive(Clone, Copy, Debug)]
struct ScreenSize {
    columns: usize,
    lines: usize,
}

impl ScreenSize {
    const UNLIMITED: ScreenSize = ScreenSize { columns: usize::MAX, lines: usize::MAX };

    /// Returns the size of the terminal, less the line of the cursor. A terminal without a size counts as 80 by 24.
    fn of_terminal() -> ScreenSize {
        let reported = crossterm::terminal::size().ok().filter(|(columns, lines)| *columns > 0 && *lines > 0);
        let (columns, lines) = reported.unwrap_or((80, 24));
        ScreenSize { columns: columns.into(), lines: usize::from(lines) - 1 }
    }
}

/// Runs the command, and returns its exit code.
pub(super) async fn run(context: &mut Context, options: TopOptions) -> Result<u8, Failure> {
    if options.interval < Duration::from_millis(100) {
        return Err(Failure::usage("--interval", "expected at least 100ms", "--interval 2s"));
    }
    let Context { client, out, namespace, .. } = context;
    let is_live = output::shows_live_view(out.format);
    let mut before = super::get_sale(client, &options.id).await?;
    let mut last_poll = Instant::now();
    let policy = client.policy();
    let total_timeout = if is_live { policy.total.min(OUTAGE_AFTER.max(options.interval)) } else { policy.total };
    // Half of the time is left for another node, if the first one hangs.
    let attempt_timeout = if is_live { policy.attempt.min(total_timeout / 2) } else { policy.attempt };
    let client = &client.with_policy(Policy { total: total_timeout, attempt: attempt_timeout, ..policy });
    let clear_screen = format!("{}{}", MoveTo(0, 0), Clear(ClearType::FromCursorDown));
    loop {
        tokio::time::sleep(options.interval).await;
        let sale = match super::get_sale(client, &options.id).await {
            Ok(sale) => sale,
            // Keep the view open: it is needed most during an outage.
            Err(error) if is_live => {
                let screen =
                    outage_screen(&options.id, last_poll.elapsed(), &error.to_string(), ScreenSize::of_terminal());
                out.write_bytes(format!("{clear_screen}{}", out.in_red(&screen)).as_bytes())?;
                out.flush()?;
                continue;
            }
            Err(error) => return Err(error.into()),
        };
        let elapsed_seconds = std::mem::replace(&mut last_poll, Instant::now()).elapsed().as_secs_f64();
        let sale_leader = find_leader(client, namespace, &options.id).await;
        if out.is_json() {
            let (leader, executors) =
                sale_leader.map(|sale_leader| (sale_leader.leader, sale_leader.payment_executors)).unzip();
            let rates = rates_per_second(&before, &sale, elapsed_seconds);
            let sale = json::to_value(&sale)?;
            return out
                .write_json(
                    &json!({ "sale": sale, "perSecond": rates, "leader": leader, "paymentExecutors": executors }),
                )
                .map(|()| 0);
        }
        if !is_live {
            return out
                .write_bytes(
                    sale_screen(&before, &sale, elapsed_seconds, sale_leader, ScreenSize::UNLIMITED).as_bytes(),
                )
                .map(|()| 0);
        }
        out.write_bytes(
            format!(
                "{clear_screen}{}",
                sale_screen(&before, &sale, elapsed_seconds, sale_leader, ScreenSize::of_terminal())
            )
            .as_bytes(),
        )?;
        out.flush()?;
        before = sale;
    }
}

async fn find_leader(client: &Client, namespace: &str, sale: &str) -> Option<SaleLeader> {
    let status = client.cluster_status().await.ok()?;
    let partition = client::route::partition(namespace, sale, u32::try_from(status.partitions.len()).ok()?)?;
    let leader = status.partitions.iter().find(|entry| entry.partition == partition)?.leader;
    // Only the leader knows the executors of a partition. `status.node` is the node that responded.
    let status = match status.nodes.iter().find(|node| node.node == leader)? {
        node if node.node == status.node => status,
        node => client.cluster_status_of(&node.endpoint).await.ok()?,
    };
    // A polling worker serves every partition, but may be listed for only some.
    let listed = status.executors.iter().chain(&status.remote_executors);
    let confirming: HashSet<_> = listed
        .filter(|entry| entry.polls || entry.partition == partition)
        .filter(|entry| entry.subscribed.iter().any(|topic| topic == "payment.confirm"))
        .map(|entry| &entry.executor)
        .collect();
    let payment_executors = (!status.has_unlisted_executors()).then_some(confirming.len());
    Some(SaleLeader { partition, leader, payment_executors })
}

fn sum_results(sale: &Sale, count: impl Fn(&Results) -> u64) -> u64 {
    sale.items.iter().filter_map(|item| item.results.as_ref()).map(count).sum()
}

/// Returns the rates per second of orders, duplicate requests, each rejection reason, and admitted users.
fn rates_per_second(before: &Sale, sale: &Sale, seconds: f64) -> BTreeMap<String, f64> {
    let counters = |sale: &Sale| {
        let orders =
            sum_results(sale, |results| results.completed + results.pending + results.failed + results.cancelled);
        let mut counters = BTreeMap::from([
            ("orders".to_owned(), orders),
            ("repeats".to_owned(), sum_results(sale, |results| results.repeated)),
        ]);
        for (reason, count) in sale.items.iter().flat_map(|item| &item.results).flat_map(|results| &results.refused) {
            *counters.entry(reason.clone()).or_default() += count;
        }
        // `entered` counts the users whom the waiting room has let in to order.
        counters.extend(sale.line.as_ref().map(|line| ("entering".to_owned(), line.entered)));
        counters
    };
    let before = counters(before);
    let rate =
        |name: &String, count: u64| count.saturating_sub(before.get(name).copied().unwrap_or(0)) as f64 / seconds;
    counters(sale).iter().map(|(name, count)| (name.clone(), rate(name, *count))).collect()
}

fn sale_screen(before: &Sale, sale: &Sale, seconds: f64, sale_leader: Option<SaleLeader>, size: ScreenSize) -> String {
    let state = match sale.state() {
        SaleState::Scheduled => format!("opens {}", timestamp::format_relative(sale.opens_at)),
        SaleState::Open => format!("is open, and closes {}", timestamp::format_relative(sale.closes_at)),
        SaleState::Closed if sale.close_when_sold_out => "is closed".to_owned(),
        SaleState::Closed | SaleState::Unspecified => format!("closed {}", timestamp::format_relative(sale.closes_at)),
    };
    let rates: Vec<String> =
        rates_per_second(before, sale, seconds).iter().rev().map(|(name, rate)| format!("{rate:.1} {name}")).collect();
    // An unknown payment is one that has begun, and whose outcome is not known.
    let oldest_unknown_text =
        sale.unknown_since.map(|since| format!(", the oldest began {}", timestamp::format_relative(Some(since))));
    let unknown_payments = u64::from(sale.unknown_payments);
    let declined = sum_results(sale, |results| results.declined);
    // `paying` counts the pending orders whose payment has begun.
    let paying = sum_results(sale, |results| results.paying).saturating_sub(unknown_payments);
    let sale_leader = sale_leader.map(|SaleLeader { partition, leader, payment_executors: executors }| {
        let executors = executors.map_or_else(|| "unknown executors".to_owned(), |count| plural(count, "executor"));
        format!("node {leader} leads partition {partition}; {executors} of payment.confirm")
    });
    let approval =
        sale.items.iter().any(|item| !item.approval_topic.is_empty()).then(|| {
            ("APPROVAL", format!("{} rejected", plural(sum_results(sale, |results| results.rejected), "order")))
        });
    let fields = [
        ("SALE", format!("{} {state}", sale.id)),
        ("PER SECOND", rates.join(", ")),
        ("LINE", sale.line.as_ref().map_or("none".to_owned(), super::line::format_user_counts)),
        (
            "PAYMENTS",
            format!(
                "{paying} in progress, {declined} declined, {unknown_payments} unknown{}",
                oldest_unknown_text.unwrap_or_default()
            ),
        ),
        ("CLUSTER", sale_leader.unwrap_or("the leader does not answer".to_owned())),
    ];
    let mut lines = field_lines(fields.into_iter().chain(approval), size.columns);
    lines.push(String::new());
    // The header of the items takes one line.
    let free_lines = size.lines.saturating_sub(lines.len() + 1);
    let visible_items = if sale.items.len() > free_lines { free_lines.saturating_sub(1) } else { sale.items.len() };
    lines.extend(item_lines(before, &sale.items[..visible_items], seconds, size.columns));
    if visible_items < sale.items.len() {
        lines.push(format!("and {} more items: see `bosingak sale get`", sale.items.len() - visible_items));
    }
    clip_to_screen(&lines, size)
}

/// Returns the screen that is shown while the sale cannot be read.
fn outage_screen(sale: &str, outage_duration: Duration, error: &str, size: ScreenSize) -> String {
    let since = duration::format(Duration::from_secs(outage_duration.as_secs().max(1)));
    let fields = [("SALE", format!("{sale} is unknown: no answer for {since}")), ("ERROR", error.to_owned())];
    clip_to_screen(&field_lines(fields.into_iter(), size.columns), size)
}

fn clip_to_screen(lines: &[String], size: ScreenSize) -> String {
    lines.iter().take(size.lines).map(|line| truncate_to_width(line, size.columns) + "\n").collect()
}

fn field_lines(fields: impl Iterator<Item = (&'static str, String)>, columns: usize) -> Vec<String> {
    let mut lines = Vec::new();
    for (name, text) in fields {
        for (index, line) in
            text_fit::wrap_at_separator(&escape_controls(&text), " ", columns.saturating_sub(LABEL_WIDTH))
                .into_iter()
                .enumerate()
        {
            lines.push(format!("{:<LABEL_WIDTH$}{line}", if index == 0 { name } else { "" }));
        }
    }
    lines
}

/// Returns the table of items. Their ids are truncated if the numbers need the space.
fn item_lines(before: &Sale, items: &[Item], seconds: f64, columns: usize) -> Vec<String> {
    let table = |id_columns: usize| -> Vec<String> {
        // USED counts the vouchers that were used, in full or in part.
        let mut table = Table::new(&["ITEM", "FREE", "HELD", "SOLD", "USED", "SPENT", "RUNS OUT"]);
        for item in items {
            let [free, held, sold, used] = [item.free, item.held, item.sold, item.used].map(|count| count.to_string());
            let id = truncate_to_width(&item.id, id_columns);
            table.add_row([
                id,
                free,
                held,
                sold,
                used,
                super::view::format_gift_card_spending(item),
                sell_out_estimate(before, item, seconds),
            ]);
        }
        table.to_string().lines().map(str::to_owned).collect()
    };
    let id_columns = items.iter().map(|item| item.id.width()).max().unwrap_or(0);
    let excess = table(id_columns).iter().map(|line| line.width().saturating_sub(columns)).max().unwrap_or(0);
    table(id_columns.saturating_sub(excess).max(ITEM_ID_WIDTH_MIN))
}

/// Estimates when an item sells out, at the rate since the previous poll.
fn sell_out_estimate(before: &Sale, item: &Item, seconds: f64) -> String {
    let taken_before =
        before.items.iter().find(|earlier| earlier.id == item.id).map_or(0, |earlier| earlier.held + earlier.sold);
    match (item.free, (item.held + item.sold).saturating_sub(taken_before)) {
        (0, _) => "none free".to_owned(),
        (_, 0) => String::new(),
        (free, newly_taken) => format!(
            "in {}",
            duration::format(Duration::from_secs_f64((f64::from(free) * seconds / f64::from(newly_taken)).ceil()))
        ),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rates_cover_the_time_between_two_polls() {
        let sale = |sold: u32, refused| {
            let results = Results {
                completed: sold.into(),
                refused: [("SEAT_TAKEN".to_owned(), refused)].into(),
                ..Results::default()
            };
            Sale {
                items: vec![Item { free: 100 - sold, sold, spent_won: 700, results: Some(results), ..Item::default() }],
                ..Sale::default()
            }
        };
        let screen = sale_screen(&sale(20, 5), &sale(40, 8), 2.0, None, ScreenSize::UNLIMITED);
        assert!(
            ["10.0 orders", "1.5 SEAT_TAKEN", "700 won", "in 6s"].iter().all(|part| screen.contains(part)),
            "{screen}"
        );
    }

    const SMALL: ScreenSize = ScreenSize { columns: 80, lines: 23 };

    fn assert_fits(screen: &str) {
        assert!(screen.lines().count() <= SMALL.lines, "{screen}");
        assert!(screen.lines().all(|line| line.width() <= SMALL.columns), "{screen}");
    }

    #[test]
    fn a_large_sale_fits_a_small_terminal() {
        let reasons = ["SOLD_OUT", "SEAT_TAKEN", "LIMIT_REACHED", "NOT_IN_LINE", "SALE_NOT_OPEN"];
        let results = Results { refused: reasons.map(|name| (name.to_owned(), 123_456)).into(), ..Results::default() };
        let item = |number| Item {
            id: format!("{number}-{}", "long-name".repeat(6)),
            free: 1_000_000,
            sold: 2_000_000,
            results: Some(results.clone()),
            ..Item::default()
        };
        let sale = Sale { items: (0..40).map(item).collect(), ..Sale::default() };
        let small = sale_screen(&Sale::default(), &sale, 2.0, None, SMALL);
        assert_fits(&small);
        assert!(reasons.iter().chain(&["RUNS OUT\n", "in 1s\n"]).all(|part| small.contains(part)), "{small}");
        let hidden = 40 - small.matches("in 1s").count();
        assert!(small.contains(&format!("and {hidden} more items")), "{small}");
        assert!(sale_screen(&Sale::default(), &sale, 2.0, None, ScreenSize::UNLIMITED).contains(&sale.items[39].id));
    }

    #[test]
    fn an_outage_replaces_the_metrics() {
        let screen = outage_screen("noon", Duration::from_millis(7_400), &"no majority answers ".repeat(9), SMALL);
        assert_fits(&screen);
        assert!(screen.starts_with("SALE         noon is unknown: no answer for 7s\nERROR  "), "{screen}");
    }
}
