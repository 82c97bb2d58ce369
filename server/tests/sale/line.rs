//! The waiting line as browsers see it: polls at any node, tokens instead of keys, other sites, and streams.

use futures::StreamExt;
use futures::future::{join_all, try_join_all};
use proto::sale::v1;
use reqwest::Method;
use serde_json::{Value, json};
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;
use tokio_tungstenite::tungstenite::client::IntoClientRequest;
use tokio_tungstenite::tungstenite::{Message, protocol::CloseFrame};
use tokio_tungstenite::{MaybeTlsStream, WebSocketStream, connect_async};

use super::{SALES, Three, open, refused};
use crate::grpc::keys::write_keys;
use crate::http::support::{Answer, Http, with_json};
use crate::support::{until, within};
use crate::world::{NOON_BEFORE, World};

const SITE: &str = "https://tickets.example";

/// Fails if a second tab gets a second place in the line, or if polls, duplicates or rejections are written to the log.
#[tokio::test(flavor = "multi_thread")]
async fn a_user_has_one_place_and_polls_write_nothing() {
    let mut sale = open(10);
    (sale["opensAt"], sale["line"]) = ("2090-01-01T00:00:00Z".into(), json!({ "waitingMax": 1_000 }));
    let three = Three::with_replicas(3, sale).await;
    let join = |node, user: usize| {
        three.at(node).send(v1::JoinLineRequest {
            sale_id: "spring".into(),
            user_id: user.to_string(),
            ..Default::default()
        })
    };
    let tabs = try_join_all((0..7).map(|node| join(node, 0))).await.expect("joined");
    assert!(tabs.iter().all(|tab| tab.token == tabs[0].token));
    assert_eq!(tabs.iter().filter(|tab| !tab.replayed).count(), 1);
    let joining = futures::stream::iter(0..1_000).map(async |user| join(user, user).await.expect("joined"));
    let joined: Vec<_> = joining.buffered(64).collect().await;

    // Every entry with a command moves the watermark. The blank entry of a new leader does not.
    let written = || {
        let partitions = three.cluster.servers().iter().map(|one| one.node().partition_of("default", "spring"));
        partitions.filter_map(|partition| Some(partition.local_replica()?.published_state().watermark())).max()
    };
    let before = written();
    let poll = async |node, token: &str, seen| {
        let request = v1::GetPlaceRequest { sale_id: "spring".into(), token: token.into(), seen, ..Default::default() };
        three.at(node).send(request).await.expect("answered").place.expect("a place")
    };
    for (node, some) in joined.chunks(50).enumerate() {
        for place in join_all(some.iter().map(|one| poll(node, &one.token, None))).await {
            assert_eq!((u64::from(place.position), place.free, place.may_enter), (place.number, 10, false));
            assert!((8_000..=12_000).contains(&place.poll_after_ms));
        }
    }
    assert_eq!(poll(0, &joined[999].token, Some(7)).await.position, 7, "never above what was seen");
    assert_eq!(
        u64::from(poll(1, &joined[999].token, Some(0)).await.position),
        joined[999].place.as_ref().unwrap().number,
        "as the leader says"
    );
    assert!(join(1, 0).await.expect("the same place").replayed);
    assert_eq!(refused(join(2, 1_000).await), "LINE_FULL");
    assert_eq!(written(), before);
    within(three.cluster.shutdown()).await;
}

/// A node that requires API keys, with two sales that admit one user at a time.
struct Shop {
    world: World,
    http: Http,
}

impl Shop {
    async fn open() -> Shop {
        let dir = tempfile::tempdir().expect("a directory");
        let keys = dir.path().join("keys.toml");
        write_keys(&keys, &["service"]);
        let world = World::open(dir, NOON_BEFORE, |config| {
            (config.api_keys_file, config.allowed_origins) = (Some(keys), vec![SITE.into()])
        })
        .await;
        let shop = Shop { http: Http::of(&world.one).await, world };
        let mut sale = open(10);
        sale["line"] = json!({ "activeMax": 1, "activeFor": "10s" });
        for id in ["spring", "autumn"] {
            until(async || (shop.with_key(Method::PUT, id, sale.clone()).await.status == 200).then_some(())).await;
        }
        shop
    }

    async fn with_key(&self, method: Method, path: &str, body: Value) -> Answer {
        self.http
            .send(
                with_json(self.http.request(method, &format!("{SALES}/{path}")), body).bearer_auth("service.service!"),
            )
            .await
    }

    async fn with_token(&self, method: Method, path: &str, token: &str, body: Value) -> Answer {
        let request =
            self.http.request(method, &format!("{SALES}/{path}")).header("line-token", token).header("origin", SITE);
        self.http.send(with_json(request, body)).await
    }

