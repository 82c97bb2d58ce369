//! Floods the leader's queue from a second namespace, in one of eleven seeds. The commands of the other workloads then
//! overtake the flood, and pauses and settings overtake them.
//!
//! The neighbour's triggers are due after the end of any run, so they need no executor.

use scheduler::command::{Cancel, CommandKind, Schedule, When};

use crate::events::SECOND;
use crate::swarm::NODES;
use crate::world::nemesis::Relief;
use crate::world::{Event, World};

const NAMESPACE: &str = "neighbour";
/// A burst takes five turns, which is more than the entries in flight can hold.
const TRIGGERS_PER_BURST: usize = 10;
const PAYLOAD_BYTES: usize = 16 << 10;
const DUE_IN_MS: u64 = 9 * 365 * 86_400_000;

/// Returns whether a seed has the second namespace. Each other workload occurs in some of these seeds.
#[must_use]
pub fn has_neighbour(seed: u64) -> bool {
    seed % 11 == 10
}

impl World {
    /// Schedules the next burst, if the run has a neighbour and its load has not ended.
    pub fn plan_neighbour_burst(&mut self) {
        if has_neighbour(self.seed) && !self.quiet {
            let at = self.now() + self.rng.below(2 * SECOND);
            self.queue.at(at, Event::Relief(Relief::NeighbourBurst));
        }
    }

    /// Schedules and cancels large triggers on every node that believes it leads.
    pub fn queue_neighbour_burst(&mut self) {
        for number in 0..NODES {
            if !self.nodes[number].up || self.nodes[number].office.is_none() {
                continue;
            }
            for index in 0..TRIGGERS_PER_BURST {
                let id = format!("n{}-{number}-{index}", self.now());
                let schedule = Schedule {
                    namespace: NAMESPACE.into(),
                    id: id.clone(),
                    topic: "documents".into(),
                    when: Some(When::At(self.true_ms() + DUE_IN_MS)),
                    payload: vec![0; PAYLOAD_BYTES].into(),
                    ..Schedule::default()
                };
                self.propose_unawaited(number, CommandKind::Schedule(schedule));
                let cancel = Cancel { namespace: NAMESPACE.into(), id, ..Cancel::default() };
                self.propose_unawaited(number, CommandKind::Cancel(cancel));
            }
        }
        self.plan_neighbour_burst();
    }
}
