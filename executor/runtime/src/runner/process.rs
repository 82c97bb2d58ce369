//! Shares the [`Activity`] of all engines in the process, because a job that crashes one of them crashes all.

use std::collections::BTreeMap;
use std::sync::LazyLock;
use std::time::Duration;

use tokio::sync::watch;
use uuid::Uuid;

use crate::engine::{Action, Activity, Engine, Mode};

/// Receivers must advance their engines after each notification. There is none while all engines are in
/// [`Mode::Normal`].
pub(super) static ACTIVITIES: LazyLock<watch::Sender<BTreeMap<Uuid, Activity>>> = LazyLock::new(Default::default);

/// The key of one engine in [`ACTIVITIES`]. Dropping it removes the entry.
pub(super) struct ProcessMember(pub Uuid);

impl ProcessMember {
    /// Advances the engine under the lock, so that no two engines act on the same idle moment.
    pub fn advance(&self, engine: &mut Engine, now: Duration, actions: &mut Vec<Action>) {
        ACTIVITIES.send_if_modified(|activities| {
            let before = std::mem::take(activities.entry(self.0).or_default());
            engine.other_engines = activities.values().copied().fold(Activity::default(), Activity::merge);
            engine.advance(now, actions);
            let after = engine.activity(now);
            activities.insert(self.0, after);
            before != after && before.merge(after).merge(engine.other_engines).mode != Mode::Normal
        });
    }
}

impl Drop for ProcessMember {
    fn drop(&mut self) {
        ACTIVITIES.send_if_modified(|activities| activities.remove(&self.0).is_some());
    }
}
