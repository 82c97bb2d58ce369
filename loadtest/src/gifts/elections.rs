//! Explains the leader changes of a run from the nodes' logs, and saves those logs.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::Context;
use harness::cluster::Cluster;

use crate::report::Report;

/// The reason of an election that no transfer explains.
const SILENT_LEADER: &str = "the leader was silent";
const TRANSFER: &str = "transferred leadership";
/// The beginnings of the log messages that lead to elections.
const CAUSES: [&str; 3] = ["this node is unfit to serve", "restarting the replica", "a partition's Raft core died"];

/// The lengths of the nodes' logs at one moment.
pub struct LogMarks(Vec<LogMark>);

struct LogMark {
    node: u64,
    log: PathBuf,
    length: usize,
}

impl LogMarks {
    pub fn now(cluster: &Cluster) -> anyhow::Result<Self> {
        let mut marks = Vec::new();
        for node in cluster.nodes() {
            let log = node.log();
            marks.push(LogMark { node: node.id, length: fs::read(&log)?.len(), log });
        }
        Ok(Self(marks))
    }

    /// Reports the reasons of the elections since the marks. After an election or a bad verdict, it also copies the
    /// logs into a new folder in `directory`.
    pub fn report_elections(&self, directory: &Path, report: &mut Report) -> anyhow::Result<()> {
        let mut text = String::new();
        for mark in &self.0 {
            text.push_str(&String::from_utf8_lossy(&fs::read(&mark.log)?[mark.length..]));
        }
        let reasons = election_reasons(&text);
        let counted: Vec<String> = reasons.iter().map(|(reason, count)| format!("{reason} ({count})")).collect();
        report.add("election_reasons", if counted.is_empty() { "none".to_owned() } else { counted.join("; ") });
        if !reasons.is_empty() || !report.problems().is_empty() {
            let folder = tempfile::Builder::new().prefix("bosingak-logs-").tempdir_in(directory)?.keep();
            for mark in &self.0 {
                fs::copy(&mark.log, folder.join(format!("node-{}.log", mark.node))).context("save a node's log")?;
            }
            report.add("logs_of_the_nodes", folder.display().to_string());
        }
        Ok(())
    }
}

/// Counts the elections by kind, and the events that cause them. The result is empty without an election.
fn election_reasons(logs: &str) -> BTreeMap<&str, usize> {
    let elections = logs.matches("became leader").count();
    if elections == 0 {
        return BTreeMap::new();
    }
    let transfers = logs.matches(TRANSFER).count();
    let mut reasons = BTreeMap::from([(TRANSFER, transfers), (SILENT_LEADER, elections.saturating_sub(transfers))]);
    for line in logs.lines() {
        if let Some(start) = CAUSES.iter().find_map(|cause| line.find(cause)) {
            let message = line[start..].split(" partition=").next().unwrap_or_default();
            *reasons.entry(message).or_default() += 1;
        }
    }
    reasons.retain(|_, count| *count > 0);
    reasons
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn elections_are_counted_by_reason() {
        let unfit = "INFO fitness: this node is unfit to serve: its disk is slow or hangs\n";
        assert!(election_reasons(unfit).is_empty());
        let elected = "INFO term: became leader partition=1 term=2\n".repeat(3);
        let logs = format!("{unfit}INFO transfer: transferred leadership partition=1 node=2\n{elected}");
        let expected =
            [(SILENT_LEADER, 2), ("this node is unfit to serve: its disk is slow or hangs", 1), (TRANSFER, 1)];
        assert_eq!(election_reasons(&logs), BTreeMap::from(expected));
    }
}
