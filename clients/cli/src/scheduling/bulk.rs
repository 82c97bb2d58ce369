//! `bosingak bulk`: changes all triggers that match a filter, after a preview.

use std::time::Duration;

use clap::Subcommand;
use proto::v1::{ApplyBulkRequest, BulkAction, BulkChange, PreviewBulkRequest, PreviewBulkResponse};

use crate::common::confirm::Confirm;
use crate::common::context::Context;
use crate::common::failure::Failure;
use crate::common::output::{remark, warn};
use crate::common::plural::plural;
use crate::common::table::{Table, clean};
use crate::common::{duration, timestamp};
use crate::scheduling::trigger::list::{Filter, label};

#[derive(Subcommand)]
pub enum Verb {
    /// Cancels triggers that have not fired.
    ///
    /// Debounced triggers, the timers of series, and the triggers of gifts and orders are left out.
    Cancel(Options),
    /// Shifts the due time of triggers that have not fired.
    ///
    /// Pause their topic first if they must not fire meanwhile. Debounced triggers, the timers of series, and the
    /// triggers of gifts and orders are left out.
    Shift {
        /// The amount to shift by, as in +30m or -1h.
        #[arg(allow_hyphen_values = true, value_parser = signed)]
        by: (bool, Duration),
        #[command(flatten)]
        options: Options,
    },
    /// Dead-letters due triggers that no executor holds. Gifts among them fail and are refunded.
    ///
    /// Pause their topics first: the command fails if a matching trigger is in a topic that is not paused.
    Skip(Options),
    /// Requeues dead letters, and resets their attempt counts.
    ///
    /// Dead letters of gifts, orders, payments and series are left out if it is not safe to run them again.
    Requeue(Options),
    /// Drops dead letters. They cannot be requeued afterwards.
    ///
    /// Dead letters that a gift, an order or a payment still waits for are left out.
    Drop(Options),
}

#[derive(clap::Args)]
pub struct Options {
    /// Only triggers of this topic.
    #[arg(long, required_unless_present_any = ["labels", "due_from", "due_to"], value_parser = clap::builder::NonEmptyStringValueParser::new())]
    topic: Option<String>,
    /// Only triggers with this label. Can be repeated.
    #[arg(short = 'l', long = "label", value_name = "KEY=VALUE", value_parser = label)]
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
    confirm: Confirm,
}

/// Parses a signed duration. Returns whether it is negative, and its magnitude.
fn signed(text: &str) -> Result<(bool, Duration), String> {
    let text = input::text::plain(text);
    Ok((text.starts_with('-'), duration::parse(text.strip_prefix(['+', '-']).unwrap_or(&text))?))
}

pub async fn run(context: &mut Context, verb: Verb) -> Result<u8, Failure> {
    let (action, doing, done, by, options) = match verb {
        Verb::Cancel(options) => (BulkAction::Cancel, "cancelling", "cancelled", None, options),
        Verb::Shift { by, options } => (BulkAction::Shift, "shifting", "shifted", Some(by), options),
        Verb::Skip(options) => (BulkAction::Skip, "skipping", "skipped", None, options),
        Verb::Requeue(options) => (BulkAction::Requeue, "requeueing", "requeued", None, options),
        Verb::Drop(options) => (BulkAction::Drop, "dropping", "dropped", None, options),
    };
    let Options { topic, labels, due_from, due_to, dry_run, token, reason, confirm } = options;
    let change = BulkChange {
        action: action.into(),
        filter: Some(Filter { topic, labels, due_from, due_to, states: Vec::new() }.to_proto()?),
        by: by.map(|(_, by)| duration::proto(by)),
        earlier: by.is_some_and(|(earlier, _)| earlier),
    };
    let (token, count) = match token {
        Some(token) => (token, None),
        None => {
            let preview = context
                .client
                .preview_bulk(PreviewBulkRequest { change: Some(change.clone()), ..Default::default() })
                .await?;
            let count: u64 = preview.topics.values().sum();
            show(context, action, &preview, dry_run)?;
            if dry_run {
                return Ok(0);
            }
            if count > 0 {
                confirm.ask(&format!("{doing} {}", counted(action, count)))?;
                remark(
                    context.out.format,
                    &format!("if this is interrupted, repeat it with --token {}", preview.token),
                );
            }
            (preview.token, Some(count))
        }
    };
    let again = format!("unfinished, repeat it with --token {token}");
    let reason = reason.unwrap_or_default();
    let sum = context
        .client
        .apply_bulk(ApplyBulkRequest { change: Some(change), token, reason, ..Default::default() })
        .await
        .map_err(Failure::from)
        .map_err(|failure| if count.is_some() { failure.about(&again) } else { failure })?;
    if context.out.is_json() {
        context.out.message(&sum)?;
        return Ok(0);
    }
    // Servers before 0.3.0 report no total.
    let total = sum.changed_total.unwrap_or(sum.changed);
    let mut parts = vec![format!("{total} {done}")];
    match action {
        BulkAction::Skip => parts.push(format!("{} are with executors", sum.outstanding)),
        BulkAction::Requeue | BulkAction::Drop => {}
        _ => parts.push(format!("{} had fired", sum.fired)),
    }
    if let Some(count) = count {
        parts.push(format!("{} were changed already", count.saturating_sub(total + sum.fired + sum.outstanding)));
    } else if total > sum.changed {
        parts[0] += &format!(" ({} of them by earlier calls)", total - sum.changed);
    }
    context.out.line(&parts.join(", "))?;
    Ok(0)
}

