//! Logs the jobs that did not succeed. A line has the id, topic, attempt and cause, but never the payload or labels.

use std::time::Duration;

use proto::v1::Delivery;

use crate::engine::{ABORTED_HANDLER_WAIT_MAX, Incident};

/// The number of warnings in one [`WINDOW`]. An outage can fail thousands of jobs a second, and writing the log blocks
/// the executor. Further lines have the level DEBUG, and one warning counts them.
const WARNINGS_MAX: u64 = 1_000;
const WINDOW: Duration = Duration::from_secs(10);

#[derive(Debug, Default)]
pub(super) struct JobLog {
    window_began: Duration,
    /// The number of lines in this window that deserve a warning.
    warnings: u64,
}

impl JobLog {
    /// Begins a new window if the current one is over.
    pub fn reset_warning_limit_if_due(&mut self, now: Duration) {
        if now >= self.window_began + WINDOW {
            self.flush();
            self.window_began = now;
        }
    }

    /// Logs the number of warnings that exceeded the current window's limit, and resets the count.
    pub fn flush(&mut self) {
        let jobs = std::mem::take(&mut self.warnings).saturating_sub(WARNINGS_MAX);
        if jobs > 0 {
            tracing::warn!(jobs, "further jobs failed or were stopped; the log level DEBUG shows each of them");
        }
    }

    pub fn log_incident(&mut self, delivery: &Delivery, incident: &Incident) {
        // As strings, the fields are quoted and escaped, so that a handler's error stays on one line.
        let id = delivery.id.as_str();
        let topic = delivery.topic.as_str();
        let attempt = delivery.attempt;
        let (message, error) = match incident {
            Incident::Postponed { reason } => {
                return tracing::debug!(id, topic, attempt, reason = reason.as_str(), "job postponed");
            }
            Incident::Abandoned => {
                return tracing::error!(
                    id,
                    topic,
                    attempt,
                    "abandoned a handler that still runs {ABORTED_HANDLER_WAIT_MAX:?} after it was stopped; its job may run again"
                );
            }
            Incident::Failed { error, is_permanent: false } => ("job failed", error.as_str()),
            Incident::Failed { error, is_permanent: true } => ("job failed permanently", error.as_str()),
            // The server accepts no output until the cluster's upgrade has finished.
            Incident::OutputNotYetAccepted { error } => ("job is done, but its output has to wait", error.as_str()),
            Incident::Interrupted => ("job interrupted", "the executor is shutting down"),
            Incident::LeaseNotExtended => ("job stopped", "its lease could not be extended in time"),
            Incident::LeaseLost => ("job stopped", "its lease is lost: it was aborted or dispatched again"),
        };
        self.warnings += 1;
        if self.warnings <= WARNINGS_MAX {
            tracing::warn!(id, topic, attempt, error, "{message}");
        } else {
            tracing::debug!(id, topic, attempt, error, "{message}");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the lines of level INFO and above that `write` logs.
    fn lines(write: impl FnOnce(&mut JobLog, &Delivery)) -> Vec<String> {
        let file = tempfile::NamedTempFile::new().expect("a file");
        let subscriber = tracing_subscriber::fmt().with_ansi(false).with_target(false).without_time();
        let subscriber = subscriber.with_writer(file.reopen().expect("a handle")).finish();
        let (id, topic, payload) = ("x".into(), "t".into(), "010-1234-5678".into());
        let delivery = Delivery { id, topic, payload, attempt: 2, ..Delivery::default() };
        tracing::subscriber::with_default(subscriber, || write(&mut JobLog::default(), &delivery));
        std::fs::read_to_string(file.path()).expect("the log").lines().map(|line| line.trim().to_owned()).collect()
    }

    fn failure() -> Incident {
        Incident::Failed { error: "exit code 1\nno disk".into(), is_permanent: false }
    }

    #[test]
    fn a_failure_is_one_warning_and_a_snooze_is_none() {
        let lines = lines(|log, delivery| {
            log.log_incident(delivery, &failure());
            log.log_incident(delivery, &Incident::Postponed { reason: "later".into() });
        });
        assert_eq!(lines, [r#"WARN job failed id="x" topic="t" attempt=2 error="exit code 1\nno disk""#]);
    }

    #[test]
    fn a_flood_of_failures_is_counted_and_hides_no_abandoned_handler() {
        let lines = lines(|log, delivery| {
            (0..WARNINGS_MAX + 7).for_each(|_| log.log_incident(delivery, &failure()));
            log.log_incident(delivery, &Incident::Abandoned);
            log.reset_warning_limit_if_due(WINDOW);
            log.log_incident(delivery, &failure());
        });
        let [abandoned, count, next] = &lines[WARNINGS_MAX as usize..] else { panic!("{} lines", lines.len()) };
        assert!(abandoned.starts_with("ERROR abandoned"), "{abandoned}");
        assert!(count.ends_with("jobs=7"), "{count}");
        assert!(next.starts_with("WARN job failed"), "{next}");
    }
}
