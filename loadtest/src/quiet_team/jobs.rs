//! The child process of the quiet team. It schedules its jobs with the Rust client's default timeouts and retries, and
//! runs them itself.

use std::collections::HashMap;
use std::ops::Range;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::Context;
use client::Client;
use harness::worker::{Act, Reported, Setup, Sink, Worker};
use harness::{caller, clock, wait};
use parking_lot::Mutex;
use proto::v1;
use serde::{Deserialize, Serialize};
use tokio::sync::oneshot;

use crate::measure::histogram::{Percentiles, Times};
use crate::{generate, plan};

/// The first argument that selects this role.
pub const ROLE: &str = "quiet-team-jobs";
pub const NAMESPACE: &str = "quiet";
const TOPIC: &str = "mail";
const JOBS_PER_S: u64 = 20;
/// The time from a call until its job is due.
const DELAY_MS: i64 = 1_000;
/// The number of jobs that run before the team is ready.
const WARM_UP_JOBS: usize = 10;
/// The time after which the process ends by itself. It exceeds the longest scenario.
const LIFETIME_S: u64 = 3 * 86_400;
/// The time limit for the first jobs, and for the last ones of the reported period.
const JOBS_RUN_WITHIN: Duration = Duration::from_secs(30);

/// The measurements of the calls that began in one period, and of their jobs.
#[derive(Debug, Default, Deserialize, Serialize)]
pub struct Figures {
    pub calls: u64,
    pub failed_calls: u64,
    pub first_error: Option<String>,
    /// The jobs that have not been delivered, although their call has not failed.
    pub jobs_not_run: u64,
    /// The duration of the calls with their retries, including calls that failed.
    pub latency_ms: Percentiles,
    /// The time from the due time of a job to its first delivery. A job that has not run is late until now.
    pub lateness_ms: Percentiles,
}

/// Runs the team. The arguments are the milliseconds by which the nodes' clocks are behind, and the endpoints.
pub async fn run(arguments: &[String]) -> anyhow::Result<()> {
    let (behind_ms, endpoints) = arguments.split_first().context("expected a clock offset and endpoints")?;
    let behind_ms: i64 = behind_ms.parse().context("the clock offset")?;
    let jobs = Arc::new(Jobs::default());
    let _worker = Worker::start(Setup {
        name: "quiet".into(),
        namespace: NAMESPACE.into(),
        topics: vec![TOPIC.into()],
        max_in_flight: 256,
        endpoints: endpoints.to_vec(),
        script: Arc::new(|_| Act::Succeed),
        sink: jobs.clone(),
    })
    .await?;
    let mut builder = Client::builder().endpoints(endpoints).namespace(NAMESPACE);
    if let Some(key) = caller::api_key() {
        builder = builder.api_key(key);
    }
    let client = builder.connect().await?;

    let calls = generate::at_planned_times(Instant::now(), plan::steady(JOBS_PER_S, LIFETIME_S), |_, number| {
        schedule(client.clone(), jobs.clone(), format!("mail-{number}"), behind_ms)
    });
    tokio::select! {
        () = calls => Ok(()),
        reported = report(&jobs) => reported,
    }
}

async fn schedule(client: Client, jobs: Arc<Jobs>, id: String, behind_ms: i64) {
    let called_us = clock::now_us();
    let job = Job { called_us, returned_us: None, error: None, delivered_us: None };
    let due = clock::timestamp(job.due_ms() - behind_ms);
    jobs.0.lock().insert(id.clone(), job);
    let result = client.schedule(TOPIC, &id).at(due).payload("hello").send().await;
    jobs.update(&id, |job| {
        job.returned_us = Some(clock::now_us());
        job.error = result.err().map(|error| error.to_string());
    });
}

