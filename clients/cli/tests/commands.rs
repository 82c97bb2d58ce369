//! Every command, run as a user runs it, against a server that knows one of everything.

mod fake;

use std::collections::BTreeSet;
use std::io::{BufRead, Write};
use std::net::SocketAddr;
use std::process::{Command, Output, Stdio};
use std::sync::LazyLock;

use serde_json::Value;

struct Server {
    address: SocketAddr,
    _runtime: tokio::runtime::Runtime,
}

static SERVER: LazyLock<Server> = LazyLock::new(|| {
    let (address, runtime) = fake::start();
    Server { address, _runtime: runtime }
});

fn bosingak(args: &[&str]) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_bosingak"));
    command
        .args(args)
        .env("BOSINGAK_ADDRESS", format!("http://{}", SERVER.address))
        .env_remove("BOSINGAK_NAMESPACE")
        .env_remove("BOSINGAK_LOG")
        .env_remove("BOSINGAK_TERMINAL_SECRET")
        .env_remove("CI")
        .stdin(Stdio::null());
    command
}

fn run(args: &[&str]) -> Output {
    // Codes of vouchers are typed, not arguments.
    if matches!(args, ["voucher", "get" | "use" | "return" | "uses", ..]) && !args.contains(&"--help") {
        return fed(args, "g1gt ky5t wjdm j51c\n");
    }
    bosingak(args).output().expect("it starts")
}

fn text(bytes: &[u8]) -> &str {
    std::str::from_utf8(bytes).expect("output is text")
}

/// As Windows PowerShell saves it.
fn utf16(text: &str) -> Vec<u8> {
    format!("\u{feff}{}", text.replace('\n', "\r\n")).encode_utf16().flat_map(u16::to_le_bytes).collect()
}

fn fed(args: &[&str], stdin: impl AsRef<[u8]>) -> Output {
    let mut child =
        bosingak(args).stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().expect("it starts");
    child.stdin.take().expect("a pipe").write_all(stdin.as_ref()).expect("it reads");
    child.wait_with_output().expect("it ends")
}

const SALE: &[&str] = &[
    "noon",
    "--item",
    "coffee",
    "--stock",
    "100",
    "--opens",
    "2027-03-01T12:00 Asia/Seoul",
    "--closes",
    "2027-03-01T13:00 Asia/Seoul",
];

const REFUND: &[&str] =
    &["noon", "order-1", "--amount", "500", "--id", "c1", "--reason", "late", "--operator", "lee", "--yes"];

const EXTEND: &[&str] =
    &["noon", "order-1", "--until", "2028-01-01T00:00 Asia/Seoul", "--reason", "ill", "--operator", "lee", "--yes"];

const RESERVE: &[&str] = &[
    "gift-1",
    "--product",
    "coffee",
    "--sender",
    "kim",
    "--to-phone",
    "010-1",
    "--at",
    "2027-02-14",
    "--payment-key",
    "k",
];

