//! Checks `scripts/test-runner` by running the samples of this program through it.

use std::env;
use std::process::Command;
use std::sync::OnceLock;

/// The variable that makes one sample fail.
const FAIL: &str = "BOSINGAK_FAIL_SAMPLE";

fn claim_process() {
    static CLAIMED: OnceLock<()> = OnceLock::new();
    CLAIMED.set(()).expect("no other test has run in this process");
}

#[test]
fn sample_has_its_own_process() {
    claim_process();
}

#[test]
fn sample_fails_on_request() {
    claim_process();
    assert!(env::var_os(FAIL).is_none(), "the requested failure");
}

#[test]
fn the_runner_isolates_tests_and_reports_a_failure() {
    let mut runner = Command::new(concat!(env!("CARGO_MANIFEST_DIR"), "/../../../scripts/test-runner"));
    runner.arg(env::current_exe().unwrap()).arg("sample").env_remove("NEXTEST");

    let passed = runner.output().unwrap();
    let text = String::from_utf8_lossy(&passed.stdout);
    assert!(passed.status.success() && text.contains("2 passed; 0 failed"), "{text}");

    let failed = runner.env(FAIL, "1").output().unwrap();
    let text = String::from_utf8_lossy(&failed.stdout);
    assert!(!failed.status.success(), "{text}");
    assert!(text.contains("1 passed; 1 failed") && text.contains("the requested failure"), "{text}");
}