/// Exchanges the lines that the [parent module](super) describes.
async fn report(jobs: &Jobs) -> anyhow::Result<()> {
    wait::until("first jobs", JOBS_RUN_WITHIN, || async {
        let delivered = jobs.0.lock().values().filter(|job| job.delivered_us.is_some()).count();
        if delivered >= WARM_UP_JOBS { Ok(()) } else { Err(jobs.figures(&(0..i64::MAX), clock::now_us())) }
    })
    .await?;
    println!("ready");

    // A blocking task would delay the exit after an error.
    let (sender, line) = oneshot::channel();
    std::thread::spawn(move || drop(sender.send(std::io::stdin().lines().next())));
    let period_ms: Range<i64> = serde_json::from_str(&line.await?.context("expected a period")??)?;
    let all_ended = wait::until("last jobs", JOBS_RUN_WITHIN, || async {
        let has_ended = jobs.0.lock().values().all(|job| !job.began_in(&period_ms) || job.has_ended());
        if has_ended && clock::now_ms() >= period_ms.end { Ok(()) } else { Err(()) }
    });
    // The figures count the jobs that have not run in time.
    drop(all_ended.await);
    println!("{}", serde_json::to_string(&jobs.figures(&period_ms, clock::now_us()))?);
    Ok(())
}

/// All jobs so far, by id.
#[derive(Default)]
struct Jobs(Mutex<HashMap<String, Job>>);

/// The events of one job, by the machine's clock.
struct Job {
    called_us: i64,
    returned_us: Option<i64>,
    error: Option<String>,
    delivered_us: Option<i64>,
}

impl Job {
    fn due_ms(&self) -> i64 {
        self.called_us / 1_000 + DELAY_MS
    }

    fn began_in(&self, period_ms: &Range<i64>) -> bool {
        period_ms.contains(&(self.called_us / 1_000))
    }

    fn has_ended(&self) -> bool {
        self.error.is_some() || (self.returned_us.is_some() && self.delivered_us.is_some())
    }
}

impl Jobs {
    fn update(&self, id: &str, change: impl FnOnce(&mut Job)) {
        let mut jobs = self.0.lock();
        if let Some(job) = jobs.get_mut(id) {
            change(job);
        }
    }

    fn figures(&self, period_ms: &Range<i64>, now_us: i64) -> Figures {
        let all = self.0.lock();
        let mut jobs: Vec<&Job> = all.values().filter(|job| job.began_in(period_ms)).collect();
        jobs.sort_by_key(|job| job.called_us);
        let (mut figures, mut latency, mut lateness) = (Figures::default(), Times::default(), Times::default());
        for job in jobs {
            figures.calls += 1;
            latency.add_us(job.returned_us.unwrap_or(now_us) - job.called_us);
            if let Some(error) = &job.error {
                figures.failed_calls += 1;
                figures.first_error.get_or_insert_with(|| error.clone());
            } else {
                figures.jobs_not_run += u64::from(job.delivered_us.is_none());
                lateness.add_us(job.delivered_us.unwrap_or(now_us) - job.due_ms() * 1_000);
            }
        }
        Figures { latency_ms: latency.percentiles(), lateness_ms: lateness.percentiles(), ..figures }
    }
}

impl Sink for Jobs {
    fn delivered(&self, _executor: &str, delivery: &v1::Delivery, received_us: i64) {
        self.update(&delivery.id, |job| job.delivered_us = job.delivered_us.or(Some(received_us)));
    }

    fn answered(&self, _executor: &str, _reported: &Reported, _result: &v1::OutcomeResult, _answered_us: i64) {}
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Fails if a job outside the period counts, or if a failed call or a missing job improves the figures.
    #[test]
    fn the_figures_include_failed_calls_and_jobs_that_have_not_run() {
        let job = |called_ms: i64, took_ms: i64, error: Option<&str>, delivered_ms: Option<i64>| {
            let job = Job {
                called_us: called_ms * 1_000,
                returned_us: Some((called_ms + took_ms) * 1_000),
                error: error.map(str::to_owned),
                delivered_us: delivered_ms.map(|ms| ms * 1_000),
            };
            (called_ms.to_string(), job)
        };
        let jobs = Jobs(Mutex::new(HashMap::from([
            job(99, 9_000, Some("before"), None),
            job(100, 1, None, Some(1_101)),
            job(150, 2_000, Some("timed out"), None),
            job(199, 1, None, None),
            job(200, 9_000, None, None),
        ])));
        let figures = jobs.figures(&(100..200), 4_199_000);
        assert_eq!((figures.calls, figures.failed_calls, figures.jobs_not_run), (3, 1, 1));
        assert_eq!(figures.first_error.as_deref(), Some("timed out"));
        let seconds = |ms: f64| (ms / 1e3).round();
        assert_eq!((seconds(figures.latency_ms.max), seconds(figures.lateness_ms.max)), (2.0, 3.0));
        assert_eq!(figures.lateness_ms.p50, 1.0);
    }
}
