//! Short chaos runs, with each fault or crash point once, and the handling of invalid arguments.

use std::path::Path;
use std::process::{Command, Output, Stdio};

/// Runs the program, and checks that it leaves no network namespace behind.
fn chaos(arguments: &[&str], directory: &Path) -> Output {
    // The program finds the servers in its own directory.
    let mut command = Command::new(env!("CARGO_BIN_EXE_bosingak-chaos"));
    command.args(arguments).arg("--dir").arg(directory);
    let child = command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    // Another test's run may have its own namespaces meanwhile.
    let prefix = format!("bosingak-{}-", child.id());
    let output = child.wait_with_output().unwrap();
    for namespace in std::fs::read_dir("/run/netns").into_iter().flatten() {
        let name = namespace.unwrap().file_name();
        assert!(!name.to_string_lossy().starts_with(&prefix), "{name:?} is left: {output:?}");
    }
    output
}

/// Runs the program, requires the verdict PROVEN, and returns the report. After a failure, the history and the logs
/// stay in the folder that the output names.
fn proven(arguments: &[&str]) -> serde_json::Value {
    let mut directory = tempfile::tempdir().unwrap();
    let report = directory.path().join("report.json");
    let output = chaos(&[arguments, &["--report", report.to_str().unwrap()]].concat(), directory.path());
    let printed = format!("{}{}", String::from_utf8_lossy(&output.stderr), String::from_utf8_lossy(&output.stdout));
    println!("{printed}");
    directory.disable_cleanup(!output.status.success());
    assert_eq!(output.status.code(), Some(0), "{printed}");
    let report: serde_json::Value = serde_json::from_slice(&std::fs::read(report).unwrap()).unwrap();
    assert_eq!(report["verdict"], "PROVEN", "{report:#}");
    report
}

/// Injects every fault once, under load and with a fixed seed. Every guarantee must hold.
///
/// Fails if an append is acknowledged before its sync (a power cut then loses it), if a cut-off leader keeps
/// delivering, or if a membership change cannot finish after the leader died. Also fails if the founder of a grown
/// cluster bootstraps again, or if status or drain overlook a blocked client port or a follower that is behind.
#[test]
fn every_fault_once() {
    let report = proven(&["--minutes", "0", "--seed", "7"]);
    for kind in ["delayed", "lost", "cut"] {
        assert!(report["packets"][kind].as_u64().unwrap() > 0, "{kind}: {report:#}");
    }
}

/// Injects the faults that only a cluster with placed replicas can have, apart from moves.
///
/// Fails if two nodes of a zone cannot be replaced after both lost their disks, or if a pause needs partition 0.
#[test]
fn every_fault_of_six_nodes_once() {
    let only = "wipe-disks,lose-partition-0";
    let report = proven(&["--nodes", "6", "--only", only, "--triggers-only", "--minutes", "0"]);
    assert_eq!((&report["findings"]["wiped_founders"], &report["findings"]["pauses"]), (&2.into(), &1.into()));
}

/// Fails if work stops for as long as a node is cut off from its peers, or if the status blames the wrong node.
/// `./dev check-release sick-node` has the other faults, and the bound of ten seconds.
#[test]
fn a_sick_node_stops_no_work() {
    let mut directory = tempfile::tempdir().unwrap();
    let output = chaos(&["--sick-node", "--busy-machine", "--minutes", "0", "--only", "cut-off"], directory.path());
    let printed = format!("{}{}", String::from_utf8_lossy(&output.stderr), String::from_utf8_lossy(&output.stdout));
    directory.disable_cleanup(!output.status.success());
    assert!(output.status.success() && printed.contains("| cut-off | 1 |"), "{printed}");
}

/// With syncs disabled, a power cut on all nodes loses acknowledged writes, and the run must report that.
///
/// Fails if a power cut loses nothing, or if the checkers miss the loss.
#[test]
fn a_disk_that_skips_syncs_is_detected() {
    let directory = tempfile::tempdir().unwrap();
    let output = chaos(&["--minutes", "0", "--lie-about-syncs", "--only", "power-cut-all"], directory.path());
    let printed = format!("{}{}", String::from_utf8_lossy(&output.stderr), String::from_utf8_lossy(&output.stdout));
    assert_eq!(output.status.code(), Some(1), "{printed}");
    assert!(printed.contains("BROKEN (seed 1)"), "{printed}");
}

/// Fails if an invalid argument is accepted or starts anything.
#[test]
fn invalid_arguments_are_rejected() {
    let directory = tempfile::tempdir().unwrap();
    for nonsense in [["--only", "flood"], ["--minutes", "soon"], ["--allow-skip", "everything"]] {
        let output = chaos(&nonsense, directory.path());
        assert_eq!(output.status.code(), Some(2), "{nonsense:?}");
        assert!(String::from_utf8_lossy(&output.stderr).contains(nonsense[1]));
    }
    assert_eq!(std::fs::read_dir(directory.path()).unwrap().count(), 0);
    // A missing directory must not look like an unsupported platform, which would skip the run.
    let nowhere = chaos(&["--minutes", "0"], &directory.path().join("nowhere"));
    assert_eq!(nowhere.status.code(), Some(2));
    assert!(String::from_utf8_lossy(&nowhere.stderr).contains("nowhere: expected an existing directory"));
}

/// Crashes and restarts a node at every crash point, with one of the two kinds of crash each. The points are below the
/// state machine, so the test leaves gifts and sales to the other runs.
///
/// Fails if an entry is acknowledged before its sync, if the log is purged before a checkpoint is on disk, if a torn
/// write is read as complete, or if a partly installed snapshot is used as state.
#[test]
fn a_crash_at_every_crash_point() {
    let report = proven(&["--crash-points", "--triggers-only", "--minutes", "0", "--seed", "5"]);
    assert!(report["crashes"].as_object().unwrap().len() > 20, "{report:#}");
}

/// On five nodes, crashes each party of a move between its two membership entries. `--moves` alone takes every step.
/// The seed is even, so that one run sends its gifts by KakaoTalk.
///
/// Fails if a move cannot be finished, loses a write, or leaves a replica on the node that it left.
#[test]
fn a_move_survives_the_crash_of_each_party() {
    let report = proven(&["--nodes", "5", "--moves", "move-joint", "--minutes", "0", "--seed", "2"]);
    assert_eq!(report["crashes"].as_object().unwrap().len(), 4, "{report:#}");
}

/// The commands of one runbook stop a midnight burst. `./dev chaos --drill` runs all runbooks.
#[test]
fn the_drill_of_a_pause_passes() {
    drill("PauseDelivery");
}

/// The commands of QuorumLost recover five nodes that have lost a partition, from two survivors and a backup.
#[test]
fn the_drill_of_lost_partitions_passes() {
    drill("PartitionsLost");
}

fn drill(name: &str) {
    let directory = tempfile::tempdir().unwrap();
    let output = chaos(&["--drill", name], directory.path());
    let printed = format!("{}{}", String::from_utf8_lossy(&output.stderr), String::from_utf8_lossy(&output.stdout));
    assert!(output.status.success() && printed.contains(&format!("{name}: passed")), "{printed}");
}
