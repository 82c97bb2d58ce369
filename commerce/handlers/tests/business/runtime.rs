//! A payment through the whole executor: configuration, registration, stream, delivery and report.

#[path = "../../../../executor/runtime/src/tests/fake.rs"]
#[expect(dead_code, reason = "the tests of the runtime itself use the rest")]
pub mod fake;

use std::collections::BTreeMap;
use std::time::Duration;

use commerce_handlers::{MESSAGE_TOPICS, PAYMENT_TOPICS, Services};
use executor_runtime::{Executor, Outcome};
use fakes::switches::{Mode, Switch};
use fakes::toss::NewPayment;
use fakes::{smtp, solapi};
use futures::FutureExt;
use prost::Message;
use proto::gift::v1::{Channel, Party};
use proto::notification::v1::{News, Notice};
use proto::payment::v1::{PayWork, PaymentOutcome, payment_outcome::Kind};
use proto::v1::{Deliveries, Delivery, FencingToken, Welcome, delivery_outcome, work_request, work_response};

use crate::world::{EMAIL, LONG_TIMEOUT_MS, PHONE, World, correspondent, delivery, person, send_work, until};
use fake::Net;

/// Fails if a handler is registered for the wrong topic, or if one provider can occupy the handlers of another.
#[tokio::test]
async fn a_payment_goes_all_the_way() {
    let world = World::open().await;
    let mut net = Net::with_one_leader();
    let topics = [&PAYMENT_TOPICS[..], &MESSAGE_TOPICS[..]].concat();
    let builder = world.services.register(Executor::builder(net.client(&["a:1"])), &topics);
    let executor = builder.drain_timeout(Duration::from_secs(5)).build().expect("settings");
    let mut sorted = [&topics[..], &["payment.refund-part", "operator.alert"]].concat();
    sorted.sort_unstable();
    assert_eq!(executor.topics(), sorted);
    let (stop, stopped) = tokio::sync::oneshot::channel::<()>();
    let running = tokio::spawn(executor.run(async { stopped.await.unwrap_or(()) }));

    // Every topic has its own stream and credit, except that the two kinds of refund share theirs.
    let mut sessions = BTreeMap::new();
    while sessions.len() < sorted.len() - 1 {
        let session = net.session().await;
        session.welcome();
        sessions.insert(session.hello.topics.join(" "), session);
    }
    assert!(sessions.contains_key("payment.refund payment.refund-part"), "{:?}", sessions.keys());
    // A large pool asks for one delivery for each handler.
    assert!((4_097..8_192).contains(&sessions["gift.send"].hello.max_in_flight));
    assert_eq!(sessions["notify.kakao"].hello.max_in_flight, 4_096);
    let mut session = sessions.remove("payment.confirm").expect("a stream");
    let payment_key = world.fakes.toss().pay_as(NewPayment::new("order-1", 4_500)).expect("a payment");
    let work = PayWork {
        payment: "g".into(),
        provider: "toss".into(),
        payment_key,
        order_id: "order-1".into(),
        amount_won: 4_500,
        idempotency_key: "default/g/1/confirm".into(),
    };
    let delivery = Delivery {
        namespace: "default".into(),
        id: "bosingak.gift.{g}.pay.7".into(),
        topic: "payment.confirm".into(),
        payload: work.encode_to_vec().into(),
        generation: 7,
        attempt: 1,
        lease: Some(prost_types::Duration { seconds: 30, nanos: 0 }),
        token: Some(FencingToken { epoch: 1, term: 1, counter: 1 }),
        ..Delivery::default()
    };
    session.send(work_response::Message::Deliveries(Deliveries { deliveries: vec![delivery] }));
    let outcomes = session.outcomes().await;
    let Some(delivery_outcome::Outcome::Success(success)) = &outcomes[0].outcome else { panic!("{outcomes:?}") };
    let result = success.result.as_ref().expect("a result");
    assert_eq!(result.type_url, "type.googleapis.com/bosingak.payment.v1.PaymentOutcome");
    let outcome = PaymentOutcome::decode(result.value.as_slice()).expect("its bytes");
    assert_eq!((outcome.kind(), outcome.captured_won), (Kind::Captured, 4_500));
    session.accept(&outcomes);
    stop.send(()).expect("it runs");
    let summary = running.await.expect("it does not panic");
    assert_eq!((summary.accepted, summary.left), (1, 0));
}

