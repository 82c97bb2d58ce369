//! `bosingak` against a real cluster.

use std::process::Stdio;
use std::time::Duration;

use e2e::Scene;
use serde_json::Value;
use tokio::process::Command;

/// The exit code and output of a command.
pub struct Said {
    pub code: i32,
    pub out: String,
    pub error: String,
}

/// Runs a command to completion. Panics if it hangs.
pub async fn bosingak(scene: &Scene, arguments: &[&str]) -> Said {
    let binary = harness::binary::find("bosingak").unwrap();
    let running = Command::new(binary)
        .args(["--address", &scene.cluster.endpoints().join(",")])
        .args(arguments)
        .stdin(Stdio::null())
        .kill_on_drop(true)
        .output();
    let output = tokio::time::timeout(Duration::from_secs(30), running)
        .await
        .unwrap_or_else(|_| panic!("{arguments:?} hangs"))
        .unwrap();
    Said {
        code: output.status.code().unwrap_or(-1),
        out: String::from_utf8(output.stdout).unwrap(),
        error: String::from_utf8(output.stderr).unwrap(),
    }
}

/// Runs a command that must succeed, and returns the JSON document that it prints.
pub async fn json(scene: &Scene, arguments: &[&str]) -> Value {
    let said = bosingak(scene, &[arguments, &["-o", "json"]].concat()).await;
    assert_eq!(said.code, 0, "{arguments:?}: {}{}", said.out, said.error);
    serde_json::from_str(&said.out).unwrap_or_else(|error| panic!("{arguments:?}: {error}: {}", said.out))
}

/// Takes one trigger through its whole life cycle with the CLI, and checks the output of the main command groups.
///
/// Fails if a command prints a remark to standard output, where programs expect JSON.
#[tokio::test]
async fn the_command_line_does_a_whole_life() {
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
    let scheduled = json(scene, &schedule("2030년 음력 8월 15일 오전 9시 Asia/Seoul")).await;
    assert_eq!(scheduled["due"], "2030-09-12T00:00:00Z", "{scheduled}");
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
        let said = bosingak(scene, arguments).await;
        assert_eq!(said.code, code, "{arguments:?}: {}{}", said.out, said.error);
        assert!(said.out.is_empty() && !said.error.is_empty(), "{arguments:?}: {}", said.out);
    }
}
