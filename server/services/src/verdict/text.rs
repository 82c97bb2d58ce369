//! Writes the English sentences for the findings of the verdict: the reasons why work of the next 24 hours may be late.

use node::validate::format_millis;
use proto::v1::{Finding, FindingKind as Kind};
use scheduler::record::FAILURES_BEFORE_REPORT;

/// Describes a finding about one topic. `is_problem` is true if it holds even in the best case, and false if it is only
/// a risk.
pub(super) fn describe_finding(finding: &Finding, is_problem: bool) -> String {
    let Finding { namespace, topic, count, error, trigger_id, .. } = finding;
    let work = format!("{count} trigger{}", if *count == 1 { "" } else { "s" });
    // `at` is the due time of the first affected work, and `target` is the lateness that the topic allows.
    let at = finding.at.map(|at| prost_types::Timestamp { nanos: 0, ..at }.to_string()).unwrap_or_default();
    let late_by = format_duration(finding.late_by);
    let target = format_duration(finding.target);
    let limit = (finding.limit * 100.0).round() / 100.0;
    let late = match (is_problem, finding.late_by) {
        (true, _) => {
            format!(
                "{work} from {at} will miss the target of {target}, and the last will start at least {late_by} late"
            )
        }
        (false, Some(_)) => format!("{work} from {at} may miss the target of {target}, and start up to {late_by} late"),
        (false, None) => format!("{work} from {at} may miss the target of {target}"),
    };
    let text = match finding.kind() {
        Kind::Paused => format!("it is paused, with {work} expected from {at}"),
        Kind::NoExecutor => format!("no executor is connected, with {work} expected from {at}"),
        Kind::MissingOption => format!("{error} is not set on a node, with {work} expected from {at}"),
        Kind::RateLimit => format!("at the rate limit of {limit} a second, {late}"),
        Kind::ConcurrencyLimit => format!("at the concurrency limit of {limit}, {late}"),
        Kind::SlowExecutors => format!("at the executors' recent speed of {limit} a second, {late}"),
        Kind::UnknownSpeed => format!("the executors have not shown that they are fast enough, so {late}"),
        Kind::Late => format!("{count} due, the oldest has waited {late_by}, past its target of {target}"),
        Kind::Failing => format!("{count} of its latest attempts failed. {error}"),
        Kind::KeepsFailing => {
            let example =
                if trigger_id.is_empty() { String::new() } else { format!(", such as {trigger_id}: {error}") };
            format!("{work} still being retried after {FAILURES_BEFORE_REPORT} or more failures{example}")
        }
        Kind::Blocked if is_problem => format!("{work} blocked, the oldest for {late_by} past its due time"),
        Kind::Blocked => format!("{work} blocked, with an unknown start"),
        Kind::DeadLetter => format!("other triggers wait for {count} of its dead letters"),
        Kind::StuckSeries => {
            format!("{trigger_id} has not ended for {late_by}, so its series has not run {count} of its occurrences")
        }
        Kind::ReplacedRuns => format!("{count} runs before {trigger_id} were replaced without a success"),
        Kind::FailingProvider if is_problem => return format!("{namespace}: a provider fails ({error})"),
        Kind::FailingProvider => {
            return format!(
                "{namespace}: a template or its channel was rejected within a day ({error}), so messages may cost more"
            );
        }
        Kind::UnknownExecutors => {
            "its executors are unknown: a leader is new, or there are too many polling workers to list".to_owned()
        }
        Kind::HeldBackSlots => format!(
            "{count} of its {limit} concurrency slots are held back for up to {late_by}, because jobs from before a \
             change of leader may still run"
        ),
        Kind::UnknownRecovery => "it has failed work, and no later success is known".to_owned(),
        Kind::Unavailable | Kind::Unspecified => "the dates of some of its series could not be calculated".to_owned(),
    };
    format!("{namespace}/{topic}: {text}")
}

/// Describes the partitions whose work is unknown. An empty list means that only a node is down.
pub(super) fn describe_unavailable(partitions: &[usize]) -> String {
    match partitions {
        [] => "a node is down, so recent speeds and failures are incomplete".to_owned(),
        _ => format!("partitions {partitions:?} have no settled leader, so their work is unknown"),
    }
}

/// Formats a duration. A long one is rounded down to seconds or minutes.
fn format_duration(duration: Option<prost_types::Duration>) -> String {
    let ms = duration.map_or(0, |span| span.seconds as u64 * 1_000 + span.nanos as u64 / 1_000_000);
    let unit =
        [(3_600_000, 60_000), (10_000, 1_000)].into_iter().find(|(from, _)| ms >= *from).map_or(1, |(_, unit)| unit);
    format_millis(ms / unit * unit)
}
