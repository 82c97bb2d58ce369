//! The trigger workload: the callers and executors that run during the faults.
//!
//! Some callers use a second namespace, with the same topic and ids. Their commands take turns with the bursts and the
//! large payloads of the default namespace.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use checkers::history::{History, Outcome};
use harness::call::Problem;
use harness::caller::Caller;
use harness::record::{self, Recorder, Session};
use harness::worker::{Act, Setup, Worker};
use harness::{Result, clock};
use proto::v1;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use tokio::task::JoinSet;

use crate::links::{self, Links};
use crate::probes::{self, Probe, Probes};

/// The topic of the triggers without links.
pub const TOPIC: &str = "chaos";
/// The number of callers. Each makes one call at a time.
const CALLERS: u64 = 12;
/// The number of those that use the default namespace. The others use [`SECOND_NAMESPACE`].
const DEFAULT_CALLERS: u64 = 8;
const SECOND_NAMESPACE: &str = "second";
/// The shortest pause between a caller's rounds of calls. The test needs calls that meet faults, not a high call rate.
const PAUSE_MIN: Duration = Duration::from_millis(40);
/// The longest such pause.
const PAUSE_MAX: Duration = Duration::from_millis(300);
/// The number of triggers in a burst, which share one due time, and the interval between bursts.
const BURST: u64 = 200;
const BURST_EVERY: Duration = Duration::from_secs(15);
/// The number and the payload size of the triggers that fill the log.
const HEAVY: usize = 60;
const HEAVY_BYTES: usize = 48 << 10;
/// The number of executors of the default namespace.
const EXECUTORS: usize = 3;
/// The id in the history of the first client that makes a probe.
const FIRST_PROBER: u64 = 10_000;

/// The running callers and executors.
pub struct Workload {
    endpoints: Vec<String>,
    recorder: Recorder,
    /// The records of the linked triggers, which the same executors run.
    pub links: Links,
    stop: Arc<AtomicBool>,
    callers: JoinSet<()>,
    executors: Vec<Worker>,
    /// The executor of [`SECOND_NAMESPACE`], which is never killed.
    _second_executor: Worker,
    started: usize,
    filled: usize,
    next_prober: AtomicU64,
}

impl Workload {
    /// Starts the callers and executors. Fails if no node responds.
    pub async fn start(endpoints: Vec<String>, seed: u64) -> Result<Workload> {
        let recorder = Recorder::default();
        let second_executor = Worker::begin(Setup {
            name: format!("executor-{SECOND_NAMESPACE}"),
            namespace: SECOND_NAMESPACE.into(),
            topics: vec![TOPIC.into()],
            max_in_flight: 256,
            endpoints: endpoints.clone(),
            script: Arc::new(act),
            sink: Arc::new(recorder.clone()),
        });
        let mut workload = Workload {
            endpoints,
            recorder,
            links: Links::default(),
            stop: Arc::default(),
            callers: JoinSet::new(),
            executors: Vec::new(),
            _second_executor: second_executor.await?,
            started: 0,
            filled: 0,
            next_prober: AtomicU64::new(FIRST_PROBER),
        };
        for _ in 0..EXECUTORS {
            workload.start_executor().await?;
        }
        for client in 0..CALLERS {
            let caller = workload.caller()?;
            let (recorder, stop) = (workload.recorder.clone(), workload.stop.clone());
            let rng = StdRng::seed_from_u64(seed.wrapping_mul(1_000).wrapping_add(client));
            workload.callers.spawn(async move {
                let session = Session { caller: &caller, recorder: &recorder, client };
                call(&session, rng, &stop).await;
            });
        }
        let caller = workload.caller()?;
        let (recorder, stop) = (workload.recorder.clone(), workload.stop.clone());
        workload.callers.spawn(async move { burst(&caller, &recorder, &stop).await });
        Ok(workload)
    }

    /// Starts the caller that schedules linked triggers.
    pub fn start_links(&mut self) -> Result<()> {
        self.callers.spawn(self.links.clone().call(self.caller()?, self.stop.clone()));
        Ok(())
    }

    fn caller(&self) -> Result<Caller> {
        let mut caller = Caller::new(&self.endpoints)?;
        caller.attempt_within = Duration::from_secs(2);
        caller.call_within = Duration::from_secs(15);
        Ok(caller)
    }

    /// Starts another executor with a new name. Fails if no node responds.
    pub async fn start_executor(&mut self) -> Result<()> {
        self.started += 1;
        let links = self.links.clone();
        let worker = Worker::begin(Setup {
            name: format!("executor-{}", self.started),
            namespace: "default".into(),
            topics: [TOPIC].into_iter().chain(links::TOPICS).map(String::from).collect(),
            max_in_flight: 256,
            endpoints: self.endpoints.clone(),
            script: Arc::new(move |sent: &v1::Delivery| if sent.topic == TOPIC { act(sent) } else { links.act(sent) }),
            sink: Arc::new(self.recorder.clone()),
        });
        self.executors.push(worker.await?);
        Ok(())
    }

    /// Kills the oldest executor without releasing its deliveries.
    pub fn kill_executor(&mut self) {
        if !self.executors.is_empty() {
            drop(self.executors.remove(0));
        }
    }

