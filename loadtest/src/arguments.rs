//! Parses and validates the command line before anything is started.

use std::path::PathBuf;
use std::time::Duration;

use clap::{Parser, ValueEnum};

use crate::plan;

/// Runs a load scenario against Bosingak, checks the result, and prints measurements and a verdict.
///
/// Exit code 0 (verdict: good): no trigger was lost, completed twice, fired early, or both cancelled and fired. Unless
/// the scenario kills nodes, at least 99 % of the requests succeeded. Gift scenarios also require 99.9 %, no gift sent
/// twice or with two codes, and matching ledgers. Sale scenarios also require that all units were sold, and none twice.
/// All calls and jobs of a quiet team must succeed, but those of its neighbour may be rejected.
///
/// Exit code 1 (verdict: BAD): one of these checks failed.
///
/// Exit code 2: invalid usage, or the measurement could not be made.
///
/// Exit codes 130 and 143: stopped by SIGINT or SIGTERM. All processes that it started are stopped too.
#[derive(Clone, Debug, Parser)]
#[command(name = "bosingak-loadtest", version)]
pub struct Arguments {
    /// The scenario to run.
    #[arg(value_enum)]
    pub scenario: Scenario,
    /// Number of bosingakd processes to start (default: 3, unless --endpoint is given).
    #[arg(long, value_name = "N", conflicts_with = "endpoint")]
    pub spawn: Option<u64>,
    /// Client endpoint of a running cluster; may be repeated.
    #[arg(long, value_name = "URL")]
    pub endpoint: Vec<String>,
    /// Number of partitions of the started cluster.
    #[arg(long, default_value_t = 4)]
    pub partitions: u32,
    /// Random seed. The same seed gives the same payloads and arrival times.
    #[arg(long, default_value_t = 1)]
    pub seed: u64,
    /// Also write the report to this file, as JSON.
    #[arg(long, value_name = "FILE")]
    pub report: Option<PathBuf>,
    /// Extra delay for every log sync of the started nodes, to simulate a slower disk. Whole milliseconds, such as 2ms.
    #[arg(long, value_parser = duration, default_value = "0ms")]
    pub sync_delay: Duration,
    /// Use TLS between the started nodes and to them (schedule, schedule-stream and schedule-batch only).
    #[arg(long, conflicts_with = "endpoint")]
    pub tls: bool,
    /// Directory for the data of the started nodes. It must be on a real disk, not on tmpfs.
    #[arg(long, value_name = "DIR", default_value = ".")]
    pub dir: PathBuf,
    /// Number of triggers, series, gifts, requests or users, in scenarios with a fixed number (default: by scenario).
    #[arg(long)]
    pub count: Option<u64>,
    /// Duration of the load in seconds, in scenarios that measure a rate.
    #[arg(long, default_value_t = 10)]
    pub seconds: u64,
    /// Duration of the load in minutes, instead of --seconds.
    #[arg(long, value_name = "M", conflicts_with = "seconds")]
    pub minutes: Option<u64>,
    /// Number of calls in flight (default: by scenario).
    #[arg(long)]
    pub concurrency: Option<usize>,
    /// Number of items in a batch call.
    #[arg(long, default_value_t = 100)]
    pub batch: usize,
    /// Payload size in bytes.
    #[arg(long, default_value_t = 200)]
    pub payload: usize,
    /// Give each trigger three labels: `customer`, `order` and `kind`.
    #[arg(long)]
    pub labelled: bool,
    /// burst and soak: the topic keeps the payloads of ended triggers.
    #[arg(long)]
    pub keep_payloads: bool,
    /// Number of executor processes (default: by scenario).
    #[arg(long)]
    pub executors: Option<usize>,
    /// Maximum number of deliveries that an executor holds, per partition.
    #[arg(long, default_value_t = 8_192, value_parser = clap::value_parser!(u32).range(1..=65_536))]
    pub in_flight: u32,
    /// burst: the executors poll and complete over HTTP/JSON, up to 1,000 deliveries per call, instead of streaming.
    #[arg(long)]
    pub polled: bool,
    /// growth: number of triggers to store before measuring.
    #[arg(long, default_value_t = 1_000_000)]
    pub pending: u64,
    /// failover, sale-failover: number of times to kill a leader.
    #[arg(long, default_value_t = 20)]
    pub kills: u64,
    /// Triggers per second, in scenarios with a fixed arrival rate. For mixed, the rate outside the peaks.
    #[arg(long)]
    pub rate: Option<u64>,
    /// Seconds allowed for storing a burst: it is due this long after storing starts. The demo derives its default from
    /// a short measurement.
    #[arg(long)]
    pub lead: Option<u64>,
    /// valentine: load as a multiple of an ordinary day's 500,000 gifts; 10 is December, and 50 is 14 February.
    #[arg(long, default_value_t = 10)]
    pub factor: u64,
    /// valentine: start from the reserved gifts in this folder. If it does not exist, the run fills it first.
    #[arg(long, value_name = "DIR")]
    pub saved_night: Option<PathBuf>,
    /// quiet-team: the load of the other team.
    #[arg(long, value_enum, required_if_eq("scenario", "quiet-team"))]
    pub neighbour: Option<Neighbour>,
    /// valentine: also measure a quiet team in another namespace, until the last gift is sent.
    #[arg(long)]
    pub quiet_team: bool,
    /// valentine: also wait for the last delivery check. The first is due five minutes after midnight.
    #[arg(long)]
    pub until_checked: bool,
    /// gift-midnight, gift-restore: rotate the gift key after a quarter of the reservations, and again in the burst.
    /// Each recorded code must then be valid exactly once.
    #[arg(long)]
    pub rotate_key: bool,
    /// flash-sale: price of a unit in won. With a price, orders are paid, and one payment in ten is declined.
    #[arg(long, default_value_t = 0)]
    pub price: u64,
    /// flash-sale: every order needs the approval of an executor, which rejects one in ten.
    #[arg(long)]
    pub approval: bool,
    /// flash-sale, coupon-rush: all users sign up first, and place their orders with their session tokens.
    #[arg(long)]
    pub user_tokens: bool,
    /// Sale scenarios: first run `echo` and `schedule` for --seconds each, and also report rates relative to theirs.
    #[arg(long)]
    pub compare: bool,
    /// Scenarios with gifts or payments: measure the limit of the cluster instead of a default installation.
    ///
    /// By default, one executor with default settings serves all topics, and the providers enforce their default rate
    /// limits. With this option the limits are off, and one process for payments and --executors (default: 2) for
    /// messages have --handlers each.
    #[arg(long)]
    pub ceiling: bool,
    /// Number of concurrent handlers in each executor (default: 512). Like --executors above 1, it implies --ceiling.
    #[arg(long)]
    pub handlers: Option<usize>,
    /// Send the calls to all nodes in turn, instead of each to its leader.
    #[arg(long)]
    pub unrouted: bool,
}

