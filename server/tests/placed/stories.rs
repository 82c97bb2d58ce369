//! Gifts, sales, wallets and users through a node that has only partition 0.

use proto::admin::v1 as admin;
use proto::gift::v1 as gift;
use proto::gift::v1::GiftState;
use proto::payment::v1 as payment;
use proto::product::v1 as product;
use proto::sale::v1 as sale;
use proto::sale::v1::sale_service_client::SaleServiceClient;
use proto::user::v1 as user;
use proto::wallet::v1 as wallet;
use tonic::Streaming;

use super::{PARTITIONS, Placed, replicas};
use crate::support::{page, reason, until, within};
use crate::world::NOON_BEFORE;

#[tokio::test(flavor = "multi_thread")]
async fn gifts_are_listed_counted_reconciled_and_sent() {
    let keys = tempfile::tempdir().expect("a directory");
    let placed = Placed::new(&keys.path().join("gift.key")).await;
    let ids = placed.reserve_gifts().await;
    let mut sorted = ids.clone();
    sorted.sort();
    assert_eq!(placed.gifts().await.into_iter().map(|gift| gift.id).collect::<Vec<_>>(), sorted);
    let found = placed.send(gift::FindGiftsRequest { phone: "010-3333-4444".into(), ..Default::default() }).await;
    assert_eq!(found.gifts.len(), ids.len());
    assert_eq!(placed.send(product::ListProductsRequest::default()).await.products.len(), PARTITIONS);
    assert_eq!(placed.send(payment::ListPaymentsRequest::default()).await.payments.len(), 8);

    let mut cancelled = watch_gift(&placed, &ids[2], GiftState::Reserved).await;
    until_leader_is_watched(&placed, 1, &commerce_rules::gift::watch_id(&ids[2])).await;
    placed.send(gift::CancelGiftRequest { gift_id: ids[2].clone(), ..Default::default() }).await;
    until_shown(&mut cancelled, GiftState::Refunded).await;
    let summary = placed.send(gift::SummarizeGiftsRequest::default()).await;
    assert_eq!(summary, gift::SummarizeGiftsResponse { due: 7, cancelled: 1, ..Default::default() });

    placed.world.until_midnight_less(0).await;
    placed.world.until_state(&ids[7], GiftState::Sent).await;
    let total = placed.ledger().await.total.expect("a total");
    assert_eq!((total.captured_won, total.delivered_won, total.refunded_won), (36_000, 31_500, 4_500));
    let token = placed.world.token(&ids[7]);
    let shown = page(placed.world.one.server.addresses().client, &format!("/g/{token}")).await;
    assert!(shown.starts_with("HTTP/1.1 200") && shown.contains("아메리카노"), "{shown}");

    // The gift's partition moves to this node and away again while the gift is watched.
    let mut sent = watch_gift(&placed, &ids[7], GiftState::Sent).await;
    move_partition(&placed, 3, placed.node().raft().id()).await;
    let nonce = placed.send(gift::OpenGiftRequest { token: token.clone(), ..Default::default() }).await.nonce;
    let code = placed.send(gift::AcceptGiftRequest { token, nonce, ..Default::default() }).await.code;
    until_shown(&mut sent, GiftState::Accepted).await;
    move_partition(&placed, 3, placed.others[0].server.node().raft().id()).await;
    until(async || (replicas(placed.node()) == [0]).then_some(())).await;
    let (shop, request_id) = ("종로점".into(), "first".into());
    placed.send(gift::RedeemGiftRequest { code, shop, request_id, ..Default::default() }).await;
    until_shown(&mut sent, GiftState::Used).await;

    // Without a partition there is no report, rather than a smaller one.
    let Placed { world, mut others, .. } = placed;
    others.remove(0).stop().await;
    let mut payments = payment::payment_service_client::PaymentServiceClient::new(world.one.channel.clone());
    assert_eq!(reason(within(payments.reconcile(payment::ReconcileRequest::default())).await).1, "NO_QUORUM");
    futures::future::join_all(others.into_iter().chain([world.one]).map(|one| one.stop())).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_user_waits_in_line_and_pays_for_a_seat_from_a_wallet() {
    let keys = tempfile::tempdir().expect("a directory");
    let placed = Placed::new(&keys.path().join("gift.key")).await;
    let (login, session, home) = sign_up_elsewhere(&placed).await;
    let user_id = session.user_id;
    let wallet_home = placed.node().partition_of("default", &user_id).number() as usize;
    let sale_home = if wallet_home == 1 { 2 } else { 1 };
    let sale_id = placed.id_in(sale_home, "concert");
    put_concert(&placed, &sale_id).await;
    assert_eq!(placed.send(sale::ListSalesRequest::default()).await.sales[0].state(), sale::SaleState::Open);
    let shows = sale::ListShowsRequest { sale_id: sale_id.clone(), ..Default::default() };
    assert_eq!(placed.send(shows).await.shows[0].free, 4);

    let join = sale::JoinLineRequest { sale_id: sale_id.clone(), user_id: user_id.clone(), ..Default::default() };
    let token = placed.send(join).await.token;
    let place = sale::GetPlaceRequest { sale_id: sale_id.clone(), token: token.clone(), ..Default::default() };
    let place = placed.send(place).await.place.expect("a place");
    assert_eq!((place.may_enter, place.free), (true, 4));
    placed.send(sale::EnterLineRequest { sale_id: sale_id.clone(), token, ..Default::default() }).await;

    let (user, charge_id) = (user_id.clone(), "first".into());
    let charge = wallet::ChargeWalletRequest { user_id: user, charge_id, amount_won: 5_000, ..Default::default() };
    placed.send(charge).await;
    let order = sale::PlaceOrderRequest {
        sale_id: sale_id.clone(),
        id: "order-1".into(),
        item_id: "seat".into(),
        user_id: user_id.clone(),
        seats: vec!["A-1-2".into()],
        ..Default::default()
    };
    placed.send(order).await;
    let mut sales = SaleServiceClient::new(placed.world.one.channel.clone());
    let as_user = || {
        let watch =
            sale::WatchOrderRequest { sale_id: sale_id.clone(), order_id: "order-1".into(), ..Default::default() };
        let mut request = tonic::Request::new(sale::WatchOrderRequest { namespace: "default".into(), ..watch });
        request.metadata_mut().insert("authorization", format!("Bearer {}", session.token).parse().expect("ASCII"));
        request
    };
    let mut watch = within(sales.watch_order(as_user())).await.expect("a stream").into_inner();
    let pay = sale::PayOrderRequest {
        sale_id: sale_id.clone(),
        order_id: "order-1".into(),
        provider: "wallet".into(),
        amount_won: 3_000,
        ..Default::default()
    };
    placed.send(pay).await;
    let paid = loop {
        let order = within(watch.message()).await.expect("no error").and_then(|it| it.order).expect("an order");
        if order.state() == sale::OrderState::Completed {
            break order;
        }
    };

    let orders = placed.send(sale::ListOrdersRequest { user_id: user_id.clone(), ..Default::default() }).await.orders;
    assert_eq!(orders.iter().map(|order| order.version).collect::<Vec<_>>(), [paid.version]);
    let listed = placed.send(sale::ListVouchersRequest { user_id: user_id.clone(), ..Default::default() }).await;
    assert_eq!(listed.vouchers.into_iter().filter_map(|one| one.voucher).collect::<Vec<_>>(), paid.vouchers);
    assert!(!paid.vouchers[0].code.is_empty());
    let seats = sale::ListSeatsRequest { sale_id: sale_id.clone(), item_id: "seat".into(), ..Default::default() };
    assert_eq!(placed.send(seats).await.seats, ".s..");
    let total = placed.ledger().await.total.expect("a total");
    assert_eq!((total.captured_won, total.wallet_won), (5_000, 2_000));

    until_leader_is_watched(&placed, home, &commerce_rules::users::watch_id(&user_id)).await;
    placed.send(user::BlockUserRequest { user: login, ..Default::default() }).await;
    assert_eq!(reason(within(watch.message()).await).1, "UNAUTHENTICATED");
    assert_eq!(reason(within(sales.watch_order(as_user())).await.map(drop)).1, "UNAUTHENTICATED");
    let audited = placed.send(admin::ListAuditRequest::default()).await.entries;
    let blocked = audited.iter().find(|entry| entry.method == "BlockUser").expect("an entry");
    assert!(blocked.subject.contains(&user_id), "{blocked:?}");
    placed.stop().await;
}

/// Signs up a user outside partition 0. Returns the login, the session and the user's partition.
async fn sign_up_elsewhere(placed: &Placed) -> (String, user::Session, usize) {
    let mut number = 0;
    loop {
        let login = format!("user-{number}");
        let request = user::SignUpRequest { login: login.clone(), without_password: true, ..Default::default() };
        let session = placed.send(request).await.session.expect("a session");
        let slot = rpc::auth::session_token::hash_slot_of_user_id(&session.user_id).expect("a slot");
        match placed.node().partition_of_hash_slot(slot).number() {
            0 => number += 1,
            home => return (login, session, home as usize),
        }
    }
}

/// Puts an open sale with a line and four seats of 3,000 won.
async fn put_concert(placed: &Placed, id: &str) {
    let at = |days: i64| Some(prost_types::Timestamp { seconds: NOON_BEFORE as i64 / 1_000 + days * 86_400, nanos: 0 });
    let item = sale::Item {
        id: "seat".into(),
        name: "R석".into(),
        price_won: 3_000,
        seats: vec![sale::SeatBlock { section: "A".into(), rows: 1, seats_per_row: 4, first_row: 1 }],
        ..Default::default()
    };
    let (line, items) = (Some(sale::Line::default()), vec![item]);
    let concert = sale::Sale { id: id.into(), opens_at: at(-1), closes_at: at(7), line, items, ..Default::default() };
    placed.send(sale::PutSaleRequest { sale: Some(concert), ..Default::default() }).await;
}

async fn watch_gift(placed: &Placed, id: &str, first: GiftState) -> Streaming<gift::WatchGiftResponse> {
    let request = gift::WatchGiftRequest { gift_id: id.into(), ..Default::default() };
    let mut watch = within(placed.world.gifts().watch_gift(request)).await.expect("a stream").into_inner();
    until_shown(&mut watch, first).await;
    watch
}

async fn until_shown(watch: &mut Streaming<gift::WatchGiftResponse>, state: GiftState) {
    while within(watch.message()).await.expect("no error").and_then(|it| it.gift).expect("a gift").state() != state {}
}

/// Waits until the leader has a watcher of a record. Without one, a stream would see changes only when it polls.
async fn until_leader_is_watched(placed: &Placed, partition: usize, record: &str) {
    let waiting = placed.leader(partition).await.server.node().partitions()[partition]
        .business_record_watchers()
        .watch("default", record);
    until(async || (waiting.other_watcher_count() > 0).then_some(())).await;
}

async fn move_partition(placed: &Placed, partition: u32, to: u64) {
    until(async || placed.node().raft().move_partition(partition, &[to]).await.ok()).await;
}
