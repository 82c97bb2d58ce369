//! The commands that replace a whole record.

#![cfg(target_os = "linux")]

use crate::terminal::{self, Redirected};
use crate::{bosingak, text};

const SALE: &str = "sale put noon --item coffee --stock 9 --opens 2027-01-01T00:00:00Z --closes 2028-01-01T00:00:00Z";

#[test]
fn a_put_that_drops_a_setting_asks_only_a_person() {
    for (put, dropped) in [
        (SALE, "the item \"tea\""),
        ("product put coffee --brand B --name N --price 4500", "remindDays"),
        ("series put nightly --topic settle --every 90s", "trigger.payload"),
        ("calendar put office 2027-05-04", "2027-05-03"),
    ] {
        for (more, typed, redirected, is_ci, is_asked) in [
            ("", "n", Redirected::Nothing, false, true),
            ("", "y", Redirected::Nothing, false, true),
            ("--yes", "n", Redirected::Nothing, false, false),
            ("-o jsonl", "n", Redirected::Nothing, false, false),
            ("", "n", Redirected::Nothing, true, false),
            ("", "n", Redirected::Stdin, false, false),
            ("", "n", Redirected::Stdout, false, false),
            ("", "n", Redirected::Stderr, false, false),
        ] {
            let mut command = bosingak(&put.split(' ').chain(more.split_whitespace()).collect::<Vec<_>>());
            let output = terminal::run(command.envs(is_ci.then_some(("CI", "true"))), typed, redirected);
            let is_stored = !is_asked || typed == "y";
            // JSON escapes the quotation marks.
            let stderr = text(&output.stderr).replace('\\', "");
            let found = (stderr.contains("Continue?"), output.status.success(), stderr.contains("removed or reset: "));
            assert_eq!(found, (is_asked, is_stored, !is_asked), "{put} {more}, {redirected:?}: {output:?}");
            assert!(stderr.contains(dropped) && output.stdout.is_empty() != is_stored, "{put}: {output:?}");
        }
    }
}

#[test]
fn no_command_waits_for_an_answer_that_a_person_cannot_give() {
    let put = bosingak(&["calendar", "put", "office", "2027-05-04"]);
    let shown = terminal::run_in_shell(&put, "timeout 60 $COMMAND; echo exit=$?");
    assert!(!shown.contains("Continue?") && shown.contains("exit=0"), "{shown}");
    let shown = terminal::run_in_shell(&bosingak(&["cluster", "remove-node", "3"]), "$COMMAND >/dev/null 2>&1");
    assert!(shown.contains("Continue?"), "{shown}");
}
