//! An executor that polls and completes over HTTP/JSON, as one in a language without a client library does.

use harness::clock::now_us;
use hyper::Request;
use jiff::Timestamp;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;

use crate::events::{Event, Verdict};
use crate::http::Connection;

/// The most deliveries that a poll may ask for.
const POLL_MAX: u32 = 1_000;

#[derive(Deserialize)]
struct Polled<'a> {
    #[serde(default, borrow)]
    deliveries: Vec<Delivery<'a>>,
}

/// A delivery, which is serialized as its successful outcome.
#[derive(Deserialize, Serialize)]
struct Delivery<'a> {
    id: &'a str,
    generation: &'a str,
    attempt: u32,
    #[serde(default)]
    partition: u32,
    #[serde(borrow)]
    token: &'a RawValue,
    #[serde(skip_serializing)]
    due: &'a str,
    #[serde(skip_serializing)]
    fired: &'a str,
    #[serde(default)]
    success: Success,
}

#[derive(Default, Deserialize, Serialize)]
struct Success {}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Complete<'a> {
    executor: &'a str,
    outcomes: &'a [Delivery<'a>],
    omit_receipts: bool,
}

#[derive(Deserialize)]
struct Completed<'a> {
    #[serde(borrow)]
    results: Vec<OutcomeResult<'a>>,
}

#[derive(Deserialize)]
struct OutcomeResult<'a> {
    verdict: &'a str,
}

/// Polls one node, and completes every delivery at once. Returns only if a call fails.
pub async fn run(
    executor: &str,
    topic: &str,
    max: u32,
    endpoint: &str,
    report: &dyn Fn(&Event<'_>),
) -> anyhow::Result<()> {
    let mut node = Connection::open(endpoint).await?;
    report(&Event::Ready);
    let poll = serde_json::json!({"executor": executor, "topics": [topic], "max": max.min(POLL_MAX), "wait": "5s"});
    let millis = |time: &str| time.parse().map(Timestamp::as_millisecond);
    loop {
        let polled = node.json(Request::post("/v1/namespaces/default/work/poll"), &poll).await?;
        let Polled { deliveries } = serde_json::from_slice(&polled)?;
        if deliveries.is_empty() {
            continue;
        }
        let received_us = now_us();
        for &Delivery { id, generation, attempt, partition, due, fired, .. } in &deliveries {
            let (generation, due_ms, fired_ms) = (generation.parse()?, millis(due)?, millis(fired)?);
            report(&Event::Delivered { id, generation, attempt, partition, due_ms, fired_ms, received_us });
        }
        let complete = Complete { executor, outcomes: &deliveries, omit_receipts: true };
        let completed = node.json(Request::post("/v1/namespaces/default/work/complete"), &complete).await?;
        let Completed { results } = serde_json::from_slice(&completed)?;
        let answered_us = now_us();
        for (&Delivery { id, generation, partition, .. }, result) in deliveries.iter().zip(results) {
            let verdict = match result.verdict.trim_start_matches("OUTCOME_VERDICT_") {
                "ACCEPTED" => Verdict::Accepted,
                "ALREADY_DECIDED" => Verdict::Already,
                _ => Verdict::Other,
            };
            let generation = generation.parse()?;
            report(&Event::Answered { id, generation, verdict, partition, stream_term: 0, answered_us });
        }
    }
}
