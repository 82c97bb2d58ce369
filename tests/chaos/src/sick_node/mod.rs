//! The run of `--sick-node`. While any one node is sick, under light load, every partition takes writes and its jobs
//! reach a worker within ten seconds. The status names a node that has been unfit for that long, and never a healthy
//! one.
//!
//! `faults` draws a fault, `cluster` injects it, and `load` records a `history`. `judge` checks that, with the help of
//! `status`, and `report` prints the result.
//!
//! A fault lasts 16 s, or up to 30 s while work waits or the status has not named it. The run prints these times,
//! each from a start to an end:
//!
//! - write pause: the first call of a write -> its success, after any retries
//! - lateness: a job's due time, or the end of its write if that is later -> its first arrival at the worker
//! - named after: the start of the fault -> the sample from which every responding node names it

mod cluster;
mod faults;
mod history;
mod judge;
mod load;
mod report;
mod status;

use std::time::{Duration, Instant};

use anyhow::Result;
use harness::wait;
use rand::SeedableRng;
use rand::rngs::StdRng;
use rand::seq::SliceRandom;
use tokio::time::sleep;

use self::cluster::Cluster;
use self::faults::{Expectation, Fault};
use self::history::Sample;
use self::judge::{Episode, Figures, Judge, Violation};
use self::load::Load;
pub use self::report::Report;
use crate::arguments::Arguments;
use crate::run::Ground;

/// The shortest duration of a fault.
const HOLD_MIN: Duration = Duration::from_secs(16);
/// The duration of a fault that comes and goes, and of one that stalls work or is not named.
const HOLD_MAX: Duration = Duration::from_secs(30);
/// The time within which a healed cluster must be healthy, with leaders on every node.
const RECOVERED_WITHIN: Duration = Duration::from_secs(90);
/// The number of healthy samples without an election after which the cluster has recovered.
const STEADY_SAMPLES: usize = 3;
/// The same number before a fault that must change no leader. The leaders must have been spread by then.
const BALANCED_SAMPLES: usize = 8;
const CHECK_EVERY: Duration = Duration::from_millis(250);

/// Injects faults until the time is up and each kind has run once. Fails if the cluster or a worker cannot run.
pub async fn run(arguments: &Arguments, ground: &Ground) -> Result<Report> {
    let prefix = format!("chaos-sick-node-{}-", arguments.seed);
    let logs = tempfile::Builder::new().prefix(&prefix).tempdir_in(&arguments.dir)?.keep();
    println!("seed {}; the logs are in {}", arguments.seed, logs.display());
    let cluster = Cluster::start(ground, &logs)?;
    let load = Load::start(&cluster, &logs).await?;
    let mut run = Run { load, cluster, is_machine_busy: arguments.busy_machine };
    run.wait_until_steady(STEADY_SAMPLES).await?;

    let deadline = Instant::now() + Duration::from_secs_f64(arguments.minutes * 60.0);
    let mut rng = StdRng::seed_from_u64(arguments.seed);
    let mut deck = arguments.sick_node_kinds();
    let mut report = Report::default();
    let mut is_first_round = true;
    loop {
        deck.shuffle(&mut rng);
        for &kind in &deck {
            run.load.ensure_running()?;
            if !is_first_round && Instant::now() >= deadline {
                return Ok(report);
            }
            let fault = kind.draw(arguments.nodes, &mut rng);
            let (figures, violations) = run.try_fault(&fault).await?;
            let ended = jiff::Timestamp::now().strftime("%T");
            println!("{ended} {kind} ({fault}): {figures}, violations {}", violations.len());
            violations.iter().for_each(|violation| println!("         BROKEN: {violation}"));
            report.add(kind, figures, violations.len());
        }
        is_first_round = false;
    }
}

struct Run {
    load: Load,
    cluster: Cluster,
    is_machine_busy: bool,
}

