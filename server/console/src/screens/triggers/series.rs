//! Series (recurring schedules): their list, their calendars, and the forms that pause, resume and run one.

use input::number::format_with_commas;
use node::call::CallContext;
use node::concurrent::join_all;
use node::error::Error;
use node::peers::series_revision::{self, SeriesRevision};
use proto::series::v1::{
    GetCalendarRequest, ListSeriesRequest, NotRunReason, PauseSeriesRequest, ResumeSeriesRequest, RunNowResult,
    RunSeriesNowRequest, Series, SeriesState, SeriesStatus,
};
use proto::v1::{ListTopicsRequest, Topic};

use super::{pager, trigger_links};
use crate::context::Cx;
use crate::labels::BadgeState;
use crate::view::{Block, Cell, Link, Notice, NoticeLine, PAGE_SIZE, Page, Reply, ScreenResult, Section, Tone};

/// The number of calendars that a series can have.
const CALENDARS_MAX: usize = 8;

pub async fn show(cx: &Cx) -> ScreenResult {
    let request = |page_token, page_size| ListSeriesRequest { page_size, page_token, ..Default::default() };
    let (series, next_page_token) = cx
        .read_items_across_pages((cx.param("page").into(), PAGE_SIZE), request, |page| {
            (page.series, page.next_page_token)
        })
        .await?;
    let lookups: Vec<_> = series.iter().map(|series| last_result(cx, series)).collect();
    let (last_results, topics) = tokio::join!(join_all(lookups), cx.call_cached(ListTopicsRequest::default()));
    let topics = topics.unwrap_or_default().topics;
    let headers = [
        "ID",
        cx.t("상태", "State"),
        cx.t("최근 결과", "Last result"),
        cx.t("토픽", "Topic"),
        cx.t("토픽의 데드 레터", "Its dead letters"),
        cx.t("규칙", "Rule"),
        cx.t("다음 실행", "Next"),
        cx.t("정기 실행", "Scheduled runs"),
        cx.t("실행하지 않음", "Left out"),
        cx.t("작업", "Actions"),
    ];
    let title = cx.t("시리즈", "Series");
    let table = Block::table(
        title,
        headers,
        series.iter().zip(last_results).map(|(series, last_result)| series_row(cx, series, last_result, &topics)),
        cx.t("시리즈가 없습니다.", "There are no series."),
    );
    // The links to other pages keep no filter parameters.
    let blocks = warnings(cx, &series).into_iter().chain([table, pager::navigation_links(cx, &next_page_token, &[])]);
    // The section has no title, so a refresh of the page finds it by an id.
    Ok(cx.auto_refreshing_page(Page::new(title, vec![Section::new("", blocks.collect()).refresh_id("series")])))
}

/// Returns the state of the series' newest trigger, as a link to it.
async fn last_result(cx: &Cx, series: &Series) -> Cell {
    let id = series.status.as_ref().map_or("", |status| &status.last_trigger_id);
    if id.is_empty() {
        return Cell::text(cx.t("정기 실행 전", "No scheduled run yet"));
    }
    match trigger_links::find_trigger(cx, id).await {
        Ok(Some(trigger)) => {
            let (tone, korean, english) = trigger.tone_and_names();
            let text = format!("{}, {}", cx.t(korean, english), cx.format_relative_time(trigger.due));
            Cell::Link(Link { tone, ..Link::new(text, cx.url("trigger", &[("id", id)])) })
        }
        Ok(None) => Cell::text(cx.t("보존 기간 지남", "Past its retention")),
        Err(error) => Cell::Text(cx.error_notice(&error).title),
    }
}

fn series_row(cx: &Cx, series: &Series, last_result: Cell, topics: &[Topic]) -> [Cell; 10] {
    let id = series.id.as_str();
    let status = series.status.clone().unwrap_or_default();
    let counts = status.counts.unwrap_or_default();
    let skipped = [
        (counts.missed, NotRunReason::Missed),
        (counts.overlap, NotRunReason::Overlap),
        (counts.excluded, NotRunReason::Excluded),
        (counts.clock_change, NotRunReason::ClockChange),
        (counts.refused, NotRunReason::Refused),
        (counts.day_off, NotRunReason::DayOff),
    ];
    let skipped: Vec<_> = skipped
        .iter()
        .filter(|(count, _)| *count > 0)
        .map(|(count, why)| format!("{} {}", not_run_reason_name(cx, *why), format_with_commas(*count)))
        .collect();
    let results_url = cx.url("series-results", &[("id", id)]);
    let topic = series.trigger.as_ref().map_or("", |template| &template.topic);
    [
        Cell::Link(Link::new(id, results_url.clone())),
        state_badge(cx, series),
        last_result,
        cx.topic_cell(topic),
        dead_letters_cell(cx, topics.iter().find(|known| known.name == topic)),
        rule_cell(cx, series),
        cx.time_cell(status.next.and_then(|next| next.due)),
        Cell::NumberLink(Link::new(format_with_commas(counts.ran), results_url)),
        Cell::Text(skipped.join(", ")),
        Cell::row_action_buttons(id, action_links(cx, series)),
    ]
}

