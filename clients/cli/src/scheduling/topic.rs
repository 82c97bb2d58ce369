//! `bosingak topic`: shows, configures, pauses, resumes and deletes topics.

use std::collections::BTreeSet;
use std::time::Duration;

use clap::Subcommand;
use futures::StreamExt;
use proto::v1::{
    DeleteTopicRequest, GetTopicRequest, HistoryLevel, ListTopicsRequest, PauseDeliveryRequest, ResumeTopicRequest,
    RetryPolicy, SetTopicTargetRequest, Topic, TopicLimits, UpdateTopicRequest,
};
use tonic::Code;

use crate::common::failure::Failure;
use crate::common::output::{print_note, warn};
use crate::common::table::{Table, escape_controls};
use crate::common::{ConfirmOption, Context, duration, json, plural};
use crate::scheduling::backlog;
use crate::scheduling::pause::{self, PauseProgress};
use crate::scheduling::retry::RetryOptions;
use crate::scheduling::trigger::BatchResults;

const LABEL_WIDTH: usize = 16;
const CONCURRENT_DELETIONS: usize = 16;
const SINGLE_TOPIC_ERRORS: [Code; 3] = [Code::FailedPrecondition, Code::InvalidArgument, Code::Aborted];

#[derive(Subcommand)]
pub enum TopicSubcommand {
    /// Lists the topics of the namespace.
    List,
    /// Shows the limits and counts of a topic, and the handlers that it needs.
    #[command(visible_alias = "describe")]
    Get {
        /// The name of the topic.
        name: String,
    },
    /// Creates a topic or changes its limits. Omitted settings keep their values.
    Update(Box<UpdateOptions>),
    /// Stops dispatching a topic's triggers, including those that have fired.
    ///
    /// Triggers that become due during the pause wait, and can still be cancelled.
    Pause {
        /// The name of the topic.
        name: String,
        #[command(flatten)]
        options: pause::PauseOptions,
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
        confirm: ConfirmOption,
    },
}

#[derive(clap::Args)]
pub struct UpdateOptions {
    /// The name of the topic.
    name: String,
    /// How long an executor keeps a job after its last renewal, as when it has crashed: 1s to 12h.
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
    /// Restores the default retry policy. Other retry options are applied on top of it.
    #[arg(long)]
    default_retry: bool,
    /// The deadline of jobs that have none, counted from their due time: 1s to 30d; 0s means no deadline.
    #[arg(long, value_name = "DURATION", value_parser = duration::parse)]
    skip_when_later_than: Option<Duration>,
    /// The limit of fired triggers, and of deliveries, per second in the whole cluster; 0 means no limit.
    #[arg(long, value_name = "N")]
    rate: Option<u32>,
    /// The limit of deliveries in flight in the whole cluster; 0 means no limit.
    #[arg(long, value_name = "N")]
    max_concurrency: Option<u32>,
    /// How long a trigger can be read after it has ended: 1s to 400d. Triggers that have already ended keep theirs.
    #[arg(long, value_name = "DURATION", value_parser = duration::parse)]
    retention: Option<Duration>,
    /// The content that an ended trigger keeps for the retention. A new topic keeps labels.
    #[arg(long, value_enum, ignore_case = true, value_name = "LEVEL")]
    history: Option<HistoryOption>,
    /// The lateness target: alerts count deliveries that are later than this. 0s restores the default.
    #[arg(long, value_name = "DURATION", value_parser = duration::parse)]
    target: Option<Duration>,
    /// Fails if the topic has another version; 0 skips the check.
    #[arg(long, default_value_t = 0, value_name = "VERSION")]
    expected: u64,
}

#[derive(Clone, Copy, clap::ValueEnum)]
enum HistoryOption {
    /// Only its receipt and its output.
    None,
    /// Also its labels and failures.
    Labels,
    /// Also its payload and options, which `trigger run-again` needs.
    Full,
}

impl From<HistoryOption> for i32 {
    fn from(level: HistoryOption) -> i32 {
        match level {
            HistoryOption::None => HistoryLevel::None.into(),
            HistoryOption::Labels => HistoryLevel::Labels.into(),
            HistoryOption::Full => HistoryLevel::Full.into(),
        }
    }
}

