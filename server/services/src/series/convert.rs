//! Converts series between the protocol and their stored form.

use business::expectation::Expectation;
use business::series::{self, MissedDatePolicy, OverlapPolicy, Rule, SERIES_LABEL_KEY, Series, Settings, WorkTemplate};
use node::error::{Error, invalid_field_from_refusal};
use node::partition::Partition;
use node::partition::triggers::{priority_to_proto, retry_policy_to_request};
use node::time::zones::TimeZones;
use node::validate::{LABELS_MAX, Violations};
use node::wire::delay_to_proto;
use prost::Message;
use proto::series::v1::series::Rule as RuleKind;
use proto::series::v1::{self, CronDialect};
use proto::v1::LocalTimePolicy as Policy;
use scheduler::command::Label;
use scheduler::lane::Class;
use scheduler::time::Delay;

use super::calendar::{RuleWithDaysOff, dialect_from_proto};
use super::cron::{self, Cron};
use super::days_off::{self, CalendarSnapshot};
use super::status::series_status;
use super::times;
use crate::convert::{parse_priority, parse_retry_policy};

/// A series must be small, because apply copies its payload and rewrites its row for every occurrence.
const SETTINGS_BYTES_MAX: usize = 4 * 1024;
/// The maximum length of a cron rule or an rrule.
const RULE_BYTES_MAX: usize = 512;
const INTERVAL_S_MAX: i64 = 366 * 86_400;

/// Validates a series, and returns the canonical form in which it is stored and compared.
/// [`RuleWithDaysOff::from_rule`] parses the text of its rule.
pub fn parse_settings(requested: v1::Series, zones: &TimeZones) -> Result<Settings, Error> {
    series::check_id("series.id", &requested.id).map_err(invalid_field_from_refusal)?;
    let rule = validated_rule_from_proto(&requested, zones)?;
    let mut v = Violations::with_prefix("series.");
    // Over HTTP, the path of a series with this id would be that of the preview call.
    if requested.id == "preview" {
        v.push_unmet("id", Expectation::NotReserved, "expected an id other than \"preview\", which is reserved");
    }
    // The policy for a date that was missed: the series reaches it too late.
    let missed = match v1::Missed::try_from(requested.missed) {
        Ok(v1::Missed::Unspecified | v1::Missed::Latest) => MissedDatePolicy::Latest,
        Ok(v1::Missed::None) => MissedDatePolicy::Never,
        Ok(v1::Missed::All) => MissedDatePolicy::All,
        Err(_) => return Err(Error::invalid("series.missed", "expected LATEST, NONE or ALL")),
    };
    // The policy for a date that comes before the previous work has ended.
    let overlap = match v1::Overlap::try_from(requested.overlap) {
        Ok(v1::Overlap::Unspecified | v1::Overlap::Skip) => OverlapPolicy::Skip,
        Ok(v1::Overlap::BufferOne) => OverlapPolicy::BufferOne,
        Ok(v1::Overlap::Allow) => OverlapPolicy::Allow,
        Err(_) => return Err(Error::invalid("series.overlap", "expected SKIP, BUFFER_ONE or ALLOW")),
    };
    let template = validated_template_from_proto(requested.trigger.unwrap_or_default())?;
    let settings = Settings { rule, missed: missed.into(), overlap: overlap.into(), template };
    let size = settings.encoded_len();
    v.require(size <= SETTINGS_BYTES_MAX, "trigger.payload", || {
        format!("expected at most {SETTINGS_BYTES_MAX} bytes for payload, labels and rule together, got {size}")
    });
    v.into_result(settings)
}

