//! The concert demo: a ticket sale, from the waiting line to the last seat. The sale is checked after every round.

use std::collections::VecDeque;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use client::retry::Policy;
use fakes::switches::{Mode, Switch};
use futures::future::try_join_all;
use jiff::SignedDuration;
use proto::sale::v1::{
    CloseSaleRequest, EnterLineRequest, GetPlaceRequest, Item, JoinLineRequest, LeaveLineRequest, Line,
    ListSeatsRequest, Order, OrderState, Place, PlaceOrderRequest, Sale, SeatBlock,
};
use rig::World;

use super::shop::{Shop, won};

const SALE: &str = "year-end";
const ITEM: &str = "evening";
const PRICE_WON: u64 = 55_000;
const USERS: u32 = 2_000;
const ROWS: u32 = 5;
const SEATS_PER_ROW: u32 = 10;
const SEATS: u32 = ROWS * SEATS_PER_ROW;
const INSIDE_MAX: u32 = 20;
/// A limit far above the number of rounds that the sale needs.
const ROUNDS_MAX: u32 = 40;

struct Story<'a> {
    shop: Shop<'a>,
    /// The users who are still waiting, sorted by their numbers in the line.
    waiting: VecDeque<(u64, String)>,
}

/// The result of a user's turn.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Turn {
    Paid,
    Declined,
    WalkedAway,
    Absent,
    NoSeat,
    ProviderDown,
}

const TURNS: [(Turn, &str); 6] = [
    (Turn::Paid, "paid"),
    (Turn::Declined, "had a card declined"),
    (Turn::WalkedAway, "left a seat unpaid"),
    (Turn::Absent, "missed their turn"),
    (Turn::NoSeat, "found no free seat"),
    (Turn::ProviderDown, "could not pay"),
];

pub async fn play(world: &mut World) -> Result<()> {
    let seats = vec![SeatBlock { section: "A".into(), rows: ROWS, seats_per_row: SEATS_PER_ROW, first_row: 1 }];
    let items = vec![Item { id: ITEM.into(), price_won: PRICE_WON, seats, ..Item::default() }];
    let line = Some(Line { active_max: INSIDE_MAX, ..Line::default() });
    let shop = Shop::announce(world, Sale { id: SALE.into(), items, line, ..Sale::default() }).await?;
    shop.narrate(&format!("{SEATS} seats cost {} each; {INSIDE_MAX} users may order at a time", won(PRICE_WON)))
        .await?;

    let mut story = Story { shop, waiting: VecDeque::new() };
    story.line_up().await?;
    story.sell_out().await?;
    check_ending(&story.shop).await
}