pub async fn run(context: &mut Context, subcommand: TopicSubcommand) -> Result<u8, Failure> {
    match subcommand {
        TopicSubcommand::List => list(context).await,
        TopicSubcommand::Get { name } => get(context, name).await,
        TopicSubcommand::Update(options) => update(context, *options).await,
        TopicSubcommand::Pause { name, options } => pause_topic(context, name, options).await,
        TopicSubcommand::Delete { names, confirm } => delete(context, names, confirm).await,
        TopicSubcommand::Resume { name } => {
            let topic = context.client.resume_topic(ResumeTopicRequest { name, ..Default::default() }).await?;
            print_topic(context, &topic)?;
            pause::warn_of_unconfirmed_resume(context, &topic.unconfirmed)
        }
    }
}

async fn update(context: &mut Context, options: UpdateOptions) -> Result<u8, Failure> {
    let target = options.target.map(duration::to_proto);
    let request = options.into_request();
    let changes = request.limits.unwrap_or_default();
    let mut topic = context.client.update_topic(request).await?;
    if target.is_some() {
        let request = SetTopicTargetRequest { name: topic.name, target, ..Default::default() };
        topic = context.client.send(request).await?.topic.unwrap_or_default();
    }
    print_topic(context, &topic)?;
    context.out.flush()?;
    exceptions_to_changes(changes).for_each(|note| print_note(context.out.format, note));
    Ok(0)
}

/// Returns a note for each changed setting that does not apply to all existing triggers.
fn exceptions_to_changes(changes: TopicLimits) -> impl Iterator<Item = &'static str> {
    // The pattern names every field, so that a new setting must be considered here.
    let TopicLimits {
        retention,
        history,
        retry,
        lease,
        max_run_time,
        rate_per_second: _,
        max_concurrency: _,
        skip_when_later_than: _,
    } = changes;
    [
        retention.map(|_| "the retention applies to triggers that end from now on; those that have ended keep theirs"),
        history.map(|_| "a higher history level restores nothing that was not kept; a lower one frees no space now"),
        retry.map(|_| "the retry settings apply from the next failure; a retry that is already waiting keeps its time"),
        lease.map(|_| "a shorter lease does not apply to attempts that are already running"),
        max_run_time.map(|_| "attempts that are already running get a lower run time, but may not get a higher one"),
    ]
    .into_iter()
    .flatten()
}

async fn get(context: &mut Context, name: String) -> Result<u8, Failure> {
    let topic = context.client.get_topic(GetTopicRequest { name, ..Default::default() }).await?;
    let demand = backlog::fetch_demand(&context.client, &topic).await;
    if context.out.is_json() {
        let mut value = json::to_value(&topic)?;
        value["handlersNeeded"] = demand.and_then(|demand| demand.handlers).into();
        context.out.write_json(&value)?;
    } else {
        let needed = demand.map(|demand| demand.handlers.map_or("unknown".to_owned(), |count| count.to_string()));
        print_topic(context, &topic)?;
        context.out.write_fields(LABEL_WIDTH, &[("HANDLERS NEEDED", needed.unwrap_or_default())])?;
    }
    Ok(0)
}

fn print_topic(context: &mut Context, topic: &Topic) -> Result<(), Failure> {
    if context.out.is_json() {
        context.out.write_as_json(topic)
    } else {
        context.out.write_fields(LABEL_WIDTH, &detail_rows(topic))
    }
}

/// Pauses a topic with `PauseDelivery`. Unlike `PauseTopic`, that also holds back triggers that have already fired.
async fn pause_topic(context: &mut Context, name: String, options: pause::PauseOptions) -> Result<u8, Failure> {
    let response =
        context.client.send(PauseDeliveryRequest { name, reason: options.reason, ..Default::default() }).await?;
    let topic = response.topic.unwrap_or_default();
    let mut progress =
        PauseProgress { outstanding_deliveries: response.outstanding, unconfirmed_partitions: response.unconfirmed };
    // `unconfirmed` lists the partitions that did not respond, and are missing from the counts.
    if topic.counts == Some(Default::default()) && topic.unconfirmed.is_empty() {
        print_note(
            context.out.format,
            "this topic has no triggers; check its name and -n NAMESPACE with `bosingak topic list`",
        );
    }
    if options.wait {
        progress.wait_for_outstanding_deliveries(context, &topic.namespace, &topic.name).await?;
    }
    if !context.out.is_json() {
        print_topic(context, &topic)?;
    }
    progress.print_with_exit_code(context, &topic)
}