/// Arguments of a call of every command, its exit code, and a pointer that must be in its JSON.
const COMMANDS: &[(&str, &[&str], i32, &str)] = &[
    ("trigger schedule", &["--topic", "gift", "--id", "x", "--in", "5m", "--payload", "hi"], 0, "/receipt/logIndex"),
    ("trigger schedule", &["--topic", "gift", "--id", "x", "--in", "5m", "--if-exists", "replace"], 0, "/existed"),
    ("trigger debounce", &["x", "--topic", "index", "--quiet", "10s", "--payload", "hi"], 0, "/triggerId"),
    ("trigger transact", &["tests/operations.jsonl"], 0, "/results/1/schedule/id"),
    ("trigger get", &["x"], 0, "/payloadText"),
    ("trigger list", &["--topic", "gift", "--state", "scheduled", "-l", "a=b"], 0, "/triggers/4/id"),
    ("trigger cancel", &["x", "y"], 0, "/results/1/ok/receipt/outcome"),
    ("trigger reschedule", &["x", "--at", "2027-02-14T00:00 Asia/Seoul"], 0, "/generation"),
    ("trigger watch", &["--count", "1"], 0, "/trigger/id"),
    ("trigger run-now", &["x"], 0, "/receipt/firedIndex"),
    ("trigger abort", &["x", "running"], 0, "/results/1/ok/receipt/execution"),
    ("trigger retry-now", &["x"], 0, "/receipt/attempt"),
    ("dead-letter list", &["--topic", "gift"], 0, "/triggers/0/lastError"),
    ("dead-letter requeue", &["x"], 0, "/results/0/ok/generation"),
    ("dead-letter drop", &["x", "--yes"], 0, "/results/0/ok/receipt"),
    ("topic list", &[], 0, "/topics/0/counts/scheduled"),
    ("topic get", &["gift"], 0, "/limits/ratePerSecond"),
    ("topic update", &["gift", "--lease", "1m", "--rate", "5", "--max-attempts", "3"], 0, "/limits/lease"),
    ("topic pause", &["gift"], 0, "/paused"),
    // A node of the first release does not tell what executors hold.
    ("topic pause", &["released"], 5, "/paused"),
    ("topic pause", &["leaderless", "--wait"], 5, "/unconfirmed/0"),
    ("namespace list", &[], 0, "/namespaces/0/pause/reason"),
    ("namespace pause", &["*", "--reason", "provider down", "--wait"], 0, "/outstanding"),
    ("namespace update", &["shop", "--pending-max", "5,000", "--sealed"], 0, "/pendingMax"),
    ("namespace resume", &["shop"], 0, "/name"),
    ("bulk cancel", &["--topic", "gift", "--dry-run"], 0, "/token"),
    ("bulk shift", &["-30m", "--due-to", "2027-02-14", "--yes"], 0, "/changed"),
    ("bulk skip", &["-l", "a=b", "--token", "t"], 0, "/outstanding"),
    ("bulk requeue", &["--topic", "gift", "--yes"], 0, "/changedTotal"),
    ("bulk drop", &["-l", "a=b", "--dry-run"], 0, "/token"),
    // Every id is taken there.
    ("import", &["../../docs/samples/campaign.csv", "--topic", "t", "--dry-run"], 2, "/rows/0/detail"),
    ("trigger explain", &["x"], 0, "/findings/1/command"),
    ("gift summary", &["--due", "내일"], 0, "/sent"),
    ("alert test", &["--timeout", "1s"], 5, "/state"),
    ("topic resume", &["gift"], 0, "/version"),
    ("forecast", &["--step", "1m", "--span", "1h"], 0, "/cells/0/topics/0/count"),
    // There is an alarm.
    ("cluster status", &[], 5, "/partitions/0/lag/3"),
    ("cluster transfer-leader", &["0", "--to", "2"], 0, "/leader"),
    ("cluster unpin-leader", &["0"], 0, "/wasPinnedTo"),
    ("cluster add-node", &["4", "--endpoint", "http://n:7300", "--peer-endpoint", "http://n:7301"], 0, "/partitions"),
    ("cluster remove-node", &["3", "-y"], 0, "/partitions"),
    // A node did not answer.
    ("cluster late", &[], 5, "/triggers/0/cause"),
    ("cluster drain", &["3"], 0, "/partitions"),
    ("cluster undrain", &["3"], 0, "/partitions"),
    ("cluster skip-entry", &["2", "77", "--digest", "9f3a01bc"], 0, "/nodes/2"),
    ("cluster accept-clock", &["0", "-y"], 0, "/accepted"),
    ("executor list", &[], 0, "/executors/0/topics/0"),
    ("executor run", &["--topic", "gift", "--exec", "cat >/dev/null", "--count", "1"], 0, "/accepted"),
    ("top", &["--interval", "100ms", "--count", "1"], 0, "/partitions/0/leader"),
    ("product put", &["coffee", "--brand", "B", "--name", "N", "--price", "4500"], 0, "/version"),
    ("product get", &["coffee"], 0, "/priceWon"),
    ("product list", &[], 0, "/products/1/id"),
    ("gift reserve", RESERVE, 0, "/payment/capturedWon"),
    ("gift get", &["gift-1"], 0, "/events/0/what"),
    ("gift list", &["--sender", "kim"], 0, "/gifts/1/id"),
    ("gift edit", &["gift-1", "--message", "hi"], 0, "/receipt/logIndex"),
    ("gift cancel", &["gift-1"], 0, "/receipt/logIndex"),
    ("gift watch", &["gift-1", "--count", "1"], 0, "/state"),
    ("gift open", &["http://127.0.0.1:7300/g/AbC"], 0, "/code"),
    ("gift redeem", &["ABCD", "--shop", "종로점"], 0, "/gift/product/priceWon"),
    ("gift erase", &["--recipient", "010-1234-5678", "--yes"], 0, "/pending"),
    ("gift retention", &[], 0, "/keepDays"),
    ("gift retention", &["--keep-days", "30", "--yes"], 0, "/keepDays"),
    ("gift attention", &[], 0, "/gifts/0/trouble"),
    ("gift resolve", &["gift-1", "--not-sent", "--operator", "lee", "--yes"], 0, "/state"),
    ("shop put", &["jongno", "--name", "종로점"], 0, "/version"),
    ("shop get", &["jongno"], 0, "/terminals/0/added"),
    ("shop list", &[], 0, "/shops/1/id"),
    ("shop add-terminal", &["jongno", "till-1"], 0, "/secret"),
    ("shop revoke-terminal", &["jongno", "till-1", "--yes"], 0, "/terminal/revoked"),
    ("shop unlock-terminal", &["jongno", "till-1"], 0, "/terminal/failures"),
    ("sale put", SALE, 0, "/version"),
    ("sale update", &["noon", "--item", "tea", "--stock", "5"], 0, "/items/1/stock"),
    ("sale shows", &["noon", "--available"], 0, "/shows/0/classes/0/free"),
    ("sale get", &["noon"], 0, "/items/0/results/refused/SOLD_OUT"),
    ("sale list", &[], 0, "/sales/1/id"),
    ("sale open", &["noon", "--closes", "2027-03-01T13:00 Asia/Seoul"], 0, "/state"),
    ("sale close", &["noon"], 0, "/closesAt"),
    ("order place", &["noon", "order-1", "--item", "coffee", "--user", "kim"], 0, "/order/vouchers/0/code"),
    ("order pay", &["noon", "order-1", "--payment-key", "key", "--amount", "4500"], 0, "/order/state"),
    ("order pay", &["noon", "order-1", "--payment-key", "key", "--amount", "4400"], 1, "/order/events/0/what"),
    ("order cancel", &["noon", "order-1"], 0, "/state"),
    ("order quote", &["noon", "order-1", "--units", "1"], 0, "/feeWon"),
    ("order refund", REFUND, 0, "/refundWon"),
    ("order get", &["noon", "order-1"], 0, "/vouchers/0/expiresAt"),
    ("order list", &["--user", "kim"], 0, "/orders/1/id"),
    ("order watch", &["noon", "order-1"], 0, "/state"),
    ("order export", &["noon"], 0, "/orders/1/id"),
    ("sale seats", &["noon", "--item", "coffee"], 0, "/blocks/0/seatsPerRow"),
    ("sale top", &["noon", "--interval", "100ms"], 0, "/perSecond/SOLD_OUT"),
    ("sale refund-all", &["noon", "--item", "tea", "--yes"], 0, "/cancelled"),
    ("line join", &["noon", "--user", "kim", "--priority"], 0, "/token"),
    ("line get", &["noon", "--user", "kim"], 0, "/position"),
    ("line enter", &["noon", "--user", "kim"], 0, "/state"),
    ("line leave", &["noon", "--user", "kim"], 0, "/state"),
    ("audit list", &["--since", "1h", "--method", "pause"], 0, "/entries/1/keyId"),
    ("user sign-up", &["kim", "--password-file", "-"], 0, "/token"),
    ("user log-in", &["kim", "--without-password"], 0, "/token"),
    ("user log-out", &["-"], 0, ""),
    ("user get", &["kim"], 0, "/sessions"),
    ("user set-password", &["kim", "--password-file", "-"], 0, "/id"),
    ("user block", &["kim", "--reason", "fraud"], 0, "/blocked"),
    ("user erase", &["kim", "--yes"], 0, "/userId"),
    ("series preview", &["--cron", "30 2 * * *", "--zone", "America/New_York"], 0, "/occurrences/0/localTime"),
    ("series put", &["nightly", "--topic", "settle", "--every", "90s", "--overlap", "buffer-one"], 0, "/every"),
    ("series get", &["nightly"], 0, "/status/notRun/0"),
    ("series list", &[], 0, "/series/0/id"),
    ("series pause", &["nightly"], 0, "/status"),
    ("series resume", &["nightly", "--catch-up"], 0, "/status"),
    ("series exclude", &["nightly", "2027-02-16T00:00"], 0, "/localTime"),
    ("series backfill", &["nightly", "--name", "a", "--from", "2027-02-01", "--to", "2027-02-04"], 0, "/scheduled"),
    ("series delete", &["nightly"], 0, "/deleted"),
    ("series delete", &["nightly", "--abort-pending"], 0, "/aborted"),
    ("series run-now", &["nightly"], 0, "/triggerId"),
    ("series run-now", &["busy"], 4, "/result"),
    ("wallet charge", &["kim", "--amount", "50,000"], 0, "/balanceWon"),
    ("wallet get", &["kim"], 0, "/movements/0/reference"),
    ("wallet movements", &["kim"], 0, "/movements/1/reference"),
    ("wallet debit", &["kim", "--amount", "100", "--id", "c1", "--reason", "charged twice", "-y"], 0, "/movements/0"),
    ("wallet payout", &["kim", "--amount", "100", "--id", "c1", "--reason", "account closed", "-y"], 0, "/movements/0"),
    ("voucher get", &[], 0, "/itemId"),
    ("voucher use", &["--shop", "종로점"], 0, "/voucher/state"),
    ("voucher uses", &[], 0, "/uses/1/number"),
    ("voucher list", &["--user", "kim"], 0, "/vouchers/0/voucher/code"),
    ("voucher extend", EXTEND, 0, "/vouchers/0/expiresAt"),
    ("voucher return", &[], 0, "/voucher/state"),
    ("payment get", &["gift-1"], 0, "/refund"),
    ("payment list", &["--unknown", "--sale", "noon"], 0, "/payments/0/state"),
    ("payment compare", &["tests/payments.csv"], 5, "/differences/0/orderId"),
    ("payment reconcile", &["--days"], 0, "/days/0/change/capturedWon"),
    ("payment resolve", &["gift-1", "--captured", "key", "--operator", "lee", "--yes"], 0, "/state"),
    ("payment resolve-refund", &["gift-1", "--note", "transferred", "--operator", "lee", "--yes"], 0, "/refund"),
    ("payment retry-refund", &["gift-1", "--operator", "lee"], 0, "/refund"),
    ("notification list", &["gift-1"], 0, "/notifications/0/lastError"),
    ("notification get", &["n-1"], 0, "/ways/0/address"),
    ("notification retry", &["n-1"], 0, "/state"),
    ("clock advance", &["30d"], 0, "/fired"),
    ("api-key new", &["orders", "--role", "service"], 0, "/sha256"),
    ("api-key node-secret", &[], 0, "/nodeSecret"),
    ("version", &[], 0, "/version"),
];

