//! The calls of customer support: find gifts by a phone number, resend a link, and refund a gift that was sent.

use proto::gift::v1::{self as gift, GiftState};
use proto::notification::v1::News;
use serde_json::json;
use tonic::Code;

use crate::http::support::Http;
use crate::support::{all_pages, page, reason, replica, until};
use crate::world::{World, party, reservation};

/// Returns the sorted ids of a number's gifts, read in pages of one.
async fn find(world: &World, phone: &str) -> Vec<String> {
    let mut ids = all_pages(async |page_token| {
        let request = gift::FindGiftsRequest { phone: phone.into(), page_size: 1, page_token, ..Default::default() };
        let page = world.gifts().find_gifts(request).await.expect("searched").into_inner();
        (page.gifts.into_iter().map(|it| it.id).collect(), page.next_page_token)
    })
    .await;
    ids.sort();
    ids
}

async fn with_sent_gift() -> World {
    let world = World::start().await;
    world.gifts().reserve(reservation("g-1")).await.expect("reserved");
    world.until_midnight_less(0).await;
    world.until_state("g-1", GiftState::Sent).await;
    world
}

#[tokio::test(flavor = "multi_thread")]
async fn a_number_finds_the_same_gifts_however_it_is_typed_and_once_they_are_indexed() {
    let world = World::start().await;
    for (id, phone) in [("g-1", "010-3333-4444"), ("g-2", "010-5555-6666"), ("g-3", "010-3333-4444")] {
        let request = gift::ReserveRequest { recipient: Some(party("", "이종각", phone)), ..reservation(id) };
        world.gifts().reserve(request).await.expect("reserved");
    }
    assert_eq!(find(&world, "010-3333-4444").await, ["g-1", "g-3"]);
    let is_done = |rows: &dyn scheduler::store::Read| {
        Ok(commerce_rules::gift::is_index_backfill_complete(rows)? || !commerce_rules::gift::has_gifts(rows)?)
    };
    until(async || world.one.partitions().iter().all(|it| replica(it).read_local(is_done).unwrap()).then_some(()))
        .await;
    for (phone, expected) in [
        ("010-3333-4444", &["g-1", "g-3"][..]),
        ("+82 10 3333 4444", &["g-1", "g-3"]),
        ("01011112222", &["g-1", "g-2", "g-3"]),
        ("010-7777-8888", &[]),
    ] {
        assert_eq!(find(&world, phone).await, expected, "{phone}");
    }
    let empty = world.gifts().find_gifts(gift::FindGiftsRequest::default()).await;
    assert_eq!(reason(empty).1, "INVALID_FIELD");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_resend_sends_the_same_link_once_and_the_fourth_is_rejected() {
    let world = with_sent_gift().await;
    let http = Http::of(&world.one).await;
    let resend =
        async |id: &str| http.post("/v1/namespaces/default/gifts/g-1/resend", json!({ "requestId": id })).await;
    for (id, replayed) in [("r-1", false), ("r-1", true), ("r-2", false), ("r-3", false)] {
        assert_eq!(resend(id).await.json["replayed"], replayed, "{id}");
    }
    let fourth = resend("r-4").await;
    assert_eq!(fourth.reason(), (409, "LIMIT_REACHED"));
    assert_eq!(fourth.json["metadata"]["retryAt"], "2027-02-14T15:00:00Z");

    world.advance(86_400).await;
    let links = world.script.lock().links["g-1"].clone();
    assert_eq!(links, vec![links[0].clone(); 4]);
    assert_eq!(resend("r-4").await.status, 200);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_corrected_number_gets_a_new_link_and_the_old_one_is_unknown() {
    let world = with_sent_gift().await;
    let (http, old) = (Http::of(&world.one).await, world.token("g-1"));
    let correct = async |phone: &str| {
        http.post("/v1/namespaces/default/gifts/g-1/resend", json!({ "requestId": "r-1", "phone": phone })).await
    };
    for wrong in [" ", "010-5555-666", "kim@example.com"] {
        assert_eq!(correct(wrong).await.reason(), (400, "INVALID_FIELD"), "{wrong}");
    }
    let probe = json!({ "requestId": "x".repeat(129), "phone": "probe" });
    let rejected = http.post("/v1/namespaces/default/gifts/g-1/resend", probe).await.json.to_string();
    assert!(rejected.contains("phone") && !rejected.to_lowercase().contains("request_id"), "{rejected}");
    for (phone, replayed) in [("010-5555-6666", false), ("+82 10 5555 6666", true)] {
        let json = correct(phone).await.json;
        assert_eq!((&json["corrected"], &json["replayed"]), (&json!(true), &json!(replayed)), "{json}");
    }
    assert_eq!(correct("010-5555-7777").await.reason(), (400, "INVALID_FIELD"));
    assert_eq!(find(&world, "010-5555-6666").await, ["g-1"]);

    world.advance(60).await;
    let links = world.script.lock().links["g-1"].clone();
    assert!(links.len() == 2 && links[0] != links[1], "{links:?}");
    let open = gift::OpenGiftRequest { token: old, ..Default::default() };
    assert_eq!(reason(world.gifts().open_gift(open).await).0, Code::NotFound);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_accepted_gift_is_refunded_once_and_cannot_be_redeemed() {
    let world = with_sent_gift().await;
    let token = world.token("g-1");
    let open = gift::OpenGiftRequest { token: token.clone(), ..Default::default() };
    let nonce = world.gifts().open_gift(open.clone()).await.expect("opened").into_inner().nonce;
    let accept = gift::AcceptGiftRequest { token: token.clone(), nonce, ..Default::default() };
    let code = world.gifts().accept_gift(accept.clone()).await.expect("accepted").into_inner().code;

    let refund = |request_id: &str, reason: &str| gift::RefundGiftRequest {
        gift_id: "g-1".into(),
        request_id: request_id.into(),
        reason: reason.into(),
        ..Default::default()
    };
    let stale = gift::RefundGiftRequest { expected_version: 1, ..refund("r-1", "") };
    assert_eq!(reason(world.gifts().refund_gift(stale).await), (Code::Aborted, "VERSION_MISMATCH".into()));
    let first = world.gifts().refund_gift(refund("r-1", "case 1")).await.expect("refunded").into_inner();
    assert_eq!((first.gift.expect("a gift").state(), first.replayed), (GiftState::Cancelled, false));
    world.until_state("g-1", GiftState::Refunded).await;
    let again = world.gifts().refund_gift(refund("r-1", "case 2")).await.expect("a retry").into_inner();
    assert_eq!((again.replayed, again.receipt), (true, first.receipt));

    let wrong_state = (Code::FailedPrecondition, "WRONG_STATE".to_owned());
    assert_eq!(reason(world.gifts().refund_gift(refund("r-2", "")).await), wrong_state);
    assert_eq!(reason(world.gifts().accept_gift(accept).await), wrong_state);
    let redeem = gift::RedeemGiftRequest { code, shop: "종로점".into(), ..Default::default() };
    assert_eq!(reason(world.gifts().redeem_gift(redeem).await), wrong_state);
    assert_eq!(world.gifts().open_gift(open).await.expect("opened").into_inner().code, "");
    let shown = page(world.one.server.addresses().client, &format!("/g/{token}?lang=en")).await;
    assert!(shown.contains(" 410 ") && shown.contains("no longer be used"), "{shown}");

    world.advance(40 * 86_400).await;
    assert_eq!(world.news("g-1"), [News::Reserved, News::Sent, News::Received, News::Withdrawn, News::Refunded]);
    let total = world.reconciled().await;
    assert_eq!((total.captured_won, total.delivered_won, total.refunded_won), (4_500, 0, 4_500));
    assert_eq!(world.script.lock().refunds["g-1"], 4_500);
    let summary = world.gifts().summarize_gifts(gift::SummarizeGiftsRequest::default()).await.expect("counted");
    assert_eq!(summary.into_inner(), gift::SummarizeGiftsResponse { sent: 1, ..Default::default() });
}