async fn delete(context: &mut Context, patterns: Vec<String>, confirm: ConfirmOption) -> Result<u8, Failure> {
    let names = expand_patterns(context, patterns).await?;
    if !names.is_empty() {
        confirm.require_confirmation(&format!("deleting {}", plural(names.len(), "topic")))?;
    }
    let client = context.client.clone();
    let delete_topic = |name: &String| client.send(DeleteTopicRequest { name: name.clone(), ..Default::default() });
    let mut responses = futures::stream::iter(&names).map(delete_topic).buffered(CONCURRENT_DELETIONS);
    let mut results = BatchResults::new();
    for name in &names {
        let Some(response) = responses.next().await else { break };
        // Only these errors are about one topic. Any other would repeat for all, each after a timeout.
        let error_affects_all_topics = response.as_ref().is_err_and(
            |error| !matches!(error, client::Error::Refused(refusal) if SINGLE_TOPIC_ERRORS.contains(&refusal.code)),
        );
        results.record(name, response, |response| match response.deleted {
            true => format!("{} is deleted", escape_controls(name)),
            false => format!("there is no topic {}", escape_controls(name)),
        })?;
        if error_affects_all_topics {
            break;
        }
    }
    if names.len() > 1 {
        print_note(context.out.format, &format!("{} of {} topics are gone", results.success_count, names.len()));
    }
    results.print_and_get_exit_code(context)
}

/// Replaces each prefix that ends with `*` by the topics that it matches, without the server's own.
async fn expand_patterns(context: &Context, patterns: Vec<String>) -> Result<BTreeSet<String>, Failure> {
    let has_prefix = patterns.iter().any(|pattern| pattern.ends_with('*'));
    let topics = if has_prefix { context.client.list_topics(ListTopicsRequest::default()).await? } else { Vec::new() };
    let mut names = BTreeSet::new();
    for pattern in patterns {
        let Some(prefix) = pattern.strip_suffix('*') else {
            names.insert(pattern);
            continue;
        };
        let is_match = |name: &&String| name.starts_with(prefix) && !name.starts_with("bosingak.");
        let matches: Vec<String> = topics.iter().map(|topic| &topic.name).filter(is_match).cloned().collect();
        if matches.is_empty() {
            warn(context.out.format, &format!("no topic matches {}", escape_controls(&pattern)));
        }
        names.extend(matches);
    }
    Ok(names)
}

impl UpdateOptions {
    fn into_request(self) -> UpdateTopicRequest {
        let backoff = self.retry.policy_if_given();
        let changes_retry = backoff.is_some() || self.multiplier.is_some() || self.jitter.is_some();
        let retry = changes_retry.then(|| RetryPolicy {
            multiplier_percent: self.multiplier.unwrap_or(0),
            // In the request, 0 means "not set", so an explicit zero is sent as `proto::NONE`.
            jitter_percent: self.jitter.map_or(0, |percent| if percent == 0 { proto::NONE } else { percent }),
            ..backoff.unwrap_or_default()
        });
        UpdateTopicRequest {
            name: self.name,
            limits: Some(TopicLimits {
                max_run_time: self.max_run_time.map(duration::to_proto),
                lease: self.lease.map(duration::to_proto),
                retry,
                rate_per_second: self.rate,
                max_concurrency: self.max_concurrency,
                retention: self.retention.map(duration::to_proto),
                history: self.history.map(i32::from),
                skip_when_later_than: self.skip_when_later_than.map(duration::to_proto),
            }),
            reset_retry: self.default_retry,
            expected_version: self.expected,
            ..UpdateTopicRequest::default()
        }
    }
}

