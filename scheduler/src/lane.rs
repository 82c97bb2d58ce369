//! Lanes: the triggers of one topic and class in a partition, in due order.
//!
//! A million triggers may be due in the same millisecond, so firing and deleting them must not cost a write each. The
//! rows of a lane are therefore sorted by [`Position`], and a few [marks](crate::record::LaneMarks) divide them:
//!
//! ```text
//!      retention floor        floor              released        watermark
//! ────────────┼─────────────────┼───────────────────┼────────────────┼────────────▶ position
//!  past their │ ended; runs are │ fired; some have  │ due, but held  │ not due yet
//!  retention  │ still readable  │ completed in runs │ back           │
//! ```
//!
//! - The watermark, which all lanes share, fires every row that it passes.
//! - Only a paused or rate-limited lane has a **released** mark. It stops the firing before the watermark.
//! - When the first rows have all ended, the leader raises the **floor**, and one range delete removes them.
//! - When the retention of their runs has passed, the sweep deletes those, and raises the **retention floor**.

use crate::time::Timestamp;

/// The number of a topic, assigned in order of first use. Each partition numbers its topics independently.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct TopicId(pub u32);

/// The class of a lane. A topic has one lane per class.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Class {
    /// First attempts of high priority.
    High = 0,
    /// First attempts of normal priority.
    Normal = 1,
    /// First attempts of low priority.
    Low = 2,
    /// Retries of normal priority, ordered by their retry time. Below feature level 4, retries of every priority.
    Retry = 3,
    /// Dead letters, ordered by the time at which they were dead-lettered. Never delivered.
    Dead = 4,
    /// Retries of high priority. Since feature level 4.
    HighRetry = 5,
    /// Retries of low priority. Since feature level 4.
    LowRetry = 6,
    /// Triggers that their links keep from firing, ordered by their own due time. Never fires. Since feature level 4.
    Blocked = 7,
}

/// One lane of one topic: the topic's number, followed by three bits for the class.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct LaneId(u32);

/// The sort key of a trigger within its lane. Stored keys sort in the same order.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Position {
    /// The due time, or the retry time in a retry lane.
    pub due: Timestamp,
    /// Breaks ties in order of arrival.
    pub generation: Generation,
}

/// The version of a trigger: the log index of the entry that created it, and its place among that entry's commands.
///
/// Generations are unique in a partition and increase in log order. The place is needed because one entry may change
/// the same id twice.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Generation(u64);

impl LaneId {
    /// Panics if the topic number needs more than 28 bits. Apply never creates that many topics.
    pub fn new(topic: TopicId, class: Class) -> Self {
        assert!(topic.0 < 1 << 28, "topic number {} needs more than 28 bits", topic.0);
        LaneId(topic.0 << 3 | class as u32)
    }

    /// Returns the number stored in keys. It sorts by topic, then by class.
    pub fn number(self) -> u32 {
        self.0
    }

    /// Decodes a stored number. Returns `None` if its topic number is too large.
    pub fn from_number(number: u32) -> Option<Self> {
        (number >> 3 < 1 << 28).then_some(LaneId(number))
    }

    pub fn topic(self) -> TopicId {
        TopicId(self.0 >> 3)
    }

    pub fn class(self) -> Class {
        match self.0 & 7 {
            0 => Class::High,
            1 => Class::Normal,
            2 => Class::Low,
            3 => Class::Retry,
            4 => Class::Dead,
            5 => Class::HighRetry,
            6 => Class::LowRetry,
            _ => Class::Blocked,
        }
    }
}

impl Class {
    /// Every class, in order.
    pub const ALL: [Class; Class::COUNT] = [
        Class::High,
        Class::Normal,
        Class::Low,
        Class::Retry,
        Class::Dead,
        Class::HighRetry,
        Class::LowRetry,
        Class::Blocked,
    ];
    pub const LAST: Class = Class::Blocked;
    pub const COUNT: usize = Class::LAST as usize + 1;
    /// Every class except dead letters and blocked triggers, in order.
    pub const DELIVERABLE: [Class; 6] =
        [Class::High, Class::Normal, Class::Low, Class::Retry, Class::HighRetry, Class::LowRetry];
    /// The classes of retries, by priority.
    pub const RETRIES: [Class; 3] = [Class::HighRetry, Class::Retry, Class::LowRetry];

