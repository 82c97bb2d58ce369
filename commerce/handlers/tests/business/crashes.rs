//! An executor crashes after the provider has accepted a message and before it reports that, and another executor gets
//! the work. There is one test for each class of provider, and one for a report that the cluster rejects.

use executor_runtime::Outcome;
use fakes::switches::{Failure, Mode, Reach, Switch};
use fakes::{smtp, solapi};
use proto::gift::v1::{Channel, Party, SendLater, SendUnknown, Sent};

use crate::carrier::{Carrier, Reply};
use crate::gifts::send;
use crate::world::*;

/// Starts round 1, and crashes its executor once the message has arrived.
async fn dies_when_received(world: &World, provider: &str, address: &str) {
    // The provider delivers the message but does not respond.
    let slow = Mode::Slow { ms: 600_000 };
    world.switch(Switch::new(provider, slow).call("send").reach(Reach::Next(1))).await;
    let first = working(&send(&world.services), delivery("gift.send", &send_work("g", 1), 1));
    world.until_received(address, 1).await;
    die(first).await;
}

fn sent(outcome: &Outcome) -> (Channel, String) {
    let sent: Sent = result(outcome);
    (sent.channel(), sent.provider_id)
}

/// Fails if each attempt has a new key.
#[tokio::test]
async fn a_provider_that_honours_keys_is_given_the_same_one() {
    let mut world = World::open().await;
    let carrier = Carrier::keyed();
    world.only(&carrier);
    world.cluster.add("g", Party { kakao: String::new(), ..person() });
    carrier.queue(Reply::DeliverAndHang);
    let first = working(&send(&world.services), delivery("gift.send", &send_work("g", 1), 1));
    carrier.took.notified().await;
    die(first).await;
    let outcome = world.send("g", 1, 2).await;
    assert_eq!(sent(&outcome).0, Channel::Sms);
    // Sent twice and delivered once, without any query.
    assert_eq!((carrier.delivered(), carrier.calls()), (1, (2, 0)));
}

/// Fails if `resumed` is ignored.
#[tokio::test]
async fn a_kakao_message_is_found_by_a_query() {
    let world = World::with_gift_for(person()).await;
    dies_when_received(&world, solapi::NAME, PHONE).await;
    let outcome = world.send("g", 1, 2).await;
    assert_eq!(sent(&outcome), (Channel::Kakao, world.inbox(PHONE)[0].provider_id.clone()));
    assert_eq!(world.inbox(PHONE).len(), 1);
}

#[tokio::test]
async fn a_text_message_is_found_by_a_query() {
    let world = World::open().await;
    // There is no English template, so the gift goes by SMS.
    world.cluster.add("g", Party { language: "en".into(), ..person() });
    dies_when_received(&world, solapi::NAME, PHONE).await;
    let outcome = world.send("g", 1, 2).await;
    assert_eq!(sent(&outcome), (Channel::Sms, world.inbox(PHONE)[0].provider_id.clone()));
    assert_eq!((world.inbox(PHONE).len(), world.inbox(PHONE)[0].channel), (1, "sms"));
}

/// Fails if an e-mail that may have been sent is sent again.
#[tokio::test]
async fn a_relay_cannot_be_queried_and_is_not_called_again() {
    let world = World::with_gift_for(correspondent()).await;
    dies_when_received(&world, smtp::NAME, EMAIL).await;
    let outcome = world.send("g", 1, 2).await;
    let unknown: SendUnknown = result(&outcome);
    assert_eq!((unknown.gift.as_str(), unknown.round), ("g", 1));
    world.cluster.apply(&outcome);
    assert_eq!(world.send("g", 1, 3).await, Outcome::Success);
    assert_eq!(world.inbox(EMAIL).len(), 1);
}

/// Fails if a report does not name its turn. A delayed report would then begin a new round while another executor is
/// sending.
#[tokio::test]
async fn a_report_that_was_held_up_changes_nothing() {
    let world = World::with_gift_for(person()).await;
    let busy = Mode::Fail(Failure::new(429, "TooManyRequests").retry_after(7));
    world.switch(Switch::new(solapi::NAME, busy).call("send").reach(Reach::Next(1))).await;
    let held_up = world.send("g", 1, 1).await;
    let later: SendLater = result(&held_up);
    assert_eq!((later.round, later.turn), (1, 1));
    let sent = world.send("g", 1, 2).await;
    world.cluster.apply(&held_up);
    assert_eq!(world.cluster.gift("g").round, 1);
    world.cluster.apply(&sent);
    assert_eq!(world.cluster.gift("g").over, Some("sent"));
}

/// The first executor never called the provider, so the next one sends the message.
#[tokio::test]
async fn an_executor_that_dies_before_the_call_is_replaced() {
    let world = World::with_gift_for(person()).await;
    // A turn is granted and never used.
    let begin = proto::gift::v1::BeginSendRequest { gift_id: "g".into(), round: 1, ..Default::default() };
    let turn = world.services.client.begin_send(begin).await.expect("a turn");
    assert!(!turn.resumed);
    assert_eq!(sent(&world.send("g", 1, 2).await).0, Channel::Kakao);
    assert_eq!(world.inbox(PHONE).len(), 1);
}

/// Fails if an executor assumes that its report was applied. The cluster can reject it and redeliver any number of
/// times.
#[tokio::test]
async fn a_report_that_is_refused_sends_nothing_again() {
    let mut world = World::with_gift_for(person()).await;
    let first = sent(&world.send("g", 1, 1).await);
    for attempt in 2..5 {
        assert_eq!(sent(&world.send("g", 1, attempt).await), first);
    }
    assert_eq!(world.inbox(PHONE).len(), 1);

    world.cluster.add("mail", correspondent());
    let outcome = world.send("mail", 1, 1).await;
    assert_eq!(sent(&outcome).0, Channel::Email);
    let _: SendUnknown = result(&world.send("mail", 1, 2).await);
    assert_eq!(world.inbox(EMAIL).len(), 1);

    let carrier = Carrier::keyed();
    world.only(&carrier);
    world.cluster.add("text", person());
    for attempt in 1..4 {
        assert_eq!(sent(&world.send("text", 1, attempt).await).0, Channel::Sms);
    }
    assert_eq!(carrier.delivered(), 1);
}
