//! The counts of a campaign: the triggers of one topic that have the same value in the label `campaign`. Since feature
//! level 4.
//!
//! The row's key has the names of the namespace and the topic, because the row may outlive the topic's numeric id.

use crate::command::Label;
use crate::store::StoreError;
use crate::time::Timestamp;

use super::{decode_message, encode_message};

/// The key of the label that names a campaign.
pub const LABEL: &str = "campaign";

/// A partition's counts of one campaign.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct Campaign {
    /// Triggers that have not ended, whether or not they are due, excluding dead letters.
    #[prost(uint64, tag = "1")]
    pub waiting: u64,
    /// Dead letters that can still be requeued.
    #[prost(uint64, tag = "2")]
    pub dead: u64,
    #[prost(uint64, tag = "3")]
    pub completed: u64,
    /// Dead letters that were dropped, or that a new trigger with the same id has replaced.
    #[prost(uint64, tag = "4")]
    pub dropped_dead_letters: u64,
    /// Triggers that were cancelled or aborted.
    #[prost(uint64, tag = "5")]
    pub cancelled: u64,
    /// Replicated time at which its first trigger was scheduled, in milliseconds.
    #[prost(uint64, tag = "6")]
    pub created_ms: u64,
    /// The time at which the row stops being visible, in milliseconds. Absent until all triggers have ended.
    #[prost(uint64, optional, tag = "7")]
    pub visible_until: Option<u64>,
}

impl Campaign {
    /// Returns the number of triggers that have not ended, including dead letters.
    pub fn waiting_or_dead(&self) -> u64 {
        self.waiting.saturating_add(self.dead)
    }

    /// Returns whether it counts no trigger.
    pub fn is_empty(&self) -> bool {
        [self.waiting_or_dead(), self.completed, self.dropped_dead_letters, self.cancelled] == [0; 4]
    }

    pub fn is_within_retention(&self, watermark: Timestamp) -> bool {
        self.visible_until.is_none_or(|until| until > watermark.as_millis())
    }

    pub fn to_value(&self) -> Vec<u8> {
        encode_message(self)
    }

    pub fn from_value(value: &[u8]) -> Result<Campaign, StoreError> {
        decode_message("campaign", value)
    }
}

/// Returns the campaign that these labels name. An empty value names none.
pub(crate) fn name_from_labels(labels: &[Label]) -> Option<&str> {
    labels.iter().find(|label| label.key == LABEL).map(|label| label.value.as_str()).filter(|name| !name.is_empty())
}
