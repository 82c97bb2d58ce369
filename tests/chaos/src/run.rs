//! The phases of a run, from setup to verdict.

use std::collections::BTreeMap;
use std::io;
use std::path::Path;
use std::time::{Duration, Instant};

use harness::cluster::{Cluster, Host, Options};
use harness::{Error, Result, record, wait};
use rand::rngs::StdRng;
use rand::seq::SliceRandom;
use rand::{RngExt, SeedableRng};
use tokio::task::JoinHandle;

use crate::arguments::Arguments;
use crate::environment::clocks::{NodeClock, Shim};
use crate::environment::disks::{self, Disk};
use crate::environment::network::{self, Network};
use crate::faults::{Fault, REPLICAS, ZONED_NODES, ZONES};
use crate::findings::Findings;
use crate::gifts::{self, Gifts, Healed, Sending};
use crate::hang::{Hang, Recovered};
use crate::leftovers;
use crate::nemesis::crashes::{self, Crash};
use crate::nemesis::moves::Interruption;
use crate::nemesis::overlap::Background;
use crate::nemesis::{Attempt, World};
use crate::outcome::{Outcome, Tally};
use crate::providers::Providers;
use crate::review::Review;
use crate::sales::{self, Sales, Selling};
use crate::workload::Workload;

/// The number of hosts for nodes that join later, in addition to the initial members.
const SPARE_HOSTS: u8 = 8;
/// The number of partitions if each has replicas on only some nodes.
const PLACED_PARTITIONS: u32 = 8;
/// The time that the nodes may take to form a cluster.
const STARTED_WITHIN: Duration = Duration::from_secs(120);
/// The time that all due triggers may take to end after the last fault.
const SETTLED_WITHIN: Duration = Duration::from_secs(90);
/// The time by which a delivery may be early when clocks are stepped. Without a majority, a leader's entry time can
/// gain a tenth of the elapsed time plus 50 ms, here at most 350 ms. A time that a majority confirms is within half a
/// second of their clocks (scheduler/leader/src/time_rules.rs).
const CLOCK_ERROR_US: i64 = 500_000;

/// The time for which a suspended or cut-off leader may hold a delivery in its buffers. A fault lasts five seconds,
/// plus the time until calls succeed without that node.
const HELD_BACK_US: i64 = 35_000_000;

/// The namespaces and disks of a run. They must exist before the async runtime starts.
pub struct Ground {
    pub(crate) network: Network,
    pub(crate) disks: Vec<Disk>,
    // This field comes last, so that the disks are unmounted before it is removed.
    pub(crate) directory: tempfile::TempDir,
}

impl Ground {
    /// Creates the namespaces and disks, and moves the calling thread, with everything that it starts later, into the
    /// callers' namespace. If the platform does not allow it, removes what was created and returns an error.
    pub fn prepare(arguments: &Arguments) -> io::Result<Ground> {
        let directory = tempfile::Builder::new().prefix("bosingak-chaos-").tempdir_in(&arguments.dir)?;
        let hosts = if arguments.sick_node { arguments.nodes } else { arguments.nodes + SPARE_HOSTS };
        let bytes = if arguments.sick_node { disks::LARGE_BYTES } else { disks::SMALL_BYTES };
        let disks = (1..=hosts)
            .map(|node| Disk::make(directory.path(), &format!("disk-{node}"), bytes))
            .collect::<io::Result<_>>()?;
        let network = Network::start(hosts, arguments.seed)?;
        Ok(Ground { network, disks, directory })
    }
}

