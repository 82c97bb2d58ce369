//! `bosingak trigger explain`: shows why a trigger is waiting, and suggests commands.
//!
//! If other triggers block it, the command follows the first of them, and so on, to one that is not blocked. It then
//! reports that trigger's state, and what holds up its topic.

use client::{Client, Reason};
use futures::StreamExt;
use proto::v1::{
    GetRequest, GetTopicRequest, ListBacklogRequest, ListCampaignsRequest, ListRequest, TopicBacklog, TopicLimits,
    Trigger, TriggerFilter, TriggerState,
};
use tables::state_detail::StateDetail;

use super::{LookupOptions, format_labels, history, links};
use crate::common::failure::Failure;
use crate::common::{Context, timestamp};
use crate::scheduling::backlog::{Finding, start_executor_command};
use crate::scheduling::pause;

/// The number of blocked triggers that are followed.
const BLOCKER_CHAIN_MAX: usize = 20;

/// Prints the findings for a trigger, and returns the exit code.
pub async fn run(context: &mut Context, options: LookupOptions) -> Result<u8, Failure> {
    let client = &context.client;
    let mut next = Some(options.fetch(context).await?);
    let mut findings = Vec::new();
    while let Some(trigger) = next.take() {
        let Some(blockers) = links::describe_blockers(&trigger) else {
            findings.extend(explain_unblocked(client, &trigger).await?);
            findings.extend(describe_history(&trigger));
            break;
        };
        if findings.len() == BLOCKER_CHAIN_MAX {
            let text = format!("{} is blocked too; the chain continues there", trigger.id);
            findings.push(Finding { text, remedy_command: command_line(&trigger, "trigger explain") });
            break;
        }
        let accepts_children = trigger.child_counts.is_some_and(|counts| !counts.closed);
        let close_command =
            if accepts_children { command_line(&trigger, "trigger close-children") } else { String::new() };
        findings.push(Finding { text: format!("{} waits for {blockers}", trigger.id), remedy_command: close_command });
        match first_blocker(client, &trigger).await {
            Ok(blocker) => next = blocker,
            Err(error) => findings.push(Finding {
                text: format!("the trigger that it waits for is unknown: {error}"),
                remedy_command: String::new(),
            }),
        }
    }
    if context.out.is_json() {
        // `None`: there is no next page.
        context.out.write_json_list("findings", findings.iter().map(Finding::to_json).collect(), None)?;
    } else {
        findings.iter().try_for_each(|finding| finding.print(&mut context.out))?;
    }
    Ok(0)
}

/// Returns a trigger that a blocked one waits for: a dependency, a holder of its concurrency key, or a child.
async fn first_blocker(client: &Client, trigger: &Trigger) -> Result<Option<Trigger>, client::Error> {
    let get = |id| client.get(GetRequest { id, with_history: trigger.history.is_some(), ..Default::default() });
    let mut blocker_ids =
        trigger.blocked.iter().flat_map(|blocked| blocked.dependencies.iter().chain(&blocked.key_holders));
    if let Some(id) = blocker_ids.next() {
        return get(id.clone()).await.map(Some);
    }
    if trigger.child_counts.is_none_or(|counts| counts.pending == 0) {
        return Ok(None);
    }
    // A dead letter comes first, because it needs an operator.
    let dead_letter_state =
        trigger.children.filter(|options| options.wait_for_dead_letters).map(|_| TriggerState::DeadLettered);
    let lists = dead_letter_state.into_iter().chain([TriggerState::Fired, TriggerState::Scheduled]).map(|state| {
        let labels = [("parent".to_owned(), trigger.id.clone())].into();
        let filter = Some(TriggerFilter { labels, states: vec![state.into()], ..Default::default() });
        client.list_all(ListRequest { filter, page_size: 1, ..Default::default() })
    });
    let mut children = std::pin::pin!(futures::stream::iter(lists).flatten());
    // `total` is the time limit of a call with all its retries.
    let timeout = client.policy().total;
    match tokio::time::timeout(timeout, children.next()).await {
        Ok(Some(child)) => get(child?.id).await.map(Some),
        Ok(None) => Ok(None),
        Err(_) => Err(client::Error::TimedOut { after: timeout }),
    }
}

/// Returns the labels and failures of a trigger, if it was read with its history.
fn describe_history(trigger: &Trigger) -> impl Iterator<Item = Finding> {
    let has_labels = trigger.history.is_some() && !trigger.labels.is_empty();
    let labels = has_labels.then(|| format!("its labels are {}", format_labels(trigger)));
    let failures =
        history::failures(trigger).iter().map(|failure| format!("failure {}", history::describe_failure(failure)));
    labels.into_iter().chain(failures).map(|text| Finding { text, remedy_command: String::new() })
}

