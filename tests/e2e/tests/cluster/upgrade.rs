//! Builds of different feature levels in one cluster (`scheduler::upgrade`). The newer build applies entries
//! differently from the older one.

use checkers::Options as Allowed;
use checkers::history::State;
use e2e::{PATIENCE, Scene, in_ms};
use harness::worker::Act;
use harness::{record, wait};
use proto::admin::v1 as admin;

/// The program built for the next feature level.
const NEXT: &str = "bosingakd-next";
/// The number of triggers scheduled in each round.
const EACH: usize = 50;

/// Returns the active level of each partition and the level of each node's build, as `node` reports them.
async fn levels(scene: &Scene, node: u64) -> Result<(Vec<u32>, Vec<u32>), String> {
    let status = scene.cluster.status(node).await.map_err(|status| status.to_string())?;
    let in_force = status.partitions.iter().map(|partition| partition.feature_level).collect();
    Ok((in_force, status.nodes.iter().map(|node| node.feature_level).collect()))
}

/// Returns the feature levels of the current build, which node 1 must run, and of the next one.
async fn build_levels(scene: &Scene) -> (u32, u32) {
    let level = levels(scene, 1).await.unwrap().1[0];
    (level, level + 1)
}

async fn until_levels(scene: &Scene, in_force: u32, builds: [u32; 3]) {
    for node in 1..=3 {
        wait::until("levels", PATIENCE, || async {
            let seen = levels(scene, node).await?;
            if seen == (vec![in_force; 4], builds.into()) { Ok(()) } else { Err(format!("{seen:?}")) }
        })
        .await
        .unwrap_or_else(|error| panic!("node {node}: {error}"));
    }
}

/// Schedules another `EACH` triggers.
async fn schedule(scene: &Scene, rounds: &mut usize, due_ms: i64) {
    for number in 0..EACH {
        let request = record::request(format!("upgrade-{rounds}-{number}"), "upgrade", due_ms);
        scene.session(1).schedule(request).await.unwrap();
    }
    *rounds += 1;
}

/// Makes a node the leader of partition 0.
async fn lead(scene: &Scene, node: u64) {
    wait::until("transfer", PATIENCE, || async {
        let status = scene.cluster.status(node).await.map_err(|status| status.to_string())?;
        if status.partitions.first().is_some_and(|partition| partition.leader == node) {
            return Ok(());
        }
        let request = admin::TransferLeaderRequest { partition: 0, to: node };
        let asked = scene.caller.send(request);
        asked.await.map(drop).map_err(|problem| problem.to_string())
    })
    .await
    .unwrap();
}

/// Waits until every leader has had time to query the levels of all nodes twice. Triggers due after that time mark the
/// end of the wait.
async fn asked_twice(scene: &Scene, rounds: &mut usize) {
    schedule(scene, rounds, in_ms(5_000)).await;
    scene.finished().await.unwrap();
}

/// A node of the next build joins an older cluster and leads. It must keep to the level of the other nodes.
///
/// Fails if a leader writes at the level of its own build before it knows the members and their levels.
#[tokio::test]
async fn a_newer_node_joins_and_waits_for_the_others() {
    let mut scene = Scene::three().await.unwrap();
    let _worker = scene.worker("e1", "upgrade", |_| Act::Succeed).await.unwrap();
    let (level, next) = build_levels(&scene).await;
    let joiner = scene.cluster.start_joiner_build(NEXT).await.unwrap();
    scene.add_node(joiner).await;
    lead(&scene, joiner).await;
    let mut rounds = 0;
    asked_twice(&scene, &mut rounds).await;
    for node in 1..=joiner {
        let (in_force, builds) = levels(&scene, node).await.unwrap();
        assert_eq!((in_force, builds), (vec![level; 4], vec![level, level, level, next]), "node {node}");
        let status = scene.cluster.status(node).await.unwrap();
        assert!(!status.alarms.iter().any(|alarm| alarm.contains("halted")), "{:?}", status.alarms);
    }
    scene.verdict(&Allowed::default()).await;
}

/// Upgrades the nodes one at a time under load. The old level stays active, under any leader, until the last node is
/// upgraded. If a node is later downgraded, it halts and reports why, and the others keep serving.
///
/// Fails if a leader writes at the level of its own build or does not query the other nodes, or if an old build loads
/// rows of a level that it does not know.
#[tokio::test]
async fn a_cluster_switches_to_a_new_level_after_its_last_upgrade() {
    let mut scene = Scene::three().await.unwrap();
    let _worker = scene.worker("e1", "upgrade", |_| Act::Succeed).await.unwrap();
    let (level, next) = build_levels(&scene).await;
    until_levels(&scene, level, [level; 3]).await;
    let mut rounds = 0;
    let mut builds = [level; 3];
    for node in 1..=3 {
        schedule(&scene, &mut rounds, in_ms(1_500)).await;
        scene.cluster.terminate(node).unwrap();
        scene.cluster.spawn_build(node, NEXT).unwrap();
        scene.cluster.ready().await.unwrap();
        builds[node as usize - 1] = next;
        let in_force = if builds == [next; 3] { next } else { level };
        // Let the upgraded node lead, because it is the one that could raise the level too early.
        lead(&scene, node).await;
        schedule(&scene, &mut rounds, in_ms(500)).await;
        if in_force == level {
            asked_twice(&scene, &mut rounds).await;
        }
        until_levels(&scene, in_force, builds).await;
    }

    // Downgrade one node.
    scene.cluster.terminate(3).unwrap();
    scene.cluster.spawn(3).unwrap();
    let alarm = wait::until("alarm of the old build", PATIENCE, || async {
        let status = scene.cluster.status(3).await.map_err(|status| status.to_string())?;
        let halted: Vec<String> = status.alarms.into_iter().filter(|alarm| alarm.contains("halted")).collect();
        if halted.len() == 4 { Ok(halted) } else { Err(format!("{halted:?}")) }
    });
    for alarm in alarm.await.unwrap() {
        assert!(alarm.contains(&format!("feature level {next}, this build has {level}")), "{alarm}");
    }
    schedule(&scene, &mut rounds, in_ms(200)).await;
    scene.cluster.terminate(3).unwrap();
    scene.cluster.spawn_build(3, NEXT).unwrap();
    scene.cluster.ready().await.unwrap();
    until_levels(&scene, next, [next; 3]).await;
    scene.finished().await.unwrap();
    let verdict = scene.verdict(&Allowed::default()).await;
    // A verdict that is lost with its leader is not counted as a completion, so count the triggers instead.
    assert_eq!(verdict.checked.final_reads, EACH * rounds);
    assert!(scene.recorder.look(|history| history.final_reads.values().all(|read| read.state == State::Completed)));
}
