use std::sync::{Arc, Mutex};

use axum::Router;
use axum::http::HeaderMap as AxumHeaders;
use axum::response::IntoResponse;
use serde_json::json;
use tokio::net::TcpListener;
use tokio::time::Instant;

use super::receivers::{Framework, Receiver};
use super::*;

const LEASE: Duration = Duration::from_secs(20);

fn delivery(payload: &str, lease: Duration) -> Delivery {
    let facts = proto::v1::Delivery {
        namespace: "shop".into(),
        id: "order-1".into(),
        generation: 8192,
        attempt: 3,
        payload: payload.to_owned().into(),
        ..Default::default()
    };
    Delivery::new(Arc::new(facts), Instant::now() + lease)
}

/// Formats an outcome as one line.
fn summary(outcome: &Outcome) -> String {
    match outcome {
        Outcome::Success => "done".to_owned(),
        Outcome::Retry { error, after: None } => format!("again: {error}"),
        Outcome::Retry { error, after: Some(after) } => format!("again after {after:?}: {error}"),
        Outcome::Fail { error } => format!("never: {error}"),
        Outcome::Result(_) => panic!("no result expected"),
    }
}

/// Fails if JSON is sent with another content type, if a redirect is not followed, or if an error that the receiver can
/// fix is permanent.
#[tokio::test]
async fn frameworks_get_the_work_or_get_it_again() {
    let order = r#"{"order": 42}"#;
    for (framework, path, payload, expected) in [
        (Framework::Express, "/orders", order, "done"),
        (Framework::Spring, "/orders", order, "done"),
        (Framework::FastApi, "/orders/", order, "done"),
        (Framework::FastApi, "/orders", order, "done"),
        (Framework::Spring, "/orders", "order-42", "again: HTTP 415 Unsupported Media Type: "),
        (Framework::FastApi, "/orders", "order-42", "again: HTTP 422 Unprocessable Entity: "),
        (Framework::Spring, "/orders/", order, "again: HTTP 404 Not Found: "),
        (Framework::Spring, "/orders", "[42]", "never: HTTP 400 Bad Request: "),
    ] {
        let receiver = Receiver::start(framework).await;
        let http = Http::new(&receiver.url(path)).expect("a URL");
        let outcome = summary(&http.handle(delivery(payload, LEASE)).await);
        assert!(outcome.starts_with(expected), "{framework:?} {path} {payload}: {outcome}");
        let work = if outcome == "done" { vec![Some(json!({ "order": 42 }))] } else { vec![] };
        assert_eq!(receiver.work(), work, "{framework:?} {path} {payload}");
    }
}

async fn serve(app: Router) -> (String, tokio::task::JoinHandle<()>) {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let url = format!("http://{}/hook", listener.local_addr().expect("an address"));
    let serving = async move { axum::serve(listener, app).await.unwrap_or(()) };
    (url, tokio::spawn(serving))
}

#[tokio::test]
async fn status_codes_decide() {
    for (status, header, expected) in [
        (204, None, "done"),
        (400, None, "never: HTTP 400 Bad Request: because"),
        (401, None, "again: HTTP 401 Unauthorized: because"),
        (403, None, "again: "),
        (404, None, "again: "),
        (405, None, "again: "),
        (408, None, "again: "),
        (409, None, "never: "),
        (410, None, "never: "),
        (415, None, "again: "),
        (422, None, "again: "),
        (425, None, "again: "),
        (429, Some(("retry-after", "7")), "snoozed, again after 7s: "),
        (429, Some(("retry-after", "0")), "snoozed, again after 1s: "),
        (429, Some(("retry-after", "1.5")), "snoozed, again after 1.5s: "),
        (429, Some(("retry-after", "Sun, 06 Nov 1994 08:49:37 GMT")), "snoozed, again after 1s: "),
        (429, None, "again: "),
        (500, None, "again: "),
        (503, Some(("retry-after", "7")), "again after 7s: HTTP 503 Service Unavailable: because"),
        (302, None, "again: HTTP 302 Found: the Location header is missing or invalid"),
        (303, Some(("location", "/done")), "again: "),
        (307, Some(("location", "/hook")), "again: redirected more than 5 times"),
    ] {
        let answer = move || async move {
            let mut response = (axum::http::StatusCode::from_u16(status).expect("a status"), "because").into_response();
            if let Some((name, value)) = header {
                response.headers_mut().insert(name, value.parse().expect("a value"));
            }
            response
        };
        let (url, server) = serve(Router::new().fallback(answer)).await;
        let delivery = delivery("", LEASE);
        let outcome = summary(&Http::new(&url).expect("a URL").handle(delivery.clone()).await);
        let outcome = if delivery.is_snoozed() { format!("snoozed, {outcome}") } else { outcome };
        assert!(outcome.starts_with(expected), "{status}: {outcome}");
        server.abort();
    }
}

#[tokio::test]
async fn facts_are_headers_and_the_payload_is_the_body() {
    let seen = Arc::new(Mutex::new(None));
    let keep = seen.clone();
    let app = Router::new().fallback(move |headers: AxumHeaders, body: String| async move {
        *keep.lock().expect("not poisoned") = Some((headers, body));
    });
    let (url, server) = serve(app).await;
    let http =
        Http::new(&url).expect("a URL").header("Authorization", "Bearer hush").expect("a header").signed_with(b"KEY");
    assert_eq!(http.handle(delivery("body", LEASE)).await, Outcome::Success);
    let (headers, body) = seen.lock().expect("not poisoned").take().expect("it arrived");
    assert_eq!(body, "body");
    assert_eq!(headers["idempotency-key"], "shop/order-1/8192");
    assert_eq!(headers["bosingak-attempt"], "3");
    assert_eq!(headers["content-type"], "application/octet-stream");
    assert_eq!(headers["authorization"], "Bearer hush");
    let signature = headers["bosingak-signature"].to_str().expect("text");
    assert!(signature.starts_with("t=") && signature.contains(",v1="), "{signature}");
    assert_eq!(headers["webhook-id"], "shop/order-1/8192");
    assert!(headers.contains_key("webhook-timestamp") && headers.contains_key("webhook-signature"));
    server.abort();
}

#[tokio::test]
async fn timeouts_and_connection_errors_are_retried() {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let url = format!("http://{}", listener.local_addr().expect("an address"));
    // The listener accepts connections into its backlog and never responds.
    let soon = Duration::from_millis(200);
    let outcome = Http::new(&url).expect("a URL").handle(delivery("", soon)).await;
    assert_eq!(outcome, Outcome::retry("no response within the lease"));
    drop(listener);
    let outcome = Http::new(&url).expect("a URL").handle(delivery("", LEASE)).await;
    assert!(matches!(outcome, Outcome::Retry { .. }), "{outcome:?}");
}

#[test]
fn only_http_and_https_urls_are_accepted() {
    Http::new("https://example.org").expect("a URL");
    for (url, said) in [
        ("ftp://example.org", "http:// or https:// expected, got ftp:"),
        ("localhost:8080/hook", "http:// or https:// expected, got localhost:"),
        ("example.org/hook", "is not a valid URL"),
    ] {
        let error = Http::new(url).expect_err(url).to_string();
        assert!(error.contains(said), "{error}");
    }
}
