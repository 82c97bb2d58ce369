//! Gifts that the leader prepares before a burst, and the index of send times.

use commerce_rules::gift::prepared::PreparedGift;
use node::time::clock::Clock;
use proto::gift::v1::batch_begin_send_result::Result as Item;
use proto::gift::v1::gift_delivery_service_client::GiftDeliveryServiceClient;
use proto::gift::v1::{self as gift, GiftState};
use proto::notification::v1::News;
use proto::v1::{Credit, work_request};
use scheduler::dispatcher::WaitCause;
use scheduler::time::{Delay, Timestamp};

use crate::support::{One, Work, all_pages, replica, request, until};
use crate::world::{World, on, reservation};

const GIFTS: [&str; 6] = ["g0", "g1", "g2", "g3", "g4", "g5"];

fn row(world: &World, id: &str) -> Option<PreparedGift> {
    replica(world.one.partition_of(id)).read_local(|rows| PreparedGift::get(rows, "default", id)).unwrap()
}

async fn turns(world: &World, ids: &[&str]) -> Vec<gift::BeginSendResponse> {
    let item = |id: &&str| gift::BeginSendRequest { gift_id: (*id).into(), round: 1, ..Default::default() };
    let request = gift::BatchBeginSendRequest { items: ids.iter().map(item).collect() };
    let response = GiftDeliveryServiceClient::new(world.one.channel.clone()).batch_begin_send(request).await.unwrap();
    let turn = |result: gift::BatchBeginSendResult| match result.result {
        Some(Item::Ok(turn)) => turn,
        other => panic!("no turn: {other:?}"),
    };
    response.into_inner().results.into_iter().map(turn).collect()
}

async fn open(dir: tempfile::TempDir, clock: &Clock, key: &str) -> World {
    let key = dir.path().join(key);
    let one = One::open(dir, clock.clone(), |config| {
        (config.gift_key_file, config.gift_prepare_threshold_per_minute) = (Some(key), 1);
    });
    World { one: one.await, script: Default::default() }
}

/// Returns a cluster with prepared gifts, and their send time. A node with a virtual clock would prepare nothing.
async fn prepared(clock: &Clock) -> (World, Timestamp) {
    let world = open(tempfile::tempdir().unwrap(), clock, "gift.key").await;
    for topic in ["payment.confirm", "payment.refund", "notify.kakao", "notify.sms"] {
        world.work_on(topic).await;
    }
    world.put_product("coffee", 4_500).await;
    let due = clock.wall_time().after(Delay::from_secs(1_800));
    let send = Some(gift::SendTime { when: Some(gift::send_time::When::At(node::wire::timestamp_to_proto(due))) });
    for id in GIFTS {
        world.gifts().reserve(gift::ReserveRequest { send: send.clone(), ..reservation(id) }).await.unwrap();
    }
    until(async || GIFTS.iter().all(|id| row(&world, id).is_some()).then_some(())).await;
    (world, due)
}

