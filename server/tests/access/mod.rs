//! Access control: API keys and their scopes, the audit log, users, and limits on callers.

mod audit;
mod batches;
mod erasure;
mod gift_support;
mod gzip;
mod inspector;
mod key_changes;
mod limits;
mod links;
mod overviews;
mod rates;
mod reissue;
mod restarts;
mod scopes;
mod shops;
mod topic_limits;
mod topics;
mod users;
mod work;

use std::path::PathBuf;

use proto::payment::v1::PaymentOutcome;
use proto::payment::v1::payment_outcome::Kind as Paid;
use proto::v1::Success;
use proto::v1::delivery_outcome::Outcome;
use reqwest::Method;
use serde_json::{Value, json};
use server::dev::Cluster;
use sha2::{Digest, Sha256};
use tonic::Request;
use tonic::transport::Channel;

use crate::http::support::{Answer, with_json};
use crate::support::{channel, http_client, outcome, until, within};

/// The id, role and additional fields of each key. Every key has the secret `s`.
const KEYS: &[(&str, &str, &str)] = &[
    ("root", "operator", ""),
    ("app", "service", ""),
    ("monitor", "reader", ""),
    ("developer", "inspector", "namespaces = ['shop']"),
    ("auditor", "inspector", ""),
    ("helpdesk", "inspector", "deny = ['full-data']"),
    ("worker", "executor", ""),
    ("mailer", "executor", "deny = ['reserved-topics']"),
    ("both", "application", "namespaces = ['shop']"),
    ("tenant", "operator", "namespaces = ['shop']"),
    ("payer", "executor", "namespaces = ['shop']\ntopics = ['payment.*']"),
    ("campaigns", "marketer", "topics = ['campaign.*']"),
    ("desk", "support", ""),
    ("agent", "support", "deny = ['full-data', 'refunds-beyond-terms']"),
    ("till-a1", "shop", "shop = 'A'"),
    ("till-a2", "shop", "shop = 'A'"),
    ("till-b", "shop", "shop = 'B'"),
    ("till-any", "shop", ""),
];

const SHOP: &str = "/v1/namespaces/shop";

/// A cluster that uses [`KEYS`], with the product `coffee` and the sale `spring` in the namespace `shop`.
struct Guarded {
    cluster: Cluster,
    http: reqwest::Client,
    dir: tempfile::TempDir,
}

impl Guarded {
    async fn start(nodes: u32, settings: &[(&str, &str)]) -> Guarded {
        let dir = tempfile::tempdir().expect("a directory");
        let keys = write_keys(&dir, &[]).display().to_string();
        let common = [
            ("cluster.partitions", "3"),
            ("api.keys_file", &keys),
            // These tests do not retry calls, so a busy machine must not cause an election.
            ("raft.election_min", "4s"),
            ("raft.election_max", "5s"),
        ];
        let flags: Vec<_> = common.iter().chain(settings).map(|(key, value)| format!("{key}={value}")).collect();
        let flags: Vec<_> = flags.iter().map(String::as_str).collect();
        let cluster = crate::support::cluster(&dir.path().join("data"), nodes, &flags).await;
        let guarded = Guarded { cluster, http: http_client(), dir };
        let partitions = || guarded.cluster.servers().iter().flat_map(|server| server.node().partitions());
        until(async || (partitions().filter(|partition| partition.proposer().is_leading()).count() == 3).then_some(()))
            .await;
        guarded.ok("app.s", "PUT sales/spring", crate::sale::open(1_000)).await;
        let coffee = json!({ "name": "커피", "brand": "별다방", "priceWon": 4_500, "onSale": true });
        guarded.ok("app.s", "PUT products/coffee", coffee).await;
        // Each node audits its keys and its node secret in the background, and some tests count writes.
        key_changes::wait_for_entries(&guarded, nodes as usize * (KEYS.len() + 1)).await;
        guarded
    }

    fn address(&self, node: usize) -> String {
        self.cluster.servers()[node].addresses().client.to_string()
    }

    fn channel(&self, node: usize) -> Channel {
        channel(&self.address(node))
    }

