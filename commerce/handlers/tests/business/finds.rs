//! `gift.find`: gifts whose send has an unknown outcome, and the delivery status of accepted messages.

use std::time::{Duration, SystemTime};

use commerce_handlers::{FindGift, Services};
use executor_runtime::{Handler, Outcome};
use fakes::switches::{Mode, Reach, Switch};
use fakes::{smtp, solapi};
use futures::future::join_all;
use proto::gift::v1::{Channel, SendFound, SendWork, Sent, send_found::Kind};
use providers::message::FindOutcome;

use crate::world::*;

impl World {
    pub async fn find(&self, attempt: u32) -> Outcome {
        let Services { client, messengers, settle, .. } = self.services.clone();
        let find = FindGift::new(client, messengers, settle);
        find.handle(delivery("gift.find", &send_work("g", 1), attempt)).await
    }

    /// Adds a gift whose send began `ago` and has an unknown outcome.
    async fn begun(&self, recipient: proto::gift::v1::Party, ago: Duration) {
        self.cluster.add("g", recipient);
        let begin = proto::gift::v1::BeginSendRequest { gift_id: "g".into(), round: 1, ..Default::default() };
        self.services.client.begin_send(begin).await.expect("a turn");
        self.cluster.change("g", |gift| {
            let (channel, _) = gift.begun.expect("a turn");
            (gift.begun, gift.over) = (Some((channel, SystemTime::now() - ago)), Some("unknown"));
        });
    }
}

fn kind(outcome: &Outcome) -> Kind {
    result::<SendFound>(outcome).kind()
}

#[tokio::test]
async fn a_listed_message_counts_as_sent() {
    let world = World::with_gift_for(person()).await;
    world.send("g", 1, 1).await;
    let found: SendFound = result(&world.find(1).await);
    assert_eq!(found.kind(), Kind::Sent);
    assert_eq!(found.provider_id, world.inbox(PHONE)[0].provider_id);
}

/// SOLAPI replaces a failed KakaoTalk message by a text message, which has its own delivery status.
#[tokio::test]
async fn the_delivery_of_an_accepted_message_is_checked() {
    let world = World::open().await;
    let find = {
        let Services { client, messengers, settle, .. } = world.services.clone();
        FindGift::new(client, messengers, settle)
    };
    let (gone, off) = ("+821011111111", "+821022222222");
    // At `gone`, both channels fail. At `off`, only KakaoTalk fails, and the text message arrives.
    world.fakes.solapi().end_with(gone, "", "3104", false).expect("a result");
    world.fakes.solapi().end_with(off, "ATA", "3104", false).expect("a result");
    let mut works = Vec::new();
    for (id, phone) in [("there", PHONE), ("gone", gone), ("off", off)] {
        world.cluster.add(id, proto::gift::v1::Party { phone: phone.into(), ..person() });
        let sent: Sent = result(&world.send(id, 1, 1).await);
        works.push(SendWork { channel: sent.channel, provider_id: sent.provider_id, ..send_work(id, 1) });
    }
    let asked = works.iter().map(|work| find.handle(delivery("gift.find", work, 1)));
    let kinds: Vec<Kind> = join_all(asked).await.iter().map(kind).collect();
    assert_eq!(kinds, [Kind::Sent, Kind::NotSent, Kind::Sent]);

    // A pending message is checked again for a day.
    world.fakes.solapi().end_with(PHONE, "", "3000", false).expect("a result");
    world.cluster.add("slow", person());
    let sent: Sent = result(&world.send("slow", 1, 1).await);
    let work = SendWork { channel: sent.channel, provider_id: sent.provider_id, ..send_work("slow", 1) };
    retry(find.handle(delivery("gift.find", &work, 27)).await);
    assert_eq!(kind(&find.handle(delivery("gift.find", &work, 28)).await), Kind::Unspecified);
}

/// Fails if the first "not found" is trusted: a gift that arrives would be refunded.
#[tokio::test]
async fn a_message_that_is_not_listed_in_time_counts_as_not_sent() {
    let (world, carrier) = World::with_carrier().await;
    // The first turn is old, but the last one may have been granted a moment ago.
    world.begun(person(), Duration::from_secs(600)).await;
    world.cluster.change("g", |gift| gift.begun = gift.begun.map(|(_, at)| (Channel::Sms, at)));
    carrier.list(FindOutcome::NotFound);
    carrier.list(FindOutcome::Found { provider_id: "late".into(), delivered: None });
    assert_eq!(kind(&world.find(1).await), Kind::Sent);
    assert_eq!(kind(&world.find(2).await), Kind::NotSent);
}

#[tokio::test]
async fn failed_lookups_are_retried_and_then_go_to_manual_review() {
    let world = World::open().await;
    world.begun(person(), Duration::from_secs(60)).await;
    world.switch(Switch::new(solapi::NAME, Mode::Refuse)).await;
    retry(world.find(18).await);
    assert_eq!(kind(&world.find(19).await), Kind::Unspecified);
    world.fakes.switches().reset(solapi::NAME).await.expect("a switch");
    assert_eq!(kind(&world.find(20).await), Kind::NotSent);

    world.cluster.add("g", correspondent());
    world.switch(Switch::new(smtp::NAME, Mode::ResetAfterAccept).reach(Reach::Next(1))).await;
    world.cluster.apply(&world.send("g", 1, 1).await);
    // An e-mail cannot be looked up, so it goes to manual review at once.
    assert_eq!(kind(&world.find(1).await), Kind::Unspecified);
    assert_eq!(world.inbox(EMAIL).len(), 1);
}

#[tokio::test]
async fn a_gift_without_a_begun_send_goes_to_manual_review() {
    let world = World::with_gift_for(person()).await;
    assert_eq!(kind(&world.find(1).await), Kind::Unspecified);
}
