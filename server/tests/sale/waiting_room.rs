//! The waiting-room page, on nodes that require API keys.

use std::path::Path;
use std::sync::Arc;

use axum::Router;
use axum::extract::State;
use axum::response::Html;
use axum::routing::post;
use futures::future::{join_all, try_join_all};
use node::Node;
use node::config::{Config, WaitingRoomConfig};
use node::security::gift_vault::GiftVault;
use node::time::clock::Clock;
use server::start::Server;
use tokio::net::TcpListener;
use tokio::sync::Mutex;

use crate::grpc::keys::write_keys;
use crate::http::tools::Tools;
use crate::support::{One, bind_members, page, until, within};

/// Fails if a node without `waiting_room.return_urls` does not serve the page, or lets a link choose an address.
#[tokio::test(flavor = "multi_thread")]
async fn the_waiting_room_allows_no_return_address_by_default() {
    let one = One::start().await;
    let address = one.server.addresses().client;
    let served = page(address, "/wait/default/spring?lang=en").await;
    assert!(served.starts_with("HTTP/1.1 200") && served.contains("<html lang=\"en\">"), "{served}");
    assert!(served.contains("data-return-url=\"\""), "{served}");
    let rejected = page(address, "/wait/default/spring?return=https%3A%2F%2Fother.example%2F").await;
    assert!(rejected.starts_with("HTTP/1.1 400") && !rejected.contains("other.example"), "{rejected}");
    one.stop().await;
}

/// Fails if a user loses a place to a reload or a dead node, is not sent to the shop, or sees a broken state.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a browser: ./dev test --slow"]
async fn the_waiting_room_admits_a_user_in_a_browser() {
    let tools = Tools::find();
    let dir = tempfile::tempdir().expect("a directory");
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
    let shop_url = format!("http://{}", listener.local_addr().expect("an address"));
    let servers = start_nodes(dir.path(), &shop_url).await;
    let arguments: Vec<String> = [shop_url].into_iter().chain(servers.iter().map(url_of)).collect();

    // The shop's site also lets the script stop a node.
    let servers = Arc::new(Mutex::new(servers));
    let shop = Router::new().route("/stop-leader", post(stop_leader)).fallback(async || Html("<h1>The shop</h1>"));
    let serving = tokio::spawn(axum::serve(listener, shop.with_state(servers.clone())).into_future());
    tokio::task::spawn_blocking(move || tools.run("waiting-room.mjs", &arguments)).await.expect("every step works");
    serving.abort();
    let left = std::mem::take(&mut *servers.lock().await);
    within(join_all(left.into_iter().map(Server::stop_without_handover))).await;
}

/// Starts three nodes on one virtual clock. Each has another colour, so that the contrast of several is checked.
async fn start_nodes(dir: &Path, shop_url: &str) -> Vec<Server> {
    let (keys, gift_key) = (dir.join("keys.toml"), dir.join("gift.key"));
    write_keys(&keys, &["operator"]);
    GiftVault::from_key_file(&gift_key, true).expect("a key");
    let mut configs = Vec::new();
    for (node, color) in [(1, [0xff, 0xd4, 0x00]), (2, [0x0b, 0x1f, 0x4b]), (3, [0xe8, 0x3e, 0x62])] {
        let return_urls = vec![format!("{shop_url}/buy")];
        configs.push(Config {
            node_id: node,
            partition_count: 2,
            canary_interval: None,
            api_keys_file: Some(keys.clone()),
            gift_key_file: Some(gift_key.clone()),
            waiting_room: WaitingRoomConfig { return_urls, color },
            seller_name: "달빛 티켓".into(),
            ..Config::for_tests(dir.join(format!("node-{node}")))
        });
    }
    let clock = Clock::virtual_starting_now();
    let nodes = bind_members(configs).await.into_iter();
    let starting = nodes.map(|(config, listeners)| Server::start(config, listeners, clock.clone()));
    let servers = within(try_join_all(starting)).await.expect("starts");
    let nodes: Vec<Node> = servers.iter().map(|server| server.node().clone()).collect();
    Node::register_nodes_in_process(&nodes);
    until(async || nodes.iter().all(Node::is_ready).then_some(())).await;
    servers
}

/// Stops the leader of the sale `tour` without a transfer of leadership, and returns its URL.
async fn stop_leader(State(servers): State<Arc<Mutex<Vec<Server>>>>) -> String {
    let mut servers = servers.lock().await;
    let leader = servers.iter().position(|server| server.node().partition_of("default", "tour").is_leader());
    // During an election, any node will do.
    let server = servers.remove(leader.unwrap_or(0));
    let url = url_of(&server);
    server.stop_without_handover().await;
    url
}

fn url_of(server: &Server) -> String {
    format!("http://{}", server.addresses().client)
}
