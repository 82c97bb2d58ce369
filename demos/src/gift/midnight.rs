//! The midnight at which an executor and all nodes are killed while messages are in flight.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use fakes::switches::{Mode, Switch};
use harness::wait;
use jiff::{SignedDuration, Timestamp};
use proto::gift::v1::GiftState;
use rig::World;

use super::cast::{HAYOON, JIHO, MINJUN, Role, SUA};
use super::timeline::Timeline;

/// The time limit for the messages to reach the provider.
const ON_THEIR_WAY_WITHIN: Duration = Duration::from_secs(30);
/// The delay of the provider's responses. It leaves enough time to kill the processes.
const ANSWER_MS: u64 = 8_000;
/// After the restart the clock advances in these steps, until the killed executor's leases have expired and retries are
/// due.
const STEP: SignedDuration = SignedDuration::from_secs(15);
const STEPS_MAX: usize = 40;

/// The gifts that are sent to phones at this midnight.
const SENT: [Role; 4] = [MINJUN, JIHO, HAYOON, SUA];

/// Advances to midnight, and kills an executor and all nodes after the provider has accepted the messages but before it
/// responds. Then restarts the nodes, and waits until every gift is sent.
pub async fn pass(world: &mut World, timeline: &mut Timeline, midnight: Timestamp) -> Result<()> {
    let switches = world.fakes().switches().clone();
    let slow = Switch::new(fakes::solapi::NAME, Mode::Slow { ms: ANSWER_MS }).call("send");
    switches.set(slow).await?;
    timeline.fault(midnight, format!("SOLAPI now takes {} s to respond", ANSWER_MS / 1_000));
    let clock = world.clock().clone();
    let moving = tokio::spawn(async move { clock.advance_to(midnight).await });
    let taken = wait::until("messages at the provider", ON_THEIR_WAY_WITHIN, || {
        let taken = SENT.iter().filter(|role| !world.links(role.address).is_empty()).count();
        std::future::ready(if taken == SENT.len() { Ok(taken) } else { Err(taken) })
    })
    .await?;
    world.kill_executor("executor-1")?;
    world.kill_nodes()?;
    timeline.fault(
        midnight,
        format!(
            "executor-1 and all three nodes are killed; SOLAPI has accepted {taken} messages but has not responded yet"
        ),
    );
    // No node is left to respond. The clock's position is stored in the Raft log.
    ensure!(moving.await?.is_err(), "the clock advance succeeded although the cluster was killed");
    switches.set(Switch::new(fakes::solapi::NAME, Mode::Ok)).await?;
    world.restart_nodes().await?;
    world.start_executor("executor-3")?;
    world.at_work().await?;
    let back = world.clock().now().await?;
    ensure!(back >= midnight, "the nodes restarted at {back}, before the midnight at which they were killed");
    timeline.fault(back, "the nodes restart from their disks, and executor-3 joins");
    let mut steps = 0;
    while !all_sent(world).await? {
        steps += 1;
        ensure!(steps <= STEPS_MAX, "some gifts are still unsent ten minutes after midnight\n{}", world.logs(20));
        world.clock().advance_by(STEP).await?;
    }
    timeline.gather(world).await
}

async fn all_sent(world: &World) -> Result<bool> {
    for role in SENT {
        let gift = world.gift(role.id).await.with_context(|| format!("read {}", role.id))?;
        if gift.state() != GiftState::Sent {
            return Ok(false);
        }
    }
    Ok(true)
}