    /// Builds a request. `line` is a method and a path. A path without a leading slash is relative to the namespace
    /// `shop`. An empty `bearer` sends no credentials.
    fn request(&self, node: usize, bearer: &str, line: &str) -> reqwest::RequestBuilder {
        let (verb, path) = line.split_once(' ').expect("a verb and a path");
        let path = if path.starts_with('/') { path.to_owned() } else { format!("{SHOP}/{path}") };
        let request =
            self.http.request(verb.parse::<Method>().expect("a verb"), format!("http://{}{path}", self.address(node)));
        if bearer.is_empty() { request } else { request.bearer_auth(bearer) }
    }

    /// Sends a request. A response body that is not JSON is returned as a JSON string.
    async fn call(&self, node: usize, bearer: &str, line: &str, body: Value) -> Answer {
        let request = self.request(node, bearer, line);
        let response =
            within(if body.is_null() { request } else { with_json(request, body) }.send()).await.expect("answered");
        let (status, headers) = (response.status().as_u16(), response.headers().clone());
        let text = within(response.text()).await.expect("whole");
        Answer { status, headers, json: serde_json::from_str(&text).unwrap_or(Value::String(text)) }
    }

    async fn ok(&self, bearer: &str, line: &str, body: Value) -> Value {
        let answer = self.call(0, bearer, line, body).await;
        assert!(answer.status < 300, "{line}: {}", answer.json);
        answer.json
    }

    async fn counter(&self, name: &str) -> u64 {
        let page = self.ok("monitor.s", "GET /metrics", Value::Null).await;
        let line = page.as_str().expect("text").lines().find(|line| line.starts_with(name)).expect(name);
        line.rsplit(' ').next().and_then(|count| count.parse().ok()).expect("a count")
    }
}

pub fn write_keys(dir: &tempfile::TempDir, without: &[&str]) -> PathBuf {
    let hash: String = Sha256::digest("s").iter().map(|byte| format!("{byte:02x}")).collect();
    let mut text = format!("node_secrets = ['{}']\n", "n".repeat(32));
    for (id, role, more) in KEYS.iter().filter(|(id, ..)| !without.contains(id)) {
        text += &format!("[[keys]]\nid = '{id}'\nsha256 = '{hash}'\nrole = '{role}'\n{more}\n");
    }
    let path = dir.path().join("keys.toml");
    std::fs::write(&path, text).expect("written");
    path
}

/// Builds a gRPC request with an API key or a session token.
pub fn by<T>(bearer: &str, message: T) -> Request<T> {
    let mut request = Request::new(message);
    if !bearer.is_empty() {
        request.metadata_mut().insert("authorization", format!("Bearer {bearer}").parse().expect("ASCII"));
    }
    request
}

/// Reserves a gift from 김보신, and acts as the executor that reports the payment result `paid`. Returns the gift.
async fn reserve(nodes: &Guarded, bearer: &str, id: &str, sender: &str, paid: Paid) -> Value {
    let pay = async {
        let delivery = scopes::take(nodes, "payer.s", "shop", "payment.confirm").await;
        let came = PaymentOutcome { payment: id.into(), kind: paid.into(), captured_won: 4_500, ..Default::default() };
        let result = Some(crate::world::any("bosingak.payment.v1.PaymentOutcome", &came));
        scopes::complete(
            nodes,
            0,
            "payer.s",
            outcome(&delivery, Outcome::Success(Success { result, ..Default::default() })),
        )
        .await;
    };
    tokio::join!(nodes.ok(bearer, "POST gifts", reservation(id, sender)), pay).0["gift"].take()
}

fn reservation(id: &str, sender: &str) -> Value {
    json!({
        "id": id,
        "productId": "coffee",
        "sender": { "id": sender, "name": "김보신", "phone": "010-1111-2222" },
        "recipient": { "name": "이종각", "phone": "010-3333-4444" },
        "message": "김보신 드림",
        "send": { "date": (jiff::Zoned::now().date() + jiff::Span::new().days(30)).to_string() },
        "payment": { "paymentKey": format!("key-of-{id}"), "amountWon": 4_500 },
    })
}

/// Returns an error response without the fields that differ between requests.
fn comparable(mut answer: Answer) -> (u16, Value) {
    (answer.json["requestId"], answer.json["instance"]) = (Value::Null, Value::Null);
    (answer.status, answer.json)
}
