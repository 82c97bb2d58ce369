//! A provider that hangs or throttles delays only its own gifts, and costs them no attempt and no round.

use std::time::{Duration, SystemTime};

use commerce_handlers::SendGift;
use executor_runtime::Handler;
use fakes::solapi;
use fakes::switches::{Failure, Mode, Switch};
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use proto::gift::v1::{Channel, Rejection, SendLater, Sent};
use providers::message::{self, Idempotency, SendOutcome};

use crate::carrier::{Carrier, Reply};
use crate::gifts::send;
use crate::waits::{Wait, wait_of};
use crate::world::*;

fn first(gift: &str) -> executor_runtime::Delivery {
    delivery("gift.send", &send_work(gift, 1), 1)
}

#[tokio::test]
async fn gifts_beyond_the_queue_of_a_hung_provider_are_snoozed_without_a_turn() {
    let (mut world, carrier) = World::with_carrier().await;
    // A turn must not expire on a slow machine.
    world.services.settle = Duration::from_secs(10);
    // The carrier has 64 slots, and a queue of 256.
    let gifts: Vec<String> = (0..330).map(|number| format!("g{number}")).collect();
    for gift in &gifts {
        world.cluster.add(gift, person());
        carrier.queue(Reply::DeliverAndHang);
    }
    let sender = &send(&world.services);
    let waits = gifts.iter().map(|gift| async move { (gift, wait_of(sender, first(gift)).await.0) });
    let mut waits: FuturesUnordered<_> = waits.collect();
    for _ in 0..10 {
        let (gift, wait) = waits.next().await.expect("a gift");
        assert!(matches!(wait, Wait::Throttled(_)), "{wait:?}");
        assert_eq!(world.cluster.gift(gift).turns, 0);
    }
    assert!(carrier.delivered() <= 64);
    drop(waits);
}

#[tokio::test]
async fn a_provider_that_throttles_is_not_called_again_and_others_are() {
    let world = World::open().await;
    for gift in ["throttled", "next"] {
        world.cluster.add(gift, person());
    }
    world.cluster.add("mail", correspondent());
    world.switch(Switch::new(solapi::NAME, Mode::Fail(Failure::new(429, "TooManyRequests").retry_after(600)))).await;
    let sender = send(&world.services);
    let later: SendLater = result(&sender.handle(first("throttled")).await);
    assert!(later.outage && later.after_ms == 600_000, "{later:?}");

    world.fakes.switches().reset(solapi::NAME).await.expect("a switch");
    assert!(matches!(wait_of(&sender, first("next")).await.0, Wait::Throttled(300..)));
    assert_eq!(world.cluster.gift("next").turns, 0);
    assert_eq!(result::<Sent>(&sender.handle(first("mail")).await).channel(), Channel::Email);
    assert!(world.inbox(PHONE).is_empty());
}

/// Returns a handler whose e-mail provider is throttled, and whose SMS provider rejects the gift `g`. The cluster
/// learns only in the first request which providers are busy, so the turn after the rejection finds no capacity.
async fn sender_with_throttled_fallback() -> (World, SendGift) {
    let (mut world, sms) = World::with_carrier().await;
    let email = Carrier::new(Idempotency::None).on_channel(message::Channel::Email);
    world.services.messengers = world.services.messengers.clone().with(email.clone(), None);
    let sender = send(&world.services);

    world.cluster.add("throttled", correspondent());
    email.queue(Reply::Instead(SendOutcome::throttled(Some(Duration::from_secs(600)), "busy")));
    result::<SendLater>(&sender.handle(first("throttled")).await);

    world.cluster.add("g", person());
    sms.queue(Reply::Instead(SendOutcome::Unregistered));
    (world, sender)
}

/// Fails if the turn stays in doubt.
#[tokio::test]
async fn a_fresh_turn_that_finds_no_capacity_is_reported_as_unsent() {
    let (_world, sender) = sender_with_throttled_fallback().await;
    let later: SendLater = result(&sender.handle(first("g")).await);
    assert!(later.outage && later.turn == 2 && later.error.contains("overloaded"), "{later:?}");
}

/// Fails if the gift is reported as unsent: an earlier turn may have sent it, and a new round would do so again.
#[tokio::test]
async fn a_resumed_turn_that_finds_no_capacity_stays_in_its_round() {
    let (world, sender) = sender_with_throttled_fallback().await;
    let held = world.cluster.hold_next_response();
    let waiting = tokio::spawn(async move { wait_of(&sender, first("g")).await.0 });
    until("the turn on SMS", || world.cluster.gift("g").turns == 1).await;
    // Meanwhile, another executor begins to send the e-mail.
    world.cluster.change("g", |gift| {
        gift.rejected.push(Rejection { channel: Channel::Sms.into(), ..Rejection::default() });
        gift.begun = Some((Channel::Email, SystemTime::now()));
    });
    drop(held);
    assert!(matches!(waiting.await.expect("a wait"), Wait::Throttled(_)));
    assert_eq!(world.cluster.gift("g").turns, 2);
}
