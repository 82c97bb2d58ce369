//! Transact: applies several changes atomically. They form one command, so a failure rolls back all of them.
//!
//! The row of each trigger id stores the request id with the reply to its own operation. A duplicate request is
//! answered from those rows.

use sha2::{Digest, Sha256};

use crate::command::{IfExists, Transact, TransactChange};
use crate::keys::IdHash;
use crate::machine::idempotency::{OriginalReply, RequestKind, request_too_old};
use crate::machine::{ApplyContext, CommandError, invalid};
use crate::reply::{Refusal, Reply};

/// An operation and the hash of its id.
struct HashedOperation {
    change: TransactChange,
    hash: IdHash,
}

impl ApplyContext<'_, '_> {
    /// Applies the operations in order. The first rejection rejects the whole command, and rolls back all of them.
    pub(crate) fn transact(&mut self, command: Transact) -> Result<Reply, CommandError> {
        let request_id = command.request_id;
        let changes = command.operations.into_iter().map(|operation| operation.change).collect::<Option<Vec<_>>>();
        let changes =
            changes.ok_or_else(|| CommandError::Halt("an operation of a kind this build does not know".into()))?;
        let operations = hash_operations(changes)?;
        self.deduplication_window.reject_malformed_or_too_old(&request_id)?;
        let fingerprint = fingerprint(&operations);
        if let Some(replies) = self.replies_if_duplicate(&operations, &request_id, fingerprint)? {
            return Ok(Reply::Transacted { replies, replayed: true });
        }
        let mut replies = Vec::with_capacity(operations.len());
        for (index, HashedOperation { change, hash }) in operations.into_iter().enumerate() {
            // Each operation needs a generation, and a log entry has only a limited number of them. The first operation
            // uses the command's own.
            if index > 0 && !self.partition.try_advance_generation() {
                return Err(invalid("entry", "a place for each operation"));
            }
            let reply = self.apply_operation(change, hash).map_err(|error| with_operation_index(index, error))?;
            self.remember_reply(hash, &request_id, RequestKind::Transact, fingerprint, &reply)?;
            replies.push(reply);
        }
        Ok(Reply::Transacted { replies, replayed: false })
    }

    fn apply_operation(&mut self, change: TransactChange, hash: IdHash) -> Result<Reply, CommandError> {
        match change {
            TransactChange::Schedule(command) => self.schedule(command, hash),
            TransactChange::Cancel(command) => self.cancel(command),
            TransactChange::Reschedule(command) => self.reschedule(command),
            TransactChange::RunNow(command) => self.run_now(command),
        }
    }

    /// Returns the original replies if the request is a duplicate.
    fn replies_if_duplicate(
        &self,
        operations: &[HashedOperation],
        request_id: &[u8],
        fingerprint: u64,
    ) -> Result<Option<Vec<Reply>>, CommandError> {
        if request_id.is_empty() {
            return Ok(None);
        }
        let mut replies = Vec::new();
        for HashedOperation { change, hash } in operations {
            if let Some(lookup) = self.partition.look_up_id(*hash)?
                && let Some(original_reply) = self.deduplication_window.reply_if_duplicate(
                    &lookup.record,
                    request_id,
                    RequestKind::Transact,
                    fingerprint,
                )?
            {
                replies.push(replayed_reply(change, original_reply));
            }
        }
        match replies.len() {
            0 => Ok(None),
            count if count == operations.len() => Ok(Some(replies)),
            // The request was applied, but some of its replies are forgotten. Those operations must not be applied
            // again.
            _ => Err(request_too_old()),
        }
    }
}

/// Validates the operations, and hashes their ids.
fn hash_operations(changes: Vec<TransactChange>) -> Result<Vec<HashedOperation>, CommandError> {
    if !(1..=Transact::OPERATIONS_MAX).contains(&changes.len()) {
        return Err(invalid("operations", "1..32"));
    }
    let mut operations: Vec<HashedOperation> = Vec::with_capacity(changes.len());
    for (index, change) in changes.into_iter().enumerate() {
        let (namespace, id, request_id) = match &change {
            TransactChange::Schedule(command) => (&command.namespace, &command.id, &command.request_id),
            TransactChange::Cancel(command) => (&command.namespace, &command.id, &command.request_id),
            TransactChange::Reschedule(command) => (&command.namespace, &command.id, &command.request_id),
            TransactChange::RunNow(command) => (&command.namespace, &command.id, &command.request_id),
        };
        let hash = IdHash::of(namespace, id);
        let reject = |field, expected| with_operation_index(index, invalid(field, expected));
        if !request_id.is_empty() {
            return Err(reject("request_id", "none of its own"));
        }
        if operations.iter().any(|earlier| earlier.hash == hash) {
            return Err(reject("id", "each id once"));
        }
        operations.push(HashedOperation { change, hash });
    }
    Ok(operations)
}

/// Hashes the trigger id and the kind of each operation, and the content of each Schedule, to distinguish a duplicate
/// from a different request with the same request id. The result is stored, so this function must not change.
fn fingerprint(operations: &[HashedOperation]) -> u64 {
    let mut hasher = Sha256::new();
    for HashedOperation { change, hash } in operations {
        let (kind, content) = match change {
            TransactChange::Schedule(command) => (1u8, command.fingerprint),
            TransactChange::Cancel(_) => (2, 0),
            TransactChange::Reschedule(_) => (3, 0),
            TransactChange::RunNow(_) => (4, 0),
        };
        hasher.update([kind]);
        hasher.update(hash.0);
        hasher.update(content.to_be_bytes());
    }
    let mut prefix = [0; 8];
    prefix.copy_from_slice(&hasher.finalize()[..8]);
    u64::from_be_bytes(prefix)
}

/// Rebuilds the reply to an operation of a duplicate request.
fn replayed_reply(change: &TransactChange, original_reply: OriginalReply) -> Reply {
    match change {
        TransactChange::Schedule(command) => {
            // If `IfExists::Keep` left an existing trigger unchanged, that trigger is not due at this request's local
            // time.
            let is_kept = original_reply.trigger_existed && command.if_exists() == IfExists::Keep;
            original_reply.into_schedule_reply(command.local_time.clone().filter(|_| !is_kept))
        }
        TransactChange::Cancel(_) => Reply::Ended(original_reply.receipt),
        TransactChange::Reschedule(_) | TransactChange::RunNow(_) => Reply::Moved(original_reply.receipt),
    }
}

fn with_operation_index(index: usize, error: CommandError) -> CommandError {
    match error {
        CommandError::Refused(refusal) => Refusal::Operation { index, refusal }.into(),
        halt => halt,
    }
}
