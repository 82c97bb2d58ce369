//! `bosingak-loadtest`: runs a load scenario, checks its result with an oracle, and prints measurements and a verdict.
//!
//! The same binary also runs as the scenario's child processes. Its first argument then selects the role.
//!
//! # Invariants
//!
//! - The oracles use only what callers, executors and providers observed, not the cluster's own statistics.
//! - In open-loop trigger scenarios, latency counts from the planned start of a call, so a stall cannot hide it.
//! - No child process outlives the run.
//! - Programs such as `loadtest/bench` read the JSON report, so its field names must not change.
//!
//! # Modules, in reading order
//!
//! - `arguments`: the command line.
//! - `scenario`: one module per scenario. Start with `burst`.
//! - `target`, `keys`, `router`, `http`: the cluster under load, its API keys, calls to its leaders, and plain HTTP.
//! - `load`, `plan`, `generate`: which triggers to schedule, when, and with which calls.
//! - `executors`, `events`: the executor processes and their output.
//! - `oracle`: tracks every trigger, and finds lost, duplicate and early ones.
//! - `gifts`: the shop and the oracle of the gift scenarios.
//! - `quiet_team`: a light load in a second namespace, which shows how a scenario's load affects other teams.
//! - `measure`: rates, percentiles and long-term trends.
//! - `progress`, `report`: the output.
//! - `baseline`: an echo server and etcd, for comparison.

mod arguments;
mod baseline;
mod events;
mod executors;
mod generate;
mod gifts;
mod http;
mod keys;
mod load;
mod measure;
mod oracle;
mod plan;
mod progress;
mod quiet_team;
mod report;
mod router;
mod scenario;
mod target;

use std::io::{ErrorKind, Write};
use std::process::ExitCode;
use std::time::Duration;

use arguments::{Arguments, Refusal};
use report::Report;
use rig::provider_process;
use tokio::signal::unix::{SignalKind, signal};

#[global_allocator]
static ALLOCATOR: tikv_jemallocator::Jemalloc = tikv_jemallocator::Jemalloc;

/// The exit code for invalid usage, or a measurement that could not be made.
const EXIT_USAGE: u8 = 2;
/// The shell's conventional exit code for SIGINT.
const EXIT_INTERRUPTED: u8 = 130;
/// The shell's conventional exit code for SIGTERM.
const EXIT_TERMINATED: u8 = 143;
/// The time limit for child processes to exit after a signal.
const ENDS_WITHIN: Duration = Duration::from_secs(30);

/// The result of a run.
enum Ended {
    /// The run finished.
    Measured(Box<Report>),
    /// A signal interrupted the run. Holds the signal's name and the exit code.
    Signalled(&'static str, u8),
}

fn main() -> ExitCode {
    let mut words = std::env::args().skip(1);
    let role = words.next();
    let rest: Vec<String> = words.collect();
    let result = match role.as_deref() {
        Some(role @ (executors::worker::ROLE | executors::worker::POLLING_ROLE)) => {
            keys::inherit().and_then(|()| on_runtime(executors::worker::run(role, &rest)))
        }
        Some(quiet_team::jobs::ROLE) => keys::inherit().and_then(|()| on_runtime(quiet_team::jobs::run(&rest))),
        Some(baseline::echo::ROLE) => on_runtime(baseline::echo::run(&rest)),
        Some(provider_process::ROLE) => on_runtime(provider_process::serve(&rest)),
        _ => return measure(),
    };
    match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => refuse(&format!("{error:#}")),
    }
}

fn measure() -> ExitCode {
    let arguments = match Arguments::read(std::env::args_os()) {
        Ok(arguments) => arguments,
        Err(Refusal::Shown(text)) => {
            say(&text);
            return ExitCode::SUCCESS;
        }
        Err(Refusal::Wrong(line)) => return refuse(&line),
    };
    match on_runtime(run(&arguments)) {
        Ok(Ended::Measured(report)) => {
            say(&report.table());
            if report.problems().is_empty() { ExitCode::SUCCESS } else { ExitCode::FAILURE }
        }
        Ok(Ended::Signalled(_, code)) => code.into(),
        Err(error) => refuse(&format!("{error:#}")),
    }
}

/// Prints a text. A closed pipe, as after `head`, does not change the exit code.
fn say(text: &str) {
    if let Err(error) = writeln!(std::io::stdout(), "{text}")
        && error.kind() != ErrorKind::BrokenPipe
    {
        eprintln!("standard output: {error}");
    }
}

fn refuse(line: &str) -> ExitCode {
    eprintln!("error: {line}");
    EXIT_USAGE.into()
}

/// Runs until the scenario ends or a signal arrives. In both cases, all child processes have exited when this returns.
async fn run(arguments: &Arguments) -> anyhow::Result<Ended> {
    let mut interrupted = signal(SignalKind::interrupt())?;
    let mut terminated = signal(SignalKind::terminate())?;
    // Dropping the future at the end of this block kills its child processes.
    let ended = {
        let measured = std::pin::pin!(scenario::run(arguments));
        tokio::select! {
            report = measured => Ended::Measured(Box::new(report?)),
            _ = interrupted.recv() => signalled("SIGINT", EXIT_INTERRUPTED),
            _ = terminated.recv() => signalled("SIGTERM", EXIT_TERMINATED),
        }
    };
    match &ended {
        Ended::Measured(report) => {
            if let Some(file) = &arguments.report {
                report.write(file)?;
            }
        }
        Ended::Signalled(name, _) => match still_running().await.as_slice() {
            [] => eprintln!("{name}: all child processes have stopped"),
            left => anyhow::bail!("{name}: still running: {}", left.join(", ")),
        },
    }
    Ok(ended)
}

/// Waits for the child processes to exit, and returns those that remain. Aborted calls may still hold references to
/// them, until the runtime drops those calls a moment later.
async fn still_running() -> Vec<String> {
    let until = tokio::time::Instant::now() + ENDS_WITHIN;
    loop {
        let left = harness::process::running();
        if left.is_empty() || tokio::time::Instant::now() > until {
            return left;
        }
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

/// Prints which processes are about to be stopped.
fn signalled(name: &'static str, code: u8) -> Ended {
    match harness::process::running().as_slice() {
        [] => eprintln!("{name}: stopping the run; no process was started yet"),
        running => eprintln!("{name}: stopping the run and its processes: {}", running.join(", ")),
    }
    Ended::Signalled(name, code)
}

fn on_runtime<T>(work: impl Future<Output = anyhow::Result<T>>) -> anyhow::Result<T> {
    tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build()?.block_on(work)
}
