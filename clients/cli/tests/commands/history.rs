//! History where a healthy node cannot show it: searches with gaps, and long searches.

use serde_json::Value;

use crate::{error, run, text};

fn run_line(line: &str) -> std::process::Output {
    run(&line.split(' ').collect::<Vec<_>>())
}

#[test]
fn the_json_of_a_search_has_its_coverage() {
    let document = |options: &str| {
        let output = run_line(&format!("trigger list -o json {options}"));
        serde_json::from_slice::<Value>(&output.stdout).expect("it is JSON")
    };
    let by_state = document("--topic searched -l a=b --state completed");
    assert_eq!(by_state["coverage"]["gaps"][0]["topic"], "mail");
    assert_eq!(by_state.get("nextPageToken"), None, "scripts stop at a page without a token");
    assert_eq!(document("--topic searched -l a=b --history")["coverage"], by_state["coverage"]);
    assert_eq!(document("--topic searched --running")["coverage"]["newLeader"], true);
    assert_eq!(document("-l a=b").get("coverage"), None);
}

#[test]
fn a_search_with_gaps_warns_and_fails_in_every_format() {
    for format in ["-o table", "-o json", "-o jsonl", "-q", "-q -o json"] {
        let whole = run_line(&format!("trigger list --topic searched -l a=b {format}"));
        assert_eq!(whole.status.code(), Some(5), "{whole:?}");
        assert!(text(&whole.stdout).contains("found"), "{whole:?}");
        for words in ["of mail that ended before 2027-02-13T15:00:00Z", "of all topics that ended were not searched"] {
            assert!(error(&whole).contains(words), "{whole:?}");
        }
        assert_eq!(error(&whole).matches("warning").count(), 2, "{whole:?}");
        let running = run_line(&format!("trigger list --topic searched --running {format}"));
        assert!(error(&running).contains("a new leader"), "{running:?}");
    }
}

#[test]
fn an_unfinished_search_warns_in_every_format() {
    for search in ["--history", "--state completed"] {
        for format in ["-o table", "-o json", "-o jsonl", "-q"] {
            let stopped = run_line(&format!("trigger list --topic searched -l a=b {search} --limit 1 {format}"));
            assert!(error(&stopped).contains("unfinished: --limit 0 for all, or --page-token last"), "{stopped:?}");
        }
    }
}

#[test]
#[cfg(target_os = "linux")]
fn only_a_terminal_shows_the_progress_of_a_search() {
    let words = ["trigger", "list", "--topic", "searched", "--history"];
    let shown = crate::terminal::run_in_shell(&crate::bosingak(&words), "$COMMAND");
    assert!(shown.contains("searching: page 2, 1 found, at 2027-02-13T15:00:00Z\r\x1b[K"), "{shown:?}");
    assert!(!error(&run(&words)).contains("searching"));
}

#[test]
fn errors_and_executor_names_cannot_control_the_terminal() {
    for line in [
        "trigger get failing",
        "trigger explain failing",
        "trigger list --topic searched --history",
        "trigger list --topic searched --running",
        "series get failing",
    ] {
        let output = run_line(line);
        let shown = text(&output.stdout);
        assert!(shown.contains(r"\u{1b}[2J") && !shown.contains(['\x1b', '\r']), "{line}: {output:?}");
    }
}

#[test]
fn a_series_is_shown_even_if_its_last_result_is_unknown() {
    for (id, expected) in [("missing", "unknown: the trigger is past its retention"), ("denied", "unknown: ")] {
        let output = run(&["series", "get", id]);
        assert!(output.status.success() && text(&output.stdout).contains(expected), "{output:?}");
    }
}

#[test]
fn only_the_same_trigger_and_request_id_give_the_same_copy() {
    let copy_id = |arguments: &str| {
        let output = run_line(&format!("trigger run-again {arguments} -o json"));
        serde_json::from_slice::<Value>(&output.stdout).expect("it is JSON")["id"].clone()
    };
    let first = copy_id("ended-{t}-1 --request-id a");
    assert_eq!(first, copy_id("ended-{t}-1 --request-id a"));
    assert_ne!(first, copy_id("ended-{t}-2 --request-id a"));
    assert_ne!(copy_id("ended"), copy_id("ended"));
}
