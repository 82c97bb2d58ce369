//! The flash sale demo: a small `flash-sale` of the load tests, in which timers release the unpaid units.

use anyhow::{Result, ensure};
use futures::future::try_join_all;
use jiff::SignedDuration;
use proto::sale::v1::{Order, Sale};
use rig::{Rush, World};

use super::shop::{Shop, won};

const SALE: &str = "midnight-deal";
const PRICE_WON: u64 = 12_000;
/// The number of requests in each of the two waves.
const REQUESTS: u64 = 2_500;
const DECLINED_ORDERS: usize = 10;
const ABANDONED_ORDERS: usize = 15;
/// The default time for which an unpaid order holds its unit.
const HOLD: SignedDuration = SignedDuration::from_mins(5);

pub async fn play(world: &mut World) -> Result<()> {
    let rush = Rush { price_won: PRICE_WON, ..Rush::FLASH_SALE.scaled_to(REQUESTS) };
    let units = rush.units();
    let sale = Sale { id: SALE.into(), items: rush.sale_items(), ..Sale::default() };
    let mut shop = Shop::announce(world, sale).await?;
    let offer = format!("{units} units of {} products, at {} each", rush.items, won(PRICE_WON));
    shop.narrate(&format!("{} users wait for {offer}", rush.users)).await?;

    shop.advance_to_opening().await?;
    let orders: Vec<Order> = shop.place_orders(&rush, 0..REQUESTS).await?.into_values().collect();
    ensure!(orders.len() as u64 == units, "{} orders were accepted for {units} units", orders.len());
    let (abandoned, at_checkout) = orders.split_at(ABANDONED_ORDERS);
    check_out(&mut shop, at_checkout, DECLINED_ORDERS).await?;
    expect_stock(&shop, DECLINED_ORDERS, ABANDONED_ORDERS).await?;

    shop.kill_and_restart_nodes().await?;
    shop.world.clock().advance_by(HOLD).await?;
    shop.narrate(&format!("the timers of {ABANDONED_ORDERS} unpaid orders fire, and release their units")).await?;
    expect_stock(&shop, DECLINED_ORDERS + ABANDONED_ORDERS, 0).await?;
    shop.expect_rejection("one of those users pays now", shop.world.card(&abandoned[0], false)?, "TOO_LATE").await?;

    let orders: Vec<Order> = shop.place_orders(&rush, REQUESTS..2 * REQUESTS).await?.into_values().collect();
    check_out(&mut shop, &orders, 0).await?;
    expect_stock(&shop, 0, 0).await?;
    shop.check_ledger(units * PRICE_WON).await?;
    println!("\nGOOD: each of the {units} units was sold once, and only its buyer was charged.");
    Ok(())
}

/// Pays for all orders at once. The provider declines the cards of the first `declined` of them.
async fn check_out(shop: &mut Shop<'_>, orders: &[Order], declined: usize) -> Result<()> {
    let payments = orders.iter().enumerate().map(|(index, order)| shop.pay(order, index < declined));
    let settled = try_join_all(payments).await?;
    settled.iter().for_each(|order| shop.seen.order(order));
    shop.narrate(&format!("{} cards are charged, and {declined} are declined", orders.len() - declined)).await
}

async fn expect_stock(shop: &Shop<'_>, expected_free: usize, expected_held: usize) -> Result<()> {
    let items = shop.check_sale().await?.sale.items;
    let free: usize = items.iter().map(|item| item.free as usize).sum();
    let held: usize = items.iter().map(|item| item.held as usize).sum();
    let sold: u32 = items.iter().map(|item| item.sold).sum();
    shop.narrate(&format!("stock: {free} free, {held} held by unpaid orders, {sold} sold")).await?;
    ensure!(free == expected_free, "expected {expected_free} free units");
    ensure!(held == expected_held, "expected {expected_held} held units");
    Ok(())
}
