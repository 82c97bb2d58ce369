//! Sales from a caller's view, over HTTP and with the Rust client.

mod approval;
mod campaign;
mod clocks;
mod concert;
mod dead_letters;
mod line;
mod lists;
mod money;
mod over_http;
mod paid;
mod refunds;
mod selling;
mod waiting_room;

use client::retry::Policy;
use client::{Client, Error};
use futures::future::try_join_all;
use node::time::clock::Clock;
use proto::sale::v1;
use serde_json::{Value, json};
use server::dev::Cluster;

use crate::http::support::Http;
use crate::support::{One, PATIENCE, until};

pub const SALES: &str = "/v1/namespaces/default/sales";

/// Starts a node with a key for codes and without canaries.
pub async fn start(clock: Clock) -> One {
    let dir = tempfile::tempdir().expect("a directory");
    let key = dir.path().join("gift.key");
    node::security::gift_vault::GiftVault::from_key_file(&key, true).expect("a key");
    One::open(dir, clock, |config| {
        config.gift_key_file = Some(key);
        config.canary_interval = None;
    })
    .await
}

/// Connects a client to the node.
pub async fn client(one: &One) -> Client {
    Client::connect(one.server.addresses().client.to_string()).await.expect("connected")
}

/// Returns a sale that is open for a long time.
pub fn open(stock: u32) -> Value {
    let item = json!({ "id": "coupon", "name": "봄 쿠폰", "stock": stock });
    json!({ "opensAt": "2020-03-01T12:00 Asia/Seoul", "closesAt": "2099-03-08T12:00:00+09:00", "items": [item] })
}

/// Returns a user's order of one coupon from the sale `spring`.
pub fn order(id: &str, user: &str) -> v1::PlaceOrderRequest {
    let (sale_id, item_id) = ("spring".into(), "coupon".into());
    v1::PlaceOrderRequest { sale_id, id: id.into(), item_id, user_id: user.into(), ..Default::default() }
}

/// Returns the reason of a rejected call.
pub fn refused<T: std::fmt::Debug>(answer: Result<T, Error>) -> String {
    answer.expect_err("refused").reason().map_or_else(String::new, |reason| reason.as_str().to_owned())
}

/// The nodes of `bosingakd dev` without canaries, and for each node a client that calls only that node.
pub struct Three {
    pub cluster: Cluster,
    pub http: Http,
    clients: Vec<Client>,
    _dir: tempfile::TempDir,
}

impl Three {
    /// Starts the nodes, and creates `sale` with the id `spring`.
    pub async fn selling(sale: Value) -> Three {
        Three::with_replicas(1, sale).await
    }

    /// Like [`selling`](Self::selling). With 3 replicas, the other nodes answer from followers, which may lag.
    pub async fn with_replicas(replicas: u32, sale: Value) -> Three {
        let dir = tempfile::tempdir().expect("a directory");
        // These tests count responses exactly, so a busy machine must not cause an election or a retry.
        let settings = [
            "cluster.partitions=3",
            &format!("cluster.replicas={replicas}"),
            "canary.interval=0ms",
            "raft.election_min=4s",
            "raft.election_max=5s",
        ];
        let cluster = crate::support::cluster(dir.path(), 3, &settings).await;
        let addresses: Vec<String> = cluster.servers().iter().map(|one| one.addresses().client.to_string()).collect();
        let clients = addresses.iter().map(|address| Client::builder().endpoints([address]).routing(false).connect());
        let (clients, http) = (try_join_all(clients).await.expect("connected"), Http::at(&addresses[0]).await);
        let policy = Policy { total: PATIENCE, attempt: PATIENCE, ..Policy::default() };
        let clients = clients.iter().map(|client| client.with_policy(policy)).collect();
        // Retry until the leader knows the feature levels of the other nodes.
        let put = until(async || {
            Some(http.put(&format!("{SALES}/spring"), sale.clone()).await).filter(|put| put.status != 503)
        })
        .await;
        assert_eq!(put.status, 200, "{put:?}");
        Three { cluster, http, clients, _dir: dir }
    }

    /// Returns the client of the node with the index `number % 3`.
    pub fn at(&self, number: usize) -> &Client {
        &self.clients[number % 3]
    }
}