/// Returns the findings for a trigger that no other one blocks.
async fn explain_unblocked(client: &Client, trigger: &Trigger) -> Result<Vec<Finding>, Failure> {
    let topic = trigger.topic.clone();
    let partition = trigger.receipt.as_ref().map(|receipt| receipt.partition);
    let mut backlog =
        match client.send(ListBacklogRequest { topic: topic.clone(), partition, ..Default::default() }).await {
            Err(error) if error.reason() == Some(&Reason::PermissionDenied) => {
                return Ok(explain_without_backlog(client, trigger).await);
            }
            backlog => backlog?,
        };
    // Internal topics cannot be read, and have no limits.
    let limits = client
        .get_topic(GetTopicRequest { name: topic, ..Default::default() })
        .await
        .ok()
        .and_then(|stored| stored.limits);
    let is_due = is_due_at(trigger, backlog.as_of.unwrap_or_default());
    let mut findings = vec![describe_state(trigger, is_due)];
    if is_waiting_for_delivery(trigger) {
        findings.extend(topic_obstacles(
            &backlog.topics.pop().unwrap_or_default(),
            &limits.unwrap_or_default(),
            is_due,
        ));
    }
    if is_due && is_waiting_for_delivery(trigger) && trigger.expired_leases > 0 {
        let condition = if trigger.expired_leases == 1 { "if this is its last attempt, " } else { "" };
        let text = format!(
            "it may have crashed a worker, so {condition}it waits for an idle one to run alone; \
             after five minutes, one worker is drained"
        );
        findings.push(Finding { text, remedy_command: String::new() });
    }
    if trigger.blocks_others {
        let text = "other triggers wait until it is requeued or dropped; a drop cancels those that depend on it".into();
        findings.push(Finding { text, remedy_command: command_line(trigger, "dead-letter drop") });
    }
    Ok(findings)
}

/// Returns the findings when the caller's API key may not read the backlog. The state of the topic then comes from
/// `ListCampaigns`, whose response includes it.
async fn explain_without_backlog(client: &Client, trigger: &Trigger) -> Vec<Finding> {
    let has_fired = trigger.state() == TriggerState::Fired && trigger.retry_at.is_none();
    let mut findings =
        vec![describe_state(trigger, has_fired || is_due_at(trigger, std::time::SystemTime::now().into()))];
    if is_waiting_for_delivery(trigger) {
        let topic = &trigger.topic;
        let request = ListCampaignsRequest { topic: topic.clone(), page_size: 1, ..Default::default() };
        let mut add = |text| findings.push(Finding { text, remedy_command: String::new() });
        match client.send(request).await.map(|mut response| response.topics.pop().unwrap_or_default()) {
            Ok(status) if status.paused => add(format!("{topic} is paused")),
            Ok(status) if !status.has_executor => add(format!("no executor is connected for {topic}")),
            Ok(_) => {}
            Err(error) => add(format!("the state of {topic} is unknown: {error}")),
        }
    }
    findings
}

fn is_due_at(trigger: &Trigger, now: prost_types::Timestamp) -> bool {
    trigger.retry_at.or(trigger.due).is_some_and(|at| (at.seconds, at.nanos) <= (now.seconds, now.nanos))
}

fn is_waiting_for_delivery(trigger: &Trigger) -> bool {
    matches!(trigger.state(), TriggerState::Scheduled | TriggerState::Fired) && !trigger.delivered
}

/// Returns the command line that applies `subcommand` to a trigger.
fn command_line(trigger: &Trigger, subcommand: &str) -> String {
    format!("bosingak -n {} {subcommand} '{}'", trigger.namespace, trigger.id.replace('\'', r"'\''"))
}