    /// Converts a stored priority into the class of its first attempts. Returns `None` for an invalid priority.
    pub fn from_priority(number: u32) -> Option<Self> {
        match number {
            0 => Some(Class::High),
            1 => Some(Class::Normal),
            2 => Some(Class::Low),
            _ => None,
        }
    }

    /// Returns whether triggers of this class wait for their first attempt.
    pub fn is_first_attempt(self) -> bool {
        self < Class::Retry
    }

    /// Returns whether the dispatcher reads lanes of this class.
    pub fn is_deliverable(self) -> bool {
        !matches!(self, Class::Dead | Class::Blocked)
    }

    /// Returns whether triggers of this class wait for another attempt.
    pub fn is_retry(self) -> bool {
        matches!(self, Class::Retry | Class::HighRetry | Class::LowRetry)
    }

    /// Returns the class for the retries of first attempts of this class.
    pub fn retry_class(self) -> Self {
        match self {
            Class::High => Class::HighRetry,
            Class::Low => Class::LowRetry,
            _ => Class::Retry,
        }
    }

    /// Returns whether this is one of the classes that the rules `RetryLanesByPriority` and `TriggerLinks` have added.
    pub fn is_priority_retry_or_blocked(self) -> bool {
        self > Class::Dead
    }
}

impl Generation {
    pub const GENERATIONS_PER_ENTRY_MAX: usize = 4_096;

    /// Returns the generation of the command at `place` in the entry at `index`.
    ///
    /// Panics if the place is not below [`Self::GENERATIONS_PER_ENTRY_MAX`], or the index needs more than 52 bits.
    pub fn new(index: u64, place: usize) -> Self {
        assert!(place < Self::GENERATIONS_PER_ENTRY_MAX, "place {place} in an entry");
        assert!(index < 1 << 52, "log index {index}");
        Generation(index << 12 | place as u64)
    }

    pub fn from_number(number: u64) -> Self {
        Generation(number)
    }

    /// Returns the number that clients see.
    pub fn number(self) -> u64 {
        self.0
    }

    /// Returns the log index of the entry that created it.
    pub fn log_index(self) -> u64 {
        self.0 >> 12
    }

    /// Returns its place: its number among the generations of that entry, from 0.
    pub fn place_in_entry(self) -> u16 {
        (self.0 & 0xfff) as u16
    }
}

impl Position {
    /// Before every position.
    pub const MIN: Position = Position { due: Timestamp::MIN, generation: Generation(0) };

    /// Builds a position from the numbers that rows and commands store.
    pub(crate) fn from_due_ms_and_generation(due_ms: u64, generation: u64) -> Self {
        Position { due: Timestamp::from_millis(due_ms), generation: Generation(generation) }
    }

    /// Returns the first possible position with this due time.
    pub(crate) fn first_possible_at(due: Timestamp) -> Self {
        Position { due, ..Position::MIN }
    }

    /// Returns the position immediately after this one.
    pub fn next_possible(self) -> Self {
        match self.generation.0.checked_add(1) {
            Some(number) => Position { due: self.due, generation: Generation(number) },
            None => Position { due: self.due.next_millisecond(), generation: Generation(0) },
        }
    }

    /// Returns the position just before this one, or [`Position::MIN`] itself, at which there is never a trigger.
    #[must_use]
    pub fn previous_possible(self) -> Self {
        match (self.generation.0.checked_sub(1), self.due.as_millis().checked_sub(1)) {
            (Some(number), _) => Position { due: self.due, generation: Generation(number) },
            (None, Some(ms)) => Position::last_possible_at(Timestamp::from_millis(ms)),
            (None, None) => Position::MIN,
        }
    }

    /// Returns the last possible position with this due time.
    pub fn last_possible_at(due: Timestamp) -> Self {
        Position { due, generation: Generation(u64::MAX) }
    }
}
