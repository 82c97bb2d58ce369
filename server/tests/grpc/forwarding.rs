//! The stream on which a node forwards calls.

use std::sync::Arc;

use bytes::Bytes;
use futures::channel::mpsc;
use futures::future::join_all;
use futures::stream::{FuturesUnordered, StreamExt};
use node::call::CallContext;
use node::cluster::forward::{BytesCodec, CallStream, ForwardedCall, ForwardedReply};
use node::error::Error;
use node::ports::FORWARD_PATH;
use node::wire::status::{self, Reason};
use node::wire::trace::TraceParent;
use prost::Message;
use proto::calls::Request;
use proto::{sale, v1};
use server::dev::Cluster;
use tonic::{Code, Status, Streaming};

use super::keys::write_keys;
use crate::support::{HOUR, PATIENCE, after, channel, cluster, seconds, until, within};

const TRACE: &str = "00-0a1b2c3d4e5f60718293a4b5c6d7e8f9-00112233445566aa-01";

/// A node that leads the only partition. It forwards calls to itself, as another node would.
struct Leader {
    cluster: Cluster,
    endpoint: String,
    dir: tempfile::TempDir,
}

/// A stream whose messages the test writes.
struct RawStream {
    items: mpsc::UnboundedSender<Bytes>,
    replies: Streaming<Bytes>,
}

impl Leader {
    async fn start(settings: &str) -> Leader {
        let dir = tempfile::tempdir().expect("a directory");
        write_keys(&dir.path().join("keys.toml"), &["operator"]);
        let keys: String = format!("api.keys_file={}", dir.path().join("keys.toml").display());
        let settings: Vec<&str> = ["cluster.partitions=1", &keys].into_iter().chain(settings.split(' ')).collect();
        let cluster: Cluster = cluster(&dir.path().join("data"), 1, &settings).await;
        Leader { endpoint: cluster.servers()[0].addresses().client.to_string(), cluster, dir }
    }

    fn node(&self) -> &node::Node {
        self.cluster.servers()[0].node()
    }

    async fn stream(&self) -> Arc<CallStream> {
        until(async || self.node().forwarder().stream_or_start_opening(&self.endpoint)).await
    }

    fn set_secrets(&self, secrets: &[&str]) {
        std::fs::write(self.dir.path().join("keys.toml"), format!("node_secrets = {secrets:?}")).expect("written");
        self.node().api_keys().reload();
    }

    async fn open(&self, key: &str) -> Result<RawStream, Status> {
        let (items, outgoing) = mpsc::unbounded::<Bytes>();
        let mut request = tonic::Request::new(outgoing);
        request.metadata_mut().insert("authorization", format!("Bearer {key}").parse().expect("a header"));
        let mut grpc = tonic::client::Grpc::new(channel(&self.endpoint));
        grpc.ready().await.expect("connected");
        let replies = within(grpc.streaming(request, FORWARD_PATH.parse().expect("a path"), BytesCodec)).await?;
        Ok(RawStream { items, replies: replies.into_inner() })
    }
}

impl RawStream {
    /// Sends the last items, and returns the ids of the calls that are answered, in order.
    async fn finish(mut self, items: &[ForwardedCall]) -> Vec<u64> {
        items.iter().for_each(|item| self.items.unbounded_send(item.encode_to_vec().into()).expect("open"));
        self.items.close_channel();
        let mut ids: Vec<u64> = Vec::new();
        while let Some(reply) = within(self.replies.message()).await.expect("no error") {
            let reply: ForwardedReply = ForwardedReply::decode(reply).expect("a reply");
            ids.extend((!reply.is_closing).then_some(reply.id));
        }
        ids
    }
}

fn item<R: Request>(id: u64, request: &R) -> ForwardedCall {
    ForwardedCall {
        id,
        ..CallContext::with_timeout(PATIENCE).to_forwarded_call(R::CALL.path, request.encode_to_vec().into())
    }
}

async fn send<R: Request>(stream: &CallStream, call: CallContext, request: &R) -> Option<Result<R::Response, Error>> {
    let result = stream.try_call(call.to_forwarded_call(R::CALL.path, request.encode_to_vec().into())).await?;
    Some(result.map(|response| R::Response::decode(response).expect("a response")))
}