/// Red when a command prints a table whatever the form asked for.
#[test]
fn every_command_speaks_json() {
    for (command, args, code, pointer) in COMMANDS {
        for form in ["json", "jsonl"] {
            let mut words: Vec<&str> = command.split(' ').collect();
            words.extend(*args);
            words.extend(["-o", form]);
            let output = run(&words);
            let (stdout, stderr) = (text(&output.stdout), text(&output.stderr));
            assert_eq!(output.status.code(), Some(*code), "{words:?}: {stderr}");
            let mut documents = serde_json::Deserializer::from_str(stdout).into_iter::<Value>();
            let first = documents.next().expect("something is printed").expect("it is JSON");
            let rest: Vec<Value> = documents.map(|rest| rest.expect("it is JSON")).collect();
            if form == "json" {
                assert!(rest.is_empty(), "{words:?}: one document");
                assert!(first.pointer(pointer).is_some(), "{words:?}: {pointer} in {first}");
            } else {
                assert_eq!(stdout.lines().count(), 1 + rest.len(), "{words:?}: one object on each line");
            }
        }
    }
}

#[test]
fn every_command_speaks_to_people() {
    for (command, args, code, _) in COMMANDS {
        let mut words: Vec<&str> = command.split(' ').collect();
        words.extend(*args);
        let output = run(&words);
        let (stdout, stderr) = (text(&output.stdout), text(&output.stderr));
        assert_eq!(output.status.code(), Some(*code), "{words:?}: {stderr}");
        assert!(!stdout.is_empty() || !stderr.is_empty(), "{words:?}");
        assert!(!stdout.contains('\x1b'), "{words:?}: neither colour on a pipe nor the tricks of a payload");
    }
}

