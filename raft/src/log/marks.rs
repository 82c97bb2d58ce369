//! The *marks* of a Raft group, which are its vote and its committed, purged and last log ids, and how each log record
//! changes them.
//!
//! Each segment (file) of the log starts with a header that has the marks of all groups. The writer and recovery share
//! these rules, so a header can be compared with the result of replaying the segments before it.

use openraft::impls::leader_id_std::LeaderId;
use prost::Message;

use super::{LogId, Vote};

/// Positions of one group at one point of the log.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct GroupMarks {
    /// Last saved vote.
    pub vote: Option<Vote>,
    /// The last entry that was saved as committed.
    pub committed: Option<LogId>,
    /// The last purged entry.
    pub purged: Option<LogId>,
    /// The last entry, or `purged` when there is none after it.
    pub last_log_id: Option<LogId>,
    /// Index of the first entry in the log, or of the next one if the log is empty.
    pub first_index: u64,
}

impl GroupMarks {
    /// Returns the index after the last entry.
    pub fn next_index(&self) -> u64 {
        self.last_log_id.map_or(self.first_index, |id| id.index + 1)
    }

    /// Appends an entry. The first entry of a log may have any index.
    pub fn append(&mut self, id: LogId) -> Result<(), String> {
        match self.last_log_id {
            None => self.first_index = id.index,
            Some(last) if id.index == last.index + 1 => {}
            Some(last) => return Err(format!("entry {} after entry {}", id.index, last.index)),
        }
        self.last_log_id = Some(id);
        Ok(())
    }

    /// Removes the entries after `after`, or all entries if it is `None`.
    pub fn truncate(&mut self, after: Option<LogId>) {
        let index = |id: Option<LogId>| id.map(|id| id.index);
        let after = if index(after) < index(self.purged) { self.purged } else { after };
        if index(after) < index(self.last_log_id) {
            self.last_log_id = after;
            self.first_index = self.first_index.min(self.next_index());
        }
    }

    /// Removes the entries up to `upto`, which may be beyond the last entry.
    pub fn purge(&mut self, upto: LogId) {
        if self.purged.is_some_and(|purged| purged.index >= upto.index) {
            return;
        }
        self.purged = Some(upto);
        if self.last_log_id.is_none_or(|last| last.index <= upto.index) {
            self.last_log_id = Some(upto);
            self.first_index = upto.index + 1;
        } else {
            self.first_index = self.first_index.max(upto.index + 1);
        }
    }
}

/// The stored form of [`GroupMarks`].
#[derive(Clone, PartialEq, prost::Message)]
pub struct MarksRecord {
    #[prost(uint32, tag = "1")]
    group_id: u32,
    #[prost(message, optional, tag = "2")]
    vote: Option<VoteRecord>,
    #[prost(message, optional, tag = "3")]
    committed: Option<LogIdRecord>,
    #[prost(message, optional, tag = "4")]
    purged: Option<LogIdRecord>,
    #[prost(message, optional, tag = "5")]
    last_log_id: Option<LogIdRecord>,
    #[prost(uint64, tag = "6")]
    first_index: u64,
}

#[derive(Clone, Copy, PartialEq, prost::Message)]
struct VoteRecord {
    #[prost(uint64, tag = "1")]
    term: u64,
    #[prost(uint64, tag = "2")]
    voted_for: u64,
    /// Whether a majority has granted the vote.
    #[prost(bool, tag = "3")]
    committed: bool,
}

#[derive(Clone, Copy, PartialEq, prost::Message)]
struct LogIdRecord {
    #[prost(uint64, tag = "1")]
    term: u64,
    #[prost(uint64, tag = "3")]
    index: u64,
}

#[derive(Clone, PartialEq, prost::Message)]
struct HeaderRecord {
    #[prost(message, repeated, tag = "1")]
    groups: Vec<MarksRecord>,
}

