//! Many users compete for few units. Every unit must be sold exactly once, and the sale's statistics must match the
//! responses. With a price, the provider must keep exactly the price of the sold units.

use std::collections::{BTreeMap, HashSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use harness::call::Problem;
use parking_lot::Mutex;
use proto::sale::v1::sale_service_client::SaleServiceClient;
use proto::sale::v1::{GetSaleRequest, Order, OrderState, PayOrderRequest, PlaceOrderRequest, PlaceOrderResponse};
use rig::Rush;
use tokio::task::JoinSet;

use super::shop::{self, CALL_WITHIN, Shop};
use super::users::Users;
use super::{Run, approval};
use crate::arguments::{Arguments, Scenario};
use crate::gifts::World;
use crate::measure::histogram::Times;
use crate::report::Report;
use crate::router::Router;
use crate::target::Target;

/// The statistics of a sale are complete this long after its last request.
const COUNTED_WITHIN: Duration = Duration::from_secs(5);
/// The rejections that do not count as failures.
const EXPECTED: [&str; 2] = ["SOLD_OUT", "LIMIT_REACHED"];
/// The delay before a user retries while unpaid orders hold the last units.
const ASK_AGAIN_AFTER: Duration = Duration::from_millis(50);
/// One in this many payments is declined.
const DECLINED_OF: u64 = 10;

/// The processes of a run. With a price they include executors and a payment provider.
enum Stage {
    Free(Box<Target>, #[expect(dead_code, reason = "the file with the key is in it")] tempfile::TempDir),
    Paid(Box<World>),
}

impl Stage {
    async fn start(run: &Run) -> anyhow::Result<Stage> {
        if run.arguments.price > 0 {
            return Ok(Stage::Paid(Box::new(World::start(&run.arguments, 0, None).await?)));
        }
        let (target, directory) = shop::start(run).await?;
        Ok(Stage::Free(Box::new(target), directory))
    }

    fn target(&self) -> &Target {
        match self {
            Stage::Free(target, _) => target,
            Stage::Paid(world) => &world.target,
        }
    }
}

/// Returns the rush that the arguments select.
pub fn from_arguments(arguments: &Arguments) -> Rush {
    let approval_topic = arguments.approval.then_some(approval::TOPIC);
    let rush = match arguments.scenario {
        Scenario::FlashSale | Scenario::SaleFailover => {
            Rush { price_won: arguments.price, approval_topic, ..Rush::FLASH_SALE }
        }
        _ => Rush::COUPONS,
    };
    let callers = arguments.concurrency.unwrap_or(rush.callers);
    Rush { callers, ..rush.scaled_to(arguments.count.unwrap_or(rush.requests)) }
}

/// The responses that callers have received.
#[derive(Debug, Default)]
struct Responses {
    /// The item and user of every successful purchase.
    won: Mutex<HashSet<(String, String)>>,
    twice: AtomicU64,
    /// The number of requests to place an order.
    asked: AtomicU64,
    repeated: AtomicU64,
    /// The number of retries. The sale may have counted their first attempts too.
    retried: AtomicU64,
    refused: Mutex<BTreeMap<String, u64>>,
    failed: Mutex<BTreeMap<String, u64>>,
    /// The latencies of successful purchases, including any approval and payment.
    orders: Mutex<Times>,
    declined: AtomicU64,
    /// Orders that the executor of the approval topic rejected.
    rejected: AtomicU64,
    refusals: Mutex<Times>,
    /// The time at which the last unit was sold, and the number of requests until then.
    last: Mutex<Option<(Instant, u64)>>,
}

pub async fn run(run: &Run) -> anyhow::Result<Report> {
    let stage = Arc::new(Stage::start(run).await?);
    let target = stage.target();
    let mut report = target.report(run.arguments.scenario.name());
    let rush = from_arguments(&run.arguments);
    // The id has at most 24 characters, and differs for every run against a cluster.
    let sale = format!("load-{:x}", harness::clock::now_ms());
    let shop = Shop::new(&target.router, &sale);
    shop.put(shop::open_sale(&sale, rush.sale_items())).await?;
    let _approver = if rush.needs_approval() { Some(approval::start_executor(&target.endpoints).await?) } else { None };
    let users = Arc::new(Users::sign_up(&shop, if run.arguments.user_tokens { rush.users } else { 0 }).await?);
    run.progress.say(&format!("{} requests of {} users for {} coupons", rush.requests, rush.users, rush.units()));
    let (responses, next) = (Arc::new(Responses::default()), Arc::new(AtomicU64::new(0)));
    let bar = run.progress.bar("requests", rush.requests);
    let start = Instant::now();
    let mut callers = JoinSet::new();
    for _ in 0..rush.callers {
        let (stage, responses, next, sale, bar) =
            (stage.clone(), responses.clone(), next.clone(), sale.clone(), bar.clone());
        let (users, shop) = (users.clone(), shop.clone());
        callers.spawn(async move {
            loop {
                let number = next.fetch_add(1, Ordering::Relaxed);
                if number >= rush.requests {
                    return;
                }
                let approver = rush.needs_approval().then_some(&shop);
                want(&stage, &users, approver, rush.request(&sale, number), number, &responses).await;
                bar.inc(1);
            }
        });
    }
    while let Some(ended) = callers.join_next().await {
        ended?;
    }
    let end = Instant::now();
    bar.finish_and_clear();
    judge(&mut report, &rush, &responses, (start, end));
    compare(&mut report, &target.router, &responses, &sale).await?;
    if let Stage::Paid(world) = &*stage {
        check_ledger(&mut report, world, &rush, &responses).await?;
    }
    target.account(&mut report);
    Ok(report)
}

/// Orders a unit, and asks again while other orders hold the last ones. Waits for the approval if a shop is given for
/// that, and pays if the unit has a price.
async fn want(
    stage: &Stage,
    users: &Users,
    approver: Option<&Shop>,
    request: PlaceOrderRequest,
    number: u64,
    responses: &Responses,
) {
    let asked = Instant::now();
    let answer = loop {
        match place(&stage.target().router, users, &request, responses).await {
            Err(problem) if problem.metadata.get("held").is_some_and(|held| held != "0") => {
                tokio::time::sleep(ASK_AGAIN_AFTER).await;
            }
            answer => break answer,
        }
    };
    let bought = match answer {
        Ok(answer) if answer.replayed => {
            responses.repeated.fetch_add(1, Ordering::Relaxed);
            false
        }
        Ok(answer) => match (stage, approve(approver, answer.order.unwrap_or_default(), responses).await) {
            (Stage::Paid(world), Some(order)) if order.state() == OrderState::Pending => {
                pay(world, order, number, responses).await
            }
            (_, order) => order.is_some(),
        },
        Err(problem) => {
            let is_expected = EXPECTED.contains(&problem.reason.as_str());
            count(if is_expected { &responses.refused } else { &responses.failed }, &problem.label());
            false
        }
    };
    if bought {
        *responses.last.lock() = Some((Instant::now(), responses.asked.load(Ordering::Relaxed)));
        if !responses.won.lock().insert((request.item_id, request.user_id)) {
            responses.twice.fetch_add(1, Ordering::Relaxed);
        }
    }
    let times = if bought { &responses.orders } else { &responses.refusals };
    times.lock().add_since(asked);
}

/// Returns the order once it is approved, or at once if it needs no approval.
async fn approve(approver: Option<&Shop>, order: Order, responses: &Responses) -> Option<Order> {
    let Some(shop) = approver else { return Some(order) };
    match approval::approved(shop, order).await {
        Ok(Some(order)) => return Some(order),
        Ok(None) => {
            responses.rejected.fetch_add(1, Ordering::Relaxed);
        }
        Err(error) => count(&responses.failed, &error.to_string()),
    }
    None
}

async fn place(
    router: &Router,
    users: &Users,
    request: &PlaceOrderRequest,
    responses: &Responses,
) -> Result<PlaceOrderResponse, Problem> {
    responses.asked.fetch_add(1, Ordering::Relaxed);
    let retried = |_: &str| {
        responses.retried.fetch_add(1, Ordering::Relaxed);
    };
    let call = |channel| {
        let request = users.request(request.clone());
        async move { SaleServiceClient::new(channel).place_order(request).await }
    };
    router.call(router.partition(&request.sale_id), CALL_WITHIN, retried, call).await
}

/// Pays for an order: first as the user in the browser, then as the business. Returns whether the order is complete.
async fn pay(world: &World, order: Order, number: u64, responses: &Responses) -> bool {
    let declined = number.is_multiple_of(DECLINED_OF);
    let key = match world.shop.fakes().pay(&order.payment_order_id, order.price_won, declined).await {
        Ok(key) => key,
        Err(error) => {
            count(&responses.failed, &error.to_string());
            return false;
        }
    };
    let request = PayOrderRequest {
        sale_id: order.sale_id,
        order_id: order.id,
        payment_key: key,
        amount_won: order.price_won,
        ..PayOrderRequest::default()
    };
    let router = &world.target.router;
    match router.send(router.partition(&request.sale_id), CALL_WITHIN, |_| {}, &request).await {
        Ok(answer) if answer.order.as_ref().is_some_and(|order| order.state() == OrderState::Completed) => return true,
        Ok(_) if declined => {
            responses.declined.fetch_add(1, Ordering::Relaxed);
        }
        Ok(_) => count(&responses.failed, "NOT_PAID"),
        Err(problem) => count(&responses.failed, &problem.label()),
    }
    false
}

fn count(counts: &Mutex<BTreeMap<String, u64>>, name: &str) {
    *counts.lock().entry(name.to_owned()).or_default() += 1;
}

/// Adds the measurements and violations from the callers' responses to the report.
#[expect(clippy::cast_precision_loss, reason = "rates for people")]
fn judge(report: &mut Report, rush: &Rush, responses: &Responses, (start, end): (Instant, Instant)) {
    report.count = rush.requests;
    report.errors = responses.failed.lock().clone();
    report.ok = rush.requests - report.errors.values().sum::<u64>();
    report.throughput_per_s = rush.requests as f64 / (end - start).as_secs_f64();
    let (won, twice) = (responses.won.lock().len() as u64, responses.twice.load(Ordering::Relaxed));
    report.latency_ms = responses.orders.lock().percentiles();
    report.add(
        "latency_ms_of_refusals",
        serde_json::to_value(responses.refusals.lock().percentiles()).unwrap_or_default(),
    );
    report.add("seconds", (end - start).as_secs_f64());
    report.add("orders", won);
    if rush.needs_approval() {
        report.add("rejected_orders", responses.rejected.load(Ordering::Relaxed));
    }
    report.add("repeats", responses.repeated.load(Ordering::Relaxed));
    report.add("refusals", responses.refused.lock().values().sum::<u64>());
    let last = *responses.last.lock();
    if let Some((last, asked)) = last {
        let (first_part, rest) = ((last - start).as_secs_f64(), (end - last).as_secs_f64());
        report.add("orders_per_s", won as f64 / first_part);
        report.add("seconds_until_the_last_unit", first_part);
        report.add("refusals_per_s", (responses.asked.load(Ordering::Relaxed) - asked) as f64 / rest);
        report.add("seconds_after_it", rest);
    }
    if twice > 0 {
        report.findings.push(format!("{twice} users got an item twice"));
    }
    let units = rush.units();
    if won != units && report.errors.is_empty() {
        report.findings.push(format!("{won} of {units} units were sold"));
    }
}

/// Checks that the sale's statistics match the callers' responses.
async fn compare(report: &mut Report, router: &Router, responses: &Responses, id: &str) -> anyhow::Result<()> {
    let asked = responses.asked.load(Ordering::Relaxed);
    let (since, mut requests, mut sold, mut rejected) = (Instant::now(), 0, 0, 0);
    while since.elapsed() < COUNTED_WITHIN && requests < asked {
        let request = GetSaleRequest { sale_id: id.to_owned(), ..GetSaleRequest::default() };
        let answer = SaleServiceClient::new(router.channel(router.partition(id))).get_sale(request).await?;
        let items = answer.into_inner().sale.unwrap_or_default().items;
        sold = items.iter().map(|item| u64::from(item.sold)).sum();
        requests = items.iter().filter_map(|item| item.results.as_ref()).map(|results| results.requests).sum();
        rejected = items.iter().filter_map(|item| item.results.as_ref()).map(|results| results.rejected).sum();
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    report.add("requests_counted_by_the_sale", requests);
    let won = responses.won.lock().len() as u64;
    if sold != won {
        report.findings.push(format!("the sale has sold {sold} units, and callers saw {won}"));
    }
    let seen = responses.rejected.load(Ordering::Relaxed);
    if rejected != seen {
        report.findings.push(format!("the sale counted {rejected} rejected orders, and callers saw {seen}"));
    }
    if requests != asked && responses.retried.load(Ordering::Relaxed) == 0 && report.errors.is_empty() {
        report.findings.push(format!("the sale counted {requests} of {asked} requests"));
    }
    Ok(())
}

/// Checks that the provider has kept exactly the price of the sold units.
async fn check_ledger(report: &mut Report, world: &World, rush: &Rush, responses: &Responses) -> anyhow::Result<()> {
    let ledger = world.shop.fakes().ledger(0).await?;
    let (kept, sold) = (ledger.captured_won - ledger.refunded_won, responses.won.lock().len() as u64 * rush.price_won);
    report.add("declined_payments", responses.declined.load(Ordering::Relaxed));
    report.add("won_kept_by_the_provider", kept);
    if kept != sold {
        report.findings.push(format!("the provider has kept {kept} won, {sold} were to be paid"));
    }
    Ok(())
}
