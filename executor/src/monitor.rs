//! Tracks an executor's connection failures and decides when to log them. It has no clock or I/O.

use std::collections::BTreeMap;
use std::time::Duration;

use client::Error;

/// The interval between two reports of a problem that lasts.
const REPEAT_INTERVAL: Duration = Duration::from_secs(60);
/// A transient problem is reported only after this time, which is longer than an election.
const PATIENCE: Duration = Duration::from_secs(5);
/// The maximum number of partitions that a message lists.
const LISTED_MAX: usize = 8;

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
pub(crate) struct Monitor {
    /// The error of the last request for leaders.
    asking: Option<Error>,
    /// For each partition, the error with which its last stream ended or failed to open.
    streams: BTreeMap<u32, Error>,
    since: Option<Duration>,
    reported: Option<Reported>,
}

#[derive(Debug)]
struct Reported {
    at: Duration,
    /// The kind of the reported error, if it is permanent.
    permanent: Option<String>,
}

/// A change that must be logged and passed to the observer.
#[derive(Debug)]
pub(crate) enum Notice {
    /// A problem has begun or continues.
    Trouble(Trouble),
    /// The problem is over.
    Over,
}

impl Monitor {
    /// Records the end of a request for leaders, with its error if it failed.
    pub(crate) fn asked(&mut self, error: Option<Error>) {
        self.asking = error;
    }

    /// Records the end of a stream to a partition, with its error if it failed.
    pub(crate) fn ended(&mut self, partition: u32, error: Option<Error>) {
        match error {
            Some(error) => drop(self.streams.insert(partition, error)),
            None => drop(self.streams.remove(&partition)),
        }
    }

    /// Returns the report that is due, if any. `missing` lists the partitions without a stream, and is `None` until the
    /// partitions are known.
    ///
    /// A permanent error is reported at once, and so is an executor that cannot reach any node at its start. Other
    /// problems are reported after [`PATIENCE`]. A report is then repeated once a minute.
    pub(crate) fn poll(&mut self, now: Duration, missing: Option<&[u32]>) -> Option<Notice> {
        if missing.is_some_and(<[u32]>::is_empty) {
            self.asking = None;
            self.streams.clear();
            self.since = None;
            return self.reported.take().map(|_| Notice::Over);
        }
        let since = *self.since.get_or_insert(now);
        let error = self.cause(missing);
        let permanent = error.filter(|error| !error.is_retryable()).map(kind);
        let is_time = match &self.reported {
            Some(reported) => {
                now >= reported.at + REPEAT_INTERVAL || permanent.is_some() && reported.permanent != permanent
            }
            None => permanent.is_some() || missing.is_none() && error.is_some() || now >= since + PATIENCE,
        };
        if !is_time {
            return None;
        }
        let trouble = Trouble { message: message(missing, error), error: error.cloned() };
        self.reported = Some(Reported { at: now, permanent });
        Some(Notice::Trouble(trouble))
    }

    /// Returns the time at which to call [`Monitor::poll`] if no event occurs.
    pub(crate) fn wake_at(&self) -> Option<Duration> {
        let since = self.since?;
        Some(self.reported.as_ref().map_or(since + PATIENCE, |reported| reported.at + REPEAT_INTERVAL))
    }

    /// Returns the error to report. A permanent error is preferred to a transient one.
    fn cause(&self, missing: Option<&[u32]>) -> Option<&Error> {
        let streams = missing.into_iter().flatten().filter_map(|partition| self.streams.get(partition));
        let known = || self.asking.iter().chain(streams.clone());
        known().find(|error| !error.is_retryable()).or_else(|| known().last())
    }
}

/// Returns a key that is equal for errors that need only one report.
fn kind(error: &Error) -> String {
    error.reason().map_or_else(|| error.to_string(), |reason| reason.as_str().to_owned())
}

fn message(missing: Option<&[u32]>, error: Option<&Error>) -> String {
    let place = match missing {
        None => String::new(),
        Some([one]) => format!(" from partition {one}"),
        Some(all) => {
            let named: Vec<String> = all.iter().take(LISTED_MAX).map(u32::to_string).collect();
            let more = if all.len() > LISTED_MAX { ", …" } else { "" };
            format!(" from {} partitions ({}{more})", all.len(), named.join(", "))
        }
    };
    let why = error.map_or_else(|| "there is no leader, or it does not respond".to_owned(), Error::to_string);
    format!("no work{place}: {why}")
}

#[cfg(test)]
mod tests {
    use super::*;

    const S: Duration = Duration::from_secs(1);

    fn gone() -> Error {
        Error::Disconnected { endpoint: "http://a:1".into(), message: "refused".into() }
    }

    fn denied() -> Error {
        Error::invalid("api_key", "not yours")
    }

    /// Polls once a second, and returns each report with its time.
    fn polled(monitor: &mut Monitor, seconds: std::ops::Range<u32>, missing: Option<&[u32]>) -> Vec<String> {
        let notices = seconds.filter_map(|second| Some((second, monitor.poll(second * S, missing)?)));
        notices
            .map(|(second, notice)| match notice {
                Notice::Trouble(trouble) => format!("{second} {}", trouble.message),
                Notice::Over => format!("{second} over"),
            })
            .collect()
    }

    #[test]
    fn an_unreachable_cluster_is_reported_at_once_and_then_every_minute() {
        let mut monitor = Monitor::default();
        assert_eq!(polled(&mut monitor, 0..2, None), [""; 0]);
        monitor.asked(Some(gone()));
        let reported = "no work: no connection to http://a:1: refused";
        assert_eq!(
            polled(&mut monitor, 2..130, None),
            [format!("2 {reported}"), format!("62 {reported}"), format!("122 {reported}")]
        );
        assert_eq!(polled(&mut monitor, 130..140, Some(&[])), ["130 over"]);
    }

    #[test]
    fn transient_errors_are_reported_late_and_permanent_ones_at_once() {
        let mut monitor = Monitor::default();
        monitor.ended(1, Some(gone()));
        assert_eq!(polled(&mut monitor, 0..4, Some(&[1])), [""; 0]);
        assert_eq!(polled(&mut monitor, 4..5, Some(&[])), [""; 0]);
        let nobody = "there is no leader, or it does not respond";
        assert_eq!(
            polled(&mut monitor, 10..20, Some(&[0, 2])),
            [format!("15 no work from 2 partitions (0, 2): {nobody}")]
        );
        monitor.ended(2, Some(denied()));
        monitor.ended(0, Some(gone()));
        let denied = "no work from 2 partitions (0, 2): api_key: not yours";
        assert_eq!(polled(&mut monitor, 20..90, Some(&[0, 2])), [format!("20 {denied}"), format!("80 {denied}")]);
        monitor.ended(2, None);
        let gone = "no work from partition 0: no connection to http://a:1: refused";
        assert_eq!(polled(&mut monitor, 90..150, Some(&[0])), [format!("140 {gone}")]);
    }
}
