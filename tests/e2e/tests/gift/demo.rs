//! Runs each `./dev demo BUSINESS --keep` as a user does, and then the first example of its guide.

use std::fs::{self, File};
use std::path::Path;
use std::process::Stdio;
use std::time::Duration;

use e2e::cli;
use harness::wait;
use serde_json::Value;
use tempfile::TempDir;
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::process::{Child, Command};

/// The timeout for the whole demo on a busy machine.
const WITHIN: Duration = Duration::from_secs(200);
/// Raises the CLI's time limit of ten seconds, which a busy machine can exceed.
const PATIENT_CLI: &str = r#"bosingak() { command bosingak --timeout 2m "$@"; }"#;

fn demo(arguments: &str, directory: &Path) -> Command {
    let mut command = cli::command(&format!("bosingak-demo {arguments}"));
    command.env("TMPDIR", directory).stdin(Stdio::null());
    command
}

/// A demo that has passed its own checks, and keeps its cluster running.
struct KeptDemo {
    child: Child,
    story: String,
    instructions: String,
    _directory: TempDir,
}

impl KeptDemo {
    async fn start(arguments: &str) -> KeptDemo {
        let directory = tempfile::tempdir().expect("a directory");
        let create = |name: &str| File::create(directory.path().join(name)).expect("a file");
        let read = |name: &str| fs::read_to_string(directory.path().join(name)).expect("text");
        let mut command = demo(arguments, directory.path());
        let mut child = command.arg("--keep").stdout(create("out")).stderr(create("error")).spawn().expect("it runs");
        let is_kept = || {
            let status = child.try_wait().expect("a status");
            let error = read("error");
            assert!(status.is_none(), "{status:?}\n{}\n{error}", read("out"));
            std::future::ready(if error.contains("Running until Ctrl-C") { Ok(error) } else { Err(error) })
        };
        let instructions = wait::until("end of the story", WITHIN, is_kept).await.expect("in time");
        let story = read("out");
        KeptDemo { child, story, instructions, _directory: directory }
    }

    fn assert_story_has(&self, parts: &[&str]) {
        for part in parts {
            assert!(self.story.contains(*part), "{part}: {}", self.story);
        }
    }

    /// Runs the example that the demo links to, waits until `query` prints `expected`, and stops the demo.
    async fn follow_guide(mut self, query: &str, expected: &str) {
        let link = self.instructions.split([' ', ',']).find(|word| word.starts_with("docs/")).expect("a guide");
        let example = self.run_in_terminal(&first_example(link)).await;
        assert_eq!(example.code, 0, "{}", example.text());
        let has_result = || async {
            let printed = self.run_in_terminal(query).await;
            if printed.out.trim() == expected { Ok(()) } else { Err(printed.text()) }
        };
        let result = wait::until(expected, WITHIN, has_result).await;
        assert!(result.is_ok(), "{result:?}\n{}", example.text());
        interrupt(&mut self.child).await;
    }

    /// Runs commands in a shell into which the demo's `export` lines were pasted.
    async fn run_in_terminal(&self, commands: &str) -> cli::Printed {
        let exports: Vec<&str> = self.instructions.lines().filter(|line| line.starts_with("  export ")).collect();
        let script = format!("{}\n{PATIENT_CLI}\n{commands}", exports.join("\n"));
        let mut shell = Command::new("bash");
        shell.args(["-euxo", "pipefail", "-c"]).arg(script).kill_on_drop(true);
        cli::run(&mut shell, "", WITHIN).await
    }
}

/// Returns the commands of the first code block after the heading that `PAGE#ANCHOR` names.
fn first_example(link: &str) -> String {
    let (page, anchor) = link.split_once('#').expect("an anchor");
    let text = fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join("../..").join(page)).expect("a page");
    let heading = format!("{}\n", anchor.replace('-', " "));
    let section = text.split("\n## ").find(|section| section.to_lowercase().starts_with(&heading)).expect("a section");
    let block = section.split("```").nth(1).expect("an example").replace("\\\n", "");
    match block.strip_prefix("sh\n") {
        Some(commands) => commands.to_owned(),
        None => block.lines().filter_map(|line| line.strip_prefix("$ ")).collect::<Vec<_>>().join("\n"),
    }
}

/// Presses Ctrl-C, and waits until the demo has exited.
async fn interrupt(child: &mut Child) {
    let pid = child.id().expect("it runs");
    let signal = Command::new("sh").args(["-c", &format!("kill -INT {pid}")]).status().await.expect("sh runs");
    assert!(signal.success());
    let status = tokio::time::timeout(WITHIN, child.wait()).await.expect("in time").expect("it ends");
    assert_eq!(status.code(), Some(130));
}

/// Returns the names of the files that the demo left in its temporary directory.
fn left(directory: &Path) -> Vec<String> {
    let entries = fs::read_dir(directory).expect("a directory");
    let names = entries.map(|entry| entry.expect("an entry").file_name().to_string_lossy().into_owned());
    // The lock files for ports are shared by all programs that start nodes, and are never removed.
    names.filter(|name| name != "bosingak-ports").collect()
}