#[test]
fn an_erasure_of_gifts_goes_through_all_pages() {
    let output = run(&["gift", "erase", "--sender", "kim", "--yes"]);
    assert_eq!(text(&output.stdout), "gifts erased: 4; gifts that will be erased when they end: 2\n");
}

#[test]
fn an_operator_cannot_move_money_without_an_id() {
    for command in ["order refund noon order-1", "wallet debit kim", "wallet payout kim"] {
        for id in ["", "--id="] {
            let line = format!("{command} --amount 1 --reason r --operator lee --yes {id}");
            let output = run(&line.split_whitespace().collect::<Vec<_>>());
            assert!(output.status.code() == Some(2) && text(&output.stderr).contains("--id"), "{line}: {output:?}");
        }
    }
}

#[test]
fn options_of_sales_are_not_sent_to_a_node_that_would_ignore_them() {
    let put = "sale put old --item a --stock 1 --opens 2027-01-01T00:00:00Z --closes 2028-01-01T00:00:00Z --yes";
    for (line, is_rejected) in [
        ("order cancel old order-1 --expect 500", true),
        ("order cancel old order-1", false),
        ("sale refund-all old --item coffee --yes", true),
        ("sale update old --item tea --approval-topic check", true),
        ("sale update old --item tea --stock 9", false),
        (&format!("{put} --create-only"), true),
        (&format!("{put} --fee 100"), true),
        (put, false),
    ] {
        let output = run(&line.split(' ').collect::<Vec<_>>());
        assert_eq!(output.status.code(), Some(is_rejected.into()), "{line}: {output:?}");
        assert_eq!(text(&output.stderr).contains("the server would ignore"), is_rejected, "{line}: {output:?}");
    }
}

#[test]
fn a_payment_without_a_result_is_not_reported_as_a_plain_success() {
    let output = run(&["order", "pay", "noon", "order-1", "--payment-key", "slow", "--amount", "4500"]);
    assert!(text(&output.stderr).starts_with("warning: the payment has no result yet"), "{output:?}");
}

#[test]
fn resolving_a_payment_too_early_names_the_time_to_wait() {
    let output = run(&["payment", "resolve", "early", "--not-captured", "--operator", "lee", "--yes"]);
    assert!(text(&output.stderr).contains("ten minutes after it began"), "{output:?}");
}

#[test]
fn control_over_fired_work_is_reported() {
    for (command, expected) in [
        ("trigger abort x", "x is aborted: its work was never delivered"),
        ("trigger abort running", "running is aborted: its work may have run"),
        ("trigger abort later", "later is cancelled"),
        ("trigger list --state aborted -q", "선물-0"),
        ("trigger debounce x --topic t --quiet 1s", "the previous round has ended: round-1"),
        ("series get nightly", "3 in a row"),
        ("series delete nightly --abort-pending", "nightly is deleted, 1 trigger aborted"),
        ("topic update t --max-run-time 90s", "MAX RUN TIME     1m 30s"),
        ("executor list", "polls"),
        // The response of the page with the other trigger was lost.
        ("bulk cancel --topic gift --yes", "2 cancelled, 0 had fired, 0 were changed already"),
        ("bulk requeue --topic gift --token t", "2 requeued (1 of them by earlier calls)"),
    ] {
        let output = run(&command.split(' ').collect::<Vec<_>>());
        assert!(text(&output.stdout).contains(expected), "{command}: {output:?}");
    }
}

#[test]
fn scheduling_a_cancelled_id_warns_and_a_restart_does_not() {
    let schedule = ["trigger", "schedule", "--topic", "t", "--id", "cancelled", "--in", "5m"];
    let output = run(&schedule);
    assert!(output.status.success() && text(&output.stdout).starts_with("cancelled is CANCELLED"), "{output:?}");
    let stderr = text(&output.stderr);
    assert!(stderr.starts_with("warning: nothing was scheduled") && stderr.contains("--if-exists restart"), "{stderr}");
    let output = run(&[&schedule[..], &["--if-exists", "restart"]].concat());
    assert!(text(&output.stdout).ends_with("(restarted)\n") && output.stderr.is_empty(), "{output:?}");
}

