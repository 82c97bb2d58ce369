//! A node behind a real nginx, with a public and a private address, configured as docs/operations/proxy.md shows.

use std::net::{IpAddr, SocketAddr};
use std::path::{Path, PathBuf};
use std::time::Duration;

use harness::ports::Ports;
use harness::process::{Process, Program};
use jiff::SignedDuration;
use proto::gift::v1::GiftState;
use reqwest::{RequestBuilder, StatusCode, Url};
use rig::{Options, World};
use serde_json::{Value, json};

const PAGE: &str = include_str!("../../../../docs/operations/proxy.md");

/// Finds nginx, and panics if it is missing. `BOSINGAK_NGINX` may name its directory.
fn find_nginx() -> PathBuf {
    let named = std::env::var_os("BOSINGAK_NGINX").unwrap_or_default();
    let path = std::env::var_os("PATH").unwrap_or_default();
    let places = [named.into(), "/usr/sbin".into()].into_iter().chain(std::env::split_paths(&path));
    let found = places.map(|place: PathBuf| place.join("nginx")).find(|program| program.is_file());
    found.expect("nginx is missing: run `./dev test --slow`, or set BOSINGAK_NGINX to its directory")
}

/// The addresses of the proxy.
struct Addresses {
    public: SocketAddr,
    /// A copy of the public server, with the optional location for the API.
    public_with_api: SocketAddr,
    /// It has the optional location with a path prefix.
    private: SocketAddr,
}

fn start_nginx(binary: PathBuf, directory: &Path, addresses: &Addresses, node: SocketAddr) -> Process {
    let Addresses { public, public_with_api, private } = addresses;
    let blocks: Vec<&str> = PAGE.split("```").filter_map(|block| block.strip_prefix("nginx\n")).collect();
    let [servers, api_location, prefix_location] = blocks[..] else { panic!("the page has an untested example") };
    let public_server = between(servers, "listen 80;", "\n}\n");
    let shown = format!("{servers}server {{ listen {public_with_api}; {public_server}\n{api_location}}}")
        .replace("listen 80;", &format!("listen {public};"))
        .replace("listen 10.0.0.9:8080;", &format!("listen {private};\n{prefix_location}"))
        .replace("/var/log/nginx/", "")
        .replace("10.0.0.0/8", "127.0.0.1")
        .replace("10.0.0.1:7300", &node.to_string());
    let shown: Vec<&str> = shown.lines().filter(|line| !line.contains(":7300")).collect();
    let folders = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"].map(|name| format!("{name}_temp_path {name};"));
    // The logs of the `http` block stand for those of a distribution's nginx.conf.
    let text = format!(
        "daemon off; master_process off; pid pid; error_log stderr; events {{}}\n\
         http {{ access_log access.log; error_log error.log; {}\n{}\n}}\n",
        folders.join(" "),
        shown.join("\n")
    );
    let file = directory.join("nginx.conf");
    std::fs::write(&file, text).expect("written");
    let arguments = vec!["-p".into(), directory.into(), "-c".into(), file.into()];
    let log = directory.join("log");
    Process::start(Program { name: "nginx".into(), binary, arguments, environment: Vec::new(), log, piped: false })
        .expect("started")
}

fn between<'a>(text: &'a str, before: &str, after: &str) -> &'a str {
    let rest = text.split_once(before).unwrap_or_else(|| panic!("no {before} in {text}")).1;
    rest.split_once(after).expect("an end").0
}

/// Returns the address after redirects, and the body.
async fn fetch(request: RequestBuilder) -> (Url, String) {
    let response = request.send().await.expect("a response").error_for_status().expect("a success");
    (response.url().clone(), response.text().await.expect("a body"))
}

/// Submits the first form of a page, as a browser does.
async fn submit(http: &reqwest::Client, (url, page): (Url, String), fields: &str) -> (Url, String) {
    let action = url.join(between(&page, " action=\"", "\"")).expect("an address");
    let body = format!("nonce={}{fields}", between(&page, "name=\"nonce\" value=\"", "\""));
    fetch(http.post(action).header("content-type", "application/x-www-form-urlencoded").body(body)).await
}