#[tokio::test(flavor = "multi_thread")]
async fn gifts_that_were_prepared_with_a_lost_key_get_new_links() {
    let clock = Clock::lagging_by(Delay::from_days(1));
    let (world, _) = prepared(&clock).await;
    let dir = world.one.stop().await;
    // The operator gives up the lost key. Only the nodes that knew of a prepared gift have recorded it.
    for data in ["data", "holder"] {
        let _ = std::fs::remove_file(dir.path().join(data).join(node::security::gift_vault::USED_KEYS_FILE));
    }
    let world = open(dir, &clock, "new.key").await;
    world.work_on("gift.send").await;
    world.advance(1_800).await;
    for id in GIFTS {
        world.until_state(id, GiftState::Sent).await;
        let open = gift::OpenGiftRequest { token: world.token(id), ..Default::default() };
        world.gifts().open_gift(open).await.expect("the link opens");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn prepared_gifts_are_sent_once_and_their_senders_are_notified() {
    let (world, due) = prepared(&Clock::lagging_by(Delay::from_days(1))).await;
    world.gifts().cancel_gift(gift::CancelGiftRequest { gift_id: "g0".into(), ..Default::default() }).await.unwrap();

    world.advance(1_800).await;
    until(async || world.one.partitions().iter().all(|it| replica(it).current_time() >= due).then_some(())).await;
    let [cancelled, first, duplicate] = &turns(&world, &["g0", "g1", "g2"]).await[..] else { panic!("three results") };
    assert!(cancelled.over && !first.resumed && !duplicate.resumed);
    assert!(
        row(&world, "g1").is_some_and(|row| row.first_turn_start.is_some()),
        "the turn did not use the preparation"
    );
    assert_eq!(world.get("g1").await.state(), GiftState::Sending);
    let second = turns(&world, &["g1"]).await.remove(0);
    assert_eq!(second, gift::BeginSendResponse { resumed: true, turn: 2, ..first.clone() });

    world.work_on("gift.send").await;
    for id in &GIFTS[1..] {
        until(async || world.news(id).contains(&News::Sent).then_some(())).await;
        assert_eq!(world.script.lock().links[*id].len(), 1, "{id}");
        let open = gift::OpenGiftRequest { token: world.token(id), ..Default::default() };
        let opened = world.gifts().open_gift(open).await.unwrap().into_inner();
        assert_eq!(opened.gift.unwrap().state(), GiftState::Sent);
    }
    assert!(!world.script.lock().links.contains_key("g0"));

    assert!(row(&world, "g5").is_some_and(|row| row.is_announced), "it was settled during the burst");
    world.advance(120).await;
    until_all_are_settled(&world).await;
}

/// Returns a cluster whose gifts are due for settling, and the streams of an executor that takes no work, although a
/// notification is overdue. Returns when both nodes have settled a sample, and no more.
async fn settling_behind_a_notification() -> (World, Vec<Work>) {
    let (world, _) = prepared(&Clock::lagging_by(Delay::from_days(1))).await;
    let busy_executor = world.one.work("busy", "notify.email").await;
    for stream in &busy_executor {
        let credit = work_request::Message::Credit(Credit { withdrawn: 100, ..Default::default() });
        stream.requests.send(request(credit)).await.unwrap();
    }
    world.work_on("gift.send").await;
    world.advance(1_800).await;
    for id in GIFTS {
        world.until_state(id, GiftState::Sent).await;
    }
    let sender = gift::Party { id: "lee".into(), email: "lee@example.com".into(), ..Default::default() };
    let tomorrow = replica(world.one.partition_of("g0")).current_time().after(Delay::from_days(1));
    let send = gift::SendTime { when: Some(gift::send_time::When::At(node::wire::timestamp_to_proto(tomorrow))) };
    let by_mail = gift::ReserveRequest { sender: Some(sender), send: Some(send), ..reservation("later") };
    world.gifts().reserve(by_mail).await.unwrap();
    world.advance(10).await;
    let mail_partition = world.one.partition_of("later");
    let is_waiting = async || {
        let status = node::partition::backlog::dispatch_status(mail_partition).await?;
        let mut lanes = status.dispatcher_snapshot.lanes.iter();
        lanes.any(|lane| *lane.topic == *"notify.email" && lane.wait_cause == Some(WaitCause::NoCredit)).then_some(())
    };
    until(is_waiting).await;

    world.advance(120).await;
    // One node leads partition 0, and the other node the rest. Only one of them has the notification.
    for leads_first_partition in [true, false] {
        let is_there = |id: &&&str| (world.one.partition_of(id).number() == 0) == leads_first_partition;
        let settled_there = || GIFTS.iter().filter(is_there).map(|id| row(&world, id).is_none()).collect::<Vec<_>>();
        until(async || settled_there().contains(&true).then_some(())).await;
        assert!(settled_there().contains(&false), "more than the sample was settled: {:?}", settled_there());
    }
    (world, busy_executor)
}

async fn until_all_are_settled(world: &World) {
    until(async || GIFTS.iter().all(|id| row(world, id).is_none()).then_some(())).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn settling_waits_for_overdue_messages_for_at_most_ten_minutes() {
    let (world, _busy_executor) = settling_behind_a_notification().await;
    world.advance(600).await;
    until_all_are_settled(&world).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn settling_does_not_wait_for_messages_without_an_executor() {
    let (world, busy_executor) = settling_behind_a_notification().await;
    drop(busy_executor);
    until_all_are_settled(&world).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn no_turn_begins_on_a_channel_that_the_executor_lacks_or_cannot_serve_now() {
    use gift::Channel::{Email, Kakao, Sms};
    let (world, due) = prepared(&Clock::lagging_by(Delay::from_days(1))).await;
    world.advance(1_800).await;
    until(async || world.one.partitions().iter().all(|it| replica(it).current_time() >= due).then_some(())).await;
    let begin = async |busy: gift::Channel| {
        let (without_provider, busy) = (vec![Kakao.into()], vec![busy.into()]);
        let request = gift::BeginSendRequest {
            gift_id: "g1".into(),
            round: 1,
            nonce: 7,
            without_provider,
            busy,
            ..Default::default()
        };
        let mut client = GiftDeliveryServiceClient::new(world.one.channel.clone());
        let turn = client.begin_send(request).await.unwrap().into_inner();
        (turn.channel(), turn.busy, turn.turn)
    };
    let without_provider = [Kakao, Sms, Email].map(i32::from).into();
    let request = gift::BeginSendRequest { gift_id: "g1".into(), round: 1, without_provider, ..Default::default() };
    let mut client = GiftDeliveryServiceClient::new(world.one.channel.clone());
    let left =
        client.begin_send(gift::BeginSendRequest { leave_to_others: true, ..request }).await.unwrap().into_inner();
    assert_eq!((left.channel(), left.busy, left.over), (Kakao, true, false));
    assert_eq!(begin(Sms).await, (Sms, true, 0));
    assert_eq!(world.get("g1").await.state(), GiftState::Reserved);
    assert_eq!(begin(Email).await, (Sms, false, 1));
    assert!(
        row(&world, "g1").is_some_and(|row| row.first_turn_start.is_some()),
        "the turn did not use the preparation"
    );
    assert_eq!(begin(Sms).await, (Sms, true, 0));

    // The response was lost, and the executor repeats its request.
    assert_eq!(begin(Email).await, (Sms, false, 1));

    // An executor that names no channels may have KakaoTalk.
    let turn = turns(&world, &["g1"]).await.remove(0);
    assert_eq!((turn.channel(), turn.resumed, turn.turn), (Sms, true, 2));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_day_has_the_same_gifts_once_they_are_indexed() {
    let world = World::start().await;
    for (id, day) in GIFTS.into_iter().zip(["14", "15", "14", "16", "14", "14"]) {
        let send = Some(on(&format!("2027-02-{day}")));
        world.gifts().reserve(gift::ReserveRequest { send, ..reservation(id) }).await.unwrap();
    }
    let midnight = crate::world::NOON_BEFORE + 43_200_000;
    let [send_from, send_to] =
        [0, 86_400_000].map(|ms| Some(node::wire::timestamp_to_proto(Timestamp::from_millis(midnight + ms))));
    let (later, earlier) = (send_to, send_from);
    let search = gift::SearchGiftsRequest { send_from: later, send_to: earlier, ..Default::default() };
    let summary = gift::SummarizeGiftsRequest { send_from: later, send_to: earlier, ..Default::default() };
    assert_eq!(world.gifts().search_gifts(search).await.unwrap().into_inner().gifts, []);
    assert_eq!(world.gifts().summarize_gifts(summary).await.unwrap().into_inner().due, 0);
    let day = async || {
        let summary = gift::SummarizeGiftsRequest { send_from, send_to, ..Default::default() };
        let due = world.gifts().summarize_gifts(summary).await.unwrap().into_inner().due;
        let mut ids = all_pages(async |page_token| {
            let request =
                gift::SearchGiftsRequest { send_from, send_to, page_size: 1, page_token, ..Default::default() };
            let page = world.gifts().search_gifts(request).await.unwrap().into_inner();
            (page.gifts.into_iter().map(|it| it.id).collect(), page.next_page_token)
        })
        .await;
        ids.sort();
        (due, ids)
    };
    let expected = (4, ["g0", "g2", "g4", "g5"].map(str::to_owned).to_vec());
    assert_eq!(day().await, expected);
    let is_done = |rows: &dyn scheduler::store::Read| {
        Ok(commerce_rules::gift::is_index_backfill_complete(rows)? || !commerce_rules::gift::has_gifts(rows)?)
    };
    until(async || world.one.partitions().iter().all(|it| replica(it).read_local(is_done).unwrap()).then_some(()))
        .await;
    assert_eq!(day().await, expected);
}