async fn list(context: &mut Context) -> Result<u8, Failure> {
    let topics = context.client.list_topics(ListTopicsRequest::default()).await?;
    context.out.print_json_or_table("topics", &topics, table)?;
    if let Some(topic) = topics.iter().find(|topic| !topic.unconfirmed.is_empty()) {
        context.out.flush()?;
        warn(context.out.format, &format!("the list and its counts are {}", partial_counts_note(topic)));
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
        table.add_row([
            topic.name.clone(),
            state(topic),
            format_count(topic, counts.scheduled),
            format_count(topic, counts.fired),
            format_count(topic, counts.retrying),
            format_count(topic, counts.dead_lettered),
            format_count(topic, counts.completed_total),
            format_rate_limit(limits.rate_per_second),
            format_duration(limits.lease),
            format_count(topic, counts.blocked),
        ]);
    }
    table
}

/// Formats a count, with a plus sign if it is incomplete because some partitions did not respond.
fn format_count(topic: &Topic, count: u64) -> String {
    format!("{count}{}", if topic.unconfirmed.is_empty() { "" } else { "+" })
}

fn partial_counts_note(topic: &Topic) -> String {
    format!("partial: partitions {:?} did not respond", topic.unconfirmed)
}

fn state(topic: &Topic) -> String {
    // `paused` covers only the topic's own pause. `pause` may also be that of its namespace, or of all namespaces.
    if topic.paused || topic.pause.is_some() { "PAUSED" } else { "RUNNING" }.to_owned()
}

fn format_duration(value: Option<prost_types::Duration>) -> String {
    duration::from_proto(value).map(duration::format).unwrap_or_default()
}

fn format_rate_limit(rate: Option<u32>) -> String {
    rate.filter(|rate| *rate > 0).map(|rate| format!("{rate}/s")).unwrap_or_default()
}

/// Formats the configured limit, and the effective limit if that is higher.
fn format_concurrency_limit(configured: u32, effective: u32) -> String {
    match configured {
        0 => String::new(),
        configured if effective > configured => format!("{configured} in a partition, {effective} over all"),
        configured => configured.to_string(),
    }
}

fn detail_rows(topic: &Topic) -> Vec<(&'static str, String)> {
    let limits = topic.limits.unwrap_or_default();
    let history = limits.history.map(|_| limits.history().as_str_name().trim_start_matches("HISTORY_LEVEL_"));
    let mut rows = vec![
        ("NAME", escape_controls(&topic.name)),
        ("NAMESPACE", escape_controls(&topic.namespace)),
        ("STATE", state(topic)),
        ("PAUSE", topic.pause.as_ref().map(pause::describe).unwrap_or_default()),
        ("VERSION", topic.version.to_string()),
        ("LEASE", format_duration(limits.lease)),
        ("MAX RUN TIME", format_duration(limits.max_run_time)),
        ("SKIP WHEN LATER", format_duration(limits.skip_when_later_than)),
        ("TARGET", format_duration(topic.target)),
        ("RETENTION", format_duration(limits.retention)),
        ("HISTORY", history.unwrap_or_default().to_lowercase()),
        ("RATE", format_rate_limit(limits.rate_per_second)),
        (
            "MAX CONCURRENCY",
            format_concurrency_limit(limits.max_concurrency.unwrap_or(0), topic.max_concurrency_in_force),
        ),
    ];
    if let Some(retry) = limits.retry {
        rows.push(("MAX ATTEMPTS", retry.max_attempts.to_string()));
        let growth = format!(
            "{} growing to {} by {} %, {} % jitter",
            format_duration(retry.initial_backoff),
            format_duration(retry.max_backoff),
            retry.multiplier_percent,
            retry.jitter_percent
        );
        rows.push(("BACKOFF", growth));
        rows.push(("RETRY SOURCE", escape_controls(&topic.retry_source)));
    }
    if let Some(counts) = &topic.counts {
        rows.push(("SCHEDULED", format_count(topic, counts.scheduled)));
        rows.extend((counts.blocked > 0).then(|| ("BLOCKED", format_count(topic, counts.blocked))));
        rows.push(("FIRED", format_count(topic, counts.fired)));
        rows.push(("RETRYING", format_count(topic, counts.retrying)));
        rows.push(("DEAD LETTERS", format_count(topic, counts.dead_lettered)));
        rows.push(("COMPLETED", format_count(topic, counts.completed_total)));
    }
    if !topic.unconfirmed.is_empty() {
        rows.push(("COUNTS", partial_counts_note(topic)));
    }
    rows
}
