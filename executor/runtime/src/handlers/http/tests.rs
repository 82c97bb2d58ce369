use std::sync::Arc;

use axum::Router;
use axum::body::Body;
use axum::http::HeaderMap as AxumHeaders;
use axum::response::{AppendHeaders, IntoResponse};
use futures::StreamExt;
use parking_lot::Mutex;
use serde_json::json;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpListener;
use tokio::time::Instant;

use super::fake_receivers::{FakeWebApp, Framework};
use super::*;
use crate::handlers::describe_report;

const TIME_LIMIT: Duration = Duration::from_secs(20);

fn delivery(payload: &str) -> Delivery {
    let facts = proto::v1::Delivery {
        namespace: "shop".into(),
        id: "order-1".into(),
        generation: 8192,
        idempotency_key: "shop/order-1/8192".into(),
        attempt: 3,
        payload: payload.to_owned().into(),
        ..Default::default()
    };
    Delivery::new(Arc::new(facts), Some(Instant::now() + TIME_LIMIT))
}

/// Posts a payload, and describes the report.
async fn post(http: &Http, payload: &str) -> String {
    let delivery = delivery(payload);
    describe_report(&delivery, http.handle(delivery.clone()).await)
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
        let receiver = FakeWebApp::start(framework).await;
        let http = Http::new(&receiver.url(path)).expect("a URL");
        let outcome = post(&http, payload).await;
        assert!(outcome.starts_with(expected), "{framework:?} {path} {payload}: {outcome}");
        let work = if outcome == "done" { vec![Some(json!({ "order": 42 }))] } else { vec![] };
        assert_eq!(receiver.received_bodies(), work, "{framework:?} {path} {payload}");
    }
}

async fn serve(app: Router) -> (String, tokio::task::JoinHandle<()>) {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let url = format!("http://{}/hook", listener.local_addr().expect("an address"));
    let serving = async move { axum::serve(listener, app).await.unwrap_or(()) };
    (url, tokio::spawn(serving))
}

/// Responds as the request's body asks: with a status, and with a header on each further line.
async fn respond_as_asked(body: String) -> axum::response::Response {
    let mut lines = body.lines();
    let status: axum::http::StatusCode = lines.next().expect("a line").parse().expect("a status");
    let headers: Vec<_> = lines.map(|line| line.split_once(": ").expect("a header")).collect();
    (status, AppendHeaders(headers), "because").into_response()
}

#[tokio::test]
async fn the_body_of_a_success_becomes_the_output() {
    let respond = |asked: String| async move {
        let chunk = || Ok::<_, std::io::Error>("a".repeat(4_096));
        let chunks = |count| futures::stream::repeat_with(chunk).take(count);
        match asked.as_str() {
            "largest" => Body::from_stream(chunks(16)).into_response(),
            "endless" => Body::from_stream(chunks(usize::MAX)).into_response(),
            "broken" => {
                let error = futures::stream::once(async {
                    tokio::task::yield_now().await;
                    Err(std::io::Error::other("gone"))
                });
                Body::from_stream(chunks(2).chain(error)).into_response()
            }
            _ => respond_as_asked(asked).await,
        }
    };
    let (url, server) = serve(Router::new().fallback(respond)).await;
    let http = Http::new(&url).expect("a URL");
    assert_eq!(post(&http, "200").await, "done");
    let http = http.keep_output();
    assert_eq!(post(&http, "201").await, "done with because");
    assert_eq!(post(&http, "400").await, "never: HTTP 400 Bad Request: because");
    assert!(post(&http, "largest").await == format!("done with {}", "a".repeat(65_536)));
    assert_eq!(post(&http, "endless").await, format!("never: {}", crate::DataError::OutputTooLarge));
    assert!(post(&http, "broken").await.starts_with("again: "));
    server.abort();
}

