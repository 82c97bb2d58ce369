//! One series: its next dates, and what became of its recent ones.

use jiff::civil::DateTime;
use jiff::tz::TimeZone;
use jiff::{SignedDuration, Timestamp};
use proto::series::v1::{GetSeriesRequest, NotRunReason, Occurrence, Series};
use proto::v1::{GetTopicRequest, ListOrder, ListRequest, Trigger, TriggerFilter};

use super::pager::{Paging, TriggerPage};
use super::{cells, filter, series};
use crate::context::Cx;
use crate::format::{duration_ms, from_proto_time, join_details, to_proto_time};
use crate::view::{Block, Cell, Link, Page, ScreenResult, Section, Tone};

/// A row of the results: a run, or a date that did not run.
struct DateResult {
    due: Option<Timestamp>,
    cells: [Cell; 4],
}

pub async fn show(cx: &Cx) -> ScreenResult {
    let id = cx.param("id");
    let series = cx.call(GetSeriesRequest { id: id.into(), ..Default::default() }).await?.series.unwrap_or_default();
    let topic = series.trigger.as_ref().map_or("", |template| &template.topic);
    let conditions = TriggerFilter {
        topic: topic.into(),
        labels: [("series".to_owned(), id.to_owned())].into(),
        // The work of a series is scheduled when it is due, so the topic's future triggers need not be read.
        due_to: to_proto_time(cx.now() + SignedDuration::from_secs(1)),
        ..Default::default()
    };
    let request = |Paging { page_token, page_size, .. }| ListRequest {
        filter: Some(conditions.clone()),
        page_token,
        page_size,
        order: ListOrder::TimeDescending.into(),
        with_history: true,
        ..Default::default()
    };
    let (runs, retention) =
        tokio::join!(TriggerPage::read(cx, request, |response| response), retention_note(cx, topic));
    let runs = runs?;

    let title = cx.t("최근 결과", "Recent results");
    let headers = [cx.t("일정", "Date"), cx.t("결과", "Result"), cx.t("소요 시간", "Took"), cx.t("실패", "Failures")];
    let rows = results(cx, &series, &runs).into_iter().map(|result| result.cells);
    let table = Block::table(title, headers, rows, cx.t("찾은 실행이 없습니다.", "No run was found."));
    let older_runs = (!runs.next_page_token.is_empty())
        .then(|| Block::Text(tr!(cx, "더 오래된 실행이 있을 수 있습니다.", "There may be older runs.")));
    // That list has further pages, and also the runs in a former topic.
    let all_runs = Link::new(cx.t("모든 실행", "All runs"), filter::label_search_url(cx, &[format!("series={id}")]));
    let blocks = runs.gaps_notice(cx).into_iter().chain([table]).chain(older_runs);
    let blocks = blocks.chain([Block::Text(cells::attempt_time_note(cx).into())]);
    let overview = series::warnings(cx, std::slice::from_ref(&series)).into_iter().chain([facts(cx, &series, topic)]);
    let sections = vec![
        Section::new("", overview.collect()),
        Section::new(title, blocks.collect()).note(retention.unwrap_or_default()).actions([Some(all_runs)]),
    ];
    Ok(Page::new(tr!(cx, "시리즈 {id}", "Series {id}"), sections).actions(series::action_links(cx, &series)).into())
}

fn facts(cx: &Cx, series: &Series, topic: &str) -> Block {
    let upcoming = series.status.iter().flat_map(|status| &status.upcoming).map(|date| cx.format_time(date.due));
    Block::non_empty_facts([
        (cx.t("상태", "State"), series::state_badge(cx, series)),
        (cx.t("규칙", "Rule"), series::rule_cell(cx, series)),
        (cx.t("토픽", "Topic"), cx.topic_cell(topic)),
        (cx.t("다음 실행", "Next"), Cell::Text(join_details(upcoming))),
    ])
}

/// Dead letters outlast the retention, so older results would otherwise look like nothing but failures.
async fn retention_note(cx: &Cx, topic: &str) -> Option<String> {
    let topic = cx.call_cached(GetTopicRequest { name: topic.into(), ..Default::default() }).await.ok()?.topic?;
    let retention = cx.format_duration(duration_ms(topic.limits?.retention));
    Some(tr!(
        cx,
        "완료된 실행은 토픽의 보존 기간({retention}) 동안만 표시됩니다.",
        "Completed runs are listed for the retention of the topic: {retention}."
    ))
}

/// Returns the runs, and the dates between them that did not run, newest first.
fn results(cx: &Cx, series: &Series, runs: &TriggerPage) -> Vec<DateResult> {
    let mut results: Vec<_> = runs.triggers.iter().map(|run| run_result(cx, series, run)).collect();
    let has_older_runs = !runs.next_page_token.is_empty();
    let oldest_shown = results.last().and_then(|result| result.due).filter(|_| has_older_runs);
    let skipped = series.status.iter().flat_map(|status| &status.not_run).map(|date| skipped_result(cx, date));
    // A date that was dropped may also have a dead letter, whose row gives the reason.
    let run_dates: Vec<_> =
        runs.triggers.iter().filter(|run| !run.id.contains('+')).map(|run| date_in_id(series, &run.id)).collect();
    results.extend(skipped.filter(|result| result.due >= oldest_shown && !run_dates.contains(&result.due)));
    results.sort_by_key(|result| std::cmp::Reverse(result.due));
    results
}

fn run_result(cx: &Cx, series: &Series, run: &Trigger) -> DateResult {
    let due = date_in_id(series, &run.id).or(from_proto_time(run.due));
    let cells = [
        cx.linked_id_cell(&cx.format_time(due.and_then(to_proto_time)), "trigger", &[("id", &run.id)]),
        cx.state_badge(run),
        Cell::Text(cells::last_attempt_time(cx, run)),
        cells::failures(run),
    ];
    DateResult { due, cells }
}

/// Returns the date for which a run was scheduled, or `None` for a manual run. Its due time is a different one after a
/// backfill or a requeue.
fn date_in_id(series: &Series, id: &str) -> Option<Timestamp> {
    let (_, name) = id.split_once("}.")?;
    // The name of a backfill follows `+`. `~2` marks the second pass of a repeated hour.
    let local_time = name.split(['+', '~']).next()?;
    let (local_time, zone) = match local_time.strip_suffix('Z') {
        Some(utc_time) => (utc_time, TimeZone::UTC),
        None => (local_time, input::time::find_zone(&series.time_zone)?),
    };
    let candidates = zone.to_ambiguous_timestamp(local_time.parse::<DateTime>().ok()?);
    if name.contains('~') { candidates.later().ok() } else { candidates.compatible().ok() }
}

fn skipped_result(cx: &Cx, date: &Occurrence) -> DateResult {
    let is_planned = matches!(date.not_run(), NotRunReason::Excluded | NotRunReason::DayOff);
    let badge = cx.badge(if is_planned { Tone::Muted } else { Tone::Warning }, "실행하지 않음", "Left out");
    let reason = Cell::text(series::not_run_reason_name(cx, date.not_run()));
    let cells = [cx.time_cell(date.due), badge, Cell::text(""), reason];
    DateResult { due: from_proto_time(date.due), cells }
}
