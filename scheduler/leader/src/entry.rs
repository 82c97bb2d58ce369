//! Encodes commands into log entries.

use bytes::Bytes;
use scheduler::command::{CommandKind, TransactChange, When};
use scheduler::lane::Generation;
use scheduler::time::Timestamp;

/// Each trigger that an entry creates needs a generation number, and an entry has a limited supply of them. A business
/// command reserves this many: its own, and one for each trigger that it schedules. A command about a single record
/// schedules at most seven. Others use [`EncodedCommands::with_reserved_generations`].
const BUSINESS_GENERATIONS: usize = 8;

/// Returns how many of the entry's generation numbers the command may need. A retry, a failure or an operator's skip
/// can create a dead letter. That notifies the business domain, which may schedule triggers in response.
fn generations_needed(kind: &CommandKind) -> usize {
    match kind {
        CommandKind::Business(_) | CommandKind::Retry(_) | CommandKind::Fail(_) | CommandKind::Skip(_) => {
            BUSINESS_GENERATIONS
        }
        CommandKind::Complete(command) if !command.business_command.is_empty() => BUSINESS_GENERATIONS,
        CommandKind::CompleteRun(run) => {
            1 + BUSINESS_GENERATIONS * run.business_commands.iter().filter(|command| !command.is_empty()).count()
        }
        CommandKind::Transact(command) => command.operations.len().max(1),
        _ => 1,
    }
}

/// Returns whether the command has a due time relative to the time of its entry.
fn has_relative_due_time(kind: &CommandKind) -> bool {
    match kind {
        CommandKind::Schedule(command) => matches!(command.when, Some(When::After(_))),
        CommandKind::Reschedule(command) => matches!(command.when, Some(When::After(_))),
        CommandKind::Transact(command) => command.operations.iter().any(|operation| match &operation.change {
            Some(TransactChange::Schedule(command)) => matches!(command.when, Some(When::After(_))),
            Some(TransactChange::Reschedule(command)) => matches!(command.when, Some(When::After(_))),
            _ => false,
        }),
        _ => false,
    }
}

/// Commands that must go into the same entry. The caller encodes them, so that the proposer only concatenates bytes.
#[derive(Debug, Default)]
pub struct EncodedCommands {
    /// Each command encoded as a field of the entry, with tag and length.
    encoded: Vec<u8>,
    count: usize,
    reserved_generations: usize,
    has_relative_due_time: bool,
    adds_data: bool,
}

impl EncodedCommands {
    /// Encodes a single command.
    pub fn from_command(kind: CommandKind) -> EncodedCommands {
        EncodedCommands::from_borrowed(&kind)
    }

    /// Like [`from_command`](Self::from_command), for a caller that still needs the command.
    pub fn from_borrowed(kind: &CommandKind) -> EncodedCommands {
        let mut commands = EncodedCommands::default();
        // The size limit does not apply to the first command.
        commands.try_push(kind, 0);
        commands
    }

    /// Reserves generation numbers for further triggers that the commands may schedule.
    #[must_use]
    pub fn with_reserved_generations(self, triggers: usize) -> EncodedCommands {
        EncodedCommands { reserved_generations: self.reserved_generations + triggers, ..self }
    }

    /// Sets whether a business command adds data, which only its business knows.
    #[must_use]
    pub fn with_adds_data(self, adds_data: bool) -> EncodedCommands {
        EncodedCommands { adds_data, ..self }
    }

    /// Adds a command. Returns false if it would exceed `bytes_max` or the generation numbers of one entry. The first
    /// command always fits.
    ///
    /// Also returns false if relative and absolute due times would be mixed. While the leader does not trust its clock,
    /// it rejects relative due times, and with them all commands in the same `EncodedCommands`.
    pub fn try_push(&mut self, command: &CommandKind, bytes_max: usize) -> bool {
        let (generations, is_relative) = (generations_needed(command), has_relative_due_time(command));
        // A `Command` has no other field, so it has the same bytes as its kind.
        let length = command.encoded_len();
        let bytes = 1 + prost::length_delimiter_len(length) + length;
        let fits = self.encoded_len() + bytes <= bytes_max
            && self.reserved_generations + generations <= Generation::GENERATIONS_PER_ENTRY_MAX;
        if self.count > 0 && !(fits && is_relative == self.has_relative_due_time) {
            return false;
        }
        self.encoded.reserve(bytes);
        // Field 2 of `Entry` is its list of commands.
        prost::encoding::encode_key(2, prost::encoding::WireType::LengthDelimited, &mut self.encoded);
        prost::encoding::encode_varint(length as u64, &mut self.encoded);
        command.encode(&mut self.encoded);
        self.count += 1;
        self.reserved_generations += generations;
        self.has_relative_due_time = is_relative;
        self.adds_data |= command.adds_data();
        true
    }

