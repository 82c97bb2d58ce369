//! Runbook drills. Each drill causes an incident on real processes, runs the commands of its runbook, and checks the
//! result.
//!
//! docs/runbooks/README.md describes the format of such a runbook.
//!
//! `stories` has the drills, and `scene` their common setup. `page` parses a runbook, `shell` runs its commands, and
//! `machines` manages the nodes.

mod machines;
mod page;
mod scene;
mod shell;
mod stories;

use std::path::Path;
use std::time::Instant;

use clap::ValueEnum;

use self::machines::Size;
use self::scene::Scene;

/// A drill. It follows the page of docs/runbooks with its name, unless it names another.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
#[value(rename_all = "verbatim")]
pub enum Runbook {
    /// A midnight burst of wrong gifts is stopped.
    PauseDelivery,
    /// The message provider is down at midnight.
    ProviderDown,
    /// All nodes reject writes with DISK_LOW.
    DiskFull,
    /// All nodes get new certificates.
    RenewCertificates,
    /// All nodes lose their data after the gifts were sent.
    Restore,
    /// Two of three nodes lose their data.
    QuorumLost,
    /// Three of five nodes lose their data, and with it all replicas of a partition. Follows QuorumLost.
    PartitionsLost,
    /// A partition halts at a log entry.
    PoisonEntry,
}

impl Runbook {
    fn page(self) -> String {
        format!("{:?}", if self == Runbook::PartitionsLost { Runbook::QuorumLost } else { self })
    }

    fn size(self) -> Size {
        match self {
            Runbook::PartitionsLost => Size { nodes: 5, partitions: 5 },
            _ => Size { nodes: 3, partitions: 16 },
        }
    }
}

/// Runs these drills, or all if none is named. The files of a failed drill stay in `directory`, and the error names the
/// failed drills.
pub async fn run(runbooks: &[Runbook], directory: &Path) -> harness::Result<()> {
    let mut failed = Vec::new();
    for &runbook in if runbooks.is_empty() { Runbook::value_variants() } else { runbooks } {
        eprintln!("==> {runbook:?}");
        let place = tempfile::Builder::new().prefix("bosingak-drill-").tempdir_in(directory.canonicalize()?)?;
        let began = Instant::now();
        match drill(runbook, place.path()).await {
            Ok(()) => println!("{runbook:?}: passed in {} s", began.elapsed().as_secs()),
            Err(error) => {
                println!("{runbook:?}: FAILED: {error:#}\nthe logs are in {}", place.keep().display());
                failed.push(runbook);
            }
        }
    }
    if failed.is_empty() { Ok(()) } else { Err(harness::Error(format!("these drills failed: {failed:?}"))) }
}

async fn drill(runbook: Runbook, place: &Path) -> anyhow::Result<()> {
    let scene = &mut Scene::start(runbook, place).await?;
    match runbook {
        Runbook::PauseDelivery => stories::pause_delivery(scene).await,
        Runbook::ProviderDown => stories::provider_down(scene).await,
        Runbook::DiskFull => stories::disk_full(scene).await,
        Runbook::RenewCertificates => stories::renew_certificates(scene).await,
        Runbook::Restore => stories::restore(scene).await,
        Runbook::QuorumLost => stories::quorum_lost(scene).await,
        Runbook::PartitionsLost => stories::partitions_lost(scene).await,
        Runbook::PoisonEntry => stories::poison_entry(scene).await,
    }?;
    scene.judge().await
}
