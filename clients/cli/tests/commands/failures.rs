//! Exit codes, error messages and hints.

use serde_json::Value;

use crate::{bosingak, error, run, text};

#[test]
fn exit_codes_distinguish_the_kinds_of_failure() {
    for (args, code, expected) in [
        (&["trigger", "get", "missing"][..], 3, "try: `bosingak trigger list`"),
        (&["trigger", "reschedule", "fired", "--in", "1s"], 4, "FIRED at log index 20 of partition 1"),
        (&["trigger", "run-now", "moved"], 4, "VERSION_MISMATCH"),
        (&["trigger", "cancel", "fired"], 4, "try: `bosingak trigger abort ID`"),
        (&["trigger", "abort", "x", "missing"], 5, r#""missing" in namespace "default": refused"#),
        (&["trigger", "retry-now", "fresh"], 4, "`bosingak trigger run-now ID`"),
        (&["bulk", "drop", "--topic", "gift"], 2, "dropping 2 dead letters"),
        (&["trigger", "get", "denied"], 7, "refused"),
        (&["trigger", "get", "wrong"], 2, "id: has a space in it"),
        (&["trigger", "get", "down", "--timeout", "300ms"], 6, "NO_QUORUM"),
        (
            &["trigger", "get", "x", "--address", "http://127.0.0.1:1", "--timeout", "300ms"],
            6,
            "try: is a server there?",
        ),
        (&["trigger", "get", "x", "--address", "nowhere"], 2, "has no port"),
        (&["trigger", "schedule", "--topic", "t"], 2, "--at: a due time is required"),
        (&["trigger", "schedule", "--topic", "t", "--at", "2027-02-14T00:00"], 2, "names no time zone"),
        (&["trigger", "schedule", "--topic", "t", "--in", "5"], 2, "is not a duration"),
        (&["trigger", "list", "--due-from", "2027-02-15", "--due-to", "2027-02-14"], 2, "--due-to: the period ends"),
        (&["dead-letter", "list", "--died-from", "2027-02-15", "--died-to", "2027-02-14"], 2, "--died-to: the period"),
        (&["trigger", "list", "--error", ""], 2, "--error"),
        (&["dead-letter", "list", "--error", ""], 2, "--error"),
        (&["dead-letter", "drop", "x"], 2, "try: the same with --yes"),
        (&["gift", "cancel", "moved"], 4, "VERSION_MISMATCH"),
        (&["gift", "edit", "gift-1"], 2, "no change is given"),
        (&["gift", "edit", "gift-1", "--at", "tomorrow"], 2, "--at: "),
        (&["gift", "open", "/"], 2, "LINK: expected a link"),
        (&["gift", "resolve", "gift-1", "--operator", "lee", "--yes"], 2, "--sent"),
        (&["gift", "resolve", "gift-1", "--sent", "--operator", "lee"], 2, "try: the same with --yes"),
        (&["gift", "get", "missing"], 3, "try: `bosingak gift list --sender ID`"),
        (&["gift", "redeem", "missing", "--shop", "x"], 3, "try: the code as"),
        (&["gift", "redeem", "digits", "--shop", "x"], 7, "try: --terminal ID"),
        (&["gift", "redeem", "digits", "--shop", "x", "--terminal", "till-1"], 2, "--terminal: its secret is needed"),
        (&["gift", "redeem", "digits", "--shop", "x", "--terminal-secret-file", "f"], 2, "--terminal <ID>"),
        (&["product", "get", "missing"], 3, "try: `bosingak product list`"),
        (&["shop", "get", "missing"], 3, "try: `bosingak shop list`"),
        (&["shop", "put", "wrong", "--name", "x"], 2, "id: has a space in it"),
        (&["shop", "add-terminal", "jongno", "taken"], 4, "`bosingak shop get ID` to see"),
        (&["shop", "revoke-terminal", "jongno", "till-1"], 2, "try: the same with --yes"),
        (&["payment", "reconcile", "--as-of", "yesterday"], 2, "--as-of: "),
        (&["payment", "resolve", "gift-1", "--operator", "lee", "--yes"], 2, "--captured"),
        (&["payment", "resolve", "gift-1", "--not-captured", "--operator", "lee"], 2, "try: the same with --yes"),
        (
            &["payment", "resolve", "gift-1", "--not-captured", "--captured-won", "1", "--operator", "lee", "--yes"],
            2,
            "--captured-won",
        ),
        (&["payment", "resolve-refund", "gift-1", "--operator", "lee", "--yes"], 2, "--note"),
        (&["payment", "resolve-refund", "gift-1", "--note", "x", "--operator", "lee"], 2, "try: the same with --yes"),
        (&["payment", "retry-refund", "missing", "--operator", "lee"], 3, "try: `bosingak payment list`"),
        (&["wallet", "debit", "kim", "--amount", "1", "--id", "c1", "--reason", "x"], 2, "try: the same with --yes"),
        (&["wallet", "payout", "kim", "--amount", "1", "--yes"], 2, "--reason"),
        (&["sale", "update", "noon"], 2, "no setting to change"),
        (&["sale", "update", "busy", "--title", "x"], 4, "VERSION_MISMATCH"),
        (&["sale", "put", "noon", "--item", "a", "--stock", "1"], 2, "--opens <TIME>"),
        (&["sale", "put", "noon", "--file", "f", "--refund", "7=90"], 2, "cannot be used with"),
        (&["order", "refund", "s", "o", "--amount=1", "--id=c1", "--reason=r", "--operator=lee"], 2, "with --yes"),
        (&["notification", "get", "missing"], 3, "try: `bosingak notification list GIFT`"),
        (&["notification", "retry", "told"], 4, "try: `bosingak notification get ID`"),
        (&["executor", "run", "--topic", "t"], 2, "a handler is required"),
        (&["executor", "run", "--topic", "t", "--http", "ftp://x"], 2, "--http: http:// or https:// expected"),
        (
            &["executor", "run", "--topic", "t", "--http", "http://x", "--header", "hush"],
            2,
            "--header: a colon expected",
        ),
        (&["executor", "run", "--topic=t", "--http=http://x", "--sign-key-file=/no/key"], 2, "--sign-key-file: /no"),
        (&["executor", "run", "--topic", "t", "--print", "--header", "X-Key: hush"], 2, "cannot be used with"),
        (&["executor", "run", "--topic", "t", "--print", "--retry-status", "409"], 2, "cannot be used with"),
        (&["executor", "run", "--topic", "t", "--http", "x", "--retry-status", "200"], 2, "200 is not an error status"),
        (
            &["cluster", "add-node", "4", "--endpoint", "n:7300", "--peer-endpoint", "ftp://n:7301"],
            2,
            "expected HOST:PORT",
        ),
        (&["nonsense"], 2, "unrecognized subcommand"),
        (&["trigger", "cancel", "x", "missing"], 5, r#""missing" in namespace "default": refused"#),
        (&["trigger", "cancel", "missing"], 3, r#""missing" in namespace "default": refused"#),
    ] {
        let output = run(args);
        let stderr = error(&output);
        assert_eq!(output.status.code(), Some(code), "{args:?}: {stderr}");
        assert!(stderr.contains(expected), "{args:?}: {stderr}");
    }
}

#[test]
fn a_namespace_that_has_no_effect_causes_a_warning() {
    for (command, is_unused) in [
        ("forecast -n shop", true),
        ("-n shop forecast", true),
        ("executor list -n shop", true),
        ("forecast", false),
        ("trigger list -n shop", false),
    ] {
        let output = run(&command.split(' ').collect::<Vec<_>>());
        let has_warning = text(&output.stderr).contains("warning: --namespace has no effect");
        assert_eq!((output.status.code(), has_warning), (Some(0), is_unused), "{command}");
    }
}

#[test]
fn failures_are_json_too() {
    let output = run(&["trigger", "reschedule", "fired", "--in", "1s", "-o", "json"]);
    assert_eq!(output.status.code(), Some(4));
    assert!(output.stdout.is_empty());
    let failure: Value = serde_json::from_slice(&output.stderr).expect("it is JSON");
    assert_eq!(failure["error"]["reason"], "ALREADY_FIRED");
    assert_eq!(failure["error"]["receipt"]["outcome"], "OUTCOME_FIRED");
    assert_eq!(failure["error"]["exitCode"], 4);
}

#[test]
fn a_pipe_that_closes_is_no_error() {
    // The pipe closes before the program starts, so that no write can succeed.
    let (reader, writer) = std::io::pipe().expect("a pipe");
    drop(reader);
    let output =
        bosingak(&["trigger", "list", "--limit", "0", "-o", "jsonl"]).stdout(writer).output().expect("it ends");
    assert_eq!((output.status.code(), text(&output.stderr)), (Some(0), ""));
}

#[test]
fn a_missing_object_is_named_with_its_namespace() {
    for (command, subject) in [
        ("trigger get missing", r#"trigger "missing" in namespace "default""#),
        ("-n shop trigger run-now missing", r#"trigger "missing" in namespace "shop""#),
        ("dead-letter requeue missing -n shop", r#"trigger "missing" in namespace "shop""#),
        ("gifts get missing", r#"gift "missing" in namespace "default""#),
        ("notification get missing", r#"notification "missing" in namespace "default""#),
        // A gift's code is a secret.
        ("gift redeem missing --shop jongno", r#"shop "jongno" in namespace "default""#),
    ] {
        let output = run(&command.split(' ').collect::<Vec<_>>());
        let stderr = text(&output.stderr);
        assert!(stderr.starts_with(&format!("error: {subject}: ")), "{command}: {stderr}");
    }
}
