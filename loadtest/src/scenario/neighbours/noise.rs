//! The loads of a neighbour that go on until they are stopped.
//!
//! Each caller has its own connection, and the callers go to all nodes in turn, as through a load balancer. They have
//! no timeouts, so they never abandon work that a node has begun.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use anyhow::ensure;
use harness::call::Problem;
use harness::worker::{Act, Reported, Setup, Sink, Worker};
use harness::{caller, clock};
use parking_lot::Mutex;
use proto::v1;
use tokio::task::JoinSet;
use tonic::transport::{Channel, Endpoint};

use crate::load::{Load, far};
use crate::report::format_with_commas;
use crate::scenario::Run;

/// The pause of a caller after a rejection.
const PAUSE_AFTER_ERROR: Duration = Duration::from_millis(200);
/// The number of values of the label `user`. Each trigger that a search finds stands for this many that it has read.
const USERS: u64 = 1_000;
/// The delay between the attempts of a failing job.
const RETRY_DELAY: Duration = Duration::from_millis(100);
/// The callers that store the triggers of searches and of a retry storm.
const STORING: Callers = Callers { count: 8, batch_size: 1_000 };

/// A running load. Dropping it stops the load.
#[derive(Default)]
pub struct Noise {
    tally: Arc<SharedTally>,
    tasks: JoinSet<()>,
}

/// The results of a load so far.
#[derive(Clone, Default)]
pub struct Tally {
    /// The number of triggers that were scheduled or searched, or of failed attempts that were recorded.
    pub done: u64,
    /// The number of rejected triggers or pages, by reason.
    pub errors: BTreeMap<String, u64>,
}

#[derive(Default)]
struct SharedTally(Mutex<Tally>);

/// Concurrent callers of `BatchSchedule`.
#[derive(Clone, Copy)]
struct Callers {
    count: usize,
    batch_size: u64,
}

impl Noise {
    /// Schedules the largest payloads. The default count bounds the disk space at about 2 GB for each copy.
    pub fn payloads(run: &Run, endpoints: &[String]) -> anyhow::Result<Self> {
        let callers = Callers { count: run.arguments.concurrency.unwrap_or(300), batch_size: 10 };
        let count = run.arguments.count.unwrap_or(30_000);
        Self::flood(endpoints, callers, count, far_triggers(run, "documents", 64 << 10))
    }

    /// Schedules small jobs.
    pub fn small_jobs(run: &Run, endpoints: &[String]) -> anyhow::Result<Self> {
        let callers = Callers { count: run.arguments.concurrency.unwrap_or(64), batch_size: 1_000 };
        let count = run.arguments.count.unwrap_or(2_000_000);
        Self::flood(endpoints, callers, count, far_triggers(run, "reminders", run.arguments.payload))
    }

    /// Stores triggers, and then searches them for a label, again and again.
    pub async fn searches(run: &Run, endpoints: &[String]) -> anyhow::Result<Self> {
        let unlabelled = far_triggers(run, "reminders", 0);
        let labelled =
            move |number: u64| v1::ScheduleRequest { labels: [user_label(number)].into(), ..unlabelled(number) };
        Self::store(run, endpoints, run.arguments.count.unwrap_or(320_000), labelled).await?;
        let mut noise = Self::default();
        for (user, channel) in (0..).zip(connect(endpoints, run.arguments.concurrency.unwrap_or(64))?) {
            noise.tasks.spawn(search(channel, user, noise.tally.clone()));
        }
        Ok(noise)
    }

    /// Stores jobs that are due, and then fails every attempt.
    pub async fn retry_storm(run: &Run, endpoints: &[String]) -> anyhow::Result<Self> {
        let load = Load::new("failing", run.arguments.seed, 1, run.arguments.payload);
        let (topic, due_ms) = (load.topic.clone(), clock::now_ms());
        let retry = v1::RetryPolicy { max_attempts: 100, ..Default::default() };
        let request = move |number: u64| v1::ScheduleRequest { retry: Some(retry), ..load.request(number, due_ms) };
        Self::store(run, endpoints, run.arguments.count.unwrap_or(50_000), request).await?;
        let mut noise = Self::default();
        let worker = Worker::begin(Setup {
            name: "failing".into(),
            namespace: "default".into(),
            topics: vec![topic],
            max_in_flight: run.arguments.in_flight,
            endpoints: endpoints.to_vec(),
            script: Arc::new(|_| Act::Retry(Some(RETRY_DELAY))),
            sink: noise.tally.clone(),
        })
        .await?;
        noise.tasks.spawn(async move {
            let _worker = worker;
            std::future::pending::<()>().await;
        });
        Ok(noise)
    }

    /// Waits until the load has ended, for at most `within`. Returns whether it has.
    pub async fn ends_within(&mut self, within: Duration) -> bool {
        tokio::time::timeout(within, self.end()).await.is_ok()
    }

    pub fn tally(&self) -> Tally {
        self.tally.0.lock().clone()
    }

    async fn end(&mut self) {
        while self.tasks.join_next().await.is_some() {}
    }