impl Story<'_> {
    async fn sell_out(&mut self) -> Result<()> {
        self.shop.advance_to_opening().await?;
        self.shop.kill_and_restart_nodes().await?;
        let last = self.last_place().await?;
        self.shop.narrate(&format!("the line is intact: the last user is at position {}", last.position)).await?;
        for round in 0..ROUNDS_MAX {
            let is_down = round == 1;
            if is_down {
                self.shop.narrate("the payment provider goes down for five minutes").await?;
            }
            self.shop
                .world
                .fakes()
                .switches()
                .set(Switch::new("toss", if is_down { Mode::Refuse } else { Mode::Ok }))
                .await?;
            let item = self.round(is_down).await?;
            if item.sold == item.stock {
                self.shop.world.client().send(CloseSaleRequest { sale_id: SALE.into(), ..Default::default() }).await?;
                return self.shop.narrate("sold out: the sale is closed").await;
            }
            let seconds = if is_down || item.free == 0 { 300 } else { 15 };
            self.shop.world.clock().advance_by(SignedDuration::from_secs(seconds)).await?;
        }
        anyhow::bail!("the concert did not sell out")
    }

    async fn line_up(&mut self) -> Result<()> {
        for first in (0..USERS).step_by(100) {
            let join =
                |user| JoinLineRequest { sale_id: SALE.into(), user_id: format!("fan-{user}"), ..Default::default() };
            let joined =
                try_join_all((first..first + 100).map(|user| self.shop.world.client().send(join(user)))).await?;
            self.waiting.extend(
                joined.into_iter().filter_map(|answer| answer.place).map(|place| (place.number, place.user_id)),
            );
        }
        self.waiting.make_contiguous().sort();
        let last = self.last_place().await?;
        ensure!(last.position == USERS, "the last of {USERS} users is at {}", last.position);
        self.shop.narrate(&format!("{USERS} users have joined the waiting line")).await
    }

    async fn last_place(&mut self) -> Result<Place> {
        let (_, user_id) = self.waiting.back().cloned().context("the line is empty")?;
        let request = GetPlaceRequest { sale_id: SALE.into(), user_id, ..Default::default() };
        let place = self.shop.world.client().send(request).await?.place.unwrap_or_default();
        self.shop.seen.position(&place.user_id, place.position);
        Ok(place)
    }

    /// Lets all users who have an offer take their turns. Returns the stock after that.
    async fn round(&mut self, is_down: bool) -> Result<Item> {
        let before = self.shop.check_sale().await?;
        let is_live = |order: &&Order| matches!(order.state(), OrderState::Pending | OrderState::Completed);
        let taken: Vec<&String> = before.orders.iter().filter(is_live).flat_map(|order| &order.seats).collect();
        let seats = (1..=ROWS).flat_map(|row| (1..=SEATS_PER_ROW).map(move |seat| format!("A-{row}-{seat}")));
        let mut free = seats.filter(|seat| !taken.contains(&seat));
        let admitted = self.waiting.len() - self.last_place().await?.position as usize;
        // Older offers expired unused while the clock was advanced.
        let offered = before.sale.line.as_ref().map_or(0, |line| line.offered as usize);
        let users: Vec<_> = self.waiting.drain(..admitted).skip(admitted.saturating_sub(offered)).collect();
        let turns =
            try_join_all(users.into_iter().map(|(number, user)| self.turn(number, user, free.next(), is_down))).await?;
        turns.iter().flat_map(|(_, order)| order).for_each(|order| self.shop.seen.order(order));
        let counts = TURNS.map(|(kind, words)| (turns.iter().filter(|(turn, _)| *turn == kind).count(), words));
        let told: Vec<String> =
            counts.iter().filter(|(count, _)| *count > 0).map(|(count, words)| format!("{count} {words}")).collect();
        let item = self.shop.check_sale().await?.sale.items.remove(0);
        self.shop
            .narrate(&format!("{:2} free {:2} held {:2} sold   {}", item.free, item.held, item.sold, told.join(", ")))
            .await?;
        Ok(item)
    }

    async fn turn(
        &self,
        number: u64,
        user_id: String,
        seat: Option<String>,
        is_down: bool,
    ) -> Result<(Turn, Option<Order>)> {
        let client = self.shop.world.client();
        let sale_id = || SALE.to_owned();
        if number % 11 == 5 {
            return Ok((Turn::Absent, None));
        }
        client.send(EnterLineRequest { sale_id: sale_id(), user_id: user_id.clone(), ..Default::default() }).await?;
        let leave =
            client.send(LeaveLineRequest { sale_id: sale_id(), user_id: user_id.clone(), ..Default::default() });
        let Some(seat) = seat else { return Ok(leave.await.map(|_| (Turn::NoSeat, None))?) };
        let (id, item_id) = (format!("order-{number}"), ITEM.to_owned());
        let request =
            PlaceOrderRequest { sale_id: sale_id(), id, item_id, user_id, seats: vec![seat], ..Default::default() };
        let order = client.send(request).await?.order.unwrap_or_default();
        if number % 13 == 7 {
            return Ok((Turn::WalkedAway, Some(order)));
        }
        let is_declined = number % 10 == 3;
        if is_down {
            let pay = self.shop.world.card(&order, is_declined)?;
            // The client would otherwise keep retrying until its time limit.
            let brief = client.with_policy(Policy { total: Duration::from_secs(1), ..client.policy() });
            return Ok((Turn::ProviderDown, brief.send(pay).await.map_or(Some(order), |answer| answer.order)));
        }
        let order = self.shop.pay(&order, is_declined).await?;
        if order.state() == OrderState::Completed {
            return Ok((Turn::Paid, Some(order)));
        }
        Ok(leave.await.map(|_| (Turn::Declined, Some(order)))?)
    }
}

/// Prints the seat map, the waiting line and the revenue, and fails unless they are consistent.
async fn check_ending(shop: &Shop<'_>) -> Result<()> {
    // The seat map may be slightly out of date.
    let full_hall = || async {
        let request = ListSeatsRequest { sale_id: SALE.into(), item_id: ITEM.into(), ..Default::default() };
        let seats = shop.world.client().send(request).await?.seats;
        ensure!(seats == "s".repeat(SEATS as usize), "it is {seats}");
        Ok(seats)
    };
    let seats = harness::wait::until("sold-out seat map", Duration::from_secs(30), full_hall).await?;
    println!("\nSeat map (. free, h held, s sold)");
    for (row, seats) in (1..).zip(seats.as_bytes().chunks(SEATS_PER_ROW as usize)) {
        println!("  A-{row}  {}", String::from_utf8_lossy(seats));
    }

    let end = shop.check_sale().await?;
    let line = end.sale.line.unwrap_or_default();
    println!("\nWaiting line\n  {} users were admitted and placed {} orders", line.entered, end.orders.len());
    shop.check_ledger(u64::from(SEATS) * PRICE_WON).await?;
    println!("\nGOOD: every seat has one owner, and no money was kept without a ticket.");
    Ok(())
}