/// Validates the fields that determine the dates of a series.
pub(super) fn validated_rule_from_proto(requested: &v1::Series, zones: &TimeZones) -> Result<Rule, Error> {
    let mut v = Violations::with_prefix("series.");
    let mut rule = Rule::default();
    match &requested.rule {
        None => v.push("cron", "expected one of cron, every, rrule, got none"),
        Some(RuleKind::Cron(text)) => rule.cron = normalize_rule_text(&mut v, "cron", text),
        Some(RuleKind::Rrule(text)) => rule.rrule = normalize_rule_text(&mut v, "rrule", text),
        Some(RuleKind::Every(every)) if every.nanos == 0 && (1..=INTERVAL_S_MAX).contains(&every.seconds) => {
            rule.every_s = every.seconds as u32;
        }
        Some(RuleKind::Every(every)) => {
            let got = node::validate::format_duration(every);
            v.push("every", format!("expected whole seconds from 1 s to 366 days, got {got}"));
        }
    }
    match CronDialect::try_from(requested.cron_dialect) {
        Ok(CronDialect::Unspecified) => {}
        Ok(_) if !matches!(requested.rule, Some(RuleKind::Cron(_))) => {
            v.push("cron_dialect", "expected only with cron")
        }
        // The text has the same meaning without a dialect. Store none, so that the series equals one stored by release
        // 0.2.0.
        Ok(CronDialect::Unix) if means_same_without_dialect(&rule.cron, requested.cron_dialect) => {}
        Ok(dialect) => rule.dialect = dialect.into(),
        Err(_) => v.push("cron_dialect", "expected UNIX, SPRING or QUARTZ"),
    }
    // A cron text such as `rate(5 minutes)` or `@every 5m` is stored as an interval.
    match cron::parse_interval_seconds(&rule.cron) {
        None => {}
        Some(Ok(every_s)) if (1..=INTERVAL_S_MAX).contains(&i64::from(every_s)) => {
            rule = Rule { every_s, ..Rule::default() };
        }
        Some(Ok(every_s)) => v.push("cron", format!("expected a rate of at most 366 days, got {every_s} s")),
        Some(Err(expected)) => v.push("cron", expected),
    }
    rule.days_off = days_off::parse_days_off(&mut v, requested, rule.every_s > 0);
    if !requested.time_zone.is_empty() {
        match zones.find_zone(&requested.time_zone) {
            Ok((name, _)) => rule.zone = name,
            Err(error) => v.push("time_zone", error.to_string()),
        }
    }
    match Policy::try_from(requested.clock_change) {
        Ok(Policy::Unspecified) => rule.clock_change_policy = Policy::Compatible.into(),
        Ok(policy) => rule.clock_change_policy = policy.into(),
        Err(_) => v.push("clock_change", "expected COMPATIBLE, EARLIER, LATER or REJECT"),
    }
    v.into_result(())?;
    if !requested.start.is_empty() {
        // `false` means the first occurrence of a local time that a clock change repeats.
        rule.start = times::format_local_time(times::parse_start(&requested.start)?, false);
    }
    Ok(rule)
}

/// Returns whether this text has the same dates when it is stored without a dialect.
fn means_same_without_dialect(text: &str, dialect_number: i32) -> bool {
    Cron::parse(text, dialect_from_proto(dialect_number)).is_ok_and(|cron| cron.means_same_without_dialect())
}

fn normalize_rule_text(v: &mut Violations, field: &str, requested: &str) -> String {
    if requested.len() > RULE_BYTES_MAX {
        v.push(field, format!("expected at most {RULE_BYTES_MAX} bytes, got {}", requested.len()));
        return String::new();
    }
    let words: Vec<String> = requested
        .split_whitespace()
        .map(input::text::fold_lookalikes_and_trim)
        .filter(|word| !word.is_empty())
        .collect();
    v.require(!words.is_empty(), field, || "expected a rule, got nothing".into());
    words.join(" ")
}

