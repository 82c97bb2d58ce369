//! Compares the CLI's output with that of the last release, because users' scripts depend on it.
//!
//! `../golden/commands.7.txt` holds the commands, each with its exit code and output. `docs/internals/golden-files.md`
//! explains how to record it.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io::Write;
use std::path::Path;
use std::time::Duration;

use e2e::cli;
use golden::Exchanges;
use jiff::SignedDuration;
use rig::{Options, World};
use serde_json::{Map, Value, json};

/// Fields whose values are not compared.
#[rustfmt::skip]
const ANY: &[&str] = &[
    // Random, or specific to these processes.
    "code", "link", "nonce", "secret", "sha256", "key", "nodeSecret", "endpoint", "peerEndpoint", "executor", "paymentKey", "providerId",
    "token", "pollAfterMs", "clusterId",
    // Derived from a log index.
    "generation", "logIndex", "firedIndex", "version", "appliedIndex", "committedIndex", "lastLogIndex", "snapshotIndex", "purgedIndex",
    "triggerId", "etag", "number", "counter",
    // Depends on the real time.
    "lastTriggerId", "schedulesPerSecondUsed",
    // Free text.
    "message", "what", "try", "description", "note", "text", "detail",
    // Specific to the build or the machine.
    "featureLevel", "tzdbVersion", "term", "intervalMs",
    // The capacity of the executor, which its defaults determine.
    "credit",
    // `setup` may write further files.
    "written",
];

/// Fails if a script that was written for the release gets another exit code, or less or different output.
#[tokio::test(flavor = "multi_thread")]
async fn commands_print_what_release_7_did() {
    let keys = tempfile::tempdir().expect("a directory");
    std::fs::write(keys.path().join("vault.key"), "5e".repeat(32)).expect("written");
    let settings = vec![
        ("payload.key_directory".into(), keys.path().display().to_string()),
        ("canary.interval".into(), "0ms".into()),
    ];
    let options = Options { nodes: 1, executors: 1, settings, ..Options::default() };
    replay(World::start(options).await.expect("started"), "commands.7.txt").await;
}

/// Runs the commands of a golden file. `echo 'TEXT' | bosingak …` gives a command its standard input, and
/// `let NAME POINTER` makes `$NAME` stand for the text at a JSON pointer in the previous output. `$dir` is an empty
/// directory, and `append FILE LINE…` adds lines to a file.
async fn replay(world: World, file: &str) {
    let mut said = BTreeMap::from(future_times(&world).await);
    let dir = tempfile::tempdir().expect("a directory");
    said.insert("dir".into(), dir.path().display().to_string());
    let kept = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/golden").join(file);
    let mut exchanges = Exchanges::of(kept, ANY);
    let mut previous = Value::Null;
    while let Some(request) = exchanges.next_request() {
        let request = said.iter().rev().fold(request, |text, (name, value)| text.replace(&format!("${name}"), value));
        let words = words(&request);
        let words: Vec<&str> = words.iter().map(String::as_str).collect();
        let answer = match words[..] {
            ["bosingak", ref arguments @ ..] => printed(&world, arguments, "").await,
            ["echo", input, "|", "bosingak", ref arguments @ ..] => printed(&world, arguments, input).await,
            ["let", name, pointer] => {
                let value = previous["printed"][0].pointer(pointer).and_then(Value::as_str);
                said.insert(name.into(), value.unwrap_or_else(|| panic!("{request}: not in {previous}")).into());
                Value::Null
            }
            ["append", file, ref lines @ ..] => {
                let mut file = File::options().append(true).create(true).open(file).expect("opened");
                writeln!(file, "{}", lines.join("\n")).expect("written");
                Value::Null
            }
            ["pay", gift, won] => {
                let payment = world.pay(gift, won.parse().expect("won")).expect("paid");
                said.insert("paymentKey".into(), payment.payment_key);
                Value::Null
            }
            ["pass", hours] => {
                let by = SignedDuration::from_hours(hours.parse().expect("hours"));
                world.clock().advance_by(by).await.expect("moved");
                said.extend(future_times(&world).await);
                Value::Null
            }
            ["take", address] => {
                let link = world.links(address).pop().expect("a link");
                said.insert("code".into(), world.accept(&link).await.expect("accepted"));
                said.insert("link".into(), link);
                Value::Null
            }
            _ => panic!("{request}"),
        };
        let portable = answer.to_string().replace(&said["dir"], "$dir");
        exchanges.answered(&serde_json::from_str(&portable).expect("JSON"));
        previous = answer;
    }
    exchanges.done();
    world.end().await.expect("ends");
}

