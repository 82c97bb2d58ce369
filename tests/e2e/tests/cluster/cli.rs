//! `bosingak` against a real cluster.

use e2e::Scene;
use e2e::cli::{bosingak, json};

/// Takes one trigger through its whole life cycle with the CLI, and checks the output of the main command groups.
///
/// Fails if a command prints a remark to standard output, where programs expect JSON.
#[tokio::test]
async fn the_cli_covers_the_life_cycle_of_a_trigger() {
    let scene = Scene::three().await.unwrap();
    let year = jiff::Zoned::now().year() + 1;
    let midnight = format!("{year}-02-14T00:00 Asia/Seoul");
    let scheduled = json(
        &scene,
        &["trigger", "schedule", "--topic", "cli", "--id", "cli-1", "--at", &midnight, "--payload", "hello"],
    )
    .await;
    assert_eq!(scheduled["id"], "cli-1");
    assert_eq!(scheduled["due"], format!("{year}-02-13T15:00:00Z"), "{scheduled}");
    json(&scene, &["trigger", "schedule", "--topic", "cli", "--id", "cli-2", "--in", "1h"]).await;
    let one = json(&scene, &["trigger", "get", "cli-1"]).await;
    assert_eq!(one["state"], "TRIGGER_STATE_SCHEDULED", "{one}");
    let list = json(&scene, &["trigger", "list", "--topic", "cli"]).await;
    assert_eq!(list["triggers"].as_array().map(Vec::len), Some(2), "{list}");
    json(&scene, &["trigger", "reschedule", "cli-2", "--in", "2h"]).await;
    json(&scene, &["trigger", "cancel", "cli-2"]).await;
    json(&scene, &["trigger", "run-now", "cli-1"]).await;
    let worked =
        bosingak(&scene, &["executor", "run", "--topic", "cli", "--print", "--count", "1", "-o", "jsonl"]).await;
    assert_eq!(worked.code, 0, "{}{}", worked.out, worked.error);
    assert!(worked.out.contains("cli-1"), "{}", worked.out);
    let done = json(&scene, &["trigger", "get", "cli-1"]).await;
    assert_eq!(done["state"], "TRIGGER_STATE_COMPLETED", "{done}");

    for arguments in [
        &["topic", "update", "cli", "--lease", "5s"][..],
        &["topic", "list"],
        &["topic", "get", "cli"],
        &["topic", "pause", "cli"],
        &["topic", "resume", "cli"],
        &["dead-letter", "list"],
        &["forecast"],
        &["executor", "list"],
        &["version"],
    ] {
        json(&scene, arguments).await;
    }
    let status = json(&scene, &["cluster", "status"]).await;
    assert_eq!(status["partitions"].as_array().map(Vec::len), Some(4), "{status}");
    let table = bosingak(&scene, &["trigger", "list"]).await;
    assert!(table.out.starts_with("ID"), "{}", table.out);
    lunar_dates_are_converted(&scene).await;
    failures_have_their_exit_codes(&scene).await;
}

async fn lunar_dates_are_converted(scene: &Scene) {
    let schedule = |at| ["trigger", "schedule", "--topic", "cli", "--at", at];
    let missing = bosingak(scene, &schedule("음력 2030년 윤8월 15일 Asia/Seoul")).await;
    assert!(missing.code == 2 && missing.error.contains("2030 has no leap month"), "{}", missing.error);
    let chuseok = [&schedule("2025년 음력 8월 15일 오전 9시 Asia/Seoul")[..], &["--allow-past"]].concat();
    let scheduled = json(scene, &chuseok).await;
    assert_eq!(scheduled["localTime"]["dateTime"], "2025-10-06T09:00:00", "{scheduled}");
}

/// Scripts branch on these exit codes. A failing command prints nothing to standard output.
async fn failures_have_their_exit_codes(scene: &Scene) {
    json(scene, &["trigger", "schedule", "--topic", "cli", "--id", "taken", "--in", "1h"]).await;
    let cases: [(&[&str], i32); 4] = [
        (&["trigger", "get", "nobody"], 3),
        (&["trigger", "schedule", "--topic", "cli", "--id", "taken", "--in", "2h"], 4),
        (&["trigger", "schedule", "--topic", "a/b", "--in", "1h"], 2),
        (&["no-such-noun"], 2),
    ];
    for (arguments, code) in cases {
        let printed = bosingak(scene, arguments).await;
        assert_eq!(printed.code, code, "{arguments:?}: {}{}", printed.out, printed.error);
        assert!(printed.out.is_empty() && !printed.error.is_empty(), "{arguments:?}: {}", printed.out);
    }
}
