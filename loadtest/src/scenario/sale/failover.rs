//! Runs flash sales in a loop in one partition, and kills its leader repeatedly. Nothing may be lost or sold twice.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use harness::Cluster;
use rig::Rush;

use super::Run;
use super::rush;
use super::shop::{self, Phase, Shop};
use crate::measure::histogram::Times;
use crate::report::Report;
use crate::router::Router;

pub async fn run(run: &Run) -> Result<Report> {
    let (mut target, _key) = shop::start(run).await?;
    ensure!(
        target.endpoints.len() >= 3 && run.arguments.price == 0,
        "sale-failover needs three nodes, and takes no --price"
    );
    let (mut report, router, is_over) = (target.report("sale-failover"), target.router.clone(), AtomicBool::new(false));
    report.faults = true;
    let killing = async {
        let times = kill(run, target.own()?, &router).await;
        is_over.store(true, Ordering::Relaxed);
        times
    };
    let (times, (phase, shops)) =
        tokio::try_join!(killing, sell(rush::from_arguments(&run.arguments), &router, &is_over))?;
    phase.headline(&mut report);
    for shop in &shops {
        let unsold = shop.judge(&mut report).await?.sale.items.into_iter().filter(|item| item.sold != item.stock);
        report
            .findings
            .extend(unsold.map(|item| format!("{}: {} of {} units were sold", shop.id, item.sold, item.stock)));
    }
    report.add("sales", shops.len());
    report.add("kills", times.len());
    report.add("first_order_after_a_kill_ms", serde_json::json!(times.percentiles()));
    target.account(&mut report);
    Ok(report)
}

/// Returns an endless sequence of sales whose ids belong to partition 0.
fn shops(router: &Arc<Router>, name: &str) -> impl Iterator<Item = Shop> {
    (0_u64..)
        .map(move |number| format!("{name}-{number}"))
        .filter(|id| router.partition(id) == 0)
        .map(|id| Shop::new(router, &id))
}

async fn sell(rush: Rush, router: &Arc<Router>, is_over: &AtomicBool) -> Result<(Phase, Vec<Shop>)> {
    let (mut all, mut done) = (Phase::default(), Vec::new());
    for shop in shops(router, "flash").take_while(|_| !is_over.load(Ordering::Relaxed)) {
        shop.put(shop::open_sale(&shop.id, rush.sale_items())).await?;
        let want = move |shop: Shop, number| async move {
            shop.order(rush.request(&shop.id, number), &["SOLD_OUT", "LIMIT_REACHED"]).await.map(drop)
        };
        let phase = shop.crowd(0..rush.requests, rush.callers, want).await?;
        all.times.merge(&phase.times);
        all.seconds += phase.seconds;
        done.push(shop);
    }
    Ok((all, done))
}

/// Kills the leader repeatedly. Returns the times from each kill to the next successful order.
async fn kill(run: &Run, cluster: &mut Cluster, router: &Arc<Router>) -> Result<Times> {
    let (probe, mut times) = (shops(router, "probe").next().context("no sale in partition 0")?, Times::default());
    probe.put(shop::open_sale(&probe.id, vec![shop::hall(run.arguments.kills + 1)])).await?;
    for kill in 1..=run.arguments.kills {
        tokio::time::sleep(Duration::from_secs(run.arguments.seconds)).await;
        run.progress.say(&format!("kill {kill} of {}", run.arguments.kills));
        let (leader, killed) = (cluster.leaders().await?[&0], Instant::now());
        cluster.kill(leader)?;
        probe.order(probe.seat_order(&format!("user-{kill}"), kill), &[]).await?;
        times.add_since(killed);
        cluster.spawn(leader)?;
        cluster.ready().await?;
    }
    Ok(times)
}
