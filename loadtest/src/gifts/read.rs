//! The final reads of a run: every gift, and a sample of the links.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use anyhow::{Context, ensure};
use futures::TryStreamExt;
use proto::gift::v1::{GiftState, ListGiftsRequest};

use super::fixtures;
use super::world::World;

/// The run stops waiting after this long without progress.
const PATIENCE: Duration = Duration::from_secs(60);
/// The polling interval.
const LOOK_EVERY: Duration = Duration::from_millis(200);

/// The number of senders whose gifts are read at once.
const READERS: usize = 16;

/// Reads every gift, and keeps reading those that are in progress until none is left or progress stops.
pub async fn settle(world: &World) -> anyhow::Result<()> {
    let count = world.gifts.lock().count();
    let senders = (0..count).step_by(usize::try_from(fixtures::PER_SENDER)?).map(fixtures::sender);
    read(world, senders.collect()).await?;
    let (mut least, mut moved) = (usize::MAX, Instant::now());
    loop {
        let unsettled = world.gifts.lock().unsettled();
        if unsettled.len() < least {
            (least, moved) = (unsettled.len(), Instant::now());
        }
        if unsettled.is_empty() || moved.elapsed() > PATIENCE {
            return Ok(());
        }
        tokio::time::sleep(LOOK_EVERY).await;
        read(world, unsettled.into_iter().map(fixtures::sender).collect()).await?;
    }
}

async fn read(world: &World, senders: BTreeSet<String>) -> anyhow::Result<()> {
    let senders = futures::stream::iter(senders.into_iter().map(anyhow::Ok));
    senders.try_for_each_concurrent(READERS, |sender_id| read_sender(world, sender_id)).await
}

async fn read_sender(world: &World, sender_id: String) -> anyhow::Result<()> {
    let midnight_ms = world.clock.midnight_ms();
    let mut request = ListGiftsRequest { sender_id, page_size: 1_000, ..Default::default() };
    loop {
        let page = world.shop.client().send(request.clone()).await;
        let page = page.with_context(|| format!("gifts of {}", request.sender_id))?;
        let mut gifts = world.gifts.lock();
        for gift in &page.gifts {
            let sent = gift.events.iter().find(|event| event.state() == GiftState::Sent);
            let sent_after_ms = sent.map(|event| checkers::convert::millis(event.at.as_ref()) - midnight_ms);
            match fixtures::number(&world.prefix, &gift.id) {
                Some(number) => gifts.find(number, gift.state(), sent_after_ms),
                None => gifts.findings.push(format!("an unknown gift exists: {:?}", gift.id)),
            }
        }
        request.page_token = page.next_page_token;
        if request.page_token.is_empty() {
            return Ok(());
        }
    }
}

/// Opens the sampled links and accepts the gifts, as their recipients would, and records the codes. Returns the number
/// of accepted gifts.
pub async fn accept_some(world: &World) -> u64 {
    let links = world.gifts.lock().links.clone();
    let mut accepted = 0;
    for (number, link) in links {
        let id = fixtures::id(&world.prefix, number);
        match accept(world, &id, &link).await {
            Ok(code) => {
                world.gifts.lock().see_code(number, &code);
                accepted += 1;
            }
            Err(error) => world.gifts.lock().findings.push(format!("{id} cannot be accepted: {error:#}")),
        }
    }
    accepted
}

async fn accept(world: &World, id: &str, link: &str) -> anyhow::Result<String> {
    ensure!(world.shop.open(link).await?.gift.is_some_and(|gift| gift.id == id), "its link leads to another gift");
    let code = world.shop.accept(link).await?;
    ensure!(!code.is_empty(), "the response has no code");
    Ok(code)
}
