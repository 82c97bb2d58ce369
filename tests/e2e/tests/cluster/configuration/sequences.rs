//! The property test: applies random files in sequence, with interruptions, while time passes.

use std::collections::{BTreeMap, BTreeSet};

use fuzz::Random;
use jiff::{SignedDuration, Timestamp};
use serde_json::Value;

use super::random_file::{File, SERIES_IDS};
use super::{START, Server, interruption};

const APPLY: &str = "apply shop.toml --prune";
/// It belongs to another owner, and uses a calendar of the file.
const OTHER_SERIES: &str = "owner = 'hr'
    calendars = [{ id = 'office' }]
    [[series]]
    id = 'other'
    cron = '0 9 * * THU'
    timeZone = 'Asia/Seoul'
    calendars = ['office']
    dayOff = 'previous'
    overlap = 'allow'
    trigger.topic = 'pay'";

type RunsBySeries = BTreeMap<String, BTreeSet<Timestamp>>;

/// Counts the situations that the test must reach to mean anything.
#[derive(Debug, Default)]
struct Coverage {
    partly_applied: u32,
    moved_runs: u32,
    immediate_runs: u32,
    pruned_series: u32,
}

/// `SEEDS=200` makes a longer search.
#[tokio::test]
async fn random_files_converge_and_their_plans_predict_the_runs() {
    let seeds = std::env::var("SEEDS").map_or(2, |count| count.parse().unwrap());
    let mut coverage = Coverage::default();
    for seed in 0..seeds {
        println!("seed {seed}");
        apply_sequence(&mut Random::new(seed), &mut coverage).await;
    }
    let Coverage { partly_applied, moved_runs, immediate_runs, pruned_series } = coverage;
    assert!(![partly_applied, moved_runs, immediate_runs, pruned_series].contains(&0), "{coverage:?}");
}

async fn apply_sequence(random: &mut Random, coverage: &mut Coverage) {
    let server = Server::start("--set cluster.partitions=3").await;
    server.expect(0, APPLY, OTHER_SERIES).await;
    let mut now: Timestamp = START.parse().unwrap();
    let mut series_seeds = SERIES_IDS.map(|_| random.draw());
    for _ in 0..8 {
        let mut file = File::new(random, &mut series_seeds);
        if random.below(2) == 0 {
            coverage.partly_applied += u32::from(interrupt(&server, random, &file.text()).await);
            if random.below(2) == 0 {
                file = File::new(random, &mut series_seeds);
            }
        }
        let text = file.text();
        println!("at {now}:\n{text}");
        server.json("clock advance 0s").await;
        let earlier_runs = fired_runs(&server).await;
        let mut predicted = future_runs(&server).await;
        let printed = server.expect(0, &format!("{APPLY} -o json"), &text).await;
        assert!(!printed.contains("secret"), "{printed}");
        let plan: Value = serde_json::from_str(&printed).unwrap();

        check_stored(&server, &file).await;
        server.expect(0, &format!("{APPLY} --check"), &text).await;
        check_export(&server).await;

        let until = now + SignedDuration::from_hours(12 + random.below(8 * 24) as i64);
        let until = until.min(add_plan(&mut predicted, &plan, now, coverage)).max(now);
        server.json(&format!("clock advance {}s", until.duration_since(now).as_secs())).await;
        now = until;
        let mut fired = fired_runs(&server).await;
        for id in SERIES_IDS.into_iter().chain(["other"]) {
            let mut expected = earlier_runs.get(id).cloned().unwrap_or_default();
            expected.extend(predicted.get(id).into_iter().flatten().filter(|due| **due <= now));
            assert_eq!(fired.remove(id).unwrap_or_default(), expected, "series {id} until {now}, after {plan:#}");
        }
    }
}

/// Returns whether the run made some of its changes, but not all.
async fn interrupt(server: &Server, random: &mut Random, text: &str) -> bool {
    let change_count = async || {
        let plan = server.expect(0, &format!("{APPLY} --dry-run -o json"), text).await;
        serde_json::from_str::<Value>(&plan).unwrap()["changeCount"].as_u64().unwrap()
    };
    let before = change_count().await;
    let calls = 6 + random.below(16) as u32;
    interruption::kill_after(calls, &server.address, |address| server.command(address, APPLY, text)).await;
    (1..before).contains(&change_count().await)
}

