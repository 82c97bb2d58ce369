//! Many gifts that are due together, each for a different recipient. The responses are recorded for the checkers.

use anyhow::{Context, Result};
use checkers::Violation;
use checkers::gifts::history::Request;
use client::{Client, Error};
use futures::{StreamExt, TryStreamExt};
use jiff::Timestamp;
use proto::gift::v1 as gift;
use proto::gift::v1::GiftState;

use crate::record::Record;
use crate::world::World;

/// The price of each gift.
const WON: u64 = 4_500;
/// The number of concurrent reservations or reads.
const AT_A_TIME: usize = 16;

/// A set of gifts, numbered from 0.
pub struct Midnight {
    gifts: usize,
    record: Record,
}

/// Returns a gift's id and its recipient's phone number.
fn named(number: usize) -> (String, String) {
    (format!("midnight-{number:04}"), format!("010-7000-{number:04}"))
}

impl Midnight {
    /// Pays for and reserves up to 10,000 gifts. `at` returns the send time for each number.
    pub async fn reserve(world: &World, gifts: usize, at: impl Fn(usize) -> Timestamp) -> Result<Midnight> {
        anyhow::ensure!(gifts <= 10_000, "expected at most 10000 gifts, got {gifts}");
        world.put_on_sale("coffee", "별다방", "아메리카노 Tall", WON).await?;
        let midnight = Midnight { gifts, record: Record::default() };
        futures::stream::iter((0..gifts).map(|number| midnight.reserve_one(world, number, at(number))))
            .buffer_unordered(AT_A_TIME)
            .try_collect::<()>()
            .await?;
        Ok(midnight)
    }

    async fn reserve_one(&self, world: &World, number: usize, send_at: Timestamp) -> Result<()> {
        let (id, phone) = named(number);
        let at = prost_types::Timestamp { seconds: send_at.as_second(), nanos: send_at.subsec_nanosecond() };
        let party = |id: &str, phone: &str| gift::Party {
            id: id.into(),
            name: "김보신".into(),
            phone: phone.into(),
            ..Default::default()
        };
        let request = gift::ReserveRequest {
            gift_id: id.clone(),
            product_id: "coffee".into(),
            // A redelivered notification searches all messages to its number. With one sender for all gifts, those
            // searches would keep the fake provider busy for minutes.
            sender: Some(party("kim", &format!("010-6000-{number:04}"))),
            recipient: Some(party("", &phone)),
            message: "자정에 열어 봐 🔔".into(),
            send: Some(gift::SendTime { when: Some(gift::send_time::When::At(at)) }),
            payment: Some(world.pay(&id, WON)?),
            ..Default::default()
        };
        let gift = world.reserve(request).await?;
        let index = gift.events.last().map_or(0, |event| event.log_index);
        let asked = Request::Reserve { won: WON, send_at_ms: send_at.as_millisecond() };
        self.record.add(&id, asked, Ok((Some(gift), index, false)));
        Ok(())
    }

    /// Tries to cancel a gift as its sender, and records the response.
    pub async fn cancel(&self, client: &Client, number: usize) {
        let (id, _) = named(number);
        let request = gift::CancelGiftRequest { gift_id: id.clone(), ..Default::default() };
        let answer = client.cancel_gift(request).await;
        let answer = answer.map(|done| (done.gift, done.receipt.unwrap_or_default().log_index, done.replayed));
        self.record.add(&id, Request::Cancel, answer);
    }

    /// Reads one of the gifts.
    pub async fn gift(&self, world: &World, number: usize) -> Result<gift::Gift, Error> {
        world.gift(&named(number).0).await
    }

    /// Counts the delivered messages of one gift.
    pub fn arrived(&self, world: &World, number: usize) -> usize {
        world.fakes().inbox().at(&named(number).1).len()
    }

    /// Counts the delivered messages of all gifts.
    pub fn all_arrived(&self, world: &World) -> usize {
        world.fakes().inbox().count_at((0..self.gifts).map(|number| named(number).1))
    }

    /// Counts the gifts that are neither sent nor refunded.
    pub async fn on_their_way(&self, world: &World) -> Result<usize> {
        let ended = |gift: gift::Gift| matches!(gift.state(), GiftState::Sent | GiftState::Refunded);
        futures::stream::iter((0..self.gifts).map(|number| self.gift(world, number)))
            .buffer_unordered(AT_A_TIME)
            .try_fold(0, |left, gift| std::future::ready(Ok(left + usize::from(!ended(gift)))))
            .await
            .context("read a gift")
    }

    /// Runs the checkers, and returns the violations. `clock_error_us` is the largest possible difference between the
    /// clocks of the nodes and of the providers.
    pub async fn judge(&self, world: &World, clock_error_us: i64) -> Result<Vec<Violation>> {
        let recipients: Vec<(String, String)> = (0..self.gifts).map(named).collect();
        self.record.judge(world, &recipients, clock_error_us).await
    }
}
