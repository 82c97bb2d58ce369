//! Builds the headers of a request.

use reqwest::header::{CONTENT_TYPE, HeaderMap, HeaderName, HeaderValue};
use serde::de::IgnoredAny;

use crate::delivery::Delivery;
use crate::handlers::{format_fencing_token, links};
use crate::outbound::format_rfc3339;

/// The headers that control the HTTP connection or framing.
const CONNECTION_HEADERS: [&str; 7] =
    ["connection", "content-length", "keep-alive", "te", "trailer", "transfer-encoding", "upgrade"];
/// The size of `bosingak-dependencies` beyond which the dependencies' outputs are omitted. Many servers allow 8 KiB for
/// all headers together.
const DEPENDENCIES_BYTES_MAX: usize = 4 << 10;

/// The error for a header that cannot be sent. It never contains the header's value, which may be a secret.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct HeaderError(String);

/// Validates a header that the user configured.
pub(super) fn parse_custom(name: &str, value: &str) -> Result<(HeaderName, HeaderValue), HeaderError> {
    let parsed: HeaderName = name.trim().parse().map_err(|_| {
        HeaderError(format!("{name:?} is not a valid header name; use letters, digits and hyphens, as in X-Api-Key"))
    })?;
    let text = parsed.as_str();
    if text.starts_with("bosingak-") || text == "idempotency-key" || CONNECTION_HEADERS.contains(&text) {
        return Err(HeaderError(format!("{text} is set by the executor and cannot be overridden")));
    }
    // `from_str` would reject text that is not ASCII.
    let mut value = HeaderValue::from_bytes(value.trim().as_bytes())
        .map_err(|_| HeaderError(format!("the value of {text} has a line break or another control character in it")))?;
    value.set_sensitive(true);
    Ok((parsed, value))
}

/// Returns the headers of the request for a delivery. Fails if the label `content-type` is not a valid header value.
pub(super) fn for_delivery(delivery: &Delivery, custom_headers: &HeaderMap) -> Result<HeaderMap, String> {
    let mut headers = custom_headers.clone();
    if let Some(label) = delivery.labels().get("content-type") {
        let value = HeaderValue::from_bytes(label.as_bytes())
            .map_err(|_| format!("label content-type: {label:?} cannot be sent as a header"))?;
        headers.insert(CONTENT_TYPE, value);
    } else if !headers.contains_key(CONTENT_TYPE) && !delivery.payload().is_empty() {
        let kind = if is_json(delivery.payload()) { "application/json" } else { "application/octet-stream" };
        headers.insert(CONTENT_TYPE, HeaderValue::from_static(kind));
    }
    // The name is not `traceparent`, because receivers would then continue a trace that may be months old.
    let trace = delivery.traceparent().map(|trace| ("bosingak-traceparent", trace.to_owned()));
    let dependencies =
        links::dependencies_json(delivery, DEPENDENCIES_BYTES_MAX).map(|list| ("bosingak-dependencies", list));
    let counts = links::child_counts_json(delivery).map(|counts| ("bosingak-child-counts", counts));
    let created = delivery.created().map(|created| ("bosingak-created", format_rfc3339(created)));
    for (name, value) in
        metadata_headers(delivery).into_iter().chain(created).chain(trace).chain(dependencies).chain(counts)
    {
        // The protocol allows only printable ASCII in ids. If a server sends anything else, the header is left out.
        if let Ok(value) = value.parse() {
            headers.insert(HeaderName::from_static(name), value);
        }
    }
    Ok(headers)
}

fn is_json(payload: &[u8]) -> bool {
    // Check the UTF-8 first, because the JSON parser does not validate the values that it skips.
    std::str::from_utf8(payload).is_ok_and(|text| serde_json::from_str::<IgnoredAny>(text).is_ok())
}

