//! Connections between nodes.

use std::net::SocketAddr;
use std::time::Duration;

use futures::StreamExt;
use hyper_util::rt::TokioIo;
use node::security::tls::Tls;
use proto::admin::v1::AddNodeRequest;
use raft::Transport;
use server::start::{Listeners, Server};
use tls::Connector;
use tokio::io::AsyncReadExt;
use tokio::net::TcpStream;
use tonic::metadata::MetadataValue;
use tonic::transport::{Channel, Endpoint};

use super::{Files, Nodes, assert_mentions};
use crate::support::{PATIENCE, after, channel, until, within};

const NODE_1: &str = "node-1.bosingak.internal";

/// The fields of `Frame` and `SnapshotFrame` in peer.proto that these tests need.
#[derive(Clone, prost::Message)]
struct Frame {
    #[prost(message, optional, boxed, tag = "1")]
    begin: Option<Box<Frame>>,
    #[prost(uint64, tag = "3")]
    from: u64,
    #[prost(message, optional, tag = "6")]
    snapshot_refusal: Option<String>,
    #[prost(message, optional, tag = "13")]
    vote: Option<()>,
    #[prost(message, optional, tag = "22")]
    refusal: Option<String>,
}

fn connect(address: SocketAddr, connector: Connector) -> Channel {
    Endpoint::from_shared(format!("http://{address}")).unwrap().connect_with_connector_lazy(tower::service_fn(
        move |_| {
            let connector = connector.clone();
            async move {
                std::io::Result::Ok(TokioIo::new(connector.connect(NODE_1, TcpStream::connect(address).await?).await?))
            }
        },
    ))
}