fn dead_letters_cell(cx: &Cx, topic: Option<&Topic>) -> Cell {
    let link = topic.filter(|topic| topic.unconfirmed.is_empty()).and_then(|topic| {
        let count = Some(topic.counts?.dead_lettered).filter(|count| *count > 0)?;
        cx.link_if_permitted(format_with_commas(count), "dead-letters", &[("topic", &topic.name)])
    });
    link.map_or_else(|| Cell::Number(Tone::Muted, String::new()), |link| Cell::NumberLink(link.with_bad_tone()))
}

fn state_of(series: &Series) -> SeriesState {
    series.status.as_ref().map(SeriesStatus::state).unwrap_or_default()
}

pub fn state_badge(cx: &Cx, series: &Series) -> Cell {
    match state_of(series) {
        SeriesState::Active => cx.badge(Tone::Good, "활성", "Active"),
        SeriesState::Paused => cx.badge(Tone::Warning, "일시 중지", "Paused"),
        _ => cx.badge(Tone::Muted, "종료", "Ended"),
    }
}

/// Returns the rule in words, which links to the series' calendars.
pub fn rule_cell(cx: &Cx, series: &Series) -> Cell {
    let description = series.status.as_ref().map_or("", |status| &status.description);
    let rule = format!("{description} {}", series.time_zone);
    let calendars: Vec<_> = series.calendars.iter().map(|id| ("id", id.as_str())).collect();
    if calendars.is_empty() { Cell::Text(rule) } else { Cell::Link(Link::new(rule, cx.url("calendars", &calendars))) }
}

pub fn action_links(cx: &Cx, series: &Series) -> [Option<Link>; 2] {
    let id = series.id.as_str();
    let change = |text, action| cx.link_if_permitted(text, "series-change", &[("id", id), ("action", action)]);
    let pause_or_resume = match state_of(series) {
        SeriesState::Active => change(cx.t("중지", "Pause"), "pause"),
        SeriesState::Paused => change(cx.t("재개", "Resume"), "resume"),
        _ => None,
    };
    [cx.link_if_permitted(cx.t("지금 실행", "Run now"), "series-run", &[("id", id)]), pause_or_resume]
}

pub fn not_run_reason_name(cx: &Cx, reason: NotRunReason) -> &'static str {
    match reason {
        NotRunReason::Missed | NotRunReason::Unspecified => cx.t("놓침", "missed"),
        NotRunReason::Overlap => cx.t("이전 실행과 겹침", "overlapped"),
        NotRunReason::Excluded => cx.t("제외", "excluded"),
        // A change of the zone's offset skipped or repeated the local time.
        NotRunReason::ClockChange => cx.t("시각 변경", "clock change"),
        // The date's trigger could not be scheduled.
        NotRunReason::Refused => cx.t("거부", "rejected"),
        NotRunReason::DayOff => cx.t("휴일", "day off"),
    }
}

/// Returns a notice with the warnings of these series, if they have any.
pub fn warnings(cx: &Cx, all: &[Series]) -> Option<Block> {
    let mut lines = Vec::new();
    for series in all {
        let warnings = series.status.iter().flat_map(|status| &status.warnings);
        lines.extend(warnings.map(|warning| format!("{}: {warning}", series.id)));
    }
    (!lines.is_empty()).then(|| Notice::new(Tone::Warning, cx.t("경고", "Warnings"), lines).into())
}

pub async fn show_calendars(cx: &Cx) -> ScreenResult {
    let mut sections = Vec::new();
    for id in cx.param_values("id").into_iter().take(CALENDARS_MAX) {
        let response = cx.call(GetCalendarRequest { id: id.into(), ..Default::default() }).await?;
        let days = response.calendar.unwrap_or_default().days;
        let rows = days.into_iter().map(|day| [Cell::NoWrap(day.date), Cell::Text(day.name)]);
        let headers = [cx.t("날짜", "Date"), cx.t("이름", "Name")];
        let table = Block::table(cx.t("휴일", "Days off"), headers, rows, cx.t("휴일이 없습니다.", "It has no days."));
        sections.push(Section::new(id, vec![table]));
    }
    Ok(Page::new(cx.t("캘린더", "Calendars"), sections).into())
}

