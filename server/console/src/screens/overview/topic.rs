//! One topic: its state, counts, executors, errors, recent work and settings.

use std::collections::BTreeMap;
use std::time::Duration;

use input::number::format_with_commas;
use jiff::SignedDuration;
use node::concurrent::join_all;
use proto::v1::{
    ActivityStep, ErrorGroup, Finding, FindingKind, GetRequest, GetTopicActivityRequest, GetTopicActivityResponse,
    GetTopicRequest, GetVerdictRequest, HistoryLevel, ListBacklogRequest, Topic, TopicBacklog, TopicExecutor,
};
use scheduler::record::error_group;

use super::counts::CountKind;
use super::time_axis::TimeAxis;
use super::{misdirected_executors, verdict};
use crate::calls::error_reason;
use crate::context::Cx;
use crate::format::{duration_ms, from_proto_time, to_proto_time};
use crate::view::{Block, Cell, Figure, Link, Notice, NoticeLine, Page, ScreenResult, Section, Tone};

/// The charts show the shortest of these spans that covers the recorded activity.
const CHART_SPANS_S: [i64; 3] = [3_600, 3 * 3_600, 6 * 3_600];
/// The period of one row in the table below the charts.
const TABLE_ROW_SPAN_S: i64 = 900;
/// The page must load even if the partition of a failed trigger does not respond.
const EXECUTOR_LOOKUP_TIMEOUT: Duration = Duration::from_secs(1);

pub async fn show(cx: &Cx) -> ScreenResult {
    let name = cx.param("topic");
    let (verdict, topic, backlog, activity) = tokio::join!(
        cx.call_cached(GetVerdictRequest::default()),
        cx.call_cached(GetTopicRequest { name: name.into(), ..Default::default() }),
        cx.call_cached(ListBacklogRequest { topic: name.into(), ..Default::default() }),
        cx.call_cached(GetTopicActivityRequest { name: name.into(), ..Default::default() }),
    );
    let verdict = verdict.unwrap_or_default();
    let findings = verdict::topic_findings(cx, &verdict, name);
    let topic = match topic {
        Err(error) if matches!(error_reason(&error), "NOT_FOUND" | "INVALID_FIELD") => {
            return Ok(cx.auto_refreshing_page(unknown_topic_page(cx, name, findings, activity.ok())));
        }
        answer => answer.map(|answer| answer.topic.unwrap_or_default()),
    };
    // `unconfirmed` lists the partitions whose counts may be missing.
    let is_partial = backlog.as_ref().is_ok_and(|backlog| !backlog.unconfirmed.is_empty())
        || activity.as_ref().is_ok_and(|activity| activity.partial);
    let backlog = backlog.map(|backlog| backlog.topics.into_iter().next().unwrap_or_default());
    let status = topic
        .clone()
        .and_then(|topic| Ok(status_blocks(cx, &topic, &backlog?, &verdict.problems, findings, is_partial)));
    let errors = activity.iter().flat_map(|activity| &activity.errors);
    let lookups: Vec<_> = errors.map(|group| latest_executor(cx, group)).collect();
    let executors = join_all(lookups).await;
    let activity_section = |id, title: &str, blocks: &dyn Fn(&GetTopicActivityResponse) -> Vec<Block>| {
        cx.section_or_error(title, activity.as_ref().map(blocks).map_err(Clone::clone)).refresh_id(id)
    };
    let since =
        activity.as_ref().map(|activity| cx.format_time(activity.since)).map(|at| tr!(cx, "{at} 이후", "Since {at}"));
    let since = since.unwrap_or_default();
    let settings = topic.as_ref().map(|topic| vec![setting_facts(cx, topic)]).map_err(Clone::clone);
    let has_no_executor = activity.as_ref().is_ok_and(|activity| activity.executors.is_empty() && !activity.partial);
    let misdirected = if has_no_executor { misdirected_executors::notice(cx, name).await } else { None };
    let sections = vec![
        cx.section_or_error("", status).without_border().refresh_id("now"),
        activity_section("executors", cx.t("실행기", "Executors"), &|activity| {
            [executor_table(cx, activity)].into_iter().chain(misdirected.clone()).collect()
        }),
        activity_section("errors", cx.t("오류", "Errors"), &|activity| error_blocks(cx, activity, &executors))
            .note(&since),
        activity_section("work", cx.t("처리 현황", "Recent work"), &|activity| {
            recent_work_blocks(cx, name, activity)
        })
        .note(&since),
        cx.section_or_error(cx.t("설정", "Settings"), settings).refresh_id("settings"),
    ];
    // `back` names the screen to which a form returns.
    let params = [("topic", name), ("back", "topic")];
    Ok(cx.auto_refreshing_page(Page::new(tr!(cx, "토픽 {name}", "Topic {name}"), sections).actions([
        cx.link_if_permitted(cx.t("트리거 보기", "Show triggers"), "triggers", &params[..1]),
        cx.link_if_permitted(cx.t("속도·목표·기한 변경", "Change rate, target or deadline"), "rate", &params),
        match topic.is_ok_and(|topic| topic.paused) {
            true => cx.link_if_permitted(cx.t("재개", "Resume"), "resume", &params),
            false => cx.link_if_permitted(cx.t("중지", "Pause"), "pause", &params).map(Link::with_bad_tone),
        },
    ])))
}

