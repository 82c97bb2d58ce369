//! A gift business beside the triggers: gifts fall due together every few seconds while everything breaks, executors die while they send, and
//! some senders change their minds at the last moment.
//!
//! Gifts are reserved at least ten minutes ahead. So the nodes begin behind the machine's time, and are moved on to it when everything is
//! reserved.

use std::fs::File;
use std::io::Write as _;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use checkers::Violation;
use fakes::solapi;
use fakes::switches::{Mode, Switch};
use gifts::{Midnight, Options, World};
use harness::{Error, Result, caller, clock};
use jiff::Timestamp;
use proto::admin::v1::{AdvanceClockRequest, advance_clock_request::Target};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use tokio::sync::watch;
use tokio::task::JoinHandle;

/// How far the nodes begin behind the machine's time: ten minutes, and as long as it may take to reserve.
const BEHIND: Duration = Duration::from_secs(15 * 60);
/// Gifts that are due at one moment.
const TOGETHER: usize = 20;
/// Of those, how many are taken back around that moment.
const TAKEN_BACK: usize = 3;
/// Between two such moments, unless that would make more of them than [`MOMENTS_MAX`].
const EVERY: Duration = Duration::from_secs(4);
const MOMENTS_MAX: u32 = 450;
/// Until the first of them: about as long as it takes to reserve.
const UNTIL_FIRST: Duration = Duration::from_secs(10);
/// The provider has taken a message, and says so only after so many milliseconds: time to die in.
const SLOW_MS: u64 = 700;
/// The timeout of calls to the provider. The executors' `settle_ms` covers it, as sending only once requires.
const SOLAPI_TIMEOUT: Duration = Duration::from_secs(4);
/// The folder of a run that has the executors' logs and the messages that the providers delivered.
const RECORDS: &str = "gifts";
/// Executors, and what each does at a time.
const EXECUTORS: usize = 3;
const CONCURRENCY: usize = 8;
/// How long everything may take to end once all is healed and due: leases, retries with their pauses, and questions to the provider.
const ENDED_WITHIN: Duration = Duration::from_secs(240);
/// Between two looks at all of them.
const LOOK_EVERY: Duration = Duration::from_millis(500);

/// Gifts that are reserved, and those who send them.
pub struct Gifts {
    world: World,
    midnight: Arc<Midnight>,
    moments: Vec<Timestamp>,
}

/// Gifts that fall due.
pub struct Falling {
    midnight: Arc<Midnight>,
    moments: Vec<Timestamp>,
    stop: watch::Sender<bool>,
    executors: JoinHandle<Result<(World, u32)>>,
    senders: JoinHandle<()>,
}

/// Gifts after the last fault, of which some may still be on their way.
pub struct Healed {
    midnight: Arc<Midnight>,
    moments: Vec<Timestamp>,
    world: World,
    senders: JoinHandle<()>,
    seen: Seen,
}

/// What there was to see.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Seen {
    /// Gifts that were reserved.
    pub gifts: usize,
    /// Of those, sent before the last fault was healed.
    pub meanwhile: usize,
    /// Executors that were killed shortly after gifts fell due.
    pub executors_killed: u32,
}

/// The settings that nodes need for gifts; the first start of each also needs [`behind`].
///
/// # Errors
///
/// When the key cannot be written.
pub fn settings(directory: &Path) -> Result<Vec<(String, String)>> {
    let key = gifts::write_key(directory).map_err(wrong)?;
    Ok(vec![
        ("gift.key_file".to_owned(), format!("{:?}", key.display().to_string())),
        ("gift.link_base".to_owned(), "\"https://gift.example/g/\"".to_owned()),
    ])
}

/// For the first start of a node only: one that comes back is where the others have been moved to.
#[must_use]
pub fn behind() -> (&'static str, String) {
    ("clock.behind", format!("\"{}s\"", BEHIND.as_secs()))
}

