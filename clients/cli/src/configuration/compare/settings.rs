//! The steps for quotas, topics and calendars.

use std::collections::BTreeMap;

use proto::FILE_RETRY_SOURCE;
use proto::series::v1::{
    CalendarDay, CalendarSettings, PreviewSettingsResponse, PutCalendarRequest, Quotas, Settings, TopicSettings,
    UpdateCalendarRequest,
};
use proto::v1::{SetTopicTargetRequest, UpdateNamespaceRequest, UpdateTopicRequest};

use crate::configuration::difference::Difference;
use crate::configuration::plan::{Action, Call, ObjectKind, Step};
use crate::configuration::{difference, fields};

const BUILT_IN_CALENDAR: &str = "kr-holidays";

pub fn steps(namespace: &str, listed: &Settings, preview: &PreviewSettingsResponse) -> Vec<Step> {
    let stored = preview.stored.clone().unwrap_or_default();
    let wanted = preview.wanted.clone().unwrap_or_default();
    let mut steps = Vec::new();
    steps.extend(wanted.quotas.map(|quotas| quotas_step(namespace, stored.quotas.unwrap_or_default(), quotas)));
    for (listed_topic, wanted_topic) in listed.topics.iter().zip(&wanted.topics) {
        steps.push(topic_step(listed_topic, wanted_topic, preview));
    }
    for calendar in &wanted.calendars {
        let version = preview.calendar_versions.get(&calendar.id).copied().unwrap_or(0);
        steps.push(calendar_step(stored.calendars.iter().find(|stored| stored.id == calendar.id), calendar, version));
    }
    steps.retain(|step| step.action == Action::Create || !step.differences.is_empty());
    steps
}

fn quotas_step(namespace: &str, stored: Quotas, wanted: Quotas) -> Step {
    let request = UpdateNamespaceRequest {
        pending_max: Some(wanted.pending_max),
        schedules_per_second: Some(wanted.schedules_per_second),
        ..Default::default()
    };
    let differences = difference::between(&fields::of_message(&stored), &fields::of_message(&wanted));
    let step =
        Step::new(Action::Change, ObjectKind::Quotas, namespace, differences, vec![Call::UpdateNamespace(request)]);
    let warning = "this needs an operator's key; to keep the stored quotas, put them into the file";
    Step { warnings: vec![warning.to_owned()], ..step }
}

/// `listed` is the topic as the file has it, and `wanted` the same topic with every field.
fn topic_step(listed: &TopicSettings, wanted: &TopicSettings, preview: &PreviewSettingsResponse) -> Step {
    let name = &wanted.name;
    let stored = preview.stored.iter().flat_map(|stored| &stored.topics).find(|stored| stored.name == *name);
    let default = TopicSettings { name: name.clone(), ..preview.default_topic.clone().unwrap_or_default() };
    let before = stored.unwrap_or(&default);
    let declares_retry = listed.limits.is_some_and(|limits| limits.retry.is_some());
    let stored_source = preview.retry_sources.get(name).map_or("", String::as_str);
    let source_difference = retry_source_difference(stored_source, declares_retry);

    let mut calls = Vec::new();
    if stored.is_none() || before.limits != wanted.limits || source_difference.is_some() {
        let mut limits = wanted.limits.unwrap_or_default();
        if !declares_retry {
            limits.retry = None;
        }
        calls.push(Call::UpdateTopic(UpdateTopicRequest {
            name: name.clone(),
            limits: Some(limits),
            expected_version: preview.topic_versions.get(name).copied().unwrap_or(0),
            retry_source: FILE_RETRY_SOURCE.to_owned(),
            ..Default::default()
        }));
    }
    if before.target != wanted.target {
        let request = SetTopicTargetRequest { name: name.clone(), target: wanted.target, ..Default::default() };
        calls.push(Call::SetTopicTarget(request));
    }

    let mut differences = difference::between(&fields::of_message(before), &fields::of_message(wanted));
    let action = match stored {
        None => Action::Create,
        Some(_) if differences.is_empty() => Action::Keep,
        Some(_) => Action::Change,
    };
    differences.extend(source_difference);
    Step::new(action, ObjectKind::Topic, name, differences, calls)
}

/// Returns the change of a retry policy's source, if the file begins or ceases to declare the policy.
fn retry_source_difference(stored_source: &str, declares_retry: bool) -> Option<Difference> {
    if declares_retry == (stored_source == FILE_RETRY_SOURCE) {
        return None;
    }
    Some(Difference {
        field: "source of limits.retry".to_owned(),
        before: (!stored_source.is_empty()).then(|| stored_source.into()),
        after: declares_retry.then(|| FILE_RETRY_SOURCE.into()),
    })
}

fn calendar_step(stored: Option<&CalendarSettings>, wanted: &CalendarSettings, expected_version: u64) -> Step {
    let is_built_in = wanted.id == BUILT_IN_CALENDAR;
    let before = stored.cloned().unwrap_or_default();
    let call = if is_built_in {
        Call::UpdateCalendar(correct_built_in_calendar(&before, wanted))
    } else {
        let CalendarSettings { id, days, .. } = wanted.clone();
        Call::PutCalendar(PutCalendarRequest { id, days, expected_version, ..Default::default() })
    };
    let action = if stored.is_some() || is_built_in { Action::Change } else { Action::Create };
    let differences = difference::between(&fields::of_calendar(&before), &fields::of_calendar(wanted));
    Step::new(action, ObjectKind::Calendar, &wanted.id, differences, vec![call])
}

/// Returns one request for all corrections, so that no series sees only some of them.
fn correct_built_in_calendar(stored: &CalendarSettings, wanted: &CalendarSettings) -> UpdateCalendarRequest {
    let restored = stored.removed.iter().filter(|date| !wanted.removed.contains(date));
    let mut days_off: BTreeMap<&String, &str> = restored.map(|date| (date, "")).collect();
    days_off.extend(wanted.days.iter().map(|day| (&day.date, day.name.as_str())));

    let mut remove = wanted.removed.clone();
    remove.retain(|date| !stored.removed.contains(date));
    let stored_dates = stored.days.iter().map(|day| &day.date);
    remove.extend(stored_dates.filter(|date| !days_off.contains_key(date) && !wanted.removed.contains(date)).cloned());

    let add =
        days_off.into_iter().map(|(date, name)| CalendarDay { date: date.clone(), name: name.into(), built_in: false });
    UpdateCalendarRequest { id: wanted.id.clone(), add: add.collect(), remove, ..Default::default() }
}
