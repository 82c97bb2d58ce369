//! The program `bosingak-loadtest`: its reports, exit codes and cleanup.

use std::collections::BTreeSet;
use std::path::Path;
use std::process::{Output, Stdio};
use std::time::Duration;

use harness::process::{Process, Program};
use harness::wait;
use serde_json::Value;
use tokio::process::Command;

/// A directory on a real disk. The load generator refuses to run on an in-memory file system.
const DISK: &str = env!("CARGO_TARGET_TMPDIR");

/// A timeout that is long enough for any machine.
const WITHIN: Duration = Duration::from_secs(120);

/// Runs the load generator to completion.
async fn loadtest(arguments: &[&str]) -> Output {
    let running = Command::new(harness::binary::find("bosingak-loadtest").unwrap())
        .args(arguments)
        .args(["--dir", DISK])
        // Use the server that was built with this test. Otherwise the run would build its own.
        .env(harness::binary::BINARIES, harness::binary::directory().unwrap())
        .stdin(Stdio::null())
        .kill_on_drop(true)
        .output();
    tokio::time::timeout(WITHIN, running).await.unwrap_or_else(|_| panic!("{arguments:?} hangs")).unwrap()
}

/// Runs a scenario that must pass, and returns its report.
async fn good(arguments: &[&str]) -> Value {
    let place = tempfile::tempdir().unwrap();
    let file = place.path().join("report.json");
    let output = loadtest(&[arguments, &["--report", file.to_str().unwrap()]].concat()).await;
    let printed = format!("{}{}", String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr));
    assert_eq!(output.status.code(), Some(0), "{arguments:?}: {printed}");
    let report: Value = serde_json::from_slice(&std::fs::read(&file).unwrap()).unwrap();
    for field in [
        "scenario",
        "nodes",
        "partitions",
        "count",
        "ok",
        "errors",
        "lost",
        "duplicates",
        "early",
        "throughput_per_s",
        "latency_ms",
        "lateness_ms",
        "drain_s",
        "redelivered",
        "bytes_written_per_trigger",
        "rss_bytes_max",
        "cpu_s",
        "file_system",
        "sync_p50_ms",
    ] {
        assert!(report.get(field).is_some(), "{field} is not in {report}");
    }
    assert_eq!(report["scenario"], arguments[0]);
    report
}

fn number(report: &Value, field: &str) -> u64 {
    report[field].as_u64().unwrap_or_else(|| panic!("{field} in {report}"))
}

/// Fails if the polling executor misreads the JSON of deliveries or verdicts.
#[tokio::test]
async fn a_polled_burst_is_good_on_one_node() {
    let report = good(&["burst", "--polled", "--spawn", "1", "--count", "40", "--executors", "2"]).await;
    assert_eq!((number(&report, "count"), number(&report, "ok")), (40, 40), "{report}");
}

/// Fails if a cancelled hold fires, or if a hold neither fires nor is cancelled.
#[tokio::test]
async fn churn_is_good_on_one_node() {
    let report = good(&["churn", "--spawn", "1", "--seconds", "2", "--rate", "100"]).await;
    assert_eq!((number(&report, "count"), number(&report, "ok")), (200, 200), "{report}");
    let (cancelled, fired) = (number(&report, "cancelled"), number(&report, "fired"));
    assert_eq!(cancelled + fired, 200, "{report}");
    // The scenario cancels 190 holds in time and lets 8 fire. On a busy machine some cancellations are late.
    assert!(cancelled >= 134 && fired >= 8, "{report}");
    assert_eq!(number(&report, "read_at_the_end"), 200);
}

/// Fails if the simulated day loses a trigger, or if its peaks are not measured separately.
#[tokio::test]
async fn mixed_is_good_on_three_nodes() {
    let report = good(&["mixed", "--spawn", "3", "--seconds", "5", "--rate", "15", "--executors", "2"]).await;
    assert!(number(&report, "count") > 125, "{report}");
    assert_eq!(number(&report, "count"), number(&report, "ok"), "{report}");
    for histogram in ["latency_ms_at_1_times", "latency_ms_at_10_times", "latency_ms_at_50_times"] {
        assert!(report[histogram]["p99"].as_f64().is_some_and(|p99| p99 > 0.0), "{histogram} in {report}");
    }
}

