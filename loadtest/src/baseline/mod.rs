//! The systems that a cluster is compared with.

pub(crate) mod echo;
pub(crate) mod etcd;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Instant;

use harness::proc_stat;
use harness::process::Process;
use tokio::task::JoinSet;
use tonic::Status;
use tonic::transport::Channel;

use crate::arguments::Arguments;
use crate::measure::histogram::Times;
use crate::measure::meter::{Meter, WARM_UP};
use crate::report::Report;

/// The results of [`measure`].
pub struct Measured {
    pub meter: Arc<Meter>,
    pub ok: u64,
    pub errors: BTreeMap<String, u64>,
}

/// Runs `callers` tasks, or those of `--concurrency`, that each make one call at a time. A call counts as `items`.
/// Each task uses the channels in turn.
pub async fn measure<F>(
    arguments: &Arguments,
    channels: &[Channel],
    callers: usize,
    items: u64,
    call: impl Fn(Channel) -> F + Clone + Send + 'static,
) -> anyhow::Result<Measured>
where
    F: Future<Output = Result<(), Status>> + Send,
{
    let meter = Arc::new(Meter::new(WARM_UP, arguments.seconds));
    let mut tasks = JoinSet::new();
    for turn in 0..arguments.concurrency.unwrap_or(callers) {
        let (meter, call, channels) = (meter.clone(), call.clone(), channels.to_vec());
        tasks.spawn(async move {
            let mut latency = Times::default();
            let mut errors: BTreeMap<String, u64> = BTreeMap::new();
            let mut ok = 0;
            for channel in channels.iter().cycle().skip(turn % channels.len()) {
                if meter.is_over() {
                    break;
                }
                let asked = Instant::now();
                match call(channel.clone()).await {
                    Ok(()) => {
                        ok += items;
                        meter.count(items, asked, &mut latency);
                    }
                    Err(status) => *errors.entry(format!("{:?}", status.code())).or_default() += items,
                }
            }
            meter.keep(&latency);
            (ok, errors)
        });
    }
    let mut measured = Measured { meter, ok: 0, errors: BTreeMap::new() };
    while let Some(task) = tasks.join_next().await {
        let (ok, errors) = task?;
        measured.ok += ok;
        for (reason, count) in errors {
            *measured.errors.entry(reason).or_default() += count;
        }
    }
    Ok(measured)
}

impl Measured {
    /// Makes these measurements, and the servers' resource usage, the main ones of the report.
    pub fn headline(self, report: &mut Report, servers: &[Process]) {
        (report.ok, report.count) = (self.ok, self.ok + self.errors.values().sum::<u64>());
        report.errors = self.errors;
        report.throughput_per_s = self.meter.sustained();
        report.latency_ms = self.meter.latency().percentiles();
        report.add("peak_10s_per_s", self.meter.peak());
        let usage = proc_stat::total(servers.iter().map(Process::pid));
        (report.cpu_s, report.rss_bytes_max) = (usage.cpu_s, usage.rss_bytes_max);
    }
}
