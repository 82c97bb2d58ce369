//! Rolling upgrades. In every eighth seed, nodes are upgraded one by one at random times. In some of these seeds, one
//! node is never upgraded.
//!
//! A test domain behaves differently at the old and the new feature level, in the way that business domains must.

use bytes::Bytes;
use leader::entry::EncodedCommands;
use scheduler::command::{Business, CommandKind};
use scheduler::domain::{Domain, DomainContext, DomainError};
use scheduler::injected_bugs::{self, Bug};
use scheduler::keys;
use scheduler::machine::FEATURE_LEVEL;
use scheduler::upgrade::{PREVIOUS_RELEASE_LEVEL, level_to_write};

use crate::events::{MS, Micros, SECOND};
use crate::rng::Rng;
use crate::swarm::NODES;
use crate::world::nemesis::Relief;
use crate::world::{Event, NodeEvent, World};

/// The feature level of the builds that nodes are upgraded to, and of all nodes of the other seeds.
pub const NEW: u32 = FEATURE_LEVEL;
/// The namespace of the test domain's commands.
pub const NAMESPACE: &str = "upgrade";
/// The downtime of a node during its upgrade.
const AWAY: Micros = 300 * MS;

/// The test domain. The row that it writes depends on the feature level in force.
#[derive(Clone, Copy, Debug)]
pub struct Changed {
    /// The feature level of the node's build. Apply must not depend on it; only an injected bug does.
    pub build: u32,
}

impl Domain for Changed {
    fn apply(&self, cx: &mut DomainContext<'_, '_, '_>, _: &str, body: &Bytes) -> Result<Bytes, DomainError> {
        let level = if injected_bugs::is_enabled(Bug::GatesOnBuild) { self.build } else { cx.feature_level() };
        let row = if level >= NEW { b'n' } else { b'o' };
        cx.put(&[keys::FIRST_DOMAIN_TABLE_TAG, row], cx.log_index().to_be_bytes().to_vec())?;
        Ok(body.clone())
    }
}

/// Returns the feature level at which the nodes of such a seed begin: that of each release in turn.
///
/// Real nodes meet only the previous release. The older ones are here because their logs are replayed, and a partition
/// can rise from any level.
#[must_use]
pub fn old(seed: u64) -> u32 {
    PREVIOUS_RELEASE_LEVEL - (seed / 8 % u64::from(PREVIOUS_RELEASE_LEVEL)) as u32
}

/// Returns the time of each node's upgrade (`None` for never), or `None` if the seed has no upgrade.
#[must_use]
pub fn plan(seed: u64) -> Option<[Option<Micros>; NODES]> {
    // Use a separate generator, so that this workload does not change the runs of other seeds.
    (seed % 8 == 1).then(|| {
        let mut rng = Rng::new(seed ^ 0x0075_7067_7261_6465);
        let mut at = [(); NODES].map(|()| Some(rng.between(2, 26) * SECOND));
        if rng.chance(250_000) {
            at[rng.below(NODES as u64) as usize] = None;
        }
        at
    })
}

impl World {
    /// Schedules the upgrades of a seed.
    pub fn plan_upgrade(&mut self, seed: u64) {
        let Some(plan) = plan(seed) else { return };
        for (node, at) in plan.into_iter().enumerate() {
            if let Some(at) = at {
                self.queue.at(at, Event::Relief(Relief::NewBuild(node)));
            }
        }
    }

    /// Restarts a node with the new build. A node that is already down gets the new build when it restarts.
    pub fn exchange(&mut self, node: usize) {
        self.coverage.builds_exchanged += 1;
        self.nodes[node].build = NEW;
        if self.nodes[node].up {
            self.crash(node, false);
            let at = self.now() + AWAY;
            self.at_node(at, node, NodeEvent::Start);
        }
    }

    /// Returns the feature level of a leader's next entry and, in runs with upgrades, a command of the test domain to
    /// add.
    pub fn write_at_level(&mut self, number: usize) -> (u32, Option<EncodedCommands>) {
        if !self.upgrades {
            return (NEW, None);
        }
        let added = CommandKind::Business(Business { namespace: NAMESPACE.into(), body: Bytes::from_static(b"which") });
        let node = &self.nodes[number];
        let others = (0..NODES).filter(|&other| other != number).map(|other| node.levels.get(&other).copied());
        let level = match injected_bugs::is_enabled(Bug::WritesOwnLevel) {
            true => node.build,
            false => level_to_write(node.machine.feature_level(), node.build, others),
        };
        self.coverage.levels_held_back += u64::from(level < node.build);
        (level, Some(EncodedCommands::from_command(added)))
    }
}
