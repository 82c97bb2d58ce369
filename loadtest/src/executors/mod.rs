//! Starts the executor processes of a run, and feeds their output to the oracle.

mod polling;
pub mod worker;

use std::io::Read;
use std::process::{ChildStdin, ChildStdout};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use harness::process::{Process, Program};
use parking_lot::Mutex;

use crate::arguments::Arguments;
use crate::events::Event;
use crate::keys;
use crate::oracle::Oracle;

/// The executor processes. Dropping this kills them.
#[derive(Debug)]
pub struct Executors {
    processes: Vec<Process>,
    _stdins: Vec<ChildStdin>,
    logs: tempfile::TempDir,
}

/// The oracle of a run, shared by the callers and the threads that read the executors' output.
pub type SharedOracle = Arc<Mutex<Oracle>>;

impl Executors {
    /// Starts executors for a topic, and waits up to 30 s until each has a stream to every leader.
    pub async fn start(
        count: usize,
        given: &Arguments,
        topic: &str,
        endpoints: &[String],
        oracle: &SharedOracle,
    ) -> anyhow::Result<Self> {
        let role = if given.polled { worker::POLLING_ROLE } else { worker::ROLE };
        let ready = Arc::new(AtomicUsize::new(0));
        let mut executors = Self { processes: Vec::new(), _stdins: Vec::new(), logs: tempfile::tempdir()? };
        for number in 1..=count {
            let name = format!("executor-{number}");
            let mut arguments =
                vec![role.into(), name.clone().into(), topic.into(), given.in_flight.to_string().into()];
            // A polling executor calls the first node, so each gets another one.
            arguments.extend(endpoints.iter().cycle().skip(number).take(endpoints.len()).map(Into::into));
            let mut process = Process::start(Program {
                log: executors.logs.path().join(format!("{name}.log")),
                name,
                binary: std::env::current_exe()?,
                arguments,
                environment: keys::child_environment(harness::caller::api_key()),
                piped: true,
            })?;
            let (stdin, stdout) = process.pipes().ok_or_else(|| anyhow::anyhow!("executor without pipes"))?;
            executors._stdins.push(stdin);
            executors.processes.push(process);
            let (oracle, ready) = (oracle.clone(), ready.clone());
            std::thread::spawn(move || listen(stdout, &oracle, &ready));
        }
        let deadline = std::time::Instant::now() + Duration::from_secs(30);
        while ready.load(Ordering::Acquire) < count {
            executors.none_exited()?;
            if std::time::Instant::now() > deadline {
                anyhow::bail!("{} of {count} executors connected within 30 s", ready.load(Ordering::Acquire));
            }
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        Ok(executors)
    }

    /// Returns their total CPU time so far.
    #[must_use]
    pub fn cpu_s(&self) -> f64 {
        self.processes.iter().map(|process| harness::proc_stat::usage(process.pid()).cpu_s).sum()
    }

    /// Fails if an executor has exited. The error includes the end of its log.
    pub fn none_exited(&mut self) -> anyhow::Result<()> {
        Ok(self.processes.iter_mut().try_for_each(Process::ensure_running)?)
    }
}

/// Reads records until the process exits. The oracle is locked once per chunk, not once per record.
fn listen(mut stdout: ChildStdout, oracle: &SharedOracle, ready: &AtomicUsize) {
    let mut piece = vec![0; 256 << 10];
    let mut rest = Vec::new();
    while let Ok(length @ 1..) = stdout.read(&mut piece) {
        rest.extend_from_slice(&piece[..length]);
        let mut unread: &[u8] = &rest;
        let mut oracle = oracle.lock();
        while let Some(event) = Event::read(&mut unread) {
            if event == Event::Ready {
                ready.fetch_add(1, Ordering::Release);
            } else {
                oracle.record(&event);
            }
        }
        let read = rest.len() - unread.len();
        rest.drain(..read);
    }
}
