//! The final checks of a run, made after it has settled.

use std::collections::BTreeSet;

use checkers::history::{Event as Recorded, FinalRead, Key, State};
use checkers::{Options, attempts, convert, effects, graceful, links, replicas};
use scheduler::read;
use scheduler::reply::TriggerStatus as Standing;

use crate::delivery_rate;
use crate::swarm::NODES;
use crate::world::node::Node;
use crate::world::workloads::{caller, gifts, topics};
use crate::world::{World, wire};

/// The time after its due time for which a trigger may still be undelivered at the end of a run.
const GRACE_MS: i64 = 10_000;
/// The number of states that the linearizability search may visit per id.
const SEARCH_STEPS: usize = 200_000;

/// Returns the reason why a healed world has not settled yet, or `None` if it has.
#[must_use]
pub fn unrest(world: &World) -> Option<String> {
    let Some(leader) = (0..NODES).find(|&node| world.nodes[node].office.is_some()) else {
        return Some("there is no leader".into());
    };
    if let Some(behind) = (0..NODES).find(|&node| world.nodes[node].applied != world.nodes[leader].applied) {
        return Some(format!("node {behind} is behind node {leader}"));
    }
    let rows = &world.nodes[leader].store;
    let now = world.nodes[leader].machine.watermark();
    let topics = read::topics(rows).unwrap_or_default();
    for topic in topics {
        let open = read::topic_counts(rows, topic.id).map_or(0, |counts| counts.fired + counts.retrying);
        if open > 0 {
            return Some(format!("{open} triggers of {} have fired and not ended at {now}", topic.name));
        }
    }
    world.held_back(leader).or_else(|| world.overdue_link())
}

/// Reads the final state, runs every checker, and returns the violations as (promise, detail). `others` has a
/// replica of each further partition, for the checks of the sales.
pub fn check(world: &mut World, others: &[&Node]) -> Vec<(String, String)> {
    let mut found: Vec<(String, String)> = world.broken.iter().map(|what| ("core".to_owned(), what.clone())).collect();
    resolve_unknown(world);
    world.coverage.events = world.happened;
    let Some(leader) = (0..NODES).find(|&node| world.nodes[node].office.is_some()) else {
        found.push(("liveness".into(), "there is no leader after all faults were healed".into()));
        return found;
    };
    if let Some(why) = unrest(world).filter(|why| why.contains("behind")) {
        found.push(("liveness".into(), why));
    }
    if let Some(caller) = world.callers.iter().position(caller::Caller::is_calling) {
        found.push(("liveness".into(), format!("caller {caller} was never answered")));
    }
    final_reads(world, leader);
    let seen: Vec<replicas::Seen> = (0..NODES)
        .filter_map(|node| {
            let node = &world.nodes[node];
            let digest = read::digest(&node.store).ok()?.to_vec();
            Some(replicas::Seen { replica: node.number as u64, index: node.applied, digest })
        })
        .collect();
    for one in &seen {
        one.digest.iter().for_each(|byte| world.trace.add(u64::from(*byte)));
    }
    let error_ms = (world.swarm.clock_error / 1_000) as i64;
    let unstarted = world.close_handovers();
    // Deliveries are recorded when they are sent.
    let options =
        Options { in_transit_us: 0, grace_ms: GRACE_MS + error_ms, search_steps: SEARCH_STEPS, ..Options::default() };
    let verdict = checkers::check(&world.history, &options);
    let mut all = verdict.violations;
    all.extend(replicas::check(&world.applied, &seen));
    all.extend(attempts::check(&world.counted));
    all.extend(graceful::check(&unstarted, &world.counted));
    all.extend(effects::check(&world.history, &world.ledger));
    if let Some(links) = &world.links {
        all.extend(links.model.violations());
        world.coverage.add_links(links.model.situations);
    }
    found.extend(all.into_iter().map(|one| (one.promise.to_owned(), format!("{}: {}", one.trigger, one.detail))));
    found.extend(if world.sales.is_some() {
        world.check_sale(leader, others)
    } else {
        gifts::checks::check(world, leader)
    });
    found.extend(world.held_back(leader).map(|why| (topics::STANDING.to_owned(), why)));
    found.extend(world.overdue_link().map(|why| (links::GOES_ON.to_owned(), why)));
    let too_fast = world.topics.iter().flat_map(|topics| &topics.broken);
    found.extend(too_fast.map(|what| (topics::PACE.to_owned(), what.clone())));
    found.extend(world.rate_exceeded.take().map(|what| (delivery_rate::PROMISE.to_owned(), what)));
    found.extend(world.deadlines.broken.take().map(|what| (crate::world::deadlines::PROMISE.to_owned(), what)));
    world.coverage.undecided += verdict.checked.undecided as u64;
    world.coverage.searched += verdict.checked.searched as u64;
    found
}

/// Counts how many entries with an unknown outcome were committed, and how many were lost.
fn resolve_unknown(world: &mut World) {
    if let Some(cluster) = &world.cluster {
        let applied = cluster.laws.contents();
        let committed = cluster.unknown.iter().filter(|contents| applied.contains(contents)).count() as u64;
        world.coverage.unknown_committed += committed;
        world.coverage.unknown_lost += cluster.unknown.len() as u64 - committed;
    }
    for (index, term) in std::mem::take(&mut world.coverage.unknown_at) {
        let committed = world.committed.get(&index) == Some(&term);
        world.coverage.unknown_committed += u64::from(committed);
        world.coverage.unknown_lost += u64::from(!committed);
    }
}

/// Records a final read of every trigger that appears in an operation.
fn final_reads(world: &mut World, leader: usize) {
    let keys: BTreeSet<Key> = world.history.operations.iter().map(|operation| operation.trigger.clone()).collect();
    let read_us = world.recorded_us();
    for key in keys {
        let view = match read::get_trigger(&world.nodes[leader].store, &key.namespace, &key.id) {
            Ok(view) => view,
            Err(error) => {
                world.broke(format!("{key} cannot be read at the end: {error}"));
                continue;
            }
        };
        let read = match view {
            None => convert::absent(key, read_us),
            Some(view) => {
                let may_be_held = matches!(view.state, Standing::Fired | Standing::Retrying);
                let kept = view.content.as_ref().map(|row| wire::content(&row.payload, &row.labels));
                let receipt =
                    (view.state != Standing::Scheduled).then(|| convert::facts(&wire::receipt(&view.receipt)));
                FinalRead {
                    trigger: key,
                    state: caller::state(view.state),
                    topic: view.topic,
                    generation: view.generation.number(),
                    due_ms: view.due.as_millis() as i64,
                    attempt: view.failed_attempts,
                    leased: may_be_held && world.holds(leader, view.lane, view.position),
                    retry_at_ms: view.retry_at.map(|at| at.as_millis() as i64),
                    receipt,
                    content: kept,
                    read_us,
                }
            }
        };
        world.trace.add(read.generation ^ (read.state == State::Completed) as u64);
        world.record(Recorded::FinalRead(read));
    }
}
