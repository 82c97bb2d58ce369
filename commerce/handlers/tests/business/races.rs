//! Several executors hold the trigger of one gift, as they can after a leader change.

use std::time::Duration;

use client::retry::Policy;
use commerce_handlers::Messengers;
use executor_runtime::{Handler, Outcome};
use futures::future::join_all;
use proto::gift::v1::{BeginSendRequest, Channel, Party, Rejection, Sent};
use tokio::task::JoinHandle;

use crate::carrier::Carrier;
use crate::gifts::send;
use crate::world::*;

/// Returns a world whose only provider has no idempotency keys, and whose client never repeats a slow call.
async fn open() -> (World, Carrier) {
    let (mut world, carrier) = World::with_carrier().await;
    let patient = Duration::from_millis(LONG_TIMEOUT_MS);
    let policy = Policy { total: patient, attempt: patient, ..world.services.client.policy() };
    world.services.client = world.services.client.with_policy(policy);
    (world, carrier)
}

/// Adds a gift whose next turn is for a text message.
fn add(world: &World, id: &str) {
    world.cluster.add(id, Party { email: String::new(), ..person() });
    let kakao = Rejection { channel: Channel::Kakao.into(), ..Rejection::default() };
    world.cluster.change(id, |gift| gift.rejected.push(kakao));
}

fn start(world: &World) -> JoinHandle<Outcome> {
    working(&send(&world.services), delivery("gift.send", &send_work("g", 1), 1))
}

/// Takes a turn like an executor that then crashes.
async fn abandon_turn(world: &World) {
    let request = BeginSendRequest { gift_id: "g".into(), round: 1, ..Default::default() };
    world.services.client.begin_send(request).await.expect("a turn");
}

#[tokio::test]
async fn a_turn_that_arrives_after_another_executor_has_sent_is_not_used() {
    let (world, carrier) = open().await;
    add(&world, "g");
    let held = world.cluster.hold_next_response();
    let delayed = start(&world);
    until("the first turn", || world.cluster.gift("g").turns == 1).await;
    let _: Sent = result(&world.send("g", 1, 1).await);
    drop(held);
    let outcome = delayed.await.expect("no panic");
    assert_eq!(carrier.delivered(), 1);
    retry(outcome);
}

#[tokio::test]
async fn two_executors_that_both_find_no_message_do_not_both_send() {
    let (world, carrier) = open().await;
    add(&world, "g");
    abandon_turn(&world).await;
    carrier.answer_together(2);
    let outcomes = join_all([start(&world), start(&world)]).await;
    assert!(carrier.delivered() <= 1, "{outcomes:?}");
    // Both may have declined to send. The next attempt has no competitor.
    carrier.answer_together(1);
    let _: Sent = result(&world.send("g", 1, 2).await);
    assert_eq!(carrier.delivered(), 1);
}

/// At one message a second, the last of these waits longer than its turn is valid.
#[tokio::test]
async fn a_turn_that_expires_in_the_rate_limit_is_renewed() {
    let (mut world, carrier) = open().await;
    world.services.messengers = Messengers::new().with(carrier.clone(), Some(1));
    let gifts = ["a", "b", "c"];
    gifts.iter().for_each(|id| add(&world, id));
    let sender = send(&world.services);
    for outcome in join_all(gifts.map(|id| sender.handle(delivery("gift.send", &send_work(id, 1), 1)))).await {
        let _: Sent = result(&outcome);
    }
    assert_eq!(carrier.calls(), (3, 0), "a renewal needs no search");
    assert!(gifts.iter().any(|id| world.cluster.gift(id).turns > 1));
}

/// With a new nonce, the retry would be in doubt. With an old one, a renewal would get a turn that was given up.
#[tokio::test]
async fn only_the_retries_of_one_request_share_a_nonce() {
    let (mut world, _) = open().await;
    let policy = Policy { attempt: Duration::from_millis(500), ..world.services.client.policy() };
    world.services.client = world.services.client.with_policy(policy);
    add(&world, "g");
    let _never = world.cluster.hold_next_response();
    // This cluster resumes every retry, so the handler then renews its turn.
    start(&world).await.expect("no panic");
    let nonces = world.cluster.gift("g").nonces;
    assert!(nonces[0] == nonces[1] && nonces.last() != nonces.first(), "{nonces:?}");
}
