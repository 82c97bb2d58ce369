//! `bosingak trigger list`, and the filter that other commands share.

use std::collections::BTreeMap;

use proto::v1::{ListOrder, ListRequest, ListResponse, Trigger, TriggerFilter, TriggerState};
use tables::message::{LocalizedMessage, warning_with_list};
use tables::state_detail::StateDetail;

use crate::common::failure::{EXIT_PARTIAL_OR_UNHEALTHY, Failure};
use crate::common::output::{Format, json_list, print_note, warn};
use crate::common::table::{Table, escape_controls, truncate_to_width};
use crate::common::{Context, json, paging, timestamp, when};
use crate::scheduling::trigger::coverage::{self, ProgressLine};
use crate::scheduling::trigger::dead_letter_conditions::DeadLetterConditions;
use crate::scheduling::trigger::{detail_name, format_payload_of, format_state, history};

/// A filter for triggers.
#[derive(clap::Args, Debug, Default)]
pub struct FilterOptions {
    /// Only triggers of this topic.
    #[arg(long)]
    pub topic: Option<String>,
    /// Only triggers in this state. Can be repeated.
    #[arg(long = "state", value_enum, ignore_case = true)]
    pub states: Vec<StateOption>,
    /// Only triggers with this label, as in customer=42. Can be repeated.
    #[arg(short = 'l', long = "label", value_name = "KEY=VALUE", value_parser = parse_label)]
    pub labels: Vec<(String, String)>,
    /// Only triggers due at or after this date or time. The default time zone is Asia/Seoul.
    #[arg(long, value_name = "TIME")]
    pub due_from: Option<String>,
    /// Only triggers due before this date or time. The default time zone is Asia/Seoul.
    #[arg(long, value_name = "TIME")]
    pub due_to: Option<String>,
}

#[derive(clap::Args, Debug)]
pub struct ListOptions {
    #[command(flatten)]
    filter: FilterOptions,
    /// Only triggers that wait for dependencies, children or a slot of a concurrency key.
    #[arg(long)]
    blocked: bool,
    /// Only triggers that an executor holds now, with its name and the time.
    #[arg(long, conflicts_with = "blocked")]
    running: bool,
    /// Only triggers that have failed an attempt or were snoozed, and will run again. Shows their last errors.
    #[arg(long, conflicts_with = "blocked")]
    retrying: bool,
    /// Shows the labels and failures of ended triggers too. The default order is then newest.
    #[arg(long)]
    history: bool,
    #[command(flatten)]
    conditions: DeadLetterConditions,
    /// The order of the list.
    #[arg(long, value_enum, ignore_case = true, default_value_t, default_value_if("history", "true", "newest"))]
    order: OrderOption,
    #[command(flatten)]
    limit: paging::LimitOption,
    /// Continues an earlier list from the token that it printed.
    #[arg(long, default_value = "", hide_default_value = true, value_name = "TOKEN")]
    page_token: String,
    /// Prints only the ids.
    #[arg(short, long)]
    quiet: bool,
}

/// The order of a list.
#[derive(Clone, Copy, Debug, Default, clap::ValueEnum)]
pub enum OrderOption {
    /// One partition after another, which is the fastest.
    #[default]
    Partition,
    /// By the due time, the time of the next retry, or the time at which a trigger was dead-lettered.
    Time,
    /// The reverse of time.
    Newest,
}

impl From<OrderOption> for i32 {
    fn from(order: OrderOption) -> i32 {
        match order {
            OrderOption::Partition => ListOrder::Unspecified.into(),
            OrderOption::Time => ListOrder::Time.into(),
            OrderOption::Newest => ListOrder::TimeDescending.into(),
        }
    }
}

/// The states of a trigger, as the command line names them.
#[derive(Clone, Copy, Debug, clap::ValueEnum)]
pub enum StateOption {
    /// Waiting for its due time.
    Scheduled,
    /// Released for delivery.
    Fired,
    /// Handled successfully.
    Completed,
    /// Failed permanently, or skipped.
    #[value(name = "dead-lettered", alias = "dead_lettered", alias = "dead")]
    DeadLettered,
    /// Cancelled before it fired.
    Cancelled,
    /// Stopped after it fired.
    Aborted,
}

impl From<StateOption> for TriggerState {
    fn from(state: StateOption) -> Self {
        match state {
            StateOption::Scheduled => TriggerState::Scheduled,
            StateOption::Fired => TriggerState::Fired,
            StateOption::Completed => TriggerState::Completed,
            StateOption::DeadLettered => TriggerState::DeadLettered,
            StateOption::Cancelled => TriggerState::Cancelled,
            StateOption::Aborted => TriggerState::Aborted,
        }
    }
}

/// Parses `KEY=VALUE`.
pub fn parse_label(text: &str) -> Result<(String, String), String> {
    match text.split_once('=') {
        Some((key, value)) if !key.is_empty() => Ok((key.to_owned(), value.to_owned())),
        _ => Err(format!("{text:?} is not KEY=VALUE")),
    }
}

/// Collects the values of `--label`. Fails if a key has two different values.
pub fn label_map(labels: &[(String, String)]) -> Result<BTreeMap<String, String>, Failure> {
    let mut map = BTreeMap::new();
    for (key, value) in labels {
        if map.insert(key.clone(), value.clone()).is_some_and(|first| first != *value) {
            return Err(Failure::usage("--label", format!("the key {key:?} has two values"), "each key once"));
        }
    }
    Ok(map)
}

