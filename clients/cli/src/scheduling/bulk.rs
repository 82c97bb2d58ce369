//! `bosingak bulk`: changes all triggers that match a filter, after a preview.
//!
//! A preview returns a token for the triggers that matched. The change applies to that token, so an interrupted command
//! can be repeated without changing a trigger twice.

use std::time::Duration;

use clap::Subcommand;
use proto::v1::{ApplyBulkRequest, BulkAction, BulkChange, BulkShift, PreviewBulkRequest, PreviewBulkResponse};

use crate::common::failure::Failure;
use crate::common::output::{print_note, warn};
use crate::common::table::{Table, escape_controls};
use crate::common::{ConfirmOption, Context, duration, plural, timestamp};
use crate::scheduling::dead_letter::DeadLetterConditions;
use crate::scheduling::trigger::list::{FilterOptions, parse_label};

#[derive(Subcommand)]
pub enum BulkSubcommand {
    /// Stops triggers, whether they wait, retry or run, with their dependents and descendants.
    ///
    /// Those that have fired end as ABORTED, and running handlers are signalled. Dead letters, debounced triggers, the
    /// timers of series, and the triggers of gifts and orders are left out.
    #[command(visible_alias = "abort")]
    Cancel(BulkOptions),
    /// Shifts the due time of triggers that have not fired.
    ///
    /// Pause their topic first if they must not fire meanwhile. Debounced triggers, the timers of series, and the
    /// triggers of gifts and orders are left out. If the same shift is unfinished, the command finishes it instead.
    Shift {
        /// The amount to shift by, as in +30m or -1h.
        #[arg(allow_hyphen_values = true, value_parser = parse_signed_duration)]
        by: (bool, Duration),
        #[command(flatten)]
        options: BulkOptions,
    },
    /// Dead-letters due triggers that no executor holds. Gifts among them fail and are refunded.
    ///
    /// Pause their topics first: the command fails if a matching trigger is in a topic that is not paused.
    Skip(BulkOptions),
    /// Retries failed triggers now, instead of after their backoff. Use it after a repair.
    ///
    /// Each retry uses an attempt. Triggers that were only snoozed, and those of gifts and orders, are left out.
    RetryNow(BulkOptions),
    /// Requeues dead letters, and resets their attempt counts.
    ///
    /// Dead letters of gifts, orders, payments and series are left out if it is not safe to run them again.
    Requeue(DeadLetterOptions),
    /// Drops dead letters. They cannot be requeued afterwards.
    ///
    /// Dead letters that a gift, an order or a payment still waits for are left out.
    Drop(DeadLetterOptions),
}

#[derive(clap::Args)]
#[command(mut_arg("topic", |topic| topic.required_unless_present_any(["error", "error_group", "died_from", "died_to"])))]
pub struct DeadLetterOptions {
    #[command(flatten)]
    options: BulkOptions,
    #[command(flatten)]
    conditions: DeadLetterConditions,
}

#[derive(clap::Args)]
pub struct BulkOptions {
    /// Only triggers of this topic.
    #[arg(long, required_unless_present_any = ["labels", "due_from", "due_to"], value_parser = clap::builder::NonEmptyStringValueParser::new())]
    topic: Option<String>,
    /// Only triggers with this label. Can be repeated.
    #[arg(short = 'l', long = "label", value_name = "KEY=VALUE", value_parser = parse_label)]
    labels: Vec<(String, String)>,
    /// Only triggers due at or after this time. The default time zone is Asia/Seoul.
    #[arg(long, value_name = "TIME")]
    due_from: Option<String>,
    /// Only triggers due before this time. The default time zone is Asia/Seoul.
    #[arg(long, value_name = "TIME")]
    due_to: Option<String>,
    /// Shows the preview and its token, and changes nothing.
    #[arg(long, conflicts_with = "token")]
    dry_run: bool,
    /// Changes the triggers of an earlier preview with the same filter, without a confirmation. Use it to finish an
    /// interrupted command: nothing is changed twice.
    #[arg(long)]
    token: Option<String>,
    /// The reason, for the audit log. Do not put a name or an address into it.
    #[arg(long, value_name = "TEXT")]
    reason: Option<String>,
    #[command(flatten)]
    confirm: ConfirmOption,
}

/// Parses a signed duration. Returns whether it is negative, and its magnitude.
fn parse_signed_duration(text: &str) -> Result<(bool, Duration), String> {
    let text = input::text::fold_lookalikes_and_trim(text);
    Ok((text.starts_with('-'), duration::parse(text.strip_prefix(['+', '-']).unwrap_or(&text))?))
}

