//! `notify.*`: the choice of channel, and the prevention of duplicates.

use std::time::Duration;

use executor::business::{Notify, Services};
use executor::{Handler, Outcome};
use fakes::switches::{Failure, Mode, Reach, Switch};
use fakes::{fcm, inbox::OPERATORS, slack, smtp, solapi};
use proto::gift::v1::{Channel, Party};
use proto::notification::v1::{News, Notice, Told};

use crate::world::*;

fn notify(services: &Services) -> Notify {
    let Services { client, messengers, templates, operators, settle, .. } = services.clone();
    Notify::new(client, messengers, templates, operators, settle)
}

/// Returns the reported channel and the provider's id of the message.
fn told(outcome: &Outcome) -> (Channel, String) {
    let told: Told = result(outcome);
    assert_eq!((told.gift.as_str(), told.moot), ("g", false));
    (told.channel(), told.provider_id)
}

impl World {
    async fn tell(&self, notice: &Notice, attempt: u32) -> Outcome {
        notify(&self.services).handle(delivery("notify.push", notice, attempt)).await
    }
}

fn notice(news: News, channels: &[Channel]) -> Notice {
    Notice {
        gift: "g".into(),
        news: news.into(),
        to: Some(Party { push_token: DEVICE.into(), ..person() }),
        channels: channels.iter().map(|channel| (*channel).into()).collect(),
        product: "아메리카노".into(),
        brand: "보신 커피".into(),
        price_won: 4_500,
        sender_name: "박선물".into(),
        recipient_name: "김받음".into(),
        send_at_ms: 1_802_530_800_000,
        expires_at_ms: 1_805_122_800_000,
        ..Notice::default()
    }
}

#[tokio::test]
async fn every_channel_delivers_its_notification() {
    let world = World::open().await;
    world.cluster.add("g", person());
    for (news, channel, address, name, word) in [
        (News::Reserved, Channel::Push, DEVICE, "push", "4,500원"),
        (News::ExpiresSoon, Channel::Kakao, PHONE, "kakao", "2027년 3월 15일 24:00"),
        (News::Received, Channel::Sms, PHONE, "sms", "아메리카노"),
        (News::Refunded, Channel::Email, EMAIL, "email", "4,500원"),
        (News::Attention, Channel::Operator, OPERATORS, "operator", "선물 g"),
    ] {
        let (by, provider_id) = told(&world.tell(&notice(news, &[channel]), 1).await);
        assert_eq!((by, provider_id.is_empty()), (channel, false), "{provider_id:?}");
        let received = world.inbox(address).pop().expect("a message");
        assert_eq!(received.channel, name);
        assert!(received.body.contains(word), "{name}: {}", received.body);
        let links: Vec<_> = received.links.iter().map(|link| link.url.as_str()).collect();
        let expected: &[&str] = if news == News::ExpiresSoon { &["https://gift.example/g/g"] } else { &[] };
        assert_eq!(links, expected, "{name}");
    }
    world.close().await;
}

/// Fails if it is reported without a gift: the cluster would reject the report, and the operators would be notified
/// again and again.
#[tokio::test]
async fn operators_are_notified_of_a_locked_terminal() {
    let world = World::open().await;
    let (shop, terminal) = ("gangnam-1".into(), "till-2".into());
    let gift = String::new();
    let locked = Notice { gift, shop, terminal, ..notice(News::TerminalLocked, &[Channel::Operator]) };
    assert_eq!(world.tell(&locked, 1).await, Outcome::Success);
    let received = world.inbox(OPERATORS).pop().expect("a message");
    assert!(received.body.contains("gangnam-1") && received.body.contains("till-2"), "{}", received.body);
    world.close().await;
}

#[tokio::test]
async fn a_rejection_leads_to_the_next_channel() {
    let world = World::open().await;
    let news = notice(News::Sent, &[Channel::Push, Channel::Kakao, Channel::Sms]);
    world.switch(Switch::new(fcm::NAME, Mode::Fail(Failure::new(404, "UNREGISTERED"))).call("send")).await;
    assert_eq!(told(&world.tell(&news, 1).await).0, Channel::Sms);
    assert_eq!((world.inbox(PHONE).len(), world.inbox(PHONE)[0].channel), (1, "sms"));

    world.switch(Switch::new(solapi::NAME, Mode::Fail(Failure::new(400, "ValidationError")))).await;
    let error = failure(world.tell(&news, 1).await);
    assert!(
        error.starts_with("all channels rejected it: CHANNEL_PUSH: UNREGISTERED, CHANNEL_KAKAO: NO_TEMPLATE"),
        "{error}"
    );
    assert!(error.contains("CHANNEL_SMS: ValidationError") && !error.contains("1234"), "{error}");
    world.close().await;
}

