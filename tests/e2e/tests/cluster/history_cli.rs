//! Asks `bosingak` what has happened to jobs.

use e2e::cli::{self, Printed, expect};
use e2e::{PATIENCE, Scene};
use harness::cluster::Options;
use harness::wait;
use serde_json::Value;

async fn run(scene: &Scene, line: &str) -> Printed {
    let printed = cli::bosingak(scene, &line.split(' ').collect::<Vec<_>>()).await;
    assert_eq!(printed.code, 0, "{line}: {}", printed.text());
    printed
}

async fn json(scene: &Scene, line: &str) -> Value {
    cli::json(scene, &line.split(' ').collect::<Vec<_>>()).await
}

/// Runs a shell command for `count` attempts, in an executor named `TOPIC-worker`.
async fn work(scene: &Scene, topic: &str, count: u32, command: &str) {
    let line = format!("executor run --topic {topic} --name {topic}-worker --count {count} --exec");
    cli::json(scene, &line.split(' ').chain([command]).collect::<Vec<_>>()).await;
}

#[tokio::test]
async fn the_cli_shows_what_happened_to_jobs() {
    let scene = Scene::with(Options { nodes: 1, ..Options::default() }).await.unwrap();
    tokio::join!(
        jobs_of_a_customer(&scene),
        failures_across_a_requeue(&scene),
        a_retry_behind_a_backlog(&scene),
        a_dropped_dead_letter(&scene),
        a_running_job(&scene),
        runs_of_a_series(&scene),
        a_topic_without_history(&scene),
    );
}

