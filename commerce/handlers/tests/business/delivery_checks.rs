//! Delivery checks that take several deliveries: pending messages, and KakaoTalk messages that a text should replace.

use commerce_handlers::{FindGift, Services};
use executor_runtime::Outcome;
use fakes::solapi::{self, ReplacementForm};
use fakes::switches::{Failure, Mode, Reach, Switch};
use proto::gift::v1::{Channel, Party, SendFound, SendWork, Sent, send_found::Kind};

use crate::waits::{Redeliveries, Wait};
use crate::world::*;

const HOUR_S: i64 = 3_600;

/// The checks of one sent gift.
struct Checks {
    find: FindGift,
    deliveries: Redeliveries,
}

impl Checks {
    async fn after_sending(world: &World) -> Checks {
        let Sent { channel, provider_id, .. } = result(&world.send("g", 1, 1).await);
        let first = delivery("gift.find", &SendWork { channel, provider_id, ..send_work("g", 1) }, 1);
        let Services { client, messengers, settle, .. } = world.services.clone();
        Checks { find: FindGift::new(client, messengers, settle), deliveries: Redeliveries::starting_with(&first) }
    }

    /// Returns the wait, or the report's kind and whether it blames the account.
    async fn run(&mut self) -> Result<Wait, (Kind, bool)> {
        self.deliveries.run(&self.find).await.map_err(|outcome: Outcome| {
            let found: SendFound = result(&outcome);
            (found.kind(), found.account)
        })
    }
}

/// Returns a world in which the messages of the gift `g` end with these codes.
async fn world_with(kakao_code: &str, text_code: &str) -> World {
    let world = World::with_gift_for(person()).await;
    world.fakes.solapi().end_with(PHONE, "ATA", kakao_code, false).expect("a result");
    world.fakes.solapi().end_with(PHONE, "", text_code, false).expect("a result");
    world
}

async fn fail_next_read(world: &World) {
    let outage = Mode::Fail(Failure::new(503, "ServiceUnavailable"));
    world.switch(Switch::new(solapi::NAME, outage).call("list").reach(Reach::Next(1))).await;
}

#[tokio::test]
async fn a_pending_message_uses_no_attempt_and_goes_to_review_after_a_day() {
    let world = world_with("3000", "3000").await;
    let mut checks = Checks::after_sending(&world).await;
    assert_eq!(checks.run().await, Ok(Wait::Throttled(300)));
    fail_next_read(&world).await;
    assert_eq!(checks.run().await, Ok(Wait::AtLeast(600)), "a provider that cannot be asked is a failure");

    let mut waited_s = 900;
    let end = loop {
        match checks.run().await {
            Ok(Wait::Throttled(seconds)) if waited_s < 25 * HOUR_S => waited_s += seconds,
            other => break other,
        }
    };
    assert_eq!((end, waited_s / HOUR_S), (Err((Kind::Unspecified, false)), 24));
}

#[tokio::test]
async fn an_unreplaced_message_is_sent_again_only_after_a_second_search() {
    let world = world_with("2230", "2230").await;
    let mut checks = Checks::after_sending(&world).await;
    // Neither the gift's age nor a failed lookup shortens the hour.
    checks.deliveries.0.snoozes = Some(10);
    fail_next_read(&world).await;
    assert_eq!(checks.run().await, Ok(Wait::AtLeast(HOUR_S)));
    assert_eq!(checks.run().await, Ok(Wait::Throttled(HOUR_S)));
    assert_eq!(checks.run().await, Err((Kind::NotSent, true)));
}

#[tokio::test]
async fn the_replacement_decides_in_every_form() {
    for form in [ReplacementForm::SecondMessage, ReplacementForm::NewType, ReplacementForm::SameType] {
        for (text_code, expected) in [
            ("4000", Err((Kind::Sent, false))),
            ("3000", Ok(Wait::Throttled(300))),
            ("3058", Err((Kind::NotSent, false))),
        ] {
            let world = world_with("3104", text_code).await;
            world.fakes.solapi().list_replacements_as(form);
            let mut checks = Checks::after_sending(&world).await;
            assert_eq!(checks.run().await, expected, "{form:?} {text_code}");
        }
    }
}

#[tokio::test]
async fn a_replacement_that_is_listed_late_decides() {
    for (text_code, expected) in
        [("4000", Err((Kind::Sent, false))), ("3000", Ok(Wait::Throttled(600))), ("3047", Err((Kind::NotSent, true)))]
    {
        // 3101: the KakaoTalk channel is broken.
        let world = world_with("3101", text_code).await;
        world.fakes.solapi().list_replacements_late(true);
        let mut checks = Checks::after_sending(&world).await;
        assert_eq!(checks.run().await, Ok(Wait::Throttled(HOUR_S)));
        world.fakes.solapi().list_replacements_late(false);
        assert_eq!(checks.run().await, expected, "{text_code}");
    }
}

#[tokio::test]
async fn without_kakaotalk_and_a_replacement_the_next_channel_is_tried_after_an_hour() {
    // 3104: not a KakaoTalk user. 2230: no balance, so the fake lists no replacement.
    let world = world_with("3104", "2230").await;
    let mut checks = Checks::after_sending(&world).await;
    assert_eq!(checks.run().await, Ok(Wait::Throttled(HOUR_S)));
    assert_eq!(checks.run().await, Err((Kind::NotSent, false)));
}

#[tokio::test]
async fn a_number_abroad_gets_kakaotalk_only_if_the_shop_opts_in() {
    let phone = "+14155550100";
    for (setting, kakao_code, accepted_by, arrives_by) in [
        ("", "4000", Channel::Sms, "sms"),
        ("kakao_abroad = true", "4000", Channel::Kakao, "kakao"),
        ("kakao_abroad = true", "3104", Channel::Kakao, "sms"),
    ] {
        let mut world = World::with_gift_for(Party { phone: phone.into(), kakao: phone.into(), ..person() }).await;
        world.restart_with_solapi(setting);
        world.fakes.solapi().end_with(phone, "ATA", kakao_code, false).expect("a result");
        let mut checks = Checks::after_sending(&world).await;
        let work: SendWork = prost::Message::decode(checks.deliveries.0.payload.clone()).expect("a payload");
        let arrived: Vec<_> = world.inbox(phone).iter().map(|message| message.channel).collect();
        assert_eq!((work.channel(), arrived), (accepted_by, vec![arrives_by]), "{setting}");
        assert_eq!(checks.run().await, Err((Kind::Sent, false)));
    }
}
