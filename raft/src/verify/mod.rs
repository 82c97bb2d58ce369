//! Checks the data directory of a stopped node, without writing to it.
//!
//! - `files`: the identity of the node, each partition's rows directory, and unexpected files.
//! - `log::verify`: every record of the log, as recovery would read it.
//! - `manifest`: RocksDB's list of live tables. RocksDB itself ignores some kinds of damage in it.
//! - `tables`: the checksum of every block of every table.
//!
//! The caller checks the meaning of the rows: [`check_directory`] passes it every store that opens.

mod files;
#[cfg(any(test, feature = "fuzzing"))]
pub(crate) mod fuzzing;
mod manifest;
pub(crate) mod tables;

use std::collections::BTreeMap;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use crate::identity::offline;
use crate::log;
use crate::log::skipped::{self, SkippedEntries};
use crate::store::{CurrentFile, GroupDir, Store};
use crate::types::log_group_id;

/// An irregularity in a data directory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Finding {
    /// The file or directory, relative to the data directory.
    pub path: PathBuf,
    /// The byte offset in the file, if known.
    pub offset: Option<u64>,
    /// A description for the operator.
    pub description: String,
    /// The kind of damage, or `None` if the finding is harmless because a start repairs or ignores it.
    pub damage_kind: Option<DamageKind>,
}

/// The kind of damage, which determines its effect and remedy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DamageKind {
    /// The node that the directory belongs to, or the location of its rows, is unknown.
    Identity,
    /// A check at startup rejects the directory, although its log and rows may be intact.
    StartRejected,
    /// Votes or entries that this node acknowledged may be lost.
    Log,
    /// Rows of one partition cannot be read.
    Rows,
    /// The rows of one partition are older than the first entry in the log.
    RowsBehindLog,
    /// A file is missing or unreadable, because of the disk or its permissions.
    Unreadable,
    /// A file of a backup is missing or has changed.
    Backup,
}

impl DamageKind {
    /// Describes the effect for the operator.
    pub fn effect(self) -> &'static str {
        match self {
            DamageKind::Identity => {
                "a node will not or must not start on this directory: it could use another replica's votes or delete rows"
            }
            DamageKind::StartRejected => "a node will not start on this directory, but a restore can read it",
            DamageKind::Log => {
                "votes or entries that this node acknowledged may be lost; a node will not start on this directory"
            }
            DamageKind::Rows => "a replica that reads it halts; the other partitions are not affected",
            DamageKind::RowsBehindLog => "this node has lost the entries in between; only other replicas have them",
            DamageKind::Backup => "this backup cannot be restored",
            DamageKind::Unreadable => "its content could not be checked",
        }
    }

    /// Describes the remedy for the operator.
    pub fn remedy(self) -> &'static str {
        match self {
            DamageKind::Identity | DamageKind::Log | DamageKind::Rows | DamageKind::RowsBehindLog => {
                "keep the directory, remove the node from the cluster, and add a node with a new id and an empty directory"
            }
            DamageKind::StartRejected => "keep the directory, and replace the node",
            DamageKind::Backup => "use another copy of it, or take a new backup",
            DamageKind::Unreadable => "check the disk and the permissions; if the file is lost, replace the node",
        }
    }
}

/// The amount of data that was checked.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Summary {
    /// The cluster name, node id and partition count, or `None` if they cannot be read.
    pub node_identity: Option<(String, u64, u32)>,
    pub log_segments: usize,
    pub log_records: u64,
    /// Partitions that have a replica here.
    pub replicas: usize,
    /// RocksDB table files.
    pub table_files: usize,
    pub table_bytes: u64,
}

/// Why the directory could not be checked at all.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// A node has the directory open.
    #[error("{} is in use: stop the node first, or verify a copy", .0.display())]
    InUse(PathBuf),
    /// The directory has none of a node's files.
    #[error("{} is not a node's data directory", .0.display())]
    NotADataDirectory(PathBuf),
    /// The directory cannot be read.
    #[error("cannot read {}: {source}", dir.display())]
    Io { dir: PathBuf, source: io::Error },
}