    async fn join(&self, user: &str) -> String {
        let joined = self.with_key(Method::POST, "spring/line/join", json!({ "userId": user })).await;
        assert_eq!(joined.status, 201, "{joined:?}");
        joined.json["token"].as_str().expect("a token").to_owned()
    }
}

/// Fails if a token gives access to more than its own place, or if a page of another origin can read a response.
#[tokio::test(flavor = "multi_thread")]
async fn a_token_is_good_for_its_own_place_only() {
    let shop = Shop::open().await;
    let (kim, lee) = (shop.join("kim").await, shop.join("lee").await);
    let mixed = format!("{}.{}", kim.rsplit_once('.').expect("parts").0, lee.rsplit_once('.').expect("parts").1);
    for (method, path, token, body, status) in [
        (Method::GET, "spring/line", lee.as_str(), json!({}), 200),
        (Method::POST, "spring/line/enter", &lee, json!({}), 403),
        (Method::GET, "spring/line?userId=kim", "", json!({}), 401),
        (Method::GET, "spring/line?userId=kim&token=", &lee, json!({}), 400),
        (Method::GET, "spring/line/watch?userId=kim&token=", &lee, json!({}), 400),
        (Method::POST, "spring/line/leave", &lee, json!({ "userId": "kim", "token": "" }), 400),
        (Method::POST, "spring/line/leave", &mixed, json!({}), 401),
        (Method::GET, "autumn/line", &lee, json!({}), 401),
        (Method::POST, "spring/line/join", &lee, json!({ "userId": "park" }), 401),
        (Method::GET, "spring/orders/order-1/watch", &lee, json!({}), 401),
        (Method::POST, "spring/line/leave", &kim, json!({}), 200),
    ] {
        let answer = shop.with_token(method, path, token, body).await;
        assert_eq!((answer.status, answer.header("access-control-allow-origin")), (status, SITE), "{path}: {answer:?}");
    }
    assert_ne!(shop.join("kim").await, kim);
    let old = shop.http.get(&format!("{SALES}/spring/line?token={kim}")).await;
    assert_eq!((&old.json["state"], old.header("cache-control")), (&json!("PLACE_STATE_EXPIRED"), "no-store"));

    let hasty = until(async || {
        Some(shop.with_token(Method::GET, "spring/line", &lee, json!({})).await).filter(|poll| poll.status != 200)
    })
    .await;
    assert_eq!((hasty.reason(), hasty.header("retry-after")), ((429, "OVERLOADED"), "1"));
    assert_eq!(
        shop.with_token(Method::POST, "spring/line/enter", &lee, json!({})).await.json["state"],
        "PLACE_STATE_ACTIVE"
    );

    for (site, is_allowed) in [(SITE, true), ("https://other.example", false)] {
        let preflight = shop.http.request(Method::OPTIONS, &format!("{SALES}/spring/line")).header("origin", site);
        let answer = within(preflight.header("access-control-request-method", "GET").send()).await.expect("answered");
        assert_eq!(
            (answer.status().as_u16(), answer.headers().contains_key("access-control-allow-origin")),
            (200, is_allowed)
        );
        assert_eq!(answer.headers()["vary"], "origin, access-control-request-headers");
        let mut request = socket_url(&shop, &kim).into_client_request().expect("a request");
        request.headers_mut().insert("origin", site.parse().expect("a value"));
        assert_eq!(within(connect_async(request)).await.is_ok(), is_allowed);
    }
    for (path, reason) in [("/v1/namespaces/default/wallets/kim", "NOT_CONFIGURED"), ("/try", "PERMISSION_DENIED")] {
        assert_eq!(
            shop.http.send(shop.http.request(Method::GET, path).bearer_auth("service.service!")).await.reason().1,
            reason
        );
    }
    shop.world.one.stop().await;
}

fn socket_url(shop: &Shop, token: &str) -> String {
    format!("{}{SALES}/spring/line/socket?token={token}", shop.http.base.replace("http", "ws"))
}