/// Returns the page of a topic that does not exist. The verdict may still have `findings` (reasons why work may be
/// late), because a series or a sale may have work for the topic.
fn unknown_topic_page(
    cx: &Cx,
    name: &str,
    findings: Vec<NoticeLine>,
    activity: Option<GetTopicActivityResponse>,
) -> Page {
    let namespace = &cx.namespace;
    let text = tr!(
        cx,
        "네임스페이스 {namespace}에는 ‘{name}’ 토픽이 없습니다. 토픽은 첫 트리거를 예약할 때 생깁니다.",
        "The namespace {namespace} has no topic “{name}”. The first trigger creates its topic.",
    );
    // "tonight" is the overview screen, which lists the topics.
    let line = NoticeLine::new(text, cx.link_if_permitted(cx.t("모든 토픽 보기", "Show all topics"), "tonight", &[]));
    let (title, notice) = match findings.is_empty() {
        true => (
            cx.t("없는 토픽", "Unknown topic").to_owned(),
            Notice::new(Tone::Warning, cx.t("이름을 확인해 주세요", "Check the name"), [line]),
        ),
        false => (tr!(cx, "토픽 {name}", "Topic {name}"), attention_notice(cx, findings)),
    };
    let mut sections = vec![Section::new("", vec![notice.into()]).without_border().refresh_id("now")];
    if let Some(activity) = activity.filter(|activity| !activity.executors.is_empty()) {
        let table = executor_table(cx, &activity);
        sections.push(Section::new(cx.t("실행기", "Executors"), vec![table]).refresh_id("executors"));
    }
    Page { is_not_found: true, ..Page::new(title, sections) }
}

fn attention_notice(cx: &Cx, lines: Vec<NoticeLine>) -> Notice {
    Notice::new(Tone::Warning, cx.t("확인이 필요합니다", "Needs attention"), lines)
}

/// Returns the badge for the state of a topic. `problems` are those of the verdict, in any topic.
pub fn state_badge(cx: &Cx, topic: &Topic, backlog: &TopicBacklog, problems: &[Finding]) -> Cell {
    let problem = problems.iter().find(|problem| problem.topic == topic.name && problem.namespace == topic.namespace);
    match &topic.pause {
        Some(_) => cx.badge(Tone::Warning, "일시 중지", "Paused"),
        None if lacks_executor(topic, backlog) => cx.badge(Tone::Bad, "실행기 없음", "No executor"),
        None if problem.map(Finding::kind) == Some(FindingKind::Late) => cx.badge(Tone::Bad, "지연", "Late"),
        None if problem.is_some() => cx.badge(Tone::Bad, "준비되지 않음", "Not ready"),
        None if has_executor(backlog) => cx.badge(Tone::Good, "가동 중", "Active"),
        None if backlog.has_unlisted_executors() => cx.badge(Tone::Muted, "알 수 없음", "Unknown"),
        None => cx.badge(Tone::Muted, "유휴", "Idle"),
    }
}

