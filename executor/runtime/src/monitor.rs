//! Tracks an executor's connection failures and decides when to log them. It has no clock or I/O.

use std::collections::BTreeMap;
use std::time::Duration;

use client::Error;

/// The interval between two reports of a problem that lasts.
const REPEAT_INTERVAL: Duration = Duration::from_secs(60);
/// A transient problem is reported only after this time, which is longer than an election.
const REPORT_TRANSIENT_AFTER: Duration = Duration::from_secs(5);
/// The maximum number of partitions that a message lists.
const LISTED_PARTITIONS_MAX: usize = 8;

/// A problem that keeps an executor from getting work. See [`crate::Builder::observe_trouble`].
#[derive(Clone, Debug)]
pub struct Trouble {
    /// A one-line description for operators.
    pub message: String,
    /// The cause, if it is known.
    pub error: Option<Error>,
}

/// The current failures, and the last report about them.
#[derive(Debug, Default)]
pub(crate) struct ConnectionMonitor {
    /// The error of the last request for leaders.
    lookup_error: Option<Error>,
    /// For each partition, the error with which its last stream ended or failed to open.
    stream_errors: BTreeMap<u32, Error>,
    failing_since: Option<Duration>,
    last_report: Option<LastReport>,
}

#[derive(Debug)]
struct LastReport {
    at: Duration,
    /// The kind of the reported error, if it is permanent.
    permanent_kind: Option<String>,
}

/// A change that must be logged and passed to the observer.
#[derive(Debug)]
pub(crate) enum TroubleNotice {
    /// A problem has begun or continues.
    Trouble(Trouble),
    /// The problem is over.
    Resolved,
}

impl ConnectionMonitor {
    /// Records the end of a request for leaders, with its error if it failed.
    pub(crate) fn on_leader_lookup(&mut self, error: Option<Error>) {
        self.lookup_error = error;
    }

    /// Records the end of a stream to a partition, with its error if it failed.
    pub(crate) fn on_stream_end(&mut self, partition: u32, error: Option<Error>) {
        match error {
            Some(error) => drop(self.stream_errors.insert(partition, error)),
            None => drop(self.stream_errors.remove(&partition)),
        }
    }

    /// Returns the report that is due, if any. `disconnected` lists the partitions without a stream, and is `None`
    /// until the partitions are known.
    ///
    /// A permanent error is reported at once, and so is an executor that cannot reach any node at its start. Other
    /// problems are reported after [`REPORT_TRANSIENT_AFTER`]. A report is then repeated once a minute.
    pub(crate) fn take_due_notice(&mut self, now: Duration, disconnected: Option<&[u32]>) -> Option<TroubleNotice> {
        if disconnected.is_some_and(<[u32]>::is_empty) {
            self.lookup_error = None;
            self.stream_errors.clear();
            self.failing_since = None;
            return self.last_report.take().map(|_| TroubleNotice::Resolved);
        }
        let failing_since = *self.failing_since.get_or_insert(now);
        let error = self.error_to_report(disconnected);
        let permanent_kind = error.filter(|error| !error.is_retryable()).map(error_kind);
        let is_due = match &self.last_report {
            Some(last_report) => {
                now >= last_report.at + REPEAT_INTERVAL
                    || permanent_kind.is_some() && last_report.permanent_kind != permanent_kind
            }
            None => {
                permanent_kind.is_some()
                    || disconnected.is_none() && error.is_some()
                    || now >= failing_since + REPORT_TRANSIENT_AFTER
            }
        };
        if !is_due {
            return None;
        }
        let trouble = Trouble { message: trouble_message(disconnected, error), error: error.cloned() };
        self.last_report = Some(LastReport { at: now, permanent_kind });
        Some(TroubleNotice::Trouble(trouble))
    }

    /// Returns the time at which to call [`ConnectionMonitor::take_due_notice`] if no event occurs.
    pub(crate) fn wake_at(&self) -> Option<Duration> {
        let failing_since = self.failing_since?;
        Some(
            self.last_report
                .as_ref()
                .map_or(failing_since + REPORT_TRANSIENT_AFTER, |last_report| last_report.at + REPEAT_INTERVAL),
        )
    }