#[tokio::test]
async fn status_codes_decide() {
    let (url, server) = serve(Router::new().fallback(respond_as_asked)).await;
    let http = Http::new(&url).expect("a URL");
    for (response, expected) in [
        ("204", "done"),
        ("400", "never: HTTP 400 Bad Request: because"),
        ("400\nretry-after: 7", "never: "),
        ("401", "again: HTTP 401 Unauthorized: because"),
        ("403", "again: "),
        ("404", "again: "),
        ("404\nretry-after: 7", "again after at least 7s: "),
        ("405", "again: "),
        ("408", "again: "),
        ("409", "never: "),
        ("409\nretry-after: 5", "throttled for 5s: HTTP 409 Conflict: because"),
        ("409\nretry-after: 0", "throttled for 1s: "),
        ("409\nretry-after: soon", "throttled for 1s: "),
        ("410", "never: "),
        ("415", "again: "),
        ("422", "again: "),
        ("425", "again: "),
        ("429", "throttled for 1s: HTTP 429 Too Many Requests: because"),
        ("429\nretry-after: 7", "throttled for 7s: "),
        ("429\nretry-after: 0", "throttled for 1s: "),
        ("429\nretry-after: 1.5", "throttled for 1.5s: "),
        ("429\nretry-after: 99999999999999999999", "throttled for 3153600000s: "),
        ("429\nretry-after: Sun, 06 Nov 1994 08:49:37 GMT", "throttled for 1s: "),
        ("500", "again: "),
        ("503\nretry-after: 7", "again after at least 7s: HTTP 503 Service Unavailable: because"),
        ("503\nretry-after: -7", "again: "),
        ("503\nretry-after: Fri, 31 Dec 9999 23:59:59 GMT", "again after at least 3153600000s: "),
        ("302", "again: HTTP 302 Found: the Location header is missing or invalid"),
        ("302\nlocation: /maintenance\nretry-after: 7", "again after at least 7s: HTTP 302 Found: not followed"),
        ("303\nlocation: /done", "again: "),
        ("307\nlocation: /hook", "again: redirected more than 5 times"),
    ] {
        let report = post(&http, response).await;
        assert!(report.starts_with(expected), "{response}: {report}");
    }

    let http = [409, 410, 429].into_iter().try_fold(http, Http::retry_status).expect("error statuses");
    for (response, expected) in [
        ("400", "never: "),
        ("404", "again: "),
        ("409", "again: "),
        ("409\nretry-after: 5", "throttled for 5s: "),
        ("410\nretry-after: 5", "again after at least 5s: "),
        ("429", "throttled for 1s: "),
    ] {
        let report = post(&http, response).await;
        assert!(report.starts_with(expected), "{response}: {report}");
    }
    http.retry_status(200).expect_err("a success");
    server.abort();
}

#[tokio::test]
async fn facts_are_headers_and_the_payload_is_the_body() {
    let seen = Arc::new(Mutex::new(None));
    let keep = seen.clone();
    let app = Router::new().fallback(move |headers: AxumHeaders, body: String| async move {
        *keep.lock() = Some((headers, body));
    });
    let (url, server) = serve(app).await;
    let http =
        Http::new(&url).expect("a URL").header("Authorization", "Bearer hush").expect("a header").signed_with(b"KEY");
    assert_eq!(http.handle(delivery("body")).await, Outcome::Success);
    let (headers, body) = seen.lock().take().expect("it arrived");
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
async fn a_receiver_gets_ten_minutes_or_the_maximum_run_time() {
    let seconds = |seconds| Some(prost_types::Duration { seconds, nanos: 0 });
    for (lease, max_run_time, expected_minutes, expected_error) in [
        (seconds(30), None, 10, "to allow more than ten minutes"),
        (seconds(900), None, 15, "to allow more than ten minutes"),
        (seconds(30), seconds(300), 5, "the limit is the topic's maximum run time"),
        (seconds(30), seconds(3_600), 60, "the limit is the topic's maximum run time"),
    ] {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let http = Http::new(&format!("http://{}", listener.local_addr().expect("an address"))).expect("a URL");
        let began = Instant::now();
        let delivery = Delivery::from_proto(proto::v1::Delivery { lease, max_run_time, ..Default::default() });
        let posting = tokio::spawn(http.handle(delivery.clone()));
        let mut request = BufReader::new(listener.accept().await.expect("a connection").0).lines();
        request.next_line().await.expect("a request");

        // The receiver never responds, so the paused clock jumps to the timeout.
        tokio::time::pause();
        let report = describe_report(&delivery, posting.await.expect("it does not panic"));
        assert_eq!((began.elapsed() + REPORT_MARGIN).as_secs() / 60, expected_minutes, "{report}");
        assert!(report.starts_with("again: no response") && report.contains(expected_error), "{report}");
        tokio::time::resume();
    }
}

#[tokio::test]
async fn connection_errors_are_retried() {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let http = Http::new(&format!("http://{}", listener.local_addr().expect("an address"))).expect("a URL");
    drop(listener);
    let outcome = http.handle(delivery("")).await;
    assert!(matches!(outcome, Outcome::Retry { .. }), "{outcome:?}");
}

#[tokio::test]
async fn a_connection_that_is_closed_as_it_is_reused_costs_no_attempt() {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let http = Http::new(&format!("http://{}", listener.local_addr().expect("an address"))).expect("a URL");
    // Each connection gets one response, and is closed when its second request arrives.
    let server = tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            tokio::spawn(async move {
                let mut lines = BufReader::new(stream).lines();
                while lines.next_line().await?.is_some_and(|line| !line.is_empty()) {}
                lines.get_mut().write_all(b"HTTP/1.1 204 No Content\r\n\r\n").await?;
                lines.next_line().await
            });
        }
    });
    for _ in 0..4 {
        assert_eq!(post(&http, "").await, "done");
    }
    server.abort();
}

#[test]
fn only_http_and_https_urls_are_accepted() {
    Http::new("https://example.org").expect("a URL");
    for (url, expected) in [
        ("ftp://example.org", "http:// or https:// expected, got ftp:"),
        ("localhost:8080/hook", "http:// or https:// expected, got localhost:"),
        ("example.org/hook", "is not a valid URL"),
    ] {
        let error = Http::new(url).expect_err(url).to_string();
        assert!(error.contains(expected), "{error}");
    }
}