#[tokio::test]
async fn a_concurrency_that_was_set_before_applies_to_each_pool() {
    let world = World::open().await;
    let mut net = Net::with_one_leader();
    let builder = Executor::builder(net.client(&["a:1"])).concurrency(3);
    let executor = world.services.register(builder, ["payment.confirm"]).build().expect("settings");
    let running = tokio::spawn(executor.run(std::future::pending()));
    assert_eq!(net.session().await.hello.max_in_flight, 4 * 3);
    running.abort();
}

#[tokio::test]
async fn a_later_concurrency_only_lowers_the_size_of_built_in_pools() {
    let world = World::open().await;
    let handlers = async |topic: &str, configure: fn(executor_runtime::Builder) -> executor_runtime::Builder| {
        let mut net = Net::with_one_leader();
        let builder = world.services.register(Executor::builder(net.client(&["a:1"])), [topic]);
        let running = tokio::spawn(configure(builder).build().expect("settings").run(std::future::pending()));
        let credit = net.session().await.hello.max_in_flight;
        running.abort();
        credit / 4
    };
    for topic in PAYMENT_TOPICS.into_iter().chain(MESSAGE_TOPICS) {
        assert_eq!(handlers(topic, |builder| builder.concurrency(1).concurrency(3)).await, 3, "{topic}");
    }
    assert_eq!(handlers("notify.push", |builder| builder.concurrency(1_000)).await, 256);
    assert_eq!(handlers("notify.push", |builder| builder.pool(["notify.push"], 9).concurrency(3)).await, 9);
}

#[tokio::test(start_paused = true)]
async fn only_the_built_in_topics_are_limited_to_twenty_minutes() {
    for (topic, is_limited) in [("payment.query", true), ("reports", false)] {
        let mut net = Net::with_one_leader();
        let client = net.client(&["a:1"]);
        let builder = Services::new(client.clone()).register(Executor::builder(client), [topic]);
        let take_an_hour = |_: executor_runtime::Delivery| tokio::time::sleep(Duration::from_secs(3_600));
        let executor = builder.handler(topic, take_an_hour).build().expect("settings");
        let running = tokio::spawn(executor.run(std::future::pending()));
        let mut session = net.session().await;
        session.welcome();
        session.lease_seconds = 30;
        session.deliver(topic, "x", 1);

        match session.outcomes_after_extensions().await.remove(0).outcome {
            Some(delivery_outcome::Outcome::Retry(failure)) if is_limited => {
                assert_eq!(failure.error, "not done within the built-in handler's limit of 1200 s");
            }
            Some(delivery_outcome::Outcome::Success(_)) if !is_limited => {}
            other => panic!("{topic}: {other:?}"),
        }
        running.abort();
    }
}

/// After two crashes, the cluster marks every gift that was in flight. One by one, a burst would take hours.
#[tokio::test]
async fn gifts_whose_leases_have_expired_do_not_run_alone() {
    let world = World::open().await;
    world.switch(Switch::new(solapi::NAME, Mode::Slow { ms: 600_000 }).call("send")).await;
    let mut net = Net::with_one_leader();
    let services = Services { settle: Duration::from_secs(10), ..world.services.clone() };
    let executor = services.register(Executor::builder(net.client(&["a:1"])), ["gift.send"]).build().expect("settings");
    let running = tokio::spawn(executor.run(std::future::pending()));
    let session = net.session().await;
    session.welcome();
    let marked = |(counter, gift): (u64, &str)| {
        world.cluster.add(gift, person());
        Delivery {
            id: format!("bosingak.gift.{{{gift}}}.send.7"),
            token: Some(FencingToken { epoch: 1, term: 1, counter }),
            lease: Some(prost_types::Duration { seconds: 600, nanos: 0 }),
            run_alone: true,
            ..delivery("gift.send", &send_work(gift, 1), 3).as_proto().clone()
        }
    };
    session
        .send(work_response::Message::Deliveries(Deliveries { deliveries: [(1, "a"), (2, "b")].map(marked).into() }));
    // The second message would follow only when the call of the first has timed out, after a minute.
    let both = tokio::time::timeout(Duration::from_millis(LONG_TIMEOUT_MS / 2), world.until_received(PHONE, 2));
    both.await.expect("both gifts are in flight at once");
    running.abort();
}