/// Fails if a gift ends in the wrong state, a message or code is created twice, the ledger differs from the provider's,
/// or the guide's gift is not paid.
#[tokio::test]
async fn the_gift_demo_and_its_guide_work() {
    let demo = KeptDemo::start("gift --json").await;
    let told: Value = serde_json::from_str(&demo.story).expect("one JSON document");
    assert_eq!(told["good"], true);
    let state = |id: &str| {
        let gifts = told["gifts"].as_array().expect("gifts");
        gifts.iter().find(|gift| gift["id"] == id).map(|gift| gift["state"].clone()).unwrap_or_default()
    };
    for (id, expected) in [
        ("coffee-minjun", "USED"),
        ("coffee-hayoon", "USED"),
        ("cake-emma", "USED"),
        ("coffee-seoyeon", "REFUNDED"),
        ("coffee-jiho", "REFUNDED"),
        ("coffee-sua", "REFUNDED"),
        ("coffee-dad", "REFUNDED"),
        ("cake-yejun", "FAILED"),
    ] {
        assert_eq!(state(id), expected, "{id}");
    }
    let (ours, provider) = (&told["books"]["ours"], &told["books"]["provider"]);
    assert_eq!((&ours["capturedWon"], &ours["refundedWon"]), (&59_000.into(), &18_000.into()), "{ours}");
    assert_eq!(
        (&ours["deliveredWon"], &ours["heldWon"], &ours["inTransitWon"]),
        (&41_000.into(), &0.into(), &0.into())
    );
    assert_eq!((&provider["capturedWon"], &provider["refundedWon"]), (&59_000.into(), &18_000.into()), "{provider}");
    let timeline = told["timeline"].as_array().expect("a timeline");
    for text in
        ["sms → 하윤", "email → Emma", "executor-1 and all three nodes are killed", "Sending an expiry reminder"]
    {
        let found = timeline.iter().any(|entry| entry["text"].as_str().is_some_and(|told| told.contains(text)));
        assert!(found, "{text:?} is not in the timeline: {timeline:#?}");
    }
    demo.follow_guide("bosingak gift get gift-1 -o json | jq -r .state", "GIFT_STATE_RESERVED").await;
}

#[tokio::test]
async fn the_coupon_demo_and_its_guide_work() {
    let demo = KeptDemo::start("coupon").await;
    demo.assert_story_has(&["the 200 orders from before the crash", "500 users have one coupon each"]);
    demo.follow_guide("bosingak sale get noon -o json | jq -c '.items[0] | [.stock, .sold, .used]'", "[5,1,1]").await;
}

#[tokio::test]
async fn the_flash_sale_demo_and_its_guide_work() {
    let demo = KeptDemo::start("flash-sale").await;
    demo.assert_story_has(&["25 free, 0 held", "1,200,000 won at the provider"]);
    demo.follow_guide("bosingak sale get flash -o json | jq -c '.items[0] | [.free, .held, .sold]'", "[1,0,1]").await;
}

#[tokio::test]
async fn the_gift_card_demo_and_its_guide_work() {
    let demo = KeptDemo::start("gift-card").await;
    demo.assert_story_has(&["refunded 13,000 won", "37,000 won at the provider"]);
    demo.follow_guide("bosingak order quote cards order-1 -o json | jq -r .refundWon", "10000").await;
}

#[tokio::test]
async fn the_concert_demo_and_its_guide_work() {
    let demo = KeptDemo::start("concert").await;
    demo.assert_story_has(&[
        "position 1980",
        "declined",
        "left a seat unpaid",
        "could not pay",
        "2,750,000 won at the provider",
    ]);
    demo.follow_guide("bosingak sale get bell -o json | jq -c '.items[0] | [.free, .sold]'", "[14,1]").await;
}

#[tokio::test]
async fn a_demo_without_keep_ends_and_leaves_no_files() {
    let directory = tempfile::tempdir().expect("a directory");
    let printed = cli::run(&mut demo("gift-card", directory.path()), "", WITHIN).await;
    assert_eq!(printed.code, 0, "{}", printed.text());
    assert_eq!(left(directory.path()), [""; 0]);
}

/// Fails if the gift demo's burst does not pass its checks, or if an interrupted demo leaves a process or a directory
/// behind.
#[tokio::test]
async fn an_interrupted_demo_leaves_nothing_behind() {
    let directory = tempfile::tempdir().expect("a directory");
    let mut child = demo("gift", directory.path()).stdout(Stdio::piped()).spawn().expect("it runs");
    let pid = child.id().expect("it runs");
    let mut lines = BufReader::new(child.stdout.take().expect("piped")).lines();
    // All processes are running by the time of the story's first reservation.
    for expected in ["2000 gifts on phones", "Each gift arrived once", "reserve"] {
        loop {
            let line = tokio::time::timeout(WITHIN, lines.next_line()).await.expect("in time").expect("it can be read");
            if line.expect("the demo ended before it was interrupted").contains(expected) {
                break;
            }
        }
    }
    let children = children_of(pid);
    assert!(children.len() >= 3, "{children:?}");
    interrupt(&mut child).await;
    let there: Vec<_> = children.iter().filter(|child| Path::new(&format!("/proc/{child}")).exists()).collect();
    assert!(there.is_empty(), "{there:?} go on");
    assert_eq!(left(directory.path()), [""; 0]);
}

fn children_of(pid: u32) -> Vec<u32> {
    let tasks = fs::read_dir(format!("/proc/{pid}/task")).expect("it runs");
    let children = tasks.filter_map(|task| fs::read_to_string(task.ok()?.path().join("children")).ok());
    children
        .flat_map(|line| line.split_whitespace().map(str::to_owned).collect::<Vec<_>>())
        .filter_map(|id| id.parse().ok())
        .collect()
}
