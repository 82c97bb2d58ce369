//! The built-in handlers: [`Exec`] runs a command, and [`Http`] posts to a URL. For both, `links` formats the
//! dependencies and child counts of a delivery as JSON.

mod exec;
pub(crate) mod http;
mod links;

pub use exec::Exec;
pub use http::{HeaderError, Http, StatusError, UrlError};

/// Formats a fencing token as `epoch.term.counter`. Tokens compare as tuples of these three numbers.
pub(crate) fn format_fencing_token(token: proto::v1::FencingToken) -> String {
    format!("{}.{}.{}", token.epoch, token.term, token.counter)
}

/// Describes the report that the server gets for an outcome.
#[cfg(test)]
fn describe_report(delivery: &crate::Delivery, outcome: crate::Outcome) -> String {
    use proto::v1::delivery_outcome::Outcome as Report;
    use proto::v1::{Failure, SnoozeCause};

    let delay = |after: prost_types::Duration| std::time::Duration::try_from(after).expect("a delay");
    match delivery.report(outcome) {
        Report::Success(success) if success.output.is_empty() => "done".to_owned(),
        Report::Success(success) => format!("done with {}", success.output.escape_ascii()),
        Report::Fail(failure) => format!("never: {}", failure.error),
        Report::Retry(Failure { error, retry_after: None, .. }) => format!("again: {error}"),
        Report::Retry(Failure { error, retry_after: Some(after), at_least, .. }) => {
            format!("again after {} {:?}: {error}", if at_least { "at least" } else { "exactly" }, delay(after))
        }
        Report::Snooze(snooze) => {
            let kind = if snooze.cause() == SnoozeCause::Throttled { "throttled" } else { "snoozed" };
            format!("{kind} for {:?}: {}", delay(snooze.after.unwrap_or_default()), snooze.reason)
        }
        Report::Release(_) => "released".to_owned(),
    }
}
