//! `notify.*`: the choice of channel, and the prevention of duplicates.

use std::time::SystemTime;

use commerce_handlers::{Notify, Services};
use executor_runtime::{Delivery, Handler, Outcome};
use fakes::switches::{Failure, Mode, Reach, Switch};
use fakes::{fcm, inbox::OPERATORS, slack, smtp, solapi};
use proto::gift::v1::{Channel, Party};
use proto::notification::v1::{LostPeriod, News, Notice, Told};

use crate::waits::{Wait, wait_of};
use crate::world::*;

fn notify(services: &Services) -> Notify {
    let Services { client, messengers, templates, operators, settle, .. } = services.clone();
    Notify::new(client, messengers, templates, operators, settle)
}

/// Returns the reported channel and the provider's id of the message.
fn notified(outcome: &Outcome) -> (Channel, String) {
    let notified: Told = result(outcome);
    assert_eq!((notified.gift.as_str(), notified.moot), ("g", false));
    (notified.channel(), notified.provider_id)
}

impl World {
    async fn send_notice(&self, notice: &Notice, attempt: u32) -> Outcome {
        notify(&self.services).handle(delivery("notify.push", notice, attempt)).await
    }

    async fn wait(&self, delivery: Delivery) -> (Wait, bool) {
        wait_of(&notify(&self.services), delivery).await
    }

    async fn restore(&self, provider: &str) {
        self.fakes.switches().reset(provider).await.expect("a switch");
    }
}

fn failing(provider: &str, failure: Failure) -> Switch {
    Switch::new(provider, Mode::Fail(failure)).call("send")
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
    let world = World::with_gift_for(person()).await;
    for (news, channel, address, name, word) in [
        (News::Reserved, Channel::Push, DEVICE, "push", "4,500원"),
        (News::ExpiresSoon, Channel::Kakao, PHONE, "kakao", "2027년 3월 15일 24:00"),
        (News::Received, Channel::Sms, PHONE, "sms", "아메리카노"),
        (News::Refunded, Channel::Email, EMAIL, "email", "4,500원"),
        (News::Attention, Channel::Operator, OPERATORS, "operator", "선물 g"),
    ] {
        let (by, provider_id) = notified(&world.send_notice(&notice(news, &[channel]), 1).await);
        assert_eq!((by, provider_id.is_empty()), (channel, false), "{provider_id:?}");
        let received = world.inbox(address).pop().expect("a message");
        assert_eq!(received.channel, name);
        assert!(received.body.contains(word), "{name}: {}", received.body);
        let links: Vec<_> = received.links.iter().map(|link| link.url.as_str()).collect();
        let expected: &[&str] = if news == News::ExpiresSoon { &["https://gift.example/g/g"] } else { &[] };
        assert_eq!(links, expected, "{name}");
    }
}

/// Fails if it is reported without a gift: the cluster would reject the report, and the operators would be notified
/// again and again.
#[tokio::test]
async fn operators_are_notified_of_a_locked_terminal() {
    let world = World::open().await;
    let (shop, terminal) = ("gangnam-1".into(), "till-2".into());
    let gift = String::new();
    let locked = Notice { gift, shop, terminal, ..notice(News::TerminalLocked, &[Channel::Operator]) };
    assert_eq!(world.send_notice(&locked, 1).await, Outcome::Success);
    let received = world.inbox(OPERATORS).pop().expect("a message");
    assert!(received.body.contains("gangnam-1") && received.body.contains("till-2"), "{}", received.body);
}

/// Fails if it is dropped for lack of a link, or has the text of a reminder.
#[tokio::test]
async fn a_recipient_is_notified_of_a_withdrawal() {
    let world = World::open().await;
    let withdrawn = Notice { withdrawn: true, holder: 1, ..notice(News::ExpiresSoon, &[Channel::Operator]) };
    world.send_notice(&withdrawn, 1).await;
    let received = world.inbox(OPERATORS).pop().expect("a message");
    assert!(received.body.contains("취소") && !received.body.contains("http"), "{}", received.body);
}

