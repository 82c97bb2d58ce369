//! Calendars: named sets of days on which series do not run.
//!
//! Partition 0 decides each change and gives it a version. The leader of every other partition copies the newest
//! version with [`CommandKind::StoreIfNewer`], so a series only reads its own partition. Apply treats dates as sortable
//! text.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::ControlFlow;

use prost::Message;
use scheduler::domain::DomainError;
use scheduler::record::EVERY_NAMESPACE;
use scheduler::store::{Read, StoreError};
use scheduler::upgrade::LEVEL_0_3;

use crate::base::business::{Business, CommandOutcome};
use crate::base::context::Context;
use crate::base::refusal::Refusal;
use crate::base::{keys, stored};

/// The id of the built-in calendar of Korean public holidays. Its row holds only the days that a namespace has added or
/// removed.
pub const KOREAN_HOLIDAYS_ID: &str = "kr-holidays";
/// The maximum number of added and removed days in one calendar.
pub const DAYS_MAX: usize = 2_000;
/// The maximum number of calendars in a namespace, besides the built-in one.
pub const CALENDARS_MAX: usize = 100;
/// The namespace and pseudo id that a task watches in order to be woken when any calendar changes.
pub const CHANGES_WATCH_KEY: (&str, &str) = (EVERY_NAMESPACE, "calendar changes");
const BYTES_MAX: usize = 256 * 1024;

/// A calendar. It is stored, so its fields must keep their tags and meanings.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Calendar {
    #[prost(string, tag = "1")]
    pub id: String,
    /// Grows with every change, also across a deletion.
    #[prost(uint64, tag = "2")]
    pub version: u64,
    /// The names of the days by date, such as `2027-02-08`. A name may be empty.
    #[prost(btree_map = "string, string", tag = "3")]
    pub days: BTreeMap<String, String>,
    /// The dates of the built-in holidays that the namespace has removed, sorted.
    #[prost(string, repeated, tag = "4")]
    pub removed_built_in_days: Vec<String>,
    /// A deleted calendar keeps an empty row with its version, so that an older copy cannot bring it back.
    #[prost(bool, tag = "5")]
    pub is_deleted: bool,
}

/// One command about one calendar.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Command {
    #[prost(string, tag = "1")]
    pub id: String,
    #[prost(oneof = "CommandKind", tags = "2, 3, 4, 5")]
    pub kind: Option<CommandKind>,
}

/// The kinds of command. All but `StoreIfNewer` are for partition 0.
#[derive(Clone, PartialEq, Eq, prost::Oneof)]
pub enum CommandKind {
    #[prost(message, tag = "2")]
    Put(PutCalendar),
    #[prost(message, tag = "3")]
    Update(Update),
    #[prost(message, tag = "4")]
    Delete(()),
    /// Stores this calendar, unless the partition has the same or a newer version.
    #[prost(message, tag = "5")]
    StoreIfNewer(Calendar),
}

/// Creates a calendar, or replaces its days.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct PutCalendar {
    #[prost(btree_map = "string, string", tag = "1")]
    pub days: BTreeMap<String, String>,
    /// 0 matches any version.
    #[prost(uint64, tag = "2")]
    pub expected_version: u64,
}

/// Adds and removes days.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Update {
    #[prost(btree_map = "string, string", tag = "1")]
    pub add: BTreeMap<String, String>,
    #[prost(string, repeated, tag = "2")]
    pub remove: Vec<String>,
    /// The dates of `add` and `remove` that are built-in holidays. The leader decides that, because the replicas'
    /// builds may have different lists.
    #[prost(string, repeated, tag = "3")]
    pub built_in_holiday_dates: Vec<String>,
}

/// The business of calendars. Its answer is the calendar after the command.
#[derive(Clone, Copy, Debug)]
pub struct CalendarBusiness;

impl Business for CalendarBusiness {
    const ID_IN_LOG: u32 = 10;
    const FEATURE_LEVEL: u32 = LEVEL_0_3;
    type Command = Command;
    type Answer = Calendar;

    fn adds_data(command: &Command) -> bool {
        match &command.kind {
            Some(CommandKind::Delete(())) => false,
            Some(CommandKind::StoreIfNewer(copy)) => !copy.is_deleted,
            _ => true,
        }
    }

    fn apply(cx: &mut Context, command: Command) -> Result<CommandOutcome<Calendar>, DomainError> {
        let before = get_or_empty(cx, cx.namespace(), &command.id)?;
        let empty = Calendar { id: command.id, version: before.version, ..Calendar::default() };
        let after = match command.kind {
            Some(CommandKind::Put(put)) => {
                let after = Calendar { days: put.days, ..empty };
                // A retry of a successful request expects the old version. So a request that changes nothing passes
                // with any version.
                if after != before && put.expected_version != 0 && put.expected_version != before.version {
                    return Err(Refusal::version_mismatch(before.version).into());
                }
                // A calendar that has never existed also counts as deleted, so this command creates one.
                if before.is_deleted {
                    check_calendar_limit(cx)?;
                }
                check_size("days", after)?
            }
            Some(CommandKind::Update(_)) if before.is_deleted => return Err(Refusal::not_found("calendar").into()),
            Some(CommandKind::Update(update)) => check_size("add", apply_update(before.clone(), update))?,
            Some(CommandKind::Delete(())) => Calendar { is_deleted: empty.id != KOREAN_HOLIDAYS_ID, ..empty },
            Some(CommandKind::StoreIfNewer(copy)) if copy.version > before.version => return save(cx, copy),
            Some(CommandKind::StoreIfNewer(_)) => return Ok(CommandOutcome::replayed(before)),
            None => return Err(DomainError::Halt("a calendar command that this build does not know".into())),
        };
        if after == before {
            return Ok(CommandOutcome::replayed(before));
        }
        save(cx, Calendar { version: before.version + 1, ..after })
    }
}