impl FilterOptions {
    pub fn to_proto(&self) -> Result<TriggerFilter, Failure> {
        // `--due` is the prefix of the two options, for error messages.
        let [due_from, due_to] = when::parse_period("--due", self.due_from.as_deref(), self.due_to.as_deref())?;
        Ok(TriggerFilter {
            topic: self.topic.clone().unwrap_or_default(),
            states: self.states.iter().map(|state| TriggerState::from(*state).into()).collect(),
            due_from,
            due_to,
            labels: label_map(&self.labels)?,
            ..TriggerFilter::default()
        })
    }
}

pub async fn run(context: &mut Context, options: ListOptions) -> Result<u8, Failure> {
    let dead_letters = options.conditions.to_proto()?;
    let mut request = ListRequest {
        filter: Some(TriggerFilter { blocked: options.blocked, dead_letters, ..options.filter.to_proto()? }),
        order: options.order.into(),
        page_token: options.page_token.clone(),
        with_history: options.history,
        running: options.running,
        retrying: options.retrying,
        ..ListRequest::default()
    };
    let mut triggers: Vec<Trigger> = Vec::new();
    let limit = if options.quiet { options.limit.for_script() } else { options.limit.for_output(&context.out) };
    let mut received = 0;
    let mut pages = 0;
    let mut progress_line = None;
    // Pages end where the limit does, so that the token continues right after what was printed.
    let last_page = loop {
        request.page_size = paging::page_size_for_limit(limit - received);
        let mut page = context.client.list(request.clone()).await?;
        drop(progress_line);
        pages += 1;
        received += page.triggers.len();
        triggers.append(&mut page.triggers);
        request.page_token.clone_from(&page.next_page_token);
        // Stream the lines of a long list, without waiting for its end.
        if context.out.format == Format::Jsonl && !options.quiet {
            for trigger in triggers.drain(..) {
                context.out.write_json_line_and_flush(&json::to_value(&trigger)?)?;
            }
        }
        if received >= limit || request.page_token.is_empty() {
            break page;
        }
        progress_line = page.coverage.and_then(|coverage| ProgressLine::show(&coverage, pages, received));
    };

    let hints = coverage::hints(&request, &last_page);
    let has_gaps = last_page.coverage.as_ref().is_some_and(|coverage| !coverage.gaps.is_empty());
    let is_search = last_page.coverage.is_some();
    let next_page_token = Some(request.page_token.as_str()).filter(|token| !token.is_empty());
    if options.quiet {
        for trigger in &triggers {
            context.out.write_line(&trigger.id)?;
        }
    } else if context.out.format == Format::Json && (options.history || options.running) {
        context.out.write_as_json(&ListResponse { triggers, ..last_page })?;
    } else if context.out.format == Format::Json {
        let mut document = json_list("triggers", json::to_values(&triggers)?, next_page_token);
        if let Some(coverage) = &last_page.coverage {
            document["coverage"] = json::to_value(coverage)?;
        }
        context.out.write_json(&document)?;
    } else if context.out.format == Format::Table {
        let table = if options.running {
            history::running_table(&triggers)
        } else if options.history || options.retrying {
            history::table(&triggers)
        } else {
            table(&triggers)
        };
        context.out.write_table(&table)?;
        // The table of running triggers has no column STATE.
        if !options.running {
            context.out.flush()?;
            state_notes(&triggers).for_each(|note| print_note(context.out.format, &note));
        }
    }

    context.out.flush()?;
    hints.iter().for_each(|hint| warn(context.out.format, &escape_controls(hint)));
    if let Some(token) = next_page_token {
        let remedy = format!("--limit 0 for all, or --page-token {}", escape_controls(token));
        if is_search {
            warn(context.out.format, &format!("the search is unfinished: {remedy}"));
        } else {
            warn(context.out.format, &format!("there may be more: {remedy}"));
        }
    }
    Ok(if has_gaps { EXIT_PARTIAL_OR_UNHEALTHY } else { 0 })
}

/// Names the triggers whose state has a detail, in one line for each detail.
fn state_notes(triggers: &[Trigger]) -> impl Iterator<Item = String> {
    let mut ids_by_detail = BTreeMap::<StateDetail, Vec<&str>>::new();
    for trigger in triggers {
        if let Some(detail) = StateDetail::of(trigger) {
            ids_by_detail.entry(detail).or_default().push(&trigger.id);
        }
    }
    ids_by_detail.into_iter().filter_map(|(detail, ids)| {
        let text = LocalizedMessage::untranslated(format!("these are {}", detail_name(detail)));
        warning_with_list(text, ids.into_iter()).map(String::from)
    })
}

fn table(triggers: &[Trigger]) -> Table {
    let mut table = Table::new(&["ID", "TOPIC", "STATE", "DUE", "IN", "FAILED", "PAYLOAD"]);
    for trigger in triggers {
        table.add_row([
            trigger.id.clone(),
            trigger.topic.clone(),
            format_state(trigger),
            timestamp::format(trigger.due),
            timestamp::format_relative(trigger.due),
            history::failed_attempts(trigger).to_string(),
            truncate_to_width(&format_payload_of(trigger), 40),
        ]);
    }
    table
}