/// Injects faults until the time is up and each fault has run once, then heals the cluster and runs the checkers. Fails
/// if the cluster cannot be started.
pub async fn run(arguments: &Arguments, ground: Ground) -> Result<Outcome> {
    let Ground { network, disks, directory } = ground;
    let members: Vec<u8> = (1..=arguments.nodes).collect();
    let clocks = clocks_of(directory.path(), &members, arguments.lie_about_syncs)?;
    let server = if arguments.crash_points || arguments.moves.is_some() { crashes::SERVER } else { "bosingakd" };
    let mut settings = settings(arguments.crash_points);
    settings.extend(gifts::settings(directory.path())?);
    settings.push(sales::setting());
    let mut partitions = Options::default().partitions;
    if arguments.is_placed() {
        settings.push(("cluster.replicas".to_owned(), REPLICAS.to_string()));
        partitions = PLACED_PARTITIONS;
    }
    let grows = arguments.listed().contains(&Fault::Grow);
    let mut cluster = Cluster::prepare(Options {
        nodes: arguments.nodes.into(),
        founders: grows.then_some(1),
        partitions,
        zones: if arguments.nodes >= ZONED_NODES { ZONES.map(String::from).into() } else { Vec::new() },
        settings,
        threads: Some(harness::cluster::LARGE_MACHINE_THREADS),
        server: server.into(),
        within: Some(directory.path().to_owned()),
        hosts: hosts(&network, &disks, &clocks, directory.path()),
        ..Options::default()
    })?;
    let first_settings = Vec::from_iter(arguments.has_commerce().then(gifts::behind));
    for node in cluster.ids() {
        if cluster.is_founder(node) {
            cluster.spawn_set(node, &first_settings)?;
        }
    }
    cluster.ready_within(STARTED_WITHIN).await?;
    let endpoints = cluster.endpoints();
    let mut workload = Workload::start(endpoints, arguments.seed).await?;
    if arguments.has_commerce() {
        workload.start_links()?;
    }
    let rng = StdRng::seed_from_u64(arguments.seed);
    let crash_files = directory.path().to_owned();
    let mut world = World {
        cluster,
        members,
        leaving: 1,
        workload,
        network,
        disks,
        clocks,
        crash_files,
        rng,
        first_settings,
        findings: Findings::default(),
    };
    let points = if arguments.crash_points { &raft::crash::POINTS[..] } else { &[] };
    let interruptions = arguments.interruptions();
    let crashes = points.iter().map(ToString::to_string).chain(interruptions.iter().map(ToString::to_string));
    let mut outcome = Outcome {
        seed: arguments.seed,
        faults: arguments.listed().into_iter().map(|fault| (fault, Tally::default())).collect(),
        crashes: crashes.map(|name| (name, Tally::default())).collect(),
        beside: BTreeMap::new(),
        allowed: arguments.allow_skip.clone(),
        stuck: None,
        damage: Vec::new(),
        verdict: None,
        packets: world.network.switch().counts(),
        providers: arguments.has_commerce().then(|| Providers::of(arguments.seed)),
        linked: None,
        gifts: None,
        sales: None,
        findings: Findings::default(),
    };
    // Gifts and sales need all members, because they advance the clock of each.
    let growth = Turn { fault: Fault::Grow, beside: None, stopped: None };
    let grown = if grows { inject_one(&mut world, growth, Instant::now(), &mut outcome).await } else { Ok(()) };
    let mut review = None;
    let (sending, selling, hanging) = match &outcome.providers {
        Some(providers) if grown.is_ok() => {
            let addresses = world.cluster.nodes().iter().map(|node| node.client).collect();
            let logs = directory.path().join(gifts::RECORDS);
            review = Some(Review::start(addresses, arguments.length(), &logs).await.map_err(review_failed)?);
            let (sending, selling, hanging) = open(&world.cluster, arguments, providers, directory.path()).await?;
            (Some(sending), Some(selling), Some(hanging))
        }
        _ => (None, None, None),
    };
    let injected = if grown.is_err() {
        grown
    } else if arguments.crash_points {
        let deck = Crash::deck(&mut world.rng).into_iter().map(Placed::AtPoint).collect();
        crash_everywhere(&mut world, arguments, deck, &mut outcome.crashes).await
    } else if arguments.moves.is_some() {
        let deck = interruptions.into_iter().map(Placed::InMove).collect();
        crash_everywhere(&mut world, arguments, deck, &mut outcome.crashes).await
    } else {
        inject_all(&mut world, arguments, &mut outcome).await
    };
    outcome.packets = world.network.switch().counts();
    outcome.findings = world.findings.clone();
    selling.iter().for_each(Selling::stop);
    let mut dumps = Vec::new();
    match settled(&mut world, injected, sending).await {
        Ok(healed) => {
            let stepped = outcome.faults.contains_key(&Fault::ClockStep) || !outcome.beside.is_empty();
            let clock_error_us = if stepped { CLOCK_ERROR_US } else { 0 };
            let mut verdict = judge(&world, clock_error_us);
            if arguments.has_commerce() {
                match world.workload.links.judge(&world.cluster.caller()?, SETTLED_WITHIN).await {
                    Ok((linked, violations)) => {
                        outcome.linked = Some(linked);
                        verdict.violations.extend(violations);
                    }
                    Err(error) => outcome.stuck = Some(error.to_string()),
                }
            }
            if let Some((healed, selling)) = healed.zip(selling) {
                let (gifts, sales) = tokio::join!(healed.end(clock_error_us), selling.end());
                match sales {
                    Ok((checked, violations)) => {
                        outcome.sales = Some(checked);
                        verdict.violations.extend(violations);
                    }
                    Err(error) => outcome.stuck = Some(error.to_string()),
                }
                match gifts {
                    Ok((seen, violations)) => {
                        outcome.gifts = Some(seen);
                        verdict.violations.extend(violations);
                    }
                    Err(error) => outcome.stuck = Some(error.to_string()),
                }
            }
            if let Some(hanging) = hanging {
                match hanging.await.map_err(anyhow::Error::from).flatten() {
                    Ok(recovered) => verdict.violations.extend(recovered.violations),
                    Err(error) => outcome.stuck = Some(hang_failed(error).to_string()),
                }
            }
            if let Some(review) = review.take() {
                match review.judge().await {
                    Ok(violations) => verdict.violations.extend(violations),
                    Err(error) => outcome.stuck = Some(review_failed(error).to_string()),
                }
            }
            outcome.verdict = Some(verdict);
            if outcome.stuck.is_some() {
                // The next step stops the nodes.
                dumps = harness::threads::of_nodes(&world.cluster);
            }
            match leftovers::verify(&mut world.cluster, &world.members, server) {
                Ok(damage) => outcome.damage = damage,
                Err(error) => outcome.stuck = Some(error.to_string()),
            }
        }
        Err(error) => outcome.stuck = Some(error.to_string()),
    }
    if outcome.stuck.is_some() && dumps.is_empty() {
        dumps = harness::threads::of_nodes(&world.cluster);
    }
    if outcome.conclusion() == crate::outcome::Conclusion::Broken {
        let given: Vec<String> = std::env::args().skip(1).collect();
        eprintln!("replay with: bosingak-chaos {}", given.join(" "));
        keep(&world, arguments, directory.path(), &dumps)?;
    }
    let World { cluster, workload, network, disks, .. } = world;
    // Drop each user of a resource before the resource.
    drop(workload);
    drop(cluster);
    drop(disks);
    drop(network);
    drop(directory);
    Ok(outcome)
}

