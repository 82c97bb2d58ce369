//! `restore --partitions`: the data of the releases, which have two partitions, give the recorded answers from eight.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

use golden::Exchanges;
use node::replica::machine::StoreReadAdapter;
use proto::v1::scheduler_service_client::SchedulerServiceClient;
use scheduler::read;
use scheduler::store::Read;
use serde_json::{Value, json};
use server::restore::{Error, Options};

use super::caller::Caller;
use super::nodes::Setup;
use super::recordings::{ANY_AFTER_WRITES, ANY_IN_RECORDS, END, RELEASE_2, remove_unstable};
use super::{ANY, as_released, golden_file};
use crate::golden::files::unpack;
use crate::http::life;
use crate::http::support::{reason, until, within};

const PARTITIONS: u32 = 8;
const SPLIT: Options = Options { partitions: Some(PARTITIONS), planned: false, gift_key_lost: false, placement: None };
const PLANNED: Options = Options { partitions: Some(PARTITIONS), planned: true, gift_key_lost: false, placement: None };
/// Lists that are in the order of their partitions.
const LISTS: &[&str] = &["gifts", "orders", "products", "sales", "series", "shops", "triggers"];

#[tokio::test(flavor = "multi_thread")]
async fn a_backup_is_restored_into_eight_partitions_with_a_matching_ledger() {
    let dir = RELEASE_2.unpacked();
    let manifest: Value = serde_json::from_slice(&fs::read(dir.path().join("backup/BACKUP.json")).expect("recorded"))
        .expect("a manifest");
    restore_in(dir.path(), "backup", "split", SPLIT, END).expect("restored");
    let mut caller = start(dir.path(), END).await;

    let time = manifest["time"].as_str().expect("a time");
    let report = caller.http.get(&format!("/v1/namespaces/default/reconciliation?asOf={time}")).await.json;
    for account in ["captured", "held", "in_transit", "delivered", "refunded", "wallet"] {
        let recorded = manifest["accounts"]["default"][format!("{account}_won")].as_i64().expect("a sum");
        assert_eq!(report["total"][format!("{}Won", account.replace("_t", "T"))], recorded, "{account}");
    }
    replay(&mut caller, "records.2.txt", ANY_IN_RECORDS, &[]).await;
    replay(&mut caller, "restored.2.txt", &[ANY, ANY_AFTER_WRITES].concat(), &[]).await;
    caller.nodes.stop().await;
}

/// Covers sessions, line tokens, held seats, vouchers, wallets, request ids, series, debounce, quotas and payloads.
#[tokio::test(flavor = "multi_thread")]
async fn every_business_continues_after_two_planned_doublings() {
    let dir = RELEASE_2.unpacked();
    restore_in(dir.path(), "data", "four", Options { partitions: Some(4), ..PLANNED }, END).expect("restored");
    restore_in(dir.path(), "four", "split", PLANNED, END).expect("restored");
    let mut caller = start(dir.path(), END).await;
    resume(&mut caller).await;
    // The list of namespaces now has the settings of `*`.
    replay(&mut caller, "exchanges.2.txt", &[ANY, ANY_AFTER_WRITES].concat(), &["GET /v1/namespaces"]).await;
    caller.nodes.stop().await;
}

