//! Sends the requests of a golden file.

use std::collections::BTreeMap;
use std::sync::Arc;

use prost::Message;
use prost::bytes::{Buf, BufMut, Bytes};
use prost_reflect::{DynamicMessage, MethodDescriptor, SerializeOptions};
use proto::v1::executor_service_client::ExecutorServiceClient;
use reqwest::Method;
use serde_json::{Value, json};
use tonic::codec::{Codec, DecodeBuf, Decoder, EncodeBuf, Encoder};
use tonic::transport::Channel;
use tonic::{Request, Status};
use tonic_types::StatusExt;

use super::nodes::{Nodes, Setup};
use crate::http::support::{Http, Work, advance_clock, channel, until, within};
use crate::world::{TOPICS, play};

/// A cluster, and a client of its first node.
pub struct Caller {
    pub nodes: Nodes,
    pub http: Http,
    pub channel: Channel,
    /// The values of the recording, and the newest value of every response field. In a request, `$name` stands for that
    /// value, and `$token` for the end of the newest link.
    pub said: BTreeMap<String, String>,
}

impl Caller {
    pub async fn start(setup: Setup) -> Caller {
        let values = std::fs::read(setup.root.join("values.json")).ok();
        let said = values.map_or_else(BTreeMap::new, |values| serde_json::from_slice(&values).expect("texts by name"));
        let nodes = setup.start().await;
        Caller { http: Http::at(&nodes.address).await, channel: channel(&nodes.address), nodes, said }
    }

    /// Runs one line:
    ///
    /// - `VERB PATH [key=KEY | session=TOKEN] [BODY]` over HTTP, or `SERVICE/METHOD BODY` over gRPC.
    /// - `until TEXT REQUEST` repeats a request until its response has the text. The response is not compared, so it
    ///   may depend on a background task or have ids that derive from a log index.
    /// - `work` starts the executors, and `pass SECONDS` advances the clock.
    pub async fn ask(&mut self, request: &str) -> Value {
        let request = self
            .said
            .iter()
            .rev()
            .fold(request.to_owned(), |request, (name, value)| request.replace(&format!("${name}"), value));
        let answer = match request.split_once(' ').unwrap_or((&request, "")) {
            ("work", _) => {
                self.work().await;
                Value::Null
            }
            ("pass", seconds) => self.advance(seconds.parse().expect("seconds")).await.into(),
            ("until", rest) => {
                let (text, request) = rest.split_once(' ').expect("a text and a request");
                let has_text = |answer: &Value| answer.to_string().contains(text);
                let answer = until(async || Some(self.send(request).await).filter(has_text)).await;
                self.remember(&answer);
                Value::Null
            }
            _ => self.send(&request).await,
        };
        self.remember(&answer);
        answer
    }

    async fn send(&self, request: &str) -> Value {
        let (call, rest) = request.split_once(' ').expect("a request");
        if call.contains('/') { self.over_grpc(call, rest).await } else { self.over_http(call, rest).await }
    }

    async fn work(&self) {
        let script = Arc::default();
        for topic in TOPICS {
            for partition in 0..self.nodes.setup.partitions {
                let client = ExecutorServiceClient::new(self.channel.clone());
                let work = Work::open(client, &format!("executor-of-{topic}"), topic, partition, Vec::new()).await;
                tokio::spawn(play(work, self.channel.clone(), Arc::clone(&script)));
            }
        }
    }

    /// Returns the new Unix time in seconds, when all work that has become due is done.
    async fn advance(&self, seconds: i64) -> i64 {
        advance_clock(&self.channel, seconds).await.now.expect("a time").seconds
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
                    } else if value.is_number() && ["partition", "attempt"].contains(&name.as_str()) {
                        self.said.insert(name.clone(), value.to_string());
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
        let service = protojson::DESCRIPTOR_POOL.get_service_by_name(service).expect("a service");
        let method = service.methods().find(|one| one.name() == method).expect("a method");
        let mut body = serde_json::Deserializer::from_str(body);
        let message = DynamicMessage::deserialize(method.input(), &mut body).expect("a message");
        let mut client = tonic::client::Grpc::new(self.channel.clone());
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