#[tokio::test]
async fn a_rejection_leads_to_the_next_channel() {
    let world = World::open().await;
    let news = notice(News::Sent, &[Channel::Push, Channel::Kakao, Channel::Sms]);
    world.switch(Switch::new(fcm::NAME, Mode::Fail(Failure::new(404, "UNREGISTERED"))).call("send")).await;
    assert_eq!(notified(&world.send_notice(&news, 1).await).0, Channel::Sms);
    assert_eq!((world.inbox(PHONE).len(), world.inbox(PHONE)[0].channel), (1, "sms"));

    world.switch(Switch::new(solapi::NAME, Mode::Fail(Failure::new(400, "ValidationError")))).await;
    let error = failure(world.send_notice(&news, 1).await);
    assert!(
        error.starts_with("all channels rejected it: CHANNEL_PUSH: UNREGISTERED, CHANNEL_KAKAO: NO_TEMPLATE"),
        "{error}"
    );
    assert!(error.contains("CHANNEL_SMS: ValidationError") && !error.contains("1234"), "{error}");
}

#[tokio::test]
async fn an_outage_leads_to_the_next_channel() {
    for mode in [Mode::Refuse, Mode::Fail(Failure::new(503, "UNAVAILABLE")), Mode::Fail(Failure::new(500, "INTERNAL"))]
    {
        let world = World::open().await;
        let news = notice(News::Sent, &[Channel::Push, Channel::Sms, Channel::Email]);
        world.send_notice(&notice(News::Sent, &[Channel::Push]), 1).await;
        world.switch(Switch::new(fcm::NAME, mode)).await;
        assert_eq!(notified(&world.send_notice(&news, 1).await).0, Channel::Sms);
        assert_eq!((world.inbox(PHONE).len(), world.inbox(EMAIL).len()), (1, 0));
    }
}

#[tokio::test]
async fn a_retry_waits_as_the_provider_documents_and_a_throttle_stays_on_its_channel() {
    let world = World::open().await;
    let (push, both) = (&[Channel::Push][..], &[Channel::Push, Channel::Sms][..]);
    for (channels, failure, expected) in [
        (both, Failure::new(429, "QUOTA_EXCEEDED"), (Wait::Throttled(60), true)),
        (both, Failure::new(429, "QUOTA_EXCEEDED").retry_after(1), (Wait::Throttled(10), true)),
        (push, Failure::new(503, "UNAVAILABLE"), (Wait::AtLeast(10), true)),
        (push, Failure::new(503, "UNAVAILABLE").retry_after(45), (Wait::AtLeast(45), true)),
        (push, Failure::new(403, "PERMISSION_DENIED"), (Wait::AtLeast(10), true)),
        (push, Failure::new(500, "INTERNAL"), (Wait::AtLeast(10), false)),
    ] {
        world.switch(failing(fcm::NAME, failure.clone())).await;
        assert_eq!(
            world.wait(delivery("notify.push", &notice(News::Sent, channels), 1)).await,
            expected,
            "{failure:?}"
        );
    }
    assert!(world.inbox(PHONE).is_empty());

    // After a temporary failure the next attempt sends the e-mail, although a relay cannot be queried.
    let mail = notice(News::Sent, &[Channel::Email]);
    world.switch(failing(smtp::NAME, Failure::new(450, "4.7.1"))).await;
    assert_eq!(world.wait(delivery("notify.email", &mail, 1)).await, (Wait::AtLeast(300), true));
    assert_eq!(world.wait(delivery("notify.email", &mail, 2)).await, (Wait::AtLeast(300), false));
    world.restore(smtp::NAME).await;
    assert_eq!(notified(&world.send_notice(&mail, 3).await).0, Channel::Email);
    assert_eq!(world.inbox(EMAIL).len(), 1);
}