/// A worker that polls is not connected while all its handlers are busy.
fn has_executor(backlog: &TopicBacklog) -> bool {
    backlog.executors > 0 || backlog.outstanding > 0
}

fn lacks_executor(topic: &Topic, backlog: &TopicBacklog) -> bool {
    let counts = topic.counts.unwrap_or_default();
    !has_executor(backlog)
        && !backlog.has_unlisted_executors()
        && (counts.scheduled > counts.blocked || backlog.waiting + backlog.retrying > 0)
}

fn status_blocks(
    cx: &Cx,
    topic: &Topic,
    backlog: &TopicBacklog,
    problems: &[Finding],
    mut warnings: Vec<NoticeLine>,
    is_partial: bool,
) -> Vec<Block> {
    let name = &topic.name;
    let counts = topic.counts.unwrap_or_default();
    if is_partial {
        let text = cx.t(
            "일부 노드가 응답하지 않거나 워커를 모두 표시할 수 없어, 수치가 실제보다 낮을 수 있습니다.",
            "A node did not respond or cannot list all workers, so the figures may be too low.",
        );
        warnings.push(text.to_owned().into());
    }
    let pause = topic.pause.as_ref().map(|pause| cx.pause_text(pause, name)).unwrap_or_default();
    let mut blocks = vec![Block::non_empty_facts([
        (cx.t("상태", "State"), state_badge(cx, topic, backlog, problems)),
        (cx.t("일시 중지", "Pause"), Cell::Text(pause)),
    ])];
    if !warnings.is_empty() {
        blocks.push(attention_notice(cx, warnings).into());
    }
    // `outstanding` triggers are held by executors. `waiting` ones are due, but have not been delivered.
    let running = format_with_commas(backlog.outstanding);
    blocks.push(Block::figures([
        CountKind::Scheduled.figure(cx, name, counts.scheduled),
        CountKind::Blocked.figure(cx, name, counts.blocked),
        CountKind::Waiting.figure(cx, name, backlog.waiting).remark(tr!(cx, "실행 중 {running}", "{running} running")),
        CountKind::Retrying.figure(cx, name, backlog.retrying),
        CountKind::DeadLetters.figure(cx, name, backlog.dead_lettered),
    ]));
    blocks
}

/// Returns the executor that last reported an error, if that failure was kept and the person may read it.
async fn latest_executor(cx: &Cx, group: &ErrorGroup) -> Option<String> {
    let request = GetRequest { id: group.example_id.clone(), with_history: true, ..Default::default() };
    let response = tokio::time::timeout(EXECUTOR_LOOKUP_TIMEOUT, cx.call_unaudited(request)).await.ok()?.ok()?;
    let failures = response.trigger?.history?.failures;
    failures.into_iter().rfind(|failure| error_group(&failure.error) == group.error).map(|failure| failure.executor)
}

fn error_blocks(cx: &Cx, activity: &GetTopicActivityResponse, executors: &[Option<String>]) -> Vec<Block> {
    let row = |(group, executor): (&ErrorGroup, &Option<String>)| {
        let cells = [
            Cell::text(&group.error),
            Cell::number(group.count),
            cx.time_cell(group.first),
            cx.time_cell(group.last),
            cx.linked_id_cell(&group.example_id, "trigger", &[("id", &group.example_id)]),
            Cell::Text(executor.clone().unwrap_or_default()),
        ];
        (group.error.clone(), cells)
    };
    let headers = [
        cx.t("오류", "Error"),
        cx.t("실패한 시도", "Failed attempts"),
        cx.t("처음", "First"),
        cx.t("마지막", "Last"),
        cx.t("최근 트리거", "Latest trigger"),
        cx.t("최근 실행기", "Latest executor"),
    ];
    let label = cx.t("오류", "Errors");
    let empty = empty_text(cx, activity, cx.t("실패한 시도가 없습니다.", "No attempt has failed."));
    let mut blocks = vec![Block::table(label, headers, activity.errors.iter().zip(executors).map(row), empty)];
    let failed: u64 = activity.steps.iter().map(|step| step.failed).sum();
    let others = failed.saturating_sub(activity.errors.iter().map(|group| group.count).sum());
    if others > 0 {
        let others = format_with_commas(others);
        blocks.push(Block::Text(tr!(
            cx,
            "표에 없는 실패: {others}건",
            "Failed attempts that are not listed: {others}"
        )));
    }
    blocks
}