fn validated_template_from_proto(requested: v1::Template) -> Result<WorkTemplate, Error> {
    let mut v = Violations::with_prefix("series.trigger.");
    v.check_topic("topic", &requested.topic);
    v.reject_reserved_name("topic", &requested.topic);
    v.check_shard_key("shard_key", &requested.shard_key);
    v.reject_encryption_marker("payload", &requested.payload);
    v.require(!requested.unreadable, "unreadable", || {
        "expected false: this series was read without its sealed payload, and putting it would erase that".into()
    });
    match requested.labels.len() {
        // One label is reserved for the id of the series.
        count @ LABELS_MAX.. => v.push("labels", format!("expected at most {} labels, got {count}", LABELS_MAX - 1)),
        _ => v.check_labels("labels", &requested.labels),
    }
    v.require(!requested.labels.contains_key(SERIES_LABEL_KEY), "labels", || {
        format!("expected no label {SERIES_LABEL_KEY:?}: the server sets it to the id of the series")
    });
    let template = WorkTemplate {
        priority: parse_priority(&mut v, requested.priority) as u32,
        retry: requested.retry.map(|retry| parse_retry_policy(&mut v, "retry", &retry)),
        topic: requested.topic,
        shard_key: requested.shard_key,
        payload: requested.payload,
        labels: requested.labels.into_iter().map(|(key, value)| Label { key, value }).collect(),
    };
    v.into_result(template)
}

/// Converts a series to its message. Sending that message back in PutSeries changes nothing.
pub(super) fn series_to_proto(
    series: Series,
    calendar_snapshot: CalendarSnapshot,
    partition: &Partition,
    namespace: &str,
    now: u64,
) -> v1::Series {
    let rule_with_days_off = RuleWithDaysOff::from_rule(&series.settings.rule, partition.time_zones())
        .ok()
        .map(|calendar| calendar.with_named_calendars(calendar_snapshot));
    let status = series_status(&series, rule_with_days_off.as_ref(), now);
    let payload = partition.payload_keyring().decrypt_if_encrypted(namespace, series.settings.template.payload.clone());
    let mut message = settings_to_proto(series.id, series.settings);
    let template = message.trigger.get_or_insert_default();
    template.unreadable = payload.is_err();
    template.payload = payload.unwrap_or_default();
    v1::Series { status: Some(status), ..message }
}

/// Returns the message of a series without its status, and with its payload as it is in `settings`.
pub(super) fn settings_to_proto(id: String, settings: Settings) -> v1::Series {
    let missed = match settings.missed() {
        MissedDatePolicy::Latest => v1::Missed::Latest,
        MissedDatePolicy::Never => v1::Missed::None,
        MissedDatePolicy::All => v1::Missed::All,
    };
    let overlap = match settings.overlap() {
        OverlapPolicy::Skip => v1::Overlap::Skip,
        OverlapPolicy::BufferOne => v1::Overlap::BufferOne,
        OverlapPolicy::Allow => v1::Overlap::Allow,
    };
    let Settings { rule, template, .. } = settings;
    let kind = match rule.every_s {
        0 if rule.rrule.is_empty() => RuleKind::Cron(rule.cron),
        0 => RuleKind::Rrule(rule.rrule),
        seconds => RuleKind::Every(delay_to_proto(Delay::from_secs(seconds.into()))),
    };
    v1::Series {
        id,
        rule: Some(kind),
        time_zone: rule.zone,
        start: rule.start,
        clock_change: rule.clock_change_policy,
        missed: missed.into(),
        overlap: overlap.into(),
        trigger: Some(template_to_proto(template)),
        status: None,
        cron_dialect: rule.dialect,
        day_off: rule.days_off.as_ref().map_or(0, |stored| stored.policy),
        weekend: rule.days_off.as_ref().map(|stored| days_off::weekend_text(stored.weekend_bits)).unwrap_or_default(),
        calendars: rule.days_off.map(|stored| stored.calendars).unwrap_or_default(),
    }
}

fn template_to_proto(template: WorkTemplate) -> v1::Template {
    let retry = template.retry.map(retry_policy_to_request);
    v1::Template {
        topic: template.topic,
        shard_key: template.shard_key,
        unreadable: false,
        payload: template.payload,
        labels: template.labels.into_iter().map(|label| (label.key, label.value)).collect(),
        priority: priority_to_proto(Class::from_priority(template.priority).unwrap_or(Class::Normal)).into(),
        retry,
    }
}
