//! `gift.send`: the choice of channel, retries, and reports.

use std::time::Duration;

use commerce_handlers::{Messengers, SendGift, Services};
use executor_runtime::{Handler, Outcome};
use fakes::switches::{Failure, Mode, Reach, Switch};
use fakes::{smtp, solapi};
use futures::future::join_all;
use metrics_exporter_prometheus::PrometheusBuilder;
use proto::gift::v1::{Channel, Party, SendLater, SendUnknown, Sent};
use proto::v1::Delivery as Facts;
use providers::message::{FindOutcome, Idempotency, SendOutcome};

use crate::carrier::{Carrier, Reply};
use crate::waits::{Wait, wait_of};
use crate::world::*;

pub fn send(services: &Services) -> SendGift {
    let Services { client, messengers, templates, settle, .. } = services.clone();
    SendGift::new(client, messengers, templates, settle)
}

impl World {
    /// Runs the handler once for this round.
    pub async fn send(&self, gift: &str, round: u32, attempt: u32) -> Outcome {
        send(&self.services).handle(delivery("gift.send", &send_work(gift, round), attempt)).await
    }

    /// Replaces all message providers by this one.
    pub fn only(&mut self, carrier: &Carrier) {
        self.services.messengers = Messengers::new().with(carrier.clone(), None);
    }

    /// Returns a world whose only message provider is a carrier that ignores idempotency keys.
    pub async fn with_carrier() -> (World, Carrier) {
        let (mut world, carrier) = (World::open().await, Carrier::new(Idempotency::None));
        world.only(&carrier);
        (world, carrier)
    }
}

fn sent_by(outcome: &Outcome) -> Channel {
    let sent: Sent = result(outcome);
    assert!(!sent.provider_id.is_empty());
    sent.channel()
}

/// Fails if turns are requested one by one, if a gift gets the turn of another, or if one rejection fails the whole
/// batch.
#[tokio::test]
async fn simultaneous_gifts_request_their_turns_in_batches() {
    let world = World::open().await;
    let phone = |number: usize| format!("+8210123450{number:02}");
    for number in 0..40 {
        world.cluster.add(&format!("g{number}"), Party { phone: phone(number), ..Party::default() });
    }
    let sender = send(&world.services);
    let works = (0..41).map(|number| sender.handle(delivery("gift.send", &send_work(&format!("g{number}"), 1), 1)));
    let mut outcomes = join_all(works).await;
    let unknown = outcomes.pop().expect("the one that is not there");
    assert!(matches!(unknown, Outcome::Fail { .. }), "{unknown:?}");
    for (number, outcome) in outcomes.iter().enumerate() {
        assert_eq!(sent_by(outcome), Channel::Kakao);
        assert_eq!(world.cluster.gift(&format!("g{number}")).turns, 1);
        let arrived = world.inbox(&phone(number));
        assert!(arrived.len() == 1 && arrived[0].links[0].url.ends_with(&format!("/g{number}")), "{arrived:?}");
    }
    assert!(world.cluster.together() > 10, "{}", world.cluster.together());
}

/// Fails if an overloaded node costs a gift an attempt, or gets all requests again at once.
#[tokio::test]
async fn turns_rejected_under_load_are_retried_after_the_nodes_delay() {
    let world = World::open().await;
    for number in 0..20 {
        world.cluster.add(&format!("g{number}"), person());
    }
    world.cluster.refuse_turns_once(Duration::from_millis(200));
    let sender = send(&world.services);
    let works = (0..20).map(|number| sender.handle(delivery("gift.send", &send_work(&format!("g{number}"), 1), 1)));
    for outcome in join_all(works).await {
        assert_eq!(sent_by(&outcome), Channel::Kakao);
    }
    let (refused, hasty) = world.cluster.refused();
    assert!(refused > 1 && hasty == 0, "{refused} refused, {hasty} of them asked again too early");
    assert_eq!(world.inbox(PHONE).len(), 20);
}

