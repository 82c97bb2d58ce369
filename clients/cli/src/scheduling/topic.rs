//! `bosingak topic`: shows, configures, pauses, resumes and deletes topics.

use std::collections::BTreeSet;
use std::time::Duration;

use clap::Subcommand;
use futures::StreamExt;
use proto::v1::{
    DeleteTopicRequest, GetTopicRequest, ListTopicsRequest, PauseDeliveryRequest, PauseTopicRequest,
    ResumeTopicRequest, RetryPolicy, SetTopicTargetRequest, Topic, TopicLimits, UpdateTopicRequest,
};
use tonic::Code;

use crate::common::confirm::Confirm;
use crate::common::context::Context;
use crate::common::duration;
use crate::common::failure::Failure;
use crate::common::output::{remark, warn};
use crate::common::plural::plural;
use crate::common::table::{Table, clean};
use crate::scheduling::pause::{self, Stopped};
use crate::scheduling::retry::RetryOptions;
use crate::scheduling::trigger::Results;

const DELETIONS_AT_ONCE: usize = 16;
const ABOUT_ONE_TOPIC: [Code; 3] = [Code::FailedPrecondition, Code::InvalidArgument, Code::Aborted];

#[derive(Subcommand)]
pub enum Verb {
    /// Lists the topics of the namespace.
    List,
    /// Shows the limits and counts of a topic.
    #[command(visible_alias = "describe")]
    Get {
        /// The name of the topic.
        name: String,
    },
    /// Creates a topic or changes its limits. Omitted settings keep their values.
    Update(Box<Update>),
    /// Stops dispatching a topic's triggers, including those that have fired.
    ///
    /// Triggers that become due during the pause wait, and can still be cancelled.
    Pause {
        /// The name of the topic.
        name: String,
        #[command(flatten)]
        options: pause::Options,
    },
    /// Resumes a topic. Triggers that became due during the pause fire in due order.
    Resume {
        /// The name of the topic.
        name: String,
    },
    /// Deletes topics whose triggers have all ended, with their settings and pauses.
    ///
    /// Ended triggers stay readable until their retention has passed. A topic with other triggers, dead letters or a
    /// series is kept, and reported. The next trigger that names a deleted topic creates it again.
    Delete {
        /// The names of the topics, or prefixes followed by *, as in 'campaign.*'.
        #[arg(required = true, value_name = "NAME")]
        names: Vec<String>,
        #[command(flatten)]
        confirm: Confirm,
    },
}

#[derive(clap::Args)]
pub struct Update {
    /// The name of the topic.
    name: String,
    /// How long an executor may work on a delivery unless it extends the lease: 1s to 12h.
    #[arg(long, value_name = "DURATION", value_parser = duration::parse)]
    lease: Option<Duration>,
    /// How long one attempt may take, including lease extensions: 1s to 7d; 0s means no limit.
    #[arg(long, value_name = "DURATION", value_parser = duration::parse)]
    max_run_time: Option<Duration>,
    #[command(flatten)]
    retry: RetryOptions,
    /// The growth of the delay per attempt, in percent: 100 to 1000, where 200 doubles it.
    #[arg(long, value_name = "PERCENT")]
    multiplier: Option<u32>,
    /// The largest random reduction of the delay, in percent: 0 to 100.
    #[arg(long, value_name = "PERCENT")]
    jitter: Option<u32>,
    /// The limit of fired triggers, and of deliveries, per second in the whole cluster; 0 means no limit.
    #[arg(long, value_name = "N")]
    rate: Option<u32>,
    /// The limit of deliveries in flight in the whole cluster; 0 means no limit.
    #[arg(long, value_name = "N")]
    max_concurrency: Option<u32>,
    /// How long a trigger can be read after it has ended: 1s to 400d.
    #[arg(long, value_name = "DURATION", value_parser = duration::parse)]
    retention: Option<Duration>,
    /// The lateness target: alerts count deliveries that are later than this. 0s restores the default.
    #[arg(long, value_name = "DURATION", value_parser = duration::parse)]
    target: Option<Duration>,
    /// Fails if the topic has another version; 0 skips the check.
    #[arg(long, default_value_t = 0, value_name = "VERSION")]
    expected: u64,
}

