//! Runs a comparable load on etcd, with as many nodes on the same disk: single puts, or transactions of one batch each.
//! The calls go straight to its leader, unless `--unrouted` is given.

use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::Context;
use bytes::Bytes;
use harness::caller;
use harness::ports::Ports;
use harness::process::{Process, Program};

use super::Run;
use crate::arguments::Scenario;
use crate::baseline::etcd::{self, PutRequest};
use crate::load::Load;
use crate::report::Report;
use crate::{baseline, target};

/// The number of connections to the leader.
const CONNECTIONS: usize = 4;

pub async fn run(run: &Run) -> anyhow::Result<Report> {
    let directory = tempfile::Builder::new().prefix("bosingak-etcd-").tempdir_in(&run.arguments.dir)?;
    let (file_system, sync_p50) = target::disk(directory.path())?;
    let (servers, endpoints) = start(run.arguments.nodes(), directory.path())?;
    let leader = harness::wait::until("leader of etcd", Duration::from_secs(20), || async {
        for endpoint in &endpoints {
            let channel = caller::channel(endpoint).map_err(|error| error.to_string())?;
            if etcd::leads(channel).await.map_err(|status| status.to_string())? {
                return Ok(endpoint.clone());
            }
        }
        Err("no leader".to_owned())
    })
    .await?;
    let called = if run.arguments.unrouted { endpoints } else { vec![leader; CONNECTIONS] };
    let channels = called.iter().map(|endpoint| caller::channel(endpoint)).collect::<Result<Vec<_>, _>>()?;

    let name = run.arguments.scenario.name();
    let mut report = Report::new(name, run.arguments.nodes(), 1);
    target::describe_disk(&mut report, &file_system, sync_p50);
    let load = run.load("etcd", 1);
    run.progress.say(&format!("{name} for {} s", run.arguments.seconds));
    let measured = if run.arguments.scenario == Scenario::EtcdBatch {
        let size = run.arguments.batch;
        let call = move |channel| etcd::put_all(channel, (0..size).map(|_| next_put(&load)).collect());
        baseline::measure(&run.arguments, &channels, 32, size as u64, call).await?
    } else {
        let call = move |channel| etcd::put(channel, next_put(&load));
        baseline::measure(&run.arguments, &channels, 256, 1, call).await?
    };
    measured.headline(&mut report, &servers);
    Ok(report)
}

/// Builds the put that stores a trigger in etcd: its payload under its id.
fn next_put(load: &Load) -> PutRequest {
    let request = load.request(load.any(), 0);
    PutRequest { key: Bytes::from(request.id), value: request.payload }
}

fn start(nodes: u64, directory: &Path) -> anyhow::Result<(Vec<Process>, Vec<String>)> {
    let binary = binary().context("no etcd on this machine: apt-get install etcd-server")?;
    let mut ports = Ports::reserve()?;
    let mut addresses = Vec::new();
    for number in 1..=nodes {
        addresses.push((
            format!("n{number}"),
            format!("http://{}", ports.take()?),
            format!("http://{}", ports.take()?),
        ));
    }
    let members: Vec<String> = addresses.iter().map(|(name, _, peer)| format!("{name}={peer}")).collect();
    let members = members.join(",");
    let mut servers = Vec::new();
    for (name, client, peer) in &addresses {
        let data = directory.join(name);
        let arguments = [
            ("--name", name.as_str()),
            ("--data-dir", &data.to_string_lossy()),
            ("--listen-client-urls", client),
            ("--advertise-client-urls", client),
            ("--listen-peer-urls", peer),
            ("--initial-advertise-peer-urls", peer),
            ("--initial-cluster", &members),
            ("--log-level", "error"),
        ]
        .iter()
        .flat_map(|(flag, value)| [(*flag).into(), (*value).to_owned().into()])
        .collect();
        servers.push(Process::start(Program {
            name: format!("etcd {name}"),
            binary: binary.clone(),
            arguments,
            environment: Vec::new(),
            log: directory.join(format!("{name}.log")),
            piped: false,
        })?);
    }
    Ok((servers, addresses.into_iter().map(|(_, client, _)| client).collect()))
}

fn binary() -> Option<PathBuf> {
    let path = std::env::var_os("PATH")?;
    std::env::split_paths(&path).map(|directory| directory.join("etcd")).find(|file| file.is_file())
}
