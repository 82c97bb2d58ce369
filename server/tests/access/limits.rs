//! The limits of the three ports, and which callers are still served when a limit is reached.

use std::net::SocketAddr;
use std::time::Duration;

use proto::v1::scheduler_service_client::SchedulerServiceClient;
use proto::v1::{BatchScheduleRequest, ScheduleRequest};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tonic::Code;
use tonic_health::pb::HealthCheckRequest;
use tonic_health::pb::health_client::HealthClient;

use super::{Guarded, by};
use crate::support::{HOUR, One, after, page, reason, until, within};

const TRIGGERS: &str = "/v1/namespaces/shop/triggers";
/// The HTTP/2 preface and an empty SETTINGS frame.
const HTTP_2: &str = "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0";

async fn sending(address: SocketAddr, text: &str) -> TcpStream {
    let mut stream = TcpStream::connect(address).await.expect("connects");
    // The node may close it early.
    let _ = within(stream.write_all(text.as_bytes())).await;
    stream
}

/// Returns everything that the node sends before it closes the connection.
async fn until_closed(mut stream: TcpStream) -> String {
    let mut bytes = Vec::new();
    let _ = within(stream.read_to_end(&mut bytes)).await;
    String::from_utf8_lossy(&bytes).into_owned()
}

fn post(path: &str, key: &str, announced_bytes: usize, body: &str) -> String {
    let key = if key.is_empty() { String::new() } else { format!("authorization: Bearer {key}\r\n") };
    let headers =
        format!("host: localhost\r\n{key}content-type: application/json\r\ncontent-length: {announced_bytes}");
    format!("POST {path} HTTP/1.1\r\n{headers}\r\n\r\n{body}")
}

/// Waits until the metric with this name and these labels is at least `least`.
async fn until_metric(admin: SocketAddr, name: &str, labels: &str, least: usize) {
    until(async || {
        let text = page(admin, "/metrics").await;
        let line = text.lines().find(|line| line.starts_with(name) && line.contains(labels)).expect("a metric");
        (line.rsplit(' ').next()?.parse::<usize>().ok()? >= least).then_some(())
    })
    .await;
}

