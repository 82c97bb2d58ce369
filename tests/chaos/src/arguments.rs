//! The command line.

use std::path::PathBuf;
use std::time::Duration;

use clap::{Parser, ValueEnum};

use crate::drill::Runbook;
use crate::faults::{Fault, REPLICAS};
use crate::nemesis::moves::{Interruption, Party};
use crate::sickness::Kind;

/// The average duration of a fault, from before its injection until the cluster has recovered.
const FAULT_LASTS: Duration = Duration::from_secs(5);
/// The average duration of a crash at a crash point, including the restart.
const CRASH_LASTS: Duration = Duration::from_secs(3);
/// The average duration of an interrupted move.
const MOVE_LASTS: Duration = Duration::from_secs(5);

/// Injects faults into a real cluster under load, and reports which guarantees held.
///
/// Each node has its own network namespace and ext4 file system. Needs root, TUN and loop devices. Clock faults
/// also need a C compiler.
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
    /// Duration of fault injection, in minutes. Every fault runs at least once, which takes about 3 minutes.
    #[arg(long, default_value_t = 10.0, value_parser = minutes)]
    pub minutes: f64,
    /// Number of nodes, 3 to 7. With more than 3, each of 8 partitions has replicas on 3 of them. Only 6 or more
    /// nodes have every fault.
    #[arg(long, default_value_t = REPLICAS, value_parser = clap::value_parser!(u8).range(3..=7))]
    pub nodes: u8,
    /// Random seed that selects the order, targets and durations of the faults.
    #[arg(long, default_value_t = 1)]
    pub seed: u64,
    /// Comma-separated faults that may be skipped without failing the run.
    #[arg(long, value_delimiter = ',', value_parser = fault)]
    pub allow_skip: Vec<Fault>,
    /// Inject only these comma-separated faults. Leaving out the others does not fail the run.
    #[arg(long, value_delimiter = ',')]
    pub only: Vec<String>,
    /// Check that writes, jobs and the status are on time while one node is sick, under light load.
    ///
    /// This run has its own faults for --only. Each runs at least once, which takes about 8 minutes. It uses the
    /// configuration of `bosingak setup`, and always keeps its logs.
    #[arg(long, conflicts_with_all = ["crash_points", "moves", "drill", "allow_skip", "lie_about_syncs"])]
    #[arg(conflicts_with_all = ["triggers_only", "report"])]
    pub sick_node: bool,
    /// With --sick-node, report only lasting failures, which an overloaded machine does not cause.
    #[arg(long, requires = "sick_node")]
    pub busy_machine: bool,
    /// Crash nodes at every crash point instead of injecting faults.
    ///
    /// A node is killed or loses power at each point at least once, however short --minutes is. Each further pass
    /// switches between the two. Needs the program bosingakd-next, which `./dev chaos` builds.
    #[arg(long, conflicts_with_all = ["nodes", "only", "allow_skip", "lie_about_syncs"])]
    pub crash_points: bool,
    /// Crash each party of a move at these comma-separated steps (default: all) instead of injecting faults.
    ///
    /// The parties are the leader, the new replica, the leaving one, and the node that requests the move. Needs more
    /// than 3 nodes, and the program bosingakd-next.
    #[arg(long, value_name = "STEP", num_args = 0.., value_delimiter = ',', value_parser = raft::crash::MOVE_STEPS)]
    #[arg(conflicts_with_all = ["crash_points", "only", "allow_skip", "lie_about_syncs"])]
    pub moves: Option<Vec<String>>,
    /// Run the commands of these runbooks (default: all) against a cluster on loopback, instead of injecting faults.
    /// Does not need root.
    #[arg(long, value_name = "NAME", num_args = 0.., value_delimiter = ',', ignore_case = true)]
    #[arg(conflicts_with_all = ["minutes", "nodes", "moves", "seed", "only", "allow_skip", "crash_points", "lie_about_syncs", "report", "is_permitted"])]
    pub drill: Option<Vec<Runbook>>,
    /// Disable fsync on the nodes, to show that a run can fail: a power cut must then violate a guarantee. Implies
    /// --triggers-only.
    #[arg(long)]
    pub lie_about_syncs: bool,
    /// Run without links, gifts and sales, which takes less processor time.
    #[arg(long, conflicts_with = "drill")]
    pub triggers_only: bool,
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

fn sick_node_kind(text: &str) -> Result<Kind, String> {
    let known = || Vec::from_iter(Kind::value_variants().iter().map(Kind::to_string)).join(", ");
    Kind::named(text).ok_or_else(|| format!("no fault {text:?} with --sick-node; there are {}", known()))
}

