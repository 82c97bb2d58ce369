//! The steps for quotas, topics and calendars.

use std::collections::BTreeMap;

use proto::series::v1::{
    CalendarDay, CalendarSettings, PreviewSettingsResponse, PutCalendarRequest, Quotas, TopicSettings,
    UpdateCalendarRequest,
};
use proto::v1::{SetTopicTargetRequest, UpdateNamespaceRequest, UpdateTopicRequest};

use crate::configuration::plan::{Action, Call, ObjectKind, Step};
use crate::configuration::{difference, fields};

const BUILT_IN_CALENDAR: &str = "kr-holidays";

pub fn steps(namespace: &str, preview: &PreviewSettingsResponse) -> Vec<Step> {
    let stored = preview.stored.clone().unwrap_or_default();
    let wanted = preview.wanted.clone().unwrap_or_default();
    let mut steps = Vec::new();
    steps.extend(wanted.quotas.map(|quotas| quotas_step(namespace, stored.quotas.unwrap_or_default(), quotas)));
    for topic in &wanted.topics {
        steps.push(topic_step(stored.topics.iter().find(|stored| stored.name == topic.name), topic, preview));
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

fn topic_step(stored: Option<&TopicSettings>, wanted: &TopicSettings, preview: &PreviewSettingsResponse) -> Step {
    let name = &wanted.name;
    let default = TopicSettings { name: name.clone(), ..preview.default_topic.clone().unwrap_or_default() };
    let before = stored.unwrap_or(&default);
    let mut calls = Vec::new();
    if stored.is_none() || before.limits != wanted.limits {
        let expected_version = preview.topic_versions.get(name).copied().unwrap_or(0);
        let request =
            UpdateTopicRequest { name: name.clone(), limits: wanted.limits, expected_version, ..Default::default() };
        calls.push(Call::UpdateTopic(request));
    }
    if before.target != wanted.target {
        let request = SetTopicTargetRequest { name: name.clone(), target: wanted.target, ..Default::default() };
        calls.push(Call::SetTopicTarget(request));
    }
    let action = if stored.is_some() { Action::Change } else { Action::Create };
    let differences = difference::between(&fields::of_message(before), &fields::of_message(wanted));
    Step::new(action, ObjectKind::Topic, name, differences, calls)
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
