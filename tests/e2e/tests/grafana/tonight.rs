//! The numbers on the Tonight dashboard, before and after a midnight burst of gifts.

use std::time::Duration;

use e2e::Scene;
use harness::wait;
use jiff::Timestamp;
use rig::{Midnight, World};

use crate::dashboards;
use crate::prometheus::Prometheus;

/// The offset of the nodes' clocks. They start a day behind, so that the test can advance them.
const BEHIND: Duration = Duration::from_secs(86_400);
const UNTIL_MIDNIGHT: Duration = Duration::from_secs(3_600);
/// The longest wait between two attempts to send a gift.
const RETRY: Duration = Duration::from_secs(80);

/// Returns an expression that has a result only when the panel shows `number`.
fn shows(panel: &str, number: usize) -> String {
    format!("({}) == {number}", dashboards::expression(&format!("tonight: {panel}")))
}

/// Ten of the gifts have no working channel. `TONIGHT_GIFTS=1000` runs the test with more gifts.
///
/// Fails if a panel sums over replicas, or misses events from before a series appeared.
#[tokio::test]
async fn gifts_are_due_and_then_sent_or_failed() {
    let count = std::env::var("TONIGHT_GIFTS").map_or(30, |text| text.parse().unwrap());
    let directory = tempfile::tempdir().unwrap();
    let options = harness::cluster::Options::default()
        .with("gift.key_file", &format!("{:?}", rig::write_key(directory.path()).unwrap()))
        .with("clock.behind", &format!("\"{}s\"", BEHIND.as_secs()));
    let scene = Scene::with(options).await.unwrap();
    let addresses = scene.cluster.nodes().iter().map(|node| node.client).collect();
    let world = World::around(addresses, &rig::Options::default()).await.unwrap();
    let due = Timestamp::from_second(Timestamp::now().as_second()).unwrap() - BEHIND + UNTIL_MIDNIGHT;
    let (mut prometheus, midnight) =
        tokio::join!(Prometheus::watch(&scene.cluster), Midnight::reserve(&world, count, |_| due));
    let midnight = midnight.unwrap();
    for number in 0..10 {
        world.fakes().solapi().end_with(&format!("010-7000-{number:04}"), "", "1010", true).unwrap();
    }
    for (panel, number) in [("Gifts due", count), ("Due", count), ("Gifts sent", 0), ("Gifts waiting", 0)] {
        prometheus.until(panel, &shows(panel, number)).await;
    }

    world.move_clocks(UNTIL_MIDNIGHT).await.unwrap();
    prometheus.until("gifts that are sent", &shows("Gifts sent", count - 10)).await;
    let ended = async || {
        let left = midnight.on_their_way(&world).await?;
        if left > 0 {
            world.move_clocks(RETRY).await?;
            anyhow::bail!("{left} are left");
        }
        Ok(())
    };
    wait::until("end of the last try", e2e::PATIENCE, ended).await.unwrap();
    for (panel, number) in [("Gifts failed", 10), ("Gifts sent", count - 10), ("Gifts due", 0), ("Gifts waiting", 0)] {
        prometheus.until(panel, &shows(panel, number)).await;
    }
}