#[tokio::test]
async fn the_first_channel_that_takes_it_is_the_last() {
    let world = World::with_gift_for(person()).await;
    let outcome = world.send("g", 1, 1).await;
    assert_eq!(sent_by(&outcome), Channel::Kakao);
    let received = world.inbox(PHONE);
    assert_eq!(received.len(), 1);
    assert_eq!(received[0].channel, "kakao");
    for word in ["박선물", "아메리카노", "생일 축하해"] {
        assert!(received[0].body.contains(word), "{}", received[0].body);
    }
    assert_eq!(received[0].links[0].url, "https://gift.example/g/g");
    // The trigger is delivered again after its report was applied.
    world.cluster.apply(&outcome);
    assert_eq!(world.send("g", 1, 2).await, Outcome::Success);
    assert_eq!(world.inbox(PHONE).len(), 1);
}

/// Fails if one rejection fails the gift, or if the channels are tried in the wrong order.
#[tokio::test]
async fn a_rejection_leads_to_the_next_channel() {
    let world = World::with_gift_for(person()).await;
    let never = Mode::Fail(Failure::new(400, "ValidationError"));
    world.switch(Switch::new(solapi::NAME, never.clone()).call("send").reach(Reach::Next(1))).await;
    assert_eq!(sent_by(&world.send("g", 1, 1).await), Channel::Sms);
    assert_eq!(world.cluster.gift("g").rejected[0].error, "ValidationError");
    assert_eq!((world.inbox(PHONE).len(), world.inbox(PHONE)[0].channel), (1, "sms"));

    world.cluster.add("mail", person());
    world.switch(Switch::new(solapi::NAME, never.clone()).call("send")).await;
    assert_eq!(sent_by(&world.send("mail", 1, 1).await), Channel::Email);
    assert_eq!((world.inbox(EMAIL).len(), world.inbox(EMAIL)[0].channel), (1, "email"));

    world.cluster.add("nobody", person());
    world.switch(Switch::new(smtp::NAME, Mode::Fail(Failure::new(550, "5.1.1")))).await;
    assert_eq!(world.send("nobody", 1, 1).await, Outcome::Success);
    let gift = world.cluster.gift("nobody");
    assert_eq!(gift.over, Some("failed"));
    let errors: Vec<_> = gift.rejected.iter().map(|one| one.error.as_str()).collect();
    assert_eq!(errors, ["ValidationError", "ValidationError", "UNREGISTERED"]);
}

#[tokio::test]
async fn channels_without_template_address_or_provider_are_skipped() {
    let mut world = World::open().await;
    // There is no English template, so the gift goes by SMS.
    world.cluster.add("english", Party { language: "en".into(), ..person() });
    assert_eq!(sent_by(&world.send("english", 1, 1).await), Channel::Sms);
    assert_eq!(world.cluster.gift("english").rejected[0].error, "NO_TEMPLATE");
    assert!(world.inbox(PHONE)[0].body.starts_with("박선물 sent you"), "{}", world.inbox(PHONE)[0].body);
    // A Kakao id that no directory has resolved to a number is not an address.
    world.cluster.add("kakao", Party { kakao: "kim".into(), ..correspondent() });
    assert_eq!(sent_by(&world.send("kakao", 1, 1).await), Channel::Email);
    assert_eq!(world.cluster.gift("kakao").rejected[0].error, "NO_ADDRESS");
    // KakaoTalk has no provider.
    world.only(&Carrier::keyed());
    world.cluster.add("less", person());
    assert_eq!(sent_by(&world.send("less", 1, 1).await), Channel::Sms);
    assert_eq!(world.cluster.gift("less").rejected[0].error, "NOT_CONFIGURED");
}

/// KakaoTalk works only for Korean numbers.
#[tokio::test]
async fn a_foreign_number_gets_a_text_message() {
    let world = World::with_gift_for(Party { phone: "+14155550100".into(), ..person() }).await;
    assert_eq!(sent_by(&world.send("g", 1, 1).await), Channel::Sms);
    assert_eq!(world.cluster.gift("g").rejected[0].error, "invalid_message");
    assert!(world.inbox("+14155550100")[0].body.ends_with("https://gift.example/g/g"));
}

#[tokio::test]
async fn a_gift_without_a_channel_is_left_to_its_sender() {
    let world = World::with_gift_for(Party { name: "아무개".into(), ..Party::default() }).await;
    let sent: Sent = result(&world.send("g", 1, 1).await);
    assert_eq!((sent.channel(), sent.provider_id.as_str()), (Channel::Unspecified, ""));
}

