//! A midnight burst of gifts with faults, verified by the gift checkers.

use std::sync::Arc;
use std::time::Duration;

use e2e::cli::bosingak;
use fakes::switches::{Failure, Mode, Reach, Switch};
use fakes::{solapi, toss};
use harness::wait;
use harness::worker::{Act, Reported, Setup, Sink, Worker};
use jiff::{SignedDuration, Timestamp};
use proto::gift::v1::GiftState;
use proto::v1;
use rig::{Midnight, Options, World};

/// The timeout for the first gifts of the burst to arrive.
const PATIENCE: Duration = Duration::from_secs(60);
/// The limit, in minutes of cluster time, for leases, retries and status queries after all faults have ended.
const MINUTES_MAX: usize = 240;

/// Returns a time a little over an hour from now, on a whole second.
async fn in_an_hour(world: &World) -> Timestamp {
    let at = world.clock().now().await.expect("a time") + SignedDuration::from_mins(61);
    Timestamp::from_second(at.as_second()).expect("a moment")
}

/// Advances the cluster's clock until no gift is waiting or being sent.
async fn settle(world: &World, midnight: &Midnight) {
    for _ in 0..MINUTES_MAX {
        if midnight.on_their_way(world).await.expect("they are there") == 0 {
            return;
        }
        world.clock().advance_by(SignedDuration::from_mins(1)).await.expect("moved");
    }
}

async fn until_arrived(world: &World, midnight: &Midnight, wanted: usize) {
    let seen = || {
        let arrived = midnight.all_arrived(world);
        std::future::ready(if arrived >= wanted { Ok(()) } else { Err(arrived) })
    };
    wait::until("gifts that arrived", PATIENCE, seen)
        .await
        .unwrap_or_else(|error| panic!("{error}\n{}", world.logs(40)));
}

/// Fails if an executor sends without checking whether its predecessor already did, if a send attempt generates a new
/// code, or if the next leader forgets a gift that was being sent.
#[tokio::test(flavor = "multi_thread")]
async fn every_node_and_an_executor_are_killed_while_gifts_are_sent() {
    const GIFTS: usize = 100;
    const TAKEN_BACK: usize = 10;
    let options = Options { executors: 3, concurrency: 4, ..Options::default() };
    let mut world = World::start(options).await.expect("started");
    let at = in_an_hour(&world).await;
    let midnight = Midnight::reserve(&world, GIFTS, |_| at).await.expect("reserved");
    for number in 0..TAKEN_BACK {
        midnight.cancel(world.client(), number).await;
    }
    // A slow provider keeps many messages in flight: it has accepted them but not yet responded.
    world.fakes().switches().set(Switch::new(solapi::NAME, Mode::Slow { ms: 300 })).await.expect("a switch");
    let clock = world.clock().clone();
    let moving = tokio::spawn(async move { clock.advance_to(at).await });
    until_arrived(&world, &midnight, 15).await;
    world.kill_executor("executor-1").expect("killed");
    until_arrived(&world, &midnight, 30).await;
    world.kill_nodes().expect("killed");
    let seen = midnight.all_arrived(&world);
    assert!(seen < GIFTS - TAKEN_BACK, "all {seen} were sent before anything broke");
    // The call that advances the clock was lost with the nodes.
    moving.abort();
    for number in 0..TAKEN_BACK {
        assert_eq!(midnight.arrived(&world, number), 0, "what was taken back is not sent");
    }
    world.restart_nodes().await.expect("they come back");
    world.fakes().switches().reset(solapi::NAME).await.expect("a switch");
    world.start_executor("executor-4").expect("started");
    world.at_work().await.expect("at work");
    world.clock().advance_to(at).await.expect("moved");
    settle(&world, &midnight).await;
    let violations = midnight.judge(&world, 0).await.expect("read");
    assert!(violations.is_empty(), "{violations:#?}\n{}", world.logs(40));
    assert_eq!(midnight.all_arrived(&world), GIFTS - TAKEN_BACK, "each once");
    assert_eq!(world.books().await.expect("books").differences(), [""; 0]);
    world.end().await.expect("ends");
}

/// The only handler is so slow that the executor releases the notifications that wait for it. Fails if they search
/// the provider when they return: in a burst that slows the handlers further, and more are released.
#[tokio::test(flavor = "multi_thread")]
async fn a_slow_provider_causes_no_search() {
    const GIFTS: usize = 4;
    let options = Options { nodes: 1, partitions: Some(1), executors: 1, concurrency: 1, ..Options::default() };
    let world = World::start(options).await.expect("started");
    world.fakes().switches().set(Switch::new(solapi::NAME, Mode::Slow { ms: 400 })).await.expect("a switch");
    let at = in_an_hour(&world).await;
    Midnight::reserve(&world, GIFTS, |_| at).await.expect("reserved");
    let notified = || {
        let count = world.fakes().inbox().all().len();
        std::future::ready(if count == GIFTS { Ok(()) } else { Err(count) })
    };
    wait::until("notified senders", PATIENCE, notified).await.expect("each once");
    assert_eq!(world.fakes().solapi().searches(), 0);
    world.end().await.expect("ends");
}

