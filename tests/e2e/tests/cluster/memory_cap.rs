//! A node with 1 GiB of memory keeps serving a client while it gets the most costly requests and files, eight at a
//! time.

use std::time::Duration;

use bytes::{Buf, BufMut, Bytes};
use e2e::{PATIENCE, Scene, in_ms};
use futures::future::join_all;
use futures::stream;
use harness::cluster::Options;
use harness::{record, wait};
use prost::Message;
use prost::encoding::{self, DecodeContext, WireType};
use proto::v1;
use protojson::prost_reflect::{FieldDescriptor, Kind, MessageDescriptor};
use tonic::codec::CompressionEncoding;
use tonic::transport::Endpoint;
use tonic::{Request, Status};

const CAP_BYTES: u64 = 1 << 30;
const AT_ONCE: usize = 8;
const BATCH: &str = "/bosingak.v1.SchedulerService/BatchSchedule";

/// Fails if a list is decoded before it is counted, or if large bodies are not limited in number.
#[tokio::test(flavor = "multi_thread")]
async fn costly_requests_do_not_end_a_node() {
    let scene = capped_node().await;
    for service in
        protojson::DESCRIPTOR_POOL.services().filter(|service| service.package_name().starts_with("bosingak"))
    {
        for method in service.methods() {
            let path = format!("/{}/{}", service.full_name(), method.name());
            for list in lists_in(&method.input()) {
                let what = format!("{path} {}", list.iter().map(FieldDescriptor::name).collect::<Vec<_>>().join("."));
                let message = list_of_empty_items(&list, 4_000_000);
                let send = async || assert!(call(&scene, &path, message.clone(), false).await.is_err(), "{what}");
                while_serving(&scene, &what, send).await;
            }
        }
    }

    let batch = |item: v1::ScheduleRequest| {
        let items = (0..1_000).map(|n| v1::ScheduleRequest { id: format!("large-{n}"), ..item.clone() }).collect();
        Bytes::from(v1::BatchScheduleRequest { items }.encode_to_vec())
    };
    let item = record::request("", "large", in_ms(3_600_000));
    let items = lists_in(&protojson::message_descriptor("bosingak.v1.BatchScheduleRequest").unwrap()).remove(0);
    let labels = (0..1_000).map(|n| (n.to_string(), "v".to_owned())).collect();
    let largest = batch(v1::ScheduleRequest { payload: vec![7; 64 << 10].into(), ..item.clone() });
    for (what, message) in [
        ("70 MiB of empty items", list_of_empty_items(&items, 70 << 20)),
        ("a million labels", batch(v1::ScheduleRequest { labels, ..item.clone() })),
        ("70 MiB of topics", batch(v1::ScheduleRequest { topic: "t".repeat(70 << 10), ..item })),
        ("the largest payloads", largest.clone()),
    ] {
        for is_gzip in [false, true] {
            while_serving(&scene, what, async || drop(call(&scene, BATCH, message.clone(), is_gzip).await)).await;
        }
    }
    // The limits must leave room for the largest valid batch.
    wait::until("room for a batch", PATIENCE, || call(&scene, BATCH, largest.clone(), false)).await.unwrap();

    let http = http_client();
    let zeros = format!(r#"{{"topic":"a","when":{{"after":"1h"}},"payloadJson":[{}0]}}"#, "0,".repeat(500_000));
    for (route, body) in
        [("batch/schedule", format!(r#"{{"items":[{}{{}}]}}"#, "{},".repeat(340_000))), ("triggers", zeros)]
    {
        let url = format!("http://{}/v1/namespaces/default/{route}", scene.cluster.node(1).client);
        while_serving(&scene, route, async || {
            let request = http.post(&url).header("content-type", "application/json").body(body.clone());
            assert_eq!(request.send().await.unwrap().status(), 400, "{route}");
        })
        .await;
    }
}

/// Fails if a reader of tables has no budget, or if the console reads many files at once.
#[tokio::test(flavor = "multi_thread")]
async fn costly_files_do_not_end_a_node() {
    let (scene, http) = (capped_node().await, http_client());
    let url = format!("http://{}/console/import?lang=en", scene.cluster.node(1).client);
    let page = http.get(&url).send().await.unwrap();
    let cookies = page.headers().get_all("set-cookie").iter().filter_map(|it| it.to_str().ok()?.split(';').next());
    let cookies = cookies.collect::<Vec<_>>().join("; ");
    let page = page.text().await.unwrap();
    let csrf = page.split_once(r#"name="csrf" value=""#).and_then(|(_, rest)| rest.split('"').next()).expect("a form");

    // The first two large files hold the most memory, as bytes and as cells.
    for file in workbooks::costly::FILES.iter().chain(&workbooks::large::FILES[..2]) {
        let fields = [("csrf", csrf), ("campaign", "c"), ("topic", "t"), ("lang", "en")];
        let (kind, body) = workbooks::form(&fields, &(file.build)(256));
        let (body, results) = (Bytes::from(body), std::sync::Mutex::new(Vec::new()));
        while_serving(&scene, file.name, async || {
            let request = http.post(&url).header("cookie", &cookies).header("content-type", &kind).body(body.clone());
            // A busy node may close the connection before the upload has ended.
            if let Ok(response) = request.send().await {
                let result = (response.status().as_u16(), response.text().await.unwrap_or_default());
                results.lock().unwrap().push(result);
            }
        })
        .await;
        let mut results = results.into_inner().unwrap();
        results.retain(|(status, _)| ![409, 429].contains(status));
        assert!(!results.is_empty(), "{} was never read", file.name);
        for (status, page) in results {
            assert_eq!(status, if file.error.is_some() { 400 } else { 200 }, "{}: {page}", file.name);
        }
    }
}

/// Starts a node with the default limits, whose allocations fail beyond [`CAP_BYTES`].
async fn capped_node() -> Scene {
    let prefix = ["prlimit", &format!("--data={CAP_BYTES}"), "--core=0"].map(Into::into).into();
    Scene::with(Options { nodes: 1, threads: Some(4), prefix, ..Options::default() }).await.unwrap()
}

fn http_client() -> reqwest::Client {
    #[expect(deprecated, reason = "ring lacks post-quantum algorithms, but builds without cmake")]
    let _ = rustls::crypto::ring::default_provider().install_default();
    reqwest::Client::new()
}

/// Runs `send` several times at once, and schedules triggers meanwhile and afterwards.
async fn while_serving(scene: &Scene, what: &str, send: impl AsyncFn()) {
    let schedule = async || {
        let request = record::request(uuid::Uuid::now_v7().to_string(), "normal", in_ms(3_600_000));
        if let Err(problem) = scene.session(1).schedule(request).await {
            panic!("{what}: {problem}\n{}", scene.cluster.logs(20));
        }
    };
    let keep_scheduling = async {
        let mut pace = tokio::time::interval(Duration::from_millis(50));
        loop {
            pace.tick().await;
            schedule().await;
        }
    };
    tokio::select! {
        _ = join_all((0..AT_ONCE).map(|_| send())) => {}
        () = keep_scheduling => {}
    }
    schedule().await;
    println!("{what}: at most {} MiB", scene.cluster.node(1).usage().rss_bytes_max >> 20);
}

/// Returns the fields that lead to each list and map in a message.
fn lists_in(message: &MessageDescriptor) -> Vec<Vec<FieldDescriptor>> {
    let mut lists = Vec::new();
    for field in message.fields() {
        if field.is_list() || field.is_map() {
            lists.push(vec![field.clone()]);
        }
        if let Kind::Message(inner) = field.kind() {
            lists.extend(lists_in(&inner).into_iter().map(|path| [vec![field.clone()], path].concat()));
        }
    }
    lists
}

/// Encodes a message of about `bytes`, in which the list at the end of `path` has only the shortest items.
fn list_of_empty_items(path: &[FieldDescriptor], bytes: usize) -> Bytes {
    let field = |field: &FieldDescriptor, content: &[u8]| {
        let mut encoded = Vec::new();
        encoding::encode_key(field.number(), WireType::LengthDelimited, &mut encoded);
        encoding::encode_varint(content.len() as u64, &mut encoded);
        [&encoded, content].concat()
    };
    let (list, parents) = path.split_last().expect("a field");
    let item = field(list, if list.is_packed() { &[0] } else { &[] });
    parents.iter().rfold(item.repeat(bytes / item.len()), |inner, parent| field(parent, &inner)).into()
}

/// Sends one encoded message on a connection of its own, and waits for the first response.
async fn call(scene: &Scene, path: &str, message: Bytes, is_gzip: bool) -> Result<(), Status> {
    let channel = Endpoint::from_shared(format!("http://{}", scene.cluster.node(1).client)).unwrap().connect_lazy();
    let mut grpc = tonic::client::Grpc::new(channel).max_decoding_message_size(usize::MAX);
    if is_gzip {
        grpc = grpc.send_compressed(CompressionEncoding::Gzip);
    }
    grpc.ready().await.map_err(|error| Status::unavailable(error.to_string()))?;
    let (request, codec) = (Request::new(stream::iter([Encoded(message)])), proto::Codec::<Encoded, ()>::default());
    grpc.streaming(request, path.parse().unwrap(), codec).await?.into_inner().message().await.map(drop)
}

/// A message that is already encoded.
#[derive(Debug)]
struct Encoded(Bytes);

impl Message for Encoded {
    fn encode_raw(&self, buffer: &mut impl BufMut) {
        buffer.put_slice(&self.0);
    }

    fn merge_field(
        &mut self,
        number: u32,
        kind: WireType,
        buffer: &mut impl Buf,
        context: DecodeContext,
    ) -> Result<(), prost::DecodeError> {
        encoding::skip_field(kind, number, buffer, context)
    }

    fn encoded_len(&self) -> usize {
        self.0.len()
    }

    fn clear(&mut self) {
        self.0.clear();
    }
}
