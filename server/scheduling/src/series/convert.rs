//! Converts series between the protocol and their stored form.

use domain::series::{self, Date, LABEL, Missed, Overlap, Rule, Series, Settings, State, Template, Why};
use node::Node;
use node::error::{Error, invalid};
use node::partition::triggers::{priority, retry_policy};
use node::time::zones::Zones;
use node::validate::{LABELS_MAX, Violations};
use node::wire::{delay, moment};
use prost::Message;
use proto::series::v1;
use proto::series::v1::series::Rule as RuleKind;
use proto::v1::LocalTimePolicy as Policy;
use scheduler::command::Label;
use scheduler::lane::Class;
use scheduler::time::{Delay, Timestamp};

use super::calendar::Calendar;
use super::{plan, times};
use crate::convert::{class_of, retry_of};

/// A series must be small, because apply copies its payload and rewrites its row for every occurrence.
const SETTINGS_BYTES_MAX: usize = 4 * 1024;
/// The maximum length of a cron rule or an rrule.
const RULE_BYTES_MAX: usize = 512;
const EVERY_S_MAX: i64 = 366 * 86_400;

/// Validates a series, and returns the canonical form in which it is stored and compared. [`Calendar::of`] parses the
/// text of its rule.
pub fn settings(given: v1::Series, zones: &Zones) -> Result<Settings, Error> {
    series::check_id("series.id", &given.id).map_err(invalid)?;
    let rule = rule(&given, zones)?;
    let mut v = Violations::under("series.");
    // Over HTTP, that path is the preview.
    v.require(given.id != "preview", "id", || "expected an id other than \"preview\", which is reserved".into());
    let missed = match v1::Missed::try_from(given.missed) {
        Ok(v1::Missed::Unspecified | v1::Missed::Latest) => Missed::Latest,
        Ok(v1::Missed::None) => Missed::Never,
        Ok(v1::Missed::All) => Missed::All,
        Err(_) => return Err(Error::invalid("series.missed", "expected LATEST, NONE or ALL")),
    };
    let overlap = match v1::Overlap::try_from(given.overlap) {
        Ok(v1::Overlap::Unspecified | v1::Overlap::Skip) => Overlap::Skip,
        Ok(v1::Overlap::BufferOne) => Overlap::BufferOne,
        Ok(v1::Overlap::Allow) => Overlap::Allow,
        Err(_) => return Err(Error::invalid("series.overlap", "expected SKIP, BUFFER_ONE or ALLOW")),
    };
    let template = template(given.trigger.unwrap_or_default())?;
    let settings = Settings { rule, missed: missed.into(), overlap: overlap.into(), template };
    let size = settings.encoded_len();
    v.require(size <= SETTINGS_BYTES_MAX, "trigger.payload", || {
        format!("expected at most {SETTINGS_BYTES_MAX} bytes for payload, labels and rule together, got {size}")
    });
    v.finish(settings)
}

/// Validates the fields that determine the dates of a series.
pub(super) fn rule(given: &v1::Series, zones: &Zones) -> Result<Rule, Error> {
    let mut v = Violations::under("series.");
    let mut rule = Rule::default();
    match &given.rule {
        None => v.push("cron", "expected one of cron, every, rrule, got none"),
        Some(RuleKind::Cron(text)) => rule.cron = rule_text(&mut v, "cron", text),
        Some(RuleKind::Rrule(text)) => rule.rrule = rule_text(&mut v, "rrule", text),
        Some(RuleKind::Every(every)) if every.nanos == 0 && (1..=EVERY_S_MAX).contains(&every.seconds) => {
            rule.every_s = every.seconds as u32;
        }
        Some(RuleKind::Every(every)) => {
            let got = every.seconds as f64 + f64::from(every.nanos) / 1e9;
            v.push("every", format!("expected whole seconds from 1 s to 366 days, got {got} s"));
        }
    }
    if !given.time_zone.is_empty() {
        match zones.zone(&given.time_zone) {
            Ok((name, _)) => rule.zone = name,
            Err(error) => v.push("time_zone", error.to_string()),
        }
    }
    match Policy::try_from(given.clock_change) {
        Ok(Policy::Unspecified) => rule.clock_change = Policy::Compatible.into(),
        Ok(policy) => rule.clock_change = policy.into(),
        Err(_) => v.push("clock_change", "expected COMPATIBLE, EARLIER, LATER or REJECT"),
    }
    v.finish(())?;
    if !given.start.is_empty() {
        rule.start = times::name(times::start(&given.start)?, false);
    }
    Ok(rule)
}

fn rule_text(v: &mut Violations, field: &str, given: &str) -> String {
    if given.len() > RULE_BYTES_MAX {
        v.push(field, format!("expected at most {RULE_BYTES_MAX} bytes, got {}", given.len()));
        return String::new();
    }
    let words: Vec<String> = given.split_whitespace().map(input::text::plain).filter(|word| !word.is_empty()).collect();
    v.require(!words.is_empty(), field, || "expected a rule, got nothing".into());
    words.join(" ")
}

