//! Users, their sessions and their rights.

use std::path::Path;

use futures::future::join_all;
use serde_json::Value::{self, Null};
use serde_json::json;
use tonic::Code;
use unicode_normalization::UnicodeNormalization;

use super::scopes::{methods, probe};
use super::{Guarded, Paid, comparable, reservation, reserve};
use crate::support::{until, within};

const PASSWORD: &str = "종이 울리면 열어요";
const PUBLIC: &[(&str, &str)] = &[("api.public_namespaces", "shop"), ("gift.page_rate", "0")];

struct User {
    id: String,
    token: String,
}

fn login(login: &str, password: &str) -> Value {
    json!({ "login": login, "password": password })
}

fn user(session: Value) -> User {
    let [id, token] = ["userId", "token"].map(|field| session[field].as_str().expect("text").to_owned());
    User { id, token }
}

async fn sign_up(nodes: &Guarded, name: &str) -> User {
    user(nodes.ok("", "POST users", login(name, PASSWORD)).await)
}

/// Returns the HTTP status that each node gives for the user's token.
async fn statuses(nodes: &Guarded, user: &User) -> Vec<u16> {
    join_all((0..3).map(async |node| nodes.call(node, &user.token, "GET gifts", Null).await.status)).await
}

fn is_on_disk(path: &Path, text: &str) -> bool {
    match std::fs::read_dir(path) {
        Ok(entries) => entries.flatten().any(|entry| is_on_disk(&entry.path(), text)),
        Err(_) => String::from_utf8_lossy(&std::fs::read(path).unwrap_or_default()).contains(text),
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn sessions_begin_and_end_on_all_nodes_at_once() {
    // Followers check tokens too, and they may lag.
    let nodes = Guarded::start(3, &[PUBLIC, &[("cluster.replicas", "3")]].concat()).await;
    one_of_twenty_gets_the_login(&nodes).await;
    logging_out_is_immediate(&nodes).await;
    an_unknown_login_looks_like_a_wrong_password(&nodes).await;
    guessing_locks_nobody_out(&nodes).await;
    a_blocked_user_stays_out(&nodes).await;
    nodes.cluster.shutdown().await;
}

async fn one_of_twenty_gets_the_login(nodes: &Guarded) {
    // A slow machine cannot hash all passwords in time, and responds to some calls with 429.
    let sign_up = |number: usize| {
        until(async move || {
            let answer = nodes.call(number % 3, "", "POST users", login("kim@example.com", PASSWORD)).await;
            (answer.status != 429).then_some(answer)
        })
    };
    let mut answers = join_all((0..20).map(sign_up)).await;
    answers.sort_by_key(|answer| answer.status);
    let won = answers.remove(0);
    assert_eq!(won.status, 201, "{}", won.json);
    assert!(answers.iter().all(|answer| answer.reason() == (409, "ALREADY_EXISTS")), "{answers:?}");
    let kim = user(won.json);
    assert_eq!(statuses(nodes, &kim).await, [200; 3]);
    let as_typed = login(" Kim@Example.com", &PASSWORD.nfd().collect::<String>());
    assert_eq!(nodes.ok("", "POST sessions", as_typed).await["userId"], kim.id);
    assert_eq!(nodes.ok("app.s", "POST sessions/check", json!({ "token": kim.token })).await["userId"], kim.id);
    let data = nodes.dir.path().join("data");
    until(async || is_on_disk(&data, &kim.id).then_some(())).await;
    assert_eq!([PASSWORD, "kim@example.com", &kim.token].map(|text| is_on_disk(&data, text)), [false; 3]);
}

async fn logging_out_is_immediate(nodes: &Guarded) {
    let first = sign_up(nodes, "lee").await;
    for round in 0..200 {
        let lee = user(nodes.ok("app.s", "POST sessions", json!({ "login": "lee", "withoutPassword": true })).await);
        assert_eq!(nodes.call(round % 3, &lee.token, "POST sessions/log-out", json!({})).await.status, 200);
        assert_eq!(statuses(nodes, &lee).await, [401; 3], "round {round}");
    }
    nodes.ok(&first.token, "POST sales/spring/orders", json!({ "id": "order-1", "itemId": "coupon" })).await;
    let events = nodes.request(1, &first.token, "GET sales/spring/orders/order-1/watch").send().await.expect("open");
    nodes.ok(&first.token, "POST sessions/log-out", json!({})).await;
    let events = within(events.text()).await.expect("ended");
    assert!(events.contains("event: order") && events.contains("UNAUTHENTICATED"), "{events}");
}

async fn an_unknown_login_looks_like_a_wrong_password(nodes: &Guarded) {
    let try_as = async |name| {
        let before = nodes.counter("bosingak_password_hashes_total").await;
        let answer = nodes.call(0, "", "POST sessions", login(name, "wrong password")).await;
        assert_eq!(nodes.counter("bosingak_password_hashes_total").await, before + 1, "{name}");
        comparable(answer)
    };
    assert_eq!(try_as("lee").await, (401, try_as("nobody").await.1));
}

async fn guessing_locks_nobody_out(nodes: &Guarded) {
    let park = sign_up(nodes, "park").await;
    for number in 0..10 {
        assert_eq!(nodes.call(number % 3, "", "POST sessions", login("park", "wrong password")).await.status, 401);
    }
    let refused = nodes.call(0, "", "POST sessions", login("park", PASSWORD)).await;
    assert_eq!(refused.reason(), (429, "TOO_MANY_TRIES"));
    assert!((1..=10).contains(&refused.header("retry-after").parse::<u32>().expect("seconds")));
    assert_eq!(statuses(nodes, &park).await, [200; 3]);
    nodes.ok("app.s", &format!("POST users/{}/password", park.id), json!({ "password": "a new password" })).await;
    assert_eq!(statuses(nodes, &park).await, [401; 3]);
    nodes.ok(&park.token, "POST sessions", login("park", "a new password")).await;
}

async fn a_blocked_user_stays_out(nodes: &Guarded) {
    let choi = sign_up(nodes, "choi").await;
    for (undo, status) in [(false, 403), (true, 201)] {
        nodes.ok("app.s", "POST users/choi/block", json!({ "reason": "fraud", "undo": undo })).await;
        assert_eq!(statuses(nodes, &choi).await, [401; 3]);
        assert_eq!(nodes.call(0, "", "POST sessions", login("choi", PASSWORD)).await.status, status);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn users_reach_only_their_own_records() {
    let nodes = Guarded::start(3, PUBLIC).await;
    let (kim, lee) = (sign_up(&nodes, "kim@example.com").await, sign_up(&nodes, "lee").await);
    every_other_method_is_refused(&nodes, &kim).await;
    ids_are_verified(&nodes, &kim, &lee).await;
    only_active_users_read_dates_and_seats(&nodes, &kim, &lee).await;
    an_erased_login_is_a_new_user(&nodes, &kim).await;
    nodes.cluster.shutdown().await;
}

async fn only_active_users_read_dates_and_seats(nodes: &Guarded, kim: &User, lee: &User) {
    let mut sale = crate::sale::open(0);
    sale["line"] = json!({ "activeMax": 1, "restrictReads": true });
    sale["items"][0]["seats"] = json!([{ "seatsPerRow": 2 }]);
    nodes.ok("app.s", "PUT sales/bell", sale).await;
    let join = async |user: &User| {
        let joined = nodes.ok(&user.token, "POST sales/bell/line/join", json!({})).await;
        format!("?token={}", joined["token"].as_str().expect("a token"))
    };
    let (inside, outside) = (join(kim).await, join(lee).await);
    nodes.ok(&kim.token, "POST sales/bell/line/enter", json!({})).await;
    let cases = [
        (kim.token.as_str(), String::new(), true),
        (lee.token.as_str(), String::new(), false),
        ("", String::new(), false),
        ("", format!("?userId={}", kim.id), false),
        ("", inside, true),
        ("", outside, false),
        ("app.s", String::new(), true),
        ("app.s", format!("?userId={}", kim.id), true),
        ("app.s", "?userId=stranger".to_owned(), false),
    ];
    for (number, (bearer, query, may_read)) in cases.into_iter().enumerate() {
        let get =
            async |path: &str| nodes.call(number % 3, bearer, &format!("GET sales/bell{path}{query}"), Null).await;
        for answer in [get("/shows").await, get("/items/coupon/seats").await] {
            let expected = if may_read { (200, Null) } else { (403, json!("NOT_ADMITTED")) };
            assert_eq!((answer.status, answer.json["reason"].clone()), expected, "case {number}");
        }
        assert_eq!(get("").await.json["items"].as_array().map(Vec::len), Some(may_read.into()), "case {number}");
    }
    nodes
        .ok(&kim.token, "POST sales/bell/orders", json!({ "id": "order-1", "itemId": "coupon", "seats": ["1"] }))
        .await;
    assert_eq!(nodes.ok(&kim.token, "GET sales/bell", Null).await["items"][0]["sold"], 1, "a buyer reads the items");
}

async fn every_other_method_is_refused(nodes: &Guarded, kim: &User) {
    let taken = async |bearer: &str, namespace, refusal| {
        let mut taken = Vec::new();
        for method in methods().iter().filter(|method| (method.name(), bearer) != ("LogOut", kim.token.as_str())) {
            if ![refusal, Code::Unauthenticated].contains(&probe(nodes, bearer, method, namespace).await) {
                taken.push(method.name().to_owned());
            }
        }
        taken.sort();
        taken.join(" ")
    };
    assert_eq!(
        taken("", "shop", Code::Unauthenticated).await,
        "GetProduct GetSale ListProducts ListSales ListSeats ListShows LogIn SignUp"
    );
    assert_eq!(taken("", "mall", Code::Unauthenticated).await, "");
    assert_eq!(taken(&kim.token, "mall", Code::PermissionDenied).await, "Leaders");
    assert_eq!(
        taken(&kim.token, "shop", Code::PermissionDenied).await,
        "CancelGift CancelOrder EditGift EnterLine GetGift GetOrder GetPlace GetProduct GetSale GetWallet JoinLine Leaders LeaveLine \
         ListGifts ListMovements ListNotifications ListOrders ListProducts ListSales ListSeats ListShows ListVouchers \
         LogIn PayOrder PlaceOrder QuoteCancel Reserve SignUp WatchGift WatchOrder WatchPlace"
    );
}

async fn ids_are_verified(nodes: &Guarded, kim: &User, lee: &User) {
    assert_eq!(reserve(nodes, &kim.token, "gift-1", "", Paid::Captured).await["sender"]["id"], kim.id);
    let order = json!({ "id": "order-1", "itemId": "coupon" });
    assert_eq!(nodes.ok(&kim.token, "POST sales/spring/orders", order.clone()).await["order"]["userId"], kim.id);
    let mut paid_twice = reservation("gift-2", "");
    paid_twice["payment"]["orderId"] = "gift-1".into();
    let (id, kim, lee) = (&kim.id, kim.token.as_str(), lee.token.as_str());
    for (bearer, line, body, status) in [
        ("", "GET products", Null, 200),
        ("", "GET /v1/namespaces/mall/products", Null, 401),
        ("", "POST sessions", json!({ "login": "lee", "withoutPassword": true }), 403),
        ("", "POST users", login("kakao:4711", PASSWORD), 403),
        ("", "POST users", login("short", "1234567"), 400),
        ("app.s", "POST sessions", login("lee", ""), 400),
        ("app.s", "POST /v1/namespaces/mall/sessions/check", json!({ "token": kim }), 401),
        (lee, "POST gifts", reservation("gift-2", id), 403),
        (lee, "POST gifts", reservation("gift-1", ""), 409),
        (lee, "GET gifts?senderId=KIM", Null, 403),
        (lee, "GET gifts/gift-1", Null, 404),
        (lee, "GET gifts/gift-1/watch", Null, 404),
        (lee, "GET gifts/gift-1/notifications", Null, 404),
        (lee, "PATCH gifts/gift-1", json!({ "message": "mine" }), 404),
        (lee, "POST gifts/gift-1/cancel", json!({}), 404),
        (lee, "POST sales/spring/orders", order, 409),
        (lee, "POST sales/spring/orders", json!({ "id": "order-2", "itemId": "coupon", "userId": id }), 403),
        (lee, "POST sales/spring/orders", json!({ "id": "order-2", "itemId": "coupon", "givenBy": "me" }), 403),
        (lee, "GET orders?userId=KIM", Null, 403),
        (lee, "GET orders?attention=true", Null, 400),
        (lee, "GET sales/spring/orders/order-1", Null, 404),
        (lee, "GET sales/spring/orders/order-1/watch", Null, 404),
        (lee, "POST sales/spring/orders/order-1/pay", json!({ "provider": "wallet", "amountWon": 1 }), 404),
        (lee, "POST sales/spring/orders/order-1/cancel", json!({}), 404),
        (lee, "POST sales/spring/line/join", json!({ "priority": true }), 403),
        (lee, "POST sales/spring/line/join", json!({ "userId": id }), 403),
        (lee, "POST sales/spring/line/leave", json!({ "userId": id }), 403),
        (lee, "GET sales/spring/line?userId=KIM", Null, 403),
        (lee, "GET sales/spring/line/watch?userId=KIM", Null, 403),
        (lee, "GET wallets/KIM", Null, 403),
        (kim, "GET wallets/KIM", Null, 200),
        (kim, "GET gifts/gift-1", Null, 200),
        (kim, "GET /v1/namespaces/mall/gifts/gift-1/watch", Null, 403),
        (kim, "POST gifts", paid_twice, 403),
        (kim, "POST sales/spring/orders/order-1/cancel", json!({ "inFull": true }), 403),
        (kim, "POST sales/spring/orders/order-1/cancel", json!({}), 200),
    ] {
        for node in 0..3 {
            let answer = nodes.call(node, bearer, &line.replace("KIM", id), body.clone()).await;
            assert_eq!(answer.status, status, "{line} {body}: {}", answer.json);
        }
    }
    assert_eq!(nodes.ok(lee, "GET orders?saleId=spring", Null).await["orders"], json!([]));
}

async fn an_erased_login_is_a_new_user(nodes: &Guarded, kim: &User) {
    // Create one ended gift in each partition.
    let partition = |id: &String| node::replica::routing::partition_of("shop", id, 3);
    let ended = [0, 1, 2].map(|wanted| {
        (0..100).map(|number| format!("ended-{number}")).find(|id| partition(id) == wanted).expect("one")
    });
    for id in &ended {
        reserve(nodes, &kim.token, id, "", Paid::Declined).await;
    }
    let is_personal = async |id: &str| {
        let gift = nodes.ok("app.s", &format!("GET gifts/{id}"), Null).await.to_string();
        ["김보신", "이종각", "+8210"].iter().any(|text| gift.contains(text))
    };
    reserve(nodes, "app.s", "received", "park", Paid::Captured).await;
    nodes.ok("app.s", "PATCH gifts/received", json!({ "recipient": { "id": kim.id } })).await;
    let cancelled = nodes.ok("app.s", "POST gifts/received/cancel", json!({})).await;
    assert!(cancelled["gift"]["events"].to_string().contains("taken back by the sender"), "{cancelled}");
    nodes.ok("app.s", "POST users/kim@example.com/erase", json!({})).await;
    assert_eq!(statuses(nodes, kim).await, [401; 3]);
    let again = sign_up(nodes, "kim@example.com").await;
    assert_ne!(again.id, kim.id);
    assert_eq!(nodes.ok(&again.token, "GET gifts", Null).await["gifts"], json!([]));
    for id in &ended {
        until(async || (!is_personal(id).await).then_some(())).await;
    }
    let received = async || nodes.ok("app.s", "GET gifts/received", Null).await.to_string();
    assert!(
        until(async || Some(received().await).filter(|gift| !gift.contains("이종각"))).await.contains("+821011112222")
    );
    assert!(is_personal("gift-1").await, "it is still to be delivered");
    assert_eq!(super::audit::entries(nodes).await[0]["subject"], format!("namespace=shop user={}", kim.id));
}

#[tokio::test(flavor = "multi_thread")]
async fn an_address_has_a_share_of_public_calls() {
    let node = Guarded::start(1, &[("api.public_namespaces", "shop"), ("gift.page_rate", "1")]).await;
    let refused =
        until(async || Some(node.call(0, "", "GET products", Null).await).filter(|answer| answer.status != 200)).await;
    assert_eq!((refused.reason(), refused.header("retry-after")), ((429, "OVERLOADED"), "1"));
    node.ok("app.s", "GET products", Null).await;
    node.cluster.shutdown().await;
}
