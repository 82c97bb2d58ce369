//! Gifts that a restored cluster may have sent already.

use fakes::solapi;
use fakes::switches::{Failure, Mode, Reach, Switch};
use proto::gift::v1::{Channel, Party, SendUnknown, Sent};
use providers::message::FindOutcome;

use crate::world::*;

fn restore(world: &World, recipient: Party) {
    world.cluster.add("g", recipient);
    world.cluster.change("g", |gift| gift.restored = true);
}

#[tokio::test]
async fn a_message_on_another_channel_and_of_a_later_round_is_found() {
    let world = World::with_gift_for(person()).await;
    world.cluster.change("g", |gift| gift.round = 3);
    let refusal = Mode::Fail(Failure::new(400, "ValidationError"));
    world.switch(Switch::new(solapi::NAME, refusal).call("send").reach(Reach::Next(1))).await;
    world.send("g", 3, 1).await;
    restore(&world, person());
    assert_eq!(result::<Sent>(&world.send("g", 1, 1).await).channel(), Channel::Sms);
    assert_eq!(world.inbox(PHONE).len(), 1);
}

#[tokio::test]
async fn an_email_waits_for_an_operator() {
    let world = World::open().await;
    restore(&world, correspondent());
    assert_eq!(result::<SendUnknown>(&world.send("g", 1, 1).await).gift, "g");
    assert!(world.inbox(EMAIL).is_empty());
}

/// KakaoTalk has no provider here, which must not delay the gift.
#[tokio::test]
async fn a_gift_is_sent_once_the_provider_lists_no_earlier_message() {
    let (world, carrier) = World::with_carrier().await;
    restore(&world, person());
    carrier.list(FindOutcome::CannotTell { reason: "down".into() });
    assert_eq!(retry(world.send("g", 1, 1).await).1, "down");
    assert_eq!(carrier.delivered(), 0);
    assert_eq!(result::<Sent>(&world.send("g", 1, 2).await).channel(), Channel::Sms);
    assert_eq!(carrier.delivered(), 1);
}
