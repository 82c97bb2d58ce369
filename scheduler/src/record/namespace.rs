//! Settings of namespaces.

use crate::command::{SetNamespace, SetPause};
use crate::store::StoreError;

use super::{decode_message, encode_message};

/// The name that stands for all namespaces.
pub const EVERY_NAMESPACE: &str = "*";
/// The topic of alerts for operators.
pub const ALERT_TOPIC: &str = "operator.alert";
/// The topic of the timers of series.
pub const SERIES_TIMER_TOPIC: &str = "bosingak.series";
/// The prefix of the ids of the triggers that series schedule for executors.
pub const SERIES_WORK_ID_PREFIX: &str = "bosingak.series.";

/// The stored settings of a namespace. The row has the fields of the command that replaces it.
pub type Namespace = SetNamespace;

impl Namespace {
    /// Returns the row's pause state as a command. A command whose `pause` is `None` is a resume.
    pub fn to_pause_command(&self) -> SetPause {
        let namespace = self.namespace.clone();
        let pause = self.pause.clone();
        // An empty topic means the whole namespace.
        SetPause { namespace, topic: String::new(), stamp: self.pause_stamp, pause }
    }

    /// Applies a pause or resume of this namespace, if its stamp is higher than the stored one. Returns whether it was.
    pub fn apply_pause_if_newer(&mut self, command: &SetPause) -> bool {
        let is_newer = command.stamp > self.pause_stamp;
        if is_newer {
            self.pause = command.pause.clone();
            self.pause_stamp = command.stamp;
        }
        is_newer
    }

    /// Encodes the settings as the value of their row.
    pub fn to_value(&self) -> Vec<u8> {
        encode_message(self)
    }

    pub fn from_value(value: &[u8]) -> Result<Self, StoreError> {
        decode_message("namespace", value)
    }
}

/// Returns whether a pause of its namespace applies to this topic. Internal topics and alerts are exempt.
pub fn namespace_pause_applies_to(topic: &str) -> bool {
    !topic.starts_with("bosingak.") && topic != ALERT_TOPIC
}
