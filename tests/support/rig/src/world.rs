//! Starts and controls the whole system: nodes, executors and fake providers.

use std::collections::BTreeSet;
use std::ffi::OsString;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result};
use client::Client;
use fakes::Fakes;
use harness::process::{Process, Program};
use harness::{Cluster, binary, wait};
use proto::admin::v1::{AdvanceClockRequest, advance_clock_request::Target};
use tempfile::TempDir;

use crate::clock::ClusterClock;
use crate::nodes::Nodes;
use crate::options::{Options, Time};
use crate::provider_process::ProviderProcess;
use crate::{settings, texts};

/// The time limit for executors to connect to all partitions.
const AT_WORK_WITHIN: Duration = Duration::from_secs(30);
/// The time limit for an executor's graceful shutdown.
const END_WITHIN: Duration = Duration::from_secs(30);

/// A running system. Dropping it kills every process and removes their data.
///
/// `P` holds the fake providers. By default they run in this process, where a test can control them.
pub struct World<P = Fakes> {
    // Fields are dropped in this order, so that each part stops before those that it depends on.
    executors: Vec<Process>,
    nodes: Nodes,
    client: Client,
    clock: ClusterClock,
    fakes: P,
    options: Options,
    gift_file: PathBuf,
    directory: TempDir,
}

impl World {
    /// Starts everything, and returns when the executors are connected. If a part is not ready in time, the error
    /// contains the ends of the logs.
    pub async fn start(options: Options) -> Result<World> {
        let directory = tempfile::Builder::new().prefix("bosingak-gifts-").tempdir()?;
        let nodes = Nodes::start(&options, directory.path()).await?;
        World::on(nodes, directory, options).await
    }

    /// Like [`World::start`], for nodes that are already running. They must use real time and have a `gift.key_file`
    /// (see [`write_key`](crate::write_key)). The caller stays responsible for them, and the options about nodes are
    /// ignored.
    pub async fn around(addresses: Vec<SocketAddr>, options: &Options) -> Result<World> {
        let directory = tempfile::Builder::new().prefix("bosingak-gifts-").tempdir()?;
        World::on(Nodes::External(addresses), directory, Options { time: Time::Real, ..options.clone() }).await
    }

    async fn on(nodes: Nodes, directory: TempDir, options: Options) -> Result<World> {
        let fakes = Fakes::start(fakes::Options::default()).await?;
        for approved in &texts::APPROVED {
            let done = fakes.solapi().approve(approved.id, Some(approved.title), approved.content);
            done.map_err(anyhow::Error::msg)?;
        }
        let settings = settings::all(directory.path(), &fakes, options.solapi_timeout)?;
        let providers_clock = fakes.clock().clone();
        let mut world = World::connect(nodes, fakes, providers_clock, directory, options).await?;
        std::fs::write(&world.gift_file, settings).context("write gift.toml")?;
        for number in 1..=world.options.executors {
            world.start_executor(&format!("executor-{number}"))?;
        }
        world.at_work().await?;
        Ok(world)
    }

    /// Returns the path of the executors' settings.
    pub fn gift_file(&self) -> &Path {
        &self.gift_file
    }

    /// Starts one more executor, without waiting for it.
    pub fn start_executor(&mut self, name: &str) -> Result<()> {
        self.spawn_executor(name, self.gift_file.clone(), Some(self.options.concurrency))
    }

    /// Like [`World::start_executor`], with the executor's default capacity instead of [`Options::concurrency`].
    pub fn start_default_executor(&mut self, name: &str) -> Result<()> {
        self.spawn_executor(name, self.gift_file.clone(), None)
    }

    /// Shuts everything down gracefully, executors first. Fails if a process had to be killed.
    pub async fn end(mut self) -> Result<()> {
        for executor in &mut self.executors {
            if executor.exited()?.is_none() {
                executor.terminate(END_WITHIN)?;
            }
        }
        self.nodes.end()?;
        self.fakes.shutdown().await;
        Ok(())
    }
}