/// Copies the executors' logs and the providers' messages from the directory of a run to `kept`.
///
/// # Errors
///
/// When a file cannot be copied.
pub fn keep(directory: &Path, kept: &Path) -> Result<()> {
    // A run without gifts has no such folder.
    for entry in std::fs::read_dir(directory.join(RECORDS)).into_iter().flatten() {
        let entry = entry?;
        std::fs::copy(entry.path(), kept.join(entry.file_name()))?;
    }
    Ok(())
}

/// Writes each message that a provider delivers, with its time and tag, as a line of JSON.
fn record_messages(world: &World, path: &Path) -> Result<()> {
    let file = File::options().create(true).append(true).open(path)?;
    world.fakes().inbox().listen(move |message| {
        let line = serde_json::to_string(message).unwrap_or_default() + "\n";
        if let Err(error) = (&file).write_all(line.as_bytes()) {
            eprintln!("a delivered message was not recorded: {error}");
        }
    });
    Ok(())
}

fn wrong(error: anyhow::Error) -> Error {
    Error(format!("gifts: {error:#}"))
}

/// When gifts fall due in a run of this length that begins now.
fn moments(now: Timestamp, run: Duration) -> Vec<Timestamp> {
    let every = EVERY.max(run / MOMENTS_MAX);
    let count = run.as_millis().div_ceil(every.as_millis()).max(1) as u32;
    // Whole milliseconds, which is what moments of gifts are.
    let first = now.as_millisecond() + UNTIL_FIRST.as_millis() as i64;
    let at = |turn: u32| first + (every * turn).as_millis() as i64;
    (0..count).filter_map(|turn| Timestamp::from_millisecond(at(turn)).ok()).collect()
}

impl Gifts {
    /// Starts executors and providers, and has gifts reserved that fall due while a run of this length lasts.
    ///
    /// # Errors
    ///
    /// When one is refused.
    pub async fn reserve(addresses: Vec<SocketAddr>, run: Duration, directory: &Path) -> Result<Gifts> {
        let records = directory.join(RECORDS);
        std::fs::create_dir_all(&records)?;
        let options = Options {
            executors: EXECUTORS,
            concurrency: CONCURRENCY,
            solapi_timeout: Some(SOLAPI_TIMEOUT),
            logs: Some(records.clone()),
            ..Options::default()
        };
        let world = World::around(addresses, &options).await.map_err(wrong)?;
        record_messages(&world, &records.join("messages.jsonl"))?;
        let moments = moments(Timestamp::now(), run);
        let due = |number: usize| moments[number / TOGETHER];
        let midnight = Midnight::reserve(&world, moments.len() * TOGETHER, due).await.map_err(wrong)?;
        let slow = Switch::new(solapi::NAME, Mode::Slow { ms: SLOW_MS });
        world.fakes().switches().set(slow).await.map_err(|error| Error(error.to_string()))?;
        Ok(Gifts { world, midnight: Arc::new(midnight), moments })
    }

    /// Moves the nodes on to the machine's time, and lets the gifts fall due.
    ///
    /// # Errors
    ///
    /// When a node's clock was not moved.
    pub async fn fall_due(self, seed: u64) -> Result<Falling> {
        let Gifts { world, midnight, moments } = self;
        let moved = world.addresses().into_iter().map(|address| async move {
            let request = AdvanceClockRequest { target: Some(Target::By(clock::duration(BEHIND))) };
            let moved = caller::cluster(caller::channel(&format!("http://{address}"))?).advance_clock(request).await;
            moved.map_err(|status| Error(format!("the clock of {address} was not moved: {status}")))
        });
        futures::future::try_join_all(moved).await?;
        let (stop, stopped) = watch::channel(false);
        let senders = tokio::spawn(change_minds(midnight.clone(), world.client().clone(), moments.clone()));
        let dice = StdRng::seed_from_u64(seed);
        let executors = tokio::spawn(kill_executors(world, moments.clone(), dice, stopped));
        Ok(Falling { midnight, moments, stop, executors, senders })
    }
}

