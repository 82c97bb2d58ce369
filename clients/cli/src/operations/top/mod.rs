//! `bosingak top`: a live view of the cluster, or snapshots of it as text or JSON.
//!
//! `poll` queries every node through the public protocol, once per polling round, and `snapshot` merges the responses.
//! `view` holds the state of the screen, `draw` renders it, and `screen` owns the terminal. `report` prints snapshots.

mod draw;
#[cfg(test)]
mod fixture;
mod poll;
mod report;
mod screen;
mod snapshot;
mod view;

use std::time::Duration;

use crate::common::failure::Failure;
use crate::common::output::{self, Format};
use crate::common::{Context, duration};

use poll::Poller;
use snapshot::ClusterSnapshot;

/// The bounds of `--interval`.
const INTERVAL_MIN: Duration = Duration::from_millis(100);
const INTERVAL_MAX: Duration = Duration::from_secs(3_600);

#[derive(clap::Args)]
pub struct TopOptions {
    /// The time between updates, 100ms to 1h. Rates and lateness are measured over this time.
    #[arg(long, value_name = "DURATION", value_parser = duration::parse, default_value = "2s")]
    interval: Duration,
    /// With -o jsonl, stops after this many snapshots; 0 means no limit.
    #[arg(long, default_value_t = 0, value_name = "N")]
    count: u64,
}

/// Runs the live view until the user quits, or prints snapshots.
pub async fn run(context: Context, options: TopOptions) -> Result<u8, Failure> {
    let interval = options.interval;
    if !(INTERVAL_MIN..=INTERVAL_MAX).contains(&interval) {
        let message = format!("expected 100ms to 1h, got {}", duration::format(interval));
        // The last argument is a hint for the user.
        return Err(Failure::usage("--interval", message, "--interval 2s"));
    }
    let poller = Poller::new(&context.client, &context.addresses, interval);
    if output::shows_live_view(context.out.format) {
        // The screen writes to the terminal itself, so release the lock on standard output.
        drop(context.out);
        return screen::run(poller, interval).await;
    }
    print_snapshots(context, poller, &options).await
}

/// Prints one snapshot, or with `-o jsonl` one per interval.
async fn print_snapshots(mut context: Context, mut poller: Poller, options: &TopOptions) -> Result<u8, Failure> {
    let (mut previous_at, mut previous) = poll_baseline(&mut poller).await?;
    let mut ticks = tokio::time::interval_at(tokio::time::Instant::now() + options.interval, options.interval);
    ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    let mut printed = 0;
    loop {
        let round = tokio::select! {
            round = async {
                ticks.tick().await;
                poller.poll_all_nodes().await
            } => round,
            // Ctrl-C is the normal way to end a stream of snapshots.
            _ = tokio::signal::ctrl_c() => return Ok(if printed > 0 { 0 } else { EXIT_INTERRUPTED }),
        };
        if !round.has_any_node_responded() {
            return Err(poller.no_response_failure(&round));
        }
        let snapshot = round.to_snapshot(Some((previous_at, &previous)));
        match context.out.format {
            Format::Table => report::print_text(&snapshot, &mut context.out)?,
            Format::Json => context.out.write_json(&report::to_json(&snapshot, round.unix_time_s))?,
            Format::Jsonl => context.out.write_json_line_and_flush(&report::to_json(&snapshot, round.unix_time_s))?,
        }
        context.out.flush()?;
        previous_at = round.since_start;
        previous = snapshot;
        printed += 1;
        if context.out.format != Format::Jsonl || printed == options.count {
            return Ok(0);
        }
    }
}

/// The exit code that shells use for SIGINT.
const EXIT_INTERRUPTED: u8 = 130;

/// Polls the first round, which is the baseline for rates. Returns its time since the start of the command, and its
/// snapshot.
async fn poll_baseline(poller: &mut Poller) -> Result<(Duration, ClusterSnapshot), Failure> {
    let round = poller.poll_all_nodes().await;
    if !round.has_any_node_responded() {
        return Err(poller.no_response_failure(&round));
    }
    // There is no previous round from which to calculate rates.
    Ok((round.since_start, round.to_snapshot(None)))
}
