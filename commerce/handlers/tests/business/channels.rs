//! Executors that lack a channel, alone or beside others that have it.

use proto::gift::v1::{BeginSendRequest, Channel, SendFound, SendUnknown, Sent, send_found::Kind};

use crate::gifts::send;
use crate::world::*;

const KAKAO: &[&str] = &["kakao_pf_id"];

/// Takes a turn on KakaoTalk, like an executor with that channel that then crashes.
async fn abandon_kakao_turn(world: &World) {
    let request = BeginSendRequest { gift_id: "g".into(), round: 1, ..Default::default() };
    assert_eq!(world.services.client.begin_send(request).await.expect("a turn").channel(), Channel::Kakao);
}

fn channels_received(world: &World) -> Vec<&'static str> {
    world.inbox(PHONE).iter().map(|message| message.channel).collect()
}

#[tokio::test]
async fn a_crash_after_the_first_turn_does_not_strand_a_gift() {
    let mut world = World::with_gift_for(person()).await;
    world.restart_without(KAKAO);
    let _held = world.cluster.hold_next_response();
    let first = working(&send(&world.services), delivery("gift.send", &send_work("g", 1), 1));
    until("the first turn", || world.cluster.gift("g").turns > 0).await;
    die(first).await;
    assert_eq!(world.cluster.gift("g").begun.expect("a turn").0, Channel::Sms);
    assert_eq!(result::<Sent>(&world.send("g", 1, 2).await).channel(), Channel::Sms);
    assert_eq!(channels_received(&world), ["sms"]);
}

#[tokio::test]
async fn an_abandoned_turn_on_a_missing_channel_does_not_strand_a_gift() {
    let mut world = World::with_gift_for(person()).await;
    world.restart_without(KAKAO);
    abandon_kakao_turn(&world).await;
    assert_eq!(result::<Sent>(&world.send("g", 1, 2).await).channel(), Channel::Sms);
    assert_eq!(channels_received(&world), ["sms"]);
}

/// Fails if a channel is passed over without a search, after a crash or after a restore.
#[tokio::test]
async fn a_kakao_message_of_another_executor_is_found() {
    for is_restored in [false, true] {
        let mut world = World::with_gift_for(person()).await;
        world.send("g", 1, 1).await;
        world.restart_without(KAKAO);
        if is_restored {
            world.cluster.add("g", person());
            world.cluster.change("g", |gift| gift.restored = true);
        } else {
            assert_eq!(result::<SendFound>(&world.find(1).await).kind(), Kind::Sent);
        }
        assert_eq!(result::<Sent>(&world.send("g", 1, 2).await).channel(), Channel::Kakao);
        assert_eq!(channels_received(&world), ["kakao"]);
    }
}

#[tokio::test]
async fn a_turn_that_no_executor_can_check_soon_reaches_an_operator() {
    let (world, carrier) = World::with_carrier().await;
    world.cluster.add("g", person());
    abandon_kakao_turn(&world).await;
    retry(world.send("g", 1, 5).await);
    let unknown: SendUnknown = result(&world.send("g", 1, 6).await);
    assert_eq!(unknown.error, "sending began on Kakao, for which this executor has no provider");
    retry(world.find(4).await);
    assert_eq!(result::<SendFound>(&world.find(5).await).kind(), Kind::Unspecified);
    assert_eq!(carrier.delivered(), 0);
}

/// Fails if the first executor that gets a gift refunds it, although another one has its channel.
#[tokio::test]
async fn a_gift_without_a_channel_here_is_left_to_other_executors_before_it_fails() {
    let mut world = World::open().await;
    world.services.messengers = commerce_handlers::Messengers::new();
    world.cluster.add("g", person());
    retry(world.send("g", 1, 5).await);
    assert_eq!((world.cluster.gift("g").over, world.cluster.gift("g").turns), (None, 0));
    world.send("g", 1, 6).await;
    assert_eq!(world.cluster.gift("g").over, Some("failed"));
}
