//! After a rolling upgrade, earlier gifts are prepared and sent, and earlier erasures are scrubbed.
//!
//! `./dev upgrade-test` starts the nodes and the first executor from the previous release. Otherwise they are today's
//! programs.

use std::time::Duration;

use anyhow::{Result, ensure};
use harness::process::{Process, Program};
use harness::{Cluster, binary, wait};
use jiff::{SignedDuration, Timestamp};
use proto::gift::v1::GiftState;
use rig::{Midnight, Options, World};

const GIFTS: usize = 60;
const CANCELLED: usize = 5;
const PATIENCE: Duration = Duration::from_secs(90);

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
    let key = format!("{:?}", rig::write_key(folder.path())?);
    let options = harness::cluster::Options::default().with("gift.key_file", &key).with("clock.behind", "\"3h\"");
    let mut cluster = Cluster::prepare(options)?;
    for id in cluster.ids() {
        cluster.spawn_build(id, &binary::released("bosingakd")?.to_string_lossy())?;
    }
    cluster.ready().await?;
    let addresses = cluster.nodes().iter().map(|node| node.client).collect();
    let options = Options { executors: 0, call_timeout: PATIENCE, ..Options::default() };
    let world = World::around(addresses, &options).await?;
    let _executor = start_released_executor(&cluster, &world)?;
    // This is two hours ahead on the nodes' clocks.
    let due = Timestamp::now() - SignedDuration::from_hours(1);
    let midnight = Midnight::reserve(&world, GIFTS, |_| due).await?;

    for id in cluster.ids() {
        cluster.terminate(id)?;
        cluster.spawn_set(id, &[("gift.prepare_from", "1")])?;
        cluster.ready().await?;
    }
    world.move_clocks(Duration::from_mins(90)).await?;
    let are_prepared = || async { Some(prepared(&cluster)).filter(|count| *count < GIFTS).map_or(Ok(()), Err) };
    wait::until("preparation of all gifts", PATIENCE, are_prepared).await?;
    for number in 0..CANCELLED {
        midnight.cancel(world.client(), number).await;
    }

    world.move_clocks(Duration::from_mins(30)).await?;
    let have_ended = || async {
        let left = midnight.on_their_way(&world).await.map_err(|error| error.to_string())?;
        if left == 0 { Ok(()) } else { Err(format!("{left} gifts are left")) }
    };
    wait::until("end of the burst", PATIENCE, have_ended).await?;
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
