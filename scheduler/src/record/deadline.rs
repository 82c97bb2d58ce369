//! The **deadline** of a trigger: the last time at which it may be delivered. It is the requested due time plus the
//! lateness that the trigger or its topic allows. It is not stored, so a topic's new default binds existing triggers.

use crate::command::TopicSettings;
use crate::time::{Delay, Timestamp};

/// The parts of a trigger that determine its deadline.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DeadlineTerms {
    /// The due time that the caller asked for, even if it was in the past or links have delayed the trigger.
    pub requested_due: Timestamp,
    /// Zero if the trigger has no limit of its own.
    pub own_lateness: Delay,
    /// Set for the triggers of businesses, which must finish, and for backfills, which are late on purpose.
    pub ignores_topic_default: bool,
}

impl DeadlineTerms {
    /// Returns `None` if the trigger is delivered however late.
    pub fn deadline(self, topic: &TopicSettings) -> Option<Timestamp> {
        let takes_default = self.own_lateness == Delay::ZERO && !self.ignores_topic_default;
        let lateness = if takes_default { Delay::from_millis(topic.deadline_ms) } else { self.own_lateness };
        (lateness != Delay::ZERO).then(|| self.requested_due.after(lateness))
    }

    /// Returns the terms below feature level 8. There, a due time in the past counts as the time of the request, which
    /// is the time of the first attempt without the delay by links.
    pub(crate) fn below_level_8(self, first_due: Timestamp, delay_by_links: Delay) -> DeadlineTerms {
        let requested_due = Timestamp::from_millis(first_due.as_millis().saturating_sub(delay_by_links.as_millis()));
        DeadlineTerms { requested_due, ..self }
    }
}
