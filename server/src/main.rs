//! `bosingakd`: one node, or a small cluster to try things out.

use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use clap::{Parser, Subcommand};
use node::config::{self, Config, Origin, Values};
use node::security::preflight;
use node::time::clock::Clock;
use server::dev::{Cluster, Options};
use server::logs;
use server::signals::Signals;
use server::start::{Addresses, Listeners, Server};

#[global_allocator]
static ALLOCATOR: tikv_jemallocator::Jemalloc = tikv_jemallocator::Jemalloc;

/// Options that jemalloc reads under this name when the process starts; the environment's `MALLOC_CONF` counts more. Rows are inserted at
/// random places of memory, and with pages of 4 KiB a good part of that is looking up where they lie. Debian's kernel gives huge pages
/// only to those that ask.
#[expect(unsafe_code, reason = "the name is jemalloc's, and nobody else's")]
#[unsafe(export_name = "malloc_conf")]
pub static MALLOC_CONF: &[u8; 11] = b"thp:always\0";

/// A replicated timing wheel: schedules triggers, fires each on time, once.
#[derive(Parser)]
#[command(name = "bosingakd", version)]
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
        /// Configuration file (TOML). The environment, as BOSINGAK__SECTION__KEY, counts more; flags most.
        #[arg(long, value_name = "FILE")]
        config: Option<String>,
        /// Sets an option: section.key=value. May be given often.
        #[arg(long = "set", value_name = "KEY=VALUE")]
        set: Vec<String>,
        /// Data directory; short for --set node.data=DIR.
        #[arg(long, value_name = "DIR")]
        data: Option<String>,
        /// Log as JSON; short for --set log.format=json.
        #[arg(long)]
        json: bool,
        /// Write the bound addresses here as one line of JSON when every partition has a leader.
        #[arg(long, value_name = "FILE")]
        ready_file: Option<PathBuf>,
    },
    /// Runs a cluster on this machine until Ctrl-C. Without --data it forgets everything.
    Dev {
        /// How many nodes.
        #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u32).range(1..=9))]
        nodes: u32,
        /// "virtual": time stands still until `bosingak clock advance` moves it.
        #[arg(long, default_value = "real", value_parser = ["real", "virtual"])]
        clock: String,
        /// With TLS and API keys. Prints the access file to use.
        #[arg(long)]
        secure: bool,
        /// Keep data here.
        #[arg(long, value_name = "DIR")]
        data: Option<PathBuf>,
        /// Client port of the first node, the others in steps of ten; 0 takes free ones.
        #[arg(long, default_value_t = 7300, value_parser = clap::value_parser!(u16).range(0..=65_000))]
        port: u16,
        /// Also accept requests for this host name; short for --set api.dev_hosts=NAME. May be repeated.
        ///
        /// IP addresses, localhost and names such as host.docker.internal are always accepted.
        #[arg(long = "allow-host", value_name = "NAME")]
        hosts: Vec<String>,
        /// Sets an option on every node: section.key=value. May be given often.
        #[arg(long = "set", value_name = "KEY=VALUE")]
        set: Vec<String>,
        /// Write the bound addresses here as lines of JSON when the cluster is ready.
        #[arg(long, value_name = "FILE")]
        ready_file: Option<PathBuf>,
    },
    /// Looks through a backup, or a data directory that no node has open, changing nothing: checksums of every file, rows against each other.
    ///
    /// Exits with 0 when all is fine, 1 when something is damaged, 2 when it cannot be looked at: a node has it open, or it is none.
    Verify {
        /// Data directory, a copy of one, or a backup.
        #[arg(long, value_name = "DIR")]
        data: PathBuf,
        /// One line of JSON instead of text.
        #[arg(long)]
        json: bool,
    },
    /// Makes the data directory of a new one-node cluster, with everything paused. Stop all old nodes first.
    ///
    /// Exits with 1 when a source is damaged, 2 when the command is refused, 78 when the gift key is missing or wrong.
    Restore {
        /// A backup; or the data directory of a stopped node, once for each node that is left.
        #[arg(long, value_name = "DIR", required = true)]
        from: Vec<PathBuf>,
        /// The new data directory: empty or absent.
        #[arg(long, value_name = "DIR")]
        data: String,
        /// The name of the new cluster; not the old one.
        #[arg(long, value_name = "NAME")]
        cluster: String,
        /// Configuration file of the new node, for its number, addresses and gift key.
        #[arg(long, value_name = "FILE")]
        config: Option<String>,
        /// Sets an option: section.key=value. May be given often.
        #[arg(long = "set", value_name = "KEY=VALUE")]
        set: Vec<String>,
        /// Restore without the old gift key. Existing links, codes and logins stop working.
        #[arg(long)]
        gift_key_lost: bool,
        /// One line of JSON instead of text.
        #[arg(long)]
        json: bool,
    },
    /// Prints every option with its meaning, default and bounds, as a configuration file.
    Options,
    /// Checks a configuration with its key and certificate files, and exits with 0 or 78.
    Check {
        /// Configuration file (TOML).
        #[arg(long, value_name = "FILE")]
        config: Option<String>,
    },
}

