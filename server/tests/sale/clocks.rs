//! A follower whose clock is ahead reports the same states as the leader.

use futures::future::try_join_all;
use node::config::{Config, OptionValues, ValueOrigin};
use node::time::clock::Clock;
use scheduler::time::Delay;
use serde_json::{Value, json};
use server::start::Server;

use super::SALES;
use crate::http::support::Http;
use crate::support::{bind_members, until, within};

const DAY: Delay = Delay::from_secs(86_400);
const BEHIND: Delay = Delay::from_secs(10 * 86_400);

/// Starts three nodes with one partition. Each has a clock of its own, which can be moved forward.
async fn start(dir: &tempfile::TempDir) -> Vec<Server> {
    let key = dir.path().join("gift.key");
    node::security::gift_vault::GiftVault::from_key_file(&key, true).expect("a key");
    let mut configs = Vec::new();
    for node in 1..=3 {
        let mut values = OptionValues::defaults();
        for (option, value) in [
            ("node.id", node.to_string().as_str()),
            ("node.data", &dir.path().join(node.to_string()).display().to_string()),
            ("gift.key_file", &key.display().to_string()),
            ("listen.client", "127.0.0.1:0"),
            ("listen.peers", "127.0.0.1:0"),
            ("listen.admin", "127.0.0.1:0"),
            ("cluster.partitions", "1"),
            ("storage.free_space_min", "0B"),
            // A busy machine must not cause an election.
            ("raft.election_min", "4s"),
            ("raft.election_max", "5s"),
        ] {
            values.set(option, value.to_owned(), ValueOrigin::Flag);
        }
        configs.push(Config::from_options(&values).expect("valid"));
    }
    let nodes = bind_members(configs).await.into_iter();
    let starting = nodes.map(|(config, listeners)| Server::start(config, listeners, Clock::lagging_by(BEHIND)));
    let servers = within(try_join_all(starting)).await.expect("started");
    for server in &servers {
        within(server.node().wait_until_ready()).await;
    }
    servers
}

#[tokio::test(flavor = "multi_thread")]
async fn a_fast_clock_ends_nothing() {
    let dir = tempfile::tempdir().expect("a directory");
    let servers = start(&dir).await;
    let leader = until(async || servers.iter().position(|server| server.node().partitions()[0].is_leader())).await;
    let follower = &servers[(leader + 1) % 3];
    let (clock, http) = (follower.node().clock(), Http::at(&follower.addresses().client.to_string()).await);
    let ends =
        jiff::Timestamp::from_millisecond(clock.wall_time().after(DAY).as_millis().cast_signed()).expect("a time");
    let sale =
        |item: Value| json!({ "opensAt": "2020-01-01T00:00:00Z", "closesAt": ends.to_string(), "items": [item] });
    let mut show = sale(json!({ "id": "a", "priceWon": 1_000, "seats": [{ "seatsPerRow": 1 }] }));
    show["line"] = json!({});
    for (id, sale) in [("show", show), ("free", sale(json!({ "id": "a", "stock": 1, "validDays": 1 })))] {
        until(async || (http.put(&format!("{SALES}/{id}"), sale.clone()).await.status == 200).then_some(())).await;
    }
    let post = async |path: &str, body: Value| {
        let answer = http.post(&format!("{SALES}/{path}"), body).await;
        assert!(answer.status < 300, "{path}: {answer:?}");
        answer.json
    };
    let token = post("show/line/join", json!({ "userId": "kim" })).await["token"].take();
    post("show/line/enter", json!({ "userId": "kim" })).await;
    post("show/orders", json!({ "id": "order-1", "itemId": "a", "userId": "kim", "seats": ["1"] })).await;
    post("free/orders", json!({ "id": "order-2", "itemId": "a", "userId": "lee" })).await;

    assert!(clock.try_reduce_lag(BEHIND));
    let place = format!("sales/show/line?token={}", token.as_str().expect("a token"));
    for (path, pointer, expected) in [
        // A list first lets the replica catch up.
        ("orders?userId=kim", "/orders/0/state", json!("ORDER_STATE_PENDING")),
        ("orders?userId=lee", "/orders/0/vouchers/0/state", json!("VOUCHER_STATE_ISSUED")),
        ("vouchers?userId=lee", "/vouchers/0/orderId", json!("order-2")),
        ("sales", "/sales/0/state", json!("SALE_STATE_OPEN")),
        ("sales/show/items/a/seats", "/seats", json!("h")),
        (place.as_str(), "/state", json!("PLACE_STATE_ACTIVE")),
        (place.as_str(), "/saleClosed", json!(false)),
    ] {
        let answer = http.get(&format!("/v1/namespaces/default/{path}")).await;
        assert_eq!(answer.json.pointer(pointer), Some(&expected), "{path}: {}", answer.json);
    }
    within(futures::future::join_all(servers.into_iter().map(Server::stop_without_handover))).await;
}
