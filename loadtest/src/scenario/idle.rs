//! Waits until the nodes are idle, which means that they have flushed, compacted and synced what was stored.

use std::time::{Duration, Instant};

use super::Run;
use crate::target::Target;

/// The polling interval.
const LOOK_EVERY: Duration = Duration::from_secs(3);
/// The CPU usage, in cores, below which a node counts as idle. An idle node uses about 0.02, and a debug build several
/// times as much.
const RESTING_CORES: f64 = 0.15;
/// The time limit for becoming idle.
const WITHIN: Duration = Duration::from_secs(600);

/// Waits until the nodes are idle, and returns how many seconds that took. Fails for an external cluster.
pub async fn wait(run: &Run, target: &mut Target) -> anyhow::Result<f64> {
    run.progress.say("waiting until the nodes are idle");
    let cluster = target.own()?;
    let began = Instant::now();
    let nodes = f64::from(u32::try_from(cluster.ids().len())?);
    let resting_s = nodes * RESTING_CORES * LOOK_EVERY.as_secs_f64();
    let mut before = cluster.usage().cpu_s;
    loop {
        tokio::time::sleep(LOOK_EVERY).await;
        let now = cluster.usage().cpu_s;
        if now - before < resting_s {
            return Ok(began.elapsed().as_secs_f64());
        }
        anyhow::ensure!(began.elapsed() < WITHIN, "the nodes are still busy {WITHIN:?} after the last call");
        before = now;
    }
}
