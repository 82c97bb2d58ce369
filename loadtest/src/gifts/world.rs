//! The whole setup of a gift scenario: nodes, providers, executors and the oracle.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use harness::proc_stat::{self, Usage};
use harness::process::Process;
use parking_lot::Mutex;
use rig::provider_process::ProviderProcess;
use serde_json::{Value, json};

use super::clock::Clock;
use super::oracle::Gifts;
use super::saved_night::SavedNight;
use super::{calibrate, executors, fixtures};
use crate::arguments::Arguments;
use crate::http::Connection;
use crate::report::Report;
use crate::target::{self, Target};

/// The time limit of a call that is not measured, including its retries.
const CALL_WITHIN: Duration = Duration::from_secs(30);
/// The number of gifts whose links are opened at the end.
const SAMPLE: u64 = 200;
/// The metric that counts the commands that leaders have appended to the log.
const COMMANDS: &str = "bosingak_commands_total";
/// The metrics that count the log entries with and without commands.
const ENTRIES: [&str; 2] = ["bosingak_entries_total", "bosingak_bare_entries_total"];
/// The metric that counts the changes of leaders that a node has seen.
const LEADER_CHANGES: &str = "bosingak_raft_leader_changes_total";

/// The nodes, providers and executors of a run. Dropping this kills them.
pub struct World {
    /// The cluster.
    pub target: Target,
    /// The providers and executors, and a client for the calls that are not measured.
    pub shop: rig::World<ProviderProcess>,
    /// The oracle, which the callers share with the thread that reads the providers' output.
    pub gifts: Arc<Mutex<Gifts>>,
    /// The cluster's time.
    pub clock: Clock,
    /// The start of every gift's id.
    pub(super) prefix: String,
    pub(super) key_file: PathBuf,
}

/// A snapshot of CPU times and of counters, for comparison with a later one.
#[derive(Clone, Copy, Debug)]
pub struct Spent {
    at: Instant,
    nodes_s: f64,
    executors_s: f64,
    providers_s: f64,
    generator_s: f64,
    machine_s: f64,
    commands: u64,
    entries: u64,
    leader_changes: u64,
    searches: u64,
}

impl World {
    /// Starts everything, and puts the products on sale. With a saved night, its `expected` gifts are reserved.
    pub async fn start(arguments: &Arguments, expected: u64, saved: Option<&SavedNight>) -> anyhow::Result<Self> {
        let place = tempfile::Builder::new().prefix("bosingak-gifts-").tempdir_in(arguments.dir.canonicalize()?)?;
        let key_file = match saved {
            Some(night) => night.key_file(),
            None => rig::write_key(place.path())?,
        };
        let clock = saved.map_or_else(Clock::now, SavedNight::clock);
        let settings = [("gift.key_file", format!("{key_file:?}")), ("clock.behind", clock.setting())];
        let mut target = match saved {
            Some(night) => {
                let cluster = night.start_nodes(target::node_options(arguments, &settings)).await?;
                Target::connect(arguments, Some(cluster)).await?
            }
            None => Target::start_with(arguments, &settings).await?,
        };
        let prefix = format!("night-{}", arguments.seed);
        let gifts = Arc::new(Mutex::new(Gifts::new(&prefix, expected, SAMPLE)));
        let oracle = gifts.clone();
        let providers = ProviderProcess::start(place.path(), arguments.ceiling, move |message| {
            oracle.lock().record(message.at_us, &message.to, &message.title, &message.link);
        })
        .await?;
        let addresses = target.own()?.nodes().iter().map(|node| node.client).collect();
        let options = rig::Options { call_timeout: CALL_WITHIN, is_quiet: true, ..Default::default() };
        let mut shop = rig::World::with_providers(addresses, providers, place, options).await?;
        executors::start(&mut shop, arguments)?;
        for (id, name, price_won) in fixtures::PRODUCTS {
            shop.put_on_sale(id, "보신각 상점", name, price_won).await?;
        }
        let world = Self { target, shop, gifts, clock, prefix, key_file };
        if saved.is_some() {
            world.record_saved_gifts(expected).await?;
        }
        Ok(world)
    }

    /// Adds gifts that the nodes already hold to the oracle, and their payments to the provider.
    async fn record_saved_gifts(&self, count: u64) -> anyhow::Result<()> {
        let orders = (0..count).map(|_| {
            let mut gifts = self.gifts.lock();
            let number = gifts.ask(true);
            gifts.reserve(number, None);
            (fixtures::id(&self.prefix, number), fixtures::price(number))
        });
        calibrate::capture(self.shop.fakes(), orders).await.map(drop)
    }

    /// Advances the nodes so that their midnight falls on `moment_ms` of the machine's clock. Fails if they would pass
    /// the machine's clock.
    pub async fn midnight_at(&mut self, moment_ms: i64) -> anyhow::Result<()> {
        self.shop.move_clocks(self.clock.step_to(moment_ms)?).await
    }

    /// Fails if an executor, a node or the providers' process has exited.
    pub fn none_exited(&mut self) -> anyhow::Result<()> {
        self.shop.none_exited()?;
        Ok(self.target.own()?.none_exited()?)
    }

    /// Returns the last warnings and errors that the executors have logged.
    #[must_use]
    pub fn warnings(&self) -> String {
        let tails = self.shop.executors().iter().map(|executor| executor.log_tail(2));
        tails.filter(|tail| !tail.is_empty()).collect::<Vec<_>>().join("\n")
    }