/// A load scenario.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Scenario {
    /// Fires 100,000 triggers at one millisecond during a steady load, and kills a leader.
    Demo,
    /// Measures the upper limit of the transport: unary calls to servers that do no work.
    Echo,
    /// Measures the rate of single puts in etcd, which must be installed.
    Etcd,
    /// Measures the rate of puts in etcd, in transactions of --batch puts (at most 128).
    EtcdBatch,
    /// Measures the rate of scheduling with single unary calls.
    Schedule,
    /// Measures the rate of scheduling on streams, with one acknowledgement per item.
    ScheduleStream,
    /// Measures the rate of scheduling with batch calls.
    ScheduleBatch,
    /// Measures the time to complete many triggers that are due at one millisecond.
    Burst,
    /// Measures the time to complete many daily series that are due together.
    Series,
    /// Measures how late triggers are delivered by an almost idle cluster.
    Lateness,
    /// Kills a leader during repeated bursts, and measures the time until work continues.
    Failover,
    /// Compares a cluster with many pending triggers to an empty one: schedules, cancels, burst, memory and restart time.
    Growth,
    /// Compares the processor time and the stored bytes of one node per trigger, on three nodes and on --spawn nodes
    /// (default: 6). Each partition has three replicas.
    ScaleOut,
    /// Schedules short holds and cancels 95 % before they expire; checks the response to every cancel.
    Churn,
    /// Compresses a day into the run: 30 % due at 00:00, 15 % at 09:00, 10 % at 20:00; arrivals peak at 10 and 50 times
    /// the base rate.
    Mixed,
    /// Schedules, cancels, reschedules and completes at a steady rate; compares the first third of the run with the
    /// last.
    Soak,
    /// Measures the calls and the lateness of a team with 20 jobs a second, while a --neighbour overloads the cluster.
    /// Each team has its own namespace and API key. Needs the program bosingak.
    QuietTeam,
    /// Pays for and sends gifts that are all due at one midnight; checks that each is sent once and the ledgers match.
    GiftMidnight,
    /// Kills a leader during a midnight of gifts. Each must be sent once, and up to 20,000 within a minute.
    GiftFailover,
    /// Loses all nodes during a midnight of gifts, and restores a backup. Each must be sent once, and up to 20,000
    /// within five minutes of the loss. Needs the program bosingak.
    GiftRestore,
    /// Simulates the first seconds of 14 February: gifts are sent while more are reserved at --factor times the usual
    /// rate.
    Valentine,
    /// 1,000 users send 10,000 orders for 4 coupons of 100 units each.
    FlashSale,
    /// 300,000 users send a million requests for 100,000 coupons; a third of the requests are duplicates.
    CouponRush,
    /// A million users try to join a waiting line for 110,000; they poll, and 6,000 at a time choose among 100,000
    /// seats.
    TicketOpening,
    /// 200,000 orders of random seats, of which 95 % are never paid.
    SeatChurn,
    /// Runs flash sales in a loop, and kills their leader --kills times, every --seconds.
    SaleFailover,
}