impl Falling {
    /// The last fault was healed: no executor is killed any more, and what was sent until now was sent while things broke.
    ///
    /// # Errors
    ///
    /// When an executor could not be killed or started.
    pub async fn healed(self) -> Result<Healed> {
        self.stop.send_replace(true);
        let (world, executors_killed) = self.executors.await.map_err(ended)??;
        let gifts = self.moments.len() * TOGETHER;
        let seen = Seen { gifts, meanwhile: self.midnight.all_arrived(&world), executors_killed };
        let Falling { midnight, moments, senders, .. } = self;
        Ok(Healed { midnight, moments, world, senders, seen })
    }
}

fn ended(error: tokio::task::JoinError) -> Error {
    Error(format!("gifts: {error}"))
}

impl Healed {
    /// Waits until every gift has ended, and has the checkers look. `clock_error_us`: how far the nodes' clocks may have been off.
    ///
    /// # Errors
    ///
    /// When some do not end, or cannot be read.
    pub async fn end(self, clock_error_us: i64) -> Result<(Seen, Vec<Violation>)> {
        let (world, gifts) = (self.world, self.seen.gifts);
        self.senders.await.map_err(ended)?;
        let last = self.moments.last().map_or(0, |last| last.as_millisecond());
        let within = ENDED_WITHIN + Duration::from_millis(u64::try_from(last - clock::now_ms()).unwrap_or(0));
        harness::wait::until("end of every gift", within, || async {
            tokio::time::sleep(LOOK_EVERY).await;
            match self.midnight.on_their_way(&world).await {
                Ok(0) => Ok(()),
                Ok(left) => Err(format!("{left} of {gifts} have not ended")),
                Err(error) => Err(format!("{error:#}")),
            }
        })
        .await
        .map_err(|error| Error(format!("{error}\n{}", world.logs(20))))?;
        let violations = self.midnight.judge(&world, clock_error_us).await.map_err(wrong)?;
        world.end().await.map_err(wrong)?;
        Ok((self.seen, violations))
    }
}

/// At every other moment an executor dies with what it is sending, and another takes its place.
async fn kill_executors(
    mut world: World,
    moments: Vec<Timestamp>,
    mut dice: StdRng,
    mut stopped: watch::Receiver<bool>,
) -> Result<(World, u32)> {
    let mut killed = 0;
    for moment in moments.into_iter().step_by(2) {
        let after = dice.random_range(0..2 * SLOW_MS as i64);
        tokio::select! {
            () = until(moment.as_millisecond() + after) => {}
            _ = stopped.wait_for(|stopped| *stopped) => break,
        }
        killed += 1;
        world.kill_executor(&format!("executor-{killed}")).map_err(wrong)?;
        world.start_executor(&format!("executor-{}", killed as usize + EXECUTORS)).map_err(wrong)?;
    }
    Ok((world, killed))
}

/// Some take back a gift at the moment at which it is to be sent: whoever is told that it was in time must be right.
async fn change_minds(midnight: Arc<Midnight>, client: client::Client, moments: Vec<Timestamp>) {
    let mut calls = tokio::task::JoinSet::new();
    for (turn, moment) in moments.into_iter().enumerate() {
        for number in 0..TAKEN_BACK {
            let (midnight, client) = (midnight.clone(), client.clone());
            calls.spawn(async move {
                // One before, one at, one after it.
                until(moment.as_millisecond() + 50 * (number as i64 - 1)).await;
                midnight.cancel(&client, turn * TOGETHER + number).await;
            });
        }
    }
    while calls.join_next().await.is_some() {}
}

async fn until(moment_ms: i64) {
    tokio::time::sleep(Duration::from_millis(u64::try_from(moment_ms - clock::now_ms()).unwrap_or(0))).await;
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Red when gifts fall due after the run, or a long run reserves without end.
    #[test]
    fn gifts_fall_due_all_the_time() {
        let now = Timestamp::from_second(1_802_530_800).unwrap();
        let short = moments(now, Duration::from_secs(144));
        assert_eq!((short.len(), short[0].duration_since(now).as_secs()), (36, 10));
        assert_eq!(short[1].duration_since(short[0]).as_secs(), 4);
        let day = moments(now, Duration::from_secs(86_400));
        assert_eq!((day.len(), day[1].duration_since(day[0]).as_secs()), (450, 192));
    }
}