    /// Adds the resource usage of all processes to the report.
    pub fn account(&self, report: &mut Report) {
        self.target.account(report);
        let (executors, providers) = self.usage();
        report.add("memory_bytes_of_an_executor", executors.rss_bytes_max);
        report.add("memory_bytes_of_the_providers", providers.rss_bytes_max);
    }

    /// Returns the resource usage of the executors, and of the providers.
    fn usage(&self) -> (Usage, Usage) {
        let executors = self.shop.executors().iter().map(Process::pid);
        (proc_stat::total(executors), proc_stat::usage(self.shop.fakes().process.pid()))
    }

    /// Takes a snapshot of the usage so far.
    pub async fn spent(&self) -> anyhow::Result<Spent> {
        let mut commands = 0;
        let mut entries = 0;
        let mut leader_changes = 0;
        for node in self.target.cluster.iter().flat_map(|cluster| cluster.nodes()) {
            let mut connection = Connection::open(&node.admin.to_string()).await?;
            let body = connection.send(hyper::Request::get("/metrics"), Vec::new()).await?;
            let metrics = String::from_utf8_lossy(&body);
            commands += counter(&metrics, COMMANDS);
            entries += ENTRIES.iter().map(|name| counter(&metrics, name)).sum::<u64>();
            leader_changes += counter(&metrics, LEADER_CHANGES);
        }
        let searches = self.shop.fakes().searches().await?;
        let (executors, providers) = self.usage();
        Ok(Spent {
            at: Instant::now(),
            nodes_s: self.target.cluster.as_ref().map_or(0.0, |cluster| cluster.usage().cpu_s),
            executors_s: executors.cpu_s,
            providers_s: providers.cpu_s,
            generator_s: proc_stat::usage(std::process::id()).cpu_s,
            machine_s: proc_stat::machine_cpu_s(),
            commands,
            entries,
            leader_changes,
            searches,
        })
    }
}

impl Spent {
    /// Returns the seconds since `before`.
    #[must_use]
    pub fn seconds_since(&self, before: &Self) -> f64 {
        (self.at - before.at).max(Duration::from_millis(1)).as_secs_f64()
    }

    /// Returns the processor time of all nodes since `before`, in seconds.
    #[must_use]
    pub fn node_seconds_since(&self, before: &Self) -> f64 {
        self.nodes_s - before.nodes_s
    }

    /// Returns the number of commands appended since `before`.
    #[must_use]
    pub fn commands_since(&self, before: &Self) -> u64 {
        self.commands.saturating_sub(before.commands)
    }

    /// Returns the number of log entries since `before`.
    #[must_use]
    pub fn entries_since(&self, before: &Self) -> u64 {
        self.entries.saturating_sub(before.entries)
    }

    /// Returns the number of searches of the provider since `before`.
    #[must_use]
    pub fn searches_since(&self, before: &Self) -> u64 {
        self.searches - before.searches
    }

    /// Returns the number of leader changes since `before`, summed over the nodes that saw them.
    #[must_use]
    pub fn leader_changes_since(&self, before: &Self) -> u64 {
        self.leader_changes.saturating_sub(before.leader_changes)
    }

    /// Returns the mean number of cores that each part has used since `before`.
    #[must_use]
    pub fn processors_since(&self, before: &Self) -> Value {
        let seconds = self.seconds_since(before);
        let busy = |now: f64, then: f64| ((now - then).max(0.0) / seconds * 100.0).round() / 100.0;
        json!({
            "nodes": busy(self.nodes_s, before.nodes_s),
            "executors": busy(self.executors_s, before.executors_s),
            "providers": busy(self.providers_s, before.providers_s),
            "generator": busy(self.generator_s, before.generator_s),
            "machine": busy(self.machine_s, before.machine_s),
            "there_are": std::thread::available_parallelism().map_or(0, usize::from),
        })
    }

    /// Describes the most likely bottleneck since `before`, judging by CPU usage.
    #[must_use]
    pub fn limit_since(&self, before: &Self, sync_p50: Duration) -> String {
        let seconds = self.seconds_since(before);
        let (ours, machine) = (
            [
                ("nodes", self.nodes_s - before.nodes_s),
                ("executors", self.executors_s - before.executors_s),
                ("providers", self.providers_s - before.providers_s),
                ("generator", self.generator_s - before.generator_s),
            ],
            (self.machine_s - before.machine_s) / seconds,
        );
        #[expect(clippy::cast_precision_loss, reason = "a handful of processors")]
        let there_are = std::thread::available_parallelism().map_or(1, usize::from) as f64;
        let most = ours.iter().max_by(|left, right| left.1.total_cmp(&right.1)).map_or("none", |(name, _)| name);
        let sum: f64 = ours.iter().map(|(_, spent)| spent / seconds).sum();
        if machine < 0.85 * there_are {
            return format!(
                "not the processors ({machine:.1} of {there_are:.0} busy): waiting, for syncs of {:.1} ms and for handlers",
                sync_p50.as_secs_f64() * 1_000.0
            );
        }
        if sum < 0.7 * machine {
            return format!("the processors, {:.1} of {there_are:.0} taken by others on this machine", machine - sum);
        }
        format!("the processors, {sum:.1} of {there_are:.0} ours; most of it the {most}")
    }
}

/// Returns a node's counter, summed over its labels.
#[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "counts far below 2^53")]
fn counter(metrics: &str, name: &str) -> u64 {
    let values = metrics.lines().filter_map(|line| {
        let rest = line.strip_prefix(name)?;
        rest.starts_with([' ', '{']).then(|| rest.rsplit(' ').next()?.parse::<f64>().ok())?
    });
    values.sum::<f64>() as u64
}
