//! Alerts and panels during real faults.

use e2e::{Scene, in_ms};
use harness::record;

use crate::prometheus::Prometheus;
use crate::{dashboards, rules};

/// Returns the expression of an alert, as Prometheus has loaded it.
async fn expression(prometheus: &Prometheus, alert: &str) -> String {
    assert!(rules::alerts().iter().any(|one| one.name == alert), "{alert}");
    let rules = prometheus.rules().await.unwrap();
    let groups = rules["groups"].as_array().unwrap();
    let mut all = groups.iter().flat_map(|group| group["rules"].as_array().unwrap());
    let found = all.find(|rule| rule["name"] == alert).unwrap_or_else(|| panic!("{alert} is not loaded"));
    found["query"].as_str().unwrap().to_owned()
}

/// Waits until each panel shows a value that passes its comparison.
async fn shows(prometheus: &mut Prometheus, panels: &[(&str, &str)]) {
    for (panel, comparison) in panels {
        prometheus.until(panel, &format!("({}) {comparison}", dashboards::expression(panel))).await;
    }
}

async fn shows_no_data(prometheus: &mut Prometheus, panels: &[&str]) {
    for panel in panels {
        prometheus.until(panel, &format!("absent({})", dashboards::expression(panel))).await;
    }
}

/// Alerts detect a topic without executors (while another topic has one), a killed node, and partitions without a
/// leader after two of three nodes are killed.
///
/// Fails if `Delivery` omits lanes whose rows were not read, or if a panel shows a number for an unknown value.
#[tokio::test]
async fn real_faults_change_the_metrics_of_alerts() {
    let mut scene = Scene::three().await.unwrap();
    let mut prometheus = Prometheus::watch(&scene.cluster).await;
    let _worker = scene.worker("e1", "served", |_| harness::worker::Act::Succeed).await.unwrap();
    let nobody = expression(&prometheus, "BosingakNoExecutor").await;
    scene.schedule("served", 8, in_ms(0)).await;
    scene.finished().await.unwrap();
    assert_eq!(prometheus.query(&nobody).await.unwrap(), Vec::<serde_json::Value>::new());

    let healthy = [
        ("tonight: Nodes up", "== 1"),
        ("tonight: Partitions with a leader", "== 1"),
        ("tonight: Executors", "== 1"),
        ("tonight: Topics without an executor", "== 0"),
        ("tonight: Problems in 24 hours", "== 0"),
        ("tonight: Alerts firing", ">= 0"),
        ("overview: Overdue", "== 0"),
    ];
    shows(&mut prometheus, &healthy).await;

    scene.session(1).schedule(record::request("soon-0", "soon", in_ms(1_800_000))).await.unwrap();
    let missing = expression(&prometheus, "BosingakExecutorMissing").await;
    let seen = prometheus.until("sight of work that will be unserved", &missing).await;
    assert!(seen.len() == 1 && seen[0]["metric"]["topic"] == "soon", "{seen:?}");

    scene.session(1).schedule(record::request("unserved-0", "unserved", in_ms(0))).await.unwrap();
    let seen = prometheus.until("sight of unserved work", &nobody).await;
    assert!(seen.len() == 1 && seen[0]["metric"]["topic"] == "unserved", "{seen:?}");
    shows(&mut prometheus, &[("tonight: Topics without an executor", "== 2"), ("overview: Overdue", "== 1")]).await;
    shows(&mut prometheus, &[("tonight: Problems in 24 hours", "== 2")]).await;
    let not_ready = expression(&prometheus, "BosingakNotReady").await;
    let seen = prometheus.until("sight of the verdict's problems", &not_ready).await;
    assert!(seen.iter().any(|it| it["metric"]["topic"] == "soon" && it["metric"]["kind"] == "no_executor"), "{seen:?}");

    let down = expression(&prometheus, "BosingakMembersDown").await;
    scene.cluster.kill(3).unwrap();
    prometheus.until("sight of the dead node", &format!(r#"({down}) and on (node) up{{node="3"}}"#)).await;

    // The last node cannot lead without a majority.
    let leaderless = expression(&prometheus, "BosingakNoLeader").await;
    scene.cluster.kill(2).unwrap();
    prometheus.until("sight of partitions without leader", &leaderless).await;
    shows(&mut prometheus, &[("tonight: Nodes up", "< 0.5"), ("tonight: Partitions with a leader", "== 0")]).await;
    shows_no_data(&mut prometheus, &["overview: Overdue", "tonight: Executors", "tonight: Gifts waiting"]).await;

    scene.cluster.kill(1).unwrap();
    shows(&mut prometheus, &[("tonight: Nodes up", "== 0")]).await;
    shows_no_data(&mut prometheus, &["tonight: Partitions with a leader", "overview: Dispatched on time"]).await;
}