fn describe_state(trigger: &Trigger, is_due: bool) -> Finding {
    // `attempt` is the number of failed attempts.
    let Trigger { namespace, id, attempt, last_error, .. } = trigger;
    let receipt = trigger.receipt.clone().unwrap_or_default();
    let due = timestamp::format(trigger.due);
    let ended_at = timestamp::format(receipt.decided);
    let detail = StateDetail::of(trigger);
    let text = match trigger.state() {
        TriggerState::Completed => format!("{id} was completed at {ended_at} by {}", receipt.executor),
        TriggerState::Cancelled if !last_error.is_empty() => format!("{id} was cancelled at {ended_at}: {last_error}"),
        TriggerState::Cancelled => format!("{id} was cancelled at {ended_at}"),
        TriggerState::Aborted => {
            let cause = if last_error.is_empty() { String::new() } else { format!(" ({last_error})") };
            format!("{id} was aborted at {ended_at}{cause}: {}", super::abort::describe_whether_delivered(&receipt))
        }
        _ if detail == Some(StateDetail::Dropped) => {
            let can_run_again = tables::run_again::check(trigger).is_ok();
            return Finding {
                text: format!("{id} was a dead letter, and was dropped at {ended_at}; it cannot be requeued"),
                remedy_command: if can_run_again { command_line(trigger, "trigger run-again") } else { String::new() },
            };
        }
        TriggerState::DeadLettered if moves_money_or_sends_gift(trigger) => format!(
            "{id} was dead-lettered at {ended_at}: {last_error}; a requeue could pay or send twice, so settle its gift \
             or order, and then drop it"
        ),
        TriggerState::DeadLettered => {
            let command = command_line(trigger, "dead-letter requeue");
            return Finding {
                text: format!("{id} was dead-lettered at {ended_at}: {last_error}"),
                remedy_command: command,
            };
        }
        _ if detail == Some(StateDetail::Running) => {
            let progress =
                trigger.progress.as_ref().map(|progress| format!(", at {}", links::describe_progress(progress)));
            let holder = history::describe_holder(trigger).unwrap_or_else(|| "an executor".to_owned());
            format!("{id} is with {holder}, in attempt {}{}", attempt + 1, progress.unwrap_or_default())
        }
        _ if detail == Some(StateDetail::Retrying) => {
            // A snooze, with which the handler postpones the work, does not count as an attempt.
            let cause = if *attempt > 0 { format!("attempt {attempt} failed") } else { "it was snoozed".to_owned() };
            let text = format!("{id} is retried from {}; {cause}: {last_error}", timestamp::format(trigger.retry_at));
            return Finding {
                text,
                remedy_command: if is_due { String::new() } else { command_line(trigger, "trigger retry-now") },
            };
        }
        _ if is_due => format!("{id} has been due since {due}"),
        _ if waits_for_previous_debounce(trigger) => {
            let name = trigger.labels.get("debounce").map_or("", String::as_str);
            let command =
                format!("bosingak -n {namespace} trigger list -l debounce={name} --state scheduled --state fired");
            return Finding {
                text: format!("{id} waits for the previous round of its debounce id to end"),
                remedy_command: command,
            };
        }
        _ => format!("{id} is not due until {due}"),
    };
    Finding { text, remedy_command: String::new() }
}

/// Returns whether the server has scheduled the trigger for a payment, a refund or the sending of a gift.
fn moves_money_or_sends_gift(Trigger { id, topic, .. }: &Trigger) -> bool {
    let has_owner = id.starts_with("bosingak.gift.") || id.starts_with("bosingak.order.");
    has_owner && (topic.starts_with("payment.") || topic == "gift.send" || topic == "gift.find")
}

/// Returns whether a debounced trigger waits for the previous one of its debounce id. Such a trigger is parked with a
/// due time far ahead; any other debounced trigger is due within a day.
fn waits_for_previous_debounce(trigger: &Trigger) -> bool {
    let seconds = |at: Option<prost_types::Timestamp>| at.unwrap_or_default().seconds;
    trigger.id.starts_with("bosingak.debounce.") && seconds(trigger.due) - seconds(trigger.created) > 365 * 86_400
}

/// Returns the reasons why a trigger of this topic is not dispatched, now or when it becomes due.
fn topic_obstacles(backlog: &TopicBacklog, limits: &TopicLimits, is_due: bool) -> Vec<Finding> {
    let TopicBacklog { namespace, topic, waiting, outstanding, .. } = backlog;
    let topic_update_command = |option: &str| format!("bosingak -n {namespace} topic update {topic} {option} N");
    let mut findings = Vec::new();
    if let Some(pause) = &backlog.pause {
        findings
            .push((format!("{topic} is {}", pause::describe(pause)), pause::resume_command(pause, namespace, topic)));
    }
    // The nodes run the internal topics themselves.
    if backlog.executors == 0 && !backlog.has_unlisted_executors() && !topic.starts_with("bosingak.") {
        findings.push((format!("no executor is connected for {topic}"), start_executor_command(namespace, topic)));
    }
    if is_due && findings.is_empty() {
        if limits.rate_per_second() > 0 {
            findings.push((
                format!("{topic} is limited to {} a second", limits.rate_per_second()),
                topic_update_command("--rate"),
            ));
        }
        if limits.max_concurrency() > 0 {
            findings.push((
                format!("{topic} is limited to {} at a time", limits.max_concurrency()),
                topic_update_command("--max-concurrency"),
            ));
        }
        findings.push((
            format!("in its partition {waiting} wait and {outstanding} are with executors"),
            "bosingak executor list".to_owned(),
        ));
    }
    findings.into_iter().map(|(text, command)| Finding { text, remedy_command: command }).collect()
}