/// Fails if a unit is sold twice or stays unsold, or if the sale does not count a request.
#[tokio::test]
async fn a_flash_sale_sells_exactly_a_hundred_of_each() {
    let report = good(&["flash-sale", "--spawn", "1"]).await;
    assert_eq!((number(&report, "orders"), number(&report, "requests_counted_by_the_sale")), (400, 10_000), "{report}");
}

/// Fails if the provider keeps money that bought nothing.
#[tokio::test]
async fn a_flash_sale_sells_exactly_its_stock_when_a_tenth_of_the_payments_is_declined() {
    let report = good(&["flash-sale", "--spawn", "1", "--count", "1000", "--price", "1000", "--executors", "1"]).await;
    assert_eq!((number(&report, "orders"), number(&report, "won_kept_by_the_provider")), (40, 40_000), "{report}");
    assert!(number(&report, "declined_payments") > 0, "{report}");
}

/// Fails if a rejected order keeps its unit or gets a voucher. Each item needs 11 orders to sell its 10 units.
#[tokio::test]
async fn a_flash_sale_sells_exactly_its_stock_when_a_tenth_is_rejected() {
    let report = good(&["flash-sale", "--spawn", "1", "--count", "1000", "--approval"]).await;
    assert_eq!((number(&report, "orders"), number(&report, "rejected_orders")), (40, 4), "{report}");
}

/// Fails if a line admits too many users, a seat has two owners, or a killed leader loses an order.
#[tokio::test]
async fn the_scenarios_of_tickets_are_good() {
    let (opening, churn, failover) = tokio::join!(
        good(&[
            "ticket-opening",
            "--spawn",
            "1",
            "--count",
            "1000",
            "--concurrency",
            "16",
            "--compare",
            "--seconds",
            "1"
        ]),
        good(&["seat-churn", "--spawn", "1", "--count", "200", "--concurrency", "16"]),
        good(&[
            "sale-failover",
            "--spawn",
            "3",
            "--partitions",
            "1",
            "--count",
            "200",
            "--kills",
            "1",
            "--seconds",
            "1"
        ]),
    );
    assert_eq!(
        ["joins", "refusals", "purchases", "most_active_or_offered"].map(|field| number(&opening, field)),
        [110, 890, 100, 6]
    );
    assert!(opening["joins_to_schedule"].is_f64() && opening["position_reads_to_echo"].is_f64(), "{opening}");
    assert!((1..=10).contains(&number(&churn, "sold")), "{churn}");
    assert_eq!(number(&failover, "kills"), 1, "{failover}");
}

/// Fails if a soak run loses a trigger, or if its report does not compare the first third with the last.
#[tokio::test]
async fn soak_is_good_on_one_node() {
    let report = good(&["soak", "--spawn", "1", "--seconds", "6", "--rate", "25"]).await;
    assert_eq!((number(&report, "count"), number(&report, "ok")), (150, 150), "{report}");
    for figure in ["memory_bytes", "disk_bytes"] {
        for third in ["first", "last"] {
            assert!(number(&report, &format!("{figure}_{third}_third")) > 0, "{report}");
        }
    }
    assert!(report["lateness_ms_last_third"]["p50"].as_f64().is_some_and(|p50| p50 > 0.0), "{report}");
}