impl Arguments {
    /// Returns whether links, gifts and sales run beside the triggers.
    #[must_use]
    pub fn has_commerce(&self) -> bool {
        !self.triggers_only && !self.lie_about_syncs
    }

    /// Returns whether a partition has replicas on only some nodes.
    #[must_use]
    pub fn is_placed(&self) -> bool {
        self.nodes > REPLICAS
    }

    /// Fails if the arguments ask for an unknown fault, or for moves or faults that need more nodes.
    pub fn check(&self) -> Result<(), String> {
        if !self.is_placed() && self.moves.is_some() {
            return Err(format!("--nodes {}: moves need more than {REPLICAS} nodes", self.nodes));
        }
        if self.sick_node {
            return self.only.iter().try_for_each(|name| sick_node_kind(name).map(drop));
        }
        let only: Vec<Fault> = self.only.iter().map(|name| fault(name)).collect::<Result<_, _>>()?;
        if let Some(fault) = only.iter().find(|fault| self.nodes < fault.nodes_min()) {
            return Err(format!("--nodes {}: {fault} needs at least {} nodes", self.nodes, fault.nodes_min()));
        }
        Ok(())
    }

    /// Returns the interruptions of moves that this run must make.
    #[must_use]
    pub fn interruptions(&self) -> Vec<Interruption> {
        let Some(named) = &self.moves else { return Vec::new() };
        let steps = raft::crash::MOVE_STEPS.into_iter();
        let steps = steps.filter(|step| named.is_empty() || named.iter().any(|name| name == step));
        steps.flat_map(|step| Party::ALL.map(|party| Interruption { step, party })).collect()
    }

    /// Returns the faults that this run must inject.
    #[must_use]
    pub fn listed(&self) -> Vec<Fault> {
        let is_possible = |fault: &Fault| self.nodes >= fault.nodes_min();
        Fault::ALL
            .into_iter()
            .filter(|it| !self.crash_points && self.moves.is_none() && is_possible(it) && self.selects(it.name()))
            .collect()
    }

    /// Returns the kinds of fault that a run with `--sick-node` must inject.
    #[must_use]
    pub fn sick_node_kinds(&self) -> Vec<Kind> {
        Kind::value_variants().iter().copied().filter(|kind| self.selects(&kind.to_string())).collect()
    }

    fn selects(&self, fault: &str) -> bool {
        self.only.is_empty() || self.only.iter().any(|name| name == fault)
    }

    /// Returns the approximate duration of the fault injection.
    #[must_use]
    pub fn length(&self) -> Duration {
        let (each, once) = if self.crash_points {
            (CRASH_LASTS, raft::crash::POINTS.len())
        } else if self.moves.is_some() {
            (MOVE_LASTS, self.interruptions().len())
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
    fn invalid_options_are_rejected_by_name() {
        let rejection = |words: &[&str]| read(words).unwrap().check().unwrap_err();
        assert!(rejection(&["--sick-node", "--only", "kill-all"]).contains("there are slow-disk, hung-disk"));
        assert!(rejection(&["--only", "flood"]).contains("no fault \"flood\"; there are kill-leader"));
        assert!(read(&["--minutes", "ten"]).unwrap_err().contains("expected minutes, got \"ten\""));
        assert!(read(&["--minutes", "-1"]).is_err());
    }

    #[test]
    fn only_some_faults_can_be_listed() {
        let some = read(&["--only", "pause,kill-all"]).unwrap();
        assert_eq!(some.listed(), [Fault::KillAll, Fault::Pause]);
        assert_eq!(read(&["--nodes", "6"]).unwrap().listed(), Fault::ALL);
        let too_few = read(&["--nodes", "5", "--only", "wipe-disks"]).unwrap();
        assert_eq!(too_few.check().unwrap_err(), "--nodes 5: wipe-disks needs at least 6 nodes");
        assert!(!read(&[]).unwrap().listed().contains(&Fault::KillDuringMove));
    }

    #[test]
    fn moves_need_a_node_without_a_replica() {
        assert!(read(&["--moves"]).unwrap().check().unwrap_err().contains("--nodes 3"));
        assert!(read(&["--only", "kill-during-move"]).unwrap().check().is_err());
        assert!(read(&["--nodes", "5", "--moves", "move-far"]).is_err());
        for (words, count) in [(&["--nodes", "5", "--moves"][..], 32), (&["--nodes", "5", "--moves", "move-joint"], 4)]
        {
            let arguments = read(words).unwrap();
            assert_eq!(
                (arguments.check(), arguments.interruptions().len(), arguments.listed()),
                (Ok(()), count, vec![])
            );
        }
    }
}