/// Fails if a redelivery searches only the channel that it is about to use.
#[tokio::test]
async fn a_channel_that_returns_does_not_repeat_its_fallback() {
    let world = World::with_gift_for(person()).await;
    let news = notice(News::ExpiresSoon, &[Channel::Kakao, Channel::Sms, Channel::Email]);
    world.switch(failing(solapi::NAME, Failure::new(408, "RequestTimeout")).reach(Reach::Next(1))).await;
    let first = notified(&world.send_notice(&news, 1).await);
    assert_eq!(first.0, Channel::Sms);

    // The report is lost. While SOLAPI cannot be searched, nothing is sent by e-mail either.
    world.switch(Switch::new(solapi::NAME, Mode::Refuse)).await;
    assert_eq!(world.wait(delivery("notify.kakao", &news, 2)).await, (Wait::Backoff, false));
    world.restore(solapi::NAME).await;
    assert_eq!(notified(&world.send_notice(&news, 3).await), first);
    assert_eq!((world.inbox(PHONE).len(), world.inbox(EMAIL).len()), (1, 0));
}

#[tokio::test]
async fn a_text_message_with_an_unknown_outcome_does_not_fall_back() {
    let world = World::open().await;
    let news = notice(News::Sent, &[Channel::Sms, Channel::Email]);
    world.switch(Switch::new(solapi::NAME, Mode::ResetAfterAccept)).await;
    let (_, no_effect) = world.wait(delivery("notify.sms", &news, 1)).await;
    assert_eq!((no_effect, world.inbox(PHONE).len(), world.inbox(EMAIL).len()), (false, 1, 0));
}

#[tokio::test]
async fn a_notification_that_was_certainly_not_sent_needs_no_search() {
    let world = World::open().await;
    let news = notice(News::Sent, &[Channel::Sms]);
    let after_no_effect = |news: &Notice| {
        let facts = delivery("notify.sms", news, 2).as_proto().clone();
        Delivery::from_proto(proto::v1::Delivery { no_earlier_effect: true, ..facts })
    };
    // A search would fail now, and nothing could be sent.
    world.switch(Switch::new(solapi::NAME, Mode::Refuse)).await;
    assert_eq!(world.wait(after_no_effect(&news)).await, (Wait::Backoff, true));
    let or_email = after_no_effect(&notice(News::Sent, &[Channel::Sms, Channel::Email]));
    assert_eq!(notified(&notify(&world.services).handle(or_email).await).0, Channel::Email);

    // A search that finds nothing proves as much as a first delivery.
    world.switch(failing(solapi::NAME, Failure::new(408, "RequestTimeout"))).await;
    assert_eq!(world.wait(delivery("notify.sms", &news, 2)).await, (Wait::Backoff, true));
}

/// The fake accepts a burst of five.
#[tokio::test]
async fn notices_keep_to_the_rate_of_slack_by_default() {
    let world = World::open().await;
    let news = notice(News::Attention, &[Channel::Operator]);
    futures::future::join_all((0..6).map(|_| world.send_notice(&news, 1))).await;
    assert_eq!((world.inbox(OPERATORS).len(), world.fakes.rates().throttled()), (6, 0));
}