pub async fn run(context: &mut Context, subcommand: BulkSubcommand) -> Result<u8, Failure> {
    let dead_letters = match &subcommand {
        BulkSubcommand::Requeue(selection) | BulkSubcommand::Drop(selection) => selection.conditions.to_proto()?,
        _ => None,
    };
    let (action, ongoing_verb, past_verb, by, options) = match subcommand {
        BulkSubcommand::Cancel(options) => (BulkAction::Abort, "cancelling", "cancelled", None, options),
        BulkSubcommand::Shift { by, options } => (BulkAction::Shift, "shifting", "shifted", Some(by), options),
        BulkSubcommand::Skip(options) => (BulkAction::Skip, "skipping", "skipped", None, options),
        BulkSubcommand::RetryNow(options) => (BulkAction::RetryNow, "retrying", "retried", None, options),
        BulkSubcommand::Requeue(selection) => (BulkAction::Requeue, "requeueing", "requeued", None, selection.options),
        BulkSubcommand::Drop(selection) => (BulkAction::Drop, "dropping", "dropped", None, selection.options),
    };
    let BulkOptions { topic, labels, due_from, due_to, dry_run, token, reason, confirm } = options;
    let mut filter = FilterOptions { topic, labels, due_from, due_to, states: Vec::new() }.to_proto()?;
    filter.dead_letters = dead_letters;
    let change = BulkChange {
        action: action.into(),
        filter: Some(filter),
        by: by.map(|(_, by)| duration::to_proto(by)),
        earlier: by.is_some_and(|(earlier, _)| earlier),
    };
    // `preview_count` is `None` if this run does not start from its own preview: it has `--token`, or finishes an
    // earlier shift.
    let is_token_given = token.is_some();
    let (token, preview_count) = match token {
        Some(token) => (token, None),
        None => {
            let preview = context
                .client
                .preview_bulk(PreviewBulkRequest { change: Some(change.clone()), ..Default::default() })
                .await?;
            // `earlier_shifts` are past shifts, in either direction, that may have moved the same triggers.
            let past_shifts = &preview.earlier_shifts;
            let preview_count: u64 = preview.topics.values().sum();
            let unfinished_shift =
                past_shifts.iter().find(|shift| shift.finished.is_none() && shift.change.as_ref() == Some(&change));
            past_shift_warnings(past_shifts).iter().for_each(|line| warn(context.out.format, line));
            if unfinished_shift.is_some() {
                warn(context.out.format, "without --token, this command finishes that shift and starts no other");
            }
            if dry_run || unfinished_shift.is_none() {
                print_preview(context, action, &preview, dry_run)?;
            }
            match unfinished_shift {
                _ if dry_run => return Ok(0),
                Some(shift) => {
                    confirm.require_confirmation("finishing that shift instead of starting another")?;
                    (shift.token.clone(), None)
                }
                None if preview_count > 0 => {
                    confirm
                        .require_confirmation(&format!("{ongoing_verb} {}", count_with_noun(action, preview_count)))?;
                    let advice = format!("if this is interrupted, repeat it with --token {}", preview.token);
                    print_note(context.out.format, &advice);
                    (preview.token, Some(preview_count))
                }
                None => (preview.token, Some(0)),
            }
        }
    };
    let retry_hint = format!("unfinished, repeat it with --token {token}");
    let reason = reason.unwrap_or_default();
    let result = context
        .client
        .apply_bulk(ApplyBulkRequest { change: Some(change), token, reason, ..Default::default() })
        .await
        .map_err(Failure::from)
        .map_err(|failure| if preview_count.is_some() { failure.with_prefix(&retry_hint) } else { failure })?;
    if !is_token_given && preview_count.is_none() && result.changed == 0 {
        warn(context.out.format, "that shift had nothing left to move; to start a new one, repeat this command");
    }
    if context.out.is_json() {
        context.out.write_as_json(&result)?;
        return Ok(0);
    }
    context.out.write_line(&describe_result(action, past_verb, &result, preview_count))?;
    Ok(0)
}

/// Summarizes a change. `preview_count` is the number of triggers in its preview, if this run started the change.
fn describe_result(
    action: BulkAction,
    past_verb: &str,
    result: &proto::v1::ApplyBulkResponse,
    preview_count: Option<u64>,
) -> String {
    // `changed_total` includes the work of calls whose response was lost.
    let total = result.changed_total.unwrap_or(result.changed);
    let mut parts = vec![format!("{total} {past_verb}")];
    // `outstanding` counts the triggers that executors hold, and `fired` those that have fired since the preview.
    match action {
        BulkAction::Skip => parts.push(format!("{} are with executors", result.outstanding)),
        BulkAction::Abort | BulkAction::RetryNow | BulkAction::Requeue | BulkAction::Drop => {}
        _ => parts.push(format!("{} had fired", result.fired)),
    }
    if let Some(preview_count) = preview_count {
        // A trigger that has ended since the preview has no labels, so the filter may not find it.
        parts.push(format!(
            "{} had changed or ended",
            preview_count.saturating_sub(total + result.fired + result.outstanding)
        ));
    } else if total > result.changed {
        parts[0] += &format!(" ({} of them by earlier calls)", total - result.changed);
    }
    parts.join(", ")
}

