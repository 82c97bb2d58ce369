//! Answers that take a scan of rows, and that thousands ask for at once: one caller reads, and the others share its answer for a moment.

use std::collections::HashMap;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

/// How long an answer is used at least.
const KEPT: Duration = Duration::from_millis(200);
/// It is also used this many times as long as reading it took, so that reading takes at most a tenth of a core.
const KEPT_PER_COST: u32 = 9;
/// Answers that are kept.
const ANSWERS_MAX: usize = 512;

/// An answer, and until when it is used.
type Slot<V> = Arc<tokio::sync::Mutex<Option<(V, Instant)>>>;

/// See the module.
#[derive(Debug, Default)]
pub(super) struct Recent<V>(Mutex<HashMap<String, Slot<V>>>);

impl<V: Clone> Recent<V> {
    /// The answer about what has these names. Errors are not kept.
    pub async fn get<E>(&self, names: &[&str], read: impl FnOnce() -> Result<V, E>) -> Result<V, E> {
        let slot = self.slot(names.join(" "));
        let mut kept = slot.lock().await;
        let began = Instant::now();
        if let Some((answer, _)) = kept.as_ref().filter(|(_, until)| began < *until) {
            return Ok(answer.clone());
        }
        // Names that do not exist must not push out those that do.
        let answer =
            read().inspect_err(|_| drop(self.0.lock().expect("never held over a panic").remove(&names.join(" "))))?;
        *kept = Some((answer.clone(), Instant::now() + KEPT.max(began.elapsed() * KEPT_PER_COST)));
        Ok(answer)
    }

    fn slot(&self, name: String) -> Slot<V> {
        let mut slots = self.0.lock().expect("never held over a panic");
        if slots.len() > ANSWERS_MAX {
            slots.clear();
        }
        slots.entry(name).or_default().clone()
    }
}