/// Returns a calendar. If it has no row, the result is empty and has version 0, and is marked as deleted unless it is
/// the built-in calendar.
pub fn get_or_empty(rows: &dyn Read, namespace: &str, id: &str) -> Result<Calendar, StoreError> {
    // "calendar" names the row in the error if it is damaged.
    let calendar = stored::read(rows, "calendar", &keys::calendar(namespace, id))?;
    Ok(calendar.unwrap_or_else(|| Calendar {
        id: id.to_owned(),
        is_deleted: id != KOREAN_HOLIDAYS_ID,
        ..Calendar::default()
    }))
}

/// Returns the rows of a namespace in the order of their ids, including deleted calendars.
pub fn list_including_deleted(rows: &dyn Read, namespace: &str) -> Result<Vec<Calendar>, StoreError> {
    let (from, to) = keys::namespace_range(keys::CALENDAR, namespace);
    stored::scan(rows, "calendar", &from, &to, usize::MAX)
}

/// Returns how often the calendars of a namespace have changed in this partition.
pub fn change_count(rows: &dyn Read, namespace: &str) -> Result<u64, StoreError> {
    Ok(stored::read(rows, "calendar changes", &keys::calendar_change_count(namespace))?.unwrap_or(0))
}

/// Returns [`change_count`] for every namespace that has had a calendar.
pub fn change_counts_by_namespace(rows: &dyn Read) -> Result<BTreeMap<String, u64>, StoreError> {
    let mut counts = Vec::new();
    rows.scan(&[keys::CALENDAR_CHANGE_COUNT], &[keys::CALENDAR_CHANGE_COUNT + 1], &mut |key, value| {
        counts.push(stored::decode::<u64>("calendar changes", value).map(|count| (keys::namespace_of(key), count)));
        ControlFlow::Continue(())
    })?;
    counts.into_iter().collect()
}

fn apply_update(mut calendar: Calendar, update: Update) -> Calendar {
    let mut removed: BTreeSet<String> = std::mem::take(&mut calendar.removed_built_in_days).into_iter().collect();
    let built_in: BTreeSet<String> = update.built_in_holiday_dates.into_iter().collect();
    for (date, name) in update.add {
        removed.remove(&date);
        if !name.is_empty() {
            calendar.days.insert(date, name);
        } else if !built_in.contains(&date) {
            calendar.days.entry(date).or_default();
        }
    }
    for date in update.remove {
        calendar.days.remove(&date);
        if built_in.contains(&date) {
            removed.insert(date);
        }
    }
    Calendar { removed_built_in_days: removed.into_iter().collect(), ..calendar }
}

fn check_size(field: &str, calendar: Calendar) -> Result<Calendar, Refusal> {
    expected_size_if_too_large(&calendar).map_or(Ok(calendar), |expected| Err(Refusal::invalid(field, expected)))
}

/// Describes the limits of a calendar, if it exceeds one.
pub fn expected_size_if_too_large(calendar: &Calendar) -> Option<String> {
    match (calendar.days.len() + calendar.removed_built_in_days.len(), calendar.encoded_len()) {
        (..=DAYS_MAX, ..=BYTES_MAX) => None,
        (days, bytes) => {
            Some(format!("at most {DAYS_MAX} days and {BYTES_MAX} bytes in a calendar, got {days} and {bytes}"))
        }
    }
}

fn check_calendar_limit(cx: &Context) -> Result<(), DomainError> {
    let count = list_including_deleted(cx, cx.namespace())?
        .iter()
        .filter(|calendar| !calendar.is_deleted && calendar.id != KOREAN_HOLIDAYS_ID)
        .count();
    if count >= CALENDARS_MAX {
        return Err(Refusal::invalid("id", format!("at most {CALENDARS_MAX} calendars in a namespace")).into());
    }
    Ok(())
}

fn save(cx: &mut Context, calendar: Calendar) -> Result<CommandOutcome<Calendar>, DomainError> {
    let count = change_count(cx, cx.namespace())? + 1;
    cx.put(&keys::calendar_change_count(cx.namespace()), &count)?;
    cx.put(&keys::calendar(cx.namespace(), &calendar.id), &calendar)?;
    cx.notify_watchers_in_namespace(CHANGES_WATCH_KEY.0, CHANGES_WATCH_KEY.1);
    Ok(CommandOutcome::applied(calendar))
}
