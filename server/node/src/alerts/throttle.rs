//! Passes the first alert of each kind, and then one every ten minutes with the number of suppressed alerts.

use std::collections::BTreeMap;
use std::time::Duration;

const QUIET_PERIOD: Duration = Duration::from_secs(600);
/// The limit on remembered kinds. It also limits the alerts that wait while no partition has a leader.
const KINDS_MAX: usize = 1_000;
const TEXT_CHARS_MAX: usize = 1_000;

/// The unsent alerts by kind. A kind is any text that similar alerts share.
pub struct AlertThrottle(BTreeMap<String, AlertKindState>);

#[derive(Default)]
struct AlertKindState {
    /// The text of the first alert that is not sent yet.
    text: String,
    unsent_count: u64,
    last_sent_at: Option<Duration>,
}

impl AlertThrottle {
    pub const fn new() -> AlertThrottle {
        AlertThrottle(BTreeMap::new())
    }

    pub fn add(&mut self, kind: &str, text: &str) {
        if self.0.len() < KINDS_MAX || self.0.contains_key(kind) {
            let kind = self.0.entry(kind.to_owned()).or_default();
            if kind.unsent_count == 0 {
                kind.text = text.chars().take(TEXT_CHARS_MAX).collect();
            }
            kind.unsent_count += 1;
        }
    }

    /// Returns the next text to send. `now` is a reading of the monotonic clock.
    pub fn take_next_to_send(&mut self, now: Duration) -> Option<String> {
        let may_send = |kind: &AlertKindState| kind.last_sent_at.is_none_or(|sent_at| now >= sent_at + QUIET_PERIOD);
        self.0.retain(|_, kind| kind.unsent_count > 0 || !may_send(kind));
        let kind = self.0.values_mut().find(|kind| may_send(kind))?;
        if kind.last_sent_at.replace(now).is_none() {
            kind.unsent_count -= 1;
            return Some(kind.text.clone());
        }
        Some(format!("{} more since the last alert, such as: {}", std::mem::take(&mut kind.unsent_count), kind.text))
    }
}
