//! The queues in which the commands of calls wait. A command counts for the namespace whose turn it takes.

use node::fairness::Usage;
use node::time::clock::Clock;
use proto::v1;
use proto::v1::namespace_service_client::NamespaceServiceClient;

use crate::support::{HOUR, One, after, within};

/// Fails if a batch puts several namespaces into one group, or if a pause or its audit entry waits behind a namespace.
#[tokio::test(flavor = "multi_thread")]
async fn each_item_of_a_batch_takes_the_turn_of_its_namespace_and_a_pause_that_of_none() {
    let one = One::single(tempfile::tempdir().unwrap(), Clock::real(), |config| config.partition_count = 1).await;
    let commands =
        || ["a", "b", "default"].map(|name| one.server.node().fairness().account(name).total(Usage::Commands));

    let item = |(number, namespace): (usize, &str)| v1::ScheduleRequest {
        namespace: namespace.into(),
        ..after(&format!("job-{number}"), "t", HOUR)
    };
    let items = ["a", "b", "b"].into_iter().cycle().take(30).enumerate().map(item).collect();
    within(one.scheduler().batch_schedule(v1::BatchScheduleRequest { items })).await.unwrap();
    assert_eq!(commands(), [10, 20, 0]);

    let pause = v1::PauseNamespaceRequest { namespace: "a".into(), reason: "flood".into() };
    within(NamespaceServiceClient::new(one.channel.clone()).pause_namespace(pause)).await.unwrap();
    assert_eq!(commands(), [10, 20, 0]);
    one.stop().await;
}