/// Fails if an error of the provider is followed only by queries, until the buyer's authorization expires.
#[tokio::test(flavor = "multi_thread")]
async fn a_payment_is_captured_after_an_error_of_the_provider() {
    let options = Options { nodes: 1, partitions: Some(1), executors: 1, ..Options::default() };
    let world = World::start(options).await.expect("started");
    let run = async |command: &str| {
        let printed = bosingak(&world, &command.split_whitespace().collect::<Vec<_>>()).await;
        assert_eq!(printed.code, 0, "{command}: {}", printed.error);
        printed.out
    };
    run("sale put flash --item mug --price 1000 --stock 1 --opens 2020-01-01T00:00:00Z --closes 2091-01-01T00:00:00Z")
        .await;
    run("order place flash order-1 --item mug --user kim").await;
    let key = world.fakes().toss().pay("flash=order-1", 1_000).expect("authorized");
    let error = Mode::Fail(Failure::new(500, "FAILED_INTERNAL_SYSTEM_PROCESSING"));
    let switch = Switch::new(toss::NAME, error).call("confirm").reach(Reach::Next(2));
    world.fakes().switches().set(switch).await.expect("a switch");
    run(&format!("order pay flash order-1 --payment-key {key} --amount 1000")).await;
    let is_completed = || async {
        world.clock().advance_by(SignedDuration::from_secs(5)).await.expect("moved");
        let order = run("order get flash order-1 -o json").await;
        if order.contains("ORDER_STATE_COMPLETED") { Ok(()) } else { Err(order) }
    };
    wait::until("the capture", PATIENCE, is_completed).await.expect("completed");
    assert_eq!(world.fakes().toss().ledger(0).captures, 1);
    world.end().await.expect("ends");
}

/// A sink that discards an executor's events.
struct Unheard;

impl Sink for Unheard {
    fn delivered(&self, _: &str, _: &v1::Delivery, _: i64) {}
    fn answered(&self, _: &str, _: &Reported, _: &v1::OutcomeResult, _: i64) {}
}

/// Fails if gifts use up their retries while their provider is down, or if they delay other work.
#[tokio::test(flavor = "multi_thread")]
async fn provider_down_for_an_hour() {
    // Each gift is tried 120 times in the hour.
    const GIFTS: usize = 4;
    let world = World::start(Options { nodes: 1, partitions: Some(1), ..Options::default() }).await.expect("started");
    let at = in_an_hour(&world).await;
    let midnight = Midnight::reserve(&world, GIFTS, |_| at).await.expect("reserved");
    let _plain = Worker::start(Setup {
        name: "plain".into(),
        namespace: String::new(),
        topics: vec!["plain".into()],
        max_in_flight: 4,
        endpoints: world.addresses().iter().map(|address| format!("http://{address}")).collect(),
        script: Arc::new(|_| Act::Succeed),
        sink: Arc::new(Unheard),
    })
    .await
    .expect("at work");
    let due = at + SignedDuration::from_mins(30);
    let moment = prost_types::Timestamp { seconds: due.as_second(), nanos: 0 };
    world.client().schedule("plain", "plain-1").at(moment).send().await.expect("scheduled");
    world.fakes().switches().set(Switch::new(solapi::NAME, Mode::Refuse)).await.expect("a switch");
    for minutes in [0, 30, 60] {
        world.clock().advance_to(at + SignedDuration::from_mins(minutes)).await.expect("moved");
        for number in 0..GIFTS {
            let gift = midnight.gift(&world, number).await.expect("it is there");
            assert_eq!(gift.state(), GiftState::Sending, "after {minutes} minutes: {gift:?}");
        }
    }
    assert_eq!(midnight.all_arrived(&world), 0);
    let plain =
        world.client().get(v1::GetRequest { id: "plain-1".into(), ..Default::default() }).await.expect("it is there");
    let receipt = plain.receipt.clone().unwrap_or_default();
    assert_eq!(
        (plain.state(), receipt.fired, receipt.decided),
        (v1::TriggerState::Completed, Some(moment), Some(moment))
    );
    world.fakes().switches().reset(solapi::NAME).await.expect("a switch");
    settle(&world, &midnight).await;
    let violations = midnight.judge(&world, 0).await.expect("read");
    assert!(violations.is_empty(), "{violations:#?}\n{}", world.logs(40));
    assert_eq!(midnight.all_arrived(&world), GIFTS, "each once");
    world.end().await.expect("ends");
}
