//! Alerts for operators: errors, panics, alarms and dead letters become triggers of the topic `operator.alert`.

mod throttle;

use std::sync::{Mutex, MutexGuard, PoisonError};

use scheduler::record::{ALERT_TOPIC, Topic};

use throttle::Throttle;

/// Of the whole process, as logs and panics are.
static RAISED: Mutex<Throttle> = Mutex::new(Throttle::new());

/// Tells operators of something. The first of a kind goes at once, then at most one every ten minutes.
pub fn raise(kind: &str, text: &str) {
    raised().add(kind, text);
}

/// A trigger of this topic was given up. An alert that was given up raises no further one.
pub(crate) fn dead_letter(Topic { namespace, name, .. }: &Topic) {
    if name != ALERT_TOPIC {
        let text =
            format!("a trigger of {name} is a dead letter: bosingak -n {namespace} dead-letter list --topic {name}");
        raise(&text, &text);
    }
}

pub fn raised() -> MutexGuard<'static, Throttle> {
    RAISED.lock().unwrap_or_else(PoisonError::into_inner)
}
