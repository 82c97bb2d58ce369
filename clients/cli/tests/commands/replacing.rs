//! The commands that replace a whole record.

#![cfg(target_os = "linux")]

use std::fs::File;
use std::io::Write;

use crate::{bosingak, text};

const SALE: &str = "sale put noon --item coffee --stock 9 --opens 2027-01-01T00:00:00Z --closes 2028-01-01T00:00:00Z";

/// Returns a new pseudo-terminal. It echoes its input, so the program can read that from the same side.
fn terminal(typed: &str) -> File {
    let mut terminal = File::options().read(true).write(true).open("/dev/ptmx").expect("a terminal");
    terminal.write_all(typed.as_bytes()).expect("typed");
    terminal
}

#[test]
fn a_put_that_drops_a_setting_asks_only_on_a_terminal() {
    for (put, dropped) in [
        (SALE, "the item \"tea\""),
        ("product put coffee --brand B --name N --price 4500", "remindDays"),
        ("series put nightly --topic settle --every 90s", "trigger.payload"),
        ("calendar put office 2027-05-04", "2027-05-03"),
    ] {
        for (more, typed, is_ci, is_asked, is_stored) in [
            ("", Some("n\n"), false, true, false),
            ("", Some("y\n"), false, true, true),
            ("--yes", Some("n\n"), false, false, true),
            ("", Some("n\n"), true, false, true),
            ("", None, false, false, true),
        ] {
            let mut command = bosingak(&put.split(' ').chain(more.split_whitespace()).collect::<Vec<_>>());
            if let Some(typed) = typed {
                command.stdin(terminal(typed));
            }
            let output = command.envs(is_ci.then_some(("CI", "true"))).output().expect("it starts");
            let stderr = text(&output.stderr);
            let found = (stderr.contains("Continue?"), output.status.success(), stderr.contains("removed or reset: "));
            assert_eq!(found, (is_asked, is_stored, !is_asked), "{put} {more}, {typed:?}: {output:?}");
            assert!(stderr.contains(dropped) && output.stdout.is_empty() != is_stored, "{put}: {output:?}");
        }
    }
}

#[test]
fn a_put_asks_on_the_terminal_of_its_errors_if_its_input_is_redirected() {
    for (typed, code) in [("n\n", 2), ("y\n", 0)] {
        let output =
            bosingak(&SALE.split(' ').collect::<Vec<_>>()).stderr(terminal(typed)).output().expect("it starts");
        assert_eq!(output.status.code(), Some(code), "{typed}");
    }
}
