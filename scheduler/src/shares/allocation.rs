//! Divides a topic's concurrency or rate limit among the partitions. See the [parent module](super) for the protocol.
//!
//! It first computes a **target** for each partition, which ignores what is still in use. A decrease to the target is
//! granted at once, but an increase only as far as the amount is free.

use std::cmp::Reverse;

use crate::time::Uptime;

/// One partition's demand for a limit, and the part that it has. A *unit* is an amount of 1.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct PartitionDemand {
    /// The amount that it may use for new deliveries.
    pub granted: u32,
    /// The amount that no other partition may use. After a decrease, it exceeds `granted` until running work has ended.
    pub reserved: u32,
    /// The amount that its running and waiting work could use.
    pub wanted: u32,
    /// The time since which it has been *starved*: it wants some of the limit, but has none.
    pub starved_since: Option<Uptime>,
    /// Whether it must give up a unit to a starved partition, because it does not use its grant, or has had it long
    /// enough.
    pub must_yield: bool,
    /// Whether its grant must stay as it is, because its leader has not yet confirmed the last change of the grant.
    pub is_grant_frozen: bool,
}

/// Returns the new grant of each partition. Increases use only the amount that no partition has reserved.
///
/// The units rotate among the partitions if the limit is too small to give one to each that wants it, or if a partition
/// `has_starved_too_long`.
pub(super) fn divide_into_grants(total: u32, demands: &[PartitionDemand], has_starved_too_long: bool) -> Vec<u32> {
    let mut targets = fair_shares(total, demands);
    distribute_spare(total, demands, &mut targets);
    let mut free = remaining(total, demands.iter().map(|demand| demand.reserved));
    let starved_count = demands.iter().filter(|demand| demand.starved_since.is_some()).count();
    let is_scarce = demands.iter().filter(|demand| demand.wanted > 0).count() > total as usize;
    if starved_count > free as usize && (is_scarce || has_starved_too_long) {
        // It is unknown whose work will end first, so every holder that must yield gives up one unit.
        for (target, demand) in targets.iter_mut().zip(demands) {
            if demand.reserved > 0 && demand.must_yield {
                *target = (*target).min(demand.reserved - 1);
            }
        }
    }
    // After a limit was lowered, running jobs may exceed it. Then no grant may grow, even within the partition's own
    // reserved amount.
    let is_exceeded = demands.iter().map(|demand| u64::from(demand.reserved)).sum::<u64>() > u64::from(total);
    let mut grants: Vec<u32> = demands.iter().map(|demand| demand.granted).collect();
    // Starved partitions get the free amount first, then those that want more, the smallest grants first.
    for index in indexes_sorted_by(demands, |_, demand| {
        (longest_starved_first(demand), demand.wanted <= demand.granted, demand.granted)
    }) {
        let demand = &demands[index];
        if !demand.is_grant_frozen {
            grants[index] = targets[index].min(if is_exceeded { demand.granted } else { demand.reserved + free });
            free -= grants[index].saturating_sub(demand.reserved);
        }
    }
    grants
}

/// Returns the max-min fair shares: each partition gets what it wants, up to a level that is the same for all.
fn fair_shares(total: u32, demands: &[PartitionDemand]) -> Vec<u32> {
    let shares_at = |level: u32| demands.iter().map(move |demand| demand.wanted.min(level));
    // Binary search for the highest level at which the shares fit into the total.
    let mut level = 0;
    let mut too_high = u64::from(total) + 1;
    while u64::from(level) + 1 < too_high {
        let middle = u64::from(level).midpoint(too_high) as u32;
        if shares_at(middle).map(u64::from).sum::<u64>() <= u64::from(total) {
            level = middle;
        } else {
            too_high = u64::from(middle);
        }
    }
    let mut shares: Vec<u32> = shares_at(level).collect();
    // The remainder stays where it is, or else goes to the partitions that have waited longest.
    let order = indexes_sorted_by(demands, |_, demand| (demand.granted <= level, longest_starved_first(demand)));
    let remainder = remaining(total, shares_at(level)) as usize;
    for index in order.into_iter().filter(|&index| demands[index].wanted > level).take(remainder) {
        shares[index] += 1;
    }
    shares
}

