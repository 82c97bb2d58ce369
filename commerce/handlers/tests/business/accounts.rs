//! A provider rejects or throttles the account: gifts wait, and none is lost or refunded.

use commerce_handlers::{FindGift, Services};
use executor_runtime::{Handler, Outcome};
use fakes::solapi::Limits;
use fakes::switches::{Failure, Mode, Reach, Switch};
use fakes::{smtp, solapi};
use proto::gift::v1::{Channel, Party, SendFound, SendLater, SendWork, Sent, send_found::Kind};

use crate::carrier::Carrier;
use crate::world::*;

fn phone_only() -> Party {
    Party { email: String::new(), ..person() }
}

fn use_up_quota(world: &World, fails_later: bool) {
    world.fakes.solapi().limit(Limits { quota: Some(0), fails_later, ..Limits::default() });
}

/// Checks the result of a message that a provider accepted.
async fn check(world: &World, channel: Channel, provider_id: &str, attempt: u32) -> Outcome {
    let Services { client, messengers, settle, .. } = world.services.clone();
    let work = SendWork { channel: channel.into(), provider_id: provider_id.into(), ..send_work("g", 1) };
    FindGift::new(client, messengers, settle).handle(delivery("gift.find", &work, attempt)).await
}

#[tokio::test]
async fn a_gift_waits_for_the_daily_quota_unless_another_channel_takes_it() {
    let world = World::open().await;
    use_up_quota(&world, false);
    world.cluster.add("mail", person());
    assert_eq!(result::<Sent>(&world.send("mail", 1, 1).await).channel(), Channel::Email);

    world.cluster.add("g", phone_only());
    let outcome = world.send("g", 1, 1).await;
    let later: SendLater = result(&outcome);
    assert!(later.outage && later.after_ms == 300_000 && later.error.contains("group_failed"), "{later:?}");
    world.cluster.apply(&outcome);
    world.fakes.solapi().limit(Limits::default());
    assert_eq!(result::<Sent>(&world.send("g", 2, 1).await).channel(), Channel::Kakao);
    assert_eq!(world.inbox(PHONE).len(), 1);
}

#[tokio::test]
async fn a_lost_response_does_not_turn_a_failed_group_into_a_sent_gift() {
    let world = World::open().await;
    use_up_quota(&world, false);
    world.cluster.add("g", phone_only());
    world.switch(Switch::new(solapi::NAME, Mode::ResetAfterAccept).call("send").reach(Reach::Next(1))).await;
    retry(world.send("g", 1, 1).await);
    assert!(result::<SendLater>(&world.send("g", 1, 2).await).outage);
    assert!(world.cluster.gift("g").rejected.iter().all(|one| one.account));
}

#[tokio::test]
async fn a_text_message_that_is_listed_as_unpaid_keeps_its_channel() {
    let world = World::open().await;
    // 2230: no balance.
    world.fakes.solapi().end_with(PHONE, "", "2230", true).expect("a result");
    world.cluster.add("g", Party { language: "en".into(), ..phone_only() });
    world.switch(Switch::new(solapi::NAME, Mode::ResetAfterAccept).call("send").reach(Reach::Next(1))).await;
    retry(world.send("g", 1, 1).await);
    assert!(result::<SendLater>(&world.send("g", 1, 2).await).outage);
}

#[tokio::test]
async fn a_queued_message_has_failed_only_if_its_group_has() {
    let world = World::open().await;
    world.fakes.solapi().end_with(PHONE, "", "2000", false).expect("a result");
    world.cluster.add("queued", person());
    let queued: Sent = result(&world.send("queued", 1, 1).await);
    use_up_quota(&world, true);
    world.cluster.add("failed", person());
    let failed: Sent = result(&world.send("failed", 1, 1).await);
    retry(check(&world, Channel::Kakao, &queued.provider_id, 1).await);
    let found: SendFound = result(&check(&world, Channel::Kakao, &failed.provider_id, 1).await);
    assert_eq!((found.kind(), found.account), (Kind::NotSent, true));
}

#[tokio::test]
async fn a_delivery_check_tells_a_failure_of_the_account_from_a_wrong_number() {
    for (code, is_about_account) in [("2230", true), ("2024", true), ("3104", false)] {
        // Only Korean has a template for KakaoTalk. Without a balance, no text replaces it: see `delivery_checks`.
        for language in ["ko", "en"].into_iter().filter(|language| (code, *language) != ("2230", "ko")) {
            let world = World::with_gift_for(Party { language: language.into(), ..phone_only() }).await;
            world.fakes.solapi().end_with(PHONE, "", code, false).expect("a result");
            let sent: Sent = result(&world.send("g", 1, 1).await);
            let found: SendFound = result(&check(&world, sent.channel(), &sent.provider_id, 1).await);
            assert_eq!((found.kind(), found.account), (Kind::NotSent, is_about_account), "{code} {language}");
        }
    }
}

/// A report of the kind "unknown" starts a manual review if it has the message's id.
#[tokio::test]
async fn a_message_that_is_not_listed_is_unknown_only_at_the_last_check() {
    let mut world = World::open().await;
    retry(check(&world, Channel::Sms, "M-missing", 27).await);
    let found: SendFound = result(&check(&world, Channel::Sms, "M-missing", 28).await);
    assert_eq!((found.kind(), found.provider_id.as_str()), (Kind::Unspecified, "M-missing"));

    // This provider reports no results at all.
    world.only(&Carrier::keyed());
    let found: SendFound = result(&check(&world, Channel::Sms, "M-missing", 1).await);
    assert_eq!((found.kind(), found.provider_id.as_str()), (Kind::Unspecified, ""));
}

#[tokio::test]
async fn a_gift_waits_for_a_relay_that_rejects_the_account_after_the_sender() {
    let world = World::with_gift_for(correspondent()).await;
    world.switch(Switch::new(smtp::NAME, Mode::Fail(Failure::new(554, "5.7.1"))).reach(Reach::Next(1))).await;
    let outcome = world.send("g", 1, 1).await;
    assert!(result::<SendLater>(&outcome).outage);
    world.cluster.apply(&outcome);
    assert_eq!(result::<Sent>(&world.send("g", 2, 1).await).channel(), Channel::Email);
}

/// The wait outlasts the turn, which is valid for one second here.
#[tokio::test]
async fn a_short_wait_for_the_call_limit_costs_a_new_turn_but_no_round() {
    let world = World::with_gift_for(person()).await;
    let busy = Mode::Fail(Failure::new(429, "TooManyRequests").retry_after(2));
    world.switch(Switch::new(solapi::NAME, busy).call("send").reach(Reach::Next(1))).await;
    assert_eq!(result::<Sent>(&world.send("g", 1, 1).await).channel(), Channel::Kakao);
    assert!(world.cluster.gift("g").turns > 1);
    assert_eq!(world.inbox(PHONE).len(), 1);
}
