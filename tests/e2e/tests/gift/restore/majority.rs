//! A restore after two of three nodes are lost.

use std::cell::RefCell;
use std::time::Duration;

use futures::StreamExt;
use proto::v1::{GetRequest, TriggerState};

use super::Site;

/// Fails if a restore ignores log entries newer than the stored rows, picks the older of two logs, or lets a trigger
/// fire before the operator resumes.
#[tokio::test(flavor = "multi_thread")]
async fn the_newest_log_is_restored_and_a_node_joins() {
    let mut site = Site::start(&[]).await;
    let (client, receipts) = (site.client.clone(), RefCell::new(Vec::new()));
    let load = futures::stream::iter(0..).for_each_concurrent(8, async |number| {
        let done =
            client.schedule("load", format!("t-{number}")).after(Duration::from_secs(3_600)).send().await.unwrap();
        receipts.borrow_mut().push((done.id, done.receipt.unwrap()));
    });
    let losses = async {
        let running =
            format!("bosingakd restore --from {} --data new --cluster new", site.cluster.node(1).data().display());
        assert!(site.exits(2, &running).await.contains("in use"));
        for (node, name) in [(2, "stale"), (3, "survivor")] {
            let wanted = receipts.borrow().len() + 200;
            site.until("more triggers", async || receipts.borrow().len() >= wanted).await;
            site.cluster.kill(node).unwrap();
            std::fs::rename(site.cluster.node(node).data(), site.path(name)).unwrap();
        }
    };
    tokio::select! {
        () = load => unreachable!("the load has no end"),
        () = losses => {}
    }

    let report = site.restore("--from survivor --from stale").await;
    let get = async |id: &str| client.get(GetRequest { id: id.into(), ..Default::default() }).await.expect(id);
    let held = client.schedule("load", "held").after(Duration::ZERO).send().await.unwrap();
    assert!(held.receipt.unwrap().log_index > report["epoch"].as_u64().unwrap() * 100_000);

    let (node, config) = (site.cluster.node(2), site.cluster.config(2, "join = true\nname = \"new\""));
    let _joined = site.cluster.spawn_with(2, &config).unwrap();
    site.cluster.answering(2).await.unwrap();
    site.exits(0, &format!("bosingak cluster add-node 2 --endpoint {} --peer-endpoint {}", node.client, node.peers))
        .await;
    // The survivor was part of every majority since node 2 died, so nothing is lost.
    for (id, receipt) in receipts.take() {
        assert!(receipt.log_index <= report["partitions"][receipt.partition as usize]["last_index"].as_u64().unwrap());
        get(&id).await;
    }
    assert_eq!(get("held").await.state(), TriggerState::Scheduled);
    site.exits(0, "bosingak namespace resume *").await;
    assert_eq!(get("held").await.state(), TriggerState::Fired);
}