/// Reserves gifts that become due during the run, opens the sales, and hangs a provider.
async fn open(
    cluster: &Cluster,
    arguments: &Arguments,
    providers: &Providers,
    directory: &Path,
) -> Result<(Sending, Selling, JoinHandle<anyhow::Result<Recovered>>)> {
    eprintln!("          providers: {providers}");
    let addresses: Vec<_> = cluster.nodes().iter().map(|node| node.client).collect();
    let sales = Sales::announce(addresses.clone()).await?;
    let reserved = Gifts::reserve(addresses.clone(), providers, arguments.length(), directory).await?;
    let hang =
        Hang::prepare(addresses, providers.clone(), &directory.join(gifts::RECORDS)).await.map_err(hang_failed)?;
    let sending = reserved.fall_due(arguments.seed).await?;
    Ok((sending, sales.open(arguments.seed, arguments.length()), tokio::spawn(hang.run())))
}

fn review_failed(error: anyhow::Error) -> Error {
    Error(format!("manual review: {error:#}"))
}

fn hang_failed(error: anyhow::Error) -> Error {
    Error(format!("hung provider: {error:#}"))
}

/// Injects the faults in rounds. Each round has every fault once, in an order that the seed selects. From the second
/// round on, a background fault may overlap, and a random node may be drained and stopped as soon as a fault is healed.
async fn inject_all(world: &mut World, arguments: &Arguments, outcome: &mut Outcome) -> Result<()> {
    let began = Instant::now();
    let until = Duration::from_secs_f64(arguments.minutes * 60.0);
    let mut deck = arguments.listed();
    deck.retain(|fault| *fault != Fault::Grow);
    let mut first = true;
    while !deck.is_empty() && (first || began.elapsed() < until) {
        deck.shuffle(&mut world.rng);
        for &fault in &deck {
            if !first && began.elapsed() >= until {
                break;
            }
            let beside = if first { None } else { Background::draw(fault, !world.clocks.is_empty(), &mut world.rng) };
            let stopped = (!first && world.rng.random_bool(0.25)).then(|| world.anyone());
            inject_one(world, Turn { fault, beside, stopped }, began, outcome).await?;
        }
        first = false;
    }
    Ok(())
}

