//! Alerts for operators: errors, panics, alarms, lasting failures and dead letters become triggers of the topic
//! `operator.alert`.

mod throttle;

use parking_lot::{Mutex, MutexGuard};
use scheduler::record::{ALERT_TOPIC, Topic};

use throttle::AlertThrottle;

/// Shared by the whole process, like logs and panics.
static PENDING_ALERTS: Mutex<AlertThrottle> = Mutex::new(AlertThrottle::new());

/// Raises an alert. The first of each kind is sent at once, and then at most one every ten minutes.
pub fn raise(kind: &str, text: &str) {
    pending_alerts().add(kind, text);
}

/// Raises an alert for a dead letter of this topic. An alert that becomes a dead letter raises no further alert.
pub(crate) fn raise_for_dead_letter(Topic { namespace, name, .. }: &Topic) {
    if name != ALERT_TOPIC {
        let text =
            format!("a trigger of {name} is a dead letter: bosingak -n {namespace} dead-letter list --topic {name}");
        // The text is also the kind, so each topic is throttled separately.
        raise(&text, &text);
    }
}

/// Locks the alerts that have been raised and not yet sent.
pub fn pending_alerts() -> MutexGuard<'static, AlertThrottle> {
    PENDING_ALERTS.lock()
}
