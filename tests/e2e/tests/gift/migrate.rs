//! After a rolling upgrade, earlier gifts are prepared and sent, and earlier erasures are scrubbed.
//!
//! `./dev upgrade-test` starts the nodes and the first executor from the previous release. Otherwise they are today's
//! programs.

use std::path::Path;
use std::time::Duration;

use anyhow::{Result, ensure};
use fakes::switches::{Mode, Switch};
use harness::process::{Process, Program};
use harness::{Cluster, binary, wait};
use jiff::{SignedDuration, Timestamp};
use proto::gift::v1::GiftState;
use rig::{Books, Midnight, Options, World};

const GIFTS: usize = 60;
const CANCELLED: usize = 5;
const PATIENCE: Duration = Duration::from_secs(90);

/// Starts nodes of the release, three hours behind the machine's clock.
async fn start_released_nodes(key_folder: &Path) -> Result<Cluster> {
    let key = format!("{:?}", rig::write_key(key_folder)?);
    let options = harness::cluster::Options::default().with("gift.key_file", &key).with("clock.behind", "\"3h\"");
    let mut cluster = Cluster::prepare(options.with("gift.prepare_from", "1"))?;
    for id in cluster.ids() {
        cluster.spawn_build(id, &binary::released("bosingakd")?.to_string_lossy())?;
    }
    cluster.ready().await?;
    Ok(cluster)
}

async fn until_all_have_ended(midnight: &Midnight, world: &World) -> Result<()> {
    let have_ended = || async {
        let left = midnight.on_their_way(world).await.map_err(|error| error.to_string())?;
        if left == 0 { Ok(()) } else { Err(format!("{left} gifts are left")) }
    };
    Ok(wait::until("end of the burst", PATIENCE, have_ended).await?)
}

fn start_released_executor(cluster: &Cluster, world: &World) -> Result<Process> {
    let file = world.gift_file().to_owned();
    Ok(Process::start(Program {
        name: "released".into(),
        binary: binary::released("bosingak-executor")?,
        arguments: vec!["--address".into(), cluster.endpoints().join(",").into(), "--gift".into(), file.clone().into()],
        environment: Vec::new(),
        log: file.with_file_name("released.log"),
        piped: false,
    })?)
}

/// Returns the number of gifts that the leaders report as prepared. A line of their logs has `gifts=N` or `"gifts":N`.
fn prepared(cluster: &Cluster) -> usize {
    let count = |line: &str| {
        let rest = line.rsplit_once("gifts")?.1.trim_start_matches(['"', ':', '=']);
        rest.split(|char: char| !char.is_ascii_digit()).next()?.parse::<usize>().ok()
    };
    cluster.logs(usize::MAX).lines().filter(|line| line.contains("prepared gifts")).filter_map(count).sum()
}

/// Fails if a gift of the release cannot be prepared, or if the release's executor cannot send a prepared gift.
#[tokio::test(flavor = "multi_thread")]
async fn gifts_of_the_release_are_prepared_and_sent_once_by_its_executor() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let mut cluster = start_released_nodes(folder.path()).await?;
    let addresses = cluster.nodes().iter().map(|node| node.client).collect();
    let options = Options { executors: 0, call_timeout: PATIENCE, ..Options::default() };
    let world = World::around(addresses, &options).await?;
    let _executor = start_released_executor(&cluster, &world)?;
    // This is two hours ahead on the nodes' clocks.
    let due = Timestamp::now() - SignedDuration::from_hours(1);
    let midnight = Midnight::reserve(&world, GIFTS, |_| due).await?;

    for id in cluster.ids() {
        cluster.terminate(id)?;
        cluster.spawn(id)?;
        cluster.ready().await?;
    }
    world.move_clocks(Duration::from_mins(90)).await?;
    let are_prepared = || async { Some(prepared(&cluster)).filter(|count| *count < GIFTS).map_or(Ok(()), Err) };
    wait::until("preparation of all gifts", PATIENCE, are_prepared).await?;
    for number in 0..CANCELLED {
        midnight.cancel(world.client(), number).await;
    }

    world.move_clocks(Duration::from_mins(30)).await?;
    until_all_have_ended(&midnight, &world).await?;
    for number in 0..GIFTS {
        let links = world.links(&format!("010-7000-{number:04}"));
        let expected = if number < CANCELLED { (GiftState::Refunded, 0) } else { (GiftState::Sent, 1) };
        assert_eq!((midnight.gift(&world, number).await?.state(), links.len()), expected, "gift {number}");
        for link in links {
            ensure!(world.open(&link).await?.gift.is_some(), "the link of gift {number} does not open");
        }
    }
    let provider = world.fakes().toss().ledger(0);
    assert_eq!((provider.captured_won, provider.refunded_won), (GIFTS as u64 * 4_500, CANCELLED as u64 * 4_500));
    Ok(())
}

