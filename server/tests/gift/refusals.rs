//! Invalid gift requests. Every rejection names its cause.

use proto::gift::v1 as gift;
use proto::gift::v1::gift_delivery_service_client::GiftDeliveryServiceClient;
use tonic_types::StatusExt;

use crate::support::{One, reason, within};
use crate::world::{World, on, party, reservation};

#[tokio::test(flavor = "multi_thread")]
async fn invalid_reservations_are_rejected() {
    let world = World::start().await;
    let long = "가".repeat(501);
    let cases: Vec<(&str, gift::ReserveRequest)> = vec![
        ("gift_id", gift::ReserveRequest { gift_id: "a b".into(), ..reservation("x") }),
        ("product_id", gift::ReserveRequest { product_id: String::new(), ..reservation("x") }),
        ("sender.id", gift::ReserveRequest { sender: Some(party("", "김", "010-1111-2222")), ..reservation("x") }),
        ("recipient.phone", gift::ReserveRequest { recipient: Some(party("", "이", "12")), ..reservation("x") }),
        (
            "recipient.phone",
            gift::ReserveRequest { recipient: Some(party("", "이", "02-123-4567")), ..reservation("x") },
        ),
        ("message", gift::ReserveRequest { message: long, ..reservation("x") }),
        ("send", gift::ReserveRequest { send: None, ..reservation("x") }),
        ("send.local.date_time", gift::ReserveRequest { send: Some(on("2027-02-30")), ..reservation("x") }),
        // Twelve hours in the past, only five minutes ahead, and more than a year ahead.
        ("send_at", gift::ReserveRequest { send: Some(on("2027-02-13T00:00")), ..reservation("x") }),
        ("send_at", gift::ReserveRequest { send: Some(on("2027-02-13T12:05")), ..reservation("x") }),
        ("send_at", gift::ReserveRequest { send: Some(on("2028-02-16")), ..reservation("x") }),
        ("payment.payment_key", gift::ReserveRequest { payment: None, ..reservation("x") }),
        (
            "payment.amount_won",
            gift::ReserveRequest {
                payment: Some(gift::PaymentRequest { payment_key: "k".into(), amount_won: 1, ..Default::default() }),
                ..reservation("x")
            },
        ),
    ];
    for (field, request) in cases {
        let status = within(world.gifts().reserve(request)).await.expect_err(field);
        let wrong = status.get_details_bad_request().unwrap_or_else(|| panic!("{field}: {status:?}"));
        let fields: Vec<&str> = wrong.field_violations.iter().map(|one| one.field.as_str()).collect();
        assert!(fields.contains(&field), "{field}: {fields:?}");
    }
    let missing = gift::ReserveRequest { product_id: "tea".into(), ..reservation("x") };
    assert_eq!(reason(world.gifts().reserve(missing).await).1, "NOT_FOUND");
    // The rejected requests stored nothing.
    let list = gift::ListGiftsRequest { sender_id: "kim".into(), ..Default::default() };
    assert!(within(world.gifts().list_gifts(list)).await.expect("listed").into_inner().gifts.is_empty());
    assert_eq!(world.reconciled().await.captured_won, 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn invalid_links_codes_and_page_tokens_are_rejected() {
    let world = World::start().await;
    for token in ["", "nonsense", "AAAAAAAAAAAAAAAAAAAAAAAA"] {
        let open = gift::OpenGiftRequest { token: token.into(), ..Default::default() };
        assert_eq!(reason(world.gifts().open_gift(open).await).1, "NOT_FOUND", "{token}");
    }
    let redeem = |code: &str| gift::RedeemGiftRequest { code: code.into(), shop: "점".into(), ..Default::default() };
    assert_eq!(reason(world.gifts().redeem_gift(redeem("1234")).await).1, "INVALID_FIELD");
    let right_shape = commerce_rules::gifticon::build_code(
        commerce_rules::product::CodeForm::Base32,
        7,
        commerce_rules::gifticon::RandomBits(1),
    );
    assert_eq!(reason(world.gifts().redeem_gift(redeem(&right_shape)).await).1, "NOT_FOUND");

    within(world.gifts().reserve(reservation("g"))).await.expect("reserved");
    world.advance(43_200).await;
    world.until_state("g", gift::GiftState::Sent).await;
    let token = world.token("g");
    let accept = gift::AcceptGiftRequest { token, nonce: "made up".into(), ..Default::default() };
    assert_eq!(reason(world.gifts().accept_gift(accept).await).1, "STALE_LINK");
    assert_eq!(world.get("g").await.state(), gift::GiftState::Sent);
    // Only the server may change the triggers of a gift.
    let mut scheduler = world.one.scheduler();
    let cancel = proto::v1::CancelRequest { id: "bosingak.gift.{g}.expire.1".into(), ..Default::default() };
    assert_eq!(reason(scheduler.cancel(cancel).await).1, "INVALID_FIELD");
    let run = proto::v1::RunNowRequest { id: "bosingak.gift.{g}.expire.1".into(), ..Default::default() };
    assert_eq!(reason(scheduler.run_now(run).await).1, "INVALID_FIELD");
    let other = gift::ReserveRequest { message: "다른 말".into(), ..reservation("g") };
    assert_eq!(reason(world.gifts().reserve(other).await).1, "ALREADY_EXISTS");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_without_a_key_has_no_gifts() {
    let one = One::start().await;
    let mut gifts = proto::gift::v1::gift_service_client::GiftServiceClient::new(one.channel.clone());
    assert_eq!(reason(gifts.reserve(reservation("g")).await).1, "NOT_CONFIGURED");
    one.stop().await;
}

/// Fails if an executor without `can_wait` is asked to wait. It would read that response as a gift whose sender
/// forwards the link personally.
#[tokio::test(flavor = "multi_thread")]
async fn an_executor_that_cannot_wait_for_an_account_must_retry() {
    let world = World::without_executors(|_| {}).await;
    world.work_on("payment.confirm").await;
    world.put_product("coffee", 4_500).await;
    within(world.gifts().reserve(reservation("g"))).await.expect("reserved");
    world.advance(43_200).await;
    let begin = async |request: gift::BeginSendRequest| {
        within(GiftDeliveryServiceClient::new(world.one.channel.clone()).begin_send(request)).await
    };
    let older = gift::BeginSendRequest { gift_id: "g".into(), round: 1, ..Default::default() };
    let mut newer = gift::BeginSendRequest { can_wait: true, ..older.clone() };
    let mut turn = begin(newer.clone()).await.expect("a turn").into_inner();
    while !turn.later {
        assert!(!turn.over && newer.rejected.len() < 8, "{turn:?}");
        newer.turn = turn.turn;
        newer.rejected.push(gift::Rejection { channel: turn.channel, error: "NotEnoughBalance".into(), account: true });
        turn = begin(newer.clone()).await.expect("a turn").into_inner();
    }
    assert_eq!(reason(begin(older).await).1, "WRONG_STATE");
    assert!(begin(newer).await.expect("a turn").into_inner().later);
}
