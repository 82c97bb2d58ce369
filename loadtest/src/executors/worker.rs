//! The executor child process. It completes every delivery at once, and reports each on standard output.

use std::io::Write;
use std::sync::{Arc, mpsc};
use std::time::Duration;

use anyhow::Context;
use harness::worker::{Act, Reported, Setup, Sink, Worker};
use parking_lot::Mutex;
use proto::v1;

use super::polling;
use crate::events::{Event, Verdict};

/// The first argument that selects this role.
pub const ROLE: &str = "executor-worker";
/// The same for an executor that polls over HTTP.
pub const POLLING_ROLE: &str = "polling-worker";

/// Runs the executor. The arguments are its name, the topic, the maximum of deliveries in flight, and the endpoints.
pub async fn run(role: &str, arguments: &[String]) -> anyhow::Result<()> {
    let [name, topic, in_flight, endpoints @ ..] = arguments else {
        anyhow::bail!("{role}: expected name, topic, deliveries at once, endpoints");
    };
    let records = Arc::new(Records::default());
    let (running, stopped) = mpsc::channel::<()>();
    let writer = std::thread::spawn({
        let records = records.clone();
        move || write(&records, &stopped)
    });
    let max_in_flight = in_flight.parse().context("deliveries at once")?;
    let work = async {
        if role == POLLING_ROLE {
            let endpoint = endpoints.first().context("an endpoint")?;
            return polling::run(name, topic, max_in_flight, endpoint, &|event| records.add(event)).await;
        }
        let _worker = Worker::start(Setup {
            name: name.clone(),
            namespace: "default".into(),
            topics: vec![topic.clone()],
            max_in_flight,
            endpoints: endpoints.to_vec(),
            script: Arc::new(|_| Act::Succeed),
            sink: records.clone(),
        })
        .await?;
        records.add(&Event::Ready);
        std::future::pending().await
    };
    // Run until the parent closes this process's standard input. A blocking task would delay the exit after an error.
    let (open, closed) = tokio::sync::oneshot::channel::<()>();
    std::thread::spawn(move || drop((std::io::copy(&mut std::io::stdin(), &mut std::io::sink()), open)));
    tokio::select! {
        failed = work => failed?,
        _ = closed => {}
    }
    drop(running);
    drop(writer.join());
    Ok(())
}

/// The buffer of records that are not written yet.
#[derive(Default)]
struct Records(Mutex<Vec<u8>>);

impl Records {
    fn add(&self, event: &Event<'_>) {
        event.write(&mut self.0.lock());
    }
}

impl Sink for Records {
    fn delivered(&self, _executor: &str, delivery: &v1::Delivery, received_us: i64) {
        let event = Event::Delivered {
            id: &delivery.id,
            generation: delivery.generation,
            attempt: delivery.attempt,
            partition: delivery.partition,
            due_ms: checkers::convert::millis(delivery.due.as_ref()),
            fired_ms: checkers::convert::millis(delivery.fired.as_ref()),
            received_us,
        };
        self.add(&event);
    }

    fn answered(&self, _executor: &str, reported: &Reported, result: &v1::OutcomeResult, answered_us: i64) {
        // A receipt with any other outcome does not count as a completion.
        let completed = result.receipt.as_ref().is_none_or(|receipt| receipt.outcome() == v1::Outcome::Completed);
        let verdict = match result.verdict() {
            v1::OutcomeVerdict::Accepted => Verdict::Accepted,
            v1::OutcomeVerdict::AlreadyDecided if completed => Verdict::Already,
            _ => Verdict::Other,
        };
        let event = Event::Answered {
            id: &reported.id,
            generation: reported.generation,
            verdict,
            partition: reported.partition,
            stream_term: reported.stream_term,
            answered_us,
        };
        self.add(&event);
    }
}

/// Flushes the buffer every 5 ms. Waking a thread for each record would take CPU time from the measured processes.
fn write(records: &Records, stopped: &mpsc::Receiver<()>) {
    let (mut out, mut piece) = (std::io::stdout().lock(), Vec::new());
    loop {
        let is_last = stopped.recv_timeout(Duration::from_millis(5)) != Err(mpsc::RecvTimeoutError::Timeout);
        std::mem::swap(&mut piece, &mut records.0.lock());
        // Standard output holds back whatever follows the last newline.
        if out.write_all(&piece).and_then(|()| out.flush()).is_err() || is_last {
            return;
        }
        piece.clear();
    }
}
