//! `bosingakd verify`: checks a backup or the data directory of a stopped node, and reports as text or JSON.
//!
//! The crate `raft` checks the files, the log and the checksums. The crate `scheduler` checks the consistency of the
//! rows. This module combines their results.

mod backup;

use std::fmt::Write as _;
use std::io::Write;
use std::path::{Path, PathBuf};

use node::replica::machine::StoreReadAdapter;
use raft::verify::{DamageKind, Finding, PartitionRows};
use scheduler::upgrade::max_supported_level;
use scheduler::verify::{Problem, Summary};
use serde_json::{Value, json};

use crate::backup::manifest::Manifest;

/// The most row problems that are reported for each partition. One damaged record can cause a problem for every
/// trigger.
const REPORTED_PROBLEMS_MAX: usize = 1_000;

/// The advice for inconsistent rows.
const ROWS_REMEDY: &str = "keep the directory. If verify finds nothing on the other nodes, replace this node with one that has a new id; \
    if it finds the same on every node, this is a bug: report it";

/// The reason why a directory cannot be checked.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// It is not a readable data directory, or a node is using it.
    #[error(transparent)]
    Directory(#[from] raft::verify::Error),
    /// It contains an unfinished backup.
    #[error("{} is not a backup: it has no BACKUP.json, so `bosingak cluster backup` did not finish", .0.display())]
    UnfinishedBackup(PathBuf),
    /// A newer build wrote its rows.
    #[error("{} holds rows of feature level {level}, this build knows {}: use the newer build", dir.display(), max_supported_level())]
    WrittenByNewerBuild {
        dir: PathBuf,
        /// The feature level of the rows.
        level: u32,
    },
}

/// The result of checking a data directory or a backup.
#[derive(Debug, Default)]
pub struct Report {
    is_backup: bool,
    /// Present for a backup, unless the manifest itself is damaged.
    pub(crate) manifest: Option<Manifest>,
    dir: PathBuf,
    file_summary: raft::verify::Summary,
    file_findings: Vec<Finding>,
    partitions: Vec<PartitionCheck>,
}

/// The result of checking one partition's rows.
#[derive(Debug)]
struct PartitionCheck {
    number: u32,
    path: PathBuf,
    summary: Summary,
    /// The first `REPORTED_PROBLEMS_MAX` problems.
    problems: Vec<Problem>,
    /// Why the rows could not be read to their end.
    read_error: Option<String>,
}

/// Checks `dir` without changing it. This reads everything once, plus one random read for each trigger.
///
/// Fails if a node is using the directory, if it is not a data directory or a backup, if it is unreadable, or if a
/// newer build wrote it.
pub fn verify(dir: &Path) -> Result<Report, Error> {
    if backup::is_backup(dir) {
        return backup::verify(dir);
    }
    let mut findings = Vec::new();
    let mut partitions = Vec::new();
    let mut newer_build_error = None;
    let files = raft::verify::check_directory(dir, &mut |finding| findings.push(finding), &mut |partition| {
        // If the partition's meta row is unreadable, the check of the rows reports it.
        let level = scheduler::read::meta(&StoreReadAdapter(partition.store)).map_or(0, |meta| meta.feature_level);
        if level > max_supported_level() {
            newer_build_error = Some(Error::WrittenByNewerBuild { dir: dir.to_owned(), level });
        } else {
            partitions.push(check_partition(&partition));
        }
    })?;
    if let Some(newer_build_error) = newer_build_error {
        return Err(newer_build_error);
    }
    Ok(Report { dir: dir.to_owned(), file_summary: files, file_findings: findings, partitions, ..Report::default() })
}

