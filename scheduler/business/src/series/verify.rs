//! Checks that every series that is not paused has exactly one timer.

use scheduler::read::{self, ListQuery};
use scheduler::reply::TriggerStatus;
use scheduler::store::{Read, StoreError};
use scheduler::verify::Problem;

use super::record::State;
use super::{TIMER_TOPIC, for_each, get, series_id_of_timer};
use crate::base::keys;

/// Reports series without a timer, and scheduled timers that are not the current timer of their series.
pub fn verify(rows: &dyn Read, report: &mut dyn FnMut(Problem)) -> Result<(), StoreError> {
    for_each(rows, |namespace, series| {
        if series.state() == State::Paused {
            return Ok(());
        }
        let state = read::get_trigger(rows, namespace, &series.timer_id)?.map(|timer| timer.state);
        if !matches!(state, Some(TriggerStatus::Scheduled | TriggerStatus::Fired | TriggerStatus::Retrying)) {
            let defect = format!("has no timer: {:?} has ended or is not there", series.timer_id);
            report(problem(namespace, &series.id, defect, "it does not run again until it is paused and resumed"));
        }
        Ok(())
    })?;
    let topics = read::topics(rows)?;
    let mut timers = topics.iter().filter(|topic| topic.name == TIMER_TOPIC);
    timers.try_for_each(|topic| report_stray_timers(rows, &topic.namespace, report))
}

/// Reports stray scheduled timers. A timer that had fired when it was replaced is fine: it could not be cancelled.
fn report_stray_timers(rows: &dyn Read, namespace: &str, report: &mut dyn FnMut(Problem)) -> Result<(), StoreError> {
    let query = ListQuery {
        namespace: namespace.to_owned(),
        topic: Some(TIMER_TOPIC.to_owned()),
        states: vec![TriggerStatus::Scheduled],
        limit: 1_000,
        ..ListQuery::default()
    };
    let mut cursor = None;
    loop {
        let page = read::list(rows, &query, cursor)?;
        for timer in page.items {
            let id = series_id_of_timer(&timer.id).unwrap_or_default();
            if get(rows, namespace, id)?.is_none_or(|series| series.timer_id != timer.id) {
                let defect = format!("does not know its timer {:?}", timer.id);
                report(problem(namespace, id, defect, "that timer fires and starts nothing"));
            }
        }
        cursor = page.next_cursor;
        if cursor.is_none() {
            return Ok(());
        }
    }
}

fn problem(namespace: &str, id: &str, defect: String, consequence: &'static str) -> Problem {
    Problem {
        key: keys::series(namespace, id),
        row_description: format!("series {namespace}/{id}"),
        message: defect,
        consequence,
    }
}
