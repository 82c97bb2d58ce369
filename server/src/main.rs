//! `bosingakd`: runs a node or a local development cluster, and has the offline commands. See `lib.rs` for the modules.

use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

use clap::{Parser, Subcommand};
use node::config::{self, Config, OptionValues, ValueOrigin};
use node::security::preflight;
use node::security::tls::Tls;
use node::time::clock::Clock;
use scheduler::time::Timestamp;
use server::dev::{Cluster, Options};
use server::logs;
use server::signals::Signals;
use server::start::{Addresses, Listeners, Server};

#[global_allocator]
static ALLOCATOR: tikv_jemallocator::Jemalloc = tikv_jemallocator::Jemalloc;

/// Options that jemalloc reads at startup. The environment variable `MALLOC_CONF` overrides them.
///
/// Rows are inserted at random memory addresses, so with 4 KiB pages much of the time goes to address translation.
/// Debian's kernel gives huge pages only to processes that request them. On arm64, one huge page can have 512 MiB.
#[cfg(target_arch = "x86_64")]
#[expect(unsafe_code, reason = "only jemalloc uses this symbol name")]
#[unsafe(export_name = "malloc_conf")]
pub static MALLOC_CONF: &[u8; 11] = b"thp:always\0";

/// The time that a stopping node gets to close its log and its stores.
const CLOSE_FILES_TIMEOUT: Duration = Duration::from_secs(15);

/// The version, to which `./dev` appends the commit in an optimized build. Only this program reads the variable, so a
/// new commit recompiles no library.
const VERSION: &str = match option_env!("BOSINGAK_BUILD_VERSION") {
    Some(with_commit) => with_commit,
    None => env!("CARGO_PKG_VERSION"),
};