#[tokio::test]
async fn a_lost_response_causes_no_second_message() {
    let world = World::open().await;
    let lost = |provider| Switch::new(provider, Mode::ResetAfterAccept).call("send").reach(Reach::Next(1));
    world.switch(lost(smtp::NAME)).await;
    let by_email = world.send_notice(&notice(News::Sent, &[Channel::Email]), 1).await;
    assert_eq!(notified(&by_email), (Channel::Email, String::new()), "nobody knows its name");
    assert_eq!(world.inbox(EMAIL).len(), 1);
    world.switch(lost(solapi::NAME)).await;
    let (by, provider_id) = notified(&world.send_notice(&notice(News::Sent, &[Channel::Sms]), 1).await);
    assert_eq!((by, provider_id.is_empty()), (Channel::Sms, false), "the provider was asked");
    assert_eq!(world.inbox(PHONE).len(), 1);
    // Push notifications and operator alerts are sent at least once.
    for (provider, channel) in [(fcm::NAME, Channel::Push), (slack::NAME, Channel::Operator)] {
        world.switch(Switch::new(provider, Mode::ResetAfterAccept).call("send").reach(Reach::Next(1))).await;
        retry(world.send_notice(&notice(News::Attention, &[channel]), 1).await);
        assert_eq!(notified(&world.send_notice(&notice(News::Attention, &[channel]), 2).await).0, channel);
    }
    let tags: Vec<_> = world.inbox(DEVICE).into_iter().map(|message| message.tag).collect();
    assert!(tags.iter().all(|tag| tag.is_some() && *tag == tags[0]), "{tags:?}");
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
    let (by, provider_id) = notified(&world.send_notice(&news, 2).await);
    assert_eq!((by, provider_id.is_empty()), (Channel::Sms, false));
    assert_eq!(world.inbox(PHONE).len(), 1);
}

/// A new leader, or an interrupted handler, repeats a delivery with the same attempt number.
#[tokio::test]
async fn a_delivery_that_a_new_leader_repeats_sends_no_second_text_message() {
    let world = World::open().await;
    let news = notice(News::Sent, &[Channel::Sms]);
    let first = notified(&world.send_notice(&news, 1).await);
    let repeated = notify(&world.services).handle(delivery_by("notify.push", &news, 1, false)).await;
    assert_eq!((notified(&repeated), world.inbox(PHONE).len()), (first, 1));
}

/// Returns the first delivery of a trigger with which a restored cluster repeats a notice of the last minute.
fn after_restore(notice: &Notice) -> Delivery {
    let now = SystemTime::UNIX_EPOCH.elapsed().expect("a time");
    let until_ms = u64::try_from(now.as_millis()).expect("a time");
    let notice = Notice { lost_period: Some(LostPeriod { from_ms: until_ms - 60_000, until_ms }), ..notice.clone() };
    let facts = delivery("notify.kakao", &notice, 1).as_proto().clone();
    Delivery::from_proto(proto::v1::Delivery { idempotency_key: "default/restored/9".into(), ..facts })
}

#[tokio::test]
async fn a_restored_cluster_sends_only_what_the_lost_one_has_not() {
    // Only the reminder has a template for KakaoTalk.
    for (news, channel) in [(News::ExpiresSoon, Channel::Kakao), (News::Received, Channel::Sms)] {
        let world = World::with_gift_for(person()).await;
        let handler = notify(&world.services);
        let sent = Notice { message_key: "7.1".into(), ..notice(news, &[Channel::Kakao, Channel::Sms]) };
        let first = notified(&world.send_notice(&sent, 1).await);
        assert_eq!(first.0, channel);

        world.switch(Switch::new(solapi::NAME, Mode::Fail(Failure::new(503, "Unavailable"))).call("list")).await;
        retry(handler.handle(after_restore(&sent)).await);
        world.restore(solapi::NAME).await;
        assert_eq!(notified(&handler.handle(after_restore(&sent)).await), first);
        assert_eq!(world.inbox(PHONE).len(), 1);

        let unsent = Notice { message_key: "7.2".into(), ..sent };
        assert_ne!(notified(&handler.handle(after_restore(&unsent)).await), first);
        assert_eq!(world.inbox(PHONE).len(), 2);
    }
}

/// Fails if each notification reads the list: SOLAPI allows four reads a second.
#[tokio::test]
async fn the_notifications_after_a_restore_share_a_listing() {
    let world = World::open().await;
    let notices: Vec<_> = (0..300)
        .map(|number| {
            let to = Some(Party { phone: format!("+82105555{number:04}"), ..person() });
            Notice { message_key: format!("{number}.2"), to, ..notice(News::Sent, &[Channel::Sms]) }
        })
        .collect();
    futures::future::join_all(notices.iter().step_by(2).map(|notice| world.send_notice(notice, 1))).await;
    let handler = notify(&world.services);
    for wave in notices.chunks(30) {
        futures::future::join_all(wave.iter().map(|notice| handler.handle(after_restore(notice)))).await;
    }
    assert_eq!((world.fakes.inbox().all().len(), world.fakes.solapi().searches()), (300, 1));
}

