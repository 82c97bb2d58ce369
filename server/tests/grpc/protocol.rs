//! Standard gRPC and HTTP/2 behaviour that clients rely on: health checks, reflection, cancelled calls and shutdown.

use prost::Message;
use proto::admin::v1 as admin;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tonic::{Code, Streaming};
use tonic_health::pb::health_check_response::ServingStatus;
use tonic_health::pb::health_client::HealthClient;
use tonic_health::pb::{HealthCheckRequest, HealthCheckResponse};
use tonic_reflection::pb::v1alpha as reflection;

use crate::support::{One, page, reason, within};

async fn next(watch: &mut Streaming<HealthCheckResponse>) -> Option<ServingStatus> {
    within(watch.message()).await.ok()?.map(|answer| answer.status())
}

#[tokio::test(flavor = "multi_thread")]
async fn health_covers_every_service_and_reports_each_change_once() {
    let one = One::start().await;
    let mut health = HealthClient::new(one.channel.clone());
    let of = |service: &str| HealthCheckRequest { service: service.into() };
    for service in protojson::DESCRIPTOR_POOL.services() {
        assert_eq!(health.check(of(service.full_name())).await.unwrap().into_inner().status(), ServingStatus::Serving);
    }
    assert_eq!(health.check(of("nothing")).await.unwrap_err().code(), Code::NotFound);
    let mut watch = async |service| health.watch(of(service)).await.unwrap().into_inner();
    let (mut process, mut gifts, mut unknown) =
        (watch("").await, watch("bosingak.gift.v1.GiftService").await, watch("nothing").await);
    assert_eq!(next(&mut unknown).await, Some(ServingStatus::ServiceUnknown));
    assert_eq!(next(&mut process).await, Some(ServingStatus::Serving));
    assert_eq!(next(&mut gifts).await, Some(ServingStatus::Serving));
    for (drained, status, ready) in [(true, ServingStatus::NotServing, "503"), (false, ServingStatus::Serving, "200")] {
        one.server.node().cluster().drained_nodes.set(one.server.node().raft().id(), drained);
        assert_eq!(next(&mut gifts).await, Some(status));
        assert!(page(one.server.addresses().admin, "/readyz").await.starts_with(&format!("HTTP/1.1 {ready}")));
    }
    one.stop().await;
    for watch in [&mut process, &mut gifts] {
        assert_eq!((next(watch).await, next(watch).await), (Some(ServingStatus::NotServing), None));
    }
    assert_eq!(reason(unknown.message().await), (Code::Unavailable, "SHUTTING_DOWN".into()));
}

#[tokio::test(flavor = "multi_thread")]
async fn older_tools_have_reflection_too() {
    let one = One::start().await;
    let list = reflection::server_reflection_request::MessageRequest::ListServices(String::new());
    let request = reflection::ServerReflectionRequest { message_request: Some(list), ..Default::default() };
    let mut client = reflection::server_reflection_client::ServerReflectionClient::new(one.channel.clone());
    let answer = client.server_reflection_info(tokio_stream::once(request)).await.unwrap().into_inner().message().await;
    assert!(format!("{answer:?}").contains("bosingak.v1.SchedulerService"), "{answer:?}");
}

