//! `SkipEntry`, called with the index and digest that an operator reads in the alarm.

use std::time::Duration;

use proto::admin::v1::SkipEntryRequest;
use proto::admin::v1::recovery_service_client::RecoveryServiceClient;
use tonic::Code;

use crate::support::{One, after, reason, until};

#[tokio::test(flavor = "multi_thread")]
async fn a_partition_delivers_again_after_its_poison_entry_is_skipped() {
    let one = One::start_with(|config| config.partition_count = 1).await;
    let node = one.server.node();
    one.scheduler().schedule(after("before", "work", Duration::ZERO)).await.unwrap();
    let group = node.partitions()[0].raft_group();
    group.propose(group.status().leadership.term, vec![0xff; 3].into()).await.unwrap_err();
    let alarm = until(async || {
        node::health::alarms::without_asking_peers(node).into_iter().find(|alarm| alarm.contains("digest"))
    })
    .await;
    let word_after = |word: &str| alarm.split([' ', ':', '(', ')']).skip_while(|one| *one != word).nth(1).unwrap();
    let skip = async |digest: &str| {
        let request = SkipEntryRequest {
            index: word_after("index").parse().unwrap(),
            digest: digest.into(),
            ..Default::default()
        };
        RecoveryServiceClient::new(one.channel.clone()).skip_entry(request).await
    };

    assert_eq!(reason(skip("9f").await).0, Code::InvalidArgument);
    assert_eq!(reason(skip("00000000").await), (Code::FailedPrecondition, "WRONG_STATE".into()));
    for _ in 0..2 {
        assert_eq!(skip(word_after("digest")).await.unwrap().into_inner().nodes, [1]);
    }
    until(async || one.scheduler().schedule(after("later", "other", Duration::ZERO)).await.ok()).await;
    assert_eq!(one.work("worker", "work").await[0].deliveries().await[0].id, "before");
    one.stop().await;
}