#[tokio::test]
async fn gifts_and_notifications_have_the_sellers_name_from_the_welcome() {
    let world = World::open().await;
    let recipient = correspondent();
    world.cluster.add("g", recipient.clone());
    let channels = vec![Channel::Email.into()];
    let notice =
        Notice { gift: "g".into(), news: News::Sent.into(), to: Some(recipient), channels, ..Notice::default() };
    let jobs = [delivery("gift.send", &send_work("g", 1), 1), delivery("notify.email", &notice, 1)];
    for job in jobs {
        let received = send_as_seller(&world, "달빛", job, EMAIL).await;
        let title = received.title.expect("a subject");
        assert!(title.starts_with("[달빛] "), "{title}");
    }
}

#[tokio::test]
async fn abroad_the_sellers_name_displaces_neither_the_link_nor_the_sender_nor_the_gift() {
    let phone = "+14155550100";
    let recipient = Party { phone: phone.into(), ..person() };
    let world = World::with_gift_for(recipient.clone()).await;
    let notice = Notice {
        gift: "g".into(),
        news: News::Arrived.into(),
        to: Some(recipient),
        channels: vec![Channel::Sms.into()],
        sender_name: "박선물".into(),
        product: "아메리카노".into(),
        ..Notice::default()
    };
    for job in [delivery("gift.send", &send_work("g", 1), 1), delivery("notify.sms", &notice, 1)] {
        let received = send_as_seller(&world, &"달".repeat(60), job, phone).await;
        let name = "달".repeat(17);
        assert_eq!(received.body, format!("[{name}] 박선물님의 선물 아메리카노.\nhttps://gift.example/g/g"));
    }
}

/// Runs a job in an executor whose node reports this seller's name. Returns the message that arrives at the address.
async fn send_as_seller(
    world: &World,
    seller: &str,
    job: executor_runtime::Delivery,
    address: &str,
) -> fakes::inbox::Message {
    let count_before = world.inbox(address).len();
    let mut net = Net::with_one_leader();
    let builder = world.services.register(Executor::builder(net.client(&["a:1"])), [job.topic()]);
    let running = tokio::spawn(builder.build().expect("settings").run(std::future::pending()));
    let session = net.session().await;
    session.send(work_response::Message::Welcome(Welcome { seller_name: Some(seller.into()), ..Welcome::default() }));
    let leased = Delivery {
        token: Some(FencingToken { epoch: 1, term: 1, counter: 1 }),
        lease: Some(prost_types::Duration { seconds: 600, nanos: 0 }),
        ..job.as_proto().clone()
    };
    session.send(work_response::Message::Deliveries(Deliveries { deliveries: vec![leased] }));
    world.until_received(address, count_before + 1).await;
    running.abort();
    world.inbox(address).remove(count_before)
}