    /// Schedules `count` triggers, and fails unless all are accepted.
    async fn store(run: &Run, endpoints: &[String], count: u64, request: impl RequestOf) -> anyhow::Result<()> {
        run.progress.say(&format!("storing {} triggers", format_with_commas(count)));
        let mut flood = Self::flood(endpoints, STORING, count, request)?;
        flood.end().await;
        let tally = flood.tally();
        ensure!(tally.done >= count, "only {} of {count} triggers were stored: {:?}", tally.done, tally.errors);
        Ok(())
    }

    /// Schedules triggers until `count` have been accepted. Rejected triggers are replaced by new ones.
    fn flood(endpoints: &[String], callers: Callers, count: u64, request: impl RequestOf) -> anyhow::Result<Self> {
        let mut noise = Self::default();
        let (request, next_number) = (Arc::new(request), Arc::new(AtomicU64::new(0)));
        for channel in connect(endpoints, callers.count)? {
            let (tally, request, next_number) = (noise.tally.clone(), request.clone(), next_number.clone());
            noise.tasks.spawn(async move {
                while tally.done() < count {
                    let first = next_number.fetch_add(callers.batch_size, Ordering::Relaxed);
                    let items = (first..first + callers.batch_size.min(count)).map(&*request).collect();
                    let problems = schedule_batch(channel.clone(), items, &tally).await;
                    if !problems.iter().all(Problem::may_retry) {
                        return;
                    }
                    if !problems.is_empty() {
                        tokio::time::sleep(PAUSE_AFTER_ERROR).await;
                    }
                }
            });
        }
        Ok(noise)
    }
}

/// A function that builds the request of the trigger with a number.
trait RequestOf: Fn(u64) -> v1::ScheduleRequest + Send + Sync + 'static {}

impl<F: Fn(u64) -> v1::ScheduleRequest + Send + Sync + 'static> RequestOf for F {}

/// Returns the requests of triggers that are not due during the run.
fn far_triggers(run: &Run, topic: &str, payload_bytes: usize) -> impl RequestOf + use<> {
    let (load, now_ms) = (Load::new(topic, run.arguments.seed, 1, payload_bytes), clock::now_ms());
    move |number: u64| load.request(number, far(now_ms, number))
}

fn user_label(number: u64) -> (String, String) {
    ("user".into(), (number % USERS).to_string())
}

fn connect(endpoints: &[String], callers: usize) -> anyhow::Result<Vec<Channel>> {
    let endpoints = endpoints.iter().cycle().take(callers);
    endpoints.map(|endpoint| Ok(Endpoint::from_shared(endpoint.clone())?.connect_lazy())).collect()
}

/// Makes one call, and counts its results. Returns the problem of each item that failed.
async fn schedule_batch(channel: Channel, items: Vec<v1::ScheduleRequest>, tally: &SharedTally) -> Vec<Problem> {
    let size = items.len();
    let request = caller::request(v1::BatchScheduleRequest { items });
    let problems: Vec<Problem> = match caller::scheduler(channel).batch_schedule(request).await {
        Ok(response) => {
            let results = response.into_inner().results.into_iter();
            let problems = results.filter_map(|result| match result.result? {
                v1::batch_schedule_result::Result::Ok(_) => None,
                v1::batch_schedule_result::Result::Error(status) => Some(Problem::from(&status)),
            });
            problems.collect()
        }
        Err(status) => vec![Problem::from(status); size],
    };
    tally.add_done((size - problems.len()) as u64);
    problems.iter().for_each(|problem| tally.add_error(problem.label()));
    problems
}

/// Pages through the triggers of one user, and starts again after the last page.
async fn search(channel: Channel, user: u64, tally: Arc<SharedTally>) {
    let filter = v1::TriggerFilter { labels: [user_label(user)].into(), ..Default::default() };
    let mut request = v1::ListRequest { namespace: "default".into(), filter: Some(filter), ..Default::default() };
    loop {
        match caller::send(channel.clone(), request.clone()).await {
            Ok(page) => {
                let page = page.into_inner();
                tally.add_done(page.triggers.len() as u64 * USERS);
                request.page_token = page.next_page_token;
            }
            Err(status) => {
                tally.add_error(Problem::from(status).label());
                tokio::time::sleep(PAUSE_AFTER_ERROR).await;
            }
        }
    }
}

impl SharedTally {
    fn done(&self) -> u64 {
        self.0.lock().done
    }

    fn add_done(&self, count: u64) {
        self.0.lock().done += count;
    }

    fn add_error(&self, reason: String) {
        *self.0.lock().errors.entry(reason).or_default() += 1;
    }
}

impl Sink for SharedTally {
    fn delivered(&self, _executor: &str, _delivery: &v1::Delivery, _received_us: i64) {}

    fn answered(&self, _executor: &str, _reported: &Reported, result: &v1::OutcomeResult, _answered_us: i64) {
        match result.verdict() {
            v1::OutcomeVerdict::Accepted => self.add_done(1),
            verdict => self.add_error(format!("{verdict:?}")),
        }
    }
}