/// Read-only access to the rows of one partition.
pub struct PartitionRows<'a> {
    pub number: u32,
    /// The rows directory, relative to the data directory.
    pub path: &'a Path,
    pub store: &'a Store,
    /// Index of the last entry applied; 0 before the first.
    pub applied_index: u64,
}

/// Checks `dir`. Calls `on_finding` for every finding, and `check_rows` for every store that opens. Locks the
/// directory, so that no node starts during the check.
pub fn check_directory(
    dir: &Path,
    on_finding: &mut dyn FnMut(Finding),
    check_rows: &mut dyn FnMut(PartitionRows<'_>),
) -> Result<Summary, Error> {
    let unreadable = |source| Error::Io { dir: dir.to_owned(), source };
    fs::read_dir(dir).map_err(unreadable)?;
    if let Some(reason) = crate::identity::describe_backup_or_unfinished_restore(dir) {
        return Err(unreadable(io::Error::other(reason)));
    }
    // A data directory has at least one of these. `state` holds the partitions' rows.
    let node_file_names = ["NODE", "HEARD", "LOCK", "log", "state"];
    if !node_file_names.iter().any(|name| dir.join(name).exists()) {
        return Err(Error::NotADataDirectory(dir.to_owned()));
    }
    let Some(_directory_lock) = offline::try_lock_directory(dir).map_err(unreadable)? else {
        return Err(Error::InUse(dir.to_owned()));
    };
    let mut checker = Checker { dir, on_finding, summary: Summary::default() };
    checker.check_identity();
    let log_groups = checker.check_log();
    checker.report_missing_state_path(log_groups.as_ref());
    for (number, group_dir) in checker.partition_dirs() {
        checker.check_partition(number, &group_dir, log_groups.as_ref(), check_rows);
    }
    Ok(checker.summary)
}

type LogGroupSummaries = BTreeMap<u32, log::verify::GroupSummary>;

struct Checker<'a> {
    dir: &'a Path,
    on_finding: &'a mut dyn FnMut(Finding),
    summary: Summary,
}

