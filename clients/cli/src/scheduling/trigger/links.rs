//! The options and descriptions of dependencies, parents and concurrency keys.

use clap::builder::NonEmptyStringValueParser;
use proto::v1::{
    Blocked, ChildCounts, Children, Concurrency, Dependency, Progress, ScheduleRequest, Trigger, TriggerState,
};

use super::state_name;
use crate::common::table::escape_controls;

/// The options of `trigger schedule` that link a trigger to others.
#[derive(clap::Args)]
pub struct Links {
    /// Runs the trigger after this one has completed. Can be repeated, up to 32 times. Linked ids and keys must have
    /// the same {tag}, which a generated id gets. A trigger with a link is due now by default.
    #[arg(long, value_name = "ID", value_parser = NonEmptyStringValueParser::new())]
    depends_on: Vec<String>,
    /// Runs the trigger also if a dependency is cancelled, is aborted or becomes a dead letter.
    #[arg(long, requires = "depends_on")]
    ignore_failed_dependencies: bool,
    /// Makes the trigger a child of this parent, which then waits for it.
    #[arg(long, value_name = "ID", value_parser = NonEmptyStringValueParser::new())]
    parent: Option<String>,
    /// Makes the trigger a parent. It fires after `trigger close-children`, when all its children have ended.
    #[arg(long)]
    children: bool,
    /// Lets the parent wait until a child that is a dead letter is requeued or dropped.
    #[arg(long, requires = "children")]
    wait_for_dead_letters: bool,
    /// Limits how many triggers with this key run at once. They start in order of due time, then of arrival.
    #[arg(long = "concurrency-key", value_name = "KEY", value_parser = NonEmptyStringValueParser::new())]
    key: Option<String>,
    /// The number of triggers of the key that run at once: 1 to 100 (default: 1).
    #[arg(long = "concurrency-limit", value_name = "N", requires = "key")]
    #[arg(value_parser = clap::value_parser!(u32).range(1..=100))]
    limit: Option<u32>,
    /// Lets the trigger keep its slot of the key while it is a dead letter.
    #[arg(long, requires = "key")]
    strict: bool,
}

impl Links {
    /// Returns the request with these links.
    pub fn add_to_request(self, request: ScheduleRequest) -> ScheduleRequest {
        // The API treats 0 as the default limit, 1.
        let limit = self.limit.unwrap_or_default();
        let strict = self.strict;
        ScheduleRequest {
            depends_on: self.depends_on,
            ignore_failed_dependencies: self.ignore_failed_dependencies,
            parent: self.parent.unwrap_or_default(),
            children: self.children.then_some(Children { wait_for_dead_letters: self.wait_for_dead_letters }),
            concurrency: self.key.map(|key| Concurrency { key, limit, strict }),
            ..request
        }
    }
}

/// Returns the rows of `trigger get` for links and progress. Those that do not apply are empty.
pub fn detail_rows(trigger: &Trigger) -> [(&'static str, String); 7] {
    let text_if = |is_set: bool, text: &'static str| if is_set { text } else { "" };
    let describe_dependency =
        |id: &String| match trigger.dependencies.iter().find(|entry| entry.id == *id).map(Dependency::state) {
            None | Some(TriggerState::Unspecified) => id.clone(),
            Some(state) => format!("{id} ({})", state_name(state)),
        };
    let dependencies: Vec<String> = trigger.depends_on.iter().map(describe_dependency).collect();
    let waits_for_dead_letters = trigger.children.is_some_and(|children| children.wait_for_dead_letters);
    let children = trigger.child_counts.map(|child_counts| {
        describe_children(child_counts) + text_if(waits_for_dead_letters, "; waits for dead letters")
    });
    let describe_concurrency = |concurrency: &Concurrency| {
        format!("{}, limit {}{}", concurrency.key, concurrency.limit.max(1), text_if(concurrency.strict, ", strict"))
    };
    [
        ("DEPENDS ON", dependencies.join(", ") + text_if(trigger.ignore_failed_dependencies, "; failures are ignored")),
        ("PARENT", trigger.parent.clone()),
        ("CHILDREN", children.unwrap_or_default()),
        ("CONCURRENCY", trigger.concurrency.as_ref().map(describe_concurrency).unwrap_or_default()),
        ("WAITS FOR", describe_blockers(trigger).unwrap_or_default()),
        ("BLOCKS", text_if(trigger.blocks_others, "other triggers, until it is requeued or dropped").to_owned()),
        ("PROGRESS", trigger.progress.as_ref().map(describe_progress).unwrap_or_default()),
    ]
    .map(|(label, text)| (label, escape_controls(&text)))
}

/// Lists the things that a blocked trigger waits for, or returns `None` if it is not blocked.
pub fn describe_blockers(trigger: &Trigger) -> Option<String> {
    let Blocked { dependencies, children, key_holders } = trigger.blocked.as_ref()?;
    let mut parts = Vec::from_iter((!dependencies.is_empty()).then(|| dependencies.join(", ")));
    if *children {
        let ChildCounts { closed, pending, total, .. } = trigger.child_counts.unwrap_or_default();
        parts.extend((!closed).then(|| "close-children".to_owned()));
        parts.extend((pending > 0).then(|| format!("{pending} of its {total} children")));
    }
    if let Some(concurrency) = trigger.concurrency.as_ref().filter(|_| !key_holders.is_empty()) {
        parts.push(format!("a slot of the key {}, held by {}", concurrency.key, key_holders.join(", ")));
    }
    // A trigger can still be blocked after its last obstacle has ended, because one log entry unblocks only a limited
    // number of triggers.
    Some(if parts.is_empty() { "its turn to be unblocked".to_owned() } else { parts.join(" and ") })
}

/// Describes the children of a parent in one line. They are `closed` after `trigger close-children`.
pub fn describe_children(ChildCounts { closed, total, pending, completed, failed, cancelled }: ChildCounts) -> String {
    let state = if closed { "closed" } else { "open" };
    format!(
        "{state}, {total} in total: {pending} pending, {completed} completed, {failed} failed, {cancelled} cancelled"
    )
}

/// Describes progress in one line.
pub fn describe_progress(Progress { done, total, message }: &Progress) -> String {
    let amount = if *total == 0 { done.to_string() } else { format!("{done} of {total}") };
    if message.is_empty() { amount } else { format!("{amount}: {message}") }
}
