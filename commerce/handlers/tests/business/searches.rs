//! Many messages in doubt share the reads of SOLAPI's list.

use std::time::{Duration, SystemTime};

use commerce_handlers::{FindGift, Services};
use executor_runtime::Handler;
use fakes::solapi;
use fakes::switches::{Failure, Mode, Reach, Switch};
use futures::future::join_all;
use proto::gift::v1::{Channel, SendFound, SendWork, Sent, send_found::Kind};

use crate::gifts::send;
use crate::waits::{Wait, wait_of};
use crate::world::*;

async fn open() -> World {
    let mut world = World::open().await;
    // A turn must not expire on a slow machine. No test waits for this time.
    world.services.settle = Duration::from_secs(10);
    world
}

fn gifts(numbers: std::ops::Range<usize>) -> Vec<String> {
    numbers.map(|number| format!("g{number}")).collect()
}

/// Runs one handler for all these gifts at once.
async fn send_all(world: &World, gifts: &[String]) -> Vec<Sent> {
    let sender = send(&world.services);
    let outcomes = join_all(gifts.iter().map(|gift| sender.handle(delivery("gift.send", &send_work(gift, 1), 1))));
    outcomes.await.iter().map(result).collect()
}

async fn count_reads(world: &World) {
    world.switch(Switch::new(solapi::NAME, Mode::Ok).call("list")).await;
}

fn reads(world: &World) -> u64 {
    let switches = world.fakes.switches().list();
    switches.iter().filter(|status| status.switch.provider == solapi::NAME).map(|status| status.seen).sum()
}

/// All gifts go to one number, which has more messages than two pages hold.
#[tokio::test]
async fn the_gifts_of_a_restore_share_one_listing() {
    let mut world = open().await;
    let all = gifts(0..1_200);
    all.iter().for_each(|gift| world.cluster.add(gift, person()));
    for part in all[..1_100].chunks(100) {
        send_all(&world, part).await;
    }
    for gift in &all {
        world.cluster.add(gift, person());
        world.cluster.change(gift, |gift| gift.restored = true);
    }
    world.restart_without(&["settle_ms"]);
    count_reads(&world).await;
    send_all(&world, &all).await;
    assert_eq!(world.inbox(PHONE).len(), 1_200);
    // A listing has three pages. The first gifts arrive alone, and may read by number.
    assert!(reads(&world) <= 20, "{} reads", reads(&world));
}

#[tokio::test]
async fn resumed_turns_share_one_listing() {
    let world = World::open().await;
    let all = gifts(0..60);
    let phone = |gift: &str| format!("+82101234{:0>4}", &gift[1..]);
    for gift in &all {
        world.cluster.add(gift, proto::gift::v1::Party { phone: phone(gift), ..person() });
    }
    send_all(&world, &all[..30]).await;
    for gift in &all[30..] {
        world.cluster.change(gift, |gift| gift.begun = Some((Channel::Kakao, SystemTime::now())));
    }
    count_reads(&world).await;
    send_all(&world, &all).await;
    assert!(all.iter().all(|gift| world.inbox(&phone(gift)).len() == 1));
    assert!(reads(&world) <= 20, "{} reads", reads(&world));
}

#[tokio::test]
async fn the_queued_messages_of_a_call_share_the_read_of_their_group() {
    let world = open().await;
    world.fakes.solapi().end_with(PHONE, "", "2000", false).expect("a result");
    let all = gifts(0..60);
    all.iter().for_each(|gift| world.cluster.add(gift, person()));
    let sent = send_all(&world, &all).await;
    all.iter().for_each(|gift| world.cluster.change(gift, |gift| gift.restored = true));
    count_reads(&world).await;
    assert_eq!(send_all(&world, &all).await, sent);
    assert!(reads(&world) <= 20, "{} reads", reads(&world));
}

#[tokio::test]
async fn the_delivery_checks_of_replaced_messages_share_one_listing() {
    let world = open().await;
    world.fakes.solapi().end_with(PHONE, "ATA", "3104", false).expect("a result");
    let all = gifts(0..60);
    all.iter().for_each(|gift| world.cluster.add(gift, person()));
    let sent = send_all(&world, &all).await;
    count_reads(&world).await;
    let Services { client, messengers, settle, .. } = world.services.clone();
    let find = FindGift::new(client, messengers, settle);
    let checks = sent.into_iter().map(|Sent { gift, channel, provider_id, .. }| {
        find.handle(delivery("gift.find", &SendWork { channel, provider_id, ..send_work(&gift, 1) }, 1))
    });
    assert!(join_all(checks).await.iter().all(|outcome| result::<SendFound>(outcome).kind() == Kind::Sent));
    assert!(reads(&world) <= 20, "{} reads", reads(&world));
}

#[tokio::test]
async fn a_throttled_search_uses_no_attempt() {
    let world = open().await;
    world.cluster.add("g", person());
    world.send("g", 1, 1).await;
    let busy = Mode::Fail(Failure::new(429, "TooManyRequests").retry_after(7));
    world.switch(Switch::new(solapi::NAME, busy).call("list").reach(Reach::Next(1))).await;
    let again = delivery("gift.send", &send_work("g", 1), 2);
    assert!(matches!(wait_of(&send(&world.services), again).await.0, Wait::Throttled(_)));
}