fn check_partition(partition: &PartitionRows<'_>) -> PartitionCheck {
    let mut problems = Vec::new();
    let mut record_problem = |problem| {
        if problems.len() < REPORTED_PROBLEMS_MAX {
            problems.push(problem);
        }
    };
    let result = scheduler::verify::check_rows(&StoreReadAdapter(partition.store), &mut record_problem).and_then(
        |mut summary| {
            // Series are checked against their triggers, so those must be consistent first.
            if summary.problem_count == 0 {
                business::series::verify(&StoreReadAdapter(partition.store), &mut |problem| {
                    summary.problem_count += 1;
                    record_problem(problem);
                })?;
            }
            Ok(summary)
        },
    );
    let (mut summary, read_error) = match result {
        Ok(summary) => (summary, None),
        Err(error) => (Summary::default(), Some(error.to_string())),
    };
    // The scheduler's meta row and Raft each store an applied index. The scheduler's must not be ahead.
    if summary.applied_index > partition.applied_index {
        summary.problem_count += 1;
        record_problem(Problem {
            key: Vec::new(),
            row_description: "the record about the partition".to_owned(),
            message: format!(
                "says entry {} is applied, and the replica is at {}",
                summary.applied_index, partition.applied_index
            ),
            consequence: "entries would be applied a second time",
        });
    }
    PartitionCheck { number: partition.number, path: partition.path.to_owned(), summary, problems, read_error }
}

impl Report {
    /// Returns whether nothing is damaged and all rows are consistent.
    pub fn is_intact_and_consistent(&self) -> bool {
        // A finding without damage is harmless.
        self.is_restorable() && self.file_findings.iter().all(|finding| finding.damage_kind.is_none())
    }

    /// Returns whether the data is intact and consistent, even if a node would not start on it.
    pub(crate) fn is_restorable(&self) -> bool {
        self.file_findings.iter().all(|finding| matches!(finding.damage_kind, None | Some(DamageKind::StartRejected)))
            && self.partitions.iter().all(PartitionCheck::is_intact_and_consistent)
    }

    /// Formats the report as text: one line for each healthy part, and a few lines for each problem.
    pub fn text(&self) -> String {
        let mut text = String::new();
        // Writing to a String cannot fail.
        let _ = self.write_text(&mut text);
        text
    }

    fn write_text(&self, out: &mut String) -> std::fmt::Result {
        let dir = self.dir.display();
        match (&self.file_summary.node_identity, &self.manifest) {
            (Some((cluster, node, partitions)), _) => {
                writeln!(out, "{dir}: node {node} of cluster {cluster:?}, {partitions} partitions")?;
            }
            (None, Some(Manifest { cluster, time, partitions, .. })) => {
                writeln!(out, "{dir}: backup of cluster {cluster:?} as of {time}, {} partitions", partitions.len())?;
            }
            (None, None) if self.is_backup => writeln!(out, "{dir}: backup of an unknown cluster")?,
            (None, None) => writeln!(out, "{dir}: data of an unknown node")?,
        }
        if !self.is_backup {
            writeln!(
                out,
                "log: {} segments, {} records",
                self.file_summary.log_segments, self.file_summary.log_records
            )?;
        }
        writeln!(out, "tables: {}, {} bytes", self.file_summary.table_files, self.file_summary.table_bytes)?;
        for partition in &self.partitions {
            let Summary {
                applied_index: applied,
                triggers,
                id_records: ids,
                completed_in_runs,
                ended_individually: ended,
                rows,
                problem_count: problems,
                ..
            } = partition.summary;
            write!(
                out,
                "partition {}: entry {applied}, {rows} rows: {triggers} triggers, {ids} ids, ",
                partition.number
            )?;
            write!(out, "{completed_in_runs} completed in runs, {ended} ended; ")?;
            match (&partition.read_error, problems) {
                (Some(_), _) => writeln!(out, "not readable to the end")?,
                (None, 0) => writeln!(out, "fine")?,
                (None, problems) => writeln!(out, "{problems} problems")?,
            }
        }
        self.write_problems(out)?;
        let verdict = match (self.is_intact_and_consistent(), self.is_backup) {
            (true, _) => "fine",
            (false, true) => "not fine: this backup cannot be restored",
            (false, false) => "not fine: do not start a node on this directory",
        };
        writeln!(out, "\n{verdict}")
    }