/// Opens a peer stream as node `introduced` and sends one frame from node `sender`. Returns why the frame was rejected.
async fn send(channel: Channel, lane: &str, introduced: u64, sender: u64) -> Result<String, tonic::Status> {
    let frame = Frame { from: sender << 32 | 1, vote: Some(()), ..Frame::default() };
    let frame = if lane == "Snapshot" { Frame { begin: Some(frame.into()), ..Frame::default() } } else { frame };
    let mut request = tonic::Request::new(futures::stream::iter([frame]).chain(futures::stream::pending()));
    request.metadata_mut().insert_bin("bosingak-cluster-bin", MetadataValue::from_bytes(b"bosingak"));
    request.metadata_mut().insert("bosingak-node", introduced.into());
    let mut grpc = tonic::client::Grpc::new(channel);
    grpc.ready().await.unwrap();
    let path = format!("/bosingak.peer.Peer/{lane}").parse().unwrap();
    let mut answers = within(grpc.streaming(request, path, tonic_prost::ProstCodec::default())).await?.into_inner();
    let answer: Frame = within(answers.message()).await?.unwrap();
    Ok(answer.refusal.or(answer.snapshot_refusal).unwrap())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_peer_is_the_node_that_its_certificate_names() {
    let files = Files::new();
    let nodes = Nodes::start(&files, 1, &[]).await;
    let (port, raft) = (nodes.servers[0].addresses().peers, nodes.servers[0].node().raft());
    let state = || {
        let terms: Vec<_> = raft.group_statuses().iter().map(|group| group.leadership.term).collect();
        (std::fs::read(files.path("data-1/HEARD")).unwrap(), raft.members(), terms)
    };
    let before = state();
    let with = |pair: Result<_, _>| connect(port, files.connector(Some(pair.unwrap())));
    for (stranger, channel) in [
        ("no TLS", channel(&port.to_string())),
        ("no certificate", connect(port, files.connector(None))),
        ("another CA", with(files.public.issue_node_certificate(2, &[]))),
        ("a caller's certificate", with(files.authority.issue_client_certificate("node-2.bosingak.internal"))),
        ("two nodes in one", with(files.authority.issue_node_certificate(2, &["node-3.bosingak.internal".into()]))),
    ] {
        assert!(send(channel, "Control", 2, 2).await.is_err(), "{stranger}");
    }
    let second = with(files.authority.issue_node_certificate(2, &[]));
    for lane in ["Log", "Control", "Snapshot"] {
        assert_mentions(
            send(second.clone(), lane, 3, 3).await.unwrap_err(),
            &["certificate of node 2", "claims to be node 3"],
        );
        assert_eq!(
            send(second.clone(), lane, 2, 3).await.unwrap(),
            "node 2 sent a message for a replica of node 3",
            "{lane}"
        );
    }
    assert_eq!(state(), before);

    // A peer may open eight connections, plus one for each of the three partitions.
    let third = files.connector(Some(files.authority.issue_node_certificate(3, &[]).unwrap()));
    let served = async || {
        let mut stream = third.connect(NODE_1, TcpStream::connect(port).await.unwrap()).await.unwrap();
        within(stream.read_u8()).await.is_ok().then_some(stream)
    };
    let mut open = Vec::new();
    for _ in 0..13 {
        open.extend(served().await);
    }
    assert_eq!(open.len(), 11);
    drop(open);
    until(served).await;

    // The connecting node checks the certificate too, and does not fall back to plain text even in `migrate` mode.
    let caller = Tls::load_certificates(&files.config(2, &[("tls.mode", "migrate")]).unwrap()).unwrap();
    for address in [port.to_string(), nodes.first().to_string()] {
        assert!(caller.connect(1, &address).await.is_ok());
        assert_mentions(caller.connect(3, &address).await.err().unwrap(), &["node-3.bosingak.internal", NODE_1]);
    }
    drop(second);
    nodes.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_with_the_wrong_certificate_is_not_added() {
    let (files, foreign) = (Files::new(), Files::new());
    let nodes = Nodes::start(&files, 1, &[]).await;
    let operator = files.operator(&[]).endpoints([nodes.first().to_string()]).timeout(PATIENCE);
    let operator = operator.attempt_timeout(PATIENCE).connect_lazy().unwrap();
    for (files, node, words) in [(&foreign, 2, "was not issued by a CA"), (&files, 3, "node-3.bosingak.internal")] {
        let config = files.config(node, &[("cluster.join", "true")]).unwrap();
        let listeners = Listeners::bind(&config).await.unwrap();
        let new = Server::start(config, listeners, nodes.clock.clone()).await.unwrap();
        let (endpoint, peer_endpoint) = (new.addresses().client.to_string(), new.addresses().peers.to_string());
        let error = operator.add_node(AddNodeRequest { node: 2, endpoint, peer_endpoint }).await.unwrap_err();
        assert_mentions(error, &["cannot add node 2", words, "WRONG_STATE"]);
        new.stop_without_handover().await;
    }
    nodes.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn replicated_and_forwarded_calls_can_be_read_only_without_tls() {
    for (mode, readable) in [("off", true), ("on", false)] {
        let files = Files::new();
        let nodes = Nodes::start(&files, 3, &[("tls.mode", mode)]).await;
        let key =
            client::Access::read(files.folder.access_file_path("operator")).unwrap().api_key().unwrap().to_owned();
        let builder = if readable { client::Client::builder().api_key(key) } else { files.operator(&[]) };
        // Two of the three nodes forward the call.
        for server in &nodes.servers {
            let client = builder
                .clone()
                .endpoints([server.addresses().client.to_string()])
                .routing(false)
                .connect_lazy()
                .unwrap();
            let mut request = after("secret-id", "secret-topic", Duration::from_secs(60));
            request.payload = "010-1234-5678".into();
            client.schedule_request(request).await.unwrap();
        }
        let traffic = String::from_utf8_lossy(&nodes.traffic.lock()).into_owned();
        // API keys travel in compressed headers, so search for the HTTP/2 preface that precedes them.
        for text in ["secret-id", "secret-topic", "010-1234-5678", "PRI * HTTP/2.0"] {
            assert_eq!(traffic.contains(text), readable, "{text} with tls.mode = {mode}");
        }
        nodes.stop().await;
    }
}