/// Fails if a gift uses up its retries while a provider is down.
#[tokio::test]
async fn a_provider_that_is_down_is_waited_for() {
    let world = World::with_gift_for(person()).await;
    world.switch(Switch::new(solapi::NAME, Mode::Refuse)).await;
    let outcome = world.send("g", 1, 1).await;
    let later: SendLater = result(&outcome);
    assert!(later.outage && later.after_ms == 0, "{later:?}");
    world.cluster.apply(&outcome);

    let busy = Mode::Fail(Failure::new(429, "TooManyRequests").retry_after(7));
    world.switch(Switch::new(solapi::NAME, busy)).await;
    let outcome = world.send("g", 2, 1).await;
    let later: SendLater = result(&outcome);
    assert!(later.outage && later.after_ms == 7_000, "{later:?}");
    world.cluster.apply(&outcome);

    world.fakes.switches().reset(solapi::NAME).await.expect("a switch");
    assert_eq!(sent_by(&world.send("g", 3, 1).await), Channel::Kakao);
    // A trigger of an earlier round has no effect.
    assert_eq!(world.send("g", 2, 2).await, Outcome::Success);
    assert_eq!(world.inbox(PHONE).len(), 1);
}

/// The account has no balance at the midnight peak. No gift fails, the counters that the alert uses show the problem,
/// and all gifts are sent once the account is fixed.
#[tokio::test]
async fn an_account_without_balance_is_waited_for() {
    let recorder = PrometheusBuilder::new().build_recorder();
    let counters = recorder.handle();
    // The recorder is local to this thread, on which the whole test runs.
    let _counted = metrics::set_default_local_recorder(&recorder);
    let count = |result: &str| {
        let page = counters.render();
        let of = |line: &&str| line.contains("bosingak_gift_sends_total") && line.contains(result);
        let values = page.lines().filter(of).filter_map(|line| line.rsplit_once(' ')?.1.parse::<u64>().ok());
        values.sum::<u64>()
    };
    let world = World::open().await;
    assert_eq!((count("begun"), count("accepted")), (0, 0));
    assert!(counters.render().contains(r#"channel="sms""#), "an increase from nothing is none for Prometheus");
    let gifts: Vec<_> = (0..100).map(|number| format!("g{number}")).collect();
    for gift in &gifts {
        world.cluster.add(gift, Party { email: String::new(), ..person() });
    }
    let empty = Mode::Fail(Failure::new(402, "NotEnoughBalance"));
    world.switch(Switch::new(solapi::NAME, empty).call("send")).await;
    for outcome in join_all(gifts.iter().map(|gift| world.send(gift, 1, 1))).await {
        let later: SendLater = result(&outcome);
        assert!(later.outage && later.error.contains("NotEnoughBalance"), "{later:?}");
        world.cluster.apply(&outcome);
    }
    // Each gift tried KakaoTalk and SMS. The alert BosingakChannelRefuses uses these counters.
    assert_eq!((count("begun"), count("accepted")), (200, 0));
    world.fakes.switches().reset(solapi::NAME).await.expect("a switch");
    for outcome in join_all(gifts.iter().map(|gift| world.send(gift, 2, 1))).await {
        assert_eq!(sent_by(&outcome), Channel::Kakao);
    }
    assert_eq!((world.inbox(PHONE).len(), count("accepted")), (100, 100));

    // Another channel can accept a gift meanwhile.
    world.switch(Switch::new(solapi::NAME, Mode::Fail(Failure::new(403, "InvalidAPIKey"))).call("send")).await;
    world.cluster.add("mail", person());
    assert_eq!(sent_by(&world.send("mail", 1, 1).await), Channel::Email);
}

/// Fails if a full mailbox is mistaken for an outage of the relay: its gift would wait for a day.
#[tokio::test]
async fn a_mail_box_that_is_full_is_not_the_relay() {
    let world = World::open().await;
    world.cluster.add("other", correspondent());
    world.cluster.add("full", correspondent());
    let full = || Switch::new(smtp::NAME, Mode::Fail(Failure::new(452, "4.2.2"))).reach(Reach::Next(1));
    world.switch(full()).await;
    let outcome = world.send("full", 1, 1).await;
    let later: SendLater = result(&outcome);
    assert!(later.outage, "nothing shows that the relay takes anything");
    world.cluster.apply(&outcome);
    assert_eq!(sent_by(&world.send("other", 1, 1).await), Channel::Email);
    world.switch(full()).await;
    let later: SendLater = result(&world.send("full", 2, 1).await);
    assert!(!later.outage, "{later:?}");
    assert!(!later.error.contains(EMAIL), "{}", later.error);
}

/// The recipient gets exactly one text message, whenever SOLAPI detects the failure, and even if its response is lost.
///
/// Fails if no text message is sent, or if both SOLAPI and the next channel send one.
#[tokio::test]
async fn a_recipient_without_kakaotalk_gets_one_text_message() {
    let world = World::open().await;
    // 3104: not a KakaoTalk user. 1060: a blocked number, for which SOLAPI rejects the message.
    let cases = [("3104", false, Channel::Kakao), ("3104", true, Channel::Kakao), ("1060", true, Channel::Sms)];
    let mut texts = 0;
    for (number, (code, at_once, by)) in cases.into_iter().enumerate() {
        world.fakes.solapi().end_with(PHONE, "ATA", code, at_once).expect("a result");
        for lost in [false, true] {
            let gift = format!("{number}-{lost}");
            world.cluster.add(&gift, person());
            if lost {
                let switch = Switch::new(solapi::NAME, Mode::ResetAfterAccept).call("send").reach(Reach::Next(1));
                world.switch(switch).await;
            }
            let mut outcome = world.send(&gift, 1, 1).await;
            // The message is not listed, so the next attempt searches again before it sends.
            if matches!(outcome, Outcome::Retry { .. }) {
                assert!(lost && by == Channel::Sms, "{gift}: {outcome:?}");
                outcome = world.send(&gift, 1, 2).await;
            }
            assert_eq!(sent_by(&outcome), by, "{gift}");
            texts += 1;
            let received = world.inbox(PHONE);
            assert_eq!((received.len(), received[texts - 1].channel), (texts, "sms"), "{gift}");
            let text = &received[texts - 1].body;
            assert!(text.starts_with("박선물님의 선물") && text.contains(&format!("/g/{gift}")), "{text}");
        }
    }
}

#[tokio::test]
async fn a_lost_response_leads_to_a_search() {
    let world = World::with_gift_for(person()).await;
    world.switch(Switch::new(solapi::NAME, Mode::ResetAfterAccept).call("send").reach(Reach::Next(1))).await;
    assert_eq!(sent_by(&world.send("g", 1, 1).await), Channel::Kakao);
    assert_eq!(world.inbox(PHONE).len(), 1);

    world.cluster.add("mail", correspondent());
    world.switch(Switch::new(smtp::NAME, Mode::ResetAfterAccept).reach(Reach::Next(1))).await;
    let unknown: SendUnknown = result(&world.send("mail", 1, 1).await);
    assert!(unknown.error.starts_with("smtp"), "{}", unknown.error);
    assert_eq!(world.inbox(EMAIL).len(), 1);
}

/// Fails if a timeout fails a gift that was never sent. The next attempt finds no message, and sends it.
#[tokio::test]
async fn a_message_that_was_not_accepted_is_sent_by_the_next_attempt() {
    let world = World::with(SHORT_TIMEOUT_MS).await;
    world.cluster.add("g", person());
    world.switch(Switch::new(solapi::NAME, Mode::Timeout).call("send").reach(Reach::Next(1))).await;
    let wait = async || wait_of(&send(&world.services), delivery("gift.send", &send_work("g", 1), 1)).await.0;
    assert_eq!(wait().await, Wait::Throttled(1));
    // An outage must not use up the attempts, because the gift would then be refunded.
    world.switch(Switch::new(solapi::NAME, Mode::Fail(Failure::new(503, "ServiceUnavailable")))).await;
    assert_eq!(wait().await, Wait::Throttled(1));
    world.switch(Switch::new(solapi::NAME, Mode::Ok)).await;
    assert_eq!(sent_by(&world.send("g", 1, 1).await), Channel::Kakao);
    assert_eq!(world.inbox(PHONE).len(), 1);
}

/// Fails if one search is trusted: the provider's list may show the message a moment later.
#[tokio::test]
async fn a_list_that_lags_behind_is_given_time() {
    let mut world = World::open().await;
    let carrier = Carrier::new(Idempotency::None);
    world.only(&carrier);
    world.cluster.add("g", Party { kakao: String::new(), ..person() });
    carrier.queue(Reply::DeliverAndReset);
    carrier.list(FindOutcome::NotFound);
    retry(world.send("g", 1, 1).await);
    carrier.list(FindOutcome::NotFound);
    assert_eq!(sent_by(&world.send("g", 1, 2).await), Channel::Sms);
    assert_eq!((carrier.delivered(), carrier.calls()), (1, (1, 3)));
}

/// Fails if a short outage of the provider sends its gifts to manual review.
#[tokio::test]
async fn a_list_that_is_down_is_waited_for() {
    let world = World::with_gift_for(person()).await;
    world.switch(Switch::new(solapi::NAME, Mode::ResetAfterAccept)).await;
    retry(world.send("g", 1, 1).await);
    world.switch(Switch::new(solapi::NAME, Mode::Refuse)).await;
    retry(world.send("g", 1, 2).await);
    world.fakes.switches().reset(solapi::NAME).await.expect("a switch");
    assert_eq!(sent_by(&world.send("g", 1, 3).await), Channel::Kakao);
    assert_eq!(world.inbox(PHONE).len(), 1);
}

#[tokio::test]
async fn a_failed_delivery_leads_to_the_next_channel() {
    let mut world = World::open().await;
    let carrier = Carrier::new(Idempotency::None);
    let smtp = world.services.messengers.clone();
    // Only the SMS provider is replaced.
    world.services.messengers = smtp.with(carrier.clone(), None);
    world.cluster.add("g", Party { language: "en".into(), ..person() });
    carrier.queue(Reply::DeliverAndReset);
    carrier.list(FindOutcome::Found { provider_id: "1".into(), delivered: Some(false) });
    assert_eq!(sent_by(&world.send("g", 1, 1).await), Channel::Email);
    let errors: Vec<_> = world.cluster.gift("g").rejected.iter().map(|one| one.error.clone()).collect();
    assert_eq!(errors, ["NO_TEMPLATE", "NOT_DELIVERED"]);
}

/// While the outcome of an attempt is unknown, no new round may begin, because it would have another key.
#[tokio::test]
async fn a_round_ends_only_when_its_outcome_is_known() {
    let mut world = World::open().await;
    let carrier = Carrier::keyed();
    world.only(&carrier);
    world.cluster.add("g", person());
    carrier.queue(Reply::DeliverAndReset);
    assert_eq!(retry(world.send("g", 1, 1).await).0, None);
    let busy = SendOutcome::Later { after: Some(Duration::from_secs(3)), error: "busy".into() };
    carrier.queue(Reply::Instead(busy));
    let second = delivery("gift.send", &send_work("g", 1), 2);
    assert_eq!(wait_of(&send(&world.services), second).await.0, Wait::AtLeast(3));
    carrier.queue(Reply::Instead(SendOutcome::throttled(Some(Duration::from_secs(3)), "busy")));
    let third = delivery("gift.send", &send_work("g", 1), 2);
    assert_eq!(wait_of(&send(&world.services), third).await.0, Wait::Throttled(3));
    // A rejection proves nothing about an earlier call.
    carrier.queue(Reply::Instead(SendOutcome::Rejected { code: "NO_BALANCE".into(), message: String::new() }));
    assert_eq!(sent_by(&world.send("g", 1, 3).await), Channel::Sms);
    assert_eq!(carrier.delivered(), 1);
}

#[tokio::test]
async fn an_unknown_gift_fails_and_an_unreachable_cluster_is_retried() {
    let mut world = World::open().await;
    assert!(failure(world.send("nobody", 1, 1).await).contains("gift"));
    let payload = bytes::Bytes::from_static(b"\xff");
    let nonsense = executor_runtime::Delivery::from_proto(Facts {
        id: "bosingak.gift.{g}.send.7".into(),
        payload,
        ..Facts::default()
    });
    assert!(failure(send(&world.services).handle(nonsense).await).starts_with("payload: "));
    // No server listens on this port.
    let policy = client::retry::Policy { attempts_max: 1, ..world.services.client.policy() };
    let gone = client::Client::builder().endpoints(["http://127.0.0.1:9"]).connect_lazy().expect("an address");
    world.services.client = gone.with_policy(policy);
    retry(world.send("g", 1, 1).await);
}