/// Returns whether nginx has passed a GET on to the node. Its own error pages have its name.
async fn reaches_node(http: &reqwest::Client, proxy: SocketAddr, path: &str) -> bool {
    let response = http.get(format!("http://{proxy}{path}")).send().await.expect("a response");
    !response.text().await.expect("a body").contains("<center>nginx")
}

async fn assert_console_is_private(http: &reqwest::Client, addresses: &Addresses) {
    let line = "/v1/namespaces/default/sales/spring-1/line";
    // nginx matches the last four as public paths, but a node would route them to the console.
    let console_paths = [
        "/",
        "/console",
        "/console/sign-in",
        "/console/console.css",
        "/jobs/console/sign-in",
        "/console/..%2Fgift%2Fa",
        "/console/..%2Fwait%2Fa",
        "/console/..%2Fv1%2Fa",
        &format!("/console/..{}", line.replace('/', "%2F")),
    ];
    for path in console_paths {
        for proxy in [addresses.public, addresses.public_with_api, addresses.private] {
            let response = http.get(format!("http://{proxy}{path}")).send().await.expect("a response");
            let is_success = response.status().is_success();
            let is_console = is_success || response.text().await.expect("a body").contains("console.css");
            assert_eq!(is_console, proxy == addresses.private, "{proxy}{path}");
        }
    }
    for (path, expected) in [
        ("/wait/default/spring-1", [true, true]),
        (line, [true, true]),
        (&format!("{line}/enter"), [true, true]),
        (&format!("{line}/leave"), [true, true]),
        ("/v1/namespaces/default/gifts", [false, true]),
        ("/gift/..%2Fconsole/sign-in", [false, false]),
        ("/metrics", [false, false]),
    ] {
        for (proxy, expected) in [addresses.public, addresses.public_with_api].into_iter().zip(expected) {
            assert_eq!(reaches_node(http, proxy, path).await, expected, "{proxy}{path}");
        }
    }
    let outsider = reqwest::Client::builder().local_address(IpAddr::from([127, 0, 0, 2])).build().expect("a client");
    for path in ["/console/sign-in", "/jobs/console/sign-in"] {
        assert!(!reaches_node(&outsider, addresses.private, path).await, "{path}");
    }
}

