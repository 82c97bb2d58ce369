//! The first part of the demo: a prepared burst of gifts at midnight, on a clock that runs at its normal speed.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use harness::wait;
use jiff::{SignedDuration, Timestamp};
use rig::{Books, Midnight, Options, Time, World};
use tokio::time::Instant;

use super::timeline::say;

/// Enough for each partition to prepare its gifts, and few enough for an unoptimized build.
const GIFTS: usize = 2_000;
const PARTITIONS: u32 = 4;
/// The time limit of each step. A demo often shares its machine with a compiler.
const STEP_WITHIN: Duration = Duration::from_secs(120);
/// The clocks skip to this time before midnight to prepare the gifts.
const PREPARING_LEAD: SignedDuration = SignedDuration::from_mins(30);
/// The clocks run without a skip from this time before midnight.
const COUNTDOWN: SignedDuration = SignedDuration::from_secs(4);
const PROGRESS_INTERVAL: Duration = Duration::from_millis(250);
const BAR_WIDTH: usize = 40;

/// The nodes' clocks, which run behind the machine's, so that a past midnight is still to come.
struct Clocks {
    behind: SignedDuration,
}

impl Clocks {
    fn now(&self) -> Timestamp {
        Timestamp::now() - self.behind
    }

    async fn skip_to(&mut self, world: &World, time: Timestamp) -> Result<()> {
        let step = time.duration_since(self.now());
        self.behind -= step;
        world.move_clocks(step.try_into()?).await
    }
}

/// Starts a cluster of its own, sends the burst, and checks that each gift arrived once.
pub async fn play(call_timeout: Duration) -> Result<()> {
    let midnight = Timestamp::now().in_tz("Asia/Seoul")?.start_of_day()?.timestamp();
    let noon = midnight - SignedDuration::from_hours(12);
    let mut clocks = Clocks { behind: SignedDuration::from_secs(Timestamp::now().duration_since(noon).as_secs()) };
    let mut world = World::start(Options {
        time: Time::Real,
        partitions: Some(PARTITIONS),
        executors: 0,
        settings: vec![
            ("clock.behind".into(), format!("\"{}s\"", clocks.behind.as_secs())),
            // The ledger of an idle partition advances only with its canaries.
            ("canary.interval".into(), "\"1s\"".into()),
        ],
        solapi_timeout: Some(Duration::from_secs(10)),
        call_timeout,
        is_quiet: true,
        ..Options::default()
    })
    .await?;
    world.start_default_executor("executor")?;
    world.at_work().await?;

    say("A midnight in real time: three nodes, one executor and fake providers.");
    say(&format!("12:00:00     {GIFTS} senders pay, and reserve their gifts for midnight"));
    let gifts = Midnight::reserve(&world, GIFTS, |_| midnight).await?;
    clocks.skip_to(&world, midnight - PREPARING_LEAD).await?;
    say("23:30:00     the nodes prepare the links and codes");
    wait_until_prepared(&world).await?;
    clocks.skip_to(&world, midnight - COUNTDOWN).await?;
    say("23:59:56     from here on, the clock skips nothing");
    tokio::time::sleep(midnight.duration_since(clocks.now()).try_into().unwrap_or_default()).await;
    show_progress(&world, &gifts, &clocks).await?;

    let all_recorded = || async {
        match gifts.on_their_way(&world).await {
            Ok(0) => Ok(()),
            other => Err(other),
        }
    };
    wait::until("the record of every gift", STEP_WITHIN, all_recorded).await?;
    ensure!((0..GIFTS).all(|number| gifts.arrived(&world, number) == 1), "a gift did not arrive exactly once");
    let ledger = world.ledger_after(clocks.now()).await?;
    let differences = Books::new(ledger, &world.fakes().toss().ledger(0)).differences();
    ensure!(differences.is_empty(), "the ledger differs from the provider's: {differences:?}");
    say("Each gift arrived once, and the ledger matches the payment provider's.\n");
    world.end().await
}

async fn wait_until_prepared(world: &World) -> Result<()> {
    let all_prepared = || {
        let prepared_partitions = world.logs(1_000).matches("prepared gifts").count();
        std::future::ready(if prepared_partitions >= PARTITIONS as usize { Ok(()) } else { Err(prepared_partitions) })
    };
    Ok(wait::until("prepared gifts in each partition", STEP_WITHIN, all_prepared).await?)
}

/// Prints a line whenever further gifts have arrived, until all have.
async fn show_progress(world: &World, gifts: &Midnight, clocks: &Clocks) -> Result<()> {
    let deadline = Instant::now() + STEP_WITHIN;
    let mut shown = None;
    while shown < Some(GIFTS) {
        let arrived = gifts.all_arrived(world).min(GIFTS);
        if shown.replace(arrived) != Some(arrived) {
            let time =
                clocks.now().in_tz("Asia/Seoul").context("Korea's time zone")?.strftime("%H:%M:%S%.2f").to_string();
            let bar = "█".repeat(arrived * BAR_WIDTH / GIFTS);
            say(&format!("{time}  {bar:·<BAR_WIDTH$} {arrived} gifts on phones"));
        }
        ensure!(Instant::now() < deadline, "only {arrived} gifts arrived\n{}", world.logs(20));
        tokio::time::sleep(PROGRESS_INTERVAL).await;
    }
    Ok(())
}