/// The load beside a quiet team.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Neighbour {
    /// 300 callers schedule batches of ten 64 KiB payloads, for --seconds or up to --count (default: 30,000).
    Payloads,
    /// 64 callers schedule batches of 1,000 small jobs, for --seconds or up to --count (default: 2,000,000).
    SmallJobs,
    /// 64 callers search --count triggers (default: 320,000) for a label, for --seconds.
    Searches,
    /// --count jobs (default: 50,000) fail, and are retried after 100 ms, for --seconds.
    RetryStorm,
    /// --count jobs (default: 500,000) are due at one millisecond, and run to completion.
    Burst,
}

impl Scenario {
    /// Returns the name on the command line.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Demo => "demo",
            Self::Echo => "echo",
            Self::Etcd => "etcd",
            Self::EtcdBatch => "etcd-batch",
            Self::Schedule => "schedule",
            Self::ScheduleStream => "schedule-stream",
            Self::ScheduleBatch => "schedule-batch",
            Self::Burst => "burst",
            Self::Series => "series",
            Self::Lateness => "lateness",
            Self::Failover => "failover",
            Self::Growth => "growth",
            Self::ScaleOut => "scale-out",
            Self::Churn => "churn",
            Self::Mixed => "mixed",
            Self::Soak => "soak",
            Self::QuietTeam => "quiet-team",
            Self::GiftMidnight => "gift-midnight",
            Self::GiftFailover => "gift-failover",
            Self::GiftRestore => "gift-restore",
            Self::Valentine => "valentine",
            Self::FlashSale => "flash-sale",
            Self::CouponRush => "coupon-rush",
            Self::TicketOpening => "ticket-opening",
            Self::SeatChurn => "seat-churn",
            Self::SaleFailover => "sale-failover",
        }
    }

    fn has_gifts(self) -> bool {
        matches!(self, Self::GiftMidnight | Self::GiftFailover | Self::GiftRestore | Self::Valentine)
    }

    /// Returns whether the scenario must start its own nodes, because it kills, measures or configures them.
    fn needs_own_nodes(self) -> bool {
        match self {
            Self::Demo | Self::Failover | Self::Growth | Self::ScaleOut | Self::QuietTeam => true,
            Self::Echo | Self::Etcd | Self::EtcdBatch => true,
            // On a shared cluster, its series would keep running every day.
            Self::Series => true,
            // These advance the clocks of their nodes.
            Self::GiftMidnight | Self::GiftFailover | Self::GiftRestore | Self::Valentine => true,
            Self::Schedule | Self::ScheduleStream | Self::ScheduleBatch | Self::Burst | Self::Lateness => false,
            Self::Churn | Self::Mixed | Self::Soak => false,
            // Voucher codes need a key that all nodes share.
            Self::FlashSale | Self::CouponRush | Self::TicketOpening | Self::SeatChurn | Self::SaleFailover => true,
        }
    }
}

impl Arguments {
    /// Parses and validates the arguments. A usage error is one line.
    pub fn read(arguments: impl Iterator<Item = std::ffi::OsString>) -> Result<Self, Refusal> {
        let mut parsed = Self::try_parse_from(arguments).map_err(|error| match error.kind() {
            clap::error::ErrorKind::DisplayHelp | clap::error::ErrorKind::DisplayVersion => {
                Refusal::Shown(error.to_string())
            }
            _ => Refusal::Wrong(one_line(&error.to_string())),
        })?;
        parsed.check().map_err(Refusal::Wrong)?;
        let sizes_executors = parsed.handlers.is_some() || parsed.executors.is_some_and(|count| count > 1);
        parsed.ceiling |= sizes_executors && (parsed.scenario.has_gifts() || parsed.price > 0);
        parsed.seconds = parsed.minutes.map_or(parsed.seconds, |minutes| minutes * 60);
        Ok(parsed)
    }