    /// Returns the recorder with the history so far.
    #[must_use]
    pub fn recorder(&self) -> &Recorder {
        &self.recorder
    }

    /// Returns the number of successful calls so far.
    #[must_use]
    pub fn succeeded(&self) -> usize {
        self.recorder.look(succeeded)
    }

    /// Schedules triggers that add almost 3 MiB to the logs. Rejected calls are not repeated.
    pub async fn fill_log(&mut self) -> Result<()> {
        let caller = self.caller()?;
        self.filled += 1;
        let calls = (0..HEAVY).map(|number| {
            let session = Session { caller: &caller, recorder: &self.recorder, client: 2_000 + number as u64 };
            let id = format!("heavy-{}-{number}", self.filled);
            let mut request = record::request(id, TOPIC, clock::now_ms() + 1_000);
            request.payload = vec![number as u8; HEAVY_BYTES].into();
            async move { drop(session.schedule(request).await) }
        });
        futures::future::join_all(calls).await;
        Ok(())
    }

    /// Starts probes in a cluster with this many partitions. Their calls are part of the history.
    pub fn probe(&mut self, probes: Vec<Probe>, partitions: u32) -> Probes {
        let (running, prober) = Probes::new(&probes);
        for probe in probes {
            let client = self.next_prober.fetch_add(1, Ordering::Relaxed);
            self.callers.spawn(prober.clone().run(probe, TOPIC, partitions, self.recorder.clone(), client));
        }
        running
    }

    /// Schedules an overdue trigger in a partition, and returns whether it has fired. Only a pause prevents that.
    pub async fn fires(&self, caller: &Caller, partition: u32, partitions: u32) -> Result<bool, Problem> {
        let client = self.next_prober.fetch_add(1, Ordering::Relaxed);
        let session = Session { caller, recorder: &self.recorder, client };
        let id = probes::id_in(&format!("overdue-{client}"), partition, partitions);
        session.schedule(record::request(&id, TOPIC, clock::now_ms() - 1_000)).await?;
        Ok(session.get("default", &id).await?.state() != v1::TriggerState::Scheduled)
    }

    /// Stops the callers after their current calls. The executors keep running.
    pub async fn quiet(&mut self) {
        self.stop.store(true, Ordering::Relaxed);
        while self.callers.join_next().await.is_some() {}
    }
}

/// Counts the operations that got a definite response, which may be a rejection by the state machine.
fn succeeded(history: &History) -> usize {
    history.operations.iter().filter(|operation| matches!(operation.outcome, Outcome::Ok(_))).count()
}

/// Chooses an outcome: mostly success, sometimes a retry, and rarely a permanent failure. The choice depends on the
/// generation, so every executor makes the same one.
fn act(delivery: &v1::Delivery) -> Act {
    match delivery.generation % 97 {
        0 | 1 if delivery.attempt < 3 => Act::Retry(Some(Duration::from_millis(150))),
        2 => Act::Fail,
        _ => Act::Succeed,
    }
}

async fn call(session: &Session<'_>, mut rng: StdRng, stop: &AtomicBool) {
    let namespace = if session.client < DEFAULT_CALLERS { "default" } else { SECOND_NAMESPACE };
    let request = |id: &str, due_ms: i64| v1::ScheduleRequest {
        namespace: namespace.into(),
        payload: format!("payload of {id} in {namespace}").into(),
        ..record::request(id, TOPIC, due_ms)
    };
    let mut made: Vec<String> = Vec::new();
    for turn in 0u64.. {
        if stop.load(Ordering::Relaxed) {
            return;
        }
        let began = Instant::now();
        let id = format!("{TOPIC}-{}-{turn}", session.client % DEFAULT_CALLERS);
        let due_ms = clock::now_ms() + rng.random_range(0..5_000);
        drop(session.schedule(request(&id, due_ms)).await);
        made.push(id.clone());
        // The second call is for the newest trigger, or for any earlier one, which may have ended long ago.
        let about = if rng.random_bool(0.7) { id } else { made[rng.random_range(0..made.len())].clone() };
        match rng.random_range(0..6) {
            0 => drop(session.cancel(namespace, &about).await),
            1 => drop(session.reschedule(namespace, &about, clock::now_ms() + rng.random_range(0..4_000), 0).await),
            2 => drop(session.get(namespace, &about).await),
            3 => drop(session.schedule(request(&about, due_ms)).await),
            _ => {}
        }
        // Slow nodes get fewer calls, so that they keep processor time for recovery.
        tokio::time::sleep((began.elapsed() * 11).clamp(PAUSE_MIN, PAUSE_MAX)).await;
    }
}

async fn burst(caller: &Caller, recorder: &Recorder, stop: &AtomicBool) {
    for round in 0u64.. {
        let due_ms = clock::now_ms() + 3_000;
        let all = (0..BURST).map(|number| {
            let session = Session { caller, recorder, client: 1_000 + number };
            let request = record::request(format!("burst-{round}-{number}"), TOPIC, due_ms);
            async move { drop(session.schedule(request).await) }
        });
        futures::future::join_all(all).await;
        let again = tokio::time::Instant::now() + BURST_EVERY;
        while tokio::time::Instant::now() < again {
            if stop.load(Ordering::Relaxed) {
                return;
            }
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    }
}
