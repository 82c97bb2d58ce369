//! The command that pauses or resumes without a new version of the settings. Since feature level 4.

use crate::time::Timestamp;

use super::{PauseDetails, TopicSettings};

/// Pauses or resumes a topic or a namespace, and keeps its other settings and their version.
///
/// Only partition 0 assigns versions of settings, but a pause must work without that partition. Pauses and resumes are
/// therefore ordered by stamps, which any node can assign. Partitions that apply the same commands in any order end in
/// the same state.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct SetPause {
    /// A namespace, or `*` for all namespaces.
    #[prost(string, tag = "1")]
    pub namespace: String,
    /// Empty for the whole namespace.
    #[prost(string, tag = "2")]
    pub topic: String,
    /// The command changes nothing unless this is higher than the stored stamp. See [`SetPause::stamp_after`].
    #[prost(uint64, tag = "3")]
    pub stamp: u64,
    /// Absent for a resume.
    #[prost(message, optional, tag = "4")]
    pub pause: Option<PauseDetails>,
}

impl SetPause {
    /// Returns a stamp that is higher than `highest_stamp`, and than the stamps of earlier times. The lowest bit marks
    /// a pause, so that a pause wins over a resume of the same instant.
    pub fn stamp_after(highest_stamp: u64, now: Timestamp, is_pause: bool) -> u64 {
        now.as_millis().max(highest_stamp / 2 + 1).saturating_mul(2) | u64::from(is_pause)
    }

    /// Returns the pause or resume that the settings of a topic contain.
    pub fn from_topic_settings(namespace: &str, topic: &str, settings: &TopicSettings) -> SetPause {
        let pause = settings.paused.then(|| settings.pause.clone().unwrap_or_default());
        SetPause { namespace: namespace.to_owned(), topic: topic.to_owned(), stamp: settings.pause_stamp, pause }
    }

    /// Writes this pause or resume into the settings of its topic, if it is newer. Returns whether it was.
    pub fn apply_if_newer(&self, settings: &mut TopicSettings) -> bool {
        let is_newer = self.stamp > settings.pause_stamp;
        if is_newer {
            settings.paused = self.pause.is_some();
            settings.pause = self.pause.clone();
            settings.pause_stamp = self.stamp;
        }
        is_newer
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stamp_is_higher_than_a_known_one_even_if_the_clock_is_behind() {
        let stamp =
            |highest_stamp, ms, is_pause| SetPause::stamp_after(highest_stamp, Timestamp::from_millis(ms), is_pause);
        let paused = stamp(0, 5_000, true);
        assert!(stamp(0, 5_000, false) < paused);
        assert!(stamp(0, 5_001, false) > paused);
        assert!(stamp(paused, 1_000, false) > paused);
    }
}
