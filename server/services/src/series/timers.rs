//! The leader's task for series: it completes each timer with the dates that it calculates.
//!
//! A [`RuleWithDaysOff`] is the parsed rule of a series, with its time zone and days off. The rule may name stored
//! *calendars* of days off, which a [`CalendarSnapshot`] reads.

use std::collections::BTreeMap;
use std::sync::Arc;

use business::series::{self, AdvanceSeries, Command, CommandKind, Rule, Series, SeriesBusiness, State, TIMER_TOPIC};
use node::error::Error;
use node::partition::{Partition, Replica, commands};
use node::{Node, validate};
use parking_lot::Mutex;
use prost::Message;
use scheduler::dispatcher::{RetryHints, WorkResult};
use scheduler::read::TriggerView;
use scheduler::time::Delay;

use super::calendar::RuleWithDaysOff;
use super::days_off::CalendarSnapshot;
use super::plan;
use super::work::previous::{self, PreviousJob};

/// The limit on the sum of [`RuleWithDaysOff::size_bytes`] in the cache of one partition.
const CACHE_BYTES_MAX: usize = 8 << 20;
/// The time after which a timer asks again whether a worker holds the previous job.
const RECHECK_DELAY: Delay = Delay::from_millis(250);

/// Completes the timers of a partition whenever this node leads it, until dropped.
pub(crate) async fn run_timers(node: Node, partition: Partition) {
    let cache = Mutex::new(ParsedRuleCache::default());
    let handle_timer = |namespace: Arc<str>, timer_id: String, _| {
        let node = &node;
        let partition = &partition;
        let cache = &cache;
        async move {
            // Thousands of timers can fire at once. Let other tasks run between them.
            tokio::task::consume_budget().await;
            let Some(replica) = partition.local_replica() else {
                return WorkResult::retry("the replica has been closed".into());
            };
            complete_timer(node, &replica, cache, &namespace, timer_id).await
        }
    };
    partition.run_built_in_executor(TIMER_TOPIC, handle_timer).await;
}

/// Returns the result of a fired timer. On success it carries an [`AdvanceSeries`] command, with the skipped dates, at
/// most one date to run, and the next date.
async fn complete_timer(
    node: &Node,
    replica: &Replica,
    cache: &Mutex<ParsedRuleCache>,
    namespace: &str,
    timer_id: String,
) -> WorkResult {
    let id = series::series_id_of_timer(&timer_id).unwrap_or_default().to_owned();
    let stored = match replica.read_few_rows_local(|rows| series::get(rows, namespace, &id)) {
        Ok(stored) => stored.filter(|series| series.timer_id == timer_id && series.state() == State::Active),
        Err(error) => return WorkResult::retry(validate::truncate_error(error.to_string())),
    };
    let Some(series) = stored else {
        // There is nothing to calculate. Apply decides whether the timer was replaced or the series must be removed.
        return success_with(id, AdvanceSeries { timer_id, ..AdvanceSeries::default() });
    };

    let now = replica.current_time().as_millis();
    let mut advance = match cache.lock().get_or_load(node, replica, namespace, &series.settings.rule) {
        Ok(parsed_rule) => plan::advance_command(&series, parsed_rule, now),
        Err(error) => {
            // `Fail` dead-letters this timer, and apply then schedules a new one.
            tracing::error!(namespace, series = id, %error, "cannot calculate the dates of a series; next try in a minute");
            return WorkResult::Fail { error: validate::truncate_error(error.to_string()) };
        }
    };

    if previous::depends_on_previous_job(&series, &advance) {
        let choose_replacement = |job: &TriggerView| previous::replacement_by_date(&series, &advance, job, now);
        match previous::replace_if_waiting(replica, namespace, &series, choose_replacement).await {
            Ok(PreviousJob::EndedOrHeld) => {}
            Ok(PreviousJob::Waiting) => advance.waiting_work_id = series.latest_work_trigger_id,
            Ok(PreviousJob::Unknown) => {
                let reason = "the state of the previous job is not known yet".to_owned();
                return WorkResult::Snooze { reason, after: RECHECK_DELAY, hints: RetryHints::default() };
            }
            Err(error) => return WorkResult::retry(validate::truncate_error(error.to_string())),
        }
    }
    success_with(id, advance)
}

fn success_with(id: String, advance: AdvanceSeries) -> WorkResult {
    let command = Command { series: id, kind: Some(CommandKind::Advance(Box::new(advance))) };
    WorkResult::success(commands::encode_business_command::<SeriesBusiness>(&command))
}

/// Parsed rules, so that a timer need not expand its rule into times of day, or decode its calendars, again.
#[derive(Default)]
struct ParsedRuleCache {
    /// By namespace, encoded rule, and number of calendar changes.
    parsed_rules: BTreeMap<(String, Vec<u8>, u64), RuleWithDaysOff>,
    size_bytes: usize,
}

impl ParsedRuleCache {
    fn get_or_load(
        &mut self,
        node: &Node,
        replica: &Replica,
        namespace: &str,
        rule: &Rule,
    ) -> Result<&RuleWithDaysOff, Error> {
        let changes = match rule.calendar_ids() {
            [] => 0,
            _ => replica.read_few_rows_local(|rows| CalendarSnapshot::read_change_count(rows, namespace, rule))?,
        };
        let mut key = (namespace.to_owned(), rule.encode_to_vec(), changes);
        if !self.parsed_rules.contains_key(&key) {
            let snapshot = replica.read_few_rows_local(|rows| CalendarSnapshot::read(rows, namespace, rule))?;
            let parsed_rule = RuleWithDaysOff::from_rule(rule, node.time_zones())?.with_named_calendars(snapshot);
            if self.size_bytes > CACHE_BYTES_MAX {
                *self = ParsedRuleCache::default();
            }
            key.2 = parsed_rule.calendar_change_count();
            self.size_bytes += parsed_rule.size_bytes();
            self.parsed_rules.insert(key.clone(), parsed_rule);
        }
        Ok(&self.parsed_rules[&key])
    }
}

/// Recalculates the next date of a series with this node's zone data and the partition's calendars, and moves its timer
/// if the date differs from the stored one. Returns whether it moved. If the new time has passed, the timer is due at
/// once. A series that was deleted or paused meanwhile is left alone.
///
/// Fails if this node does not lead the partition, or if its zone data lacks the zone.
pub async fn move_next_date_if_outdated(
    node: &Node,
    replica: &Replica,
    namespace: &str,
    id: &str,
) -> Result<bool, Error> {
    replica.wait_until_leader_ready().await?;
    // Apply ignores a move if the series or a calendar changed after it was read. Calculate it again then.
    loop {
        let stored: Option<(CalendarSnapshot, Series)> = replica.read_few_rows_local(|rows| {
            let Some(series) = series::get(rows, namespace, id)? else { return Ok(None) };
            Ok(Some((CalendarSnapshot::read(rows, namespace, &series.settings.rule)?, series)))
        })?;
        let Some((snapshot, series)) = stored else { return Ok(false) };
        let parsed_rule =
            RuleWithDaysOff::from_rule(&series.settings.rule, node.time_zones())?.with_named_calendars(snapshot);
        let Some(date_move) = plan::move_next_date_command(&series, &parsed_rule, replica.current_time().as_millis())
        else {
            return Ok(false);
        };
        let command = Command { series: series.id, kind: Some(CommandKind::MoveNextDate(date_move)) };
        // `replayed` means that apply has ignored the move.
        if !replica.commit_business_command::<SeriesBusiness>(namespace, command).await?.replayed {
            return Ok(true);
        }
    }
}
