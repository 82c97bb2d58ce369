//! Shows the verdict, which predicts whether the work of the next 24 hours will start on time: each finding with its
//! remedy, and the peaks of due work.
//!
//! A **finding** is a reason why work will or may be late. A certain one is a **problem**, and an uncertain one a
//! **doubt**. A topic's **target** is the lateness that it accepts. A **peak** is work of one topic that is due closely
//! together.

use input::number::format_with_commas;
use node::error::Error;
use proto::admin::v1::{Alarm, AlarmKind, StatusResponse};
use proto::v1::{Finding, FindingKind, GetVerdictResponse, Peak};

use super::alarms::alarm_line;
use crate::context::Cx;
use crate::format::{OptionalTime, duration_ms, from_proto_time, to_proto_time};
use crate::view::{Block, Cell, Link, Notice, NoticeLine, Section, Tone};

/// The limit on the listed findings of each kind.
const FINDINGS_SHOWN_MAX: usize = 20;

/// Returns the sections of the verdict and of its peaks. `status` is `None` if the API key is limited to some
/// namespaces.
pub fn verdict_and_peak_sections(
    cx: &Cx,
    verdict: Result<GetVerdictResponse, Error>,
    status: Option<&Result<StatusResponse, Error>>,
) -> [Section; 2] {
    let is_overload = |alarm: &&Alarm| matches!(alarm.kind(), AlarmKind::Overload | AlarmKind::NamespaceFillsDisk);
    let mut problems = Vec::new();
    if let Some(Ok(status)) = status {
        for alarm in status.alarm_details.iter().chain(status.review_alarm_details.iter().filter(is_overload)) {
            problems.push(NoticeLine::new(alarm_line(cx, alarm).text, cluster_link(cx)));
        }
    }
    let failed_check = |error: &Error| {
        let why = cx.error_notice(error).title;
        NoticeLine::new(tr!(cx, "확인할 수 없습니다: {why}.", "The check has failed. {why}."), cluster_link(cx))
    };
    let error = verdict.as_ref().err().or(status.and_then(|status| status.as_ref().err()));
    let mut doubts = Vec::from_iter(error.map(failed_check));
    let verdict = verdict.unwrap_or_default();
    let format_total = |lines: &[NoticeLine], findings: &[Finding], noun| {
        cx.format_count_with_unit((lines.len() + findings.len()) as u64, "건", noun)
    };
    let problem_count = format_total(&problems, &verdict.problems, "problem");
    let doubt_count = format_total(&doubts, &verdict.doubts, "doubt");
    // The last argument is `is_certain`.
    problems.extend(finding_lines(cx, &verdict.problems, true));
    doubts.extend(finding_lines(cx, &verdict.doubts, false));

    let mut notices = Vec::new();
    let doubt_title = match problems.is_empty() {
        true => tr!(cx, "불확실: 확인할 사항 {doubt_count}", "Uncertain: {doubt_count}"),
        false => tr!(cx, "그 밖에 확인할 사항 {doubt_count}", "Also {doubt_count}"),
    };
    if !problems.is_empty() {
        let title = tr!(cx, "준비되지 않음: 문제 {problem_count}", "Not ready: {problem_count}");
        notices.push(Notice::new(Tone::Bad, title, problems).into());
    }
    if !doubts.is_empty() {
        notices.push(Notice::new(Tone::Warning, doubt_title, doubts).into());
    }
    if notices.is_empty() {
        let work = cx.t(
            "앞으로 24시간 동안의 모든 작업이 목표 시간 안에 시작될 것으로 예상됩니다.",
            "All work of the next 24 hours is expected to start within its target.",
        );
        let alarms = match status {
            Some(Ok(status)) if !status.review_alarms.is_empty() => {
                cx.t("검토가 필요한 선물이나 주문이 있습니다.", "Gifts or orders need manual review.")
            }
            Some(_) => cx.t("경보가 없습니다.", "There is no alarm."),
            None => cx.t("이 키로는 경보를 볼 수 없습니다.", "This key does not see alarms."),
        };
        notices.push(Notice::new(Tone::Good, cx.t("준비 완료", "Ready"), [format!("{work} {alarms}")]).into());
    }
    // `unjudged` is blocked work, whose start cannot be predicted.
    if !verdict.unjudged.is_empty() {
        let title = cx.t("판정 제외", "Not judged");
        notices.push(Notice::new(Tone::Plain, title, finding_lines(cx, &verdict.unjudged, false)).into());
    }
    // `as_of` is missing only if the call has failed.
    let peaks = Section::new(cx.t("피크", "Peaks"), vec![peak_table(cx, &verdict.peaks, verdict.as_of.is_some())]);
    [Section::new("", notices).without_border().refresh_id("verdict"), peaks.refresh_id("peaks")]
}