pub async fn run(context: &mut Context, verb: Verb) -> Result<u8, Failure> {
    let client = &context.client;
    let topic = match verb {
        Verb::List => return list(context).await,
        Verb::Get { name } => client.get_topic(GetTopicRequest { name, ..Default::default() }).await?,
        Verb::Update(update) => {
            let target = update.target.map(duration::proto);
            let topic = client.update_topic(update.request()).await?;
            let request = SetTopicTargetRequest { name: topic.name.clone(), target, ..Default::default() };
            if target.is_some() { client.send(request).await?.topic.unwrap_or_default() } else { topic }
        }
        Verb::Pause { name, options } => return stop(context, name, options).await,
        Verb::Delete { names, confirm } => return delete(context, names, confirm).await,
        Verb::Resume { name } => {
            let topic = client.resume_topic(ResumeTopicRequest { name, ..Default::default() }).await?;
            show(context, &topic)?;
            return pause::resumed(context, &topic.unconfirmed);
        }
    };
    show(context, &topic)?;
    Ok(0)
}

fn show(context: &mut Context, topic: &Topic) -> Result<(), Failure> {
    if context.out.is_json() { context.out.message(topic) } else { context.out.fields(16, &detail(topic)) }
}

async fn stop(context: &mut Context, name: String, options: pause::Options) -> Result<u8, Failure> {
    let request = PauseDeliveryRequest { name: name.clone(), reason: options.reason, ..Default::default() };
    let (topic, mut stopped) = match context.client.send(request).await {
        Ok(answer) => (
            answer.topic.unwrap_or_default(),
            Stopped { outstanding: Some(answer.outstanding), unconfirmed: answer.unconfirmed },
        ),
        Err(error) if pause::is_too_new(&error) => {
            let topic = context.client.pause_topic(PauseTopicRequest { name, ..Default::default() }).await?;
            (topic, Stopped { outstanding: None, unconfirmed: Vec::new() })
        }
        Err(error) => return Err(error.into()),
    };
    if topic.counts == Some(Default::default()) && topic.unconfirmed.is_empty() {
        remark(
            context.out.format,
            "this topic has no triggers; check its name and -n NAMESPACE with `bosingak topic list`",
        );
    }
    if options.wait {
        stopped.wait(context, &topic.namespace, &topic.name).await?;
    }
    if !context.out.is_json() {
        show(context, &topic)?;
    }
    stopped.print(context, &topic)
}

async fn delete(context: &mut Context, patterns: Vec<String>, confirm: Confirm) -> Result<u8, Failure> {
    let names = matching(context, patterns).await?;
    if !names.is_empty() {
        confirm.ask(&format!("deleting {}", plural(names.len(), "topic")))?;
    }
    let client = context.client.clone();
    let ask = |name: &String| client.send(DeleteTopicRequest { name: name.clone(), ..Default::default() });
    let mut answers = futures::stream::iter(&names).map(ask).buffered(DELETIONS_AT_ONCE);
    let mut results = Results::new();
    for name in &names {
        let Some(answer) = answers.next().await else { break };
        // Only these errors are about one topic. Any other would repeat for all, each after a timeout.
        let concerns_all = answer.as_ref().is_err_and(
            |error| !matches!(error, client::Error::Refused(refusal) if ABOUT_ONE_TOPIC.contains(&refusal.code)),
        );
        results.record(name, answer, |answer| match answer.deleted {
            true => format!("{} is deleted", clean(name)),
            false => format!("there is no topic {}", clean(name)),
        })?;
        if concerns_all {
            break;
        }
    }
    if names.len() > 1 {
        remark(context.out.format, &format!("{} of {} topics are gone", results.done, names.len()));
    }
    results.print(context)
}

/// Replaces each prefix that ends with `*` by the topics that it matches, without the server's own.
async fn matching(context: &Context, patterns: Vec<String>) -> Result<BTreeSet<String>, Failure> {
    let has_prefix = patterns.iter().any(|pattern| pattern.ends_with('*'));
    let topics = if has_prefix { context.client.list_topics(ListTopicsRequest::default()).await? } else { Vec::new() };
    let mut names = BTreeSet::new();
    for pattern in patterns {
        let Some(prefix) = pattern.strip_suffix('*') else {
            names.insert(pattern);
            continue;
        };
        let is_match = |name: &&String| name.starts_with(prefix) && !name.starts_with("bosingak.");
        let found: Vec<String> = topics.iter().map(|topic| &topic.name).filter(is_match).cloned().collect();
        if found.is_empty() {
            warn(context.out.format, &format!("no topic matches {}", clean(&pattern)));
        }
        names.extend(found);
    }
    Ok(names)
}

impl Update {
    fn request(self) -> UpdateTopicRequest {
        let backoff = self.retry.policy();
        let any_retry = backoff.is_some() || self.multiplier.is_some() || self.jitter.is_some();
        let retry = any_retry.then(|| RetryPolicy {
            multiplier_percent: self.multiplier.unwrap_or(0),
            jitter_percent: self.jitter.map_or(0, |percent| if percent == 0 { proto::NONE } else { percent }),
            ..backoff.unwrap_or_default()
        });
        UpdateTopicRequest {
            name: self.name,
            limits: Some(TopicLimits {
                max_run_time: self.max_run_time.map(duration::proto),
                lease: self.lease.map(duration::proto),
                retry,
                rate_per_second: self.rate,
                max_concurrency: self.max_concurrency,
                retention: self.retention.map(duration::proto),
            }),
            expected_version: self.expected,
            ..UpdateTopicRequest::default()
        }
    }
}

