//! Sales with real processes: leaders are killed at every step of a purchase, and a show is cancelled.

use std::sync::Mutex;
use std::time::Duration;

use checkers::sales::Seen;
use client::Client;
use client::retry::Policy;
use e2e::cli::bosingak;
use fakes::switches::{Mode, Switch};
use futures::StreamExt;
use futures::future::join_all;
use harness::wait;
use proto::calls::Request;
use proto::sale::v1::*;
use proto::wallet::v1::ChargeWalletRequest;
use rig::{Options, Time, World};

const SALE: &str = "bell";
const PATIENCE: Duration = Duration::from_secs(90);
const BUYERS: usize = 20;

fn patient(client: &Client) -> Client {
    client.with_policy(Policy { total: PATIENCE, ..client.policy() })
}

async fn run(world: &World, command: &str) -> String {
    let printed = bosingak(world, &command.split_whitespace().collect::<Vec<_>>()).await;
    assert_eq!(printed.code, 0, "{command}: {}", printed.error);
    printed.out
}

/// Sends the requests, and kills the leader of `record`'s partition after the first response. The other requests may be
/// at any stage then, and the client retries them.
async fn through_a_kill<R: Request>(
    world: &mut World,
    record: &str,
    requests: impl IntoIterator<Item = R>,
) -> Vec<R::Response> {
    let client = patient(world.client());
    let leaders = world.cluster().unwrap().leaders().await.unwrap();
    let leader = leaders[&harness::route::partition("default", record, leaders.len() as u32)];
    let mut calls = futures::stream::iter(requests)
        .map(async |request| client.send(request).await.unwrap())
        .buffered(10)
        .boxed_local();
    let mut answers = vec![calls.next().await.unwrap()];
    world.kill_node(leader).unwrap();
    answers.extend(calls.collect::<Vec<_>>().await);
    world.restart_nodes().await.unwrap();
    answers
}

/// Polls the nodes in turn until dropped, each time with the position that was seen last.
async fn poll(nodes: &[Client], token: &str, seen: &Mutex<Seen>) {
    let mut request = GetPlaceRequest { sale_id: SALE.into(), token: token.into(), ..Default::default() };
    let mut turns = tokio::time::interval(Duration::from_millis(500));
    for node in nodes.iter().cycle() {
        turns.tick().await;
        if let Ok(GetPlaceResponse { place: Some(place) }) = node.send(request.clone()).await {
            seen.lock().unwrap().position(token, place.position);
            request.seen = Some(place.position);
        }
    }
}

/// Fails if a leader change loses or duplicates a queue entry, an order, a payment, a voucher use or a refund, or moves
/// a user back in the line.
#[tokio::test(flavor = "multi_thread")]
async fn a_concert_is_sold_and_cancelled_while_leaders_die() {
    let settings = vec![("wallet.enabled".to_owned(), "true".to_owned())];
    let mut world =
        World::start(Options { time: Time::Real, executors: 1, settings, ..Options::default() }).await.unwrap();
    let times = "--opens 2090-01-01T00:00:00Z --closes 2091-01-01T00:00:00Z";
    run(
        &world,
        &format!(
            "sale put {SALE} --item show --seats A:{BUYERS}x5 --price 10,000 --user-limit 5 --line {BUYERS} {times}"
        ),
    )
    .await;
    let join = |user| JoinLineRequest { sale_id: SALE.into(), user_id: format!("fan-{user}"), ..Default::default() };
    let joined = through_a_kill(&mut world, SALE, (0..BUYERS + 200).map(join)).await;
    let mut line: Vec<(Place, String)> = joined.into_iter().map(|one| (one.place.unwrap(), one.token)).collect();
    line.sort_by_key(|(place, _)| place.number);
    assert!(line.iter().zip(1..).all(|((place, _), number)| place.number == number));
    let users: Vec<String> = line.drain(..BUYERS).map(|(place, _)| place.user_id).collect();

    let node = |address: &std::net::SocketAddr| {
        Client::builder().endpoints([address.to_string()]).routing(false).timeout(Duration::from_secs(1))
    };
    let nodes: Vec<Client> = world.addresses().iter().map(|address| node(address).connect_lazy().unwrap()).collect();
    let seen = Mutex::new(Seen::default());
    let orders = tokio::select! {
        orders = buy(&mut world, &users, &seen) => orders,
        _ = join_all(line.iter().step_by(5).map(|(_, token)| poll(&nodes, token, &seen))) => unreachable!("polls do not end"),
    };
    let seen = seen.into_inner().unwrap();
    assert!(seen.positions.values().any(|positions| positions.len() > 1), "the line has moved");

    let using = |order: &Order| UseVoucherRequest { code: order.vouchers[4].code.clone(), ..Default::default() };
    through_a_kill(&mut world, SALE, orders.iter().map(using)).await;
    let cancel = |order: &Order, units| CancelOrderRequest {
        sale_id: SALE.into(),
        order_id: order.id.clone(),
        units,
        in_full: units == 0,
        ..Default::default()
    };
    // Kill the leader of the sale, then the leader of a wallet that receives a refund.
    for record in [SALE, &users[1]] {
        through_a_kill(&mut world, record, orders.iter().map(|order| cancel(order, 1))).await;
    }
    assert!(world.sound_sale(SALE, &seen).await.unwrap().orders.iter().all(|order| order.refund_won == 20_000));

    // Create the state that `refund-all` leaves if it is killed after seven orders.
    for (order, node) in orders[..7].iter().zip(nodes.iter().cycle()) {
        patient(world.client()).send(cancel(order, 0)).await.unwrap();
        // Every node must list the refund immediately, or `refund-all` would count the order again.
        let request = ListOrdersRequest { sale_id: SALE.into(), ..Default::default() };
        let listed = patient(node).send(request).await.unwrap().orders;
        assert!(listed.iter().any(|one| one.id == order.id && one.refund_won == 50_000), "{listed:?}");
    }
    for left in [13, 0] {
        let printed = run(&world, &format!("sale refund-all {SALE} --item show --yes")).await;
        assert!(printed.contains(&format!(" {left} orders")), "{printed}");
    }
    assert!(world.sound_sale(SALE, &seen).await.unwrap().orders.iter().all(|order| order.refund_won == 50_000));
    let late =
        bosingak(&world, &["order", "place", SALE, "order-late", "--item", "show", "--seat", "A-1-1", "--user", "kim"])
            .await;
    assert!(late.error.contains("off sale"), "{}", late.error);
    assert_eq!(
        run(&world, &format!("order export {SALE} --reason settlement")).await.matches(",50000,50000,").count(),
        BUYERS
    );
    one_payment_pays_for_one_thing(&world).await;
    world.end().await.unwrap();
}

