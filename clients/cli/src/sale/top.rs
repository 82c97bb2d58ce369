//! `bosingak sale top`: one sale on one screen. Rates are the difference between two looks.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use client::Client;
use proto::sale::v1::{Item, Results, Sale, SaleState};
use serde_json::json;

use crate::context::Context;
use crate::failure::Failure;
use crate::table::{Table, clean};
use crate::{duration, json, moment, top};

/// Which sale. Where standard output is no terminal, or with -o, one snapshot is printed, which takes one interval.
#[derive(clap::Args)]
pub struct Options {
    /// Which.
    id: String,
    /// Time between two looks, at least 100ms.
    #[arg(long, value_name = "LENGTH", value_parser = duration::parse, default_value = "2s")]
    interval: Duration,
}

/// Who works for the sale.
#[derive(Clone, Copy, Debug)]
struct Staff {
    partition: u32,
    leader: u64,
    executors: usize,
}

pub(super) async fn run(context: &mut Context, options: Options) -> Result<u8, Failure> {
    if options.interval < Duration::from_millis(100) {
        return Err(Failure::usage("--interval", "expected at least 100ms", "--interval 2s"));
    }
    let Context { client, out, namespace, .. } = context;
    let is_live = top::is_live(out.format);
    let (mut before, mut looked) = (super::get(client, &options.id).await?, Instant::now());
    loop {
        tokio::time::sleep(options.interval).await;
        let sale = match super::get(client, &options.id).await {
            Ok(sale) => sale,
            // An outage is when the screen is needed most.
            Err(error) if is_live => {
                out.line(
                    &out.alarming(&format!("the figures above are {} old: {error}", duration::show(looked.elapsed()))),
                )?;
                out.flush()?;
                continue;
            }
            Err(error) => return Err(error.into()),
        };
        let seconds = std::mem::replace(&mut looked, Instant::now()).elapsed().as_secs_f64();
        let staff = staff(client, namespace, &options.id).await;
        if out.is_json() {
            let (leader, executors) = staff.map(|staff| (staff.leader, staff.executors)).unzip();
            let (rates, sale) = (rates(&before, &sale, seconds), json::value(&sale)?);
            return out
                .json(&json!({ "sale": sale, "perSecond": rates, "leader": leader, "paymentExecutors": executors }))
                .map(|()| 0);
        }
        let screen = screen(&before, &sale, seconds, staff);
        if !is_live {
            return out.bytes(screen.as_bytes()).map(|()| 0);
        }
        let clear = crossterm::terminal::Clear(crossterm::terminal::ClearType::FromCursorDown);
        out.line(&format!("{}{clear}{screen}", crossterm::cursor::MoveTo(0, 0)))?;
        out.flush()?;
        before = sale;
    }
}

async fn staff(client: &Client, namespace: &str, sale: &str) -> Option<Staff> {
    let status = client.cluster_status().await.ok()?;
    let partition = client::route::partition(namespace, sale, u32::try_from(status.partitions.len()).ok()?)?;
    let leader = status.partitions.iter().find(|one| one.partition == partition)?.leader;
    // Only the leader knows the executors of a partition.
    let status = match status.nodes.iter().find(|node| node.node == leader)? {
        node if node.node == status.node => status,
        node => client.cluster_status_of(&node.endpoint).await.ok()?,
    };
    let here = status.executors.iter().filter(|one| one.partition == partition);
    Some(Staff {
        partition,
        leader,
        executors: here.filter(|one| one.subscribed.iter().any(|topic| topic == "payment.confirm")).count(),
    })
}

fn sum(sale: &Sale, of: impl Fn(&Results) -> u64) -> u64 {
    sale.items.iter().filter_map(|item| item.results.as_ref()).map(of).sum()
}

