//! Describes the work that needs an operator's action, and suggests a command for each case.
//!
//! There are two sources. The verdict is the server's judgement of whether the work of the next 24 hours will finish in
//! time. The backlog is the work of each topic that is due or has failed.

use std::collections::BTreeMap;
use std::time::Duration;

use client::Client;
use client::retry::Policy;
use proto::v1::{
    self, FindingKind, GetVerdictRequest, GetVerdictResponse, ListBacklogRequest, ListNamespacesRequest, Pause,
    Readiness, TopicBacklog,
};
use serde_json::{Value, json};

use crate::common::failure::Failure;
use crate::common::output::Output;
use crate::common::table::{escape_controls, truncate_to_width};
use crate::common::{duration, timestamp};
use crate::scheduling::pause;

/// The timeout of each call. It is short because `cluster status` must also work without a quorum.
const CALL_TIMEOUT: Duration = Duration::from_secs(3);

/// A problem or state, and the command that addresses it.
pub struct Finding {
    pub text: String,
    /// Empty if there is nothing to do.
    pub remedy_command: String,
}

impl Finding {
    pub fn to_json(&self) -> Value {
        json!({ "text": self.text, "command": self.remedy_command })
    }

    pub fn print(&self, out: &mut Output) -> Result<(), Failure> {
        out.write_line(&escape_controls(&self.text))?;
        if self.remedy_command.is_empty() {
            Ok(())
        } else {
            out.write_line(&format!("    {}", escape_controls(&self.remedy_command)))
        }
    }
}

/// Returns the verdict on all namespaces, or the reason why there is none, and the findings about their backlog. With
/// `omits_duplicates`, a problem that both have appears in only one of them.
pub async fn fetch_verdict_and_findings(
    client: &Client,
    omits_duplicates: bool,
) -> (Result<GetVerdictResponse, String>, Vec<Finding>) {
    let client = with_short_timeout(client);
    let (mut verdict, backlog) = tokio::join!(
        client.send(GetVerdictRequest { namespace: "*".into() }),
        client.send(ListBacklogRequest { namespace: "*".into(), ..Default::default() })
    );
    let problems = match &mut verdict {
        Ok(verdict) if omits_duplicates => &mut verdict.problems,
        _ => &mut Vec::new(),
    };
    let findings = match backlog {
        Ok(backlog) => backlog_findings(&client, &backlog, problems).await,
        Err(error) => vec![info_finding(format!("the state of the work is unknown: {error}"))],
    };
    // The backlog's finding about a pause also names its author and its reason, so it replaces the verdict's problem
    // about the same pause. Both have the same resume command.
    problems.retain(|problem| {
        problem.kind() != FindingKind::Paused
            || findings.iter().all(|finding| finding.remedy_command != remedy_command(problem))
    });
    (verdict.map_err(|error| error.to_string()), findings)
}

/// Returns the handlers that a topic needs. Returns `None` if the verdict is unavailable or leaves the topic out.
pub async fn fetch_demand(client: &Client, topic: &v1::Topic) -> Option<v1::TopicDemand> {
    let verdict =
        with_short_timeout(client).send(GetVerdictRequest { namespace: topic.namespace.clone() }).await.ok()?;
    verdict.demands.into_iter().find(|demand| demand.topic == topic.name)
}

fn with_short_timeout(client: &Client) -> Client {
    client.with_policy(Policy { total: CALL_TIMEOUT, attempt: CALL_TIMEOUT, ..client.policy() })
}

/// Returns a finding that needs no action.
fn info_finding(text: String) -> Finding {
    Finding { text, remedy_command: String::new() }
}