/// Returns a warning for each unfinished shift, and for the newest finished one.
fn past_shift_warnings(shifts: &[BulkShift]) -> Vec<String> {
    let describe = |shift: &BulkShift| {
        let BulkChange { filter, by, earlier, .. } = shift.change.clone().unwrap_or_default();
        let filter = filter.unwrap_or_default();
        let by = duration::from_proto(by).unwrap_or_default();
        let mut words = vec![format!("bulk shift {}{}", if earlier { '-' } else { '+' }, duration::format(by))];
        words.extend((!filter.topic.is_empty()).then(|| format!("--topic {}", filter.topic)));
        words.extend(filter.labels.iter().map(|(key, value)| format!("--label {key}={value}")));
        words.extend(filter.due_from.map(|at| format!("--due-from {}", timestamp::format(Some(at)))));
        words.extend(filter.due_to.map(|at| format!("--due-to {}", timestamp::format(Some(at)))));
        let command = escape_controls(&words.join(" "));
        let at = timestamp::format(shift.started);
        match shift.finished {
            Some(_) => format!("`{command}` of {at} may have moved these triggers already"),
            None => format!("`{command}` of {at} is unfinished; its token is {}", escape_controls(&shift.token)),
        }
    };
    let unfinished = shifts.iter().filter(|shift| shift.finished.is_none());
    unfinished.chain(shifts.iter().find(|shift| shift.finished.is_some())).map(describe).collect()
}

fn acts_on_dead_letters(action: BulkAction) -> bool {
    matches!(action, BulkAction::Requeue | BulkAction::Drop)
}

/// Returns a count with its noun, as in "2 dead letters".
fn count_with_noun(action: BulkAction, count: u64) -> String {
    let noun = if acts_on_dead_letters(action) { "dead letter" } else { "trigger" };
    plural(count, noun)
}

fn print_preview(
    context: &mut Context,
    action: BulkAction,
    preview: &PreviewBulkResponse,
    dry_run: bool,
) -> Result<(), Failure> {
    let out = &mut context.out;
    let remarks = [describe_consequences(preview), describe_excluded_triggers(action, preview)].concat();
    if out.is_json() && dry_run {
        return out.write_as_json(preview);
    } else if out.is_json() {
        remarks.iter().for_each(|line| warn(out.format, line));
        return Ok(());
    }
    let mut table = Table::new(&["FIRST", "TOPIC", "DUE"]);
    // `first` has the earliest matching triggers, and `topics` the number of triggers to change in each topic.
    for sample in &preview.first {
        table.add_row([sample.id.clone(), sample.topic.clone(), timestamp::format(sample.due)]);
    }
    match preview.topics.is_empty() {
        true => out.write_line(&format!("nothing to change in namespace {}", context.namespace))?,
        false => out.write_table(&table)?,
    }
    for (topic, count) in &preview.topics {
        out.write_line(&format!("{} of {}", count_with_noun(action, *count), escape_controls(topic)))?;
    }
    remarks.iter().try_for_each(|line| out.write_line(line))?;
    if dry_run {
        out.write_line(&format!(
            "nothing was changed; to change exactly these, use --token {}",
            escape_controls(&preview.token)
        ))?;
    }
    out.flush()
}

/// Returns the lines about the running triggers of a cancellation, and about the others that end with it.
fn describe_consequences(preview: &PreviewBulkResponse) -> Vec<String> {
    let mut lines = Vec::new();
    if preview.running > 0 {
        lines.push(format!("running: {}; a handler may still finish its work", plural(preview.running, "trigger")));
    }
    if preview.dependents > 0 || preview.has_more_dependents {
        let at_least = if preview.has_more_dependents { "at least " } else { "" };
        let count = plural(preview.dependents, "other trigger");
        lines.push(format!("also stopped, as dependents or descendants: {at_least}{count}"));
    }
    if preview.parents_leaving_children > 0 {
        lines.push(format!(
            "not stopped, unless the filter selects them: the children of {} from before the upgrade to 0.8.0; use \
             `bosingak bulk cancel --label parent=ID` for each parent",
            plural(preview.parents_leaving_children, "parent")
        ));
    }
    lines
}

