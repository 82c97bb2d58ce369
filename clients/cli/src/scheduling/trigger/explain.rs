//! `bosingak trigger explain`: shows why a trigger is waiting, and suggests commands.

use proto::v1::{GetRequest, GetTopicRequest, ListBacklogRequest, TopicBacklog, TopicLimits, Trigger, TriggerState};

use crate::common::context::Context;
use crate::common::failure::Failure;
use crate::common::timestamp;
use crate::scheduling::backlog::{Finding, executor_command};
use crate::scheduling::pause;

pub async fn run(context: &mut Context, id: String) -> Result<u8, Failure> {
    let client = &context.client;
    let trigger = client.get(GetRequest { id, ..Default::default() }).await?;
    let (topic, partition) = (trigger.topic.clone(), trigger.receipt.as_ref().map(|receipt| receipt.partition));
    let mut backlog = client.send(ListBacklogRequest { topic: topic.clone(), partition, ..Default::default() }).await?;
    // Internal topics cannot be read, and have no limits.
    let limits =
        client.get_topic(GetTopicRequest { name: topic, ..Default::default() }).await.ok().and_then(|it| it.limits);
    let now = backlog.as_of.unwrap_or_default();
    let is_due = trigger.retry_at.or(trigger.due).is_some_and(|at| (at.seconds, at.nanos) <= (now.seconds, now.nanos));
    let mut findings = vec![state(&trigger, is_due)];
    if matches!(trigger.state(), TriggerState::Scheduled | TriggerState::Fired) && !trigger.delivered {
        findings.extend(obstacles(&backlog.topics.pop().unwrap_or_default(), &limits.unwrap_or_default(), is_due));
    }
    if context.out.is_json() {
        context.out.list("findings", findings.iter().map(Finding::to_json).collect(), None)?;
    } else {
        findings.iter().try_for_each(|finding| finding.print(&mut context.out))?;
    }
    Ok(0)
}

fn state(trigger: &Trigger, is_due: bool) -> Finding {
    let Trigger { namespace, id, attempt, last_error, .. } = trigger;
    let receipt = trigger.receipt.clone().unwrap_or_default();
    let (due, decided) = (timestamp::show(trigger.due), timestamp::show(receipt.decided));
    let command = |verb: &str| format!("bosingak -n {namespace} {verb} '{}'", id.replace('\'', r"'\''"));
    let text = match trigger.state() {
        TriggerState::Completed => format!("{id} was completed at {decided} by {}", receipt.executor),
        TriggerState::Cancelled => format!("{id} was cancelled at {decided}"),
        TriggerState::Aborted => format!("{id} was aborted at {decided}: {}", super::abort::execution(&receipt)),
        TriggerState::DeadLettered => {
            let command = command("dead-letter requeue");
            return Finding { text: format!("{id} was dead-lettered at {decided}: {last_error}"), command };
        }
        _ if trigger.delivered => format!("{id} is with an executor, in attempt {}", attempt + 1),
        _ if *attempt > 0 || trigger.retry_at.is_some() => {
            // A snooze uses no attempt.
            let cause = if *attempt > 0 { format!("attempt {attempt} failed") } else { "it was snoozed".to_owned() };
            let text = format!("{id} is retried from {}; {cause}: {last_error}", timestamp::show(trigger.retry_at));
            return Finding { text, command: if is_due { String::new() } else { command("trigger retry-now") } };
        }
        _ if is_due => format!("{id} has been due since {due}"),
        _ if is_parked_round(trigger) => {
            let name = trigger.labels.get("debounce").map_or("", String::as_str);
            let command = format!("bosingak -n {namespace} trigger list -l debounce={name}");
            return Finding { text: format!("{id} waits for the previous round of its debounce id to end"), command };
        }
        _ => format!("{id} is not due until {due}"),
    };
    Finding { text, command: String::new() }
}

/// Returns whether this is a debounce round that waits for the previous one. No other round lasts longer than a day.
fn is_parked_round(trigger: &Trigger) -> bool {
    let seconds = |at: Option<prost_types::Timestamp>| at.unwrap_or_default().seconds;
    trigger.id.starts_with("bosingak.debounce.") && seconds(trigger.due) - seconds(trigger.created) > 365 * 86_400
}

/// Returns the reasons why a trigger of this topic is not dispatched, now or when it becomes due.
fn obstacles(backlog: &TopicBacklog, limits: &TopicLimits, is_due: bool) -> Vec<Finding> {
    let TopicBacklog { namespace, topic, waiting, outstanding, .. } = backlog;
    let update = |option: &str| format!("bosingak -n {namespace} topic update {topic} {option} N");
    let mut found = Vec::new();
    if let Some(pause) = &backlog.pause {
        found.push((format!("{topic} is {}", pause::describe(pause)), pause::resume_command(pause, namespace, topic)));
    }
    if backlog.executors == 0 && !topic.starts_with("bosingak.") {
        found.push((format!("no executor is connected for {topic}"), executor_command(namespace, topic)));
    }
    if is_due && found.is_empty() {
        if limits.rate_per_second() > 0 {
            found.push((format!("{topic} is limited to {} a second", limits.rate_per_second()), update("--rate")));
        }
        if limits.max_concurrency() > 0 {
            found.push((
                format!("{topic} is limited to {} at a time", limits.max_concurrency()),
                update("--max-concurrency"),
            ));
        }
        found.push((
            format!("in its partition {waiting} wait and {outstanding} are with executors"),
            "bosingak executor list".to_owned(),
        ));
    }
    found.into_iter().map(|(text, command)| Finding { text, command }).collect()
}
