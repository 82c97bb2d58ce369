//! The environment variables that all commands read.

use crate::{bosingak, text};

/// A test's node clears variables in this way for the programs that the test starts.
#[test]
fn an_empty_variable_counts_as_unset() {
    let list = || bosingak(&["topic", "list", "--output", "json"]);
    let usual = list().output().expect("it starts");
    for name in ["ACCESS", "API_KEY_FILE", "NAMESPACE"] {
        let output = list().env(format!("BOSINGAK_{name}"), "").output().expect("it starts");
        assert!(output.status.success(), "{name}: {output:?}");
        assert_eq!(text(&output.stdout), text(&usual.stdout), "{name}");
    }
}

#[test]
fn a_variable_that_denies_ci_confirms_nothing() {
    for (values, is_confirmed) in [(["true", "1", "woodpecker"], true), (["False", "0", ""], false)] {
        for value in values {
            let output = bosingak(&["cluster", "remove-node", "3"]).env("CI", value).output().expect("it starts");
            assert_eq!(!text(&output.stderr).contains("no terminal to confirm"), is_confirmed, "{value}: {output:?}");
        }
    }
}