#[tokio::test]
async fn a_temporary_failure_is_retried_on_the_same_channel() {
    let world = World::open().await;
    let news = notice(News::Sent, &[Channel::Push, Channel::Sms]);
    let busy = Mode::Fail(Failure::new(429, "QUOTA_EXCEEDED").retry_after(7));
    world.switch(Switch::new(fcm::NAME, busy).call("send").reach(Reach::Next(1))).await;
    assert_eq!(retry(world.tell(&news, 1).await).0, Some(Duration::from_secs(7)));
    assert_eq!(told(&world.tell(&news, 2).await).0, Channel::Push);
    assert_eq!((world.inbox(DEVICE).len(), world.inbox(PHONE).len()), (1, 0));
    // After a temporary failure the next attempt sends the e-mail, although a relay cannot be queried.
    let mail = notice(News::Sent, &[Channel::Email]);
    world.switch(Switch::new(smtp::NAME, Mode::Refuse)).await;
    retry(world.tell(&mail, 1).await);
    world.fakes.switches().reset(smtp::NAME).await.expect("a switch");
    assert_eq!(told(&world.tell(&mail, 2).await).0, Channel::Email);
    assert_eq!(world.inbox(EMAIL).len(), 1);
    world.close().await;
}

#[tokio::test]
async fn an_answer_that_is_lost_costs_no_second_message() {
    let world = World::open().await;
    let lost = |provider| Switch::new(provider, Mode::ResetAfterAccept).call("send").reach(Reach::Next(1));
    world.switch(lost(smtp::NAME)).await;
    let by_email = world.tell(&notice(News::Sent, &[Channel::Email]), 1).await;
    assert_eq!(told(&by_email), (Channel::Email, String::new()), "nobody knows its name");
    assert_eq!(world.inbox(EMAIL).len(), 1);
    world.switch(lost(solapi::NAME)).await;
    let (by, provider_id) = told(&world.tell(&notice(News::Sent, &[Channel::Sms]), 1).await);
    assert_eq!((by, provider_id.is_empty()), (Channel::Sms, false), "the provider was asked");
    assert_eq!(world.inbox(PHONE).len(), 1);
    // Push notifications and operator alerts are sent at least once.
    for (provider, channel) in [(fcm::NAME, Channel::Push), (slack::NAME, Channel::Operator)] {
        world.switch(Switch::new(provider, Mode::ResetAfterAccept).call("send").reach(Reach::Next(1))).await;
        retry(world.tell(&notice(News::Attention, &[channel]), 1).await);
        assert_eq!(told(&world.tell(&notice(News::Attention, &[channel]), 2).await).0, channel);
    }
    let tags: Vec<_> = world.inbox(DEVICE).into_iter().map(|message| message.tag).collect();
    assert!(tags.iter().all(|tag| tag.is_some() && *tag == tags[0]), "{tags:?}");
    world.close().await;
}

#[tokio::test]
async fn an_executor_that_dies_leaves_one_text_message() {
    let world = World::open().await;
    let news = notice(News::Sent, &[Channel::Sms]);
    let slow = Mode::Slow { ms: 600_000 };
    world.switch(Switch::new(solapi::NAME, slow).call("send").reach(Reach::Next(1))).await;
    let first = working(&notify(&world.services), delivery("notify.push", &news, 1));
    world.until_received(PHONE, 1).await;
    die(first).await;
    let (by, provider_id) = told(&world.tell(&news, 2).await);
    assert_eq!((by, provider_id.is_empty()), (Channel::Sms, false));
    assert_eq!(world.inbox(PHONE).len(), 1);
    world.close().await;
}

/// A new leader repeats a delivery with the same attempt number.
#[tokio::test]
async fn a_delivery_that_a_new_leader_repeats_sends_no_second_text_message() {
    let world = World::open().await;
    let news = notice(News::Sent, &[Channel::Sms]);
    let first = told(&world.tell(&news, 1).await);
    let repeated = notify(&world.services).handle(delivery_by("notify.push", &news, 1, false)).await;
    assert_eq!((told(&repeated), world.inbox(PHONE).len()), (first, 1));
    world.close().await;
}

#[tokio::test]
async fn a_notification_whose_link_is_void_is_not_sent() {
    let world = World::open().await;
    world.cluster.add("g", person());
    world.cluster.change("g", |gift| gift.void = true);
    let over: Told = result(&world.tell(&notice(News::ExpiresSoon, &[Channel::Sms]), 1).await);
    assert_eq!(over, Told { gift: "g".into(), moot: true, ..Told::default() });
    assert!(world.inbox(PHONE).is_empty());
    let unknown = Notice { news: 99, ..notice(News::Sent, &[Channel::Sms]) };
    assert!(retry(world.tell(&unknown, 1).await).1.ends_with("not 99"));
    world.close().await;
}

#[tokio::test]
async fn an_alert_arrives_once_after_slack_was_busy() {
    let world = World::open().await;
    let handler = executor::business::SendAlert::new(&world.services.messengers).unwrap();
    let send = |payload: &'static str| {
        let facts = proto::v1::Delivery { id: "alert-1".into(), payload: payload.into(), ..Default::default() };
        handler.handle(executor::Delivery::from_proto(facts))
    };
    world.switch(Switch::new(slack::NAME, Mode::Fail(Failure::new(429, "rate_limited"))).reach(Reach::Next(2))).await;
    let alert = r#"{"text": "node 2 is unreachable"}"#;
    retry(send(alert).await);
    retry(send(alert).await);
    assert_eq!(send(alert).await, Outcome::Success);
    let [received] = world.inbox(OPERATORS).try_into().unwrap();
    assert!(format!("{received:?}").contains("node 2 is unreachable"));
    assert!(failure(send("plain").await).contains("expected JSON with a text"));
    world.close().await;
}