/// Returns the problems and doubts of one topic, for its own page.
pub fn topic_findings(cx: &Cx, verdict: &GetVerdictResponse, topic: &str) -> Vec<NoticeLine> {
    let findings = verdict
        .problems
        .iter()
        .map(|finding| (finding, true))
        .chain(verdict.doubts.iter().map(|finding| (finding, false)));
    let without_self_link = |(finding, is_certain): (&Finding, bool)| {
        let mut line = finding_line(cx, finding, is_certain);
        line.link.take_if(|link| link.href.starts_with("topic?"));
        line
    };
    findings.filter(|(finding, _)| !topic.is_empty() && finding.topic == topic).map(without_self_link).collect()
}

fn cluster_link(cx: &Cx) -> Option<Link> {
    cx.link_if_permitted(cx.t("클러스터 보기", "Show cluster"), "cluster", &[])
}

fn finding_lines(cx: &Cx, findings: &[Finding], is_certain: bool) -> Vec<NoticeLine> {
    let more = findings.len().saturating_sub(FINDINGS_SHOWN_MAX);
    let rest = (more > 0).then(|| tr!(cx, "그 밖에 {more}건이 더 있습니다.", "There are {more} more.").into());
    findings.iter().take(FINDINGS_SHOWN_MAX).map(|finding| finding_line(cx, finding, is_certain)).chain(rest).collect()
}

fn qualified_topic(cx: &Cx, namespace: &str, topic: &str) -> String {
    if namespace == cx.namespace { topic.to_owned() } else { format!("{namespace}/{topic}") }
}