/// See [`Arguments`].
pub fn main() -> ExitCode {
    match run(Arguments::parse().command) {
        Ok(code) => code,
        Err(error) => {
            eprintln!("bosingakd: {error:#}");
            match error.downcast_ref::<config::Error>() {
                Some(_) => ExitCode::from(config::Error::EXIT_CODE),
                None => ExitCode::FAILURE,
            }
        }
    }
}

/// Its exit codes are its own: damage is an answer, and not being able to look is none.
fn verify(data: &Path, json: bool) -> ExitCode {
    match server::verify::verify(data) {
        Ok(report) => match report.print(json) {
            Ok(()) if report.is_fine() => ExitCode::SUCCESS,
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
    let done = match command {
        Command::Verify { data, json } => return Ok(verify(&data, json)),
        Command::Serve { config, mut set, data, json, ready_file } => {
            set.extend(data.map(|dir| format!("node.data={dir}")));
            set.extend(json.then(|| "log.format=json".to_string()));
            let config = Config::check(&values(config.as_deref(), &set)?)?;
            preflight::founding(&config)?;
            preflight::files(&config)?;
            logs::start(&config)?;
            runtime()?.block_on(serve(config, ready_file.as_deref()))
        }
        Command::Dev { nodes, clock, secure, data, port, hosts, set, ready_file } => {
            let mut values = Values::defaults();
            values.set("log.filter", "warn".into(), Origin::Default);
            values.read_environment(std::env::vars())?;
            set.iter().try_for_each(|text| values.read_flag(text))?;
            if !hosts.is_empty() {
                let hosts = [values.list("api.dev_hosts")?, hosts].concat();
                values.set("api.dev_hosts", hosts.join(","), Origin::Flag);
            }
            logs::start(&Config::check(&values)?)?;
            let forget = data.is_none();
            let data = data.map_or_else(temporary, Ok)?;
            let options = Options { nodes, virtual_clock: clock == "virtual", data: data.clone(), port };
            let result = runtime()?.block_on(dev(&options, &values, secure, ready_file.as_deref()));
            if forget {
                // A directory that cannot be removed is in the system's temporary one anyway.
                let _ = std::fs::remove_dir_all(&data);
            }
            result
        }
        Command::Restore { from, data, cluster, config, mut set, gift_key_lost, json } => {
            set.extend([format!("node.data={data}"), format!("cluster.name={cluster}")]);
            let config = Config::check(&values(config.as_deref(), &set)?)?;
            match server::restore::restore(&from, &config, gift_key_lost, Clock::real().wall()) {
                Ok(report) if json => say(&serde_json::to_string(&report)?),
                Ok(report) => say(&report.to_string()),
                Err(error) => {
                    eprintln!("bosingakd: {error}");
                    return Ok(ExitCode::from(error.exit_code()));
                }
            }
            Ok(())
        }
        Command::Options => Ok(std::io::stdout().write_all(config::reference().as_bytes())?),
        Command::Check { config } => {
            let config = Config::check(&values(config.as_deref(), &[])?)?;
            preflight::files(&config)?;
            // Only a warning here: the check may run in another directory, or on another machine, than the node.
            let founding = preflight::founding(&config).err().map(|error| error.to_string());
            for warning in node::health::warnings::of_config(&config).into_iter().chain(founding) {
                eprintln!("bosingakd: warning: {warning}");
            }
            say("ok");
            Ok(())
        }
    };
    done.map(|()| ExitCode::SUCCESS)
}

async fn serve(config: Config, ready_file: Option<&Path>) -> anyhow::Result<()> {
    let listeners = Listeners::bind(&config).await?;
    let mut signals = Signals::install()?;
    ready_file.map(remove_ready).transpose()?;
    let clock = Clock::of(&config);
    let (json, node) = (config.log_json, config.node);
    let starting = Server::start(config, listeners, clock);
    // Founding waits for the other members; a signal ends that too.
    let server = tokio::select! {
        server = starting => server?,
        () = signals.until_stop(&[]) => return Ok(()),
    };
    announce(node, server.addresses(), json);
    // Without waiting for leaders: a node that joins has none before it is added.
    server::systemd::ready();
    if let Some(file) = ready_file {
        tokio::select! {
            () = server.node().ready() => write_ready(file, &[line(node, server.addresses())])?,
            () = signals.until_stop(std::slice::from_ref(&server)) => return finish(server).await,
        }
    }
    tokio::select! {
        () = signals.until_stop(std::slice::from_ref(&server)) => {}
        reason = server.fatal() => {
            tracing::error!(reason, "cannot go on");
            // At once: whatever this process would still say may not be true any more.
            std::process::exit(1);
        }
    }
    finish(server).await
}

async fn finish(server: Server) -> anyhow::Result<()> {
    server.shutdown().await;
    Ok(())
}

async fn dev(options: &Options, values: &Values, secure: bool, ready_file: Option<&Path>) -> anyhow::Result<()> {
    let mut signals = Signals::install()?;
    ready_file.map(remove_ready).transpose()?;
    let cluster = tokio::select! {
        cluster = Cluster::start_with(options, values, secure) => cluster?,
        () = signals.until_stop(&[]) => return Ok(()),
    };
    let stopped = tokio::select! {
        () = cluster.ready() => false,
        () = signals.until_stop(cluster.servers()) => true,
    };
    if stopped {
        cluster.shutdown().await;
        return Ok(());
    }
    for server in cluster.servers() {
        announce(server.node().raft().id(), server.addresses(), false);
    }
    if options.virtual_clock {
        say(&format!("the clock stands at {}", cluster.servers()[0].node().clock().wall()));
    }
    if let Some(access) = cluster.access() {
        say(&format!("export BOSINGAK_ACCESS={}", std::path::absolute(access)?.display()));
    }
    say("ready; Ctrl-C ends it");
    if let Some(file) = ready_file {
        let lines = cluster.servers().iter().map(|server| line(server.node().raft().id(), server.addresses()));
        write_ready(file, &lines.collect::<Vec<_>>())?;
    }
    tokio::select! {
        () = signals.until_stop(cluster.servers()) => {}
        reason = cluster.fatal() => anyhow::bail!("{reason}"),
    }
    cluster.shutdown().await;
    Ok(())
}

fn values(file: Option<&str>, set: &[String]) -> Result<Values, config::Error> {
    let mut values = Values::defaults();
    if let Some(file) = file {
        values.read_file(file)?;
    }
    values.read_environment(std::env::vars())?;
    set.iter().try_for_each(|text| values.read_flag(text))?;
    Ok(values)
}

fn runtime() -> std::io::Result<tokio::runtime::Runtime> {
    tokio::runtime::Builder::new_multi_thread().enable_all().thread_name("api").build()
}

/// One line on standard output that says where the node listens, so that whoever chose port 0 can find it.
fn announce(node: u64, addresses: &Addresses, json: bool) {
    if json {
        say(&line(node, addresses));
    } else {
        let Addresses { client, peers, admin } = addresses;
        say(&format!("node {node} serves: client {client} peers {peers} admin {admin}"));
    }
}

/// A line on standard output, at once. Nobody has to read it: after `| head -1` a node serves on.
fn say(line: &str) {
    let mut out = std::io::stdout().lock();
    if let Err(error) = writeln!(out, "{line}").and_then(|()| out.flush()) {
        tracing::debug!(%error, line, "nobody reads standard output");
    }
}

fn line(node: u64, addresses: &Addresses) -> String {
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
fn remove_ready(file: &Path) -> std::io::Result<()> {
    if file.is_file() { std::fs::remove_file(file) } else { Ok(()) }
}

/// Written beside and renamed, so that nobody reads half of it.
fn write_ready(file: &Path, lines: &[String]) -> std::io::Result<()> {
    let beside = file.with_extension("part");
    std::fs::write(&beside, lines.join("\n") + "\n")?;
    std::fs::rename(beside, file)
}

fn temporary() -> anyhow::Result<PathBuf> {
    // A killed run leaves its directory, and in a container the next run has the same process id.
    let dir = std::env::temp_dir().join(format!("bosingak-dev-{}-{:08x}", std::process::id(), rand::random::<u32>()));
    std::fs::create_dir_all(&dir)?;
    Ok(dir)
}
