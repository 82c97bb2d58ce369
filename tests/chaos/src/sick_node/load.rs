//! The writers, the two workers and the sampler of the status, which together record the history.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{BufRead, BufReader, Write as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

use anyhow::{Context, Result};
use client::{Access, Client};
use futures::StreamExt;
use futures::future::join_all;
use futures::stream::FuturesOrdered;
use harness::process::{Process, Program};
use harness::{binary, wait};
use parking_lot::Mutex;
use tokio::task::JoinSet;
use tokio::time::{MissedTickBehavior, sleep};

use super::cluster::Cluster;
use super::history::{History, Job, Sample, Worker, Write};
use crate::probes::id_in;

/// The time between two writes to a partition, and between two samples.
const INTERVAL: Duration = Duration::from_secs(1);
/// The time from a write until its job is due. It leaves each worker a job in each partition when writes stop.
const DUE_AFTER: Duration = Duration::from_secs(3);
const RETRY_AFTER: Duration = Duration::from_millis(100);
const STATUS_WITHIN: Duration = Duration::from_secs(3);
const STARTED_WITHIN: Duration = Duration::from_secs(120);
const ID_PREFIX: &str = "job-";

/// The running load. Dropping this value stops it.
pub struct Load {
    pub recorder: Arc<Recorder>,
    workers: Vec<Process>,
    _tasks: JoinSet<()>,
}

/// The history, its clock, and a readable log of the same events.
pub struct Recorder {
    pub history: Mutex<History>,
    started: Instant,
    log: File,
}

impl Recorder {
    pub fn now(&self) -> Duration {
        self.started.elapsed()
    }

    pub fn log(&self, event: &str) {
        // The verdict does not depend on this file.
        drop((&self.log).write_all(format!("{:.3} {event}\n", jiff::Timestamp::now()).as_bytes()));
    }
}

impl Load {
    /// Waits until the cluster responds, and starts the load.
    pub async fn start(cluster: &Cluster, logs: &Path) -> Result<Load> {
        let log = File::options().create(true).append(true).open(logs.join("events.log"))?;
        let recorder = Arc::new(Recorder { history: Mutex::default(), started: Instant::now(), log });
        let connect =
            |role: &str| anyhow::Ok(Client::builder().access(Access::read(cluster.access_file(role))?).connect_lazy()?);
        // The sampler has its own client, so that the writers learn nothing from its failures.
        let sampler = connect("operator")?;
        let partitions = wait::until("leader of every partition", STARTED_WITHIN, || async {
            let status = sampler.cluster_status().await.map_err(|error| error.to_string())?;
            let is_led = !status.partitions.is_empty() && status.partitions.iter().all(|it| it.leader != 0);
            if is_led { Ok(status.partitions.len() as u32) } else { Err(status.alarms.join("; ")) }
        });
        let partitions = partitions.await?;
        let workers = Worker::ALL.into_iter().map(|worker| start_worker(worker, cluster, logs, recorder.clone()));
        let workers = workers.collect::<Result<_>>()?;
        let mut tasks = JoinSet::new();
        tasks.spawn(keep_sampling(sampler, recorder.clone()));
        let writer = connect("service")?;
        for partition in 0..partitions {
            tasks.spawn(keep_writing(writer.clone(), partition, partitions, recorder.clone()));
        }
        Ok(Load { recorder, workers, _tasks: tasks })
    }

    /// Fails if a worker has exited.
    pub fn ensure_running(&mut self) -> harness::Result<()> {
        self.workers.iter_mut().try_for_each(Process::ensure_running)
    }
}