    /// Returns the error to report. A permanent error is preferred to a transient one.
    fn error_to_report(&self, disconnected: Option<&[u32]>) -> Option<&Error> {
        let stream_errors =
            disconnected.into_iter().flatten().filter_map(|partition| self.stream_errors.get(partition));
        let errors = || self.lookup_error.iter().chain(stream_errors.clone());
        errors().find(|error| !error.is_retryable()).or_else(|| errors().last())
    }
}

/// Returns a key that is equal for errors that need only one report.
fn error_kind(error: &Error) -> String {
    error.reason().map_or_else(|| error.to_string(), |reason| reason.as_str().to_owned())
}

fn trouble_message(disconnected: Option<&[u32]>, error: Option<&Error>) -> String {
    let source = match disconnected {
        None => String::new(),
        Some([partition]) => format!(" from partition {partition}"),
        Some(partitions) => {
            let listed: Vec<String> = partitions.iter().take(LISTED_PARTITIONS_MAX).map(u32::to_string).collect();
            let more = if partitions.len() > LISTED_PARTITIONS_MAX { ", …" } else { "" };
            format!(" from {} partitions ({}{more})", partitions.len(), listed.join(", "))
        }
    };
    let reason = error.map_or_else(|| "there is no leader, or it does not respond".to_owned(), Error::to_string);
    format!("no work{source}: {reason}")
}

#[cfg(test)]
mod tests {
    use super::*;

    const S: Duration = Duration::from_secs(1);

    fn gone() -> Error {
        Error::Disconnected { endpoint: "http://a:1".into(), message: "refused".into(), cause: None }
    }

    fn denied() -> Error {
        Error::invalid("api_key", "not yours")
    }

    /// Polls once a second, and returns each report with its time.
    fn polled(monitor: &mut ConnectionMonitor, seconds: std::ops::Range<u32>, missing: Option<&[u32]>) -> Vec<String> {
        let notices = seconds.filter_map(|second| Some((second, monitor.take_due_notice(second * S, missing)?)));
        notices
            .map(|(second, notice)| match notice {
                TroubleNotice::Trouble(trouble) => format!("{second} {}", trouble.message),
                TroubleNotice::Resolved => format!("{second} over"),
            })
            .collect()
    }

    #[test]
    fn an_unreachable_cluster_is_reported_at_once_and_then_every_minute() {
        let mut monitor = ConnectionMonitor::default();
        assert_eq!(polled(&mut monitor, 0..2, None), [""; 0]);
        monitor.on_leader_lookup(Some(gone()));
        let last_report = "no work: no connection to http://a:1: refused";
        assert_eq!(
            polled(&mut monitor, 2..130, None),
            [format!("2 {last_report}"), format!("62 {last_report}"), format!("122 {last_report}")]
        );
        assert_eq!(polled(&mut monitor, 130..140, Some(&[])), ["130 over"]);
    }

    #[test]
    fn transient_errors_are_reported_late_and_permanent_ones_at_once() {
        let mut monitor = ConnectionMonitor::default();
        monitor.on_stream_end(1, Some(gone()));
        assert_eq!(polled(&mut monitor, 0..4, Some(&[1])), [""; 0]);
        assert_eq!(polled(&mut monitor, 4..5, Some(&[])), [""; 0]);
        let nobody = "there is no leader, or it does not respond";
        assert_eq!(
            polled(&mut monitor, 10..20, Some(&[0, 2])),
            [format!("15 no work from 2 partitions (0, 2): {nobody}")]
        );
        monitor.on_stream_end(2, Some(denied()));
        monitor.on_stream_end(0, Some(gone()));
        let denied = "no work from 2 partitions (0, 2): api_key: not yours";
        assert_eq!(polled(&mut monitor, 20..90, Some(&[0, 2])), [format!("20 {denied}"), format!("80 {denied}")]);
        monitor.on_stream_end(2, None);
        let gone = "no work from partition 0: no connection to http://a:1: refused";
        assert_eq!(polled(&mut monitor, 90..150, Some(&[0])), [format!("140 {gone}")]);
    }
}
