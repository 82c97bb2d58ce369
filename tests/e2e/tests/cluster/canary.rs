//! Canaries detect a node that runs and responds but fires nothing.

use e2e::{PATIENCE, Scene};
use harness::cluster::Options;
use harness::wait;

/// Without a majority nothing fires, although the remaining node still responds. It reports overdue canaries both for
/// its own partitions and for those that other nodes led. The canaries recover when the other nodes resume.
///
/// Fails if a leader resets the canary age although no canary completed, or if the age that another leader last
/// reported stops growing.
#[tokio::test]
async fn a_node_without_a_majority_reports_that_nothing_fires() {
    let mut scene = Scene::with(Options::default().with("canary.interval", "\"1s\"")).await.unwrap();
    let overdue = async |scene: &Scene| {
        let status = scene.cluster.status(1).await.map_err(|status| status.to_string())?;
        let ages: Vec<_> = status
            .partitions
            .iter()
            .map(|partition| (partition.canary_age.map(|age| age.seconds), partition.canary_overdue))
            .collect();
        Ok::<_, String>(ages)
    };
    wait::until("canaries of all partitions on node 1", PATIENCE, || async {
        let ages = overdue(&scene).await?;
        if ages.iter().all(|(age, overdue)| age.is_some() && !overdue) { Ok(()) } else { Err(format!("{ages:?}")) }
    })
    .await
    .unwrap();
    scene.cluster.pause(2).unwrap();
    scene.cluster.pause(3).unwrap();
    wait::until("every canary to be overdue", PATIENCE, || async {
        let ages = overdue(&scene).await?;
        if ages.len() == 4 && ages.iter().all(|(_, overdue)| *overdue) { Ok(()) } else { Err(format!("{ages:?}")) }
    })
    .await
    .unwrap();
    let alarms = scene.cluster.status(1).await.unwrap().alarms;
    assert_eq!(alarms.iter().filter(|alarm| alarm.starts_with("partition 1 ")).count(), 1, "{alarms:?}");
    scene.cluster.resume(2).unwrap();
    scene.cluster.resume(3).unwrap();
    wait::until("no canary to be overdue", PATIENCE, || async {
        let ages = overdue(&scene).await?;
        if ages.iter().all(|(_, overdue)| !overdue) { Ok(()) } else { Err(format!("{ages:?}")) }
    })
    .await
    .unwrap();
}