fn get(id: &str) -> v1::GetRequest {
    v1::GetRequest { id: id.into(), ..Default::default() }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_call_keeps_its_context_and_its_error_and_may_be_large() {
    let leader = Leader::start("limits.connection_age_max=0ms").await;
    let (stream, call) = (leader.stream().await, CallContext::with_timeout(PATIENCE));
    let found = async |id: &str| send(&stream, call, &get(id)).await.expect("started").expect("found").trigger.unwrap();

    let headers = http::HeaderMap::from_iter([("traceparent".parse().unwrap(), http::HeaderValue::from_static(TRACE))]);
    let traced: CallContext = call.with_trace(TraceParent::from_headers(&headers));
    send(&stream, traced, &after("a", "t", HOUR)).await.expect("started").expect("scheduled");
    assert_eq!(found("a").await.traceparent, TRACE);

    let taken = send(&stream, call, &after("a", "other", HOUR)).await.expect("started").expect_err("taken");
    assert!(Reason::AlreadyExists.matches(&taken), "{taken:?}");
    assert!(status::to_status_proto(taken).details.iter().any(|detail| detail.type_url.ends_with(".Receipt")));

    let code: String = commerce::codes::generate(commerce_rules::product::CodeForm::Base32, 0);
    let voucher = sale::v1::UseVoucherRequest { code, ..Default::default() };
    for (key, is_denied) in [("unknown", true), ("operator", false)] {
        let error = send(&stream, call.with_api_key_id(key), &voucher).await.expect("started").expect_err("no voucher");
        assert_eq!(Reason::PermissionDenied.matches(&error), is_denied, "{key}: {error:?}");
    }

    // The request is a unary call, and the response has several parts.
    let large =
        v1::ScheduleRequest { payload: (0..60_000_u32).map(|n| (n % 251) as u8).collect(), ..after("b", "t", HOUR) };
    assert!(send(&stream, call, &large).await.is_none());
    leader.node().forward_to(&leader.endpoint, &large, call).await.expect("scheduled");
    assert_eq!(found("b").await.payload, large.payload);
    leader.cluster.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_slow_call_is_overtaken_and_can_be_cancelled() {
    let leader = Leader::start("raft.sync_delay=20ms").await;
    let secret: String = "a".repeat(32);
    leader.set_secrets(&[&secret]);
    let (slow, invalid) = (item(1, &after("", "t", HOUR)), item(2, &get("")));
    let cancel = ForwardedCall { id: 1, is_cancellation: true, ..ForwardedCall::default() };
    for (items, expected) in [([slow.clone(), invalid], &[2, 1][..]), ([slow, cancel], &[])] {
        let answered = async || leader.open(&format!("node.{secret}")).await.expect("open").finish(&items).await;
        until(async || (answered().await == expected).then_some(())).await;
    }
    leader.cluster.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn only_a_current_node_secret_may_forward_and_a_rotation_fails_no_call() {
    let leader = Leader::start("limits.connection_age_max=0ms").await;
    for (key, code) in [("operator.operator!", Code::PermissionDenied), ("node.wrong", Code::Unauthenticated)] {
        assert_eq!(leader.open(key).await.err().map(|status| status.code()), Some(code), "{key}");
    }
    let (old, new) = ("a".repeat(32), "b".repeat(32));
    leader.set_secrets(&[&old]);
    let (raw, stream) = (leader.open(&format!("node.{old}")).await.expect("open"), leader.stream().await);
    leader.set_secrets(&[&new]);
    assert!(raw.finish(&[item(1, &get("a"))]).await.is_empty());

    let (request, call) = (after("a", "t", HOUR), CallContext::with_timeout(PATIENCE));
    assert!(!leader.node().forward_to(&leader.endpoint, &request, call).await.expect("scheduled").replayed);
    assert!(!Arc::ptr_eq(&stream, &leader.stream().await));
    leader.cluster.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_key_that_fills_the_memory_for_bodies_loses_only_its_own_calls() {
    let leader = Leader::start("limits.message_bytes_max=512KiB limits.body_budget=1MiB").await;
    leader.node().fairness().set_shared(true);
    let (stream, call) = (leader.stream().await, CallContext::with_timeout(PATIENCE));
    send(&stream, call, &after("a", "t", HOUR)).await.expect("started").expect("scheduled");

    // Each of these calls holds its body, which an unknown field makes large, while it waits.
    let mut body = v1::WaitRequest { id: "a".into(), wait: Some(seconds(60)), ..Default::default() }.encode_to_vec();
    prost::encoding::bytes::encode(1_000, &vec![0_u8; 15_000], &mut body);
    let item = call.with_api_key_id("noisy").to_forwarded_call(v1::WaitRequest::CALL.path, body.into());
    let mut flood: FuturesUnordered<_> = (0..62).map(|_| stream.try_call(item.clone())).collect();
    let rejected = within(flood.next()).await.expect("a call").expect("the stream stays open");
    assert!(Reason::Overloaded.matches(&rejected.expect_err("no room")));
    send(&stream, call.with_api_key_id("quiet"), &get("a")).await.expect("started").expect("found");
    drop(flood);
    leader.cluster.shutdown().await;
}

/// Fails if a stream outlives the age limit, or if its closing loses a call or hands back one that has run.
#[tokio::test(flavor = "multi_thread")]
async fn a_closing_connection_answers_or_hands_back_each_call() {
    let leader = Leader::start("limits.connection_age_max=500ms").await;
    let stream: Arc<CallStream> = leader.stream().await;
    let until_handed_back = async |caller: u32| -> String {
        let mut ids = (0_u32..).map(|number| format!("{caller}-{number}"));
        loop {
            let id: String = ids.next().expect("an id");
            match send(&stream, CallContext::with_timeout(PATIENCE), &after(&id, "t", HOUR)).await {
                Some(result) => drop(result.expect("scheduled")),
                None => return id,
            }
        }
    };
    for id in within(join_all((0..8).map(&until_handed_back))).await {
        let found =
            until(async || send(&*leader.stream().await, CallContext::with_timeout(PATIENCE), &get(&id)).await).await;
        assert!(Reason::NotFound.matches(&found.expect_err("never started")));
    }
    leader.cluster.shutdown().await;
}
