//! Outputs and links.

use crate::{error, fed, run, text};

#[test]
fn wait_writes_an_output_unchanged_and_never_hides_a_missing_one() {
    assert_eq!(run(&["trigger", "wait", "binary"]).stdout, Vec::from_iter(0..=255));
    let sealed = run(&["trigger", "wait", "sealed"]);
    assert_eq!(sealed.status.code(), Some(1));
    assert!(error(&sealed).contains("the key is missing"), "{}", error(&sealed));
}

#[test]
fn an_option_without_its_link_is_rejected() {
    for (options, expected) in [
        ("--strict", "--concurrency-key"),
        ("--concurrency-limit=2", "--concurrency-key"),
        ("--concurrency-key=k --concurrency-limit=0", "1..=100"),
        ("--wait-for-dead-letters", "--children"),
        ("--ignore-failed-dependencies", "--depends-on"),
        ("--parent=", "--parent"),
    ] {
        let line = format!("trigger schedule --topic t --in 1s {options}");
        let output = run(&line.split(' ').collect::<Vec<_>>());
        assert!(output.status.code() == Some(2) && error(&output).contains(expected), "{line}: {}", error(&output));
    }
    let output = run(&["trigger", "schedule", "--batch", "-", "--parent", "p"]);
    assert!(error(&output).contains("cannot be used with"), "{}", error(&output));
}

#[test]
fn a_batch_sends_no_later_item_of_a_key_after_a_temporary_failure() {
    let line = |id: &str, key: &str| format!(r#"{{"topic":"t","id":"{id}","concurrency":{{"key":"{key}"}}}}"#);
    let mut lines = vec![line("down", "stopped"), line("taken", "other")];
    lines.resize(1_000, line("", "other"));
    lines.extend([line("", "stopped"), line("", "other")]);
    let output = fed(&["trigger", "schedule", "--batch", "-", "--timeout", "1s"], lines.join("\n"));
    let scheduled = |prefix: &str| text(&output.stdout).lines().filter(|line| line.starts_with(prefix)).count();
    assert_eq!([scheduled("{stopped}-"), scheduled("{other}-")], [0, 999], "{}", error(&output));
    assert!(error(&output).contains("999 scheduled, 3 refused"), "{}", error(&output));
}