/// Starts a worker that prints its jobs, and a thread that records their arrival.
fn start_worker(worker: Worker, cluster: &Cluster, logs: &Path, recorder: Arc<Recorder>) -> Result<Process> {
    let mut environment = vec![("BOSINGAK_ACCESS".to_owned(), cluster.access_file("executor").display().to_string())];
    let (binary, arguments) = match worker {
        Worker::Streaming => (binary::find("bosingak")?, vec!["executor", "run", "--print", "--topic"]),
        Worker::Polling => {
            let tools = std::env::var_os("BOSINGAK_PYTHON").context("BOSINGAK_PYTHON is not set; use ./dev chaos")?;
            let library = concat!(env!("CARGO_MANIFEST_DIR"), "/../../clients/python/src");
            environment.push(("PYTHONPATH".into(), library.into()));
            let script = concat!(env!("CARGO_MANIFEST_DIR"), "/polling_worker.py");
            (PathBuf::from(tools).join("bin/python"), vec!["-B", script])
        }
    };
    let mut process = Process::start(Program {
        name: format!("the {} worker", worker.name()),
        binary,
        arguments: arguments.into_iter().chain([worker.name()]).map(Into::into).collect(),
        environment,
        log: logs.join(format!("{}.log", worker.name())),
        piped: true,
    })?;
    let (_, output) = process.pipes().context("the worker has no pipes")?;
    std::thread::spawn(move || {
        for line in BufReader::new(output).lines().map_while(Result::ok) {
            let mut words = line.split(|letter: char| !letter.is_ascii_alphanumeric() && letter != '-');
            let Some(id) = words.find(|word| word.starts_with(ID_PREFIX)) else { continue };
            let arrived = recorder.now();
            recorder.history.lock().arrivals.entry(id.to_owned()).or_insert(arrived);
            recorder.log(&format!("{id} reached the {} worker", worker.name()));
        }
    });
    Ok(process)
}

/// Schedules jobs in one partition, for the two workers in turn.
async fn keep_writing(client: Client, partition: u32, partitions: u32, recorder: Arc<Recorder>) {
    sleep(INTERVAL * partition / partitions).await;
    let mut calls = 0u64;
    let mut ticks = tokio::time::interval(INTERVAL);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Skip);
    for worker in Worker::ALL.into_iter().cycle().skip(partition as usize) {
        ticks.tick().await;
        let began = recorder.now();
        let index = {
            let mut history = recorder.history.lock();
            history.writes.push(Write { partition, began, job: None });
            history.writes.len() - 1
        };
        let job = loop {
            calls += 1;
            let id = id_in(&format!("{ID_PREFIX}p{partition}-{calls}"), partition, partitions);
            let due = recorder.now() + DUE_AFTER;
            match client.schedule(worker.name(), &id).at(SystemTime::now() + DUE_AFTER).send().await {
                Ok(_) => break Job { id, worker, acknowledged: recorder.now(), due },
                Err(error) => recorder.log(&format!("{id} failed: {error}")),
            }
            sleep(RETRY_AFTER).await;
        };
        recorder.log(&format!("{} was written in {} ms", job.id, (job.acknowledged - began).as_millis()));
        recorder.history.lock().writes[index].job = Some(job);
    }
}

/// Starts a sample at each interval, even if earlier ones still wait for a node.
async fn keep_sampling(client: Client, recorder: Arc<Recorder>) {
    let mut ticks = tokio::time::interval(INTERVAL);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut running = FuturesOrdered::new();
    loop {
        tokio::select! {
            _ = ticks.tick() => running.push_back(take_sample(&client, &recorder)),
            Some(sample) = running.next() => recorder.history.lock().samples.push(sample),
        }
    }
}

async fn take_sample(client: &Client, recorder: &Recorder) -> Sample {
    let began = recorder.now();
    let requests = client.endpoints().iter().map(|endpoint| async move {
        let response = tokio::time::timeout(STATUS_WITHIN, client.cluster_status_of(endpoint)).await;
        let response = response.context("no response").and_then(|response| Ok(response?));
        let status = response.inspect_err(|error| recorder.log(&format!("status of {endpoint}: {error}"))).ok()?;
        let leaders: String = status.partitions.iter().map(|partition| partition.leader.to_string()).collect();
        let took_ms = (recorder.now() - began).as_millis();
        recorder.log(&format!("status of node {} in {took_ms} ms: leaders {leaders} {:?}", status.node, status.alarms));
        Some((recorder.now(), status))
    });
    let responses = join_all(requests).await;
    let ended = responses.iter().flatten().map(|(received, _)| *received).max().unwrap_or(began);
    let statuses: BTreeMap<_, _> = (1..).zip(responses.into_iter().map(|it| it.map(|(_, status)| status))).collect();
    Sample { began, ended, statuses }
}