impl Run {
    /// Injects a fault, heals it, waits for the recovery, and judges all of that time.
    async fn try_fault(&mut self, fault: &Fault) -> Result<(Figures, Vec<Violation>)> {
        let expectation = fault.expectation();
        let mut violations = Vec::new();
        let not_recovered = |error: harness::Error| Violation::NotRecovered(error.to_string());
        if expectation == Expectation::Undisturbed {
            violations.extend(self.wait_until_steady(BALANCED_SAMPLES).await.err().map(not_recovered));
        }
        let began = self.now();
        self.hold(fault).await?;
        let healed = self.now();
        self.heal()?;
        violations.extend(self.cluster.restart_exited()?.into_iter().map(Violation::Exited));
        violations.extend(self.wait_until_steady(STEADY_SAMPLES).await.err().map(not_recovered));
        violations.extend(self.cluster.restart_exited()?.into_iter().map(Violation::Exited));

        let episode = Episode { expectation, began, healed, ended: self.now() };
        while self.now() < episode.ended + HOLD_MAX && self.judge(episode, |judge| judge.has_waiting_work()) {
            sleep(CHECK_EVERY).await;
        }
        violations.extend(self.judge(episode, |judge| judge.violations()));
        Ok((self.judge(episode, |judge| judge.figures()), violations))
    }

    /// Keeps a fault up until the cluster has coped with it, so that healing cannot hide a stall that began late.
    async fn hold(&mut self, fault: &Fault) -> Result<()> {
        let began = self.now();
        let deadline = began + HOLD_MAX;
        if let Fault::Flapping { on, off, .. } = *fault {
            while self.now() < deadline {
                self.inject(fault)?;
                sleep(on).await;
                self.heal()?;
                sleep(off).await;
            }
            return Ok(());
        }
        self.inject(fault)?;
        sleep(HOLD_MIN).await;
        let so_far = Episode { expectation: fault.expectation(), began, healed: deadline, ended: self.now() };
        while self.now() < deadline && self.judge(so_far, |judge| judge.has_waiting_work() || judge.awaits_name()) {
            sleep(CHECK_EVERY).await;
        }
        Ok(())
    }

    /// Waits for `count` new samples in a row that are healthy and have the same terms. A busy machine may never
    /// have them, so there it takes a single one, and goes on after the timeout.
    async fn wait_until_steady(&self, count: usize) -> harness::Result<()> {
        let count = if self.is_machine_busy { 1 } else { count };
        let since = self.now();
        let check = || {
            let history = self.load.recorder.history.lock();
            let latest: Vec<&Sample> =
                history.samples.iter().rev().take(count).filter(|it| it.began >= since).collect();
            latest.iter().copied().try_for_each(check_health)?;
            let is_steady = latest.len() == count && latest.iter().all(|it| it.terms() == latest[0].terms());
            if is_steady { Ok(()) } else { Err("the leaders keep changing".to_owned()) }
        };
        match wait::until("healthy cluster", RECOVERED_WITHIN, || std::future::ready(check())).await {
            Err(error) if self.is_machine_busy => println!("         not checked: {error}"),
            result => result?,
        }
        Ok(())
    }

    fn inject(&mut self, fault: &Fault) -> Result<()> {
        self.load.recorder.log(&format!("fault begins: {fault}"));
        self.cluster.inject(fault)
    }

    fn heal(&mut self) -> Result<()> {
        self.load.recorder.log("fault ends");
        self.cluster.heal()
    }

    fn now(&self) -> Duration {
        self.load.recorder.now()
    }

    fn judge<T>(&self, episode: Episode, question: impl FnOnce(&Judge<'_>) -> T) -> T {
        let history = self.load.recorder.history.lock();
        question(&Judge { history: &history, episode, now: self.now(), is_machine_busy: self.is_machine_busy })
    }
}

/// Fails unless each node has no alarm and leads a partition. The fault of a mere follower would prove little.
fn check_health(sample: &Sample) -> Result<(), String> {
    for (node, status) in &sample.statuses {
        let status = status.as_ref().ok_or_else(|| format!("node {node} does not respond"))?;
        if let Some(alarm) = status.alarms.first() {
            return Err(format!("node {node} reports: {alarm}"));
        }
        if !status.partitions.iter().any(|partition| partition.leader == u64::from(*node)) {
            return Err(format!("node {node} leads no partition"));
        }
    }
    Ok(())
}
