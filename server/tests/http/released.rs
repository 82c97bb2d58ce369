//! Compatibility with the first release: the current server opens that release's data directory, gives the same
//! responses, and continues its work.
//!
//! `../golden/business.1.txt` holds the directory, with gifts and triggers in every state (see `life.rs`).
//! `exchanges.1.txt` holds the requests to the server that opened it, each with its response. `GOLDEN=write cargo test
//! … released` writes what is missing.

mod release_2;
mod split;

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use golden::Exchanges;
use prost::Message;
use prost::bytes::{Buf, BufMut, Bytes};
use prost_reflect::{DescriptorPool, DynamicMessage, MethodDescriptor, SerializeOptions};
use reqwest::Method;
use serde_json::{Value, json};
use server::verify::verify;
use tonic::codec::{Codec, DecodeBuf, Decoder, EncodeBuf, Encoder};
use tonic::{Request, Status};
use tonic_types::StatusExt;

use crate::golden::files::{packed, unpack};
use crate::http::life;
use crate::http::support::{Http, within};
use crate::world::World;

/// Fields whose values are not compared.
#[rustfmt::skip]
const ANY: &[&str] = &[
    // Random, or specific to this process.
    "requestId", "nonce", "code", "link", "nextPageToken", "cursor", "secret", "endpoint", "peerEndpoint",
    // Derived from a log index, which depends on how commands were batched.
    "generation", "logIndex", "version", "firedIndex", "appliedIndex", "committedIndex", "lastLogIndex", "snapshotIndex", "purgedIndex",
    // The time of the newest entry. A leader writes one when it first divides the limits of a topic.
    "asOf",
    // Free text.
    "detail", "title", "expected", "meaning", "what",
    // Specific to the build or the machine.
    "featureLevel", "tzdbVersion", "term", "watermark", "oldestOverdue",
];

fn kept(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/golden").join(name)
}

/// Fails if a program that was written for the first release gets fewer fields or different values.
#[tokio::test(flavor = "multi_thread")]
async fn a_business_of_the_first_release_goes_on() {
    let directory = kept("business.1.txt");
    if std::env::var_os("GOLDEN").is_some_and(|value| value == "write") && !directory.exists() {
        fs::write(&directory, packed(life::lived().await.path())).expect("written");
    }
    let dir = tempfile::tempdir().expect("made");
    unpack(&fs::read_to_string(directory).expect("kept"), dir.path());
    let report = verify(&dir.path().join("data")).expect("it can be looked through");
    assert!(report.is_fine(), "{}", report.text());

    let world = World::open(dir, life::END, life::settings).await;
    let mut caller = Caller { http: Http::of(&world.one).await, world, said: BTreeMap::new() };
    let mut exchanges = Exchanges::of(kept("exchanges.1.txt"), ANY);
    // A report without a time ends where the slowest partition is, and a background task can advance that partition at
    // any moment. So each report is requested for the time that the release chose.
    let mut report_times = ["2027-03-17T15:00:59.999Z", "2027-03-17T15:34:59.999Z"].into_iter();
    while let Some(request) = exchanges.next_request() {
        let asked = match request.ends_with("/reconciliation") {
            true => format!("{request}?asOf={}", report_times.next().expect("two reports")),
            false => request.clone(),
        };
        exchanges.answered(&as_released(&request, caller.ask(&asked).await));
    }
    exchanges.done();

    let dir = caller.world.one.stop().await;
    let report = verify(&dir.path().join("data")).expect("it can be looked through");
    assert!(report.is_fine(), "{}", report.text());
}

/// Adds the prefix `shop.` to a rejected field. The first release named shop fields as if the body were the whole
/// request.
fn as_released(request: &str, mut answer: Value) -> Value {
    if request.starts_with("PUT /v1/namespaces/default/shops/")
        && let Some(field) = answer.pointer_mut("/body/errors/0/field")
    {
        *field = format!("shop.{}", field.as_str().unwrap_or_default()).into();
    }
    answer
}

struct Caller {
    world: World,
    http: Http,
    /// The newest value of every response field. In a request, `$name` stands for that value, and `$token` for the end
    /// of the newest link.
    said: BTreeMap<String, String>,
}

impl Caller {
    /// Runs one line: `VERB PATH [key=KEY | session=TOKEN] [BODY]` over HTTP, `SERVICE/METHOD BODY` over gRPC, `work`
    /// to start the executors, or `pass SECONDS` to advance the clock.
    async fn ask(&mut self, request: &str) -> Value {
        let request = self
            .said
            .iter()
            .rev()
            .fold(request.to_owned(), |request, (name, value)| request.replace(&format!("${name}"), value));
        let (call, rest) = request.split_once(' ').unwrap_or((&request, ""));
        let answer = match call {
            "work" => {
                self.world.work().await;
                Value::Null
            }
            "pass" => self.world.advance(rest.parse().expect("seconds")).await.into(),
            _ if call.contains('/') => self.over_grpc(call, rest).await,
            _ => self.over_http(call, rest).await,
        };
        self.remember(&answer);
        answer
    }