/// Returns a line for each kind of matching trigger that the change leaves alone, with the way to change it.
fn describe_excluded_triggers(action: BulkAction, preview: &PreviewBulkResponse) -> Vec<String> {
    const CANCEL_ADVICE: &str = "; to stop such work, use `bosingak bulk cancel` with the same filter";
    // `kept` counts the triggers that are excluded because of their kind. `left_pending` counts those that are excluded
    // because of their state, and will still run.
    let debounced = preview.kept_debounced;
    let series = preview.kept_series;
    let others = preview.kept.saturating_sub(debounced + series);
    let kinds = if acts_on_dead_letters(action) {
        vec![
            (others, "dead letter", " of gifts, orders, payments or series; use the commands of their owners"),
            (
                preview.past_deadline,
                "dead letter",
                " past the deadline; `bosingak dead-letter requeue ID` runs one anyway",
            ),
        ]
    } else if action == BulkAction::RetryNow {
        vec![(others, "trigger", " of gifts, orders or other records; each is retried after its own backoff")]
    } else if action == BulkAction::Skip {
        vec![(preview.kept, "blocked trigger", CANCEL_ADVICE), (preview.left_pending, "future trigger", CANCEL_ADVICE)]
    } else {
        let advice = match action {
            BulkAction::Shift => "; only a further `bosingak trigger debounce` moves one",
            _ => "; `bosingak trigger list` shows the ids, and `bosingak trigger abort ID` stops one",
        };
        vec![
            (preview.left_pending, "fired trigger", CANCEL_ADVICE),
            (
                preview.left_dead_letters,
                "dead letter",
                "; a requeue would run such work, so use `bosingak bulk drop` with the same filter",
            ),
            (debounced, "debounced trigger", advice),
            (series, "series timer", "; `bosingak series pause ID` stops a series"),
            (
                others,
                "trigger",
                " of gifts, orders or other records; use the commands of their owners, or pause their topic and skip \
                 them when they are due",
            ),
        ]
    };
    let kinds = kinds.into_iter().filter(|(count, ..)| *count > 0);
    kinds.map(|(count, noun, advice)| format!("left alone: {}{advice}", plural(count, noun))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn work_that_will_still_run_is_counted_with_the_way_to_stop_it() {
        for (action, blocked, left_pending, expected) in [
            (BulkAction::Skip, 2, 0, "2 blocked triggers"),
            (BulkAction::Skip, 0, 1, "1 future trigger"),
            (BulkAction::Shift, 0, 990, "990 fired triggers"),
        ] {
            let lines = describe_excluded_triggers(
                action,
                &PreviewBulkResponse { kept: blocked, left_pending, ..Default::default() },
            );
            assert!(
                matches!(&lines[..], [line] if line.contains(expected) && line.contains("bulk cancel")),
                "{lines:?}"
            );
        }
    }

    #[test]
    fn a_preview_names_running_triggers_and_dependents() {
        assert_eq!(describe_consequences(&PreviewBulkResponse::default()), [""; 0]);
        let preview =
            PreviewBulkResponse { running: 1, dependents: 7, has_more_dependents: true, ..Default::default() };
        assert_eq!(
            describe_consequences(&preview),
            [
                "running: 1 trigger; a handler may still finish its work",
                "also stopped, as dependents or descendants: at least 7 other triggers"
            ]
        );
    }

    #[test]
    fn a_preview_names_the_dead_letters_and_the_children_that_stay() {
        let preview = PreviewBulkResponse { left_dead_letters: 2, parents_leaving_children: 1, ..Default::default() };
        let text = [describe_consequences(&preview), describe_excluded_triggers(BulkAction::Abort, &preview)].concat();
        for expected in ["children of 1 parent", "--label parent=ID", "left alone: 2 dead letters", "bulk drop"] {
            assert!(text.iter().any(|line| line.contains(expected)), "{expected}: {text:?}");
        }
    }

    #[test]
    fn triggers_that_are_left_alone_are_named_by_their_owner() {
        let counts = |kept, kept_debounced, kept_series| {
            let preview = PreviewBulkResponse { kept, kept_debounced, kept_series, ..Default::default() };
            let lines = super::describe_excluded_triggers(BulkAction::Abort, &preview);
            lines.iter().filter_map(|line| line.split([':', ';']).nth(1)).collect::<String>()
        };
        assert_eq!(counts(0, 0, 0), "");
        assert_eq!(counts(1, 1, 0), " 1 debounced trigger");
        assert_eq!(
            counts(6, 2, 1),
            " 2 debounced triggers 1 series timer 3 triggers of gifts, orders or other records"
        );
    }
}