    fn check(&self) -> Result<(), String> {
        let within = |name: &str, value: u64, min: u64, max: u64| {
            if (min..=max).contains(&value) {
                Ok(())
            } else {
                Err(format!("--{name} {value}: expected {min} to {max}"))
            }
        };
        within("spawn", self.nodes(), 0, 7)?;
        if self.spawn == Some(0) {
            return Err("--spawn 0: expected 1 to 7".into());
        }
        if self.tls && !matches!(self.scenario, Scenario::Schedule | Scenario::ScheduleStream | Scenario::ScheduleBatch)
        {
            return Err("--tls: allowed only with schedule, schedule-stream or schedule-batch".into());
        }
        if self.approval && self.scenario != Scenario::FlashSale {
            return Err("--approval: allowed only with flash-sale".into());
        }
        if self.polled && self.scenario != Scenario::Burst {
            return Err("--polled: allowed only with burst".into());
        }
        if self.saved_night.is_some() && self.scenario != Scenario::Valentine {
            return Err("--saved-night: allowed only with valentine".into());
        }
        if self.neighbour.is_some() && self.scenario != Scenario::QuietTeam {
            return Err("--neighbour: allowed only with quiet-team".into());
        }
        if self.quiet_team && self.scenario != Scenario::Valentine {
            return Err("--quiet-team: allowed only with valentine".into());
        }
        if self.until_checked && self.scenario != Scenario::Valentine {
            return Err("--until-checked: allowed only with valentine".into());
        }
        if self.rotate_key && !matches!(self.scenario, Scenario::GiftMidnight | Scenario::GiftRestore) {
            return Err("--rotate-key: allowed only with gift-midnight or gift-restore".into());
        }
        let has_providers = self.scenario.has_gifts() || self.price > 0;
        if self.ceiling && !has_providers {
            return Err("--ceiling: allowed only with gifts or --price".into());
        }
        within("partitions", self.partitions.into(), 1, 256)?;
        within("seconds", self.seconds, 1, 86_400)?;
        within("minutes", self.minutes.unwrap_or(1), 1, 1_440)?;
        within("batch", self.batch as u64, 1, if self.scenario == Scenario::EtcdBatch { 128 } else { 1_000 })?;
        within("payload", self.payload as u64, 0, 64 << 10)?;
        within("executors", self.executors.unwrap_or(1) as u64, 1, 64)?;
        within("concurrency", self.concurrency.unwrap_or(1) as u64, 1, 100_000)?;
        within("count", self.count.unwrap_or(1), 1, 100_000_000)?;
        within("rate", self.rate.unwrap_or(1), 1, 1_000_000)?;
        within("pending", self.pending, 1, 1_000_000_000)?;
        within("kills", self.kills, 1, 10_000)?;
        within("lead", self.lead.unwrap_or(1), 1, 86_400)?;
        within("factor", self.factor, 1, 1_000)?;
        within("handlers", self.handlers.unwrap_or(1) as u64, 1, 4_096)?;
        if self.scenario.has_gifts() {
            // The fake provider holds at most a million payments.
            within("count", self.count.unwrap_or(1), 1, 750_000)?;
            let seconds = self.minutes.map_or(self.seconds, |minutes| minutes * 60);
            within("seconds", seconds, 1, 3_600)?;
            let arrivals = plan::gifts_within(self.factor, seconds);
            let arrivals_max = (900_000 - self.count.unwrap_or(0)).min(400_000);
            if self.scenario == Scenario::Valentine && arrivals > arrivals_max {
                return Err(format!(
                    "--factor {} for {seconds} s: expected at most {arrivals_max} reservations, got {arrivals}",
                    self.factor
                ));
            }
        }
        if self.scenario == Scenario::Series {
            within("payload", self.payload as u64, 0, 3_900)?;
        }
        if self.scenario == Scenario::Mixed {
            within("seconds", self.seconds, plan::DAY_S_MIN, 86_400)?;
            within("rate", self.rate.unwrap_or(1), 1, 1_000_000 / plan::PEAKS_MAX)?;
        }
        let seconds = self.minutes.map_or(self.seconds, |minutes| minutes * 60);
        if self.rate.is_some_and(|rate| rate * seconds > 100_000_000) {
            return Err(format!("--rate for {seconds} s: expected at most 100,000,000 triggers"));
        }
        if !self.endpoint.is_empty() && self.scenario.needs_own_nodes() {
            return Err(format!("{} starts its own nodes: use --spawn, not --endpoint", self.scenario.name()));
        }
        if matches!(self.scenario, Scenario::Demo | Scenario::Failover | Scenario::GiftFailover) && self.nodes() < 3 {
            return Err(format!(
                "--spawn {}: {} kills a node, so it needs at least 3",
                self.nodes(),
                self.scenario.name()
            ));
        }
        if self.scenario == Scenario::ScaleOut {
            within("spawn", self.nodes(), 4, 7)?;
        }
        if !self.dir.is_dir() {
            return Err(format!("--dir {}: no such directory", self.dir.display()));
        }
        Ok(())
    }