#[tokio::test]
async fn a_notification_whose_link_is_void_is_not_sent() {
    let world = World::with_gift_for(person()).await;
    world.cluster.change("g", |gift| gift.void = true);
    let over: Told = result(&world.send_notice(&notice(News::ExpiresSoon, &[Channel::Sms]), 1).await);
    assert_eq!(over, Told { gift: "g".into(), moot: true, ..Told::default() });
    assert!(world.inbox(PHONE).is_empty());
    let unknown = Notice { news: 99, ..notice(News::Sent, &[Channel::Sms]) };
    assert!(retry(world.send_notice(&unknown, 1).await).1.ends_with("not 99"));
}

#[tokio::test]
async fn an_alert_arrives_once_after_slack_was_busy() {
    let world = World::open().await;
    let handler = commerce_handlers::SendAlert::new(&world.services.messengers).unwrap();
    let with = |payload: &'static str| {
        let idempotency_key = "default/alert-1/1".into();
        let facts = proto::v1::Delivery { idempotency_key, payload: payload.into(), ..Default::default() };
        Delivery::from_proto(facts)
    };
    let send = |payload| handler.handle(with(payload));
    world.switch(failing(slack::NAME, Failure::new(429, "rate_limited").retry_after(1)).reach(Reach::Next(1))).await;
    let alert = r#"{"text": "node 2 is unreachable"}"#;
    assert_eq!(wait_of(&handler, with(alert)).await.0, Wait::Throttled(1));
    assert_eq!(send(alert).await, Outcome::Success);
    let [received] = world.inbox(OPERATORS).try_into().unwrap();
    assert!(format!("{received:?}").contains("node 2 is unreachable"));
    assert!(retry(send("plain").await).1.contains("expected JSON with a text"));
}

/// Follows the manual's sample: registers each text and button, and copies the sections into the settings.
#[tokio::test]
async fn every_sample_template_is_sent_in_a_form_that_solapi_documents() {
    let sample = include_str!("../../../../docs/samples/kakao-templates.toml");
    let mut world = World::open().await;
    world.restart_with_templates(sample);
    for section in sample.split("\n[templates.").skip(1) {
        let (name, _) = section.split_once(']').expect("a header");
        let (subject, language) = name.split_once('.').expect("a language");
        let lines = |prefix: &'static str| section.lines().filter_map(move |line| line.strip_prefix(prefix));
        let text = lines("# text: ").collect::<Vec<_>>().join("\n");
        let buttons: Vec<_> = lines("# button: ").map(|line| line.split_once(", ").expect("a URL")).collect();
        world.fakes.solapi().approve_with_buttons(&format!("{subject}-{language}"), &text, &buttons).expect("approved");

        let reader = Party { language: language.into(), ..person() };
        world.cluster.add(name, reader.clone());
        let count_before = world.inbox(PHONE).len();
        let outcome = if subject == "gift" {
            world.send(name, 1, 1).await
        } else {
            let news = News::from_str_name(&format!("NEWS_{}", subject.to_uppercase())).expect(name);
            let notice = Notice { gift: name.into(), to: Some(reader), ..notice(news, &[Channel::Kakao]) };
            world.send_notice(&notice, 1).await
        };

        let received = world.inbox(PHONE).split_off(count_before);
        assert!(received.len() == 1 && received[0].channel == "kakao", "{name}: {outcome:?}");
        assert!(received[0].body.contains("아메리카노"), "{name}: {received:?}");
        let links: Vec<_> = received[0].links.iter().map(|link| link.url.clone()).collect();
        assert_eq!(links, vec![format!("https://gift.example/g/{name}"); buttons.len()]);
    }
    assert_eq!(world.inbox(PHONE).len(), 20);
}