/// Returns the values of `$tomorrow` and `$nextYear`, which follow the virtual clock.
async fn future_times(world: &World) -> [(String, String); 2] {
    let now = world.clock().now().await.expect("a time");
    let in_days = |days: i64| format!("{:.0}", now + SignedDuration::from_hours(24 * days));
    [("tomorrow".into(), in_days(1)), ("nextYear".into(), in_days(365))]
}

/// Returns the exit code and the output. JSON keeps its structure. Text becomes a set of words, because people do not
/// depend on its layout.
async fn printed(world: &World, arguments: &[&str], input: &str) -> Value {
    let (code, out) = bosingak(world, arguments, input).await;
    let documents = serde_json::Deserializer::from_str(&out).into_iter::<Value>();
    let printed: Value = match documents.collect::<Result<Vec<Value>, _>>() {
        Ok(documents) if arguments.contains(&"-o") => {
            documents.into_iter().map(timeless).collect::<Vec<Value>>().into()
        }
        _ => {
            let words = out.split_whitespace().filter(|word| !word.contains(|c: char| c.is_ascii_digit()));
            let mut words: BTreeSet<&str> = words.collect();
            // Apart from the names of options, a completion script is the generated code of a library.
            if arguments[0] == "completion" {
                words.retain(|word| word.starts_with("--") && word.ends_with(char::is_alphabetic));
            }
            words.into_iter().map(|word| (word.to_owned(), json!(1))).collect::<Map<_, _>>().into()
        }
    };
    json!({ "exit": code, "printed": printed })
}

/// Runs a command with `input` as its standard input. Returns its exit code and standard output.
async fn bosingak(world: &World, arguments: &[&str], input: &str) -> (i32, String) {
    let mut command = cli::command(&format!("bosingak --address {}", world.addresses()[0]));
    let printed = cli::run(command.args(arguments), input, Duration::from_secs(60)).await;
    eprint!("{}", printed.error);
    (printed.code, printed.out)
}

/// Replaces timestamps, generated ids and measured usage, which differ between runs.
fn timeless(value: Value) -> Value {
    match value {
        Value::String(text) if text.parse::<jiff::Timestamp>().is_ok() => "a moment".into(),
        Value::String(text) if text.starts_with("u_") => "a user id".into(),
        // The number at its end derives from a log index.
        Value::String(text) if text.starts_with("bosingak.gift.") => text.trim_end_matches(char::is_numeric).into(),
        Value::Array(items) => Value::Array(items.into_iter().map(timeless).collect()),
        Value::Object(usage) if usage.contains_key("writtenBytes") => {
            Value::Object(usage.into_iter().map(|(name, _)| (name, "a figure".into())).collect())
        }
        Value::Object(fields) => Value::Object(fields.into_iter().map(|(name, of)| (name, timeless(of))).collect()),
        value => value,
    }
}

/// Splits a line into words as a shell does. Supports only spaces and single quotes.
fn words(line: &str) -> Vec<String> {
    let parts = line.split('\'').enumerate();
    let words = parts.flat_map(|(at, part)| match at % 2 {
        0 => part.split_whitespace().map(str::to_owned).collect(),
        _ => vec![part.to_owned()],
    });
    words.collect()
}