impl World<ProviderProcess> {
    /// Like [`World::around`], with providers in their own process. It starts no executor. `directory` gets the
    /// executors' settings and logs.
    pub async fn with_providers(
        addresses: Vec<SocketAddr>,
        providers: ProviderProcess,
        directory: TempDir,
        options: Options,
    ) -> Result<Self> {
        let options = Options { time: Time::Real, ..options };
        World::connect(Nodes::External(addresses), providers, fakes::Clock::default(), directory, options).await
    }

    /// Fails if an executor or the providers' process has exited. The error includes the end of its log.
    pub fn none_exited(&mut self) -> Result<()> {
        Ok(self.executors.iter_mut().chain([&mut self.fakes.process]).try_for_each(Process::ensure_running)?)
    }
}

impl<P> World<P> {
    async fn connect(
        nodes: Nodes,
        fakes: P,
        clock: fakes::Clock,
        directory: TempDir,
        options: Options,
    ) -> Result<Self> {
        let client = builder(&options)?.endpoints(endpoints(&nodes, &options)).timeout(options.call_timeout);
        let client = client.connect().await?;
        let clock = ClusterClock::new(&client, clock, options.time == Time::Virtual);
        let gift_file = directory.path().join("gift.toml");
        Ok(World { executors: Vec::new(), nodes, client, clock, fakes, options, gift_file, directory })
    }

    /// Returns the fake providers.
    pub fn fakes(&self) -> &P {
        &self.fakes
    }

    /// Returns the directory of the executors' settings.
    pub fn directory(&self) -> &Path {
        self.directory.path()
    }

    pub fn executors(&self) -> &[Process] {
        &self.executors
    }

    pub fn client(&self) -> &Client {
        &self.client
    }

    pub fn clock(&self) -> &ClusterClock {
        &self.clock
    }

    /// Advances the clock of each node. The nodes must have started with `clock.behind`. Fails if a node's clock would
    /// pass the machine's.
    pub async fn move_clocks(&self, by: Duration) -> Result<()> {
        let moved = endpoints(&self.nodes, &self.options).into_iter().map(async |endpoint| {
            let request = AdvanceClockRequest { target: Some(Target::By(harness::clock::duration(by))) };
            let client = builder(&self.options)?.endpoints(vec![endpoint]).connect().await?;
            client.advance_clock(request).await.context("move a node's clock")
        });
        futures::future::try_join_all(moved).await.map(drop)
    }

    /// Returns whether the cluster runs on a virtual clock.
    pub fn is_virtual(&self) -> bool {
        self.clock.is_virtual()
    }

    /// Returns the nodes' client addresses, for gRPC and HTTP.
    pub fn addresses(&self) -> Vec<SocketAddr> {
        self.nodes.addresses()
    }

    /// Returns the harness's cluster, if the nodes were started here on real time.
    pub fn cluster(&mut self) -> Option<&mut Cluster> {
        self.nodes.cluster()
    }

    /// Starts an executor with its own settings, without waiting for it. Without `concurrency` it has the default
    /// capacity.
    pub fn start_executor_with(&mut self, name: &str, settings: &str, concurrency: Option<usize>) -> Result<()> {
        let file = self.directory().join(format!("{name}.toml"));
        std::fs::write(&file, settings)?;
        self.spawn_executor(name, file, concurrency)
    }

    fn spawn_executor(&mut self, name: &str, settings: PathBuf, concurrency: Option<usize>) -> Result<()> {
        let options = &self.options;
        let addresses = endpoints(&self.nodes, options).join(",");
        let mut arguments: Vec<OsString> =
            ["--address", addresses.as_str(), "--name", name, "--gift"].map(OsString::from).to_vec();
        arguments.push(settings.into());
        arguments.extend(concurrency.map(|handlers| OsString::from(format!("--concurrency={handlers}"))));
        let mut environment: Vec<(String, String)> = vec![("BOSINGAK_NAMESPACE".into(), namespace(options).to_owned())];
        environment
            .extend(options.access.iter().map(|file| ("BOSINGAK_ACCESS".to_owned(), file.display().to_string())));
        environment.extend(options.is_quiet.then(|| ("BOSINGAK_LOG".to_owned(), "warn".to_owned())));
        let process = Process::start(Program {
            name: name.to_owned(),
            binary: binary::find("bosingak-executor")?,
            arguments,
            environment,
            log: options.logs.as_deref().unwrap_or(self.directory()).join(format!("{name}.log")),
            piped: false,
        })?;
        self.executors.push(process);
        Ok(())
    }

