//! Deletion of ended gifts after an operator sets a retention period, and an erasure that covers many gifts.

use proto::gift::v1 as gift;
use proto::gift::v1::GiftState;
use proto::payment::v1::GetPaymentRequest;
use proto::payment::v1::payment_outcome::Kind as Paid;
use proto::payment::v1::payment_service_client::PaymentServiceClient;

use crate::support::{reason, replica, until};
use crate::world::{World, on, party, reservation};

const DAY: i64 = 86_400;

async fn ids(world: &World) -> Vec<String> {
    let found = world.gifts().search_gifts(gift::SearchGiftsRequest::default()).await.expect("searched");
    let mut ids: Vec<String> = found.into_inner().gifts.into_iter().map(|gift| gift.id).collect();
    ids.sort();
    ids
}

async fn open(world: &World, token: &str) -> Result<gift::OpenGiftResponse, tonic::Status> {
    let request = gift::OpenGiftRequest { token: token.into(), ..Default::default() };
    Ok(world.gifts().open_gift(request).await?.into_inner())
}

#[tokio::test(flavor = "multi_thread")]
async fn ended_gifts_are_deleted_once_a_retention_is_set() {
    let world = World::start().await;
    let set = async |keep_days| {
        world.gifts().set_gift_retention(gift::SetGiftRetentionRequest { keep_days, ..Default::default() }).await
    };
    world.gifts().reserve(reservation("expired")).await.expect("reserved");
    let later = |id| gift::ReserveRequest { send: Some(on("2027-12-24")), ..reservation(id) };
    world.gifts().reserve(later("waiting")).await.expect("reserved");
    world.until_midnight_less(0).await;
    world.until_state("expired", GiftState::Sent).await;
    let token = world.token("expired");
    let (nonce, to) = (open(&world, &token).await.expect("opened").nonce, Some(party("", "박", "010-5555-6666")));
    let transfer = gift::TransferGiftRequest { token: token.clone(), nonce, to, ..Default::default() };
    world.gifts().transfer_gift(transfer).await.expect("transferred");
    // Advance to noon, because no deletion pass runs at midnight.
    world.advance(40 * DAY + DAY / 2).await;
    world.until_state("expired", GiftState::Refunded).await;
    let before = world.reconciled().await;

    let unset = world.gifts().get_gift_retention(gift::GetGiftRetentionRequest::default()).await.expect("read");
    assert_eq!((unset.into_inner().keep_days, reason(set(6).await).0), (1_827, tonic::Code::InvalidArgument));
    assert_eq!(ids(&world).await, ["expired", "waiting"]);
    set(7).await.expect("set");
    until(async || (ids(&world).await == ["waiting"]).then_some(())).await;

    assert_eq!(world.reconciled().await, before);
    assert_eq!(reason(open(&world, &token).await).1, "NOT_FOUND");
    let links = |partition: &node::partition::Partition| {
        let mut count = 0;
        let mut visit = |_: &[u8], _: &[u8]| {
            count += 1;
            std::ops::ControlFlow::Continue(())
        };
        let table = commerce_rules::keys::GIFT_OF_LINK;
        replica(partition).read_local(|rows| rows.scan(&[table], &[table + 1], &mut visit)).expect("read");
        count
    };
    assert_eq!(world.one.partitions().into_iter().map(links).sum::<usize>(), 0);
    // `payment compare` reads this.
    let request = GetPaymentRequest { id: "expired".into(), ..Default::default() };
    let payment = PaymentServiceClient::new(world.one.channel.clone()).get_payment(request).await.expect("read");
    let payment = payment.into_inner().payment.expect("a payment");
    assert_eq!((payment.captured_won, payment.refunded_won), (4_500, 4_500));
    assert_eq!(reason(world.gifts().reserve(later("expired")).await).1, "ALREADY_EXISTS");
}

#[tokio::test(flavor = "multi_thread")]
async fn without_a_setting_an_ended_gift_is_deleted_after_five_years() {
    let world = World::start().await;
    world.gifts().reserve(reservation("expired")).await.expect("reserved");
    world.until_midnight_less(0).await;
    world.until_state("expired", GiftState::Sent).await;
    // Advance to noon, because no deletion pass runs at midnight.
    world.advance(40 * DAY + DAY / 2).await;
    world.until_state("expired", GiftState::Refunded).await;
    for _ in 0..6 {
        assert_eq!(ids(&world).await, ["expired"]);
        world.advance(365 * DAY).await;
    }
    until(async || ids(&world).await.is_empty().then_some(())).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_erasure_takes_as_many_steps_as_it_needs() {
    let world = World::start().await;
    let partitions = world.one.server.node().partitions().len() as u32;
    let ids = (0..).map(|number| format!("gift-{number}"));
    let ids: Vec<String> =
        ids.filter(|id| node::replica::routing::partition_of("default", id, partitions) == 0).take(105).collect();
    world.script.lock().payments.extend(ids.iter().map(|id| (id.clone(), Paid::Declined)));
    let reserve = async |id: &String| {
        world.gifts().reserve(reservation(id)).await.expect("reserved");
        world.until_state(id, GiftState::Failed).await
    };
    futures::future::join_all(ids.iter().map(reserve)).await;
    let by_address = gift::EraseGiftDataRequest { recipient_address: "01033334444".into(), ..Default::default() };
    let by_sender = gift::EraseGiftDataRequest { sender_id: "kim".into(), ..Default::default() };
    for (mut request, expected) in [(by_address.clone(), 105), (by_address, 0), (by_sender, 105)] {
        let mut erased = 0;
        loop {
            let page = world.gifts().erase_gift_data(request.clone()).await.expect("erased").into_inner();
            (erased, request.page_token) = (erased + page.erased, page.next_page_token);
            if request.page_token.is_empty() {
                break;
            }
        }
        assert_eq!(erased, expected);
    }
    for id in &ids {
        let gift = format!("{:?}", world.get(id).await);
        assert!(!["김보신", "이종각", "+8210"].iter().any(|text| gift.contains(text)), "{gift}");
    }
}