/// Runs an executor with these deliveries of one topic, and interrupts it when `ready` returns. Drops the result of
/// `ready` after that. Returns the results that it reports.
async fn interrupt<T>(
    world: &World,
    deliveries: Vec<executor_runtime::Delivery>,
    ready: impl Future<Output = T>,
) -> Vec<Outcome> {
    let (mut net, count) = (Net::with_one_leader(), deliveries.len());
    let builder = world.services.register(Executor::builder(net.client(&["a:1"])), [deliveries[0].topic()]);
    let (stop, stopped) = tokio::sync::oneshot::channel::<()>();
    let executor = builder.build().expect("settings");
    let running = tokio::spawn(executor.run_with_interrupt(std::future::pending(), stopped.map(drop)));
    let mut session = net.session().await;
    session.welcome();
    let numbered = |(counter, delivery): (u64, executor_runtime::Delivery)| Delivery {
        id: format!("bosingak.gift.{{g{counter}}}.send.7"),
        token: Some(FencingToken { epoch: 1, term: 1, counter }),
        ..delivery.as_proto().clone()
    };
    let deliveries = (1..).zip(deliveries).map(numbered).collect();
    session.send(work_response::Message::Deliveries(Deliveries { deliveries }));
    let held = ready.await;
    stop.send(()).expect("it runs");
    while !matches!(session.receive().await.expect("the executor is there"), work_request::Message::Drain(_)) {}
    drop(held);
    let mut outcomes = Vec::new();
    while outcomes.len() < count {
        let reported = session.outcomes().await;
        session.accept(&reported);
        outcomes.extend(reported);
    }
    running.await.expect("it does not panic");
    let results = outcomes.into_iter().filter_map(|outcome| match outcome.outcome? {
        delivery_outcome::Outcome::Success(success) => success.result.map(Outcome::Result),
        _ => None,
    });
    results.collect()
}

/// The test interrupts 20 gifts: 4 during sending, and 16 that wait for an SMTP connection without a turn.
#[tokio::test]
async fn an_interruption_leaves_only_the_mails_in_doubt_that_the_relay_has_received() {
    let world = World::open().await;
    world.switch(Switch::new(smtp::NAME, Mode::Slow { ms: 600_000 })).await;
    let gifts: Vec<String> = (0..20).map(|number| format!("g{number}")).collect();
    let email = |gift: &str| format!("{gift}@example.com");
    gifts.iter().for_each(|gift| world.cluster.add(gift, Party { email: email(gift), ..correspondent() }));
    let received = || gifts.iter().filter(|gift| !world.inbox(&email(gift)).is_empty()).collect::<Vec<_>>();
    let begun = || gifts.iter().filter(|gift| world.cluster.gift(gift).begun.is_some()).collect::<Vec<_>>();
    let deliveries = gifts.iter().map(|gift| delivery("gift.send", &send_work(gift, 1), 1)).collect();
    let ready = until("all slots are taken", || received().len() == 4);
    let results = interrupt(&world, deliveries, ready).await;
    assert_eq!(results, []);
    assert_eq!((begun(), received().len()), (received(), 4));
}

#[tokio::test]
async fn an_interruption_waits_for_a_turn_that_is_on_its_way_and_returns_it() {
    let world = World::with_gift_for(correspondent()).await;
    let hold = world.cluster.hold_next_response();
    let ready = until("the turn is granted", || world.cluster.gift("g").turns == 1).map(|()| hold);
    let results = interrupt(&world, vec![delivery("gift.send", &send_work("g", 1), 1)], ready).await;
    results.iter().for_each(|result| world.cluster.apply(result));
    let gift = world.cluster.gift("g");
    assert_eq!((gift.round, gift.begun, world.inbox(EMAIL).len()), (2, None, 0));
}

#[tokio::test]
async fn an_interruption_waits_for_the_reply_to_a_notification_that_the_relay_has_received() {
    let world = World::open().await;
    world.switch(Switch::new(smtp::NAME, Mode::Slow { ms: 200 })).await;
    let notice = Notice {
        gift: "g".into(),
        news: News::Sent.into(),
        to: Some(correspondent()),
        channels: vec![Channel::Email.into()],
        ..Notice::default()
    };
    let deliveries = vec![delivery("notify.email", &notice, 1)];
    assert_eq!(interrupt(&world, deliveries, world.until_received(EMAIL, 1)).await.len(), 1);
}