async fn until_hit(admin: SocketAddr, port: &str, limit: &str) {
    until_metric(admin, "bosingak_limit_hits_total", &format!("port=\"{port}\",limit=\"{limit}\""), 1).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn every_port_closes_a_silent_connection_but_not_an_idle_executor() {
    let one = One::start_with(|config| {
        let (limits, second) = (&mut config.port_limits, Duration::from_secs(1));
        (limits.first_byte_timeout, limits.idle_timeout, limits.body_timeout) = (second, second, second);
    })
    .await;
    let (mut work, addresses) = (one.work("idle", "t").await, one.server.addresses().clone());
    let unfinished = post(TRIGGERS, "", 100, "{");
    let cases = [
        ("client", addresses.client, "", "first_byte_timeout", ""),
        ("admin", addresses.admin, "", "first_byte_timeout", ""),
        ("peers", addresses.peers, "PRI", "first_byte_timeout", ""),
        ("client", addresses.client, "PRI", "idle_timeout", ""),
        ("client", addresses.client, "GET /readyz HTTP/1.1\r\n\r\n", "idle_timeout", "HTTP/1.1 200"),
        ("client", addresses.client, &unfinished, "body_timeout", "HTTP/1.1 408"),
    ];
    let checks = cases.map(|(port, address, text, limit, expected)| async move {
        let response = until_closed(sending(address, text).await).await;
        assert!(response.starts_with(expected), "{port}, {text}: {response}");
        until_hit(addresses.admin, port, limit).await;
    });
    futures::future::join_all(checks).await;

    within(one.scheduler().schedule(after("now", "t", Duration::ZERO))).await.expect("scheduled");
    let partition = one.server.node().partition_of("default", "now").number();
    assert_eq!(work[partition as usize].deliveries().await.len(), 1);
    drop(work);
    one.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn callers_with_keys_are_served_at_the_connection_limit() {
    let nodes = Guarded::start(1, &[("limits.connections_max", "16"), ("limits.first_byte_timeout", "10m")]).await;
    let addresses = nodes.cluster.servers()[0].addresses().clone();
    let request = "GET /v1/cluster HTTP/1.1\r\nauthorization: Bearer root.s\r\n";
    let mut operator = sending(addresses.client, &format!("{request}\r\n")).await;
    within(operator.read_u8()).await.expect("a response");

    let mut silent = Vec::new();
    for _ in 0..50 {
        silent.push(sending(addresses.client, "").await);
    }
    until_closed(silent.remove(0)).await;
    until_hit(addresses.admin, "client", "connections_max").await;

    let mut newcomer = SchedulerServiceClient::new(nodes.channel(0));
    within(newcomer.schedule(by("app.s", after("new", "t", HOUR)))).await.expect("served");
    operator.write_all(format!("{request}connection: close\r\n\r\n").as_bytes()).await.expect("still open");
    assert!(until_closed(operator).await.contains("HTTP/1.1 200"));
    drop(silent);
    nodes.cluster.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_rejection_before_the_body_announces_that_the_connection_closes() {
    let nodes = Guarded::start(1, &[]).await;
    let address = nodes.cluster.servers()[0].addresses().client;
    for (path, key, status) in [(TRIGGERS, "", "401"), (TRIGGERS, "monitor.s", "403"), ("/v1/no", "root.s", "404")] {
        let response = until_closed(sending(address, &post(path, key, 2, "")).await).await;
        let is_announced = response.contains("connection: close");
        assert!(response.starts_with(&format!("HTTP/1.1 {status}")) && is_announced, "{response}");
    }

    // After a body that was read, the connection serves the next request.
    let last = "GET /v1/cluster HTTP/1.1\r\nauthorization: Bearer root.s\r\nconnection: close\r\n\r\n";
    let responses = until_closed(sending(address, &(post(TRIGGERS, "app.s", 2, "{}") + last)).await).await;
    assert!(responses.starts_with("HTTP/1.1 400") && responses.contains("HTTP/1.1 200"), "{responses}");
    nodes.cluster.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_peer_and_admin_ports_limit_their_connections() {
    let one = One::start_with(|config| config.port_limits.first_byte_timeout = HOUR).await;
    let addresses = one.server.addresses().clone();
    for (port, address, limit) in
        [("peers", addresses.peers, "anonymous_connections_max"), ("admin", addresses.admin, "connections_max")]
    {
        let mut silent = Vec::new();
        for _ in 0..260 {
            silent.push(sending(address, "").await);
        }
        until_closed(silent.remove(0)).await;
        // With a low limit on open files, the peer port reaches `connections_max` first.
        let hits = |text: &str, limit: &str| !text.contains(&format!("port=\"{port}\",limit=\"{limit}\"}} 0\n"));
        let text = page(addresses.admin, "/metrics").await;
        assert!(text.starts_with("HTTP/1.1 200") && (hits(&text, limit) || hits(&text, "connections_max")), "{port}");
    }
    one.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_caller_without_a_key_may_send_and_hold_only_little() {
    let settings = [("api.public_namespaces", "shop"), ("limits.anonymous_budget", "4MiB")];
    let nodes = Guarded::start(1, &settings).await;
    let addresses = nodes.cluster.servers()[0].addresses().clone();
    for path in ["/readyz", "/healthz"] {
        assert!(page(addresses.client, path).await.starts_with("HTTP/1.1 200"), "{path}");
    }

    let padding = " ".repeat((64 << 10) + 1);
    let too_large = post("/v1/namespaces/shop/users", "", 1 << 20, &padding);
    let response = until_closed(sending(addresses.client, &too_large).await).await;
    assert!(response.starts_with("HTTP/1.1 413") && response.contains("without an API key"), "{response}");
    let mut health = HealthClient::new(nodes.channel(0));
    let rejected = within(health.check(HealthCheckRequest { service: padding.clone() })).await;
    assert_eq!(rejected.expect_err("too large").code(), Code::ResourceExhausted);
    until_hit(addresses.admin, "client", "anonymous_body_max").await;

    until_closed(sending(addresses.client, &format!("GET /readyz HTTP/1.1\r\nx: {padding}{padding}")).await).await;
    until_hit(addresses.admin, "client", "head_size").await;

    // HEADERS frames of GET /openapi.json. The caller never opens its window for the responses.
    let get = |stream: u8| [b"\0\0\x11\x01\x05\0\0\0", &[stream][..], b"\x82\x86\x04\x0d/openapi.json"].concat();
    let mut hoarder = sending(addresses.client, HTTP_2).await;
    hoarder.write_all(&(0..60).flat_map(|n| get(2 * n + 1)).collect::<Vec<_>>()).await.expect("written");
    until_hit(addresses.admin, "client", "anonymous_budget").await;
    until_closed(hoarder).await;
    within(health.check(HealthCheckRequest::default())).await.expect("other callers are served");
    nodes.cluster.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn unfinished_uploads_fill_the_budget_but_small_requests_are_served() {
    let nodes = Guarded::start(1, &[("limits.message_bytes_max", "512KiB"), ("limits.body_budget", "1MiB")]).await;
    let addresses = nodes.cluster.servers()[0].addresses().clone();
    let upload = sending(addresses.client, &post(TRIGGERS, "app.s", 1 << 20, &" ".repeat(700 << 10))).await;
    until_metric(addresses.admin, "bosingak_budget_used_bytes", "body_budget", 700 << 10).await;

    let mut client = SchedulerServiceClient::new(nodes.channel(0));
    let item = ScheduleRequest { payload: vec![0; 50 << 10].into(), ..after("", "t", HOUR) };
    let batch = BatchScheduleRequest { items: vec![item.clone(); 8] };
    let rejected = within(client.batch_schedule(by("app.s", batch.clone()))).await;
    assert_eq!(reason(rejected), (Code::ResourceExhausted, "OVERLOADED".into()));
    let second = post(TRIGGERS, "app.s", 1 << 20, &" ".repeat((128 << 10) + 1));
    assert!(until_closed(sending(addresses.client, &second).await).await.starts_with("HTTP/1.1 429"));
    until_hit(addresses.admin, "client", "body_budget").await;
    within(client.schedule(by("app.s", item))).await.expect("a small request");

    drop(upload);
    until(async || client.batch_schedule(by("app.s", batch.clone())).await.ok()).await;
    nodes.cluster.shutdown().await;
}