    /// Adds commands without the checks of [`try_push`](Self::try_push). While the leader does not trust its clock, one
    /// relative due time makes it reject them all.
    pub fn append(&mut self, other: EncodedCommands) {
        self.encoded.extend(other.encoded);
        self.count += other.count;
        self.reserved_generations += other.reserved_generations;
        self.has_relative_due_time |= other.has_relative_due_time;
        self.adds_data |= other.adds_data;
    }

    pub fn count(&self) -> usize {
        self.count
    }

    /// Returns their encoded size in an entry.
    pub fn encoded_len(&self) -> usize {
        self.encoded.len()
    }

    /// Returns whether their due times are relative to the time of their entry.
    pub fn has_relative_due_time(&self) -> bool {
        self.has_relative_due_time
    }

    /// Returns whether they need room on the disk.
    pub fn adds_data(&self) -> bool {
        self.adds_data
    }

    /// Returns how many of the entry's generation numbers they may need.
    pub(crate) fn reserved_generations(&self) -> usize {
        self.reserved_generations
    }
}

/// Encodes an entry. The bytes are identical to prost's encoding of [`scheduler::command::Entry`].
pub fn encode<'a>(
    time: Timestamp,
    commands: impl Iterator<Item = &'a EncodedCommands> + Clone,
    feature_level: u32,
) -> Bytes {
    let bytes: usize = commands.clone().map(EncodedCommands::encoded_len).sum();
    let mut payload = Vec::with_capacity(bytes + 24);
    prost::encoding::uint64::encode(1, &time.as_millis(), &mut payload);
    for part in commands {
        payload.extend_from_slice(&part.encoded);
    }
    prost::encoding::uint32::encode(3, &feature_level, &mut payload);
    payload.into()
}

#[cfg(test)]
mod tests {
    use prost::Message;
    use scheduler::command::{Cancel, Command, Entry, Schedule};

    use super::*;

    fn schedule(when: When) -> CommandKind {
        CommandKind::Schedule(Schedule { when: Some(when), ..Default::default() })
    }

    #[test]
    fn an_entry_has_the_same_bytes_as_with_prost() {
        let cancel = CommandKind::Cancel(Cancel { id: "a".into(), ..Default::default() });
        let all = [cancel.clone(), schedule(When::At(1)), schedule(When::At(2))];
        let mut two = EncodedCommands::default();
        assert!(all[1..].iter().all(|command| two.try_push(command, 1_024)));
        let written = encode(Timestamp::from_millis(5), [&EncodedCommands::from_command(cancel), &two].into_iter(), 3);
        let commands = all.map(|kind| Command { kind: Some(kind) }).to_vec();
        assert_eq!(written, Entry { time: 5, commands, feature_level: 3 }.encode_to_vec());
    }

    #[test]
    fn reserved_room_is_not_given_to_other_commands() {
        let mut commands = EncodedCommands::from_command(schedule(When::At(1))).with_reserved_generations(400);
        while commands.try_push(&schedule(When::At(1)), usize::MAX) {}
        assert_eq!(commands.count(), Generation::GENERATIONS_PER_ENTRY_MAX - 400);
    }

    #[test]
    fn commands_join_while_they_fit_and_count_time_alike() {
        let mut commands = EncodedCommands::default();
        assert!(commands.try_push(&schedule(When::At(1)), 0), "the first always fits");
        let one = commands.encoded_len();
        assert!(!commands.try_push(&schedule(When::At(1)), 2 * one - 1));
        assert!(!commands.try_push(&schedule(When::After(1)), usize::MAX));
        assert!(commands.try_push(&schedule(When::At(1)), 2 * one));
        while commands.try_push(&schedule(When::At(1)), usize::MAX) {}
        assert_eq!(commands.count(), Generation::GENERATIONS_PER_ENTRY_MAX);
    }
}