fn metadata_headers(delivery: &Delivery) -> [(&'static str, String); 10] {
    [
        ("bosingak-namespace", delivery.namespace().to_owned()),
        ("bosingak-id", delivery.id().to_owned()),
        ("bosingak-topic", delivery.topic().to_owned()),
        ("bosingak-partition", delivery.partition().to_string()),
        ("bosingak-generation", delivery.generation().to_string()),
        ("bosingak-attempt", delivery.attempt().to_string()),
        ("bosingak-due", format_rfc3339(delivery.due())),
        ("bosingak-fired", format_rfc3339(delivery.fired())),
        ("bosingak-fencing-token", format_fencing_token(delivery.fencing_token())),
        ("idempotency-key", delivery.idempotency_key()),
    ]
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    #[test]
    fn the_content_type_follows_the_payload_unless_it_is_set() {
        for (payload, label, given, expected) in [
            (&br#"{"order": 42}"#[..], None, None, Some("application/json")),
            (b" [1, 2]\n", None, None, Some("application/json")),
            (b"42", None, None, Some("application/json")),
            (b"order-42", None, None, Some("application/octet-stream")),
            (b"{\"order\": 42", None, None, Some("application/octet-stream")),
            (b"\"\xff\"", None, None, Some("application/octet-stream")),
            (b"", None, None, None),
            (b"{}", None, Some("application/cloudevents+json"), Some("application/cloudevents+json")),
            (b"{}", Some("text/plain"), Some("application/cloudevents+json"), Some("text/plain")),
        ] {
            let mut labels = BTreeMap::new();
            labels.extend(label.map(|label: &str| ("content-type".to_owned(), label.to_owned())));
            let delivery =
                Delivery::from_proto(proto::v1::Delivery { payload: payload.into(), labels, ..Default::default() });
            let given =
                HeaderMap::from_iter(given.map(|given: &str| parse_custom("Content-Type", given).expect("a header")));
            let headers = for_delivery(&delivery, &given).expect("headers");
            let kind = headers.get(CONTENT_TYPE).map(|kind| kind.to_str().expect("text"));
            assert_eq!(kind, expected, "{}", String::from_utf8_lossy(payload));
        }
    }

    #[test]
    fn invalid_headers_are_rejected_without_showing_their_value() {
        for (name, value, expected) in [
            ("X Key", "hush", "\"X Key\" is not a valid header name"),
            ("", "hush", "\"\" is not a valid header name"),
            ("X-Key", "hush\nX-Other: 1", "the value of x-key has a line break"),
            ("Content-Length", "hush", "content-length is set by the executor"),
            ("Bosingak-Id", "hush", "bosingak-id is set by the executor"),
            ("Idempotency-Key", "hush", "idempotency-key is set by the executor"),
        ] {
            let error = parse_custom(name, value).expect_err(name).to_string();
            assert!(error.starts_with(expected) && !error.contains("hush"), "{error}");
        }
        let (name, value) = parse_custom(" Authorization", " Bearer hush ").expect("a header");
        assert_eq!((name.as_str(), value.as_bytes()), ("authorization", &b"Bearer hush"[..]));
        assert!(!format!("{value:?}").contains("hush"));
    }

    #[test]
    fn korean_header_values_are_sent_as_utf_8() {
        assert_eq!(parse_custom("X-Shop", "보신각").expect("a header").1.as_bytes(), "보신각".as_bytes());
        let kind = "text/plain; name=선물";
        let labels = BTreeMap::from([("content-type".to_owned(), kind.to_owned())]);
        let delivery = Delivery::from_proto(proto::v1::Delivery { labels, ..Default::default() });
        assert_eq!(
            for_delivery(&delivery, &HeaderMap::new()).expect("headers")[CONTENT_TYPE].as_bytes(),
            kind.as_bytes()
        );
    }

    #[test]
    fn the_idempotency_key_is_that_of_the_server() {
        let facts = proto::v1::Delivery { generation: 9, idempotency_key: "shop/x/4".into(), ..Default::default() };
        let headers = for_delivery(&Delivery::from_proto(facts), &HeaderMap::new()).expect("headers");
        assert_eq!(headers["idempotency-key"], "shop/x/4");
    }

    #[test]
    fn the_creation_time_is_sent_when_there_is_one() {
        let time = prost_types::Timestamp { seconds: 1_800_000_000, nanos: 7_000_000 };
        for (created, sent) in [(None, None), (Some(time), Some("2027-01-15T08:00:00.007Z"))] {
            let delivery = Delivery::from_proto(proto::v1::Delivery { created, ..Default::default() });
            let header = for_delivery(&delivery, &HeaderMap::new()).expect("headers").remove("bosingak-created");
            assert_eq!(header, sent.map(HeaderValue::from_static));
        }
    }

    #[test]
    fn trace_context_is_sent_when_there_is_one() {
        for (given, sent) in [("", None), ("00-1-2-01", Some(HeaderValue::from_static("00-1-2-01")))] {
            let delivery =
                Delivery::from_proto(proto::v1::Delivery { traceparent: given.into(), ..Default::default() });
            assert_eq!(
                for_delivery(&delivery, &HeaderMap::new()).expect("headers").remove("bosingak-traceparent"),
                sent
            );
        }
    }

    #[test]
    fn outputs_that_do_not_fit_into_the_header_are_marked() {
        let plain =
            for_delivery(&Delivery::from_proto(proto::v1::Delivery::default()), &HeaderMap::new()).expect("headers");
        assert!(!plain.contains_key("bosingak-dependencies") && !plain.contains_key("bosingak-child-counts"));
        let dependencies = [(2_100, false), (2_100, false), (3, false), (0, true)].map(|(bytes, output_omitted)| {
            proto::v1::Dependency { output: vec![0; bytes].into(), output_omitted, ..Default::default() }
        });
        let child_counts = Some(proto::v1::ChildCounts { total: 2, failed: 2, ..Default::default() });
        let facts = proto::v1::Delivery { dependencies: dependencies.into(), child_counts, ..Default::default() };
        let headers = for_delivery(&Delivery::from_proto(facts), &HeaderMap::new()).expect("headers");
        let json = |name: &str| serde_json::from_slice::<serde_json::Value>(headers[name].as_bytes()).expect(name);
        let list = json("bosingak-dependencies");
        let seen =
            [0, 1, 2, 3].map(|n| (list[n]["output"].as_str().expect("text").len(), list[n]["outputOmitted"] == true));
        assert_eq!(seen, [(2_800, false), (0, true), (4, false), (0, true)]);
        assert_eq!(json("bosingak-child-counts")["failed"], 2);
    }

    /// Fails if a header is sent that the guide for receivers does not mention.
    #[test]
    fn the_docs_name_every_header() {
        let page = include_str!("../../../../../docs/guides/http-delivery.md");
        let delivery = Delivery::from_proto(proto::v1::Delivery::default());
        for (name, _) in metadata_headers(&delivery) {
            assert!(page.to_lowercase().contains(&format!("`{name}")), "{name}");
        }
    }
}
