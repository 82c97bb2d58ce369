//! Verifies the directories that a restore's `--from` names, and picks the source of each partition.
//!
//! A **survivor** is the data directory of a node of the old cluster. Copies with different cluster epochs count as
//! copies of different clusters.

use std::path::{Path, PathBuf};

use node::cluster::format_partition_list;
use node::replica::machine::StoreReadAdapter;
use raft::restore::{PartitionSource, StoppedNodeDataDir};
use scheduler::record::Meta;

use super::Error;
use crate::backup::manifest::{self, Manifest};

/// At most one backup, and any number of data directories, all of one cluster.
pub(super) struct Sources {
    pub old_cluster_name: String,
    /// The newest copy of each partition.
    pub newest_copy_by_partition: Vec<(PartitionSource, CopyInfo)>,
    /// The data directories stay locked while these exist.
    directories: Vec<SourceDirectory>,
}

/// Where a copy of a partition is, and how far it has got.
#[derive(Clone, Debug)]
pub(super) struct CopyInfo {
    pub dir: PathBuf,
    pub is_backup: bool,
    last_term_and_index: (u64, u64),
    /// The applied index, watermark and epoch of the rows. Unlike the end of the log, they reflect only committed
    /// entries.
    meta: Meta,
}

struct SourceDirectory {
    path: PathBuf,
    content: SourceContent,
}

enum SourceContent {
    Backup(Manifest),
    Survivor(StoppedNodeDataDir),
}

impl Sources {
    pub fn open(from: &[PathBuf]) -> Result<Sources, Error> {
        let directories = from.iter().map(|path| SourceDirectory::open(path)).collect::<Result<Vec<_>, _>>()?;
        let first = directories.first().ok_or_else(|| invalid_option("a backup or a data directory"))?;
        if directories.iter().filter_map(SourceDirectory::manifest).count() > 1 {
            return Err(invalid_option("at most one backup: give only the newest"));
        }
        for (one, other) in pairs(&directories) {
            one.check_same_cluster(other)?;
        }
        let (cluster, count) = first.cluster_name_and_partitions();
        let mut partitions = Vec::new();
        let mut missing = Vec::new();
        for partition in 0..count {
            let copies = directories.iter().filter_map(|directory| directory.partition_copy(partition).transpose());
            match newest_copy(partition, copies.collect::<Result<_, _>>()?)? {
                Some(copy) => partitions.push(copy),
                None => missing.push(partition),
            }
        }
        if !missing.is_empty() {
            return Err(invalid_option(&format!(
                "a copy of {}: add the data directories of the other nodes, or a backup",
                format_partition_list(&missing)
            )));
        }
        partitions.iter().try_for_each(|(_, info)| check_same_epoch(&partitions[0].1, info))?;
        Ok(Sources { old_cluster_name: cluster.to_owned(), newest_copy_by_partition: partitions, directories })
    }

    /// Returns the manifest of the backup, if there is one.
    pub fn backup_manifest(&self) -> Option<&Manifest> {
        self.directories.iter().find_map(SourceDirectory::manifest)
    }

    /// Returns the data directories, without the backup.
    pub fn survivor_dirs(&self) -> impl Iterator<Item = &Path> {
        self.directories.iter().filter(|directory| directory.manifest().is_none()).map(|directory| &*directory.path)
    }

    /// Returns whether any source is a data directory. If not, all partitions come from one backup, and are consistent
    /// with each other.
    pub fn has_data_directories(&self) -> bool {
        self.survivor_dirs().next().is_some()
    }
}

impl SourceDirectory {
    fn open(path: &Path) -> Result<SourceDirectory, Error> {
        let report = crate::verify::verify(path).map_err(|error| Error::InvalidUsage(format!("--from: {error}")))?;
        if !report.is_restorable() {
            return Err(Error::Failed(report.text().trim_end().to_owned()));
        }
        let content = match report.manifest {
            Some(manifest) => SourceContent::Backup(manifest),
            None => SourceContent::Survivor(StoppedNodeDataDir::open(path)?),
        };
        Ok(SourceDirectory { path: path.to_owned(), content })
    }

    fn manifest(&self) -> Option<&Manifest> {
        match &self.content {
            SourceContent::Backup(manifest) => Some(manifest),
            SourceContent::Survivor(_) => None,
        }
    }

    /// Returns the cluster name and the number of partitions.
    fn cluster_name_and_partitions(&self) -> (&str, u32) {
        match &self.content {
            SourceContent::Backup(manifest) => (&manifest.cluster, manifest.partitions.len() as u32),
            SourceContent::Survivor(survivor) => survivor.cluster_name_and_partitions(),
        }
    }

    fn cluster_id(&self) -> Option<String> {
        match &self.content {
            SourceContent::Backup(manifest) => manifest.cluster_id.clone(),
            SourceContent::Survivor(survivor) => survivor.cluster_id().map(manifest::format_cluster_id),
        }
    }