/// The server of Bosingak, a distributed job scheduler.
#[derive(Parser)]
#[command(name = "bosingakd", version = VERSION)]
struct Arguments {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Runs a node.
    ///
    /// SIGTERM and SIGINT stop it. SIGHUP reloads certificates, API keys and the Kakao directory, but no options.
    Serve {
        /// The configuration file (TOML). BOSINGAK__SECTION__KEY variables override it, and flags override both.
        #[arg(long, value_name = "FILE")]
        config: Option<String>,
        /// Sets an option, as in section.key=value. May be repeated.
        #[arg(long = "set", value_name = "KEY=VALUE")]
        set: Vec<String>,
        /// The data directory. Short for --set node.data=DIR.
        #[arg(long, value_name = "DIR")]
        data: Option<String>,
        /// Logs as JSON. Short for --set log.format=json.
        #[arg(long)]
        json: bool,
        /// Writes the node's addresses to this file, as one line of JSON, when every partition has a leader.
        #[arg(long, value_name = "FILE")]
        ready_file: Option<PathBuf>,
    },
    /// Runs a development cluster on this machine until Ctrl-C. Without --data, its data is deleted on exit.
    Dev {
        /// The number of nodes.
        #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u32).range(1..=9))]
        nodes: u32,
        /// The number of nodes that store each partition (default: 3), or 0 for all. Short for --set
        /// cluster.replicas=N.
        #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(0..=9))]
        replicas: Option<u32>,
        /// The kind of clock. A virtual clock stands still until `bosingak clock advance` moves it.
        #[arg(long, default_value = "real", value_parser = ["real", "virtual"])]
        clock: String,
        /// The time at which a virtual clock starts, such as 2027-02-13T23:55:00+09:00. The default is now.
        #[arg(long, value_name = "TIME", value_parser = parse_clock_start)]
        clock_start: Option<Timestamp>,
        /// Requires TLS and API keys, and prints the access file to use.
        #[arg(long)]
        secure: bool,
        /// Keeps the data in this directory.
        #[arg(long, value_name = "DIR")]
        data: Option<PathBuf>,
        /// The client port of the first node. Each further node adds 10. With 0, free ports are chosen.
        #[arg(long, default_value_t = 7300, value_parser = clap::value_parser!(u16).range(0..=65_000))]
        port: u16,
        /// Also accepts requests for this host name. Short for --set api.dev_hosts=NAME. May be repeated.
        ///
        /// IP addresses, localhost and names such as host.docker.internal are always accepted.
        #[arg(long = "allow-host", value_name = "NAME")]
        hosts: Vec<String>,
        /// Sets an option on every node, as in section.key=value. May be repeated.
        #[arg(long = "set", value_name = "KEY=VALUE")]
        set: Vec<String>,
        /// Writes each node's addresses to this file, as a line of JSON, when the cluster is ready.
        #[arg(long, value_name = "FILE")]
        ready_file: Option<PathBuf>,
    },
    /// Checks a backup, or the data directory of a stopped node, without changing it.
    ///
    /// It verifies the checksums of all files and the consistency of the rows. Exits with 0 if all is fine, 1 if
    /// something is damaged, and 2 if the check cannot run, for example because a node is using the directory or it is
    /// not a data directory.
    Verify {
        /// A data directory, a copy of one, or a backup.
        #[arg(long, value_name = "DIR")]
        data: PathBuf,
        /// Prints one line of JSON instead of text.
        #[arg(long)]
        json: bool,
    },
    /// Creates the data directory of a node of a new cluster, with all work paused. Stop all old nodes first.
    ///
    /// Exits with 1 if a source is damaged, 2 if the command is rejected, and 78 if the gift key is missing or wrong.
    Restore {
        /// A backup, or the data directory of a stopped node. Repeat it for each surviving node, and for one backup:
        /// each partition is restored from its newest copy.
        #[arg(long, value_name = "DIR", required = true)]
        from: Vec<PathBuf>,
        /// The new data directory. It must be empty or not exist.
        #[arg(long, value_name = "DIR")]
        data: String,
        /// The name of the new cluster. It must differ from the old name.
        #[arg(long, value_name = "NAME")]
        cluster: String,
        /// The configuration file of the new node, which gives its id, addresses and gift key.
        #[arg(long, value_name = "FILE")]
        config: Option<String>,
        /// Sets an option, as in section.key=value. May be repeated.
        #[arg(long = "set", value_name = "KEY=VALUE")]
        set: Vec<String>,
        /// The number of partitions of the new cluster: that of the source times a power of two, at most 1024.
        #[arg(long, value_name = "N")]
        partitions: Option<u32>,
        /// Keeps sessions and sales open. Use it only if the source has every write of the old cluster.
        #[arg(long)]
        planned: bool,
        /// Restores only this node's partitions of a cluster of all cluster.members, instead of a cluster of one node.
        /// Run it on every node, with the same source and options.
        #[arg(long, requires = "time")]
        placed: bool,
        /// The time of a placed restore, in RFC 3339: any time after the old cluster has stopped.
        #[arg(long, value_name = "TIME", requires = "placed", value_parser = parse_time)]
        time: Option<Timestamp>,
        /// The zone of a node in a placed restore. If nodes have zones, repeat it for each node.
        #[arg(long = "zone", value_name = "NODE=ZONE", requires = "placed", value_parser = parse_node_zone)]
        zones: Vec<(u64, String)>,
        /// Restores without the old gift key. Existing links, codes and logins stop working, and sent gifts are listed
        /// for review.
        #[arg(long)]
        gift_key_lost: bool,
        /// Prints one line of JSON instead of text.
        #[arg(long)]
        json: bool,
    },
    /// Prints every option with its meaning, default and bounds, as a configuration file.
    Options,
    /// Checks a configuration with its key and certificate files. Exits with 0 if it is valid, and 78 if not.
    Check {
        /// The configuration file (TOML).
        #[arg(long, value_name = "FILE")]
        config: Option<String>,
    },
}

fn parse_time(text: &str) -> Result<Timestamp, &'static str> {
    let millis = input::time::parse_timestamp(text).and_then(|time| u64::try_from(time.as_millisecond()).ok());
    millis.map(Timestamp::from_millis).ok_or("expected a time with its offset, such as 2027-02-14T03:00:00+09:00")
}

fn parse_node_zone(text: &str) -> Result<(u64, String), &'static str> {
    let parsed =
        text.split_once('=').and_then(|(node, zone)| Some((node.trim().parse().ok()?, zone.trim().to_owned())));
    parsed.ok_or("expected a node id and its zone, such as 1=zone-a")
}