fn template(given: v1::Template) -> Result<Template, Error> {
    let mut v = Violations::under("series.trigger.");
    v.topic("topic", &given.topic);
    v.not_reserved("topic", &given.topic);
    v.shard_key("shard_key", &given.shard_key);
    v.not_sealed("payload", &given.payload);
    v.require(!given.unreadable, "unreadable", || {
        "expected false: this series was read without its sealed payload, and putting it would erase that".into()
    });
    match given.labels.len() {
        count @ LABELS_MAX.. => v.push("labels", format!("expected at most {} labels, got {count}", LABELS_MAX - 1)),
        _ => v.labels("labels", &given.labels),
    }
    v.require(!given.labels.contains_key(LABEL), "labels", || {
        format!("expected no label {LABEL:?}: the server sets it to the id of the series")
    });
    let template = Template {
        priority: class_of(&mut v, given.priority) as u32,
        retry: given.retry.map(|retry| retry_of(&mut v, "retry", &retry)),
        topic: given.topic,
        shard_key: given.shard_key,
        payload: given.payload,
        labels: given.labels.into_iter().map(|(key, value)| Label { key, value }).collect(),
    };
    v.finish(template)
}

/// Converts a series to its message. Putting that message again changes nothing.
pub(super) fn shown(series: Series, node: &Node, namespace: &str, now: u64) -> v1::Series {
    let status = status(&series, node.zones(), now);
    let missed = match series.settings.missed() {
        Missed::Latest => v1::Missed::Latest,
        Missed::Never => v1::Missed::None,
        Missed::All => v1::Missed::All,
    };
    let overlap = match series.settings.overlap() {
        Overlap::Skip => v1::Overlap::Skip,
        Overlap::BufferOne => v1::Overlap::BufferOne,
        Overlap::Allow => v1::Overlap::Allow,
    };
    let Settings { rule, template, .. } = series.settings;
    let kind = match rule.every_s {
        0 if rule.rrule.is_empty() => RuleKind::Cron(rule.cron),
        0 => RuleKind::Rrule(rule.rrule),
        seconds => RuleKind::Every(delay(Delay::from_secs(seconds.into()))),
    };
    v1::Series {
        id: series.id,
        rule: Some(kind),
        time_zone: rule.zone,
        start: rule.start,
        clock_change: rule.clock_change,
        missed: missed.into(),
        overlap: overlap.into(),
        trigger: Some(shown_template(template, node, namespace)),
        status: Some(status),
    }
}

fn shown_template(template: Template, node: &Node, namespace: &str) -> v1::Template {
    let payload = node.keyring().open(namespace, template.payload);
    let retry = template.retry.map(|retry| {
        let shown = retry_policy(retry);
        // In a request, 0 would mean "not set".
        let jitter_percent = if retry.jitter_percent_plus_one == 1 { proto::NONE } else { shown.jitter_percent };
        proto::v1::RetryPolicy { jitter_percent, ..shown }
    });
    v1::Template {
        topic: template.topic,
        shard_key: template.shard_key,
        unreadable: payload.is_err(),
        payload: payload.unwrap_or_default(),
        labels: template.labels.into_iter().map(|label| (label.key, label.value)).collect(),
        priority: priority(Class::first_attempt(template.priority).unwrap_or(Class::Normal)).into(),
        retry,
    }
}

fn status(series: &Series, zones: &Zones, now: u64) -> v1::SeriesStatus {
    let state = match series.state() {
        State::Active => v1::SeriesState::Active,
        State::Paused => v1::SeriesState::Paused,
        State::Ended => v1::SeriesState::Ended,
    };
    let series::Counts { ran, missed, overlap, excluded, clock_change, refused } = series.counts;
    let ahead = series.excluded.iter().filter(|date| date.at > series.done_until);
    v1::SeriesStatus {
        version: series.version,
        state: state.into(),
        next: next(series, zones, now).map(|date| occurrence(date, None)),
        waiting: series.waiting.clone().map(|date| occurrence(date, None)),
        last_trigger_id: series.work.clone(),
        counts: Some(v1::SeriesCounts { ran, missed, overlap, excluded, clock_change, refused }),
        not_run: series.not_run.iter().map(|one| occurrence(one.date.clone(), Some(one.why()))).collect(),
        excluded: ahead.map(|date| date.name.clone()).collect(),
        skipped_in_a_row: series.skipped_in_a_row,
    }
}

/// Returns the next date that will run. That is usually the date of the timer.
fn next(series: &Series, zones: &Zones, now: u64) -> Option<Date> {
    if series.state() != State::Active {
        return None;
    }
    let stored = series.carried.as_ref().or(series.next.as_ref()).filter(|date| plan::runs(series, date));
    stored.cloned().or_else(|| {
        let calendar = Calendar::of(&series.settings.rule, zones).ok()?;
        plan::upcoming(series, &calendar, now).find(|date| plan::runs(series, date))
    })
}

/// Converts a date to its message. `why` is the reason if it does not run.
pub(super) fn occurrence(date: Date, why: Option<Why>) -> v1::Occurrence {
    let not_run = match why {
        None => v1::NotRunReason::Unspecified,
        Some(Why::Missed) => v1::NotRunReason::Missed,
        Some(Why::Overlap) => v1::NotRunReason::Overlap,
        Some(Why::Excluded) => v1::NotRunReason::Excluded,
        Some(Why::ClockChange) => v1::NotRunReason::ClockChange,
        Some(Why::Refused) => v1::NotRunReason::Refused,
    };
    let due = Some(moment(Timestamp::from_millis(date.at)));
    v1::Occurrence { local_time: date.name, due, not_run: not_run.into(), note: String::new() }
}