/// Adds the amount that no partition wants to the targets, so that few shares have to move now or later.
fn distribute_spare(total: u32, demands: &[PartitionDemand], targets: &mut [u32]) {
    let count = demands.len().max(1) as u32;
    let mut spare = remaining(total, targets.iter().copied());
    // A partition whose grant must grow gets more than it needs, so that it does not have to ask again at once.
    let headroom = spare / count;
    for (target, demand) in targets.iter_mut().zip(demands) {
        if *target > demand.granted {
            *target += headroom;
            spare -= headroom;
        }
    }
    // The others keep their surplus, except those with the largest.
    for index in indexes_sorted_by(demands, |index, demand| demand.granted.saturating_sub(targets[index])) {
        let kept_surplus = demands[index].granted.saturating_sub(targets[index]).min(spare);
        targets[index] += kept_surplus;
        spare -= kept_surplus;
    }
    // Whatever is still left is spread evenly, the smallest targets first.
    let order = indexes_sorted_by(demands, |index, demand| (targets[index], Reverse(demand.reserved)));
    for (rank, index) in (0..).zip(order) {
        targets[index] += spare / count + u32::from(rank < spare % count);
    }
}

fn longest_starved_first(demand: &PartitionDemand) -> Uptime {
    demand.starved_since.unwrap_or(Uptime::MAX)
}

fn remaining(total: u32, parts: impl Iterator<Item = u32>) -> u32 {
    parts.fold(total, u32::saturating_sub)
}

fn indexes_sorted_by<K: Ord>(demands: &[PartitionDemand], key: impl Fn(usize, &PartitionDemand) -> K) -> Vec<usize> {
    let mut indexes: Vec<usize> = (0..demands.len()).collect();
    indexes.sort_by_key(|&index| key(index, &demands[index]));
    indexes
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns claims from their granted, reserved and wanted amounts. Later ones have been starved for longer.
    fn claims<const N: usize>(amounts: [(u32, u32, u32); N]) -> Vec<PartitionDemand> {
        let claim = |(index, (granted, reserved, wanted)): (usize, (u32, u32, u32))| {
            let starved_since = (reserved == 0 && wanted > 0).then(|| Uptime::from_millis((N - index) as u64));
            PartitionDemand { granted, reserved, wanted, starved_since, ..PartitionDemand::default() }
        };
        amounts.into_iter().enumerate().map(claim).collect()
    }

    #[test]
    fn an_unused_limit_is_spread_once_and_then_stays() {
        assert_eq!(divide_into_grants(10, &claims([(0, 0, 0); 3]), false), [4, 3, 3]);
        assert_eq!(divide_into_grants(10, &claims([(0, 0, 0), (9, 9, 2), (1, 1, 1)]), false), [0, 9, 1]);
        assert_eq!(divide_into_grants(u32::MAX, &claims([(0, 0, u32::MAX); 3]), false), [u32::MAX / 3; 3]);
    }

    #[test]
    fn a_borrower_gets_only_shares_that_the_lenders_no_longer_own() {
        assert_eq!(divide_into_grants(9, &claims([(3, 3, 9), (3, 3, 0), (3, 3, 1)]), false), [3, 0, 1]);
        assert_eq!(divide_into_grants(9, &claims([(3, 3, 9), (0, 2, 0), (1, 1, 1)]), false), [6, 0, 1]);
    }

    #[test]
    fn nothing_is_granted_while_running_jobs_exceed_a_lowered_limit() {
        assert_eq!(divide_into_grants(1, &claims([(0, 1, 1), (0, 1, 1)]), false), [0, 0]);
    }

    #[test]
    fn a_scarce_limit_goes_to_the_longest_wait_after_the_holders_turn() {
        let mut held = claims([(1, 1, 1), (0, 0, 1), (0, 0, 1)]);
        assert_eq!(divide_into_grants(1, &held, false), [1, 0, 0]);
        held[0].must_yield = true;
        assert_eq!(divide_into_grants(1, &held, false), [0, 0, 0]);
        assert_eq!(divide_into_grants(1, &claims([(0, 0, 1); 3]), false), [0, 0, 1]);
    }

    #[test]
    fn an_overdue_partition_does_not_depend_on_one_lender() {
        let mut held = claims([(1, 2, 3), (1, 1, 3), (0, 0, 3)]);
        held.iter_mut().for_each(|claim| claim.must_yield = true);
        assert_eq!(divide_into_grants(3, &held, false), [1, 1, 0]);
        assert_eq!(divide_into_grants(3, &held, true), [1, 0, 0]);
    }
}
