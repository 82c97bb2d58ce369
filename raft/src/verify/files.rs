//! Checks the small files, which name the directory's owner and each partition's rows directory.

use std::fs;

use super::{Checker, Damage, Groups};
use crate::identity::cluster_id::{self, CONFLICT};
use crate::identity::{counters, missing_state, offline};
use crate::store::{Current, GroupDir};
use crate::types::PARTITIONS_MAX;

const KNOWN: &[&str] = &[
    "NODE",
    "CLUSTER",
    "CONFLICT",
    "COUNTERS",
    "HEARD",
    "LOCK",
    "DRAINED",
    "PINS",
    "audit",
    "BOOTSTRAP",
    "REPLICAS",
    "log",
    "state",
];

impl Checker<'_> {
    pub(super) fn owner(&mut self) {
        let dir = self.dir;
        match offline::owner(dir) {
            Ok(owner) => self.summary.owner = Some((owner.cluster, owner.node, owner.partitions)),
            Err(reason) => self.found(&dir.join("NODE"), None, reason, Some(Damage::Identity)),
        }
        match offline::heard_is_whole(dir) {
            Ok(0) => {}
            Ok(torn) => {
                let what =
                    format!("its last line is torn: the next start discards these {torn} bytes, which were never used");
                self.found(&dir.join("HEARD"), None, what, None);
            }
            Err(reason) => self.found(&dir.join("HEARD"), None, reason, Some(Damage::Identity)),
        }
        if let Err(reason) = cluster_id::read(dir) {
            self.found(&dir.join(cluster_id::FILE), None, reason, Some(Damage::Identity));
        }
        if let Err(reason) = counters::read(dir) {
            // The data itself is intact, and a restore may need it.
            self.found(&dir.join(counters::FILE), None, reason, None);
        }
        if dir.join(CONFLICT).exists() {
            let what = "another cluster counts this node as its member, so the node does not start with this data";
            self.found(&dir.join(CONFLICT), None, what, None);
        }
        for entry in fs::read_dir(dir).into_iter().flatten().flatten() {
            let name = entry.file_name();
            let name = name.to_string_lossy();
            if !KNOWN.contains(&&*name) {
                let written = name.ends_with(".tmp");
                let what = if written { "left over from an interrupted write" } else { "not a Bosingak file" };
                self.found(&entry.path(), None, what, None);
            }
        }
    }

    /// Reports a path under `state` without which a node does not start.
    pub(super) fn completeness(&mut self, groups: Option<&Groups>) {
        let Some((_, _, partitions)) = self.summary.owner else { return };
        let groups: Vec<u32> = groups.into_iter().flat_map(Groups::keys).copied().collect();
        // `current` reports a file that cannot be read.
        if let Ok(Some(missing)) = missing_state(self.dir, partitions, &groups) {
            self.found(&self.dir.join(missing), None, "is missing", Some(Damage::Identity));
        }
    }

    /// Returns the partitions that have a directory, and reports other entries under `state`.
    pub(super) fn places(&mut self) -> Vec<(u32, GroupDir)> {
        let state = self.dir.join("state");
        let partitions = self.summary.owner.as_ref().map(|owner| owner.2);
        let mut numbers = Vec::new();
        match fs::read_dir(&state) {
            Ok(entries) => {
                for entry in entries.flatten() {
                    let name = entry.file_name().to_string_lossy().into_owned();
                    match name.parse::<u32>() {
                        Ok(number) if number < partitions.unwrap_or(PARTITIONS_MAX) => numbers.push(number),
                        _ => self.found(&entry.path(), None, "not a partition of this cluster", None),
                    }
                }
            }
            Err(e) if e.kind() == std::io::ErrorKind::NotFound => {
                self.found(&state, None, "there are no rows: the node has never been a member", None);
            }
            Err(e) => self.found(&state, None, format!("cannot be read: {e}"), Some(Damage::Unreadable)),
        }
        numbers.sort_unstable();
        numbers.into_iter().map(|number| (number, GroupDir::new(state.join(number.to_string())))).collect()
    }

    /// Returns the partition's `CURRENT` record if it has a replica.
    pub(super) fn current(&mut self, place: &GroupDir) -> Option<Current> {
        match place.read() {
            // Replica id 0 means that the replica was removed.
            Ok(current) => {
                let rows = place.all_rows();
                if current.is_none() && !rows.is_empty() {
                    let what = "is missing, but rows directories exist: the next start would delete them";
                    self.found(&place.current_file(), None, what, Some(Damage::Identity));
                }
                current.filter(|current| current.replica > 0)
            }
            Err(error) => {
                let what = match error {
                    crate::Error::Foreign { reason, .. } => reason,
                    other => other.to_string(),
                };
                self.found(&place.current_file(), None, what, Some(Damage::Identity));
                None
            }
        }
    }

    /// Reports leftovers that a start would delete or resume. Returns whether they include other rows directories.
    pub(super) fn leftovers(&mut self, place: &GroupDir, current: &Current) -> bool {
        let rows = place.rows(current);
        let others: Vec<_> = place.all_rows().into_iter().filter(|dir| *dir != rows).collect();
        for dir in &others {
            self.found(dir, None, "obsolete rows: the next start deletes them", None);
        }
        let incoming = place.incoming();
        if incoming.exists() {
            let files = fs::read_dir(&incoming).map_or(0, |entries| entries.count());
            let what = format!(
                "{files} files of a partly received snapshot: their checksums are verified if the transfer resumes"
            );
            self.found(&incoming, None, what, None);
        }
        if place.outgoing_dir().exists() {
            self.found(
                &place.outgoing_dir(),
                None,
                "a checkpoint that was being sent: the next start deletes it",
                None,
            );
        }
        !others.is_empty()
    }
}
