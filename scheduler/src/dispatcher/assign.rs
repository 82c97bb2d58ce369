//! Assigns shards to executors by rendezvous hashing. Partitions that see the same executors agree without
//! communicating, and as few shards as possible move when an executor joins or leaves.

use std::cmp::Reverse;
use std::sync::Arc;

use super::types::{Action, SessionId};
use crate::time::Uptime;

/// Number of shards per topic.
pub const SHARDS: u16 = 1_024;

/// Returns the shard of a shard key, or of the trigger's id if it has no shard key. The result is the same in every
/// build and partition.
pub fn shard_of(key: &[u8]) -> u16 {
    (mix(fnv(key)) % u64::from(SHARDS)) as u16
}

/// The assignment of one topic's shards to executors.
#[derive(Debug, Default)]
pub(super) struct ShardAssignment {
    members: Vec<Member>,
    /// For each shard, the index of its owner in `members`. Empty while there are no members.
    owner_by_shard: Vec<u32>,
    /// Whether a shard was moved away from the member with the highest weight.
    has_moved_shards: bool,
    /// Incremented on every change.
    version: u64,
}

/// An executor that can own shards of the topic.
#[derive(Debug)]
pub(super) struct Member {
    pub session: SessionId,
    /// Number of shards that it owns.
    pub shard_count: u32,
    /// The `shard_count` that was last sent to the executor.
    announced_count: Option<u32>,
    /// Since when fired triggers have been waiting for it while it has no credit.
    pub overloaded_since: Option<Uptime>,
    name_hash: u64,
}

impl Member {
    fn rendezvous_weight(&self, shard: u16) -> u64 {
        mix(self.name_hash ^ mix(u64::from(shard) + 1))
    }
}

impl ShardAssignment {
    /// Returns the members. A member's index is also the index of its queue in each lane.
    pub fn members(&self) -> &[Member] {
        &self.members
    }

    pub fn members_mut(&mut self) -> &mut [Member] {
        &mut self.members
    }

    /// Returns the index of the shard's owner in [`Self::members`], or `None` if there are no members.
    pub fn owner(&self, shard: u16) -> Option<usize> {
        self.owner_by_shard.get(usize::from(shard % SHARDS)).map(|&index| index as usize)
    }

    /// Returns the index of the member that gets an attempt, counted from 1. The shard's owner gets the first attempt,
    /// and then the members take turns. So no executor gets two attempts in a row unless it is the only one.
    pub fn member_for_attempt(&self, shard: u16, attempt: u32) -> Option<usize> {
        let owner = self.owner(shard)?;
        let turn = attempt.saturating_sub(1) as usize % self.members.len();
        let Some(turn) = turn.checked_sub(1) else { return Some(owner) };
        // The other members take their turns in descending order of their weight for this shard.
        let others = (0..self.members.len()).filter(|&index| index != owner);
        let mut others: Vec<_> =
            others.map(|index| (Reverse(self.members[index].rendezvous_weight(shard)), index)).collect();
        Some(others.select_nth_unstable(turn).1.1)
    }

    /// Notifies the executors whose number of shards has changed.
    pub fn announce_changed_shard_counts(&mut self, topic: &Arc<str>, actions: &mut Vec<Action>) {
        for member in &mut self.members {
            let Member { session, shard_count: owned, .. } = *member;
            if member.announced_count.replace(owned) != Some(owned) {
                actions.push(Action::SendShardAssignment {
                    session,
                    topic: topic.clone(),
                    owned_shards: owned,
                    version: self.version,
                });
            }
        }
    }

    /// Moves a shard to another member, until an executor joins or leaves.
    pub fn move_shard(&mut self, shard: u16, to: usize) {
        if let Some(owner) = self.owner_by_shard.get_mut(usize::from(shard % SHARDS)) {
            self.members[*owner as usize].shard_count -= 1;
            self.members[to].shard_count += 1;
            *owner = to as u32;
            self.has_moved_shards = true;
            self.version += 1;
        }
    }