/// Fails if the event stream or the WebSocket misses a state, or stays open after the place has expired.
#[tokio::test(flavor = "multi_thread")]
async fn events_and_a_socket_report_the_same_places() {
    let shop = Shop::open().await;
    let (kim, lee) = (shop.join("kim").await, shop.join("lee").await);
    let watch = || shop.http.request(Method::GET, &format!("{SALES}/spring/line/watch?token={lee}"));
    let mut events = within(watch().send()).await.expect("a stream");
    let (mut socket, _) = within(connect_async(socket_url(&shop, &lee))).await.expect("a socket");
    let mut text = String::new();
    for (number, (call, state, position)) in [
        (None, "PLACE_STATE_WAITING", 1),
        (Some(("leave", &kim)), "PLACE_STATE_WAITING", 0),
        (Some(("enter", &lee)), "PLACE_STATE_ACTIVE", 0),
        (Some(("leave", &lee)), "PLACE_STATE_EXPIRED", 0),
    ]
    .into_iter()
    .enumerate()
    {
        if let Some((verb, token)) = call {
            assert_eq!(
                shop.with_token(Method::POST, &format!("spring/line/{verb}"), token, json!({})).await.status,
                200
            );
        }
        while text.matches("data: ").count() <= number || !text.ends_with("\n\n") {
            text += std::str::from_utf8(&within(events.chunk()).await.expect("open").expect("more")).expect("UTF-8");
        }
        let event = text.lines().filter_map(|line| line.strip_prefix("data: ")).nth(number).expect("data");
        let message = until(async || socket.next().await.expect("open").ok().filter(|message| message.is_text())).await;
        let [event, message] =
            [event, message.to_text().expect("text")].map(|text| serde_json::from_str::<Value>(text).expect("JSON"));
        for place in [&event, &message["place"]] {
            assert_eq!((&place["state"], &place["position"]), (&json!(state), &json!(position)));
        }
    }
    assert_eq!(close_code(socket).await, 1000);
    assert!(within(events.chunk()).await.expect("a clean end").is_none());
    let id = text.lines().find_map(|line| line.strip_prefix("id: ")).expect("the last one has an id");
    assert_eq!(within(watch().header("last-event-id", id).send()).await.expect("answered").status(), 204);
    shop.world.one.stop().await;
}

/// Fails if a stream ends, or keeps showing ACTIVE, when the user goes to the end of the line.
#[tokio::test(flavor = "multi_thread")]
async fn a_stream_follows_a_user_to_the_end_of_the_line() {
    let shop = Shop::open().await;
    let mut sale = open(10);
    sale["line"] = json!({ "activeMax": 1, "activeFor": "10s", "rejoinMax": 1 });
    assert_eq!(shop.with_key(Method::PUT, "spring", sale).await.json["line"]["rejoinMax"], 1);
    let (kim, _) = (shop.join("kim").await, shop.join("lee").await);
    shop.with_token(Method::POST, "spring/line/enter", &kim, json!({})).await;
    let (mut socket, _) = within(connect_async(socket_url(&shop, &kim))).await.expect("a socket");
    let mut next = async || {
        let message = until(async || socket.next().await.expect("open").ok().filter(|message| message.is_text())).await;
        let place = serde_json::from_str::<Value>(message.to_text().expect("text")).expect("JSON")["place"].take();
        json!([place["state"], place["rejoins"]])
    };
    assert_eq!(next().await, json!(["PLACE_STATE_ACTIVE", 0]));
    let clock = shop.world.one.server.node().clock();
    assert!(clock.advance_to_if_virtual(clock.wall_time().after(scheduler::time::Delay::from_secs(10))));
    assert_eq!(next().await, json!(["PLACE_STATE_WAITING", 1]));
    assert_eq!(shop.with_key(Method::POST, "spring/line/join", json!({ "userId": "kim" })).await.json["token"], kim);
    shop.world.one.stop().await;
}

/// Reads to the end of the socket, and returns the code of the server's close frame.
async fn close_code(socket: WebSocketStream<MaybeTlsStream<TcpStream>>) -> u16 {
    let code = async |message| match message {
        Ok(Message::Close(Some(CloseFrame { code, .. }))) => Some(u16::from(code)),
        _ => None,
    };
    let codes: Vec<u16> = within(socket.filter_map(code).collect()).await;
    *codes.first().expect("a close frame with a code")
}

#[tokio::test(flavor = "multi_thread")]
async fn the_close_code_names_the_reason() {
    let shop = Shop::open().await;
    let connect =
        async |user: &str| within(connect_async(socket_url(&shop, &shop.join(user).await))).await.expect("a socket").0;
    // Raw frames. A mask of zeros leaves the payload unchanged.
    let large = [&[0x81, 0xfe, 0x10, 0, 0, 0, 0, 0][..], &[b'x'; 4_096]].concat();
    let cases: [(&str, &[u8], u16); 4] = [
        ("too-large", &large, 1009),
        ("not-utf-8", &[0x81, 0x81, 0, 0, 0, 0, 0xff], 1007),
        ("unmasked", &[0x81, 0], 1002),
        ("client-closes", &[0x88, 0x82, 0, 0, 0, 0, 0x03, 0xe8], 1000),
    ];
    join_all(cases.map(async |(name, frame, expected)| {
        let mut socket = connect(name).await;
        socket.get_mut().write_all(frame).await.expect("written");
        assert_eq!(close_code(socket).await, expected, "{name}");
    }))
    .await;
    let socket = connect("kim").await;
    assert_eq!(tokio::join!(shop.world.one.stop(), close_code(socket)).1, 1001);
}