    fn check_same_cluster(&self, other: &SourceDirectory) -> Result<(), Error> {
        let (name, count) = self.cluster_name_and_partitions();
        let (other_name, other_count) = other.cluster_name_and_partitions();
        let difference = if name != other_name {
            format!("have the cluster names {name:?} and {other_name:?}")
        } else if count != other_count {
            format!("have {count} and {other_count} partitions")
        } else if let Some((id, other_id)) = self.cluster_id().zip(other.cluster_id()).filter(|(a, b)| a != b) {
            format!("have the cluster ids {id} and {other_id}")
        } else {
            return Ok(());
        };
        Err(different_clusters_error(&self.path, &other.path, &difference))
    }

    /// Returns its copy of a partition, unless it has none or an empty one.
    fn partition_copy(&self, partition: u32) -> Result<Option<(PartitionSource, CopyInfo)>, Error> {
        let source = match &self.content {
            SourceContent::Backup(_) => {
                Some(PartitionSource::from_rows_dir(&self.path.join(manifest::partition_folder(partition)))?)
            }
            SourceContent::Survivor(survivor) => {
                survivor.partition_source(partition)?.filter(|source| source.last_term_and_index().1 > 0)
            }
        };
        let Some(source) = source else { return Ok(None) };
        let meta = scheduler::read::meta(&StoreReadAdapter(&source.open_rows()?))?;
        let info = CopyInfo {
            dir: self.path.clone(),
            is_backup: self.manifest().is_some(),
            last_term_and_index: source.last_term_and_index(),
            meta,
        };
        Ok(Some((source, info)))
    }
}

/// Returns the copy that would win an election. The backup wins only if it is newer than all others. Fails if the
/// copies cannot come from one log, because their terms and indexes then say nothing about their age.
fn newest_copy<S>(partition: u32, copies: Vec<(S, CopyInfo)>) -> Result<Option<(S, CopyInfo)>, Error> {
    for ((_, one), (_, other)) in pairs(&copies) {
        check_same_epoch(one, other)?;
        // Time never goes back in a log.
        let goes_back =
            |from: &Meta, to: &Meta| from.applied_index <= to.applied_index && from.watermark_ms > to.watermark_ms;
        if goes_back(&one.meta, &other.meta) || goes_back(&other.meta, &one.meta) {
            let difference = format!("have different histories of partition {partition}");
            return Err(different_clusters_error(&one.dir, &other.dir, &difference));
        }
    }
    Ok(copies.into_iter().max_by_key(|(_, info)| (info.last_term_and_index, !info.is_backup)))
}

fn check_same_epoch(one: &CopyInfo, other: &CopyInfo) -> Result<(), Error> {
    if one.meta.epoch == other.meta.epoch {
        return Ok(());
    }
    let difference =
        format!("have the epochs {} and {}, so a restore lies between them", one.meta.epoch, other.meta.epoch);
    Err(different_clusters_error(&one.dir, &other.dir, &difference))
}

fn pairs<T>(items: &[T]) -> impl Iterator<Item = (&T, &T)> {
    items.iter().enumerate().flat_map(move |(index, one)| items[index + 1..].iter().map(move |other| (one, other)))
}

fn different_clusters_error(one: &Path, other: &Path, difference: &str) -> Error {
    invalid_option(&format!("sources of one cluster, but {} and {} {difference}", one.display(), other.display()))
}

fn invalid_option(expected: &str) -> Error {
    Error::InvalidUsage(format!("--from: expected {expected}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns a copy whose log ends at `last`, and whose rows have reached the index `applied` at this time.
    fn partition_copy(dir: &str, last: (u64, u64), applied: u64, watermark_ms: u64) -> ((), CopyInfo) {
        let meta = Meta { applied_index: applied, watermark_ms, ..Meta::initial() };
        ((), CopyInfo { dir: dir.into(), is_backup: dir == "backup", last_term_and_index: last, meta })
    }

    #[test]
    fn the_newest_copy_is_chosen_in_any_order_and_a_foreign_one_is_rejected() {
        let backup = || partition_copy("backup", (2, 50), 50, 500);
        let mut restored = partition_copy("node", (9, 900), 900, 900);
        restored.1.meta.epoch = 7;
        for (mut copies, expected) in [
            (vec![backup()], Ok("backup")),
            (vec![backup(), partition_copy("node", (2, 60), 0, 0)], Ok("node")),
            (vec![backup(), partition_copy("node", (2, 50), 50, 500)], Ok("node")),
            (vec![backup(), partition_copy("removed", (2, 40), 40, 400)], Ok("backup")),
            (vec![backup(), partition_copy("deposed", (1, 70), 30, 300)], Ok("backup")),
            (
                vec![partition_copy("behind", (3, 60), 55, 550), backup(), partition_copy("ahead", (3, 61), 20, 200)],
                Ok("ahead"),
            ),
            (vec![backup(), partition_copy("recreated", (1, 10), 10, 900)], Err("different histories of partition 3")),
            (vec![backup(), restored], Err("a restore lies between them")),
        ] {
            for _ in 0..2 {
                match (newest_copy(3, copies.clone()), expected) {
                    (Ok(Some(((), chosen))), Ok(dir)) => assert_eq!(chosen.dir, Path::new(dir)),
                    (Err(Error::InvalidUsage(reason)), Err(words)) => assert!(reason.contains(words), "{reason}"),
                    (found, _) => panic!("expected {expected:?}, got {found:?}"),
                }
                copies.reverse();
            }
        }
    }
}