fn finding_line(cx: &Cx, finding: &Finding, is_certain: bool) -> NoticeLine {
    let Finding { namespace, topic, count, error, trigger_id, .. } = finding;
    let name = qualified_topic(cx, namespace, topic);
    let work = cx.format_trigger_count(*count);
    let late_by = cx.format_duration(duration_ms(finding.late_by));
    let target = cx.format_duration(duration_ms(finding.target));
    let limit = match finding.limit {
        limit if limit >= 10.0 => format_with_commas(limit.round() as u64),
        limit => ((limit * 100.0).round() / 100.0).to_string(),
    };
    let late = lateness_text(cx, finding, is_certain);
    // Each link below uses only the leading parameters that its screen needs.
    let params = [("ns", namespace.as_str()), ("topic", topic), ("blocked", "yes")];
    let topic_link = || cx.link_if_permitted(cx.t("토픽 보기", "Show topic"), "topic", &params[..2]);
    let (text, link) = match finding.kind() {
        FindingKind::Paused => (
            tr!(cx, "{name}: {work}가 예정되어 있지만 일시 중지 상태입니다.", "{name} expects {work}, and is paused."),
            cx.resume_link(&finding.pause.clone().unwrap_or_default(), namespace, topic),
        ),
        FindingKind::NoExecutor if is_certain => {
            let text = tr!(
                cx,
                "{name}: {work}가 예정되어 있지만 실행기가 없습니다.",
                "{name} expects {work}, and has no executor."
            );
            return NoticeLine { link: topic_link(), ..cx.start_executor_advice(&text, namespace, topic) };
        }
        FindingKind::NoExecutor => (
            tr!(
                cx,
                "{name}: {work}에 실행기가 필요할 수 있지만 지금은 연결되어 있지 않습니다.",
                "{name} may need an executor for {work}, and none is connected now."
            ),
            topic_link(),
        ),
        FindingKind::MissingOption => (
            tr!(
                cx,
                "{name}: {work}가 예정되어 있지만 {error} 설정이 없는 노드가 있습니다.",
                "{name} expects {work}, and {error} is not set on a node."
            ),
            cluster_link(cx),
        ),
        FindingKind::RateLimit => (
            tr!(
                cx,
                "{name}: 초당 {limit}개의 속도 제한 때문에 {late}",
                "{name} is limited to {limit} a second, so {late}"
            ),
            cx.link_if_permitted(cx.t("속도 변경", "Change rate"), "rate", &params[..2]).or_else(topic_link),
        ),
        FindingKind::ConcurrencyLimit => (
            tr!(
                cx,
                "{name}: 동시 실행이 {limit}개로 제한되어 {late}",
                "{name} is limited to {limit} at a time, so {late}"
            ),
            topic_link(),
        ),
        FindingKind::SlowExecutors => (
            tr!(
                cx,
                "{name}: 실행기의 최근 속도가 초당 {limit}개여서 {late}",
                "The executors of {name} have recently done {limit} a second, so {late}"
            ),
            topic_link(),
        ),
        FindingKind::UnknownSpeed => (
            tr!(
                cx,
                "{name}: 실행기가 충분히 빠른지 아직 확인되지 않아 {late}",
                "The executors of {name} have not shown yet that they are fast enough, so {late}"
            ),
            topic_link(),
        ),
        FindingKind::Late => (
            tr!(
                cx,
                "{name}: {work}가 대기 중이고, 가장 오래된 작업은 {late_by} 동안 기다렸습니다. 목표는 {target}입니다.",
                "{name} has {work} waiting, the oldest for {late_by}. Its target is {target}."
            ),
            topic_link(),
        ),
        FindingKind::Failing => (
            tr!(
                cx,
                "{name}: 최근 시도가 {count}번 실패했습니다. {error}",
                "{name} has failed {count} of its latest attempts. {error}"
            ),
            topic_link(),
        ),
        FindingKind::KeepsFailing => (
            tr!(
                cx,
                "{name}: {work}가 8번 이상 실패하고 계속 재시도되고 있습니다. {error}",
                "{name} is still retrying {work} after 8 or more failures. {error}"
            ),
            cx.link_if_permitted(
                cx.t("재시도 보기", "Show retries"),
                "triggers",
                &[params[0], params[1], ("state", "RETRYING")],
            ),
        ),
        FindingKind::UnknownExecutors => (
            tr!(
                cx,
                "{name}: 리더가 방금 바뀌었거나 폴링 워커가 너무 많아 실행기를 확인할 수 없습니다.",
                "The executors of {name} are unknown: a leader is new, or there are too many polling workers to list."
            ),
            topic_link(),
        ),
        FindingKind::HeldBackSlots => (
            tr!(
                cx,
                "{name}: 리더가 바뀌기 전의 작업이 실행 중일 수 있어, 동시 실행 {limit}개 중 {count}개를 최대 {late_by} 동안 쓰지 않습니다.",
                "{name} leaves {count} of its {limit} concurrency slots unused for up to {late_by}, because jobs from \
                 before a change of leader may still run."
            ),
            topic_link(),
        ),
        FindingKind::FailingProvider if !is_certain => (
            tr!(
                cx,
                "{namespace}: 최근 하루 사이에 템플릿이나 채널이 거부되어({error}) 발송 비용이 늘 수 있습니다.",
                "A template or channel of {namespace} was rejected within a day ({error}), so messages may cost more."
            ),
            None,
        ),
        FindingKind::FailingProvider => (
            tr!(
                cx,
                "{namespace}: 외부 업체 호출이 실패하고 있습니다({error}).",
                "A provider fails for {namespace} ({error})."
            ),
            cluster_link(cx),
        ),
        FindingKind::UnknownRecovery => (
            tr!(
                cx,
                "{name}: 실패한 작업이 있고, 그 뒤의 성공은 확인되지 않았습니다.",
                "{name} has failed work, and no later success is known."
            ),
            topic_link(),
        ),
        FindingKind::StuckSeries => (
            tr!(
                cx,
                "{name}: {trigger_id} 작업이 {late_by} 동안 끝나지 않아 시리즈가 {count}회 실행되지 못했습니다.",
                "{name}: {trigger_id} has not ended for {late_by}, so its series has not run {count} of its occurrences."
            ),
            cx.link_if_permitted(cx.t("트리거 보기", "Show trigger"), "trigger", &[params[0], ("id", trigger_id)]),
        ),
        FindingKind::ReplacedRuns => (
            tr!(
                cx,
                "{name}: {trigger_id} 이전의 실행 {count}회가 성공하지 못하고 대체되었습니다.",
                "{name}: {count} runs before {trigger_id} were replaced without a success."
            ),
            cx.link_if_permitted(cx.t("트리거 보기", "Show trigger"), "trigger", &[params[0], ("id", trigger_id)]),
        ),
        FindingKind::DeadLetter => (
            tr!(
                cx,
                "{name}: 데드 레터 {count}개가 다른 작업을 막고 있습니다.",
                "{name} blocks other work with {count} of its dead letters."
            ),
            cx.link_if_permitted(cx.t("데드 레터", "Dead letters"), "dead-letters", &params[..2]),
        ),
        FindingKind::Blocked => (
            match is_certain {
                true => {
                    tr!(
                        cx,
                        "{name}: {work} 차단, 최대 {late_by} 지연.",
                        "{name} has {work} blocked, the oldest for {late_by}."
                    )
                }
                false => {
                    tr!(cx, "{name}: {work} 차단, 시작 시각 미정.", "{name} has {work} blocked, with an unknown start.")
                }
            },
            cx.link_if_permitted(cx.t("트리거 보기", "Show triggers"), "triggers", &params),
        ),
        FindingKind::Unavailable | FindingKind::Unspecified if topic.is_empty() => (
            cx.t(
                "응답하지 않는 노드가 있어 일부 작업을 확인할 수 없습니다.",
                "Some work cannot be checked, because a node does not respond.",
            )
            .to_owned(),
            cluster_link(cx),
        ),
        FindingKind::Unavailable | FindingKind::Unspecified => (
            tr!(
                cx,
                "{name}: 일부 시리즈의 실행 시각을 계산할 수 없습니다.",
                "The dates of some series of {name} cannot be calculated."
            ),
            cx.link_if_permitted(cx.t("시리즈 보기", "Show series"), "series", &params[..1]),
        ),
    };
    NoticeLine::new(text, link)
}