/// Fails if a gift that the release has prepared is lost or sent twice by a cluster of mixed builds.
#[tokio::test(flavor = "multi_thread")]
async fn an_upgrade_in_the_middle_of_a_burst_sends_each_gift_once() -> Result<()> {
    const BURST: usize = 400;
    let folder = tempfile::tempdir()?;
    let mut cluster = start_released_nodes(folder.path()).await?;
    let addresses = cluster.nodes().iter().map(|node| node.client).collect();
    let solapi_timeout = Some(Duration::from_secs(3));
    let options =
        Options { executors: 1, concurrency: 4, solapi_timeout, call_timeout: PATIENCE, ..Options::default() };
    let world = World::around(addresses, &options).await?;
    // This is 135 minutes ahead on the nodes' clocks.
    let due = Timestamp::now() - SignedDuration::from_mins(45);
    let midnight = Midnight::reserve(&world, BURST, |_| due).await?;
    world.move_clocks(Duration::from_mins(105)).await?;
    let are_prepared = || async { Some(prepared(&cluster)).filter(|count| *count < BURST).map_or(Ok(()), Err) };
    wait::until("preparation of all gifts", PATIENCE, are_prepared).await?;

    // At four gifts a second, the burst outlasts the upgrade on any machine.
    let provider = |mode| world.fakes().switches().set(Switch::new(fakes::solapi::NAME, mode));
    provider(Mode::Slow { ms: 1_000 }).await?;
    world.move_clocks(Duration::from_mins(30)).await?;
    for id in cluster.ids() {
        let before = midnight.all_arrived(&world);
        let goes_on = || async { Some(midnight.all_arrived(&world)).filter(|now| *now <= before).map_or(Ok(()), Err) };
        wait::until("further gifts", PATIENCE, goes_on).await?;
        cluster.terminate(id)?;
        // A restarted node has forgotten the skips of its clock.
        cluster.set("clock.behind", "\"45m\"");
        cluster.spawn(id)?;
        cluster.ready().await?;
    }
    assert!(midnight.all_arrived(&world) < BURST, "the burst ended before the upgrade");
    provider(Mode::Ok).await?;
    until_all_have_ended(&midnight, &world).await?;
    assert!((0..BURST).all(|number| midnight.arrived(&world, number) == 1));
    let ledger = world.ledger_after(Timestamp::now() - SignedDuration::from_mins(45)).await?;
    assert_eq!(Books::new(ledger, &world.fakes().toss().ledger(0)).differences(), [""; 0]);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn erasures_of_the_release_are_listed_during_an_upgrade_and_scrubbed_after_it() -> Result<()> {
    let release = binary::released("bosingakd")?;
    let mut site = crate::scrub::Site::start(&release.to_string_lossy()).await?;
    site.run(0, "gift erase --sender erased --yes").await?;
    for node in site.cluster.ids() {
        site.cluster.terminate(node)?;
        site.cluster.spawn_build(node, "bosingakd")?;
        site.cluster.ready().await?;
        site.until_listed(&[(1, true, false), (2, true, false), (3, true, false)]).await?;
    }
    site.assert_on_node(1, &crate::scrub::Place::Log);
    site.run(0, "cluster scrub").await?;
    site.assert_gone().await
}