/// Returns the lines that describe a verdict, or its absence.
pub fn verdict_findings(verdict: Result<GetVerdictResponse, String>) -> Vec<Finding> {
    let verdict = match verdict {
        Ok(verdict) => verdict,
        Err(reason) => return vec![info_finding(format!("no verdict: {reason}"))],
    };
    let format_time = |at: prost_types::Timestamp, rounds_up: bool| {
        timestamp::format(Some(prost_types::Timestamp {
            seconds: at.seconds + i64::from(rounds_up && at.nanos > 0),
            nanos: 0,
        }))
    };
    let readiness = match verdict.readiness() {
        Readiness::Ready => "ready",
        Readiness::NotReady => "not ready",
        Readiness::Uncertain | Readiness::Unspecified => "uncertain",
    };
    let problems = verdict
        .problems
        .iter()
        .map(|finding| Finding { text: format!("problem: {}", finding.text), remedy_command: remedy_command(finding) });
    // A doubt is something that may go wrong. Unjudged work is blocked, so its start cannot be predicted.
    let doubts = verdict.doubts.iter().map(|finding| info_finding(format!("doubt: {}", finding.text)));
    let unjudged = verdict.unjudged.iter().map(|finding| info_finding(format!("not judged: {}", finding.text)));
    // A peak is a large amount of a topic's work that is due at about the same time.
    let peaks = verdict.peaks.iter().map(|peak| {
        let finish = match (peak.finish, peak.not_before) {
            (Some(at), _) => format!("should finish by {}", format_time(at, true)),
            (None, Some(at)) => format!("cannot finish before {}", format_time(at, false)),
            (None, None) => "will finish at an unknown time".to_owned(),
        };
        let v1::Peak { namespace, topic, count, start, .. } = peak;
        info_finding(format!(
            "peak: {namespace}/{topic}: {count} triggers from {} {finish}",
            format_time(start.unwrap_or_default(), false)
        ))
    });
    [info_finding(format!("the next 24 hours: {readiness}"))]
        .into_iter()
        .chain(problems)
        .chain(doubts)
        .chain(unjudged)
        .chain(peaks)
        .collect()
}

fn remedy_command(problem: &v1::Finding) -> String {
    let v1::Finding { namespace, topic, .. } = problem;
    match problem.kind() {
        FindingKind::Paused => pause::resume_command(&problem.pause.clone().unwrap_or_default(), namespace, topic),
        FindingKind::NoExecutor | FindingKind::SlowExecutors => start_executor_command(namespace, topic),
        FindingKind::RateLimit => format!("bosingak -n {namespace} topic update {topic} --rate N"),
        FindingKind::ConcurrencyLimit => format!("bosingak -n {namespace} topic update {topic} --max-concurrency N"),
        // The topic's dead letters have a finding of their own.
        FindingKind::Failing => format!("bosingak -n {namespace} trigger list --topic {topic} --state fired"),
        FindingKind::KeepsFailing => format!("bosingak -n {namespace} trigger list --topic {topic} --retrying"),
        FindingKind::DeadLetter => {
            format!("bosingak -n {namespace} dead-letter list --topic {topic}")
        }
        FindingKind::MissingOption => format!("bosingakd serve --set {}=VALUE", problem.error),
        FindingKind::FailingProvider => format!("bosingak -n {namespace} gift summary --due today"),
        FindingKind::StuckSeries | FindingKind::ReplacedRuns => {
            format!("bosingak -n {namespace} trigger explain '{}'", problem.trigger_id)
        }
        FindingKind::Blocked => format!("bosingak -n {namespace} trigger list --topic {topic} --blocked"),
        _ => "bosingak cluster late".to_owned(),
    }
}