async fn current_revision(cx: &Cx) -> Result<Option<SeriesRevision>, Error> {
    let node = cx.node();
    series_revision::find(node, &cx.namespace, cx.param("id"), CallContext::with_timeout(node.config().call_timeout))
        .await
}

/// Shows the form. Its field `seen` carries the series' revision, which also changes with each pause and resume, so
/// that submitting the form again does not undo a later change.
pub async fn pause_or_resume_form(cx: &Cx) -> ScreenResult {
    let id = cx.param("id");
    let (title, text) = match cx.param("action") {
        "pause" => (
            tr!(cx, "{id} 일시 중지", "Pause {id}"),
            cx.t(
                "새 작업을 예약하지 않습니다. 이미 예약된 작업은 실행됩니다.",
                "The series schedules no more work. Work that it has scheduled still runs.",
            ),
        ),
        _ => (
            tr!(cx, "{id} 재개", "Resume {id}"),
            cx.t(
                "다음 일정부터 실행합니다. 중지된 동안의 일정은 실행하지 않습니다.",
                "The series continues with its next date. The dates during the pause do not run.",
            ),
        ),
    };
    let shown_revision = current_revision(cx).await?.map(|revision| revision.number.to_string()).unwrap_or_default();
    let form = cx.new_post_form(
        "series-change",
        &[cx.current_params_named(&["id", "action"]), vec![("seen", &*shown_revision)]].concat(),
        &title,
    );
    Ok(cx.form_page(title, vec![Block::Text(text.into())], form, cx.url("series", &[])))
}

pub async fn pause_or_resume(cx: &Cx) -> ScreenResult {
    let id = cx.read_required_text("id")?;
    let wants_pause = cx.param("action") == "pause";
    let undoes_later_change =
        |current: SeriesRevision| current.is_paused != wants_pause && current.number.to_string() != cx.param("seen");
    if cx.has_non_empty_param("seen") && current_revision(cx).await?.is_some_and(undoes_later_change) {
        let text = cx.t(
            "이 화면을 연 뒤에 시리즈가 변경되어 적용하지 않았습니다. 그래도 적용하려면 다시 누르세요.",
            "The series was changed after you opened this form, so nothing was done. Submit again to go ahead.",
        );
        return Err(Error::invalid("seen", text).translated());
    }
    let notice = if wants_pause {
        cx.call(PauseSeriesRequest { id: id.clone(), ..Default::default() }).await?;
        tr!(cx, "{id} 일정을 중지했습니다.", "Paused {id}.")
    } else {
        cx.call(ResumeSeriesRequest { id: id.clone(), ..Default::default() }).await?;
        tr!(cx, "{id} 일정을 재개했습니다.", "Resumed {id}.")
    };
    Ok(cx.redirect_with_notice(notice, "series", &[]))
}

pub fn run_now_form(cx: &Cx) -> Reply {
    let id = cx.param("id");
    let title = tr!(cx, "{id} 지금 실행", "Run {id} now");
    let text = tr!(
        cx,
        "작업을 한 번 실행합니다. 일정은 바뀌지 않습니다.",
        "Its work runs once. The schedule does not change."
    );
    let form = cx.new_post_form("series-run", &[("id", id)], &title);
    cx.form_page(title, vec![Block::Text(text)], form, cx.url("series", &[]))
}

pub async fn run_now(cx: &Cx) -> ScreenResult {
    let response = cx.call(RunSeriesNowRequest { id: cx.read_required_text("id")?, ..Default::default() }).await?;
    // This is the new run if it has started, and otherwise the previous one.
    let trigger = [("id", response.trigger_id.as_str())];
    let notice = match response.result() {
        RunNowResult::Started => cx.t("실행을 시작했습니다.", "The run has started."),
        RunNowResult::Buffered => {
            cx.t("이 실행이 끝나면 새로 시작합니다.", "The new run starts when this one has ended.")
        }
        _ => {
            let text = tr!(cx, "이전 실행이 아직 끝나지 않았습니다.", "The previous run has not ended.");
            let line = NoticeLine::new(text, cx.link_if_permitted(cx.t("열기", "Open"), "trigger", &trigger));
            let section = Section::new("", vec![Notice::new(Tone::Warning, "", [line]).into()]).without_border();
            return Ok(Page::new(cx.t("실행하지 않았습니다", "Nothing was started"), vec![section]).into());
        }
    };
    Ok(cx.redirect_with_notice(notice, "trigger", &trigger))
}
