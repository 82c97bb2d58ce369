//! Helpers for the alarms in the status of a cluster.

use crate::admin::v1::{Alarm, AlarmKind};

impl Alarm {
    /// Returns an alarm whose other fields are empty.
    pub fn new(kind: AlarmKind) -> Alarm {
        Alarm { kind: kind.into(), ..Alarm::default() }
    }

    /// Returns an alarm for each text, with the details at the same index. A node of 0.7.0 sends no details, so its
    /// alarms have only their texts.
    pub fn from_texts_and_details(texts: &[String], details: &[Alarm]) -> Vec<Alarm> {
        let mut alarms = details.to_vec();
        alarms.resize(texts.len(), Alarm::default());
        for (alarm, text) in alarms.iter_mut().zip(texts) {
            alarm.text.clone_from(text);
        }
        alarms
    }
}