/// Describes the pauses, and the work that is due or has failed. Leaves out the work that the verdict's `problems`
/// already describe.
async fn backlog_findings(
    client: &Client,
    backlog: &v1::ListBacklogResponse,
    problems: &[v1::Finding],
) -> Vec<Finding> {
    // Report a namespace's pause once, with its number of due triggers, even if it has no topics yet.
    let mut pauses: BTreeMap<String, (Pause, u64)> = BTreeMap::new();
    // `unconfirmed` has the partitions with no leader, or a very new one. Partition 0 stores the namespaces.
    if !backlog.unconfirmed.contains(&0) {
        let namespaces = client.send(ListNamespacesRequest::default()).await.unwrap_or_default().namespaces;
        pauses.extend(
            namespaces
                .into_iter()
                .filter_map(|namespace| namespace.pause)
                .map(|pause| (pause.namespace.clone(), (pause, 0))),
        );
    }
    for topic in &backlog.topics {
        if let Some(pause) = topic.pause.clone().filter(|pause| !pause.namespace.is_empty()) {
            pauses.entry(pause.namespace.clone()).or_insert((pause, 0)).1 += topic.waiting;
        }
    }
    let paused = pauses.into_values().map(|(pause, waiting)| Finding {
        text: format!("{waiting} due, {}", pause::describe(&pause)),
        // The empty namespace and topic are needed only for the pause of a single topic.
        remedy_command: pause::resume_command(&pause, "", ""),
    });
    let mut findings: Vec<_> =
        paused.chain(backlog.topics.iter().flat_map(|topic| topic_findings(topic, problems))).collect();
    if !backlog.unconfirmed.is_empty() {
        findings
            .push(info_finding(format!("the backlog of partitions {:?} is not confirmed yet", backlog.unconfirmed)));
    }
    findings
}

fn topic_findings(backlog: &TopicBacklog, problems: &[v1::Finding]) -> Vec<Finding> {
    let TopicBacklog { namespace, topic, waiting, retrying, dead_lettered, .. } = backlog;
    let mut findings = Vec::new();
    let mut add = |text: String, command| {
        findings.push(Finding { text: format!("{namespace}/{topic}: {text}"), remedy_command: command })
    };
    let has_problem = |kind| {
        problems.iter().any(|problem| (&problem.namespace, &problem.topic, problem.kind()) == (namespace, topic, kind))
    };
    let error = truncate_to_width(&backlog.last_error, 120);
    // `past_target` is the time by which the oldest waiting trigger has missed the topic's lateness target.
    match (&backlog.pause, duration::from_proto(backlog.past_target)) {
        // A pause without a namespace is that of this topic alone.
        (Some(pause), _) if pause.namespace.is_empty() => {
            add(format!("{waiting} due, {}", pause::describe(pause)), pause::resume_command(pause, namespace, topic))
        }
        _ if has_problem(FindingKind::NoExecutor) || has_problem(FindingKind::Late) => {}
        (None, _)
            if *waiting > 0
                && backlog.executors == 0
                && !backlog.has_unlisted_executors()
                && backlog.outstanding == 0 =>
        {
            add(format!("{waiting} due, and no executor is connected"), start_executor_command(namespace, topic))
        }
        (None, Some(lateness)) => add(
            format!("{waiting} due, the oldest is {} past its target", duration::format(lateness)),
            "bosingak cluster late".to_owned(),
        ),
        _ => {}
    }
    if *retrying > 0 && !has_problem(FindingKind::Failing) && !has_problem(FindingKind::KeepsFailing) {
        add(
            format!("{retrying} failed or were postponed, and will run again: {error}"),
            format!("bosingak -n {namespace} trigger list --topic {topic} --state fired"),
        );
    }
    if *dead_lettered > 0 {
        add(
            format!("{dead_lettered} dead letters"),
            format!("bosingak -n {namespace} dead-letter list --topic {topic}"),
        );
    }
    findings
}

/// Returns the command that starts an executor for a topic.
pub fn start_executor_command(namespace: &str, topic: &str) -> String {
    match topic.split_once('.') {
        // The built-in handlers of the businesses serve these topics.
        Some(("gift" | "notify" | "payment" | "operator", _)) => {
            format!("bosingak -n {namespace} executor run --gift FILE")
        }
        _ => format!("bosingak -n {namespace} executor run --topic {topic} --exec COMMAND"),
    }
}