/// Follows gifts from the reservation to the code behind the link. Fails if a gift is lost or sent twice, or if the
/// ledger differs from the provider's.
#[tokio::test]
async fn gift_midnight_is_good_on_three_nodes() {
    let report = good(&[
        "gift-midnight",
        "--spawn",
        "3",
        "--partitions",
        "2",
        "--count",
        "30",
        "--executors",
        "1",
        "--rotate-key",
    ])
    .await;
    assert_eq!((number(&report, "count"), number(&report, "ok")), (30, 30), "{report}");
    assert_eq!((number(&report, "gift_messages"), number(&report, "reserved")), (30, 30), "{report}");
    // There are 10 gifts of each product, at 4,500, 32,000 and 50,000 won.
    assert_eq!((number(&report, "won_delivered"), number(&report, "won_held")), (865_000, 0), "{report}");
    assert_eq!(number(&report, "won_captured_by_the_provider"), 865_000, "{report}");
    assert_eq!(number(&report, "links_opened_and_accepted"), 30, "{report}");
    assert_eq!(number(&report, "codes_valid_exactly_once"), 30, "{report}");
    assert!(report["latency_ms"]["p99"].as_f64().is_some_and(|p99| p99 > 0.0), "{report}");
    // One command can begin or complete many sends, so the number depends on how they are batched.
    assert!(report["commands_per_gift_sending"].as_f64().is_some_and(|commands| commands > 0.0), "{report}");
}

/// Fails if a neighbour gets no work done with its API key, or if the quiet team is not measured beside it.
#[tokio::test]
async fn quiet_team_is_good_beside_each_neighbour() {
    for (neighbour, count) in
        [("payloads", 200), ("small-jobs", 4_000), ("searches", 2_000), ("retry-storm", 200), ("burst", 1_000)]
    {
        let line = format!("quiet-team --neighbour {neighbour} --count {count} --spawn 1 --concurrency 2 --seconds 1");
        let report = good(&line.split(' ').collect::<Vec<_>>()).await;
        assert!(report["throughput_per_s"].as_f64().is_some_and(|rate| rate > 0.0), "{report}");
        assert_quiet_team_was_measured(&report);
    }
}

fn assert_quiet_team_was_measured(report: &Value) {
    assert!(number(report, "quiet_calls") > 0 && number(report, "quiet_failed_calls") == 0, "{report}");
    for histogram in ["quiet_latency_ms", "quiet_lateness_ms"] {
        // A job that runs early counts as one microsecond.
        assert!(report[histogram]["p50"].as_f64().is_some_and(|p50| p50 > 0.001), "{histogram} in {report}");
    }
    assert!(report["cluster_status"].as_str().is_some_and(|line| line.starts_with("cluster ")), "{report}");
}

/// Fails if a peak of reservations loses gifts that are being sent meanwhile, or if a gift is sent early.
#[tokio::test]
async fn valentine_is_good_on_one_node() {
    let line = "valentine --spawn 1 --count 150 --seconds 2 --executors 1 --quiet-team";
    let report = good(&line.split(' ').collect::<Vec<_>>()).await;
    assert_quiet_team_was_measured(&report);
    // 115 is two seconds at ten times the rate of 500,000 gifts a day.
    assert_eq!(number(&report, "count"), 150 + 115, "{report}");
    assert_eq!((number(&report, "ok"), number(&report, "gift_messages")), (265, 150), "{report}");
    assert!(number(&report, "won_held") > 0 && number(&report, "won_that_differ") == 0, "{report}");
    assert!(report["limit"].is_string() && report["processors"]["nodes"].is_number(), "{report}");
}

/// Fails if a usage error has another exit code than 2, prints more than one line, or starts anything.
#[tokio::test]
async fn invalid_usage_is_rejected_in_one_line() {
    for (arguments, named) in [
        (&["no-such-scenario"][..], "no-such-scenario"),
        (&["schedule", "--endpoint", "http://127.0.0.1:9"], "http://127.0.0.1:9"),
        (&["schedule", "--endpoint", "no url"], "no url"),
        (&["mixed", "--seconds", "1"], "--seconds"),
        (&["soak", "--minutes", "0"], "--minutes"),
        (&["churn", "--rate", "0"], "--rate"),
        (&["failover", "--spawn", "1"], "--spawn"),
        (&["gift-midnight", "--endpoint", "http://127.0.0.1:9"], "--endpoint"),
        (&["valentine", "--factor", "0"], "--factor"),
    ] {
        let output = loadtest(arguments).await;
        let printed = String::from_utf8(output.stderr).unwrap();
        assert_eq!(output.status.code(), Some(2), "{arguments:?}: {printed}");
        assert!(output.stdout.is_empty(), "{arguments:?}");
        assert!(printed.lines().count() == 1 && printed.contains(named), "{arguments:?}: {printed}");
    }
}