    /// Sends SIGKILL to an executor, and waits until it has exited.
    ///
    /// Its deliveries stay assigned to it until their leases expire. On a virtual clock, that requires advancing the
    /// time.
    pub fn kill_executor(&mut self, name: &str) -> Result<()> {
        let at = self.executors.iter().position(|executor| executor.name() == name);
        let mut executor = self.executors.remove(at.with_context(|| format!("no executor {name}"))?);
        Ok(executor.kill()?)
    }

    /// Sends a signal to an executor, for example to suspend it.
    pub fn signal_executor(&mut self, name: &str, signal: i32) -> Result<()> {
        let executor = self.executors.iter_mut().find(|executor| executor.name() == name);
        Ok(executor.with_context(|| format!("no executor {name}"))?.signal(signal)?)
    }

    /// Waits until every executor is connected to every partition.
    pub async fn at_work(&self) -> Result<()> {
        wait::until("connection of all executors", AT_WORK_WITHIN, || self.absent())
            .await
            .with_context(|| self.logs(20))
    }

    /// Fails with the pairs of executor and partition that are not connected.
    async fn absent(&self) -> Result<(), String> {
        let mut there: BTreeSet<(String, u32)> = BTreeSet::new();
        let mut partitions = 0;
        for endpoint in endpoints(&self.nodes, &self.options) {
            // A node knows only the executors of the partitions that it leads.
            let status = self.client.cluster_status_of(&endpoint).await;
            // A node that was killed on purpose leads no partition.
            let Ok(status) = status else { continue };
            partitions = partitions.max(status.partitions.len() as u32);
            there.extend(status.executors.into_iter().map(|one| (one.executor, one.partition)));
        }
        let wanted =
            self.executors.iter().flat_map(|one| (0..partitions).map(|partition| (one.name().to_owned(), partition)));
        let absent: Vec<_> = wanted.filter(|one| !there.contains(one)).collect();
        if partitions > 0 && absent.is_empty() {
            Ok(())
        } else {
            Err(format!("{partitions} partitions; not connected: {absent:?}"))
        }
    }

    /// Sends SIGKILL to all nodes at once.
    pub fn kill_nodes(&mut self) -> Result<()> {
        self.nodes.kill()
    }

    /// Restarts the stopped nodes with their existing data, and waits until the cluster is ready.
    pub async fn restart_nodes(&mut self) -> Result<()> {
        self.nodes.restart().await
    }

    /// Sends SIGKILL to one node. Fails on a virtual clock, where all nodes share a process.
    pub fn kill_node(&mut self, id: u64) -> Result<()> {
        Ok(self.nodes.cluster().context("nodes on a virtual clock are one process")?.kill(id)?)
    }

    /// Returns the last lines of all logs.
    pub fn logs(&self, lines: usize) -> String {
        let executors = self.executors.iter();
        let executors = executors.map(|one| format!("--- {} ---\n{}\n", one.name(), one.log_tail(lines)));
        format!("{}\n{}", self.nodes.logs(lines), executors.collect::<String>())
    }
}

fn endpoints(nodes: &Nodes, options: &Options) -> Vec<String> {
    let scheme = if options.access.is_some() { "https" } else { "http" };
    nodes.addresses().iter().map(|address| format!("{scheme}://{address}")).collect()
}

fn namespace(options: &Options) -> &str {
    options.namespace.as_deref().unwrap_or("default")
}

fn builder(options: &Options) -> Result<client::Builder> {
    let builder = match &options.access {
        Some(file) => Client::builder().access(client::Access::read(file)?),
        None => Client::builder(),
    };
    Ok(builder.namespace(namespace(options)))
}
