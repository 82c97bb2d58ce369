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