async fn jobs_of_a_customer(scene: &Scene) {
    expect(scene, "topic update mail --history full", 0, &["HISTORY          full"]).await;
    for (id, customer) in [("first", 42), ("other", 7), ("second", 42)] {
        run(scene, &format!("trigger schedule --topic mail --id {id} --in 0s -l customer={customer} --payload hi"))
            .await;
    }
    work(scene, "mail", 3, "true").await;

    let search = "trigger list --topic mail -l customer=42 -q";
    assert_eq!(run(scene, &format!("{search} --history")).await.text(), "second\nfirst\n");
    assert_eq!(run(scene, &format!("{search} --state completed --order time")).await.text(), "first\nsecond\n");
    assert_eq!(run(scene, &format!("{search} --order time")).await.text(), "first\nsecond\n");
    let pending = format!("{search} --state scheduled --state fired");
    assert_eq!(run(scene, &pending).await.text(), "");

    expect(scene, "trigger get first", 0, &["LABELS       customer=42", "PAYLOAD      hi"]).await;
    expect(scene, "trigger explain first", 0, &["by mail-worker", "customer=42"]).await;
    let plain = json(scene, "trigger get first").await;
    assert!(plain.get("history").is_none() && plain["payload"] == "", "{plain}");
    assert_eq!(json(scene, "trigger get first --history").await["payloadText"], "hi");

    let copy = json(scene, "trigger run-again first --request-id case-1").await;
    let copy_id = copy["id"].as_str().unwrap();
    expect(scene, "trigger run-again first --request-id case-1", 0, &[copy_id, "scheduled before"]).await;
    assert_eq!(run(scene, &pending).await.out, format!("{copy_id}\n"));
    work(scene, "mail", 1, r#"test "$(cat)" = hi || exit 65"#).await;
    run(scene, &format!("trigger wait {copy_id}")).await;
}

async fn failures_across_a_requeue(scene: &Scene) {
    run(scene, "topic update flaky --max-attempts 3 --initial-backoff 1ms").await;
    run(scene, "trigger schedule --topic flaky --id flaky --in 0s --payload hi").await;
    work(scene, "flaky", 3, "echo full-$BOSINGAK_ATTEMPT >&2; false").await;
    run(scene, "dead-letter requeue flaky").await;
    work(scene, "flaky", 1, "true").await;

    let failures = ["full-1", "full-2", "full-3", "on flaky-worker (dead-lettered)"];
    expect(scene, "trigger get flaky", 0, &[&failures[..], &["COMPLETED", "NOT KEPT     payload"]].concat()).await;
    expect(scene, "trigger get flaky", 0, &["including any prefetching", "FAILED IN    1: ", "REQUEUED     3: 2"])
        .await;
    expect(scene, "trigger explain flaky", 0, &failures).await;
    assert_eq!(json(scene, "trigger explain flaky").await["findings"].as_array().unwrap().len(), 1);
    expect(scene, "trigger list --topic flaky --history", 0, &["  3  ", "full-3"]).await;
    expect(scene, "trigger run-again flaky", 4, &["the payload was not kept"]).await;
}

async fn a_retry_behind_a_backlog(scene: &Scene) {
    run(scene, "topic update patient --initial-backoff 1h --max-backoff 1h").await;
    run(scene, "trigger schedule --topic patient --id failed-once --in 0s").await;
    work(scene, "patient", 1, "echo try-later >&2; false").await;
    run(scene, "trigger schedule --topic patient --id untried --in 0s").await;

    assert_eq!(run(scene, "trigger list --topic patient --retrying -q").await.out, "failed-once\n");
    expect(scene, "trigger list --topic patient --retrying", 0, &["LAST ERROR", "try-later"]).await;
}

async fn a_dropped_dead_letter(scene: &Scene) {
    run(scene, "trigger schedule --topic broken --id broken --in 0s").await;
    work(scene, "broken", 1, "echo no-such-user >&2; exit 65").await;
    run(scene, "dead-letter drop broken --yes").await;

    expect(scene, "trigger get broken", 0, &["DEAD_LETTERED (dropped)"]).await;
    expect(scene, "trigger list --topic broken --history", 0, &["these are dropped: broken"]).await;
    let explained = run(scene, "trigger explain broken").await.out;
    assert!(explained.contains("was dropped at 20") && explained.contains("no-such-user"), "{explained}");
    assert!(!explained.contains("bosingak -n"), "neither a requeue nor a copy is possible: {explained}");
    expect(scene, "dead-letter list --topic brocken", 0, &[r#"has no topic "brocken""#]).await;
    expect(scene, "trigger get broken -n unused", 3, &["namespaces with topics: default"]).await;
}

async fn a_running_job(scene: &Scene) {
    let directory = tempfile::tempdir().unwrap();
    run(scene, "trigger schedule --topic slow --id held --in 0s").await;
    run(scene, "trigger schedule --topic unserved --id waiting --in 0s").await;
    let handler = format!("while test -e {}; do sleep 0.1; done", directory.path().display());
    let inspect = async {
        let listed = wait::until("a running job", PATIENCE, || async {
            let listed = run(scene, "trigger list --running").await.out;
            if listed.contains("slow-worker") { Ok(listed) } else { Err(listed) }
        });
        let listed = listed.await.unwrap();
        assert!(listed.contains("held") && !listed.contains("waiting"), "{listed}");
        for command in ["get", "explain"] {
            expect(scene, &format!("trigger {command} held"), 0, &["slow-worker since at least 2"]).await;
        }
        directory.close().unwrap();
    };
    tokio::join!(work(scene, "slow", 1, &handler), inspect);
    assert_eq!(run(scene, "trigger list --running --topic slow -q").await.out, "");
}

async fn runs_of_a_series(scene: &Scene) {
    run(scene, "series put nightly --topic report --every 366d").await;
    let mut newest_first = String::new();
    for (command, result) in [("true", "COMPLETED, due 20"), ("exit 65", "DEAD_LETTERED, due 20")] {
        let started = json(scene, "series run-now nightly").await;
        newest_first = format!("{}\n{newest_first}", started["triggerId"].as_str().unwrap());
        work(scene, "report", 1, command).await;
        expect(scene, "series get nightly", 0, &[&format!("LAST RESULT   {result}")]).await;
    }
    let shown = run(scene, "series get nightly").await.out;
    assert!(shown.contains("; failure 1"), "{shown}");
    let suggested = shown.lines().find_map(|line| line.strip_prefix("RUNS          bosingak ")).unwrap();
    assert_eq!(run(scene, &format!("{} -q", suggested.replace('\'', ""))).await.text(), newest_first);
}

async fn a_topic_without_history(scene: &Scene) {
    run(scene, "topic update private --history none").await;
    run(scene, "trigger schedule --topic private --id private --in 1h -l customer=9").await;
    run(scene, "trigger cancel private").await;
    expect(scene, "trigger get private", 0, &["NOT KEPT     labels, failures and payload"]).await;
    expect(scene, "trigger list -l customer=9 -q", 5, &["of private that ended were not searched"]).await;
}
