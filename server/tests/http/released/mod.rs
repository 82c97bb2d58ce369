//! Compatibility with releases: this build opens their data, gives the same responses, and continues their work.
//! `docs/internals/golden-files.md` describes the files, and how to record them.
//!
//! This file tests the first release. `../golden/business.1.txt` holds its directory, with gifts and triggers in every
//! state (see `life.rs`). `exchanges.1.txt` holds the requests to the server that opened it, each with its response.

mod caller;
mod coverage;
mod nodes;
mod peers;
mod recordings;
mod split;

use std::fs;

use golden::Exchanges;
use serde_json::Value;

use crate::golden::files::{packed, unpack};
use crate::golden::golden_file;
use crate::http::life;
use caller::Caller;
use nodes::Setup;

/// Fields whose values are not compared.
#[rustfmt::skip]
const ANY: &[&str] = &[
    // Random, or specific to this process.
    "requestId", "nonce", "code", "link", "nextPageToken", "cursor", "secret", "endpoint", "peerEndpoint",
    // Derived from a log index, which depends on how commands were batched.
    "generation", "logIndex", "version", "firedIndex", "appliedIndex", "committedIndex", "lastLogIndex", "snapshotIndex", "purgedIndex",
    // The time of the newest entry. A leader writes one when it first divides the limits of a topic.
    "asOf",
    // Free text.
    "detail", "title", "expected", "meaning", "what",
    // Specific to the build or the machine.
    "featureLevel", "tzdbVersion", "term", "watermark", "oldestOverdue",
];

/// Fails if a program that was written for the first release gets fewer fields or different values.
#[tokio::test(flavor = "multi_thread")]
async fn a_business_of_the_first_release_continues() {
    let directory = golden_file("business.1.txt");
    if std::env::var_os("GOLDEN").is_some_and(|value| value == "write") && !directory.exists() {
        fs::write(&directory, packed(life::lived().await.path())).expect("written");
    }
    let dir = tempfile::tempdir().expect("made");
    unpack(&fs::read_to_string(directory).expect("kept"), dir.path());
    let setup = Setup {
        root: dir.path().into(),
        name: "bosingak",
        data: vec!["data"],
        partitions: 2,
        now: life::END,
        recording: None,
    };
    let mut caller = Caller::start(setup).await;
    let mut exchanges = Exchanges::of(golden_file("exchanges.1.txt"), ANY);
    // A report without a time ends where the slowest partition is, and a background task can advance that partition at
    // any moment. So each report is requested for the time that the release chose.
    let mut report_times = ["2027-03-17T15:00:59.999Z", "2027-03-17T15:34:59.999Z"].into_iter();
    while let Some(request) = exchanges.next_request() {
        let asked = match request.ends_with("/reconciliation") {
            true => format!("{request}?asOf={}", report_times.next().expect("two reports")),
            false => request.clone(),
        };
        exchanges.answered(&as_released(&request, caller.ask(&asked).await));
    }
    exchanges.done();
    caller.nodes.stop().await;
}

/// Adds the prefix `shop.` to a rejected field. The first release named shop fields as if the body were the whole
/// request. It also kept showing the `trouble` of two gifts after an operator had solved it.
fn as_released(request: &str, mut answer: Value) -> Value {
    for path in ["/body", "/body/gift"] {
        let Some(gift) = answer.pointer_mut(path).filter(|gift| gift["trouble"] == "") else { continue };
        gift["trouble"] = match (gift["id"].as_str(), gift["state"].as_str()) {
            (Some("unknown"), Some("GIFT_STATE_SENT")) => "cut off".into(),
            (Some("cancelled"), Some("GIFT_STATE_REFUNDED")) => "the provider refuses the refund".into(),
            _ => continue,
        };
    }
    if request.starts_with("PUT /v1/namespaces/default/shops/")
        && let Some(field) = answer.pointer_mut("/body/errors/0/field")
    {
        *field = format!("shop.{}", field.as_str().unwrap_or_default()).into();
    }
    answer
}