async fn check_stored(server: &Server, file: &File) {
    for (kind, objects) in [("topic", &file.topics), ("calendar", &file.calendars), ("series", &file.series)] {
        for object in objects {
            let stored = server.json(&format!("{kind} get {}", object.name)).await;
            for (pointer, value) in &object.expected {
                assert_eq!(stored.pointer(pointer).unwrap_or(&Value::Null), value, "{pointer} of {stored}");
            }
        }
    }
    let listed: BTreeSet<String> =
        file.series.iter().map(|series| series.name).chain(["other"]).map(Into::into).collect();
    assert_eq!(series_ids(server).await, listed);
}

/// The export changes nothing, and builds the same configuration in another namespace.
async fn check_export(server: &Server) {
    let without_payloads = server.expect(0, "namespace export", "").await;
    assert!(!without_payloads.contains("secret"), "{without_payloads}");
    server.expect(0, "apply shop.toml --check", &without_payloads).await;
    let export = server.expect(0, "namespace export --with-payloads", "").await;
    server.expect(0, "apply shop.toml --check", &export).await;
    server.expect(0, "apply shop.toml -n copy --prune", "owner = 'billing'").await;
    // An omitted built-in calendar would stay as the previous round left it.
    server.expect(0, "apply shop.toml -n copy", "calendars = [{ id = 'kr-holidays' }]").await;
    let copy = export.replacen("namespace = \"default\"", "namespace = \"copy\"", 1);
    server.expect(0, "apply shop.toml -n copy", &copy).await;
    assert_eq!(server.expect(0, "namespace export copy --with-payloads", "").await, copy);
}

/// Changes the predicted runs as the plan says. Returns the time up to which the plan lists all changes.
fn add_plan(predicted: &mut RunsBySeries, plan: &Value, now: Timestamp, coverage: &mut Coverage) -> Timestamp {
    let mut until = Timestamp::MAX;
    for step in items(&plan["steps"]).filter(|step| step["kind"] == "series") {
        let runs = predicted.entry(step["name"].as_str().unwrap().to_owned()).or_default();
        if step["action"] == "delete" {
            runs.clear();
            coverage.pruned_series += 1;
        }
        let changes: Vec<_> =
            items(&step["runChanges"]).map(|change| [due(&change["before"]), due(&change["after"])]).collect();
        runs.retain(|run| !changes.iter().any(|[before, _]| *before == Some(*run)));
        // A run that moves into the past starts now.
        runs.extend(changes.iter().filter_map(|[_, after]| *after).map(|due| due.max(now)));
        coverage.moved_runs += changes.iter().filter(|change| !change.contains(&None)).count() as u32;
        if step["runChangeCount"] != changes.len() {
            until = until.min(changes.last().unwrap().iter().flatten().copied().min().unwrap());
        }
        coverage.immediate_runs += u32::from(step["startsAtOnce"].is_object());
    }
    until
}

async fn series_ids(server: &Server) -> BTreeSet<String> {
    items(&server.json("series list").await["series"]).map(|series| series["id"].as_str().unwrap().to_owned()).collect()
}

async fn future_runs(server: &Server) -> RunsBySeries {
    let mut runs = RunsBySeries::new();
    for id in series_ids(server).await {
        let preview = server.json(&format!("series preview {id} --count 30")).await;
        let running = items(&preview["occurrences"]).filter(|date| date["notRun"] == "NOT_RUN_REASON_UNSPECIFIED");
        runs.insert(id, running.filter_map(due).collect());
    }
    runs
}

async fn fired_runs(server: &Server) -> RunsBySeries {
    let mut runs = RunsBySeries::new();
    for trigger in items(&server.json("trigger list --limit 0").await["triggers"]) {
        if trigger["topic"].as_str().unwrap().starts_with("pay") {
            runs.entry(trigger["labels"]["series"].as_str().unwrap().to_owned()).or_default().extend(due(trigger));
        }
    }
    runs
}

fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().unwrap().iter()
}

fn due(run: &Value) -> Option<Timestamp> {
    Some(run["due"].as_str()?.parse().unwrap())
}