/// Runs the command. It is public because `bosingakd-next`, the build with test hooks, calls it.
pub fn main() -> ExitCode {
    // jemalloc reads its settings only at startup, so its low-memory settings need a new process image.
    server::allocator::reexec_if_memory_is_low();
    create_files_for_owner_only();
    let _flush_logs = logging::start_queue();
    match run(Arguments::parse().command) {
        Ok(code) => code,
        Err(error) => {
            let _ = writeln!(logging::Stderr, "bosingakd: {error:#}");
            match error.downcast_ref::<config::Error>() {
                Some(_) => ExitCode::from(config::Error::EXIT_CODE),
                None => ExitCode::FAILURE,
            }
        }
    }
}

/// Sets the umask of the process. Its files hold payloads and personal data, and RocksDB creates most of them.
#[expect(unsafe_code, reason = "the standard library cannot set the umask")]
fn create_files_for_owner_only() {
    // SAFETY: the call has no preconditions.
    unsafe { libc::umask(0o077) };
}

/// Runs `verify`, which has its own exit codes: 1 for damage, and 2 if the check could not run.
fn verify(data: &Path, json: bool) -> ExitCode {
    match server::verify::verify(data) {
        Ok(report) => match report.print(json) {
            Ok(()) if report.is_intact_and_consistent() => ExitCode::SUCCESS,
            Ok(()) => ExitCode::FAILURE,
            Err(_) => ExitCode::from(2),
        },
        Err(error) => {
            eprintln!("bosingakd: {error}");
            ExitCode::from(2)
        }
    }
}

fn run(command: Command) -> anyhow::Result<ExitCode> {
    let outcome = match command {
        Command::Verify { data, json } => return Ok(verify(&data, json)),
        Command::Serve { config, mut set, data, json, ready_file } => {
            set.extend(data.map(|dir| format!("node.data={dir}")));
            set.extend(json.then(|| "log.format=json".to_string()));
            let config = Config::from_options(&read_options(config.as_deref(), &set)?)?;
            preflight::check_network_access(&config)?;
            preflight::check_key_and_certificate_files(&config)?;
            logs::start(&config)?;
            build_runtime()?.block_on(serve(config, ready_file.as_deref()))
        }
        Command::Dev { nodes, replicas, clock, clock_start, secure, data, port, hosts, set, ready_file } => {
            anyhow::ensure!(clock_start.is_none() || clock == "virtual", "--clock-start needs --clock virtual");
            let mut values = OptionValues::defaults();
            values.set("log.filter", "warn,openraft=error".into(), ValueOrigin::Default);
            values.set("cluster.replicas", "3".into(), ValueOrigin::Default);
            values.read_environment(std::env::vars())?;
            set.iter().try_for_each(|text| values.set_from_flag(text))?;
            if let Some(replicas) = replicas {
                values.set("cluster.replicas", replicas.to_string(), ValueOrigin::Flag);
            }
            if !hosts.is_empty() {
                let hosts = [values.list("api.dev_hosts")?, hosts].concat();
                values.set("api.dev_hosts", hosts.join(","), ValueOrigin::Flag);
            }
            logs::start(&Config::from_options(&values)?)?;
            let is_temporary = data.is_none();
            let data = data.map_or_else(create_temporary_dir, Ok)?;
            let options = Options { nodes, virtual_clock: clock == "virtual", data_dir: data.clone(), port };
            let result = build_runtime()?.block_on(run_dev_cluster(
                &options,
                &values,
                secure,
                clock_start,
                ready_file.as_deref(),
            ));
            if is_temporary {
                // Ignore a failure: the directory is in the system's temporary directory.
                let _ = std::fs::remove_dir_all(&data);
            }
            result
        }
        Command::Restore {
            from,
            data,
            cluster,
            config,
            mut set,
            partitions,
            planned,
            placed,
            time,
            zones,
            gift_key_lost,
            json,
        } => {
            set.extend([format!("node.data={data}"), format!("cluster.name={cluster}")]);
            let config = Config::from_options(&read_options(config.as_deref(), &set)?)?;
            // A "placed" restore creates one node of a cluster of several nodes, with only that node's partitions.
            let placement = time.filter(|_| placed).map(|time| server::restore::PlacementOptions { time, zones });
            let options = server::restore::Options { partitions, planned, gift_key_lost, placement };
            match server::restore::restore(&from, &config, options, Clock::real().wall_time()) {
                Ok(report) if json => print_line(&serde_json::to_string(&report)?),
                Ok(report) => print_line(&report.to_string()),
                Err(error) => {
                    eprintln!("bosingakd: {error}");
                    return Ok(ExitCode::from(error.exit_code()));
                }
            }
            Ok(())
        }
        Command::Options => Ok(std::io::stdout().write_all(config::reference_toml().as_bytes())?),
        Command::Check { config } => check_config(config.as_deref()),
    };
    outcome.map(|()| ExitCode::SUCCESS)
}