/// Orders, repeats, each reason of refusal, and users who entered.
fn rates(before: &Sale, sale: &Sale, seconds: f64) -> BTreeMap<String, f64> {
    let counters = |sale: &Sale| {
        let orders = sum(sale, |results| results.completed + results.pending + results.failed + results.cancelled);
        let mut counters = BTreeMap::from([
            ("orders".to_owned(), orders),
            ("repeats".to_owned(), sum(sale, |results| results.repeated)),
        ]);
        for (reason, count) in sale.items.iter().flat_map(|item| &item.results).flat_map(|results| &results.refused) {
            *counters.entry(reason.clone()).or_default() += count;
        }
        counters.extend(sale.line.as_ref().map(|line| ("entering".to_owned(), line.entered)));
        counters
    };
    let before = counters(before);
    let rate =
        |name: &String, count: u64| count.saturating_sub(before.get(name).copied().unwrap_or(0)) as f64 / seconds;
    counters(sale).iter().map(|(name, count)| (name.clone(), rate(name, *count))).collect()
}

fn screen(before: &Sale, sale: &Sale, seconds: f64, staff: Option<Staff>) -> String {
    let when = match sale.state() {
        SaleState::Scheduled => format!("opens {}", moment::relative(sale.opens_at)),
        SaleState::Open => format!("is open, and closes {}", moment::relative(sale.closes_at)),
        SaleState::Closed | SaleState::Unspecified => format!("closed {}", moment::relative(sale.closes_at)),
    };
    let rates: Vec<String> =
        rates(before, sale, seconds).iter().rev().map(|(name, rate)| format!("{rate:.1} {name}")).collect();
    let oldest = sale.unknown_since.map(|since| format!(", the oldest began {}", moment::relative(Some(since))));
    let (unknown, declined) = (u64::from(sale.unknown_payments), sum(sale, |results| results.declined));
    let paying = sum(sale, |results| results.paying).saturating_sub(unknown);
    let staff = staff.map(|Staff { partition, leader, executors }| {
        format!("node {leader} leads partition {partition}; {executors} executors of payment.confirm")
    });
    let approval = sale
        .items
        .iter()
        .any(|item| !item.approval_topic.is_empty())
        .then(|| ("APPROVAL", format!("{} orders rejected", sum(sale, |results| results.rejected))));
    let facts = [
        ("SALE", format!("{} {when}", sale.id)),
        ("PER SECOND", rates.join(", ")),
        ("LINE", sale.line.as_ref().map_or("none".to_owned(), super::line::counts)),
        (
            "PAYMENTS",
            format!("{paying} in progress, {declined} declined, {unknown} unknown{}", oldest.unwrap_or_default()),
        ),
        ("CLUSTER", staff.unwrap_or("the leader does not answer".to_owned())),
    ];
    let mut items = Table::new(&["ITEM", "FREE", "HELD", "SOLD", "USED", "SPENT", "RUNS OUT"]);
    for item in &sale.items {
        let [free, held, sold, used] = [item.free, item.held, item.sold, item.used].map(|count| count.to_string());
        items.row([item.id.clone(), free, held, sold, used, super::view::spent(item), runs_out(before, item, seconds)]);
    }
    let facts = facts.into_iter().chain(approval).map(|(name, text)| format!("{name:<12} {}\n", clean(&text)));
    format!("{}\n{items}", facts.collect::<Vec<_>>().concat())
}

/// At the rate since the look before.
fn runs_out(before: &Sale, item: &Item, seconds: f64) -> String {
    let was = before.items.iter().find(|one| one.id == item.id).map_or(0, |one| one.held + one.sold);
    match (item.free, (item.held + item.sold).saturating_sub(was)) {
        (0, _) => "none free".to_owned(),
        (_, 0) => String::new(),
        (free, gone) => format!(
            "in {}",
            duration::show(Duration::from_secs_f64((f64::from(free) * seconds / f64::from(gone)).ceil()))
        ),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rates_are_of_the_time_between_two_looks() {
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
        let screen = screen(&sale(20, 5), &sale(40, 8), 2.0, None);
        assert!(
            ["10.0 orders", "1.5 SEAT_TAKEN", "700 won", "in 6s"].iter().all(|part| screen.contains(part)),
            "{screen}"
        );
    }
}