/// Like grpcurl, builds a pool from the reflected file of each detail and from the files that it imports.
#[tokio::test(flavor = "multi_thread")]
async fn error_details_can_be_decoded_through_reflection() {
    use reflection::server_reflection_request::MessageRequest::{FileByFilename, FileContainingSymbol};
    use reflection::server_reflection_response::MessageResponse::FileDescriptorResponse;
    let one = One::start().await;
    let status = within(one.scheduler().schedule(proto::v1::ScheduleRequest::default())).await.unwrap_err();
    let details = proto::RpcStatus::decode(status.details()).unwrap().details;
    let name = |any: &prost_types::Any| any.type_url.rsplit('/').next().unwrap().to_owned();
    let others = ["google.rpc.Status", "google.rpc.RetryInfo", "bosingak.v1.Receipt"].map(String::from);
    let mut pending: Vec<_> = details.iter().map(name).chain(others).map(FileContainingSymbol).collect();
    let mut client = reflection::server_reflection_client::ServerReflectionClient::new(one.channel.clone());
    let mut files = std::collections::BTreeMap::new();
    while let Some(next) = pending.pop() {
        let request = reflection::ServerReflectionRequest { message_request: Some(next.clone()), ..Default::default() };
        let mut responses = client.server_reflection_info(tokio_stream::once(request)).await.unwrap().into_inner();
        let response = within(responses.message()).await.ok().flatten().and_then(|it| it.message_response);
        let Some(FileDescriptorResponse(found)) = response else { panic!("{next:?} is unknown") };
        let file = prost_types::FileDescriptorProto::decode(found.file_descriptor_proto[0].as_slice()).unwrap();
        pending.extend(file.dependency.iter().filter(|name| !files.contains_key(*name)).cloned().map(FileByFilename));
        files.insert(file.name().to_owned(), file);
    }
    let mut pool = prost_reflect::DescriptorPool::new();
    pool.add_file_descriptor_protos(files.into_values()).unwrap();
    let decode = |any: &prost_types::Any| {
        let descriptor = pool.get_message_by_name(&name(any)).unwrap();
        prost_reflect::DynamicMessage::decode(descriptor, any.value.as_slice()).unwrap()
    };
    let decoded = serde_json::to_string(&details.iter().map(decode).collect::<Vec<_>>()).unwrap();
    assert!(decoded.contains(r#""reason":"INVALID_FIELD""#) && decoded.contains(r#""field":"topic""#), "{decoded}");
}

/// The rejection must not be MEMBERSHIP_BUSY, which clients would retry.
#[tokio::test(flavor = "multi_thread")]
async fn removing_the_last_voter_is_rejected_permanently() {
    for replicas in [None, Some(3)] {
        let (dir, clock) = (tempfile::tempdir().unwrap(), node::time::clock::Clock::real());
        let one = One::single(dir, clock, |config| config.initial_replica_count = replicas).await;
        let refused =
            within(one.admin().remove_node(admin::RemoveNodeRequest { node: one.server.node().raft().id() })).await;
        assert_eq!(reason(refused), (Code::InvalidArgument, "INVALID_FIELD".into()), "{replicas:?}");
    }
}

/// After a stall, a node reads many already cancelled calls at once. Both of its HTTP/2 ports must still serve the next
/// call.
#[tokio::test(flavor = "multi_thread")]
async fn calls_that_timed_out_in_a_stall_do_not_cut_their_connection() {
    const HEADERS: u8 = 1;
    const RESET: u8 = 3;
    const SETTINGS: u8 = 4;
    const GO_AWAY: u8 = 7;
    let frame = |kind, flags, stream: u32, body: &[u8]| {
        [&[0, 0, body.len() as u8, kind, flags][..], &stream.to_be_bytes(), body].concat()
    };
    let get = |stream| frame(HEADERS, 5, stream, b"\x82\x86\x84\x01\x01a");
    let mut sent = [&b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"[..], &frame(SETTINGS, 0, 0, &[])].concat();
    for stream in (1..301).step_by(2) {
        sent.extend([get(stream), frame(RESET, 0, stream, &[0, 0, 0, 8])].concat());
    }
    sent.extend(get(301));
    let one = One::start().await;
    for address in [one.server.addresses().client, one.server.addresses().peers] {
        let mut connection = TcpStream::connect(address).await.unwrap();
        connection.write_all(&sent).await.unwrap();
        let mut head = [0; 9];
        while head[3] != HEADERS || head[5..] != 301_u32.to_be_bytes() {
            within(connection.read_exact(&mut head)).await.unwrap();
            assert_ne!(head[3], GO_AWAY);
            connection.read_exact(&mut vec![0; u16::from_be_bytes([head[1], head[2]]).into()]).await.unwrap();
        }
    }
}

/// No executor handles the payment, so the call waits for most of its 4 s. The node stops only after it has responded.
#[tokio::test(flavor = "multi_thread")]
async fn a_call_has_all_of_the_grace_when_its_node_stops() {
    use crate::world::{World, reservation};
    let world = World::without_executors(|config| {
        config.shutdown_grace = std::time::Duration::from_secs(15);
        config.call_timeout = std::time::Duration::from_secs(4);
    })
    .await;
    world.put_product("coffee", 4_500).await;
    let mut gifts = world.gifts();
    let call = tokio::spawn(async move { gifts.reserve(reservation("gift-1")).await });
    let get = proto::gift::v1::GetGiftRequest { gift_id: "gift-1".into(), ..Default::default() };
    crate::support::until(async || world.gifts().get_gift(get.clone()).await.ok()).await;
    world.one.stop().await;
    // A node that had closed its store would return NO_QUORUM. On a slow machine the call itself may time out.
    if let Err(status) = call.await.unwrap() {
        assert!(status.message().contains("not answered within"), "{status:?}");
    }
}