impl MarksRecord {
    /// Writes the marks of all groups.
    pub fn encode_all<'a>(groups: impl Iterator<Item = (u32, &'a GroupMarks)>, buf: &mut Vec<u8>) {
        let log_id = |id: LogId| LogIdRecord { term: id.leader_id.term, index: id.index };
        let groups = groups.map(|(group_id, marks)| MarksRecord {
            group_id,
            vote: marks.vote.map(|vote| VoteRecord {
                term: vote.leader_id.term,
                voted_for: vote.leader_id.voted_for,
                committed: vote.committed,
            }),
            committed: marks.committed.map(log_id),
            purged: marks.purged.map(log_id),
            last_log_id: marks.last_log_id.map(log_id),
            first_index: marks.first_index,
        });
        HeaderRecord { groups: groups.collect() }.encode_raw(buf);
    }

    /// Reads what [`encode_all`](Self::encode_all) wrote.
    pub fn decode_all(bytes: &[u8]) -> Result<Vec<(u32, GroupMarks)>, String> {
        let log_id = |id: LogIdRecord| crate::types::log_id(id.term, id.index);
        let header = HeaderRecord::decode(bytes).map_err(|e| format!("header: {e}"))?;
        let mut ids =
            header.groups.iter().flat_map(|group| [group.committed, group.purged, group.last_log_id]).flatten();
        if ids.any(|id| id.index == u64::MAX) {
            return Err("header: an index is out of range".to_owned());
        }
        let groups = header.groups.into_iter().map(|group| {
            let vote = group.vote.map(|vote| Vote {
                leader_id: LeaderId { term: vote.term, voted_for: vote.voted_for },
                committed: vote.committed,
            });
            let marks = GroupMarks {
                vote,
                committed: group.committed.map(log_id),
                purged: group.purged.map(log_id),
                last_log_id: group.last_log_id.map(log_id),
                first_index: group.first_index,
            };
            (group.group_id, marks)
        });
        Ok(groups.collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn id(term: u64, index: u64) -> LogId {
        crate::types::log_id(term, index)
    }

    #[test]
    fn a_hole_is_refused_and_a_start_anywhere_is_not() {
        let mut marks = GroupMarks::default();
        marks.append(id(1, 5)).expect("first entry");
        assert_eq!(marks.first_index, 5);
        assert!(marks.append(id(1, 7)).is_err());
        marks.append(id(1, 6)).expect("next entry");
        assert_eq!(marks.next_index(), 7);
    }

    #[test]
    fn purge_beyond_the_end_moves_the_end() {
        let mut marks = GroupMarks::default();
        marks.append(id(1, 1)).expect("entry");
        marks.purge(id(2, 9));
        assert_eq!((marks.first_index, marks.last_log_id, marks.purged), (10, Some(id(2, 9)), Some(id(2, 9))));
        marks.purge(id(2, 4));
        assert_eq!(marks.purged, Some(id(2, 9)), "a purge never goes back");
        assert!(marks.append(id(2, 9)).is_err());
        marks.append(id(2, 10)).expect("entry after the purged ones");
    }

    #[test]
    fn truncate_stops_at_the_purged_end() {
        let mut marks = GroupMarks::default();
        for index in 1..=9 {
            marks.append(id(1, index)).expect("entry");
        }
        marks.purge(id(1, 4));
        marks.truncate(Some(id(1, 12)));
        assert_eq!(marks.last_log_id, Some(id(1, 9)), "after the end: nothing to do");
        marks.truncate(Some(id(1, 6)));
        assert_eq!((marks.first_index, marks.last_log_id), (5, Some(id(1, 6))));
        marks.truncate(None);
        assert_eq!((marks.first_index, marks.last_log_id), (5, Some(id(1, 4))));
    }

    #[test]
    fn marks_survive_a_round_trip() {
        let mut marks = GroupMarks {
            vote: Some(Vote { leader_id: LeaderId { term: 7, voted_for: 1 << 40 }, committed: true }),
            ..GroupMarks::default()
        };
        marks.purge(id(3, u64::MAX - 1));
        let mut buf = Vec::new();
        MarksRecord::encode_all([(9, &marks), (u32::MAX - 1, &GroupMarks::default())].into_iter(), &mut buf);
        assert_eq!(
            MarksRecord::decode_all(&buf).expect("decodes"),
            vec![(9, marks), (u32::MAX - 1, GroupMarks::default())]
        );
    }

    /// Fails if an index is accepted whose successor overflows.
    #[test]
    fn no_entry_has_the_maximum_index() {
        let marks = GroupMarks { last_log_id: Some(id(1, u64::MAX)), ..GroupMarks::default() };
        let mut buf = Vec::new();
        MarksRecord::encode_all([(9, &marks)].into_iter(), &mut buf);
        assert!(MarksRecord::decode_all(&buf).is_err());
    }
}