/// Returns the text for a part without rows. Incomplete figures do not prove that nothing has happened.
fn empty_text(cx: &Cx, activity: &GetTopicActivityResponse, if_complete: &'static str) -> &'static str {
    match activity.partial {
        true => cx.t("일부 수치가 빠져 있어 알 수 없습니다.", "Unknown, because some figures are missing."),
        false => if_complete,
    }
}

fn recent_work_blocks(cx: &Cx, name: &str, activity: &GetTopicActivityResponse) -> Vec<Block> {
    // An `ActivityStep` holds the counts of one minute.
    let steps: Vec<_> = activity.steps.iter().filter_map(|step| Some((from_proto_time(step.start)?, step))).collect();
    let (Some((first, _)), Some(end)) = (steps.first(), from_proto_time(activity.as_of)) else {
        let no_work = cx.t("이 기간에는 작업이 없었습니다.", "There was no work in this time.");
        return vec![Block::Text(empty_text(cx, activity, no_work).into())];
    };
    let covered_s = end.duration_since(*first).as_secs();
    let span_s = CHART_SPANS_S.into_iter().find(|span_s| covered_s <= *span_s).unwrap_or(covered_s);
    let time_axis = TimeAxis { start: end - SignedDuration::from_secs(span_s), span_s, time_format: "%R" };
    let chart = |unit, tone, counter: fn(&ActivityStep) -> u64| {
        time_axis.bar_chart(cx, unit, tone, steps.iter().map(|(at, step)| (*at, counter(step))).collect())
    };
    let mut rows = BTreeMap::<i64, ActivityStep>::new();
    let mut total = ActivityStep::default();
    for (at, step) in &steps {
        let start = to_proto_time(*at - SignedDuration::from_secs(at.as_second() % TABLE_ROW_SPAN_S));
        for sum in [rows.entry(at.as_second() / TABLE_ROW_SPAN_S).or_default(), &mut total] {
            let completed = sum.completed + step.completed;
            let failed = sum.failed + step.failed;
            *sum = ActivityStep { start, completed, failed, waiting: sum.waiting.max(step.waiting) };
        }
    }
    let row = |sum: &ActivityStep| {
        [cx.time_cell(sum.start), Cell::number(sum.completed), Cell::number(sum.failed), Cell::number(sum.waiting)]
    };
    let names = [cx.t("완료", "Completed"), cx.t("실패한 시도", "Failed attempts"), cx.t("최대 대기", "Most waiting")];
    let label = cx.t("15분 단위 수치", "By quarter hour");
    let headers = [cx.t("시각", "Time"), names[0], names[1], names[2]];
    // The linked list of triggers filters by due time, so it omits work that was due before the recorded activity
    // begins. The links need no text, because the figures themselves are clicked.
    let since = cx.format_time_for_input(activity.since);
    let completed = cx.link_if_permitted("", "triggers", &[("topic", name), ("state", "COMPLETED"), ("from", &since)]);
    let errors = Link::new("", "#errors".into());
    vec![
        Block::figures([
            Figure::new(names[0], format_with_commas(total.completed)).link(completed),
            Figure::new(names[1], format_with_commas(total.failed)).link(Some(errors)),
        ]),
        chart(cx.t("분당 완료한 트리거", "Triggers completed per minute"), Tone::Good, |step| step.completed),
        chart(cx.t("분당 실패한 시도", "Failed attempts per minute"), Tone::Bad, |step| step.failed),
        chart(cx.t("대기 중인 트리거", "Triggers waiting"), Tone::Plain, |step| step.waiting),
        Block::Details(label.into(), vec![Block::table(label, headers, rows.values().rev().map(row), "")]),
    ]
}

fn executor_table(cx: &Cx, activity: &GetTopicActivityResponse) -> Block {
    let partitions = cx.node().partitions().len();
    let row = |executor: &TopicExecutor| {
        [
            Cell::Id(executor.name.clone()),
            match executor.draining {
                true => cx.badge(Tone::Warning, "종료 중", "Stopping"),
                false => cx.badge(Tone::Good, "연결됨", "Connected"),
            },
            Cell::text(if executor.polls { cx.t("폴링", "Polling") } else { cx.t("스트림", "Stream") }),
            Cell::number(executor.outstanding),
            Cell::Number(Tone::Plain, format!("{} / {partitions}", executor.partitions)),
        ]
    };
    let headers = [
        cx.t("실행기", "Executor"),
        cx.t("상태", "State"),
        cx.t("연결 방식", "Connection"),
        cx.t("실행 중", "Running"),
        cx.t("파티션", "Partitions"),
    ];
    let empty = match activity.partial {
        true => cx.t("실행기를 확인할 수 없습니다.", "The executors are unknown."),
        false => cx.t("연결된 실행기가 없습니다.", "No executor is connected."),
    };
    Block::table(cx.t("실행기", "Executors"), headers, activity.executors.iter().map(row), empty)
}

fn setting_facts(cx: &Cx, topic: &Topic) -> Block {
    let limits = topic.limits.unwrap_or_default();
    let retry = limits.retry.unwrap_or_default();
    let limit =
        |value: u64, text: String| Cell::Text(if value == 0 { cx.t("무제한", "No limit").into() } else { text });
    let duration = |duration| cx.format_duration(duration_ms(duration));
    let rate = u64::from(limits.rate_per_second());
    let concurrency = u64::from(limits.max_concurrency());
    let per_second = format_with_commas(rate);
    let initial_backoff = duration(retry.initial_backoff);
    let max_backoff = duration(retry.max_backoff);
    let deadline = limits.skip_when_later_than.map(|deadline| duration(Some(deadline))).unwrap_or_default();
    let retention = duration(limits.retention);
    let retention = tr!(
        cx,
        "{retention}. 이미 종료된 트리거는 종료 당시의 보존 기간을 따릅니다.",
        "{retention}. An ended trigger keeps the retention that was set when it ended."
    );
    let history = match limits.history() {
        HistoryLevel::Unspecified => "",
        HistoryLevel::None => cx.t("none: 결과만 보관", "none: only the outcome is kept"),
        HistoryLevel::Labels => cx.t("labels: 레이블과 실패 보관", "labels: labels and failures are kept"),
        HistoryLevel::Full => cx.t("full: 레이블, 실패, 페이로드 보관", "full: labels, failures and payloads are kept"),
    };
    Block::non_empty_facts([
        (cx.t("속도 제한", "Rate limit"), limit(rate, tr!(cx, "초당 {per_second}개", "{per_second} a second"))),
        (cx.t("동시 실행 제한", "Concurrency limit"), limit(concurrency, format_with_commas(concurrency))),
        (cx.t("허용 지연(목표)", "Lateness target"), Cell::Text(duration(topic.target))),
        (cx.t("기본 기한", "Default deadline"), Cell::Text(deadline)),
        (cx.t("최대 시도 횟수", "Maximum attempts"), Cell::Text(format_with_commas(retry.max_attempts.into()))),
        (
            cx.t("재시도 간격", "Delay before a retry"),
            Cell::Text(tr!(
                cx,
                "처음 {initial_backoff}, 최대 {max_backoff}",
                "{initial_backoff} at first, at most {max_backoff}"
            )),
        ),
        (cx.t("리스", "Lease"), Cell::Text(duration(limits.lease))),
        (
            cx.t("최대 실행 시간", "Maximum run time"),
            limit(duration_ms(limits.max_run_time), duration(limits.max_run_time)),
        ),
        (cx.t("보존 기간", "Retention"), Cell::Text(retention)),
        (cx.t("이력 수준", "History level"), Cell::text(history)),
    ])
}