/// One injection of a fault.
#[derive(Clone, Copy)]
struct Turn {
    fault: Fault,
    beside: Option<Background>,
    /// The node to drain and stop afterwards.
    stopped: Option<u8>,
}

/// Injects and heals one fault, and checks the status afterwards.
async fn inject_one(world: &mut World, turn: Turn, began: Instant, outcome: &mut Outcome) -> Result<()> {
    let Turn { fault, beside, stopped } = turn;
    let named = beside.map_or_else(|| fault.to_string(), |beside| format!("{fault}, {beside}"));
    eprintln!("{:>6.1} s  {named}", began.elapsed().as_secs_f64());
    let wrong = |error: Error| Error(format!("{named}: {error}"));
    if let Some(beside) = beside {
        world.begin(beside).map_err(wrong)?;
        *outcome.beside.entry(beside).or_default() += 1;
    }
    let attempt = world.inject(fault).await.map_err(wrong)?;
    if let Some(beside) = beside {
        world.end(beside).await.map_err(wrong)?;
    }
    if let Some(node) = stopped {
        eprintln!("{:>6.1} s  drain node {node}", began.elapsed().as_secs_f64());
        world.drain_and_stop(node).await.map_err(wrong)?;
        world.healed().await.map_err(wrong)?;
    }
    world.check_healed().await;
    outcome.faults.entry(fault).or_default().count(attempt);
    Ok(())
}

/// A crash at a chosen place.
#[derive(Clone, Copy)]
enum Placed {
    AtPoint(Crash),
    InMove(Interruption),
}

/// Injects the crashes in passes, in an order that the seed selects. At a crash point, each further pass uses the other
/// kind of crash.
async fn crash_everywhere(
    world: &mut World,
    arguments: &Arguments,
    mut deck: Vec<Placed>,
    tallies: &mut BTreeMap<String, Tally>,
) -> Result<()> {
    let began = Instant::now();
    let until = Duration::from_secs_f64(arguments.minutes * 60.0);
    let mut first = true;
    while first || began.elapsed() < until {
        deck.shuffle(&mut world.rng);
        for placed in &mut deck {
            if !first && began.elapsed() >= until {
                break;
            }
            let (name, tally) = match *placed {
                Placed::AtPoint(crash) => (crash.to_string(), crash.point.to_owned()),
                Placed::InMove(interruption) => (interruption.to_string(), interruption.to_string()),
            };
            eprintln!("{:>6.1} s  {name}", began.elapsed().as_secs_f64());
            let wrong = |error: Error| Error(format!("{name}: {error}"));
            let mut attempt = crash_once(world, *placed).await.map_err(wrong)?;
            if matches!(attempt, Attempt::Skipped(_)) {
                // A busy node may have been too slow, or an election may have changed the steps of the move.
                attempt = crash_once(world, *placed).await.map_err(wrong)?;
            }
            tallies.entry(tally).or_default().count(attempt);
            if let Placed::AtPoint(crash) = placed {
                *crash = crash.otherwise();
            }
        }
        first = false;
    }
    Ok(())
}

async fn crash_once(world: &mut World, placed: Placed) -> Result<Attempt> {
    match placed {
        Placed::AtPoint(crash) => world.crash(crash).await,
        Placed::InMove(interruption) => world.interrupt_move(interruption).await,
    }
}

/// Waits until all triggers have ended, and returns the gift workload in its state after the last fault.
async fn settled(world: &mut World, injected: Result<()>, sending: Option<Sending>) -> Result<Option<Healed>> {
    injected?;
    let healed = match sending {
        Some(sending) => Some(sending.healed().await?),
        None => None,
    };
    settle(world).await?;
    Ok(healed)
}