impl Checker<'_> {
    /// Reports a finding. A finding without a [`DamageKind`] is harmless.
    fn report(&mut self, path: &Path, offset: Option<u64>, what: impl Into<String>, damage: Option<DamageKind>) {
        let path = path.strip_prefix(self.dir).unwrap_or(path).to_owned();
        (self.on_finding)(Finding { path, offset, description: what.into(), damage_kind: damage });
    }

    fn report_damage(&mut self, path: &Path, what: impl Into<String>, damage: DamageKind) {
        self.report(path, None, what, Some(damage));
    }

    fn report_harmless(&mut self, path: &Path, what: impl Into<String>) {
        self.report(path, None, what, None);
    }

    /// Checks the log. Returns the summary of every group in it, or `None` if the log is damaged.
    fn check_log(&mut self) -> Option<LogGroupSummaries> {
        let dir = self.dir.join("log");
        let report = match log::verify::check_log(&dir) {
            Ok(report) => report,
            Err(error) => {
                self.report_damage(&dir, format!("cannot be read: {error}"), DamageKind::Log);
                return None;
            }
        };
        self.summary.log_segments = report.segments;
        self.summary.log_records = report.records;
        if let Some((path, offset, bytes)) = &report.torn_write {
            let what = format!(
                "the last write is torn: the next start discards these {bytes} bytes, which were never acknowledged"
            );
            self.report(path, Some(*offset), what, None);
        }
        for error in &report.damage {
            let path = log::verify::error_path(error).unwrap_or(&dir);
            let (offset, what) = match error {
                log::Error::Corrupt { offset, reason, .. } => (Some(*offset), reason.clone()),
                other => (None, other.to_string()),
            };
            self.report(path, offset, what, Some(DamageKind::Log));
        }
        report.groups
    }

    fn check_partition(
        &mut self,
        number: u32,
        group_dir: &GroupDir,
        log_groups: Option<&LogGroupSummaries>,
        check_rows: &mut dyn FnMut(PartitionRows<'_>),
    ) {
        // The partition's `CURRENT` file names its rows directory. RocksDB has a file of the same name inside that.
        let Some(current) = self.check_current_file(group_dir) else { return };
        self.summary.replicas += 1;
        let partition_dir = self.dir.join("state").join(number.to_string());
        // This file lists the log entries that an operator has skipped.
        if let Err(error) = SkippedEntries::default().load(&partition_dir) {
            self.report_damage(&partition_dir.join(skipped::FILE), error.to_string(), DamageKind::Identity);
        }
        let dir = group_dir.rows_dir(&current);
        let has_other_rows_dirs = self.report_leftovers(group_dir, &current);
        if !dir.join("CURRENT").exists() {
            // A replica whose creation was interrupted has neither rows nor log records.
            let empty =
                log_groups.is_some_and(|groups| !groups.contains_key(&log_group_id(number, current.replicas_created)));
            if empty && !dir.exists() && !has_other_rows_dirs {
                self.report_harmless(&dir, "there are no rows yet");
            } else {
                self.report_damage(&dir, "there are no rows, though CURRENT names them", DamageKind::Rows);
            }
            return;
        }
        if !self.check_rocksdb_files(&dir) {
            return;
        }
        let opened = Store::open_for_reading(&dir).and_then(|store| Ok((store.applied_state()?, store)));
        match opened {
            Ok((applied_state, store)) => {
                let applied = applied_state.applied_index();
                self.check_against_log(number, &current, &dir, applied, log_groups);
                let path = dir.strip_prefix(self.dir).unwrap_or(&dir);
                check_rows(PartitionRows { number, path, store: &store, applied_index: applied });
            }
            Err(error) => self.report_damage(&dir, format!("cannot be opened: {}", error.0), DamageKind::Rows),
        }
    }

    /// Checks that the log has every entry after the last applied one.
    fn check_against_log(
        &mut self,
        number: u32,
        current: &CurrentFile,
        dir: &Path,
        applied: u64,
        log_groups: Option<&LogGroupSummaries>,
    ) {
        let Some(groups) = log_groups else { return };
        match groups.get(&log_group_id(number, current.replicas_created)) {
            None if applied > 0 => {
                let what = format!(
                    "has applied entry {applied}, but the log has no record of this replica: its votes are lost"
                );
                self.report_damage(dir, what, DamageKind::Log);
            }
            Some(group_summary) if group_summary.purged_index > applied => {
                let what = format!(
                    "has applied entry {applied}, but the log begins after entry {}",
                    group_summary.purged_index
                );
                self.report_damage(dir, what, DamageKind::RowsBehindLog);
            }
            _ => {}
        }
    }

    /// Checks the MANIFEST and the tables. Returns whether the store is safe to open.
    fn check_rocksdb_files(&mut self, dir: &Path) -> bool {
        match manifest::check_and_find_torn_tail(dir) {
            Ok(None) => {}
            Ok(Some((path, offset, torn_bytes))) => {
                let what = format!(
                    "its last {torn_bytes} bytes are torn; the rows return to the previous flush, and the log replays the rest"
                );
                self.report(&path, Some(offset), what, None);
            }
            Err(manifest::FileDamage { path, offset, description: what }) => {
                self.report(&path, offset, what, Some(DamageKind::Rows));
                return false;
            }
        }
        match tables::verify_checksums(dir) {
            Ok(()) => {}
            Err(error) => {
                let (path, offset) = tables::location_in_error(&error).unwrap_or((dir.to_owned(), None));
                self.report(&path, offset, error, Some(DamageKind::Rows));
                return false;
            }
        }
        let tables = fs::read_dir(dir).into_iter().flatten().flatten();
        for entry in tables.filter(|entry| entry.path().extension().is_some_and(|e| e == "sst")) {
            self.summary.table_files += 1;
            self.summary.table_bytes += entry.metadata().map_or(0, |m| m.len());
        }
        true
    }
}
