//! A cluster on a virtual clock, with a console and a key for each role.

use node::config::Config;
use reqwest::Method;
use serde_json::{Value, json};
use sha2::{Digest, Sha256};

use super::person::Person;
use crate::http::support::with_json;
use crate::support::{http_client, within};
use crate::world::{NOON_BEFORE, World};

/// The id, role and further fields of each key. Every key has the secret `s`.
const KEYS: [(&str, &str, &str); 9] = [
    ("operator", "operator", ""),
    ("reader", "reader", ""),
    ("inspector", "inspector", ""),
    ("helpdesk", "inspector", "deny = ['full-data']"),
    ("mixed", "operator", "namespaces = ['mall', 'default']"),
    ("marketer", "marketer", "topics = ['campaign.*']"),
    ("support", "support", ""),
    ("tenant", "operator", "namespaces = ['mall']"),
    ("team", "operator", "namespaces = ['mall', 'outlet', 'staging']"),
];

pub struct Shop {
    pub world: World,
    client: reqwest::Client,
}

impl Shop {
    /// Starts at noon on 2027-02-13 in Seoul, without executors. API calls need no key.
    pub async fn start() -> Shop {
        Shop::start_with(|_| {}).await
    }

    pub async fn start_with(change: impl FnOnce(&mut Config)) -> Shop {
        let dir = tempfile::tempdir().expect("a directory");
        let hash: String = Sha256::digest("s").iter().map(|byte| format!("{byte:02x}")).collect();
        let rows =
            KEYS.map(|(id, role, more)| format!("[[keys]]\nid = '{id}'\nsha256 = '{hash}'\nrole = '{role}'\n{more}"));
        let keys = dir.path().join("keys.toml");
        std::fs::write(&keys, format!("node_secrets = ['{}']\n{}\n", "n".repeat(32), rows.join("\n")))
            .expect("written");
        let configure = |config: &mut Config| {
            (config.console_enabled, config.api_keys_file, config.allows_anonymous_access) = (true, Some(keys), true);
            // Most tests advance the clock by hours while a person stays signed in.
            config.console_idle_timeout = None;
            change(config);
        };
        Shop { world: World::open(dir, NOON_BEFORE, configure).await, client: http_client() }
    }

    pub fn address(&self) -> String {
        self.world.one.server.addresses().client.to_string()
    }

    /// Signs in with one of [`KEYS`], in English. Opening a page with `lang=ko` changes to Korean.
    pub async fn person(&self, key: &str) -> Person {
        let person = Person::at(&self.address());
        let form = person.open("sign-in?lang=en").await.post_form("sign-in").with("id", key).with("secret", "s");
        let page = person.submit(&form).await;
        assert!(!page.url.starts_with("sign-in"), "{}", page.text);
        person
    }

    /// Makes an API call that must succeed. `line` is a method and a path, which is relative to the namespace `default`
    /// unless it begins with a slash. A null `body` is not sent.
    pub async fn api(&self, line: &str, body: Value) -> Value {
        let (method, path) = line.split_once(' ').expect("a method and a path");
        let prefix = if path.starts_with('/') { "" } else { "/v1/namespaces/default/" };
        let url = format!("http://{}{prefix}{path}", self.address());
        let request = self.client.request(method.parse::<Method>().expect("a method"), url);
        let request = if body.is_null() { request } else { with_json(request, body) };
        let response = within(request.send()).await.expect("a response");
        let (status, text) = (response.status(), within(response.text()).await.expect("a body"));
        assert!(status.is_success(), "{line}: {status} {text}");
        serde_json::from_str(&text).expect("JSON")
    }

    /// Returns the entries of the audit log that have this method, oldest first.
    pub async fn audit_entries(&self, method: &str) -> Vec<Value> {
        let page = self.api("GET /v1/audit?pageSize=1000", Value::Null).await;
        page["entries"].as_array().expect("a list").iter().filter(|entry| entry["method"] == method).cloned().collect()
    }

    /// Schedules up to 1,000 triggers with these fields, and the ids `PREFIX-0`, `PREFIX-1` and so on.
    pub async fn schedule(&self, prefix: &str, count: usize, fields: Value) {
        let mut items = vec![fields; count];
        items.iter_mut().enumerate().for_each(|(number, item)| item["id"] = format!("{prefix}-{number}").into());
        let answer = self.api("POST batch/schedule", json!({ "items": items })).await;
        assert!(answer["results"].as_array().expect("a list").iter().all(|it| it["problem"].is_null()), "{answer}");
    }

    /// Advances the clock while the topic is paused. When a job of the topic becomes due, the clock would otherwise
    /// wait five seconds for the next poll of [`work`](Self::work).
    pub async fn advance_between_polls(&self, topic: &str, seconds: i64) {
        self.api(&format!("POST topics/{topic}/pause"), json!({})).await;
        self.world.advance(seconds).await;
        self.api(&format!("POST topics/{topic}/resume"), json!({})).await;
    }

    /// Polls until it has had `count` jobs of a topic, and reports this outcome for each, such as `{"success": {}}` or
    /// `{"fail": {"error": "…"}}`.
    pub async fn work(&self, topic: &str, count: usize, outcome: Value) {
        let mut left = count;
        within(async {
            while left > 0 {
                let poll = json!({ "executor": "test", "topics": [topic], "max": left.min(1_000), "wait": "0.2s" });
                let answer = self.api("POST work/poll", poll).await;
                let report = |job: &Value| {
                    let mut report = outcome.clone();
                    for field in ["id", "generation", "attempt", "token", "partition"] {
                        report[field] = job[field].clone();
                    }
                    report
                };
                let outcomes: Vec<Value> = answer["deliveries"].as_array().into_iter().flatten().map(report).collect();
                left -= outcomes.len();
                if !outcomes.is_empty() {
                    self.api("POST work/complete", json!({ "executor": "test", "outcomes": outcomes })).await;
                }
            }
        })
        .await;
    }
}