    /// Returns the number of nodes to start, which is 0 if endpoints are given.
    #[must_use]
    pub fn nodes(&self) -> u64 {
        let default = if self.scenario == Scenario::ScaleOut { 6 } else { 3 };
        if self.endpoint.is_empty() { self.spawn.unwrap_or(default) } else { 0 }
    }
}

/// The reason why no scenario runs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Refusal {
    /// The help or version text that was requested.
    Shown(String),
    /// A usage error, in one line.
    Wrong(String),
}

/// Returns the first paragraph of a clap error as one line, without its `error:` label.
fn one_line(error: &str) -> String {
    let paragraph: Vec<&str> = error.lines().take_while(|line| !line.trim().is_empty()).map(str::trim).collect();
    paragraph.join(" ").trim_start_matches("error: ").to_owned()
}

fn duration(text: &str) -> Result<Duration, &'static str> {
    input::duration::parse(text).ok_or("expected a duration such as 2ms or 1s")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(text: &str) -> Result<Arguments, Refusal> {
        Arguments::read(std::iter::once("loadtest").chain(text.split_whitespace()).map(Into::into))
    }

    /// Fails if invalid usage is accepted, or its error has more than one line.
    #[test]
    fn wrong_usage_is_one_line() {
        for text in [
            "",
            "nothing",
            "burst --count many",
            "burst --count 0",
            "burst --spawn 0",
            "burst --spawn 3 --endpoint http://127.0.0.1:1",
            "burst --tls",
            "schedule --tls --endpoint http://127.0.0.1:1",
            "demo --endpoint http://127.0.0.1:1",
            "demo --spawn 1",
            "schedule-batch --batch 1001",
            "etcd-batch --batch 129",
            "schedule --payload 65537",
            "schedule --sync-delay 5",
            "schedule --dir /no/such/place",
            "schedule --unknown",
            "soak --minutes 0",
            "gift-midnight --count 750001",
            "valentine --rotate-key",
            "gift-midnight --endpoint http://127.0.0.1:1",
            "gift-midnight --ceiling --handlers 0",
            "gift-failover --spawn 1",
            "burst --ceiling",
            "burst --saved-night night",
            "quiet-team",
            "quiet-team --neighbour nobody",
            "quiet-team --neighbour burst --endpoint http://127.0.0.1:1",
            "burst --neighbour payloads",
            "burst --quiet-team",
            "valentine --factor 0",
            "valentine --seconds 3601",
            "valentine --factor 50 --seconds 1800",
            "soak --minutes 1 --seconds 5",
            "soak --rate 1000000 --minutes 1440",
            "mixed --seconds 4",
            "mixed --rate 20001",
        ] {
            match read(text) {
                Err(Refusal::Wrong(line)) => {
                    assert!(!line.is_empty() && !line.contains('\n'), "{text}: {line}")
                }
                other => panic!("{text}: {other:?}"),
            }
        }
        assert!(matches!(read("--help"), Err(Refusal::Shown(_))));
    }

    #[test]
    fn right_usage_is_understood() {
        let arguments = read("burst --count 5 --sync-delay 2ms").unwrap();
        assert_eq!((arguments.nodes(), arguments.count), (3, Some(5)));
        assert_eq!(arguments.sync_delay, Duration::from_millis(2));
        assert_eq!(read("schedule --endpoint http://127.0.0.1:1").unwrap().nodes(), 0);
        assert_eq!(read("valentine --ceiling --executors 4 --handlers 64").unwrap().handlers, Some(64));
        assert!(read("gift-midnight --handlers 64").unwrap().ceiling && !read("gift-midnight").unwrap().ceiling);
        assert_eq!(read("soak --minutes 2").unwrap().seconds, 120);
    }
}
