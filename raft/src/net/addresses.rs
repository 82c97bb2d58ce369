//! The addresses that other nodes have announced.
//!
//! The Raft membership of each group stores the addresses of its nodes, and is outdated when a node restarts at a new
//! address. The node's announcement then overrides the stored addresses.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::RwLock;

use crate::types::Member;

/// The addresses that other nodes have announced.
#[derive(Default)]
pub(crate) struct AnnouncedAddresses {
    announced: RwLock<BTreeMap<u64, Announcement>>,
    change_count: AtomicU64,
}

struct Announcement {
    current: Member,
    /// The addresses that this announcement overrides. Any other address in a membership is newer.
    overridden: Vec<Member>,
}

impl AnnouncedAddresses {
    /// Records that a node is at `current`. `in_memberships` holds the addresses that the groups store for it.
    pub(crate) fn record(&self, current: Member, in_memberships: impl IntoIterator<Item = Member>) {
        let mut announced = self.announced.write();
        let previous = announced.get(&current.node);
        // Also override addresses from earlier announcements, which may have reached a membership since.
        let earlier =
            previous.into_iter().flat_map(|previous| previous.overridden.iter().chain([&previous.current])).cloned();
        let mut overridden: Vec<Member> = Vec::new();
        for member in earlier.chain(in_memberships) {
            if member != current && !overridden.contains(&member) {
                overridden.push(member);
            }
        }
        if previous
            .map_or(overridden.is_empty(), |previous| previous.current == current && previous.overridden == overridden)
        {
            return;
        }
        tracing::info!(
            node = current.node,
            client = current.client_endpoint,
            peers = current.peer_endpoint,
            "a node has a new address"
        );
        announced.insert(current.node, Announcement { current, overridden });
        self.change_count.fetch_add(1, Ordering::Release);
    }

    /// Returns the member with its current addresses.
    pub(crate) fn with_current_addresses(&self, member: &Member) -> Member {
        let announced = self.announced.read();
        let found = announced.get(&member.node).filter(|announced| announced.overridden.contains(member));
        found.map_or(member, |announced| &announced.current).clone()
    }

    /// Returns a counter that grows with every recorded change.
    pub(crate) fn change_count(&self) -> u64 {
        self.change_count.load(Ordering::Acquire)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(address: &str) -> Member {
        Member { node: 2, client_endpoint: address.into(), peer_endpoint: address.into() }
    }

    /// Fails if an announcement applies forever: a node that was removed and added at another address would be
    /// unreachable.
    #[test]
    fn an_announcement_overrides_only_older_addresses() {
        let addresses = AnnouncedAddresses::default();
        assert_eq!(addresses.with_current_addresses(&at("a")), at("a"));
        addresses.record(at("b"), [at("a"), at("b")]);
        assert_eq!(
            (addresses.with_current_addresses(&at("a")), addresses.with_current_addresses(&at("b"))),
            (at("b"), at("b"))
        );
        assert_eq!(addresses.with_current_addresses(&at("c")), at("c"));
        let changes = addresses.change_count();
        addresses.record(at("b"), [at("a"), at("b")]);
        assert_eq!(addresses.change_count(), changes, "nothing new");
        addresses.record(at("a"), [at("b")]);
        assert_eq!(
            (addresses.with_current_addresses(&at("a")), addresses.with_current_addresses(&at("b"))),
            (at("a"), at("a"))
        );
    }
}