/// Fails if SIGINT or SIGTERM gives the wrong exit code or leaves a server, an executor or a directory behind, or if
/// SIGKILL leaves a process behind.
#[tokio::test]
async fn an_interrupted_run_leaves_nothing_behind() {
    for (signal, code) in [(libc::SIGINT, Some(130)), (libc::SIGTERM, Some(143)), (libc::SIGKILL, None)] {
        let place = tempfile::tempdir_in(DISK).unwrap();
        let mut run = start(place.path());
        let pid = run.pid();
        // Wait until three nodes and two executors are under load.
        wait::until("five processes at work", WITHIN, || async {
            let log = run_log(place.path());
            let children = children(pid);
            if children.len() == 5 && log.contains("triggers per second") { Ok(()) } else { Err((children, log)) }
        })
        .await
        .unwrap();
        let children = children(pid);
        run.signal(signal).unwrap();
        let status = wait::until("end of the run", WITHIN, || {
            let exited = run.exited();
            async move { exited.map_err(|error| error.to_string())?.ok_or_else(|| "it runs".to_owned()) }
        })
        .await
        .unwrap();
        assert_eq!(status.code(), code, "{}", run_log(place.path()));
        // A killed process cannot wait for its children, so they may exit a little later.
        wait::until("end of all it had started", WITHIN, || async {
            let left: Vec<u32> = children.iter().copied().filter(|child| is_there(*child)).collect();
            if left.is_empty() { Ok(()) } else { Err(left) }
        })
        .await
        .unwrap();
        if code.is_some() {
            let log = run_log(place.path());
            assert!(log.contains("node 3") && log.contains("executor-2"), "it does not say what it ended: {log}");
            let left: Vec<_> =
                std::fs::read_dir(place.path()).unwrap().flatten().map(|entry| entry.file_name()).collect();
            assert_eq!(left, ["log"], "directories are left");
        }
    }
}

/// Starts a run that lasts ten minutes.
fn start(place: &Path) -> Process {
    let arguments =
        ["lateness", "--spawn", "3", "--executors", "2", "--seconds", "600", "--dir", place.to_str().unwrap()];
    Process::start(Program {
        name: "loadtest".into(),
        binary: harness::binary::find("bosingak-loadtest").unwrap(),
        arguments: arguments.map(Into::into).to_vec(),
        environment: vec![(
            harness::binary::BINARIES.into(),
            harness::binary::directory().unwrap().to_str().unwrap().into(),
        )],
        log: place.join("log"),
        piped: false,
    })
    .unwrap()
}

fn run_log(place: &Path) -> String {
    std::fs::read_to_string(place.join("log")).unwrap_or_default()
}

/// Returns the child processes of `parent`, from /proc.
fn children(parent: u32) -> BTreeSet<u32> {
    let numbers =
        std::fs::read_dir("/proc").unwrap().flatten().filter_map(|entry| entry.file_name().to_str()?.parse().ok());
    numbers.filter(|child| stat(*child).is_some_and(|(_, of)| of == parent)).collect()
}

/// Returns whether a process is running. A zombie does not count.
fn is_there(pid: u32) -> bool {
    stat(pid).is_some_and(|(state, _)| state != 'Z' && state != 'X')
}

/// Returns the state and the parent of a process.
fn stat(pid: u32) -> Option<(char, u32)> {
    let stat = std::fs::read_to_string(format!("/proc/{pid}/stat")).ok()?;
    // The name in parentheses may contain spaces.
    let mut fields = stat.rsplit_once(')')?.1.split_whitespace();
    Some((fields.next()?.chars().next()?, fields.next()?.parse().ok()?))
}
