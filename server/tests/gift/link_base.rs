//! A node without `gift.link_base` takes no money for gifts, and begins to send none.

use proto::admin::v1::StatusRequest;
use proto::gift::v1::gift_delivery_service_client::GiftDeliveryServiceClient;
use proto::gift::v1::{BeginSendRequest, CancelGiftRequest, GetGiftRequest, GiftState};
use proto::v1::namespace_service_client::NamespaceServiceClient;
use proto::v1::{FindingKind, GetVerdictRequest, Readiness};
use tonic::Code;

use crate::support::{reason, until};
use crate::world::{NOON_BEFORE, World, reservation};

#[tokio::test(flavor = "multi_thread")]
async fn without_a_link_base_reservations_fail_and_reserved_gifts_wait_with_an_alarm() {
    let not_configured = (Code::FailedPrecondition, "NOT_CONFIGURED".to_owned());
    let world = World::without_executors(|_| {}).await;
    world.work_on("payment.confirm").await;
    world.put_product("coffee", 4_500).await;
    world.gifts().reserve(reservation("paid")).await.expect("reserved");

    let world = World::open(world.one.stop().await, NOON_BEFORE + 1_000, |config| config.gift_link_base = None).await;
    assert_eq!(reason(world.gifts().reserve(reservation("new")).await), not_configured);
    let get = GetGiftRequest { gift_id: "new".into(), ..Default::default() };
    assert_eq!(reason(world.gifts().get_gift(get).await).0, Code::NotFound);
    assert!(world.gifts().reserve(reservation("paid")).await.expect("a retry").into_inner().replayed);

    let turn = BeginSendRequest { gift_id: "paid".into(), round: 1, ..Default::default() };
    let response = GiftDeliveryServiceClient::new(world.one.channel.clone()).begin_send(turn).await;
    assert_eq!(reason(response), not_configured);
    assert_eq!(world.get("paid").await.state(), GiftState::Reserved);
    until(async || {
        let alarms = world.one.admin().status(StatusRequest {}).await.ok()?.into_inner().alarms;
        alarms.into_iter().find(|alarm| alarm.contains("gift.link_base is not set"))
    })
    .await;

    let world = World::open(world.one.stop().await, NOON_BEFORE + 2_000, |_| {}).await;
    world.work().await;
    world.until_midnight_less(0).await;
    world.until_state("paid", GiftState::Sent).await;
    world.one.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_gift_that_waits_for_the_link_base_is_a_problem_of_the_verdict_and_can_be_cancelled() {
    let world = World::without_executors(|_| {}).await;
    world.work_on("payment.confirm").await;
    world.put_product("coffee", 4_500).await;
    world.gifts().reserve(reservation("paid")).await.expect("reserved");

    let world = World::open(world.one.stop().await, NOON_BEFORE + 1_000, |config| config.gift_link_base = None).await;
    let (readiness, problem) = until(async || {
        let mut namespaces = NamespaceServiceClient::new(world.one.channel.clone());
        let verdict = namespaces.get_verdict(GetVerdictRequest::default()).await.ok()?.into_inner();
        let problem = verdict.problems.iter().find(|problem| problem.kind() == FindingKind::MissingOption)?;
        Some((verdict.readiness(), problem.clone()))
    })
    .await;
    assert_eq!(readiness, Readiness::NotReady);
    assert_eq!((problem.topic.as_str(), problem.error.as_str(), problem.count), ("gift.send", "gift.link_base", 1));

    world.until_midnight_less(0).await;
    let cancel = CancelGiftRequest { gift_id: "paid".into(), ..Default::default() };
    world.gifts().cancel_gift(cancel).await.expect("cancelled");
    world.work_on("payment.refund").await;
    world.until_state("paid", GiftState::Refunded).await;
    world.one.stop().await;
}
