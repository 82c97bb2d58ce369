//! Requests compressed with gzip, over HTTP and gRPC, and the limits on their decompressed size for each caller.

use std::io::Write;
use std::time::Duration;

use flate2::Compression;
use flate2::write::GzEncoder;
use proto::admin::v1::RemoveNodeRequest;
use proto::admin::v1::cluster_service_client::ClusterServiceClient;
use proto::product::v1::GetProductRequest;
use proto::product::v1::product_service_client::ProductServiceClient;
use proto::v1::scheduler_service_client::SchedulerServiceClient;
use proto::v1::{BatchScheduleRequest, ScheduleRequest};
use tonic::Code;
use tonic::codec::CompressionEncoding::Gzip;
use tonic_health::pb::HealthCheckRequest;
use tonic_health::pb::health_client::HealthClient;

use super::{Guarded, by};
use crate::support::{after, within};

const KIB: usize = 1 << 10;
const PUBLIC: (&str, &str) = ("api.public_namespaces", "shop");

fn gzip(data: &[u8]) -> Vec<u8> {
    let mut encoder = GzEncoder::new(Vec::new(), Compression::default());
    encoder.write_all(data).expect("in memory");
    encoder.finish().expect("in memory")
}

/// Compresses JSON that is padded with spaces to this size.
fn padded(json: &str, size: usize) -> Vec<u8> {
    gzip((json.to_owned() + &" ".repeat(size - json.len())).as_bytes())
}

#[tokio::test(flavor = "multi_thread")]
async fn http_bodies_are_decompressed_up_to_the_limit_of_the_caller() {
    let nodes = Guarded::start(1, &[PUBLIC]).await;
    let trigger = r#"{"topic": "t", "when": {"after": "1h"}}"#;
    let user = r#"{"login": "kim", "password": "long enough"}"#;
    let (whole, (first, second)) = (gzip(trigger.as_bytes()), trigger.as_bytes().split_at(9));
    let (schedule, leave) = ("POST triggers", "POST sales/spring/line/leave?token=t");
    for (key, line, coding, body, status, text) in [
        ("app.s", schedule, "gzip", whole.clone(), 201, "OUTCOME_SCHEDULED"),
        ("app.s", schedule, "X-Gzip, identity", whole.clone(), 201, "OUTCOME_SCHEDULED"),
        ("app.s", schedule, "gzip", [gzip(first), gzip(second)].concat(), 201, "OUTCOME_SCHEDULED"),
        ("app.s", schedule, "UTF-8", trigger.into(), 201, "OUTCOME_SCHEDULED"),
        ("app.s", "POST topics/t/pause", "gzip", Vec::new(), 200, "paused"),
        ("app.s", schedule, "gzip", padded(trigger, 1_024 * KIB), 201, "OUTCOME_SCHEDULED"),
        ("app.s", schedule, "gzip", padded(trigger, 1_024 * KIB + 1), 413, "1048576 bytes after decompression"),
        ("", "POST users", "gzip", padded(user, 64 * KIB), 201, "userId"),
        ("", "POST users", "gzip", padded(user, 64 * KIB + 1), 413, "65536 bytes after decompression"),
        ("", leave, "gzip", padded("{}", 64 * KIB + 1), 413, "65536 bytes after decompression"),
        ("app.s", schedule, "gzip", whole[..whole.len() - 4].to_vec(), 400, "expected gzip data"),
        ("app.s", schedule, "gzip", trigger.into(), 400, "expected gzip data"),
        ("app.s", schedule, "gzip, gzip", gzip(&whole), 415, "expected gzip or no compression"),
        ("app.s", schedule, "zstd", whole.clone(), 415, "expected gzip or no compression"),
    ] {
        let request = nodes.request(0, key, line).header("content-type", "application/json");
        let response = within(request.header("content-encoding", coding).body(body).send()).await.expect("a response");
        let offers_gzip = response.headers().get("accept-encoding").is_some_and(|value| value == "gzip");
        let (found, body) = (response.status().as_u16(), within(response.text()).await.expect("a body"));
        assert_eq!((found, offers_gzip), (status, status == 415), "{line}, {coding}: {body}");
        assert!(body.contains(text), "{line}, {coding}: {body}");
    }
    nodes.cluster.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn grpc_messages_are_decompressed_up_to_the_limit_of_the_caller() {
    let nodes = Guarded::start(1, &[PUBLIC, ("limits.message_bytes_max", "128KiB")]).await;
    let mut scheduler = SchedulerServiceClient::new(nodes.channel(0)).send_compressed(Gzip);
    for (size, expected) in [(60 * KIB, None), (128 * KIB, Some(Code::ResourceExhausted))] {
        let trigger = ScheduleRequest { payload: vec![0; size].into(), ..after("", "t", Duration::from_secs(3_600)) };
        let batch = BatchScheduleRequest { items: vec![trigger.clone()] };
        let one = within(scheduler.schedule(by("app.s", trigger))).await.err();
        let many = within(scheduler.batch_schedule(by("app.s", batch))).await.err();
        assert_eq!([one, many].map(|error| error.map(|status| status.code())), [expected; 2], "{size}");
    }

    let mut products = ProductServiceClient::new(nodes.channel(0)).send_compressed(Gzip);
    let product = |id: String| GetProductRequest { namespace: "shop".into(), id };
    within(products.get_product(product("coffee".into()))).await.expect("a public call");
    let too_large = within(products.get_product(product("x".repeat(64 * KIB)))).await;
    assert_eq!(too_large.expect_err("too large").code(), Code::ResourceExhausted);

    let mut health = HealthClient::new(nodes.channel(0)).send_compressed(Gzip);
    within(health.check(HealthCheckRequest::default())).await.expect("healthy");
    let too_large = within(health.check(HealthCheckRequest { service: "x".repeat(64 * KIB) })).await;
    assert_eq!(too_large.expect_err("too large").code(), Code::ResourceExhausted);
    nodes.cluster.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn compression_does_not_hide_a_request_from_the_audit_log() {
    let nodes = Guarded::start(1, &[]).await;
    let mut cluster = ClusterServiceClient::new(nodes.channel(0)).send_compressed(Gzip);
    within(cluster.remove_node(by("root.s", RemoveNodeRequest { node: 9 }))).await.expect_err("no member");
    let entries = super::audit::entries(&nodes).await;
    let entry = entries.iter().find(|entry| entry["method"] == "RemoveNode").expect("an entry");
    assert_eq!([&entry["subject"], &entry["outcome"]], ["node=9", "UNKNOWN_NODE"]);
    nodes.cluster.shutdown().await;
}
