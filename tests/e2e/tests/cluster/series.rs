//! Series during a failover.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use e2e::{PATIENCE, Scene, in_ms};
use futures::{StreamExt, stream};
use harness::wait;
use harness::worker::Act;
use proto::series::v1::series::Rule;
use proto::series::v1::{ListSeriesRequest, PutSeriesRequest, Series, Template};

const COUNT: usize = 500;

/// Creates or replaces `COUNT` daily series whose first occurrence is at the Unix time `first_s`.
async fn put_all(client: &client::Client, first_s: i64) {
    let start = prost_types::Timestamp { seconds: first_s, nanos: 0 }.to_string().replace('Z', "");
    let put = async |number: usize| {
        let series = Series {
            id: format!("job-{number}"),
            rule: Some(Rule::Every(prost_types::Duration { seconds: 86_400, nanos: 0 })),
            start: start.clone(),
            time_zone: "UTC".into(),
            trigger: Some(Template { topic: "nightly".into(), ..Template::default() }),
            ..Series::default()
        };
        let request = PutSeriesRequest { series: Some(series), ..Default::default() };
        wait::until("a series", PATIENCE, || client.send(request.clone())).await.unwrap();
    };
    stream::iter(0..COUNT).for_each_concurrent(200, &put).await;
}

/// Fails if a new leader does not complete the timers of the old one, or if an occurrence is decided twice.
#[tokio::test]
async fn every_series_runs_once_when_a_leader_dies_just_before() {
    let mut scene = Scene::three().await.unwrap();
    let _worker = scene.worker("e1", "nightly", |_| Act::Succeed).await.unwrap();
    let client = client::Client::connect(scene.cluster.endpoints().join(",")).await.unwrap();
    // The first round measures how long the second one will take on this machine.
    let began = Instant::now();
    put_all(&client, in_ms(3_600_000) / 1_000).await;
    let due_s = in_ms(2 * began.elapsed().as_millis() as i64 + 4_000) / 1_000;
    put_all(&client, due_s).await;
    let leader = scene.cluster.busiest_leader().await.unwrap();
    tokio::time::sleep(Duration::from_millis((due_s * 1_000 - in_ms(500)).max(0) as u64)).await;
    scene.cluster.kill(leader).unwrap();

    let done = |history: &checkers::History| {
        history.completions.iter().map(|one| one.trigger.clone()).collect::<BTreeSet<_>>().len()
    };
    scene.until("all work", PATIENCE, |history| done(history) >= COUNT).await.unwrap();
    assert_eq!(scene.recorder.look(done), COUNT);
    let ran_once = async || {
        let all = client.send(ListSeriesRequest { page_size: 1_000, ..Default::default() }).await?.series;
        let counts = all.iter().filter_map(|series| series.status.as_ref()?.counts);
        let once = counts.filter(|counts| (counts.ran, counts.missed, counts.overlap) == (1, 0, 0)).count();
        anyhow::ensure!(once == COUNT, "{once} have run once");
        Ok(())
    };
    wait::until("the counts", PATIENCE, &ran_once).await.unwrap();
}
