//! Series: recurring work.
//!
//! A series that is not paused has one trigger of its own, its timer. The leader completes the timer with
//! [`AdvanceSeries`], and that one command schedules both the work of an occurrence and the next timer. The leader
//! calculates the dates and puts them in the command, so replicas with different time zone data stay identical.
//!
//! A *date* is one occurrence of the rule, with its time of day. Its *work* is the trigger that executors run.
//!
//! ```text
//! timer fires --> leader calculates the dates --> Advance --> work of the due date
//!      ^                                            |
//!      `------------- timer for the next date ------'
//! ```
//!
//! The series may change while the leader calculates. So each change raises its *revision*, and an `Advance` for
//! another revision only schedules a timer that is due now, which makes the leader calculate again. `Resume` schedules
//! such a timer too, so it carries no date.
//!
//! New time zone data can give a date another timestamp. The stored next date is only a cache, so a timer that now
//! fires too early is simply scheduled again. `MoveNextDate` corrects one that would fire too late. The row also stores
//! the local time of the newest handled date, so that this date does not run again at a later timestamp.

mod command;
mod consecutive_skips;
mod manage;
mod occurrence;
mod previous_rules;
mod previous_work;
mod read;
mod record;
mod run_now;
mod timer;
mod verify;
mod work;

pub use command::{
    AdvanceSeries, Answer, Command, CommandKind, Exclude, Handover, MoveNextDate, PutSeries, ReplaceWork, Replacement,
    Resume, RuleChange, RunNow,
};
pub use consecutive_skips::{SKIPS_BEFORE_WARNING, for_each_series_that_keeps_skipping, unfinished_run_start};
pub use manage::check_id;
pub use previous_rules::{differ_only_in_days_off, ignore_dates_until, switch_dates};
pub use previous_work::handle_changed_work;
pub use read::{for_each, get, list, not_run_count};
pub use record::{
    BeforeEdits, Date, DateCountsByResult, DaysOff, ManualRun, ManualRunResult, MissedDatePolicy, NotRunDate,
    NotRunReason, OverlapPolicy, Rule, Series, Settings, State, WorkTemplate,
};
pub use scheduler::record::{SERIES_TIMER_TOPIC as TIMER_TOPIC, SERIES_WORK_ID_PREFIX as WORK_ID_PREFIX};
pub use timer::replace_dead_lettered_timer;
pub use timer::series_id_of_timer;
pub use verify::verify;
pub use work::{MISSED_AFTER_MS, SERIES_LABEL_KEY, work_schedule_command};

use scheduler::domain::DomainError;
use scheduler::upgrade::LEVEL_0_2;

use crate::base::apply_rules::ApplyRule;
use crate::base::business::{Business, CommandOutcome};
use crate::base::context::Context;
use crate::base::keys;
use crate::calendar;

/// The most skipped occurrences that a series lists.
pub const NOT_RUN_LIST_MAX: usize = 32;

/// The business of series.
#[derive(Clone, Copy, Debug)]
pub struct SeriesBusiness;

impl Business for SeriesBusiness {
    const ID_IN_LOG: u32 = 6;
    const FEATURE_LEVEL: u32 = LEVEL_0_2;
    type Command = Command;
    type Answer = Answer;

    fn adds_data(command: &Command) -> bool {
        !matches!(command.kind, Some(CommandKind::Pause(()) | CommandKind::Delete(()) | CommandKind::DeleteVersion(_)))
    }

    fn apply(cx: &mut Context, command: Command) -> Result<CommandOutcome<Answer>, DomainError> {
        let id = command.series.as_str();
        // `Put` creates a series, or replaces its settings.
        match command.kind {
            Some(CommandKind::Put(put)) => manage::put(cx, id, *put),
            Some(CommandKind::Advance(dates)) => {
                occurrence::apply_advance(cx, id, *dates).map(|()| CommandOutcome::applied(Answer::default()))
            }
            Some(CommandKind::Pause(())) => manage::pause(cx, id),
            Some(CommandKind::Resume(resume)) => manage::resume(cx, id, resume),
            Some(CommandKind::Exclude(exclude)) => manage::exclude(cx, id, exclude),
            Some(CommandKind::Delete(())) => manage::delete(cx, id, None),
            Some(CommandKind::DeleteVersion(version)) if cx.has(ApplyRule::ConditionalSeriesChanges) => {
                manage::delete(cx, id, Some(version))
            }
            Some(CommandKind::MoveNextDate(command)) => manage::move_next_date(cx, id, command),
            Some(CommandKind::RunNow(command)) if cx.has(ApplyRule::RunSeriesNow) => run_now::run_now(cx, id, command),
            Some(CommandKind::ReplaceWork(command)) if cx.has(ApplyRule::MissedCoversEveryDelay) => {
                previous_work::replace(cx, id, command).map(|()| CommandOutcome::applied(Answer::default()))
            }
            Some(CommandKind::RunNow(_) | CommandKind::DeleteVersion(_) | CommandKind::ReplaceWork(_)) | None => {
                Err(DomainError::Halt("a command about series that this build does not know".into()))
            }
        }
    }

    fn prefetch_keys(command: &Command, namespace: &str, prefetch_key: &mut dyn FnMut(Vec<u8>)) {
        prefetch_key(keys::series(namespace, &command.series));
    }
}

/// Returns whether a calendar has changed since the leader calculated the dates of this rule.
fn have_calendars_changed(cx: &Context, rule: &Rule, calendar_change_count: u64) -> Result<bool, DomainError> {
    Ok(!rule.calendar_ids().is_empty() && calendar::change_count(cx, cx.namespace())? != calendar_change_count)
}

fn save(cx: &mut Context, series: &Series) -> Result<(), DomainError> {
    cx.put(&keys::series(cx.namespace(), &series.id), series)
}