fn check_config(file: Option<&str>) -> anyhow::Result<()> {
    let values = read_options(file, &[])?;
    let config = Config::from_options(&values)?;
    let warn = |warning: String| eprintln!("bosingakd: warning: {warning}");
    // A file in the working directory can hide one of the same name beside the configuration.
    values.shadowed_file_warnings().into_iter().for_each(warn);
    preflight::check_network_access(&config)?;
    preflight::check_key_and_certificate_files(&config)?;
    Tls::load_certificates(&config)?.expiry_warnings().into_values().for_each(warn);
    if config.tls.is_some() && values.text("tls.mode")? == "auto" {
        let advice = "set it to \"on\", or to \"migrate\" while a caller or a node has no TLS";
        warn(format!("tls.mode is not set, so plaintext is rejected, unlike in 0.7.0; {advice}"));
    }
    node::health::warnings::about_config(&config).into_iter().for_each(warn);
    print_line("ok");
    Ok(())
}

async fn serve(config: Config, ready_file: Option<&Path>) -> anyhow::Result<()> {
    let listeners = Listeners::bind(&config).await?;
    let mut signals = Signals::install()?;
    ready_file.map(remove_ready_file).transpose()?;
    let clock = Clock::from_config(&config);
    let format_addresses = if config.log_json { addresses_json } else { addresses_text };
    let node = config.node_id;
    let startup = Server::start(config, listeners, clock);
    // Bootstrapping waits for the other members, and a signal must interrupt that wait.
    let server = tokio::select! {
        server = startup => server?,
        // The argument lists the servers that SIGHUP reloads. None runs yet.
        () = signals.wait_for_stop(&[]) => return Ok(()),
    };
    let addresses = format_addresses(node, server.addresses());
    // Standard output may be blocked, and this thread must go on to handle signals and fatal errors.
    std::thread::spawn(move || print_line(&addresses));
    // Do not wait for leaders: a joining node has none until it is added.
    server::systemd::notify_ready();
    let report_ready = async {
        if let Some(file) = ready_file {
            server.node().wait_until_ready().await;
            write_ready_file(file, &[addresses_json(node, server.addresses())])?;
        }
        std::future::pending::<std::io::Result<()>>().await
    };
    tokio::select! {
        failed = report_ready => failed?,
        () = signals.wait_for_stop(std::slice::from_ref(&server)) => {}
        _ = server.wait_for_fatal_error() => {
            // The reason is logged already. Skip the shutdown: any further response of this process could be wrong.
            logging::flush();
            std::process::exit(1);
        }
    }
    // Three stages may each take `shutdown.grace`: transferring leadership, ending calls, and ending background tasks.
    exit_after(server.node().config().shutdown_grace * 3 + CLOSE_FILES_TIMEOUT);
    server.shutdown().await;
    Ok(())
}

/// Ends the process after `limit`, even if a hung disk blocks every other thread. An abrupt exit loses nothing.
#[expect(unsafe_code, reason = "`process::exit` would wait for RocksDB's threads")]
fn exit_after(limit: Duration) {
    std::thread::spawn(move || {
        std::thread::sleep(limit);
        tracing::error!("the node did not stop within {limit:?}; check its disk");
        logging::flush();
        // SAFETY: the call has no preconditions.
        unsafe { libc::_exit(1) }
    });
}

/// Parses `--clock-start`. It must be before the year 9000, to leave room for due times, which end with the year 9999.
fn parse_clock_start(text: &str) -> Result<Timestamp, &'static str> {
    const YEAR_9000_MS: u64 = 221_845_392_000_000;
    let time = parse_time(text).ok().filter(|time| time.as_millis() < YEAR_9000_MS);
    time.ok_or("expected a time with an offset, such as 2027-02-13T23:55:00+09:00, in the years 1970 to 8999")
}

