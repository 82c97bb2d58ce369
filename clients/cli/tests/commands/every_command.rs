//! Runs every command once in each output format.

use std::collections::BTreeSet;

use serde_json::Value;

use crate::{RESERVE, run, text};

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

/// A call of every command: its name, arguments, exit code, and a JSON pointer that must exist in its output.
const COMMANDS: &[(&str, &[&str], i32, &str)] = &[
    ("trigger schedule", &["--topic", "gift", "--id", "x", "--in", "5m", "--payload", "hi"], 0, "/receipt/logIndex"),
    ("trigger schedule", &["--topic", "gift", "--id", "x", "--in", "5m", "--if-exists", "replace"], 0, "/existed"),
    ("trigger debounce", &["x", "--topic", "index", "--quiet", "10s", "--payload", "hi"], 0, "/triggerId"),
    ("trigger transact", &["tests/commands/operations.jsonl"], 0, "/results/1/schedule/id"),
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
    // A node of release 0.1.0 does not report the deliveries that executors hold.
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
    // On the fake server, every id is already in use.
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
    ("cluster replace-node", &["3", "--with=4", "--endpoint=n:1", "--peer-endpoint=n:2", "-y"], 0, "/partitions"),
    ("cluster rebalance", &["--plan"], 0, "/moves/0/to"),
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
    ("gift find", &["010-1234-5678"], 0, "/gifts/0/id"),
    ("gift resend", &["gift-1"], 0, "/receipt/logIndex"),
    ("gift refund", &["gift-1", "--reason", "case 1042", "--yes"], 0, "/receipt/logIndex"),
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
    ("series put", &["a", "--topic", "t", "--every", "1h", "--zone", "UTC", "--calendar", "office"], 0, "/calendars/0"),
    ("calendar put", &["office", "2027-05-03..2027-05-04=Closed"], 0, "/days/1/name"),
    ("calendar add", &["office", "2027-05-03"], 0, "/days/0/date"),
    ("calendar remove", &["office", "2027-05-03"], 0, "/removed/0"),
    ("calendar get", &["office", "--year", "2027"], 0, "/days/0/date"),
    ("calendar list", &[], 0, "/calendars/0/id"),
    ("calendar delete", &["office"], 0, "/deleted"),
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
    ("payment compare", &["tests/commands/payments.csv"], 5, "/differences/0/orderId"),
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

/// Fails if a command prints a table although JSON was requested.
#[test]
fn every_command_prints_json() {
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
fn every_command_prints_text() {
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

/// Walks the help, so that no command can be missing from `COMMANDS`.
#[test]
fn no_command_is_left_out() {
    fn leaves(path: &mut Vec<String>, found: &mut BTreeSet<String>) {
        let mut args: Vec<&str> = path.iter().map(String::as_str).collect();
        args.push("--help");
        let output = run(&args);
        let help = text(&output.stdout);
        let commands = match path.is_empty() {
            // The top level lists its commands in groups.
            true => help.split("\nUsage: ").nth(1).and_then(|rest| rest.split("\nGlobal options:\n").next()),
            false => help.split("\nCommands:\n").nth(1).and_then(|rest| rest.split("\n\n").next()),
        };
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
    // It writes a folder, and is tested in `operations`.
    assert!(found.remove("setup"));
    let listed: BTreeSet<String> = COMMANDS.iter().map(|(name, ..)| (*name).to_owned()).collect();
    assert_eq!(found, listed);
}