fn takes_dead_letters(action: BulkAction) -> bool {
    matches!(action, BulkAction::Requeue | BulkAction::Drop)
}

/// Returns a count with its noun, as in "2 dead letters".
fn counted(action: BulkAction, count: u64) -> String {
    let noun = if takes_dead_letters(action) { "dead letter" } else { "trigger" };
    plural(count, noun)
}

fn show(
    context: &mut Context,
    action: BulkAction,
    preview: &PreviewBulkResponse,
    dry_run: bool,
) -> Result<(), Failure> {
    let out = &mut context.out;
    if out.is_json() && dry_run {
        return out.message(preview);
    } else if out.is_json() {
        kept(action, preview).iter().for_each(|line| warn(out.format, line));
        return Ok(());
    }
    let mut table = Table::new(&["FIRST", "TOPIC", "DUE"]);
    for sample in &preview.first {
        table.row([sample.id.clone(), sample.topic.clone(), timestamp::show(sample.due)]);
    }
    match preview.topics.is_empty() {
        true => out.line(&format!("nothing to change in namespace {}", context.namespace))?,
        false => out.table(&table)?,
    }
    for (topic, count) in &preview.topics {
        out.line(&format!("{} of {}", counted(action, *count), clean(topic)))?;
    }
    kept(action, preview).iter().try_for_each(|line| out.line(line))?;
    if dry_run {
        out.line(&format!("nothing was changed; to change exactly these, use --token {}", clean(&preview.token)))?;
    }
    out.flush()
}

/// Returns a line for each kind of matching trigger that the change leaves alone, with the way to change it.
fn kept(action: BulkAction, preview: &PreviewBulkResponse) -> Vec<String> {
    if action == BulkAction::Skip && preview.kept > 0 {
        let blocked = plural(preview.kept, "blocked trigger");
        return vec![format!("left alone: {blocked}; `bosingak trigger list --blocked` shows them")];
    }
    let (debounced, series) = (preview.kept_debounced, preview.kept_series);
    let others = preview.kept.saturating_sub(debounced + series);
    let kinds = if takes_dead_letters(action) {
        vec![(others, "dead letter", " of gifts, orders, payments or series; use the commands of their owners")]
    } else {
        let advice = match action {
            BulkAction::Shift => "; only a further `bosingak trigger debounce` moves one",
            _ => "; `bosingak trigger list` shows the ids, and `bosingak trigger cancel ID` cancels one",
        };
        vec![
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
    fn a_skip_leaves_only_blocked_triggers() {
        let lines = kept(BulkAction::Skip, &PreviewBulkResponse { kept: 2, ..Default::default() });
        assert_eq!(lines, ["left alone: 2 blocked triggers; `bosingak trigger list --blocked` shows them"]);
    }

    #[test]
    fn triggers_that_are_left_alone_are_named_by_their_owner() {
        let counts = |kept, kept_debounced, kept_series| {
            let preview = PreviewBulkResponse { kept, kept_debounced, kept_series, ..Default::default() };
            let lines = super::kept(BulkAction::Cancel, &preview);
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
