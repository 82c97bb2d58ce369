//! History where a healthy node cannot show it: searches with gaps, long searches, and nodes of older releases.

use serde_json::Value;

use crate::{error, run, text};

fn run_line(line: &str) -> std::process::Output {
    run(&line.split(' ').collect::<Vec<_>>())
}

#[test]
fn a_label_search_warns_only_if_it_leaves_out_ended_triggers() {
    for (options, expected) in [
        ("-l a=b", Some("add --history")),
        ("-l a=b --state dead-lettered", Some("add --history")),
        ("-l a=b -l parent=p -o json", Some("add --history")),
        ("-l a=b --state fired --state completed -q", Some("before 0.6.0")),
        ("-l a=b --state fired", None),
        ("-l a=b --blocked", None),
        ("-l parent=p", None),
        ("--state completed", None),
    ] {
        let output = run_line(&format!("trigger list {options}"));
        let warning = error(&output);
        assert!(output.status.success(), "{options}: {warning}");
        assert!(expected.map_or(warning.is_empty(), |words| warning.contains(words)), "{options}: {warning}");
    }
}

#[test]
fn an_option_that_an_old_node_ignores_is_an_error() {
    for line in ["trigger list --running -q", "trigger list --history", "topic update old --history none"] {
        let output = run_line(line);
        assert!(!output.status.success() && output.stdout.is_empty(), "{line}");
        assert!(error(&output).contains("before 0.6.0"), "{line}: {}", error(&output));
    }
}

#[test]
fn a_search_reports_its_gaps_and_an_early_stop_in_every_format() {
    for format in ["table", "json", "jsonl"] {
        let line = format!("trigger list --topic searched -l a=b --history -o {format}");
        let whole = run_line(&line);
        assert!(text(&whole.stdout).contains("found"), "{whole:?}");
        for words in ["of mail that ended before 2027-02-13T15:00:00Z", "of all topics that ended were not searched"] {
            assert!(error(&whole).contains(words), "{whole:?}");
        }
        assert_eq!(error(&whole).lines().count(), 2, "{whole:?}");
        let stopped = run_line(&format!("{line} --limit 1"));
        assert!(error(&stopped).contains("unfinished: --limit 0 for all, or --page-token last"), "{stopped:?}");
    }
    let running = run_line("trigger list --topic searched --running -o json");
    assert!(error(&running).contains("a new leader"), "{running:?}");
    let document: Value = serde_json::from_slice(&running.stdout).expect("it is JSON");
    assert_eq!(document["coverage"]["newLeader"], true);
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