async fn run_dev_cluster(
    options: &Options,
    values: &OptionValues,
    secure: bool,
    clock_start: Option<Timestamp>,
    ready_file: Option<&Path>,
) -> anyhow::Result<()> {
    let mut signals = Signals::install()?;
    ready_file.map(remove_ready_file).transpose()?;
    let cluster = tokio::select! {
        cluster = Cluster::start_with(options, values, secure, clock_start) => cluster?,
        () = signals.wait_for_stop(&[]) => return Ok(()),
    };
    let was_interrupted = tokio::select! {
        () = cluster.wait_until_ready() => false,
        reason = cluster.wait_for_fatal_error() => anyhow::bail!("{reason}"),
        () = signals.wait_for_stop(cluster.servers()) => true,
    };
    if was_interrupted {
        cluster.shutdown().await;
        return Ok(());
    }
    for server in cluster.servers() {
        print_line(&addresses_text(server.node().raft().id(), server.addresses()));
    }
    if options.virtual_clock {
        print_line(&format!("the virtual clock is at {}", cluster.servers()[0].node().clock().wall_time()));
    }
    if let Some(access) = cluster.operator_access_file() {
        print_line(&format!("export BOSINGAK_ACCESS={}", std::path::absolute(access)?.display()));
    }
    if let Some(server) = cluster.servers().first().filter(|server| server.node().config().console_enabled) {
        let scheme = if secure { "https" } else { "http" };
        print_line(&format!("console: {scheme}://{}/console/", server.addresses().client));
    }
    print_line("ready; press Ctrl-C to stop");
    if let Some(file) = ready_file {
        let lines =
            cluster.servers().iter().map(|server| addresses_json(server.node().raft().id(), server.addresses()));
        write_ready_file(file, &lines.collect::<Vec<_>>())?;
    }
    tokio::select! {
        () = signals.wait_for_stop(cluster.servers()) => {}
        reason = cluster.wait_for_fatal_error() => anyhow::bail!("{reason}"),
    }
    cluster.shutdown().await;
    Ok(())
}

fn read_options(file: Option<&str>, overrides: &[String]) -> Result<OptionValues, config::Error> {
    let mut values = OptionValues::defaults();
    if let Some(file) = file {
        values.read_file(file)?;
    }
    values.read_environment(std::env::vars())?;
    overrides.iter().try_for_each(|text| values.set_from_flag(text))?;
    Ok(values)
}

fn build_runtime() -> std::io::Result<tokio::runtime::Runtime> {
    tokio::runtime::Builder::new_multi_thread().enable_all().thread_name("api").build()
}

/// Returns the node's addresses on one line, in which a caller that chose port 0 can find them.
fn addresses_text(node: u64, Addresses { client, peers, admin }: &Addresses) -> String {
    format!("node {node} serves: client {client} peers {peers} admin {admin}")
}

/// Prints and flushes a line. A closed standard output is not an error: after `| head -1` the node keeps running.
fn print_line(line: &str) {
    let mut out = std::io::stdout().lock();
    if let Err(error) = writeln!(out, "{line}").and_then(|()| out.flush()) {
        tracing::debug!(%error, line, "cannot write to standard output");
    }
}

fn addresses_json(node: u64, addresses: &Addresses) -> String {
    serde_json::json!({
        "msg": "serving",
        "node": node,
        "client": addresses.client.to_string(),
        "peers": addresses.peers.to_string(),
        "admin": addresses.admin.to_string(),
    })
    .to_string()
}

/// Removes the file of an earlier run, which would report this one as ready too early.
fn remove_ready_file(file: &Path) -> std::io::Result<()> {
    if file.is_file() { std::fs::remove_file(file) } else { Ok(()) }
}

/// Writes the ready file atomically, by renaming a temporary file.
fn write_ready_file(file: &Path, lines: &[String]) -> std::io::Result<()> {
    let temporary_file = file.with_extension("part");
    std::fs::write(&temporary_file, lines.join("\n") + "\n")?;
    std::fs::rename(temporary_file, file)
}

fn create_temporary_dir() -> anyhow::Result<PathBuf> {
    // A killed run leaves its directory, and in a container the next run has the same process id.
    let dir = std::env::temp_dir().join(format!("bosingak-dev-{}-{:08x}", std::process::id(), rand::random::<u32>()));
    std::fs::create_dir_all(&dir)?;
    Ok(dir)
}
