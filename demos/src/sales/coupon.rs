//! The coupon demo: a small `coupon-rush` of the load tests, with a crash before the coupons run out.

use std::collections::BTreeSet;

use anyhow::{Context, Result, ensure};
use client::amount::format_with_commas;
use proto::sale::v1::{Sale, UseVoucherRequest};
use rig::{Rush, World};

use super::shop::Shop;

const SALE: &str = "welcome";
const REQUESTS: u64 = 5_000;
const REQUESTS_BEFORE_CRASH: u64 = 300;

pub async fn play(world: &mut World) -> Result<()> {
    let rush = Rush::COUPONS.scaled_to(REQUESTS);
    let sale = Sale { id: SALE.into(), items: rush.sale_items(), ..Sale::default() };
    let mut shop = Shop::announce(world, sale).await?;
    let users = format_with_commas(rush.users);
    shop.narrate(&format!("{users} users wait for {} coupons, one per user", rush.stock)).await?;
    shop.expect_rejection("a user orders early", rush.request(SALE, 0), "NOT_OPEN").await?;

    shop.advance_to_opening().await?;
    let before_crash = shop.place_orders(&rush, 0..REQUESTS_BEFORE_CRASH).await?;
    shop.kill_and_restart_nodes().await?;
    shop.narrate("the first users retry their requests, and all others arrive").await?;
    let orders = shop.place_orders(&rush, 0..REQUESTS).await?;
    for (id, first) in &before_crash {
        ensure!(orders.get(id).is_some_and(|retried| retried.vouchers == first.vouchers), "{id} lost its coupon");
    }
    shop.narrate(&format!("the {} orders from before the crash have kept their codes", before_crash.len())).await?;

    let codes: BTreeSet<_> = orders.values().flat_map(|order| &order.vouchers).map(|voucher| &voucher.code).collect();
    let code = *codes.first().context("no coupon was issued")?;
    let redeem =
        |receipt: &str| UseVoucherRequest { code: code.clone(), request_id: receipt.into(), ..Default::default() };
    shop.world.client().send(redeem("receipt-1")).await?;
    shop.narrate("a user redeems a coupon").await?;
    shop.expect_rejection("a friend shows a copy of it", redeem("receipt-2"), "WRONG_STATE").await?;

    let sold = shop.check_sale().await?.sale.items[0].sold;
    ensure!(sold == rush.stock, "{sold} of {} coupons were issued", rush.stock);
    ensure!(codes.len() == sold as usize, "{sold} coupons have {} different codes", codes.len());
    println!("\nGOOD: {sold} users have one coupon each, and no two codes are the same.");
    Ok(())
}
