//! Reads the state of a cluster over HTTP as a flat list of values, and compares two such lists.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::net::SocketAddr;

use futures::future::try_join_all;
use serde_json::Value;

/// The fields that identify an element of a list.
const KEYS: [&str; 4] = ["id", "name", "node", "partition"];
const ABSENT: &str = "absent";

/// The calls that read the state.
#[derive(Default)]
pub struct Dumper {
    http: reqwest::Client,
    /// The name and the path of each call, and the fields to keep. Without fields, all are kept.
    sources: Vec<Vec<String>>,
    ignored: Vec<String>,
}

/// Values by their path, such as `sale/items/mug/priceWon`.
#[derive(Default)]
pub struct Dump(BTreeMap<String, String>);

pub struct Change {
    path: String,
    old: String,
    new: String,
}

impl Dumper {
    pub fn add(&mut self, source: &str) {
        self.sources.push(source.split_whitespace().map(str::to_owned).collect());
    }

    pub fn ignore(&mut self, patterns: &str) {
        self.ignored.extend(patterns.split_whitespace().map(str::to_owned));
    }

    /// Fails if a replica is behind, or if a log has grown during the read.
    pub async fn read(&self, nodes: &[SocketAddr]) -> Result<Dump, String> {
        let indexes = self.indexes(nodes).await?;
        let responses = try_join_all(self.sources.iter().map(|source| self.get(nodes[0], &source[1]))).await?;
        if self.indexes(nodes).await? != indexes {
            return Err("a log has grown".to_owned());
        }
        let mut dump = Dump::default();
        for (source, response) in self.sources.iter().zip(responses) {
            let (mut part, fields) = (Dump::default(), &source[2..]);
            part.insert(source[0].clone(), &response);
            let is_kept = |path: &str| fields.is_empty() || path.split('/').any(|it| fields.iter().any(|f| f == it));
            dump.0.extend(part.0.into_iter().filter(|(path, _)| is_kept(path)));
        }
        Ok(dump)
    }

    /// Returns the values that differ, except for the ignored ones.
    pub fn changes(&self, before: &Dump, after: &Dump) -> Vec<Change> {
        let value = |dump: &Dump, path: &String| dump.0.get(path).map_or(ABSENT, String::as_str).to_owned();
        let differing = before.0.iter().filter(|(path, old)| after.0.get(*path) != Some(*old)).map(|(path, _)| path);
        let paths = differing.chain(after.0.keys().filter(|path| !before.0.contains_key(*path)));
        let compared = paths.filter(|path| !self.ignored.iter().any(|pattern| is_match(pattern, path)));
        compared.map(|it| Change { path: it.clone(), old: value(before, it), new: value(after, it) }).collect()
    }

    /// Returns the last index of each partition, if all nodes have applied it.
    async fn indexes(&self, nodes: &[SocketAddr]) -> Result<BTreeMap<String, Value>, String> {
        let mut indexes = BTreeMap::new();
        for status in try_join_all(nodes.iter().map(|node| self.get(*node, "/v1/cluster"))).await? {
            for partition in status["partitions"].as_array().ok_or("no partitions")? {
                let last = &partition["lastLogIndex"];
                let first = indexes.entry(partition["partition"].to_string()).or_insert_with(|| last.clone());
                if *first != *last || partition["appliedIndex"] != *last {
                    return Err(format!("partition {} is behind on node {}", partition["partition"], status["node"]));
                }
            }
        }
        Ok(indexes)
    }

    pub async fn get(&self, node: SocketAddr, path: &str) -> Result<Value, String> {
        let base = if path.starts_with('/') { "" } else { "/v1/namespaces/default/" };
        let response = self.http.get(format!("http://{node}{base}{path}")).send().await.map_err(|it| it.to_string())?;
        let (status, text) = (response.status(), response.text().await.map_err(|error| error.to_string())?);
        match serde_json::from_str::<Value>(&text) {
            Ok(problem) if problem["reason"] == "NOT_FOUND" => Ok(Value::Null),
            Ok(value) if status.is_success() && value["nextPageToken"].as_str().is_none_or(str::is_empty) => Ok(value),
            _ => Err(format!("{path}: {status} {text}")),
        }
    }
}

impl Dump {
    fn insert(&mut self, path: String, value: &Value) {
        match value {
            Value::Null => {}
            Value::Object(members) => members.iter().for_each(|(key, one)| self.insert(format!("{path}/{key}"), one)),
            Value::Array(elements) => {
                let mut taken = BTreeSet::new();
                for (index, element) in elements.iter().enumerate() {
                    let key = KEYS.iter().find_map(|key| element.get(key)).map(|key| text(key).replace('*', "ALL"));
                    let key = key.filter(|key| taken.insert(key.clone())).unwrap_or_else(|| format!("#{index}"));
                    self.insert(format!("{path}/{key}"), element);
                }
            }
            _ => _ = self.0.insert(path, text(value)),
        }
    }
}

impl Change {
    pub fn is(&self, (pattern, value): &(&str, String)) -> bool {
        self.is_within(pattern) && is_match(value, &self.new)
    }

    pub fn is_within(&self, pattern: &str) -> bool {
        is_match(pattern, &self.path)
    }
}

impl fmt::Debug for Change {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {} -> {}", self.path, self.old, self.new)
    }
}

fn text(value: &Value) -> String {
    value.as_str().map_or_else(|| value.to_string(), str::to_owned)
}

/// Matches a text against a pattern in which `*` stands for any characters.
fn is_match(pattern: &str, text: &str) -> bool {
    let Some((start, rest)) = pattern.split_once('*') else { return pattern == text };
    text.strip_prefix(start).is_some_and(|tail| {
        (0..=tail.len()).filter(|at| tail.is_char_boundary(*at)).any(|at| is_match(rest, &tail[at..]))
    })
}
