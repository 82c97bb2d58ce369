//! An executor that is sending e-mails reaches a new leader only after another executor has got their gifts.

use std::time::Duration;

use fakes::smtp;
use fakes::switches::{Mode, Switch};
use harness::{clock, wait};
use jiff::{SignedDuration, Timestamp};
use proto::gift::v1::{GiftState, ListAttentionRequest, Party, ReserveRequest, SendTime, send_time};
use rig::{Options, World};

const PATIENCE: Duration = Duration::from_secs(90);
/// The default number of connections to the relay.
const CONNECTIONS: usize = 4;

fn address(id: &str) -> String {
    format!("{id}@example.com")
}

async fn reserve(world: &World, id: &str, at: Timestamp) {
    let request = ReserveRequest {
        gift_id: id.into(),
        product_id: "coffee".into(),
        sender: Some(Party { id: "kim".into(), ..Party::default() }),
        recipient: Some(Party { email: address(id), ..Party::default() }),
        send: Some(SendTime { when: Some(send_time::When::At(clock::timestamp(at.as_millisecond()))) }),
        payment: Some(world.pay(id, 4_500).expect("paid")),
        ..ReserveRequest::default()
    };
    world.reserve(request).await.expect("reserved");
}

/// Advances the cluster's clock until each gift is in one of these states.
async fn advance_until(world: &World, ids: &[String], states: &[GiftState]) {
    for id in ids {
        let reached = wait::until(id, PATIENCE, || async {
            world.clock().advance_by(SignedDuration::from_secs(10)).await.map_err(|error| error.to_string())?;
            let state = world.gift(id).await.map_err(|error| error.to_string())?.state();
            states.contains(&state).then_some(()).ok_or(format!("{state:?}"))
        });
        reached.await.unwrap_or_else(|error| panic!("{error}\n{}", world.logs(20)));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn every_gift_is_mailed_once_and_none_needs_an_operator() {
    let options = Options { nodes: 1, partitions: Some(1), executors: 1, ..Options::default() };
    let mut world = World::start(options).await.expect("started");
    world.put_on_sale("coffee", "별다방", "아메리카노", 4_500).await.expect("a product");
    let at = world.clock().now().await.expect("a time") + SignedDuration::from_mins(20);
    let ids: Vec<String> = (0..2 * CONNECTIONS).map(|number| format!("mail-{number}")).collect();
    for id in &ids {
        reserve(&world, id, at).await;
    }
    world.fakes().switches().set(Switch::new(smtp::NAME, Mode::Slow { ms: 2_000 })).await.expect("a switch");
    let clock = world.clock().clone();
    let moving = tokio::spawn(async move { clock.advance_to(at).await });
    let mailed = wait::until("mails in flight", PATIENCE, || async {
        let links: Vec<String> = ids.iter().filter_map(|id| world.links(&address(id)).pop()).collect();
        if links.len() >= CONNECTIONS { Ok(links) } else { Err(links.len()) }
    });
    let links = mailed.await.expect("mailed");

    world.signal_executor("executor-1", libc::SIGSTOP).expect("suspended");
    world.kill_nodes().expect("killed");
    moving.abort();
    world.fakes().switches().reset(smtp::NAME).await.expect("a switch");
    world.restart_nodes().await.expect("restarted");
    world.start_executor("executor-2").expect("started");
    advance_until(&world, &ids, &[GiftState::Sent, GiftState::SendUnknown]).await;
    assert_eq!(world.open(&links[0]).await.expect("opened").gift.expect("a gift").state(), GiftState::Sent);
    world.accept(&links[0]).await.expect("its recipient need not wait");

    world.signal_executor("executor-1", libc::SIGCONT).expect("resumed");
    advance_until(&world, &ids, &[GiftState::Sent, GiftState::Accepted]).await;
    assert_eq!(world.client().send(ListAttentionRequest::default()).await.expect("a list").gifts, []);
    for id in &ids {
        assert_eq!(world.fakes().inbox().at(&address(id)).len(), 1, "{id}");
    }
}