/// Waits until every trigger has ended, and reads them all.
async fn settle(world: &mut World) -> Result<()> {
    world.progress("after the last fault").await?;
    eprintln!("          healed; waiting for everything to end");
    world.workload.quiet().await;
    world.cluster.ready_within(Duration::from_secs(60)).await?;
    let caller = world.cluster.caller()?;
    let recorder = world.workload.recorder();
    wait::until("end of every trigger", SETTLED_WITHIN, || async {
        record::final_reads(&caller, recorder).await.map_err(|problem| problem.to_string())?;
        let left = recorder.look(|history| {
            use checkers::history::State;
            let open = |state: State| state == State::Scheduled || state == State::Fired;
            history.final_reads.values().filter(|read| open(read.state)).count()
        });
        if left == 0 { Ok(()) } else { Err(format!("{left} have not ended")) }
    })
    .await
}

fn judge(world: &World, clock_error_us: i64) -> checkers::Verdict {
    let allowed = checkers::Options { clock_error_us, held_back_us: HELD_BACK_US, ..checkers::Options::default() };
    checkers::check(&world.workload.recorder().history(), &allowed)
}

/// Saves the history, logs and thread dumps of a failed run.
fn keep(world: &World, arguments: &Arguments, directory: &Path, dumps: &[(u64, String)]) -> Result<()> {
    let kept = arguments.dir.join(format!("chaos-{}-{}", arguments.seed, harness::clock::now_ms()));
    std::fs::create_dir_all(&kept)?;
    let history = world.workload.recorder().history();
    history.write(std::fs::File::create(kept.join("history.jsonl"))?).map_err(|error| Error(error.to_string()))?;
    for node in world.cluster.nodes() {
        let log = node.directory.join("log");
        if log.is_file() {
            std::fs::copy(log, kept.join(format!("node-{}.log", node.id)))?;
        }
    }
    for (node, dump) in dumps {
        std::fs::write(kept.join(format!("node-{node}.threads")), dump)?;
    }
    gifts::keep(directory, &kept)?;
    eprintln!("history and logs are in {}", kept.display());
    Ok(())
}

/// Returns a clock for each member. Without a C compiler it returns none, and the run reports the clock fault as
/// skipped.
fn clocks_of(directory: &Path, members: &[u8], lies: bool) -> Result<Vec<NodeClock>> {
    match Shim::compile(directory, lies) {
        Ok(shim) => members.iter().map(|node| Ok(NodeClock::new(&shim, directory, *node)?)).collect(),
        Err(error) if lies => Err(error.into()),
        Err(error) => {
            eprintln!("clocks cannot be stepped: {error}");
            Ok(Vec::new())
        }
    }
}

fn hosts(network: &Network, disks: &[Disk], clocks: &[NodeClock], crash_files: &Path) -> Vec<Host> {
    (1u8..)
        .zip(disks)
        .map(|(node, disk)| {
            // Enter only the network namespace. A separate mount namespace would keep a disk in use after its power is
            // cut.
            let namespace = format!("--net=/run/netns/{}", network.namespace(node));
            let clock = clocks.get(usize::from(node) - 1);
            let mut environment = clock.map(NodeClock::environment).unwrap_or_default();
            let file = crashes::crash_file(crash_files, node);
            environment.push((raft::crash::FILE_ENV_VAR.to_owned(), file.display().to_string()));
            Host {
                address: network::address(node),
                prefix: vec!["nsenter".into(), namespace.into()],
                data: disk.data(),
                environment,
            }
        })
        .collect()
}

/// Returns settings for small disks, with a log so short that a node needs a snapshot after ten seconds of downtime.
///
/// `small_files` also makes the log segments small, so that their crash points are reached. Other runs keep large
/// segments, because a torn write needs free space after the last record.
fn settings(small_files: bool) -> Vec<(String, String)> {
    let log = [("storage.log_segment", "\"1MiB\""), ("proposer.entry_bytes_max", "\"64KiB\"")];
    let log = log.into_iter().filter(|_| small_files);
    let all = [
        ("storage.free_space_min", "\"64MiB\""),
        ("storage.checkpoint_log", "\"32KiB\""),
        ("storage.checkpoint_age", "\"2s\""),
        ("storage.log_max", "\"96KiB\""),
        // The last node to stop has no peer to transfer leadership to.
        ("shutdown.grace", "\"1s\""),
    ];
    all.into_iter().chain(log).map(|(key, value)| (key.to_owned(), value.to_owned())).collect()
}