/// Returns the clause that states how much work will miss its target, and by how long.
fn lateness_text(cx: &Cx, finding: &Finding, is_certain: bool) -> String {
    let work = cx.format_trigger_count(finding.count);
    let at = cx.format_time(finding.at);
    let late_by = cx.format_duration(duration_ms(finding.late_by));
    let target = cx.format_duration(duration_ms(finding.target));
    match (is_certain, finding.late_by) {
        (true, _) => tr!(
            cx,
            "{at}부터 {work}가 목표({target})를 넘깁니다. 마지막 작업은 {late_by} 이상 늦습니다.",
            "{work} from {at} will miss the target of {target}. The last will be at least {late_by} late."
        ),
        (false, Some(_)) => tr!(
            cx,
            "{at}부터 {work}가 목표({target})를 넘길 수 있습니다. 최대 {late_by} 늦을 수 있습니다.",
            "{work} from {at} may miss the target of {target}, and be up to {late_by} late."
        ),
        (false, None) => tr!(
            cx,
            "{at}부터 {work}가 목표({target})를 넘길 수 있습니다.",
            "{work} from {at} may miss the target of {target}."
        ),
    }
}

fn peak_table(cx: &Cx, peaks: &[Peak], is_known: bool) -> Block {
    let headers = [
        cx.t("토픽", "Topic"),
        cx.t("시작", "Start"),
        cx.t("트리거", "Triggers"),
        cx.t("예상 종료", "Expected finish"),
        cx.t("근거", "Basis"),
    ];
    let empty = match is_known {
        true => cx.t("앞으로 24시간 동안 피크가 없습니다.", "There is no peak in the next 24 hours."),
        false => cx.t("피크를 확인할 수 없습니다.", "The peaks are unknown."),
    };
    Block::table(cx.t("피크", "Peaks"), headers, peaks.iter().map(|peak| peak_row(cx, peak)), empty)
}

fn peak_row(cx: &Cx, peak: &Peak) -> [Cell; 5] {
    let from = cx.format_time_for_input(peak.start);
    let not_before = cx.format_time(round_up_to_second(peak.not_before));
    let params = [("ns", peak.namespace.as_str()), ("topic", &peak.topic), ("from", &from)];
    let finish = match (from_proto_time(peak.start), from_proto_time(peak.finish)) {
        (Some(start), Some(finish)) => {
            let seconds = finish.duration_since(start).as_secs_f64().ceil().max(1.0) as u64;
            format!("{} ({})", cx.format_time(round_up_to_second(peak.finish)), cx.format_duration(seconds * 1_000))
        }
        _ if peak.not_before.is_some() => tr!(cx, "빨라도 {not_before}", "Not before {not_before}"),
        _ => cx.t("알 수 없음", "Unknown").to_owned(),
    };
    // The factor that limits how fast the peak is worked off.
    let bottleneck = match peak.bound() {
        FindingKind::Paused => cx.t("일시 중지", "Paused"),
        FindingKind::NoExecutor => cx.t("연결된 실행기 없음", "It has no executor"),
        FindingKind::RateLimit => cx.t("속도 제한", "Rate limit"),
        FindingKind::ConcurrencyLimit => cx.t("동시 실행 제한", "Concurrency limit"),
        FindingKind::SlowExecutors => cx.t("실행기의 최근 속도", "Recent speed"),
        FindingKind::UnknownSpeed => cx.t("속도가 아직 확인되지 않음", "Speed not shown yet"),
        FindingKind::FailingProvider => cx.t("외부 업체 호출 실패", "A provider fails"),
        _ => cx.t("일부 작업을 확인할 수 없음", "Some work is unknown"),
    };
    [
        cx.linked_id_cell(&qualified_topic(cx, &peak.namespace, &peak.topic), "topic", &params[..2]),
        cx.time_cell(peak.start),
        cx.link_if_permitted(format_with_commas(peak.count), "triggers", &params)
            .map_or(Cell::number(peak.count), Cell::NumberLink),
        Cell::NoWrap(finish),
        Cell::text(bottleneck),
    ]
}

fn round_up_to_second(at: OptionalTime) -> OptionalTime {
    to_proto_time(
        from_proto_time(at)?
            .round(jiff::TimestampRound::new().smallest(jiff::Unit::Second).mode(jiff::RoundMode::Ceil))
            .ok()?,
    )
}
