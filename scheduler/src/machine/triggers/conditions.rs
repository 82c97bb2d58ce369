//! Schedule with a condition: keep, replace or restart the trigger that has the id.

use std::mem::take;

use bytes::Bytes;

use crate::command::{IfExists, Schedule};
use crate::keys::IdHash;
use crate::lane::{LaneId, Position};
use crate::record::{Remembered, StoredReceipt};
use crate::reply::{Refusal, Reply};
use crate::state::trigger_state::{TriggerState, scheduled_receipt};
use crate::upgrade::LEVEL_0_3;

use crate::machine::campaigns::Count;
use crate::machine::context::{Found, keep_origin};
use crate::machine::idempotency::RequestKind;
use crate::machine::{ApplyContext, Stop, check};

impl ApplyContext<'_, '_> {
    /// Creates a trigger, or applies `if_exists` to the existing one.
    pub(crate) fn schedule_if(&mut self, found: Option<Found>, command: Schedule, hash: IdHash) -> Result<Reply, Stop> {
        match (IfExists::try_from(command.if_exists), found) {
            (Ok(IfExists::Replace), found) => self.create_or_replace(found, command, hash),
            (Ok(IfExists::Restart), found) if self.level >= LEVEL_0_3 => self.create_or_replace(found, command, hash),
            (Ok(IfExists::Keep), Some(found)) => self.keep(&found, &command),
            (Ok(IfExists::Keep | IfExists::Same), found) => self.create_or_replay(found, command, hash, false),
            (Ok(IfExists::Restart) | Err(_), _) => {
                Err(Refusal::Invalid { field: "if_exists", expected: "same, keep or replace" }.into())
            }
        }
    }

    /// Replaces a trigger that has not fired. It never creates one.
    pub(crate) fn replace(&mut self, command: Schedule) -> Result<Reply, Stop> {
        let found = self.find(&command.namespace, &command.id)?;
        self.replace_found(found, command)
    }

    fn keep(&self, found: &Found, command: &Schedule) -> Result<Reply, Stop> {
        check::schedule(command, self.level)?;
        let local = match found.state {
            TriggerState::Completed(_) | TriggerState::Ended => None,
            _ => self.row(&found.record)?.1.local,
        };
        let replayed = found.record.fingerprint == command.fingerprint;
        Ok(Reply::Existed { receipt: self.receipt(found)?, replayed, local })
    }

    fn create_or_replace(&mut self, found: Option<Found>, mut command: Schedule, hash: IdHash) -> Result<Reply, Stop> {
        let (request, fingerprint) = (take(&mut command.request), command.fingerprint);
        self.check_request(&request)?;
        let reply = match found {
            Some(found) => match self.recall_content(&found.record, &request, RequestKind::Replace, fingerprint)? {
                Some(first) => return Ok(first.scheduled_again(command.local)),
                None => self.replace_found(found, command)?,
            },
            None => self.create_or_replay(None, command, hash, false)?,
        };
        self.remember_content(hash, &request, RequestKind::Replace, fingerprint, &reply)?;
        Ok(reply)
    }

    /// Writes the replacement. The id keeps the fingerprint and reply of its first request, because a duplicate of that
    /// request may still arrive.
    fn replace_found(&mut self, found: Found, mut command: Schedule) -> Result<Reply, Stop> {
        let (class, when) = check::schedule(&command, self.level)?;
        let has_ended = matches!(found.state, TriggerState::Completed(_) | TriggerState::Dead | TriggerState::Ended);
        let restarts = has_ended && command.if_exists() == IfExists::Restart && self.level >= LEVEL_0_3;
        let hash = found.hash;
        let slot_holder = self.strict_dead_letter(&found)?;
        let mut record = if restarts { self.retire(&command.id, found)? } else { self.waiting(found)?.record };
        let due = self.resolve(when)?;
        let lane = LaneId::new(self.topic_named(&command.namespace, &command.topic, false)?, class);
        let mut trigger = self.content(&mut command, &due, record.created);
        trigger.links = if restarts {
            self.link(&mut command, &trigger.payload)?
        } else {
            self.relink(&record, &mut command, &trigger.payload, due.due)?
        };
        if let (Some(old), Some(links)) = (slot_holder, &mut trigger.links) {
            self.inherit_slot(&command, &old, links, due.due)?;
        }
        trigger.moved_plus_one = self.now.as_millis() + 1;
        let receipt = scheduled_receipt(Position { due: due.due, generation: self.generation() }, &trigger);

        let before = record.position;
        keep_origin(&mut record, before.due);
        record.tail.replacement = (command.fingerprint != record.fingerprint).then(|| {
            let (fingerprint, receipt) = (command.fingerprint, Some(StoredReceipt::from(&receipt)));
            Box::new(Remembered { fingerprint, receipt, ..Remembered::default() })
        });
        if !restarts {
            self.recount_stored(&record, None)?;
            self.remove_row(record.lane, before);
        }
        self.recount(lane, &trigger, None, Count::Waiting);
        self.new_version(hash, &command.id, record, trigger, lane, due, &Bytes::new(), RequestKind::Replace)?;
        self.changed(&command.namespace, &command.id);
        Ok(Reply::Existed { receipt, replayed: false, local: command.local })
    }
}