async fn assert_token_is_not_logged(http: &reqwest::Client, addresses: &Addresses, directory: &Path, token: &str) {
    for (proxy, path) in [(addresses.public, "gift"), (addresses.public, "mistyped"), (addresses.private, "jobs/g")] {
        let link = format!("http://{proxy}/{path}/{token}");
        http.get(&link).header("referer", &link).send().await.expect("a response");
        // nginx reports a body that is too large as an error. It may close the connection before the response is read.
        let _ = http.post(&link).body(vec![b'a'; 2 << 20]).send().await;
    }
    let read = |name: &str| std::fs::read_to_string(directory.join(name)).expect("a log");
    http.get(format!("http://{}/v1/last", addresses.private)).send().await.expect("a response");
    let is_logged = || async { read("bosingak.log").contains("/v1/last").then_some(()).ok_or("no line") };
    harness::wait::until("the last request in the log", Duration::from_secs(20), is_logged).await.expect("logged");
    for name in ["bosingak.log", "access.log", "error.log"] {
        assert!(!read(name).contains(token), "{name}: {}", read(name));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_console_is_private_and_the_api_and_gifts_work_under_a_prefix() {
    let binary = find_nginx();
    let world = World::start(Options { nodes: 1, executors: 1, ..Options::default() }).await.expect("started");
    let (directory, mut ports) = (tempfile::tempdir().expect("a directory"), Ports::reserve().expect("ports"));
    let [public, public_with_api, private] = [(); 3].map(|()| ports.take().expect("a port"));
    let addresses = Addresses { public, public_with_api, private };
    let nginx = start_nginx(binary, directory.path(), &addresses, world.addresses()[0]);
    #[expect(deprecated, reason = "ring lacks post-quantum algorithms, but builds without cmake")]
    let _ = rustls::crypto::ring::default_provider().install_default();
    let http = reqwest::Client::new();
    let base = format!("http://{private}/jobs");
    let get = |path: &str| http.get(format!("{base}{path}"));
    let post = |path: &str, body: Value| {
        let request = http.post(format!("{base}/v1/namespaces/default/{path}"));
        request.header("content-type", "application/json").body(body.to_string())
    };
    let ready = harness::wait::until("/readyz through nginx", Duration::from_secs(20), || async {
        get("/readyz").send().await.and_then(reqwest::Response::error_for_status)
    });
    ready.await.unwrap_or_else(|error| panic!("{error}: {}", nginx.log_tail(20)));
    assert_console_is_private(&http, &addresses).await;

    let (docs, _) = fetch(get("/docs")).await;
    assert_eq!(docs.path(), "/jobs/docs/");
    let (_, script) = fetch(get("/docs/swagger-initializer.js")).await;
    let (_, document) = fetch(http.get(docs.join(between(&script, "\"url\": \"", "\"")).expect("an address"))).await;
    assert_eq!(serde_json::from_str::<Value>(&document).expect("JSON")["servers"], json!([{ "url": "/jobs" }]));

    world.put_on_sale("coffee", "cafe", "coffee", 4_500).await.expect("on sale");
    crate::story::reserve(&world, "gift-behind-nginx", "010-3333-0001").await;
    world.clock().advance_by(SignedDuration::from_hours(1)).await.expect("moved");
    world.until_state("gift-behind-nginx", GiftState::Sent).await.expect("sent");
    let link = world.links("010-3333-0001").remove(0);
    let token = link.rsplit('/').next().expect("a token");

    // This location of the configuration sends no prefix, and hides `/g/`.
    let (url, page) = submit(&http, fetch(http.get(format!("http://{public}/gift/{token}"))).await, "").await;
    assert_eq!(url.path(), format!("/gift/{token}"));
    world.until_state("gift-behind-nginx", GiftState::Accepted).await.expect("accepted");
    let transfer = url.join(between(&page, "class=\"button quiet\" href=\"", "\"")).expect("an address");
    assert_eq!(transfer.path(), format!("/gift/{token}/transfer"));

    let (form, recipient) = (fetch(get(&format!("/g/{token}/transfer"))).await, "&name=Park&contact=010-3333-0002");
    let (url, page) = submit(&http, form, recipient).await;
    let confirm = url.join(between(&page, " action=\"", "\"")).expect("an address");
    assert_eq!(confirm.path(), format!("/jobs/g/{token}/transfer/confirm"));
    assert_token_is_not_logged(&http, &addresses, directory.path(), token).await;

    // The libraries encode an id as one segment, which nginx must neither decode nor normalize.
    fetch(post("triggers", json!({ "id": "a//../{b}%?", "topic": "later", "when": { "after": "1h" } }))).await;
    for (proxy, prefix) in [(private, ""), (private, "/jobs"), (public_with_api, "")] {
        let triggers = format!("http://{proxy}{prefix}/v1/namespaces/default/triggers");
        let (_, trigger) = fetch(http.get(format!("{triggers}/a%2F%2F..%2F%7Bb%7D%25%3F"))).await;
        assert!(trigger.contains(r#""id":"a//../{b}%?""#), "{trigger}");
        let (_, list) = fetch(http.get(format!("{triggers}?topic=other"))).await;
        assert!(list.contains(r#""triggers":[]"#), "{list}");
    }

    // This comes last: the virtual clock would wait for the delivery, which is never completed.
    let created = post("triggers", json!({ "id": "a", "topic": "t", "when": { "after": "0s" } })).send().await;
    let created = created.expect("a response");
    assert_eq!(created.status(), StatusCode::CREATED);
    assert_eq!(created.headers()["location"], "/jobs/v1/namespaces/default/triggers/a");
    let (_, work) =
        fetch(post("work/poll", json!({ "executor": "e", "topics": ["t"], "max": 8, "wait": "60s" }))).await;
    assert!(work.contains(r#""id":"a""#), "{work}");
    let mut events = get("/v1/namespaces/default/watch").send().await.expect("a stream");
    assert!(events.chunk().await.expect("an event").is_some());
    drop(events);
    world.end().await.expect("ended");
}
