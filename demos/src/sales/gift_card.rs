//! The gift card demo: one card is bought, spent in parts, and refunded.

use anyhow::{Context, Result, bail, ensure};
use proto::sale::v1::{
    CancelOrderRequest, GiftCardTerms, Item, PlaceOrderRequest, ReturnVoucherRequest, Sale, UseVoucherRequest,
};
use rig::World;

use super::shop::{Shop, has_reason, won};

const SALE: &str = "holiday-cards";
const ITEM: &str = "card";
const ORDER: &str = "order-1";
const VALUE_WON: u64 = 50_000;

pub async fn play(world: &mut World) -> Result<()> {
    let gift_card = Some(GiftCardTerms::default());
    let item = Item { id: ITEM.into(), stock: 100, price_won: VALUE_WON, gift_card, ..Item::default() };
    let mut shop = Shop::announce(world, Sale { id: SALE.into(), items: vec![item], ..Sale::default() }).await?;
    shop.advance_to_opening().await?;
    let code = buy_card(&mut shop).await?;
    expect_balance(&shop, "a user buys a gift card", VALUE_WON).await?;

    let client = shop.world.client().clone();
    let spend = |receipt: &str, amount_won| UseVoucherRequest {
        code: code.clone(),
        request_id: receipt.into(),
        amount_won,
        ..Default::default()
    };
    client.send(spend("lunch", 12_000)).await?;
    expect_balance(&shop, "a lunch costs 12,000 won", 38_000).await?;
    shop.kill_and_restart_nodes().await?;
    ensure!(client.send(spend("lunch", 12_000)).await?.replayed, "the nodes did not recognize a retry");
    expect_balance(&shop, "the till sends the same receipt again", 38_000).await?;

    client.send(spend("mug", 9_000)).await?;
    expect_balance(&shop, "a mug costs 9,000 won", 29_000).await?;
    client.send(ReturnVoucherRequest { code: code.clone(), use_id: "mug".into(), ..Default::default() }).await?;
    expect_balance(&shop, "the user returns the mug", 38_000).await?;
    let cancel = CancelOrderRequest { sale_id: SALE.into(), order_id: ORDER.into(), ..Default::default() };
    shop.expect_rejection("the user wants a refund before 60 % is spent", cancel.clone(), "WRONG_STATE").await?;

    match tokio::join!(client.send(spend("cake", 25_000)), client.send(spend("beans", 25_000))) {
        (Ok(_), Err(error)) | (Err(error), Ok(_)) if has_reason(&error, "INSUFFICIENT_BALANCE") => {}
        responses => bail!("expected exactly one till to succeed: {responses:?}"),
    }
    expect_balance(&shop, "two tills charge 25,000 won at once, and one is rejected", 13_000).await?;

    let cancelled = client.send(cancel).await?.order.unwrap_or_default();
    shop.seen.order(&cancelled);
    expect_balance(&shop, &format!("the user asks again, and is refunded {}", won(cancelled.refund_won)), 0).await?;
    shop.expect_rejection("the code is shown once more", spend("coffee", 4_500), "WRONG_STATE").await?;
    shop.check_ledger(12_000 + 25_000).await?;
    println!("\nGOOD: every won of the card was spent once or refunded.");
    Ok(())
}

/// Orders and pays for a card, and returns its code.
async fn buy_card(shop: &mut Shop<'_>) -> Result<String> {
    let request = PlaceOrderRequest {
        sale_id: SALE.into(),
        id: ORDER.into(),
        item_id: ITEM.into(),
        user_id: "jiwoo".into(),
        ..Default::default()
    };
    let placed = shop.world.client().send(request).await?.order.unwrap_or_default();
    let paid = shop.pay(&placed, false).await?;
    shop.seen.order(&paid);
    Ok(paid.vouchers.first().context("the paid order has no card")?.code.clone())
}

/// Narrates an action with the stored balance, and fails unless that is the expected one.
async fn expect_balance(shop: &Shop<'_>, action: &str, expected_won: u64) -> Result<()> {
    let orders = shop.check_sale().await?.orders;
    let card = orders.first().and_then(|order| order.vouchers.first()).context("the card is missing")?;
    shop.narrate(&format!("{action}: {} left", won(card.balance_won))).await?;
    ensure!(card.balance_won == expected_won, "expected a balance of {}", won(expected_won));
    Ok(())
}
