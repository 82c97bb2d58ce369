//! The command line.

use std::path::PathBuf;
use std::time::Duration;

use clap::Parser;

use crate::drill::Runbook;
use crate::faults::Fault;

/// The average duration of a fault, from before its injection until the cluster has recovered.
const FAULT_LASTS: Duration = Duration::from_secs(5);
/// The average duration of a crash at a crash point, including the restart.
const CRASH_LASTS: Duration = Duration::from_secs(3);

/// Injects faults into a real cluster under load, and reports which guarantees held.
///
/// Runs three nodes, each with its own network namespace and ext4 file system. Needs root, TUN and loop devices. Clock
/// faults also need a C compiler.
///
/// Exit code 0: every guarantee held and every fault was injected.
///
/// Exit code 1: a guarantee was violated, the cluster did not recover, the run proves too little, or a drill failed.
///
/// Exit code 2: the arguments are invalid, or the run could not start or finish.
///
/// Exit code 3: this machine does not allow network namespaces, TUN or loop devices.
#[derive(Clone, Debug, Parser)]
#[command(name = "bosingak-chaos", version)]
pub struct Arguments {
    /// Duration of fault injection, in minutes. Every fault runs at least once, which takes about 2.5 minutes.
    #[arg(long, default_value_t = 10.0, value_parser = minutes)]
    pub minutes: f64,
    /// Random seed that selects the order, targets and durations of the faults.
    #[arg(long, default_value_t = 1)]
    pub seed: u64,
    /// Comma-separated faults that may be skipped without failing the run.
    #[arg(long, value_delimiter = ',', value_parser = fault)]
    pub allow_skip: Vec<Fault>,
    /// Inject only these comma-separated faults. Leaving out the others does not fail the run.
    #[arg(long, value_delimiter = ',', value_parser = fault)]
    pub only: Vec<Fault>,
    /// Crash nodes at every crash point instead of injecting faults.
    ///
    /// A node is killed or loses power at each point at least once, however short --minutes is. Each further pass
    /// switches between the two. Needs the program bosingakd-next, which `./dev chaos` builds.
    #[arg(long, conflicts_with_all = ["only", "allow_skip", "lie_about_syncs"])]
    pub crash_points: bool,
    /// Run the commands of these runbooks (default: all) against a cluster on loopback, instead of injecting faults.
    /// Does not need root.
    #[arg(long, value_name = "NAME", num_args = 0.., value_delimiter = ',', ignore_case = true)]
    #[arg(conflicts_with_all = ["minutes", "seed", "only", "allow_skip", "crash_points", "lie_about_syncs", "report", "is_permitted"])]
    pub drill: Option<Vec<Runbook>>,
    /// Disable fsync on the nodes, to show that a run can fail: a power cut must then violate a guarantee. Runs without
    /// gifts and sales.
    #[arg(long)]
    pub lie_about_syncs: bool,
    /// Directory for disk images and logs. Needs about 2 GiB. The logs of a failed run stay there.
    #[arg(long, default_value = ".")]
    pub dir: PathBuf,
    /// Write the verdict and the table of faults to this file as JSON.
    #[arg(long)]
    pub report: Option<PathBuf>,
    /// Only check whether this machine allows a chaos run.
    #[arg(long)]
    pub is_permitted: bool,
}

fn minutes(text: &str) -> Result<f64, String> {
    let minutes: f64 = text.parse().map_err(|_| format!("expected minutes, got {text:?}"))?;
    if (0.0..=1_440.0).contains(&minutes) {
        Ok(minutes)
    } else {
        Err(format!("expected 0 to 1440 minutes, got {text}"))
    }
}

fn fault(text: &str) -> Result<Fault, String> {
    let known = || Fault::ALL.map(Fault::name).join(", ");
    Fault::named(text).ok_or_else(|| format!("no fault {text:?}; there are {}", known()))
}

impl Arguments {
    /// Returns the faults that this run must inject.
    #[must_use]
    pub fn listed(&self) -> Vec<Fault> {
        let listed = |fault: &Fault| self.only.is_empty() || self.only.contains(fault);
        Fault::ALL.into_iter().filter(|fault| !self.crash_points && listed(fault)).collect()
    }

    /// Returns the approximate duration of the fault injection.
    #[must_use]
    pub fn length(&self) -> Duration {
        let (each, once) = if self.crash_points {
            (CRASH_LASTS, raft::crash::POINTS.len())
        } else {
            (FAULT_LASTS, self.listed().len())
        };
        (each * once as u32).max(Duration::from_secs_f64(self.minutes * 60.0))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(words: &[&str]) -> Result<Arguments, String> {
        Arguments::try_parse_from([&["bosingak-chaos"], words].concat()).map_err(|error| error.to_string())
    }

    #[test]
    fn nonsense_is_refused_by_name() {
        assert!(read(&["--only", "flood"]).unwrap_err().contains("no fault \"flood\"; there are kill-leader"));
        assert!(read(&["--minutes", "ten"]).unwrap_err().contains("expected minutes, got \"ten\""));
        assert!(read(&["--minutes", "-1"]).is_err());
    }

    #[test]
    fn only_some_faults_can_be_listed() {
        let some = read(&["--only", "pause,kill-all"]).unwrap();
        assert_eq!(some.listed(), [Fault::KillAll, Fault::Pause]);
        assert_eq!(read(&[]).unwrap().listed(), Fault::ALL);
    }
}
