//! A team that runs 20 jobs a second in its own namespace, beside the load of a scenario.
//!
//! The team is a child process with its own connections, so the delays of the load generator do not count as its own.
//! [`jobs`] is that process. It prints a line when its first jobs have run. It then reads the period to report as a
//! line of JSON, and prints its [`Figures`] as another.

pub mod jobs;

use std::ffi::OsString;
use std::io::{BufRead, BufReader, Write};
use std::ops::Range;
use std::path::Path;
use std::process::{ChildStdin, Stdio};
use std::time::Duration;

use anyhow::Context;
use harness::process::{Process, Program};
use tokio::sync::mpsc;

use crate::keys;
use crate::report::Report;
use jobs::Figures;

/// The field of the report that has the result of [`cluster_status`].
pub const STATUS_FIELD: &str = "cluster_status";
/// The time limit for a line from the team's process, or from `bosingak`.
const ANSWERS_WITHIN: Duration = Duration::from_secs(60);

/// The team's process. Dropping this kills it.
pub struct QuietTeam {
    process: Process,
    stdin: ChildStdin,
    lines: mpsc::UnboundedReceiver<String>,
    _logs: tempfile::TempDir,
}

impl QuietTeam {
    /// Starts the team, and waits until its first jobs have run. The nodes' clocks are `behind_ms` behind the
    /// machine's.
    pub async fn start(endpoints: &[String], api_key: Option<&str>, behind_ms: i64) -> anyhow::Result<Self> {
        let logs = tempfile::tempdir()?;
        // A real team has its own machine, so this one must not wait for a processor behind the nodes. Without the
        // permission to raise a priority, `nice` runs the program at the normal one.
        let mut arguments: Vec<OsString> = vec!["-n".into(), "-10".into(), std::env::current_exe()?.into()];
        arguments.extend([jobs::ROLE, &behind_ms.to_string()].map(OsString::from));
        arguments.extend(endpoints.iter().map(OsString::from));
        let mut process = Process::start(Program {
            name: "quiet team".into(),
            binary: "nice".into(),
            arguments,
            environment: keys::child_environment(api_key),
            log: logs.path().join("log"),
            piped: true,
        })?;
        let (stdin, stdout) = process.pipes().context("a quiet team without pipes")?;
        let (sender, lines) = mpsc::unbounded_channel();
        std::thread::spawn(move || {
            BufReader::new(stdout).lines().map_while(Result::ok).for_each(|line| drop(sender.send(line)));
        });
        let mut team = Self { process, stdin, lines, _logs: logs };
        team.next_line().await?;
        Ok(team)
    }

    /// Waits for the calls that began in a period of the machine's clock, and for their jobs. Then stops the team.
    pub async fn finish(mut self, period_ms: Range<i64>) -> anyhow::Result<Figures> {
        writeln!(self.stdin, "{}", serde_json::to_string(&period_ms)?).context("the quiet team has exited")?;
        Ok(serde_json::from_str(&self.next_line().await?)?)
    }

    async fn next_line(&mut self) -> anyhow::Result<String> {
        let line = tokio::time::timeout(ANSWERS_WITHIN, self.lines.recv()).await.ok().flatten();
        line.with_context(|| format!("the quiet team does not respond: {}", self.process.log_tail(5)))
    }
}

impl Figures {
    /// Adds the figures to a report. A failed call, or a job that has not run, makes the verdict bad.
    pub fn add_to(self, report: &mut Report) -> anyhow::Result<()> {
        report.add("quiet_calls", self.calls);
        report.add("quiet_failed_calls", self.failed_calls);
        report.add("quiet_latency_ms", serde_json::to_value(self.latency_ms)?);
        report.add("quiet_lateness_ms", serde_json::to_value(self.lateness_ms)?);
        if let Some(error) = self.first_error {
            report
                .findings
                .push(format!("{} calls of the quiet team failed, the first with: {error}", self.failed_calls));
        }
        if self.jobs_not_run > 0 {
            report.findings.push(format!("{} jobs of the quiet team did not run", self.jobs_not_run));
        }
        Ok(())
    }
}

/// Returns the first line that `bosingak cluster status` prints, which may be an error.
pub async fn cluster_status(endpoints: &[String], api_key_file: Option<&Path>) -> anyhow::Result<String> {
    let mut command = tokio::process::Command::new(harness::binary::find("bosingak")?);
    command.args(["cluster", "status", "--address", &endpoints.join(",")]).stdin(Stdio::null()).kill_on_drop(true);
    if let Some(file) = api_key_file {
        command.arg("--api-key-file").arg(file);
    }
    let output = tokio::time::timeout(ANSWERS_WITHIN, command.output()).await.context("bosingak cluster status")??;
    let printed = [output.stdout, output.stderr].concat();
    Ok(String::from_utf8_lossy(&printed).lines().next().unwrap_or_default().to_owned())
}