/// Lets each user enter, order a row of seats and pay. Every second user pays from a wallet.
async fn buy(world: &mut World, users: &[String], seen: &Mutex<Seen>) -> Vec<Order> {
    let charge = |user: &String| ChargeWalletRequest {
        user_id: user.clone(),
        charge_id: "a".into(),
        amount_won: 120_000,
        ..Default::default()
    };
    through_a_kill(world, &users[1], users.iter().map(charge)).await;
    run(world, &format!("sale open {SALE}")).await;
    let enter = |user: &String| EnterLineRequest { sale_id: SALE.into(), user_id: user.clone(), ..Default::default() };
    through_a_kill(world, SALE, users.iter().map(enter)).await;
    let place = |(row, user): (u32, &String)| {
        let (id, seats) = (format!("order-{row}"), (1..=5).map(|seat| format!("A-{row}-{seat}")).collect());
        PlaceOrderRequest {
            sale_id: SALE.into(),
            id,
            item_id: "show".into(),
            user_id: user.clone(),
            seats,
            ..Default::default()
        }
    };
    let placed = through_a_kill(world, SALE, (1..).zip(users).map(place)).await;
    let mut payments: Vec<_> = placed.into_iter().map(|one| world.card(&one.order.unwrap(), false).unwrap()).collect();
    for payment in payments.iter_mut().skip(1).step_by(2) {
        (payment.provider, payment.payment_key) = ("wallet".into(), String::new());
        seen.lock().unwrap().from_wallet.insert(payment.order_id.clone());
    }
    // A wallet payment responds first, so the leader dies while the provider has captured money but not yet responded.
    payments.reverse();
    world.fakes().switches().set(Switch::new("toss", Mode::Slow { ms: 300 }).call("confirm")).await.unwrap();
    through_a_kill(world, SALE, payments.clone()).await;
    let orders = join_all(payments.iter().map(|payment| decided(world, payment))).await;
    assert!(orders.iter().all(|order| order.state() == OrderState::Completed), "{orders:?}");
    orders.iter().for_each(|order| seen.lock().unwrap().order(order));
    orders
}

async fn decided(world: &World, payment: &PayOrderRequest) -> Order {
    let ask = || async {
        let order = world.client().send(payment.clone()).await.map_err(|error| error.to_string())?.order;
        order.filter(|order| order.state() != OrderState::Pending).ok_or("pending".to_owned())
    };
    wait::until("the result of a payment", PATIENCE, ask).await.unwrap()
}

/// Checks that a gift's payment key cannot pay for an order with the same id and amount, and that a gift cannot use the
/// payment id of an order.
async fn one_payment_pays_for_one_thing(world: &World) {
    world.put_on_sale("coffee", "별다방", "아메리카노", 4_500).await.unwrap();
    let payment_key = world.pay("gift-1", 4_500).unwrap().payment_key;
    let at = jiff::Timestamp::now() + jiff::SignedDuration::from_hours(48);
    let people = "--sender kim --sender-phone 010-1000-0000 --to-name lee --to-phone 010-2000-0000";
    let reserve =
        |id: &str| format!("gift reserve {id} --product coffee {people} --at {at:.0} --payment-key {payment_key}");
    run(world, &reserve("gift-1")).await;
    world.until_state("gift-1", proto::gift::v1::GiftState::Reserved).await.unwrap();
    run(
        world,
        "sale put cups --item cup --stock 1 --price 4500 --opens 2020-01-01T00:00:00Z --closes 2091-01-01T00:00:00Z",
    )
    .await;
    run(world, "order place cups gift-1 --item cup --user kim").await;
    let (sale_id, order_id, refunded) = ("cups".into(), "gift-1".into(), world.fakes().toss().ledger(0).refunded_won);
    let order = decided(
        world,
        &PayOrderRequest {
            sale_id,
            order_id,
            payment_key: payment_key.clone(),
            amount_won: 4_500,
            ..Default::default()
        },
    )
    .await;
    assert_eq!((order.state(), world.fakes().toss().ledger(0).refunded_won), (OrderState::Failed, refunded));
    assert_eq!(bosingak(world, &reserve(&order.payment_order_id).split(' ').collect::<Vec<_>>()).await.code, 2);
}