async fn list(context: &mut Context) -> Result<u8, Failure> {
    let topics = context.client.list_topics(ListTopicsRequest::default()).await?;
    context.out.print_list("topics", &topics, table)?;
    if let Some(topic) = topics.iter().find(|topic| !topic.unconfirmed.is_empty()) {
        context.out.flush()?;
        warn(context.out.format, &format!("the list and its counts are {}", partial(topic)));
    }
    Ok(0)
}

fn table(topics: &[Topic]) -> Table {
    let mut table = Table::new(&[
        "NAME",
        "STATE",
        "SCHEDULED",
        "FIRED",
        "RETRYING",
        "DEAD",
        "COMPLETED",
        "RATE",
        "LEASE",
        "BLOCKED",
    ]);
    for topic in topics {
        let counts = topic.counts.unwrap_or_default();
        let limits = topic.limits.unwrap_or_default();
        table.row([
            topic.name.clone(),
            state(topic),
            count(topic, counts.scheduled),
            count(topic, counts.fired),
            count(topic, counts.retrying),
            count(topic, counts.dead_lettered),
            count(topic, counts.completed_total),
            per_second(limits.rate_per_second),
            length(limits.lease),
            count(topic, counts.blocked),
        ]);
    }
    table
}

/// Formats a count, with a plus sign if it is partial.
fn count(topic: &Topic, count: u64) -> String {
    format!("{count}{}", if topic.unconfirmed.is_empty() { "" } else { "+" })
}

fn partial(topic: &Topic) -> String {
    format!("partial: partitions {:?} did not respond", topic.unconfirmed)
}

fn state(topic: &Topic) -> String {
    if topic.paused || topic.pause.is_some() { "PAUSED" } else { "RUNNING" }.to_owned()
}

fn length(length: Option<prost_types::Duration>) -> String {
    duration::of_proto(length).map(duration::show).unwrap_or_default()
}

fn per_second(rate: Option<u32>) -> String {
    rate.filter(|rate| *rate > 0).map(|rate| format!("{rate}/s")).unwrap_or_default()
}

/// Formats the configured limit, and the effective limit if that is higher. Release 0.1.0 does not report the effective
/// limit.
fn concurrency(set: u32, in_force: u32) -> String {
    match set {
        0 => String::new(),
        set if in_force > set => format!("{set} in a partition, {in_force} over all"),
        set => set.to_string(),
    }
}

fn detail(topic: &Topic) -> Vec<(&'static str, String)> {
    let limits = topic.limits.unwrap_or_default();
    let mut rows = vec![
        ("NAME", clean(&topic.name)),
        ("NAMESPACE", clean(&topic.namespace)),
        ("STATE", state(topic)),
        ("PAUSE", topic.pause.as_ref().map(pause::describe).unwrap_or_default()),
        ("VERSION", topic.version.to_string()),
        ("LEASE", length(limits.lease)),
        ("MAX RUN TIME", length(limits.max_run_time)),
        ("TARGET", length(topic.target)),
        ("RETENTION", length(limits.retention)),
        ("RATE", per_second(limits.rate_per_second)),
        ("MAX CONCURRENCY", concurrency(limits.max_concurrency.unwrap_or(0), topic.max_concurrency_in_force)),
    ];
    if let Some(retry) = limits.retry {
        rows.push(("MAX ATTEMPTS", retry.max_attempts.to_string()));
        let growth = format!(
            "{} growing to {} by {} %, {} % jitter",
            length(retry.initial_backoff),
            length(retry.max_backoff),
            retry.multiplier_percent,
            retry.jitter_percent
        );
        rows.push(("BACKOFF", growth));
    }
    if let Some(counts) = &topic.counts {
        rows.push(("SCHEDULED", count(topic, counts.scheduled)));
        rows.extend((counts.blocked > 0).then(|| ("BLOCKED", count(topic, counts.blocked))));
        rows.push(("FIRED", count(topic, counts.fired)));
        rows.push(("RETRYING", count(topic, counts.retrying)));
        rows.push(("DEAD LETTERS", count(topic, counts.dead_lettered)));
        rows.push(("COMPLETED", count(topic, counts.completed_total)));
    }
    if !topic.unconfirmed.is_empty() {
        rows.push(("COUNTS", partial(topic)));
    }
    rows
}
