//! A series takes its first date from the leader's time, so that time must be the present.

use futures::future::{join_all, try_join_all};
use node::config::Config;
use node::time::clock::Clock;
use node::wire::status::reason_of;
use proto::series::v1::BackfillRequest;
use proto::series::v1::series_service_client::SeriesServiceClient;
use scheduler::time::Delay;
use server::start::Server;

use super::calls::{put, start};
use super::job;
use crate::support::{bind_members, channel, replica, until, within};

/// No two clocks agree, so the leader of the new partition holds its time near 1970 for a second.
#[tokio::test(flavor = "multi_thread")]
async fn a_series_that_is_put_as_a_term_starts_begins_in_the_present() {
    let dir = tempfile::tempdir().expect("a directory");
    let config = |node: u64| Config {
        node_id: node,
        partition_count: 1,
        ..Config::for_tests(dir.path().join(node.to_string()))
    };
    let starting = bind_members((1..=3).map(config)).await.into_iter().map(|(config, listeners)| {
        let behind = Delay::from_secs((config.node_id - 1) * 3_600);
        Server::start(config, listeners, Clock::lagging_by(behind))
    });
    let servers = within(try_join_all(starting)).await.expect("started");
    let mut client = SeriesServiceClient::new(channel(&servers[0].addresses().client.to_string()));
    let response = until(async || client.put_series(put(job("every 60", ""))).await.ok()).await.into_inner();
    let next = response.series.and_then(|series| series.status?.next?.due).expect("a next date");
    assert!(next.seconds > jiff::Timestamp::now().as_second() - 3 * 3_600, "{next}");
    within(join_all(servers.into_iter().map(Server::stop_without_handover))).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn calls_that_depend_on_the_present_are_rejected_while_time_is_held() {
    let (one, client, _) = start().await;
    client.send(put(job("0 9 * * *", "UTC"))).await.expect("put");
    let (mut series, partition) = (SeriesServiceClient::new(one.channel.clone()), replica(one.partition_of("job")));
    let backfill = |from: &str, to: &str| BackfillRequest {
        id: "job".into(),
        name: "again".into(),
        from_time: from.into(),
        to_time: to.into(),
        ..Default::default()
    };
    // An entry or a sample of a clock ends the hold, so each attempt sets it again.
    let hold = || partition.proposer().set_clock_hold_reason(Some("clocks differ".into()));
    let is_held = |status: &tonic::Status| reason_of(status).as_deref() == Some("CLOCK_HELD");
    until(async || {
        hold();
        series.put_series(put(job("0 9 * * *", "UTC"))).await.err().filter(is_held)
    })
    .await;
    until(async || {
        hold();
        series.backfill(backfill("2027-02-14T00:00", "2027-02-15T00:00")).await.err().filter(is_held)
    })
    .await;
    hold();
    series.backfill(backfill("2027-02-10T00:00", "2027-02-11T00:00")).await.expect("these dates are past in any case");
    one.stop().await;
}
