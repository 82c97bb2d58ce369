//! Runs the moves that commands have deferred, in order, and a bounded number per entry.
//!
//! A move can defer further ones, as when a cancellation spreads down a chain. Only the follow-ups that an entry cannot
//! finish are stored, and the next entries run them first.

use crate::keys;
use crate::machine::ApplyContext;
use crate::record::links::{self, FollowUp, Moves};
use crate::record::{Meta, corrupt};
use crate::store::StoreError;

/// An entry begins no further follow-up after this many moves, or after it has moved rows of this size.
const MOVES_MAX: usize = 1_024;
const BYTES_MAX: usize = 4 << 20;

/// The work that the follow-ups of an entry have done.
#[derive(Clone, Copy, Default)]
pub(in crate::machine) struct Work {
    moves: usize,
    bytes: usize,
}

impl Work {
    /// Counts one move of a row with this size.
    pub fn add(&mut self, bytes: usize) {
        self.moves += 1;
        self.bytes += bytes;
    }

    fn has_room(&self) -> bool {
        self.moves < MOVES_MAX && self.bytes < BYTES_MAX
    }
}

impl ApplyContext<'_, '_> {
    /// Runs these moves after the entry's commands.
    pub(super) fn defer(&mut self, namespace: &str, moves: Moves) {
        let follow_up = FollowUp { namespace: namespace.to_owned(), moves: Some(moves) };
        // Neighbours in a batch or a run often have the same key.
        if self.follow_ups.back() != Some(&follow_up) {
            self.follow_ups.push_back(follow_up);
        }
    }

    /// Passes on the results of the entry's earlier commands, so that the next one finds their dependents as it would
    /// in a later entry. The follow-ups stay in the list, because a rejection of that command undoes the moves.
    pub(in crate::machine) fn pass_results_on_early(&mut self) -> Result<(), StoreError> {
        let mut work = self.early_work;
        while let Some(next) = self.follow_ups.get(self.passed_on).filter(|_| work.has_room()).cloned() {
            self.passed_on += 1;
            match next.moves {
                Some(Moves::Dependents(ending)) => self.move_dependents(&next.namespace, &ending, &mut work)?,
                _ => work.add(0),
            }
        }
        self.early_work = work;
        Ok(())
    }

    /// Runs this entry's share of the follow-ups, and stores the rest.
    pub(in crate::machine) fn follow_up(&mut self, meta: &mut Meta) -> Result<(), StoreError> {
        let mut rest = self.follow_ups.split_off(self.passed_on);
        self.follow_ups.retain(|early| !matches!(early.moves, Some(Moves::Dependents(_))));
        self.follow_ups.append(&mut rest);
        let mut work = Work::default();
        while work.has_room() {
            let Some(FollowUp { namespace, moves }) = self.next_follow_up(meta)? else { return Ok(()) };
            let moves_before = work.moves;
            match moves.ok_or_else(|| corrupt("follow-up"))? {
                Moves::Dependents(ending) => self.move_dependents(&namespace, &ending, &mut work)?,
                Moves::Parent(id) => self.finish_parent(&namespace, &id, &mut work)?,
                Moves::Key(name) => self.fill_slots(&namespace, &name, &mut work)?,
            }
            // A follow-up that finds nothing to move has still read rows.
            work.moves = work.moves.max(moves_before + 1);
        }
        for follow_up in self.follow_ups.drain(..) {
            self.overlay.put(&keys::follow_up(meta.follow_ups_end), links::encode(&follow_up));
            meta.follow_ups_end += 1;
        }
        Ok(())
    }

    fn next_follow_up(&mut self, meta: &mut Meta) -> Result<Option<FollowUp>, StoreError> {
        if meta.follow_ups_end == 0 {
            return Ok(self.follow_ups.pop_front());
        }
        let key = keys::follow_up(meta.follow_ups_start);
        let stored = links::get(self.overlay, &key)?.ok_or_else(|| corrupt("follow-up"))?;
        self.overlay.delete(&key);
        meta.follow_ups_start += 1;
        if meta.follow_ups_start >= meta.follow_ups_end {
            (meta.follow_ups_start, meta.follow_ups_end) = (0, 0);
        }
        Ok(Some(stored))
    }
}
