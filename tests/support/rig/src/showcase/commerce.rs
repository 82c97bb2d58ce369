//! The shop's gifts, coupons and concert tickets.

use anyhow::{Context, Result};
use jiff::Timestamp;
use proto::gift::v1::{GiftState, Party, ReserveRequest, SendTime, send_time};
use proto::sale::v1::{Item, PlaceOrderRequest, PutSaleRequest, RefundStep, Sale, SeatBlock};

use super::{Showcase, at};
use crate::world::World;

const COFFEE_WON: u64 = 4_500;
const DAY_MINUTES: i64 = 24 * 60;

/// Reserves two gifts for this evening, and three for the morning after tomorrow.
pub async fn reserve_gifts(world: &World, midnight: Timestamp) -> Result<()> {
    world.put_on_sale("coffee", "별다방", "아메리카노 Tall", COFFEE_WON).await?;
    let morning = DAY_MINUTES + 9 * 60;
    for (id, name, phone, minutes) in [
        ("coffee-used", "이지우", Showcase::PHONE, -90),
        ("coffee-jiwoo", "이지우", Showcase::PHONE, -45),
        ("birthday-1", "박서연", "010-5555-0001", morning),
        ("birthday-2", "최민준", "010-5555-0002", morning),
        ("birthday-3", "정하윤", "010-5555-0003", morning),
    ] {
        let party = |id: &str, name: &str, phone: &str| {
            Some(Party { id: id.into(), name: name.into(), phone: phone.into(), ..Default::default() })
        };
        let request = ReserveRequest {
            gift_id: id.into(),
            product_id: "coffee".into(),
            sender: party("bosin", "김보신", "010-2222-7777"),
            recipient: party("", name, phone),
            message: "오늘도 수고했어 ☕".into(),
            send: Some(SendTime { when: at(midnight, minutes).map(send_time::When::At) }),
            payment: Some(world.pay(id, COFFEE_WON)?),
            ..Default::default()
        };
        world.reserve(request).await?;
    }
    Ok(())
}

/// Accepts the gifts of this evening, and uses the first. Returns the code of the second.
pub async fn receive_gifts(world: &World) -> Result<String> {
    world.until_state("coffee-used", GiftState::Sent).await?;
    world.until_state("coffee-jiwoo", GiftState::Sent).await?;
    let mut links = world.links(Showcase::PHONE);
    links.dedup();
    let used = world.accept(links.first().context("no link has arrived")?).await?;
    world.redeem(&used, "종로점").await?;
    world.accept(links.last().context("no link has arrived")?).await
}

/// Opens a coupon sale and a concert, each with some orders. Tickets now refund 90 %.
pub async fn sell(world: &World, midnight: Timestamp) -> Result<()> {
    let coupon = Item { id: "coupon".into(), name: "3,000원 할인".into(), stock: 500, ..Default::default() };
    let seat = Item {
        id: "evening".into(),
        name: "저녁 공연".into(),
        price_won: 55_000,
        user_limit: 4,
        seats: vec![SeatBlock { section: "A".into(), rows: 10, seats_per_row: 20, first_row: 1 }],
        starts_at: at(midnight, 8 * DAY_MINUTES + 19 * 60),
        refund_steps: vec![RefundStep { days_before: 10, percent: 100 }, RefundStep { days_before: 3, percent: 90 }],
        ..Default::default()
    };
    for (id, title, item) in [("welcome", "첫 구매 쿠폰", coupon), ("concert", "제야의 종 콘서트", seat)] {
        let (opens_at, closes_at) = (at(midnight, -180), at(midnight, 3 * DAY_MINUTES));
        let sale =
            Sale { id: id.into(), title: title.into(), opens_at, closes_at, items: vec![item], ..Default::default() };
        world.client().send(PutSaleRequest { sale: Some(sale), ..Default::default() }).await?;
    }
    let order = |sale: &str, item: &str, id: String, user_id: String, seats: &[&str]| {
        let seats = seats.iter().map(|seat| (*seat).to_owned()).collect();
        world.client().send(PlaceOrderRequest {
            sale_id: sale.into(),
            item_id: item.into(),
            id,
            user_id,
            seats,
            ..Default::default()
        })
    };
    let coupons =
        (1..=137).map(|user| order("welcome", "coupon", format!("coupon-{user}"), format!("user-{user}"), &[]));
    futures::future::try_join_all(coupons).await?;
    let tickets = order("concert", "evening", "tickets-1".into(), "jiwoo".into(), &["A-3-11", "A-3-12"]).await?;
    world.client().send(world.card(&tickets.order.unwrap_or_default(), false)?).await?;
    Ok(())
}
