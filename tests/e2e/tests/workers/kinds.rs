//! The kinds of worker: the backlog, the command line and the record of runs for each.

use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use axum::http::HeaderMap;
use client::Client;
use e2e::journal::Journal;
use harness::process::{Process, Program};
use harness::{Node, binary, record};
use tokio::net::TcpListener;

use crate::gift::{self, Payments};
use crate::{CONCURRENCY, JOB, JOBS};

/// The variable that names the folder with the Python tools and `wheels`.
const PYTHON_TOOLS: &str = "BOSINGAK_PYTHON";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    Library,
    Exec,
    Http,
    Polling,
    PythonSync,
    PythonAsync,
    Java,
    Gift,
}

impl Kind {
    pub const ALL: [Kind; 8] = [
        Kind::Library,
        Kind::Exec,
        Kind::Http,
        Kind::Polling,
        Kind::PythonSync,
        Kind::PythonAsync,
        Kind::Java,
        Kind::Gift,
    ];
}

/// A backlog of fired jobs, and the worker for it.
pub struct Workload {
    pub topic: String,
    pub ids: Vec<String>,
    /// The worker's exit code after SIGTERM.
    pub exit_code: i32,
    program: Program,
    runs: Runs,
}

enum Runs {
    Journal(Journal),
    Payments(Box<Payments>),
}

impl Workload {
    /// Creates the backlog. The worker will write to `log`, and its journal is a file next to that.
    pub async fn prepare(kind: Kind, node: &Node, client: &Client, log: &Path) -> Result<Workload> {
        let (endpoint, concurrency, seconds) = (node.endpoint(), CONCURRENCY.to_string(), JOB.as_secs().to_string());
        let topic = if kind == Kind::Gift { gift::TOPIC.to_owned() } else { format!("{kind:?}").to_lowercase() };
        let journal = Journal::at(log.with_extension("journal"));
        let file = journal.path().display().to_string();
        let program = |binary: PathBuf, first: &[&str], rest: &[&str]| Program {
            name: format!("worker of {topic}"),
            binary,
            arguments: [first, rest].concat().into_iter().map(Into::into).collect(),
            environment: Vec::new(),
            log: log.to_owned(),
            piped: false,
        };
        let executor = |work: &[&str]| {
            let common = ["--address", &endpoint, "--concurrency", &concurrency];
            anyhow::Ok(program(binary::find("bosingak-executor")?, &common, work))
        };
        let custom = |binary: PathBuf, first: &[&str]| {
            program(binary, first, &[&endpoint, &topic, &concurrency, &seconds, &file])
        };
        let rust = |mode| custom(env!("CARGO_BIN_EXE_bosingak-test-worker").into(), &[mode]);
        let python = |mode| {
            let (interpreter, path) = python()?;
            let script = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/workers/worker.py");
            let environment = vec![("PYTHONPATH".to_owned(), path)];
            anyhow::Ok(Program { environment, ..custom(interpreter, &["-B", script, mode]) })
        };
        // A JVM reports the signal even after an orderly shutdown.
        let exit_code = if kind == Kind::Java { 128 + libc::SIGTERM } else { 0 };
        let program = match kind {
            Kind::Library => rust("library"),
            Kind::Polling => rust("polling"),
            Kind::PythonSync => python("sync")?,
            Kind::PythonAsync => python("async")?,
            Kind::Java => {
                let (java, path) = java()?;
                custom(java, &["-XX:TieredStopAtLevel=1", "-cp", &path, "io.bosingak.tests.MatrixWorker"])
            }
            Kind::Exec => {
                let record = |event| format!("echo {event} $BOSINGAK_ID >>'{file}'");
                let command = format!("{} && sleep {seconds} && {}", record("start"), record("end"));
                executor(&["--topic", &topic, "--exec", &command])?
            }
            Kind::Http => executor(&["--topic", &topic, "--http", &serve_jobs(journal.clone()).await?])?,
            Kind::Gift => {
                let payments = Payments::reserve(node).await?;
                let program = executor(&["--gift", &payments.settings_file()])?;
                let ids = payments.trigger_ids().await?;
                return Ok(Workload { topic, ids, exit_code, program, runs: Runs::Payments(Box::new(payments)) });
            }
        };
        let ids: Vec<String> = (0..JOBS).map(|number| format!("{topic}-{number}")).collect();
        for id in &ids {
            client.send(record::request(id, &topic, e2e::in_ms(0))).await?;
        }
        Ok(Workload { topic, ids, exit_code, program, runs: Runs::Journal(journal) })
    }

    pub fn start_worker(&self) -> Result<Process> {
        Ok(Process::start(self.program.clone())?)
    }

    /// Returns the number of times that a job has started.
    pub fn starts(&self) -> usize {
        match &self.runs {
            Runs::Journal(journal) => journal.ids("start").len(),
            Runs::Payments(payments) => payments.calls(),
        }
    }

    /// Returns a name for each job that has had its effect.
    pub fn finished(&self) -> Vec<String> {
        match &self.runs {
            Runs::Journal(journal) => journal.ids("end"),
            Runs::Payments(payments) => payments.captured(),
        }
    }
}

/// Starts an HTTP receiver that runs one job per request, and returns its URL.
async fn serve_jobs(journal: Journal) -> Result<String> {
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    let url = format!("http://{}/", listener.local_addr()?);
    let run_job = move |headers: HeaderMap, _body: String| async move {
        journal.run_job(headers["bosingak-id"].to_str().expect("the id is ASCII"), JOB).await;
    };
    tokio::spawn(axum::serve(listener, axum::Router::new().route("/", axum::routing::post(run_job))).into_future());
    Ok(url)
}

/// Returns the interpreter, and a `PYTHONPATH` with the client's sources and the wheels of its dependencies.
fn python() -> Result<(PathBuf, String)> {
    let tools = match std::env::var_os(PYTHON_TOOLS) {
        Some(tools) => tools.into(),
        None => binary::directory()?.join("../../python"),
    };
    let missing = || format!("no tools in {}: `./dev test --slow` installs them", tools.display());
    let mut path = concat!(env!("CARGO_MANIFEST_DIR"), "/../../clients/python/src").to_owned();
    for wheel in std::fs::read_dir(tools.join("wheels")).with_context(missing)? {
        path = format!("{path}:{}", wheel?.path().display());
    }
    Ok((tools.join("bin/python"), path))
}

/// Returns the launcher, and the class path of the Java client's tests.
fn java() -> Result<(PathBuf, String)> {
    let target = concat!(env!("CARGO_MANIFEST_DIR"), "/../../clients/java/tests/target");
    let missing = || format!("no classes in {target}: `./dev test --slow` compiles them");
    let dependencies = std::fs::read_to_string(format!("{target}/classpath.txt")).with_context(missing)?;
    let home = std::env::var_os("JAVA_HOME").filter(|home| !home.is_empty());
    let launcher = home.map_or_else(|| PathBuf::from("java"), |home| Path::new(&home).join("bin/java"));
    Ok((launcher, format!("{target}/test-classes:{dependencies}")))
}