#[test]
fn operations_are_read_as_lines_as_a_list_and_as_a_body() {
    let cancel = r#"{"cancel": {"id": "a-{t}"}}"#;
    let schedule =
        r#"{"schedule": {"id": "b-{t}", "topic": "t", "at": "2027-02-14T00:00 Asia/Seoul", "ifExists": "replace"}}"#;
    for file in [
        utf16(&format!("{cancel}\n\n{schedule}\n")),
        format!("[{cancel},\n{schedule}]").into_bytes(),
        format!(r#"{{"requestId": "r-1", "operations": [{cancel}, {schedule}]}}"#).into_bytes(),
    ] {
        let output = fed(&["trigger", "transact", "-"], file);
        let said = text(&output.stdout);
        assert!(said.starts_with("a-{t} is cancelled\nb-{t} is due"), "{said}{}", text(&output.stderr));
        assert!(said.ends_with("(replaced)\n"), "{said}");
    }
    for (file, said) in [
        (format!("{cancel}\n{{\"cancle\": {{}}}}"), "operation 1: cancle"),
        (r#"{"reschedule": {"id": "a", "in": 5}}"#.to_owned(), "operation 0: in: 5 is not text"),
        (format!("{cancel}\n{{"), "line 2"),
    ] {
        let output = fed(&["trigger", "transact", "-"], file);
        assert_eq!(output.status.code(), Some(2));
        assert!(text(&output.stderr).contains(said), "{}", text(&output.stderr));
    }
}

/// The leaves of the help, so that no command can be forgotten above.
#[test]
fn no_command_is_left_out() {
    fn leaves(path: &mut Vec<String>, found: &mut BTreeSet<String>) {
        let mut args: Vec<&str> = path.iter().map(String::as_str).collect();
        args.push("--help");
        let output = run(&args);
        let help = text(&output.stdout);
        let commands = help.split("\nCommands:\n").nth(1).and_then(|rest| rest.split("\n\n").next());
        let Some(commands) = commands else {
            found.insert(path.join(" "));
            return;
        };
        for line in commands.lines() {
            let Some(name) = line.strip_prefix("  ").and_then(|line| line.split(' ').next()) else {
                continue;
            };
            if !name.is_empty() && name != "help" {
                path.push(name.to_owned());
                leaves(path, found);
                path.pop();
            }
        }
    }
    let mut found = BTreeSet::new();
    leaves(&mut Vec::new(), &mut found);
    // It needs a new directory each time; the end-to-end tests run it in both forms.
    assert!(found.remove("cluster backup"));
    // Its output is a script, not data.
    assert!(found.remove("completion"));
    // It writes a folder: see the test below.
    assert!(found.remove("setup"));
    let listed: BTreeSet<String> = COMMANDS.iter().map(|(name, ..)| (*name).to_owned()).collect();
    assert_eq!(found, listed);
}

#[test]
fn setup_reads_addresses_as_they_are_typed() {
    for (node, listens, advertised) in [
        ("1=10.0.0.1", "10.0.0.1:7300", "10.0.0.1:7300"),
        (" 1 = https://Node.Example.com:8000/ , 10.0.0.1", "0.0.0.0:8000", "node.example.com:8000"),
        ("1=fd00::1", "[fd00::1]:7300", "[fd00::1]:7300"),
        ("1=[fd00::1]:8000", "[fd00::1]:8000", "[fd00::1]:8000"),
        ("1=localhost", "127.0.0.1:7300", "localhost:7300"),
    ] {
        let dir = tempfile::tempdir().expect("a directory");
        let output = run(&["setup", dir.path().to_str().expect("text"), "--node", node, "-o", "json"]);
        assert!(serde_json::from_slice::<Value>(&output.stdout).expect(node)["written"].is_array());
        let config = std::fs::read_to_string(dir.path().join("node-1/bosingakd.toml")).expect("written");
        let listen = &config.parse::<toml::Table>().expect("TOML")["listen"];
        assert_eq!((listen["client"].as_str(), listen["advertise_client"].as_str()), (Some(listens), Some(advertised)));
    }
}

/// Red when a script that pays for gifts goes on after one was declined, or after books that do not add up.
#[test]
fn what_went_wrong_with_money_is_no_success() {
    let declined: Vec<&str> = ["gift", "reserve", "declined"].into_iter().chain(RESERVE[1..].iter().copied()).collect();
    let output = run(&declined);
    assert_eq!(output.status.code(), Some(4), "{}", text(&output.stderr));
    assert!(text(&output.stdout).contains("REJECT_CARD_PAYMENT"));
    let output = run(&["payment", "reconcile", "--as-of", "2027-02-13T15:00:00Z"]);
    assert_eq!(output.status.code(), Some(5), "{}", text(&output.stderr));
    assert!(text(&output.stdout).contains("does not add up: 100 won"), "{}", text(&output.stdout));
    let passed_on = run(&["gift", "open", "old"]);
    assert!(text(&passed_on.stdout).contains("passed on"), "{}", text(&passed_on.stdout));
}

/// Red when what an operator says does not reach the server as it was said, or is told as something else.
#[test]
fn decisions_about_money_are_told_as_they_are() {
    let by = ["--operator", "lee", "--yes"];
    for (args, said) in [
        (&["resolve", "gift-1", "--captured", "key"][..], "the payment of gift-1 is DONE\n"),
        (&["resolve", "gift-1", "--captured", "key", "--captured-won", "1"], "is FAIL, its refund is REQUESTED\n"),
        (&["resolve", "gift-1", "--not-captured"], "the payment of gift-1 is FAIL\n"),
        (&["resolve-refund", "gift-1", "--note", "transferred"], "is DONE, its refund is DONE\n"),
    ] {
        let output = run(&[&["payment"], args, &by].concat());
        assert!(text(&output.stdout).ends_with(said), "{args:?}: {}{}", text(&output.stdout), text(&output.stderr));
    }
    let output = run(&["payment", "retry-refund", "gift-1", "--operator", "lee"]);
    assert!(text(&output.stdout).ends_with("its refund is REQUESTED\n"), "{}", text(&output.stdout));
}

/// Fails if an update overwrites a change that another caller made after the sale was read.
#[test]
fn a_sale_update_starts_again_after_a_conflict() {
    let output = run(&["sale", "update", "contested", "--item", "tea", "--stock", "5", "-o", "json"]);
    let sale: Value = serde_json::from_slice(&output.stdout).unwrap_or_else(|_| panic!("{}", text(&output.stderr)));
    assert_eq!((sale["title"].as_str(), sale["items"][1]["stock"].as_u64()), (Some("theirs"), Some(5)));
}

#[test]
fn exit_codes_tell_what_kind_of_failure_it_was() {
    for (args, code, said) in [
        (&["trigger", "get", "missing"][..], 3, "try: `bosingak trigger list`"),
        (&["trigger", "reschedule", "fired", "--in", "1s"], 4, "FIRED at log index 20 of partition 1"),
        (&["trigger", "run-now", "moved"], 4, "VERSION_MISMATCH"),
        (&["trigger", "cancel", "fired"], 4, "try: `bosingak trigger abort ID`"),
        (&["trigger", "abort", "x", "missing"], 5, "missing: refused"),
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
        (&["trigger", "schedule", "--topic", "t"], 2, "--at: say when it is due"),
        (&["trigger", "schedule", "--topic", "t", "--at", "2027-02-14T00:00"], 2, "names no time zone"),
        (&["trigger", "schedule", "--topic", "t", "--in", "5"], 2, "no length of time"),
        (&["dead-letter", "drop", "x"], 2, "try: the same with --yes"),
        (&["gift", "cancel", "moved"], 4, "VERSION_MISMATCH"),
        (&["gift", "edit", "gift-1"], 2, "say what to change"),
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
        (&["executor", "run", "--topic", "t"], 2, "say what to do"),
        (&["executor", "run", "--topic", "t", "--http", "ftp://x"], 2, "--http: http:// or https:// expected"),
        (
            &["executor", "run", "--topic", "t", "--http", "http://x", "--header", "hush"],
            2,
            "--header: a colon expected",
        ),
        (&["executor", "run", "--topic", "t", "--print", "--header", "X-Key: hush"], 2, "cannot be used with"),
        (
            &["cluster", "add-node", "4", "--endpoint", "n:7300", "--peer-endpoint", "ftp://n:7301"],
            2,
            "expected HOST:PORT",
        ),
        (&["nonsense"], 2, "unrecognized subcommand"),
        (&["trigger", "cancel", "x", "missing"], 5, "missing: refused"),
        (&["trigger", "cancel", "missing"], 3, "missing: refused"),
    ] {
        let output = run(args);
        let stderr = text(&output.stderr);
        assert_eq!(output.status.code(), Some(code), "{args:?}: {stderr}");
        assert!(stderr.contains(said), "{args:?}: {stderr}");
    }
}

/// Red when an executor that reaches nobody is silent, or ends like one that worked.
#[test]
fn an_executor_that_never_got_to_work_says_so() {
    let args = ["executor", "run", "--topic", "t", "--print", "--address", "http://127.0.0.1:1"];
    let mut child = bosingak(&args).stderr(Stdio::piped()).spawn().expect("it starts");
    let mut said = std::io::BufReader::new(child.stderr.take().expect("a pipe")).lines().map_while(Result::ok);
    said.find(|line| line.contains("no work: no connection to http://127.0.0.1:1")).expect("it says why");
    let stopped = Command::new("kill").arg(child.id().to_string()).status().expect("it runs");
    assert!(stopped.success());
    assert!(said.any(|line| line.contains("try: is a server there?")));
    assert_eq!(child.wait().expect("it ends").code(), Some(6));
}

/// Red when the secret of a terminal is mixed with other words, or is not taken from where it was put.
#[test]
fn a_terminal_proves_who_it_is_with_what_was_printed() {
    let added = run(&["shop", "add-terminal", "jongno", "till-1"]);
    assert_eq!(text(&added.stdout), format!("{}\n", fake::shops::SECRET));
    assert!(text(&added.stderr).contains("not shown again"), "{}", text(&added.stderr));
    let file = tempfile::NamedTempFile::new().expect("a file");
    std::fs::write(file.path(), utf16(text(&added.stdout))).expect("written");
    let redeem = ["gift", "redeem", "digits", "--shop", "jongno", "--terminal", "till-1"];
    let path = file.path().to_str().expect("text");
    let by_file = run(&[&redeem[..], &["--terminal-secret-file", path]].concat());
    let by_variable = bosingak(&redeem).env("BOSINGAK_TERMINAL_SECRET", text(&added.stdout)).output();
    let wrong = bosingak(&redeem).env("BOSINGAK_TERMINAL_SECRET", "guessed").output();
    for (output, code) in [(by_file, 0), (by_variable.expect("it starts"), 0), (wrong.expect("it starts"), 7)] {
        assert_eq!(output.status.code(), Some(code), "{}{}", text(&output.stdout), text(&output.stderr));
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
fn local_times_reach_the_server_as_they_were_said() {
    let args =
        ["trigger", "schedule", "--topic", "t", "--at", "2027-02-14T00:00 Asia/Seoul", "--local-policy", "reject"];
    let output = bosingak(&args).args(["-o", "json"]).output().expect("it starts");
    let answer: Value = serde_json::from_slice(&output.stdout).expect("it is JSON");
    assert_eq!(answer["localTime"]["dateTime"], "2027-02-14T00:00");
    assert_eq!(answer["localTime"]["timeZone"], "Asia/Seoul");
    assert_eq!(answer["localTime"]["policy"], "LOCAL_TIME_POLICY_REJECT");
    assert_eq!(answer["namespace"], "default");
    assert_eq!(answer["id"].as_str().map(str::len), Some(36));
}

#[test]
fn batches_come_from_standard_input_and_fail_in_part() {
    let lines = r#"
        {"topic":"t","id":"a","in":"5m","payloadText":"hi"}
        {"topic":"t","id":"wrong","in":"5m"}
    "#;
    let output = fed(&["trigger", "schedule", "--batch", "-", "-o", "jsonl"], lines);
    assert_eq!(output.status.code(), Some(5), "{}", text(&output.stderr));
    let results: Vec<Value> =
        text(&output.stdout).lines().map(|line| serde_json::from_str(line).expect("it is JSON")).collect();
    assert_eq!(results[0]["ok"]["id"], "a");
    assert_eq!(results[1]["error"]["fields"][0]["field"], "id");

    let typo = fed(&["trigger", "schedule", "--batch", "-"], "{\"topic\":\"t\",\"in\":\"5m\"}\n{\"topik\":1}");
    assert_eq!(typo.status.code(), Some(2));
    assert!(text(&typo.stderr).contains("line 2: "), "{}", text(&typo.stderr));
    assert!(typo.stdout.is_empty(), "nothing was sent");

    let cancelled = fed(&["trigger", "cancel", "-", "-o", "json"], utf16("a\n\nb\n"));
    let results: Value = serde_json::from_slice(&cancelled.stdout).expect("it is JSON");
    assert_eq!(results["results"].as_array().map(Vec::len), Some(2));
}

#[test]
fn a_batch_is_read_as_it_was_saved() {
    let line = "{\"topic\":\"t\", \"id\":\"a\", \"at\":null, \"in\":\"5m\"}\n";
    let cp949 = b"{\"topic\":\"t\",\"id\":\"a\",\"in\":\"5m\",\"payloadText\":\"\xb0\xa1\"}\r".to_vec();
    for saved in [utf16(line), format!("\u{feff}{line}\u{200b}\n").into(), line.replace(' ', "\u{a0}").into(), cp949] {
        let output = fed(&["trigger", "schedule", "--batch", "-"], saved);
        assert!(text(&output.stdout).starts_with("a is due"), "{}", text(&output.stderr));
    }
}

#[test]
fn only_a_shop_key_is_bound_to_a_shop() {
    let new = |role, shop| run(&["api-key", "new", "till-1", "--role", role, "--shop", shop]);
    assert!(text(&new("shop", " 종로점 ").stdout).ends_with("role = \"shop\"\nshop = \"종로점\"\n"));
    for (role, shop) in [("service", "jongno"), ("shop", " ")] {
        assert_eq!(new(role, shop).status.code(), Some(2), "{role} {shop:?}");
    }
}

#[test]
fn an_api_key_is_read_as_it_was_saved() {
    let file = tempfile::NamedTempFile::new().expect("a file");
    std::fs::write(&file, utf16("orders.s3cret\u{200b} \n")).expect("written");
    let output = run(&["topic", "list", "--api-key-file", file.path().to_str().expect("text")]);
    assert!(output.status.success(), "{}", text(&output.stderr));
}

#[test]
fn a_product_is_read_as_it_is_typed() {
    let put = |option, value| {
        run(&["product", "put", "tea", "--name=차", "--brand=별", "--price=4,500원", "-ojson", option, value])
    };
    for (typed, days) in [("3, 1", vec![3, 1]), ("", vec![proto::NONE])] {
        let sent: Value = serde_json::from_slice(&put("--remind-days", typed).stdout).expect("it is JSON");
        assert_eq!((&sent["priceWon"], &sent["remindDays"]), (&"4500".into(), &days.into()));
    }
    // As in release 0.1.0, 0 leaves the default to the server.
    assert_eq!(put("--valid-days", "0").status.code(), Some(0));
}

#[test]
fn a_receiver_on_this_machine_is_called_without_the_proxy() {
    // It is both, and tells them apart by the request: a proxy gets the whole URL.
    let listener = std::net::TcpListener::bind("127.0.0.1:0").expect("a port");
    let url = format!("http://{}/", listener.local_addr().expect("bound"));
    let mut command = bosingak(&["executor", "run", "--topic", "t", "--http", &url]);
    let mut child =
        command.env("HTTP_PROXY", &url).env_remove("NO_PROXY").env_remove("no_proxy").spawn().expect("it starts");
    let first = std::io::BufReader::new(listener.accept().expect("a call").0).lines().next();
    child.kill().and_then(|()| child.wait()).expect("it ends");
    assert_eq!(first.expect("a line").expect("text"), "POST / HTTP/1.1");
}

#[test]
fn lists_end_at_their_limit_and_say_how_to_go_on() {
    let output = run(&["trigger", "list", "--limit", "2", "-o", "json"]);
    let page: Value = serde_json::from_slice(&output.stdout).expect("it is JSON");
    assert_eq!(page["triggers"].as_array().map(Vec::len), Some(2));
    assert_eq!(page["nextPageToken"], "2");
    let output = run(&["trigger", "list", "--limit", "0", "--page-token", "2", "-q"]);
    assert_eq!(text(&output.stdout), "선물-2\n선물-3\n선물-4\n");
    let output = run(&["trigger", "list", "--limit", "4"]);
    assert!(text(&output.stderr).contains("--page-token 4"), "{}", text(&output.stderr));
    let output = run(&["trigger", "list", "--limit", "4", "-o", "jsonl"]);
    assert_eq!(text(&output.stdout).lines().count(), 4);
}

#[test]
fn columns_line_up_under_wide_letters() {
    let output = run(&["trigger", "list", "--limit", "1"]);
    let stdout = text(&output.stdout);
    let lines: Vec<&str> = stdout.lines().collect();
    assert!(lines[0].starts_with("ID      TOPIC  STATE"), "{stdout}");
    assert!(lines[1].starts_with("선물-0  gift   SCHEDULED"), "{stdout}");
}

#[test]
fn cluster_status_is_one_screen_with_the_worst_first() {
    let output = run(&["cluster", "status"]);
    let stdout = text(&output.stdout);
    assert!(stdout.starts_with("cluster demo: 1 alarms"), "{stdout}");
    for said in ["! node 3 is unreachable", "UNREACHABLE", "99/100", "3:12", "OVERDUE:41s", "e-1"] {
        assert!(stdout.contains(said), "{said}: {stdout}");
    }
    assert!(stdout.lines().count() <= 24, "{stdout}");
}

/// Turns red when the causes are not shown by name, or a node that did not answer is not mentioned.
#[test]
fn late_triggers_are_listed_with_their_causes() {
    let output = run(&["cluster", "late"]);
    let stdout = text(&output.stdout);
    assert_eq!(output.status.code(), Some(5), "a node is missing: {}", text(&output.stderr));
    assert!(text(&output.stderr).contains("node 3 did not answer"), "{}", text(&output.stderr));
    let lines: Vec<&str> = stdout.lines().collect();
    assert!(lines[1].contains("2500") && lines[1].contains("NO_LEADER") && lines[1].contains("g-2"), "{stdout}");
    assert!(lines[2].contains("RATE_LIMIT") && lines[2].contains("paused"), "{stdout}");
    let output = run(&["cluster", "late", "--node", "2", "--limit", "1", "-o", "jsonl"]);
    let line: Value = serde_json::from_slice(&output.stdout).expect("one line of JSON");
    assert_eq!(
        (&line["id"], &line["cause"], &line["node"]),
        (&"g-2".into(), &"LATE_CAUSE_NO_LEADER".into(), &"2".into())
    );
    let output = run(&["cluster", "late", "-o", "json"]);
    let document: Value = serde_json::from_slice(&output.stdout).expect("JSON");
    assert_eq!(document["triggers"].as_array().map(Vec::len), Some(2));
}

#[test]
fn a_forecast_is_a_chart() {
    let output = run(&["forecast"]);
    let stdout = text(&output.stdout);
    let bars: Vec<usize> = stdout.lines().map(|line| line.matches('█').count()).collect();
    assert_eq!(&bars[..3], [40, 20, 0], "{stdout}");
    assert!(stdout.contains("later: 12"), "{stdout}");
}

#[test]
fn deliveries_can_be_printed() {
    let args = ["executor", "run", "--topic", "gift", "--print", "--count", "1", "-o", "jsonl"];
    let output = run(&args);
    assert_eq!(output.status.code(), Some(0), "{}", text(&output.stderr));
    let delivery: Value = serde_json::from_slice(&output.stdout).expect("it is JSON");
    assert_eq!(delivery["id"], "delivered");
    assert_eq!(delivery["payloadText"], "종");
}

#[test]
fn a_pipe_that_closes_is_no_error() {
    let mut child = bosingak(&["trigger", "list", "--limit", "0", "-o", "jsonl"])
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .expect("it starts");
    drop(child.stdout.take());
    let output = child.wait_with_output().expect("it ends");
    assert_eq!((output.status.code(), text(&output.stderr)), (Some(0), ""));
}

#[test]
fn shells_get_their_completions() {
    for shell in ["bash", "zsh", "fish"] {
        let output = run(&["completion", shell]);
        assert!(text(&output.stdout).contains("dead-letter"), "{shell}");
    }
}
