//! A folder with the data of nodes that hold reserved gifts. Reserving takes longer than the midnight itself, so
//! repeated runs start from a copy.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, ensure};
use harness::cluster::{Cluster, Options};
use serde::{Deserialize, Serialize};

use super::clock::Clock;
use super::world::World;
use crate::arguments::Arguments;

/// It is written last, so a folder that has it is complete.
const MANIFEST_FILE: &str = "night.json";
const KEY_FILE: &str = "gift.key";

/// A complete folder.
#[derive(Debug)]
pub struct SavedNight {
    folder: PathBuf,
    manifest: Manifest,
}

#[derive(Debug, Deserialize, Serialize)]
struct Manifest {
    parameters: Parameters,
    /// The nodes' data includes their addresses.
    first_port: u16,
    midnight_ms: i64,
    /// The cluster's time after its nodes had stopped.
    stopped_ms: i64,
    reservations_per_s: f64,
}

/// The arguments on which the data depends.
#[derive(Debug, PartialEq, Eq, Deserialize, Serialize)]
struct Parameters {
    count: u64,
    nodes: u64,
    partitions: u32,
    seed: u64,
}

impl Parameters {
    fn new(arguments: &Arguments, count: u64) -> Self {
        Self { count, nodes: arguments.nodes(), partitions: arguments.partitions, seed: arguments.seed }
    }
}

impl SavedNight {
    /// Returns `None` if the folder does not exist. Fails if it holds anything but a night with these arguments.
    pub fn open(folder: &Path, arguments: &Arguments, count: u64) -> anyhow::Result<Option<Self>> {
        if !folder.exists() {
            return Ok(None);
        }
        let option = format!("--saved-night {}", folder.display());
        let manifest = fs::read(folder.join(MANIFEST_FILE))
            .with_context(|| format!("{option}: expected a new folder, or one with {MANIFEST_FILE}"))?;
        let manifest: Manifest = serde_json::from_slice(&manifest).with_context(|| option.clone())?;
        let expected = Parameters::new(arguments, count);
        ensure!(manifest.parameters == expected, "{option}: expected {expected:?}, got {:?}", manifest.parameters);
        Ok(Some(Self { folder: folder.canonicalize()?, manifest }))
    }

    /// Stops the nodes, and copies their data into a new folder.
    pub fn save(
        folder: &Path,
        arguments: &Arguments,
        mut world: World,
        reservations_per_s: f64,
    ) -> anyhow::Result<Self> {
        let count = world.gifts.lock().count();
        let reserved = world.gifts.lock().progress.reserved;
        ensure!(reserved == count, "only {reserved} of {count} gifts were reserved");
        let cluster = world.target.own()?;
        for id in cluster.ids() {
            cluster.terminate(id)?;
        }
        for node in cluster.nodes() {
            copy_folder(&node.data(), &folder.join(node.id.to_string()))?;
        }
        fs::copy(&world.key_file, folder.join(KEY_FILE))?;
        let manifest = Manifest {
            parameters: Parameters::new(arguments, count),
            first_port: cluster.node(1).client.port(),
            midnight_ms: world.clock.midnight_ms(),
            stopped_ms: world.clock.cluster_ms(),
            reservations_per_s,
        };
        fs::write(folder.join(MANIFEST_FILE), serde_json::to_vec(&manifest)?)?;
        Ok(Self { folder: folder.canonicalize()?, manifest })
    }

    /// Returns the rate at which the gifts were reserved.
    pub fn reservations_per_s(&self) -> f64 {
        self.manifest.reservations_per_s
    }

    pub(super) fn key_file(&self) -> PathBuf {
        self.folder.join(KEY_FILE)
    }

    /// Returns a clock that continues where the nodes stopped.
    pub(super) fn clock(&self) -> Clock {
        Clock::resume(self.manifest.midnight_ms, self.manifest.stopped_ms)
    }

    /// Starts nodes on a copy of the data.
    pub(super) async fn start_nodes(&self, options: Options) -> anyhow::Result<Cluster> {
        let mut cluster = Cluster::prepare(Options { first_port: Some(self.manifest.first_port), ..options })?;
        for node in cluster.nodes() {
            copy_folder(&self.folder.join(node.id.to_string()), &node.data())?;
        }
        for id in cluster.ids() {
            cluster.spawn(id)?;
        }
        cluster.ready().await?;
        Ok(cluster)
    }
}

/// Copies a folder, and syncs its files, so that the system does not write them during the measurement.
fn copy_folder(from: &Path, to: &Path) -> anyhow::Result<()> {
    fs::create_dir_all(to).with_context(|| format!("create {}", to.display()))?;
    for entry in fs::read_dir(from).with_context(|| format!("read {}", from.display()))? {
        let entry = entry?;
        let copy = to.join(entry.file_name());
        if entry.file_type()?.is_dir() {
            copy_folder(&entry.path(), &copy)?;
        } else {
            fs::copy(entry.path(), &copy).with_context(|| format!("write {}", copy.display()))?;
            fs::File::open(&copy)?.sync_all()?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_existing_folder_must_hold_a_night_with_the_same_arguments() {
        let folder = tempfile::tempdir().unwrap();
        let folder = folder.path();
        let arguments = Arguments::read(["loadtest", "valentine"].into_iter().map(Into::into)).unwrap();
        assert!(SavedNight::open(&folder.join("new"), &arguments, 10).unwrap().is_none());
        assert!(SavedNight::open(folder, &arguments, 10).is_err());

        let parameters = Parameters::new(&arguments, 10);
        let manifest = Manifest { parameters, first_port: 0, midnight_ms: 0, stopped_ms: 0, reservations_per_s: 1.0 };
        fs::write(folder.join(MANIFEST_FILE), serde_json::to_vec(&manifest).unwrap()).unwrap();
        assert!(SavedNight::open(folder, &arguments, 10).unwrap().is_some());
        assert!(SavedNight::open(folder, &arguments, 11).is_err());
        assert!(SavedNight::open(folder, &Arguments { partitions: 16, ..arguments }, 10).is_err());
    }
}