    fn remember(&mut self, answer: &Value) {
        match answer {
            Value::Object(fields) => {
                for (name, value) in fields {
                    if let Some(text) = value.as_str().filter(|text| !text.is_empty()) {
                        self.said.insert(name.clone(), text.into());
                        if let Some((_, token)) = text.split_once("/g/") {
                            self.said.insert("token".into(), token.into());
                        }
                    }
                    self.remember(value);
                }
            }
            Value::Array(items) => items.iter().for_each(|item| self.remember(item)),
            _ => {}
        }
    }

    /// Returns the status and the body. A body that is neither JSON nor an event stream is replaced by its content
    /// type.
    async fn over_http(&self, verb: &str, rest: &str) -> Value {
        let (path, rest) = rest.split_once(' ').unwrap_or((rest, ""));
        let (key, rest) = option("key=", rest);
        let (session, body) = option("session=", rest);
        let mut request = self.http.request(Method::from_bytes(verb.as_bytes()).expect("a verb"), path);
        if verb != "GET" {
            request = request.header("content-type", "application/json").body(body.to_owned());
        }
        if !key.is_empty() {
            request = request.header("idempotency-key", key);
        }
        if !session.is_empty() {
            request = request.bearer_auth(session);
        }
        let mut response = within(request.send()).await.expect("answered");
        let kind = response.headers().get("content-type").map_or("", |value| value.to_str().expect("text"));
        let (status, kind) = (response.status().as_u16(), kind.split(';').next().unwrap_or_default().to_owned());
        let body = match kind.as_str() {
            "application/json" | "application/problem+json" => {
                serde_json::from_slice(&within(response.bytes()).await.expect("whole")).expect("JSON")
            }
            "text/event-stream" => {
                let mut text = String::new();
                // Read until the stream ends or its initial listing is complete.
                while !text.contains("event: synced") || !text.ends_with("\n\n") {
                    let Some(chunk) = within(response.chunk()).await.expect("no error") else { break };
                    text += std::str::from_utf8(&chunk).expect("UTF-8");
                }
                let data = text.lines().filter_map(|line| line.strip_prefix("data: "));
                data.map(|data| serde_json::from_str::<Value>(data).expect("JSON")).collect()
            }
            _ => json!(kind),
        };
        json!({ "status": status, "body": body })
    }

    /// Returns the response, or the code and reason of the rejection. Fields with the value 0 are included, so that
    /// their presence does not depend on details such as whether the log was already purged.
    async fn over_grpc(&self, path: &str, body: &str) -> Value {
        let (service, method) = path.split_once('/').expect("a method");
        let pool = DescriptorPool::decode(proto::DESCRIPTORS).expect("made by the build");
        let service = pool.get_service_by_name(service).expect("a service");
        let method = service.methods().find(|one| one.name() == method).expect("a method");
        let mut body = serde_json::Deserializer::from_str(body);
        let message = DynamicMessage::deserialize(method.input(), &mut body).expect("a message");
        let mut client = tonic::client::Grpc::new(self.world.one.channel.clone());
        client.ready().await.expect("ready");
        let path = format!("/{path}").parse().expect("a path");
        match within(client.unary(Request::new(message), path, Dynamic(method))).await {
            Ok(answer) => {
                let options = SerializeOptions::new().skip_default_fields(false);
                answer.into_inner().serialize_with_options(serde_json::value::Serializer, &options).expect("JSON")
            }
            Err(status) => {
                let fields = status.get_details_bad_request().map(|wrong| wrong.field_violations).unwrap_or_default();
                let fields: Vec<String> = fields.into_iter().map(|one| one.field).collect();
                let reason = status.get_details_error_info().map(|info| info.reason);
                json!({ "refused": format!("{:?}", status.code()), "reason": reason, "fields": fields })
            }
        }
    }
}

/// Splits a leading `NAME=VALUE` off a line. Returns the value, which is empty if the option is absent, and the rest.
fn option<'a>(prefix: &str, line: &'a str) -> (&'a str, &'a str) {
    match line.strip_prefix(prefix) {
        Some(rest) => rest.split_once(' ').unwrap_or((rest, "")),
        None => ("", line),
    }
}

/// A codec for the messages of a method that is known only by its descriptor.
#[derive(Clone)]
struct Dynamic(MethodDescriptor);

impl Codec for Dynamic {
    type Encode = DynamicMessage;
    type Decode = DynamicMessage;
    type Encoder = Dynamic;
    type Decoder = Dynamic;

    fn encoder(&mut self) -> Dynamic {
        self.clone()
    }

    fn decoder(&mut self) -> Dynamic {
        self.clone()
    }
}

impl Encoder for Dynamic {
    type Item = DynamicMessage;
    type Error = Status;

    fn encode(&mut self, item: DynamicMessage, buffer: &mut EncodeBuf<'_>) -> Result<(), Status> {
        buffer.put_slice(&item.encode_to_vec());
        Ok(())
    }
}

impl Decoder for Dynamic {
    type Item = DynamicMessage;
    type Error = Status;

    fn decode(&mut self, buffer: &mut DecodeBuf<'_>) -> Result<Option<DynamicMessage>, Status> {
        let bytes: Bytes = buffer.copy_to_bytes(buffer.remaining());
        DynamicMessage::decode(self.0.output(), bytes).map(Some).map_err(|error| Status::internal(error.to_string()))
    }
}