/// Covers gifts in every state with their links and codes, products, shops, dead letters and ended triggers.
#[tokio::test(flavor = "multi_thread")]
async fn gifts_of_the_first_release_continue_after_a_planned_split() {
    let dir = tempfile::tempdir().expect("a directory");
    unpack(&fs::read_to_string(golden_file("business.1.txt")).expect("a golden file"), dir.path());
    restore_in(dir.path(), "data", "split", PLANNED, life::END).expect("restored");
    let mut caller = start(dir.path(), life::END).await;
    resume(&mut caller).await;
    // These answers depend on the number of partitions, on their order, or on their times.
    let skipped = [
        "GET /v1/cluster",
        "GET /v1/namespaces/default/triggers/slow-2",
        "bosingak.admin.v1.ClusterService/Status {}",
        r#"bosingak.gift.v1.GiftService/ListGifts {"senderId":"kim","pageSize":2}"#,
        "GET /v1/namespaces/default/reconciliation",
        "bosingak.payment.v1.PaymentService/Reconcile {}",
    ];
    // The resume advances the time of all partitions, so a rate limit may have released one more trigger.
    // The virtual clock also stops more often, so the gift that was being sent may arrive earlier.
    let any = [ANY, &["asOf", "at", "fired", "scheduled"]].concat();
    replay(&mut caller, "exchanges.1.txt", &any, &skipped).await;
    caller.nodes.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn limits_are_divided_calendars_are_copied_and_old_watches_are_stale() {
    let dir = RELEASE_2.unpacked();
    let root = dir.path().to_owned();
    let Caller { nodes, http, channel, .. } = Caller::start(RELEASE_2.setup(&root)).await;
    let limits = json!({ "limits": { "ratePerSecond": 100, "maxConcurrency": 20 } });
    assert_eq!(http.patch("/v1/namespaces/default/topics/carts", limits).await.status, 200);
    let days = json!({ "days": [{ "date": "2031-05-04" }] });
    // Calendars need the new feature level, which the node reaches soon after its start.
    let put = async || http.put("/v1/namespaces/default/calendars/office", days.clone()).await.status;
    until(async || (put().await == 200).then_some(())).await;
    let mut scheduler = SchedulerServiceClient::new(channel);
    let mut watch = within(scheduler.watch(proto::v1::WatchRequest::default())).await.expect("a watch");
    let cursor = until(async || {
        let event = watch.get_mut().message().await.expect("no error").expect("an event");
        Some(event.cursor).filter(|cursor| !cursor.is_empty())
    });
    let cursor = cursor.await;
    drop(watch);
    nodes.stop().await;

    restore_in(&root, "data", "split", PLANNED, END + 60_000).expect("restored");
    let shares = each_partition(&root.join("split"), |rows| {
        let settings = read::topic_by_name(rows, "default", "carts").expect("readable").expect("a topic").settings;
        (settings.rate_milli_per_second, settings.concurrency_per_partition)
    });
    assert_eq!(shares.iter().map(|(rate, _)| rate).sum::<u64>(), 100_000, "{shares:?}");
    assert_eq!(shares.iter().map(|(_, concurrency)| concurrency).sum::<u32>(), 20, "{shares:?}");
    let versions = each_partition(&root.join("split"), |rows| {
        business::calendar::get_or_empty(rows, "default", "office").expect("readable").version
    });
    // Partition 1 may have been stopped before it had copied the calendar.
    assert_eq!(versions.into_iter().step_by(2).collect::<Vec<_>>(), [1; 4]);

    let caller = start(dir.path(), END + 60_000).await;
    let resumed = async {
        let request = proto::v1::WatchRequest { cursor, ..Default::default() };
        let mut events = SchedulerServiceClient::new(caller.channel.clone()).watch(request).await?.into_inner();
        while events.message().await?.is_some() {}
        Ok::<(), tonic::Status>(())
    };
    assert_eq!(reason(within(resumed).await).1, "STALE_CURSOR");
    caller.nodes.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_split_that_was_interrupted_is_repeated_with_the_same_rows() {
    let dir = RELEASE_2.unpacked();
    let root = dir.path();
    restore_in(root, "backup", "split", SPLIT, END).expect("restored");
    let digests = || each_partition(&root.join("split"), |rows| read::digest(rows).expect("readable"));
    let first = digests();
    assert_eq!(first.len(), PARTITIONS as usize);

    // A killed restore leaves its marker, children that have rows, and the copy of a parent.
    fs::write(root.join("split/RESTORING"), "").expect("written");
    fs::create_dir_all(root.join("split/state/9/rows-1")).expect("created");
    fs::write(root.join("split/state/9/rows-1/000099.log"), "torn").expect("written");
    restore_in(root, "backup", "split", SPLIT, END).expect("restored");
    assert_eq!(digests(), first);
    assert_eq!(fs::read_dir(root.join("split/state")).expect("a directory").count(), PARTITIONS as usize);
}

#[tokio::test(flavor = "multi_thread")]
async fn wrong_counts_and_a_planned_restore_of_a_running_cluster_are_rejected() {
    let dir = RELEASE_2.unpacked();
    let counts = [0, 1, 3, 6, 2_048, u32::MAX].map(|count| Options { partitions: Some(count), ..SPLIT });
    let cases =
        counts.into_iter().map(|options| (options, "--partitions: expected the source's 2 times a power of two"));
    for (options, expected) in cases.chain([(PLANNED, "--planned: expected a backup that was taken after")]) {
        let error = restore_in(dir.path(), "backup", "split", options.clone(), END).expect_err("rejected");
        assert!(error.exit_code() == 2 && error.to_string().starts_with(expected), "{options:?}: {error}");
        assert!(!dir.path().join("split").exists());
    }
}

/// Restores one directory below `root` into another, whose name is also that of the new cluster.
fn restore_in(root: &Path, from: &str, to: &'static str, options: Options, now: u64) -> Result<(), Error> {
    setup(root, to, now).restore(&[from], options)
}

/// Starts a node on the directory `split`.
async fn start(root: &Path, now: u64) -> Caller {
    Caller::start(setup(root, "split", now)).await
}

fn setup(root: &Path, name: &'static str, now: u64) -> Setup {
    Setup { root: root.into(), name, data: vec![name], partitions: PARTITIONS, now, recording: None }
}

async fn resume(caller: &mut Caller) {
    assert_eq!(caller.ask("POST /v1/namespaces/*/resume {}").await["status"], 200);
}

/// Replays a file of recorded exchanges, except for the `skipped` requests.
async fn replay(caller: &mut Caller, file: &str, any: &[&'static str], skipped: &[&str]) {
    let mut exchanges = Exchanges::of(golden_file(file), &[any, &["partition", "epoch"]].concat()).sorting_by_id(LISTS);
    while let Some(request) = exchanges.next_request() {
        if skipped.contains(&request.as_str()) {
            continue;
        }
        // Shows where a run that timed out has stopped.
        println!("{file}: {request}");
        if request.contains("reconciliation?asOf=2031-03-05") {
            // Without canaries, idle partitions reach that time only with a change that goes to all of them.
            assert_eq!(caller.ask(r#"POST /v1/namespaces/idle/pause {"reason":"test"}"#).await["status"], 200);
        }
        let mut answer = as_released_in(file, &request, caller.ask(&request).await);
        if let Some(id) = answer.pointer_mut("/body/userId").filter(|_| request.contains("/users {")) {
            *id = "a new user id".into();
        }
        exchanges.answered(&answer);
    }
    exchanges.done();
}

fn as_released_in(file: &str, request: &str, mut answer: Value) -> Value {
    if file.ends_with(".1.txt") {
        return as_released(request, answer);
    }
    remove_unstable(&mut answer);
    answer
}

/// Reads each partition of a data directory, in order.
fn each_partition<T>(dir: &Path, read: impl Fn(&dyn Read) -> T) -> Vec<T> {
    let mut found = BTreeMap::new();
    raft::verify::check_directory(dir, &mut |_| {}, &mut |partition| {
        found.insert(partition.number, read(&StoreReadAdapter(partition.store)));
    })
    .expect("a data directory");
    found.into_values().collect()
}