    fn write_problems(&self, out: &mut String) -> std::fmt::Result {
        for finding in &self.file_findings {
            let location = finding.offset.map_or_else(String::new, |offset| format!(" at offset {offset}"));
            let path = if finding.path.as_os_str().is_empty() { Path::new(".") } else { &finding.path };
            match finding.damage_kind {
                None => writeln!(out, "\nharmless: {}{location}: {}", path.display(), finding.description)?,
                Some(damage) => {
                    writeln!(out, "\nDAMAGE: {}{location}: {}", path.display(), finding.description)?;
                    writeln!(out, "  means: {}\n  to do: {}", damage.effect(), damage.remedy())?;
                }
            }
        }
        for partition in &self.partitions {
            if let Some(reason) = &partition.read_error {
                writeln!(out, "\nDAMAGE: {}: rows cannot be read: {reason}", partition.path.display())?;
            }
            for problem in &partition.problems {
                writeln!(
                    out,
                    "\nWRONG: partition {}, {}: {}",
                    partition.number, problem.row_description, problem.message
                )?;
                writeln!(out, "  means: {}", problem.consequence)?;
            }
            let omitted_count = partition.summary.problem_count.saturating_sub(partition.problems.len() as u64);
            if omitted_count > 0 {
                writeln!(out, "\npartition {}: {omitted_count} more problems", partition.number)?;
            }
        }
        if !self.partitions.iter().all(PartitionCheck::is_intact_and_consistent) {
            writeln!(out, "\ninconsistent rows, to do: {ROWS_REMEDY}")?;
        }
        Ok(())
    }

    /// Returns the report as one JSON object.
    pub fn json(&self) -> Value {
        let findings = self.file_findings.iter().map(|finding| {
            json!({
                "path": finding.path.display().to_string(),
                "offset": finding.offset,
                "what": finding.description,
                "damage": finding.damage_kind.is_some(),
                "means": finding.damage_kind.map(DamageKind::effect),
                "to_do": finding.damage_kind.map(DamageKind::remedy),
            })
        });
        let node_identity = self.file_summary.node_identity.as_ref();
        json!({
            "dir": self.dir.display().to_string(),
            "fine": self.is_intact_and_consistent(),
            "owner": node_identity.map(|(cluster, node, partitions)| {
                json!({ "cluster": cluster, "node": node, "partitions": partitions })
            }),
            "backup": self.manifest.as_ref().map(|backup| json!({ "cluster": backup.cluster, "time": backup.time })),
            "log": { "segments": self.file_summary.log_segments, "records": self.file_summary.log_records },
            "tables": { "files": self.file_summary.table_files, "bytes": self.file_summary.table_bytes },
            "partitions": self.partitions.iter().map(PartitionCheck::json).collect::<Vec<_>>(),
            "findings": findings.collect::<Vec<_>>(),
        })
    }

    /// Prints the report to standard output, as one line of JSON or as text.
    pub fn print(&self, as_json: bool) -> std::io::Result<()> {
        let text = if as_json { format!("{}\n", self.json()) } else { self.text() };
        std::io::stdout().write_all(text.as_bytes())
    }
}

impl PartitionCheck {
    fn is_intact_and_consistent(&self) -> bool {
        self.read_error.is_none() && self.summary.problem_count == 0
    }

    fn json(&self) -> Value {
        let problems = self.problems.iter().map(|problem| {
            json!({ "key": hex::encode(&problem.key), "row": problem.row_description, "wrong": problem.message, "means": problem.consequence })
        });
        json!({
            "partition": self.number,
            "path": self.path.display().to_string(),
            "applied": self.summary.applied_index,
            "watermark_ms": self.summary.watermark.as_millis(),
            "rows": self.summary.rows,
            "topics": self.summary.topics,
            "triggers": self.summary.triggers,
            "ids": self.summary.id_records,
            "completed_in_runs": self.summary.completed_in_runs,
            "ended": self.summary.ended_individually,
            "unreadable": self.read_error,
            "problems_total": self.summary.problem_count,
            "problems": problems.collect::<Vec<_>>(),
        })
    }
}
