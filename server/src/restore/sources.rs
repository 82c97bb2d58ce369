//! Verifies what `--from` names, and picks the source of each partition.

use std::path::{Path, PathBuf};

use raft::restore::{Source, Survivor};

use super::Error;
use crate::backup::manifest::{self, Manifest};

pub(super) struct Sources {
    /// The name of the old cluster.
    pub cluster: String,
    /// Present if the source is a backup.
    pub manifest: Option<Manifest>,
    /// The source of each partition, with its directory.
    pub partitions: Vec<(Source, PathBuf)>,
    _locked: Vec<Survivor>,
}

impl Sources {
    pub fn open(from: &[PathBuf]) -> Result<Sources, Error> {
        let mut survivors = Vec::new();
        for dir in from {
            let report = crate::verify::verify(dir).map_err(|error| Error::Refused(format!("--from: {error}")))?;
            if !report.is_fine() {
                return Err(Error::Failed(report.text().trim_end().to_owned()));
            }
            match report.manifest {
                Some(manifest) if from.len() == 1 => return Sources::of_backup(dir, manifest),
                Some(_) => return Err(refused("one backup alone, or only data directories")),
                None => survivors.push(Survivor::open(dir)?),
            }
        }
        Sources::of_survivors(from, survivors)
    }

    fn of_backup(dir: &Path, manifest: Manifest) -> Result<Sources, Error> {
        let source = |partition| Ok((Source::of_backup(&dir.join(manifest::folder(partition)))?, dir.to_owned()));
        let partitions = (0..manifest.partitions.len() as u32).map(source).collect::<Result<_, Error>>()?;
        Ok(Sources { cluster: manifest.cluster.clone(), manifest: Some(manifest), partitions, _locked: Vec::new() })
    }

    fn of_survivors(dirs: &[PathBuf], survivors: Vec<Survivor>) -> Result<Sources, Error> {
        let (cluster, count) = survivors.first().ok_or_else(|| refused("a backup or a data directory"))?.cluster();
        if survivors.iter().any(|survivor| survivor.cluster() != (cluster, count)) {
            return Err(refused("data directories of one cluster"));
        }
        let mut partitions = Vec::new();
        for partition in 0..count {
            let mut found = Vec::new();
            for (survivor, dir) in survivors.iter().zip(dirs) {
                found.extend(survivor.source(partition)?.map(|source| (source, dir.clone())));
            }
            let newest =
                found.into_iter().filter(|(source, _)| source.last().1 > 0).max_by_key(|(source, _)| source.last());
            partitions
                .push(newest.ok_or_else(|| refused(&format!("a node that has a replica of partition {partition}")))?);
        }
        Ok(Sources { cluster: cluster.to_owned(), manifest: None, partitions, _locked: survivors })
    }
}

fn refused(expected: &str) -> Error {
    Error::Refused(format!("--from: expected {expected}"))
}
