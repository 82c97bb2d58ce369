//! The cluster under load: either started by this program, or an external one.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, bail};
use harness::cluster::{Cluster, Options};
use harness::proc_stat::{self, Usage};

use crate::arguments::Arguments;
use crate::report::Report;
use crate::router::Router;

/// A cluster under load.
#[derive(Debug)]
pub struct Target {
    /// The cluster, if this program has started it.
    pub cluster: Option<Cluster>,
    /// Client endpoints.
    pub endpoints: Vec<String>,
    pub router: Arc<Router>,
    before: Usage,
    written_before: u64,
    file_system: String,
    sync_p50: Duration,
    sync_delay: Duration,
}

impl Target {
    /// Starts the nodes, or connects to those of `--endpoint`.
    pub async fn start(arguments: &Arguments) -> anyhow::Result<Self> {
        Self::start_with(arguments, &[]).await
    }

    /// Like [`Self::start`], with additional settings for started nodes. The values are in TOML syntax.
    pub async fn start_with(arguments: &Arguments, settings: &[(&str, String)]) -> anyhow::Result<Self> {
        let cluster = match arguments.nodes() {
            0 => None,
            _ if arguments.tls => Some(Cluster::start_with_tls(node_options(arguments, settings)).await?),
            _ => Some(Cluster::start(node_options(arguments, settings)).await?),
        };
        Self::connect(arguments, cluster).await
    }

    /// Connects to running nodes: those of `cluster`, or else those of `--endpoint`.
    pub async fn connect(arguments: &Arguments, cluster: Option<Cluster>) -> anyhow::Result<Self> {
        let endpoints = cluster.as_ref().map_or_else(|| arguments.endpoint.clone(), Cluster::endpoints);
        let router = Arc::new(Router::new(&endpoints, arguments.unrouted).await?);
        let (file_system, sync_p50) = match &cluster {
            Some(cluster) => disk(cluster.root())?,
            None => ("not ours".into(), Duration::ZERO),
        };
        Ok(Self {
            written_before: cluster.as_ref().map_or(0, |cluster| proc_stat::disk_written_bytes(cluster.root())),
            before: cluster.as_ref().map(Cluster::usage).unwrap_or_default(),
            cluster,
            endpoints,
            router,
            file_system,
            sync_p50,
            sync_delay: arguments.sync_delay,
        })
    }

    /// Creates a report that describes the cluster and its disk.
    #[must_use]
    pub fn report(&self, scenario: &str) -> Report {
        let mut report = Report::new(scenario, self.endpoints.len() as u64, self.router.partitions());
        describe_disk(&mut report, &self.file_system, self.sync_p50);
        report.add("sync_delay_ms", self.sync_delay.as_secs_f64() * 1_000.0);
        report
    }

    /// Returns the median sync time of the nodes' disk.
    #[must_use]
    pub fn sync_p50(&self) -> Duration {
        self.sync_p50
    }

    /// Adds the nodes' resource usage since the start to the report.
    pub fn account(&self, report: &mut Report) {
        let Some(cluster) = &self.cluster else { return };
        let usage = cluster.usage();
        report.rss_bytes_max = usage.rss_bytes_max;
        // The CPU time of a killed process is missing from this sum.
        report.cpu_s = (usage.cpu_s - self.before.cpu_s).max(0.0);
        let written = proc_stat::disk_written_bytes(cluster.root()).saturating_sub(self.written_before);
        let shares = report.count * report.nodes;
        #[expect(clippy::cast_precision_loss, reason = "a mean for people")]
        if shares > 0 {
            report.bytes_written_per_trigger = written as f64 / shares as f64;
        }
    }

    /// Returns the cluster, or fails if it is external.
    pub fn own(&mut self) -> anyhow::Result<&mut Cluster> {
        self.cluster.as_mut().context("this scenario must start its own nodes: use --spawn")
    }
}

/// Returns the options of started nodes, with additional settings in TOML syntax.
pub fn node_options(arguments: &Arguments, settings: &[(&str, String)]) -> Options {
    let options = Options {
        nodes: arguments.nodes(),
        partitions: arguments.partitions,
        settings: settings.iter().map(|(key, value)| ((*key).to_owned(), value.clone())).collect(),
        within: Some(arguments.dir.clone()),
        ..Options::default()
    };
    options.sharing_cores().with("raft.sync_delay", &format!("\"{}ms\"", arguments.sync_delay.as_millis()))
}

/// Returns a directory's file system and median sync time. Fails if it is in memory, where results would be
/// meaningless.
pub fn disk(directory: &Path) -> anyhow::Result<(String, Duration)> {
    let file_system = proc_stat::file_system(directory);
    if file_system == "tmpfs" || file_system == "ramfs" {
        bail!("{} is on {file_system}, where syncs are free: use --dir with a real disk", directory.display());
    }
    Ok((file_system, proc_stat::sync_p50(directory)?))
}

/// Adds the file system and the median sync time to a report.
pub fn describe_disk(report: &mut Report, file_system: &str, sync_p50: Duration) {
    report.add("file_system", file_system);
    report.add("sync_p50_ms", sync_p50.as_secs_f64() * 1_000.0);
}