    /// Assigns the shards to these executors, which are in order of their sessions. If two sessions have the same
    /// name, the first gets all shards of that name.
    pub fn redistribute<'a>(&mut self, executors: impl Iterator<Item = (SessionId, &'a str)>) {
        let previous = std::mem::take(&mut self.members);
        let mut previous_owners = std::mem::take(&mut self.owner_by_shard);
        if std::mem::take(&mut self.has_moved_shards) {
            previous_owners.clear();
        }
        let mut new_index_of = vec![None; previous.len()];
        let mut joined = Vec::new();
        self.version += 1;
        for (session, name) in executors {
            let previous_index = previous.binary_search_by_key(&session, |member| member.session).ok();
            match previous_index {
                Some(index) => new_index_of[index] = Some(self.members.len()),
                None => joined.push(self.members.len()),
            }
            let previous = previous_index.map(|index| &previous[index]);
            let (announced_count, overloaded_since) =
                previous.map_or((None, None), |member| (member.announced_count, member.overloaded_since));
            let name_hash = fnv(name.as_bytes());
            self.members.push(Member { session, shard_count: 0, announced_count, overloaded_since, name_hash });
        }
        match &mut self.members[..] {
            [] => return,
            // An executor that polls, instead of keeping a stream open, is nearly always the only member. Skip the
            // hashing.
            [only] => {
                only.shard_count = SHARDS.into();
                return self.owner_by_shard.resize(SHARDS.into(), 0);
            }
            _ => {}
        }
        for shard in 0..SHARDS {
            let rank = |&index: &usize| (self.members[index].rendezvous_weight(shard), Reverse(index));
            // An owner that stays can lose its shard only to an executor that has joined.
            let best = match previous_owners.get(usize::from(shard)).and_then(|&owner| new_index_of[owner as usize]) {
                Some(owner) => joined.iter().copied().chain([owner]).max_by_key(rank),
                None => (0..self.members.len()).max_by_key(rank),
            };
            let best = best.unwrap_or_default();
            self.owner_by_shard.push(best as u32);
            self.members[best].shard_count += 1;
        }
    }
}

/// FNV-1a.
fn fnv(bytes: &[u8]) -> u64 {
    bytes.iter().fold(0xcbf2_9ce4_8422_2325, |hash, &byte| (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3))
}

/// The finalizer of splitmix64. FNV alone mixes the high bits of short keys poorly.
fn mix(mut x: u64) -> u64 {
    x = (x ^ (x >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    x = (x ^ (x >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    x ^ (x >> 31)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn shared(names: &[&str]) -> ShardAssignment {
        let mut shards = ShardAssignment::default();
        shards.redistribute(names.iter().enumerate().map(|(place, name)| (SessionId(place as u64), *name)));
        shards
    }

    /// Fails if the weight ignores the shard. One executor would then own everything.
    #[test]
    fn shards_spread_evenly() {
        for member in shared(&["a-1", "a-2", "a-3", "a-4"]).members() {
            assert!((180..340).contains(&member.shard_count), "{} of {SHARDS}", member.shard_count);
        }
    }

    /// Fails if the weight depends on the member's index instead of its name.
    #[test]
    fn one_that_leaves_moves_only_its_own() {
        let before = shared(&["a", "b", "c"]);
        let after = shared(&["a", "c"]);
        for shard in 0..SHARDS {
            match before.owner(shard).unwrap() {
                0 => assert_eq!(after.owner(shard), Some(0)),
                2 => assert_eq!(after.owner(shard), Some(1)),
                _ => {}
            }
        }
    }

    #[test]
    fn the_owners_do_not_depend_on_earlier_members_or_moves() {
        let names = ["a", "b", "c", "a", "d"];
        let mut shards = ShardAssignment::default();
        for step in 0..200 {
            let present = (0..names.len()).filter(|place| (mix(step) >> place) & 1 == 1);
            shards.redistribute(present.clone().map(|place| (SessionId(place as u64), names[place])));
            let fresh = shared(&present.map(|place| names[place]).collect::<Vec<_>>());
            assert_eq!(shards.owner_by_shard, fresh.owner_by_shard, "step {step}");
            if step % 3 == 0 {
                shards.move_shard(step as u16, 0);
            }
        }
    }

    /// Fails if a retry goes to the executor that made the previous attempt.
    #[test]
    fn attempts_go_round() {
        let shards = shared(&["a", "b", "c"]);
        let mut seconds = [0; 3];
        for shard in 0..SHARDS {
            let assignees = [1, 2, 3, 4].map(|attempt| shards.member_for_attempt(shard, attempt).unwrap());
            assert_eq!((assignees[0], assignees[0]), (shards.owner(shard).unwrap(), assignees[3]));
            assert_eq!(assignees[0] + assignees[1] + assignees[2], 3, "each has its turn: {assignees:?}");
            seconds[assignees[1]] += 1;
        }
        assert!(seconds.iter().all(|count| (250..450).contains(count)), "{seconds:?}");
        assert_eq!(shared(&["a"]).member_for_attempt(5, 2), Some(0));
    }

    /// Executors keep caches by shard, so the hash must stay the same across releases.
    #[test]
    fn the_shard_of_a_key_never_changes() {
        assert_eq!([shard_of(b""), shard_of(b"user-1"), shard_of(b"user-2")], [155, 856, 123]);
    }
}
