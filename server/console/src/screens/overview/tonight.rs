//! The overview page, called Tonight: the verdict on the next 24 hours, what is due, the state of each topic, and what
//! was late.

use std::collections::BTreeMap;

use futures::future::OptionFuture;
use input::number::format_with_commas;
use jiff::SignedDuration;
use node::error::Error;
use node::validate::INTERNAL_NAME_PREFIX;
use proto::admin::v1::{LateCause, LateTrigger, ListLateRequest, StatusRequest};
use proto::gift::v1::SummarizeGiftsRequest;
use proto::v1::{
    Finding, ForecastResponse, GetVerdictRequest, ListBacklogRequest, ListBacklogResponse, ListTopicsRequest, Topic,
    TopicBacklog, TopicDemand,
};

use super::counts::{self, CountKind};
use super::forecast::{self, Resolution};
use super::{topic, verdict};
use crate::commerce_use;
use crate::context::Cx;
use crate::format::{duration_ms, from_proto_time, join_details, to_proto_time};
use crate::view::{Block, Cell, Figure, Link, Page, ScreenResult, Section, Tone};

const LATE_TRIGGERS_SHOWN: u32 = 10;

pub async fn show(cx: &Cx) -> ScreenResult {
    let sees_all_namespaces = cx.sees_all_namespaces();
    // `*` means all namespaces, and an empty one means that of the page.
    let scope = if sees_all_namespaces { "*" } else { "" };
    let (verdict, status, by_minute, by_second, late, backlog, topics, is_commerce_unused) = tokio::join!(
        cx.call_cached(GetVerdictRequest { namespace: scope.into() }),
        OptionFuture::from(sees_all_namespaces.then(|| cx.call_cached(StatusRequest {}))),
        OptionFuture::from(sees_all_namespaces.then(|| cx.call_cached(Resolution::Minute.forecast_request()))),
        OptionFuture::from(sees_all_namespaces.then(|| cx.call_cached(Resolution::Second.forecast_request()))),
        OptionFuture::from(
            // Node 0 means all nodes.
            sees_all_namespaces.then(|| cx.call_cached(ListLateRequest {
                node: 0,
                limit: LATE_TRIGGERS_SHOWN,
                only_past_target: true
            }))
        ),
        cx.call_cached(ListBacklogRequest { namespace: scope.into(), ..Default::default() }),
        cx.call_cached(ListTopicsRequest::default()),
        commerce_use::is_unused(cx),
    );
    // `unconfirmed` lists the partitions that did not answer. Without them, the sums would be too low.
    let backlog = backlog.and_then(|backlog| match backlog.unconfirmed.first() {
        Some(partition) => Err(Error::NoQuorum { partition: *partition, reason: "its leader did not answer".into() }),
        None => Ok(backlog),
    });
    let figures =
        backlog.clone().and_then(|backlog| Ok(vec![summary_figures(cx, by_minute.clone().transpose()?, &backlog)]));
    let problems = verdict.as_ref().map_or(&[][..], |verdict| &verdict.problems);
    let demands = verdict.as_ref().map_or(&[][..], |verdict| &verdict.demands);
    let table = topics.and_then(|list| Ok(vec![topic_table(cx, &list.topics, &backlog?, problems, demands)]));
    let [verdict, peaks] = verdict::verdict_and_peak_sections(cx, verdict, status.as_ref());
    // A page refresh matches each section with its new version by its `refresh_id`. The figures have no title.
    let mut sections = vec![
        verdict,
        cx.section_or_error("", figures).without_border().refresh_id("figures"),
        peaks,
        cx.section_or_error(cx.t("토픽", "Topics"), table).refresh_id("topics"),
    ];
    if let Some((by_minute, by_second)) = by_minute.zip(by_second) {
        let zone = cx.zone_name();
        let namespace = &cx.namespace;
        let note = tr!(
            cx,
            "모든 네임스페이스, {zone} 기준. 링크는 네임스페이스 {namespace}의 목록을 엽니다.",
            "All namespaces, in {zone}. Links open the lists of the namespace {namespace}."
        );
        // `index` is the chart's position among the sections.
        for (index, id, title, resolution, forecast) in [
            (2, "day", cx.t("앞으로 24시간, 분 단위", "The next 24 hours, by minute"), Resolution::Minute, by_minute),
            (
                5,
                "seconds",
                cx.t("앞으로 24분, 초 단위", "The next 24 minutes, by second"),
                Resolution::Second,
                by_second,
            ),
        ] {
            let blocks = forecast.map(|forecast| forecast::chart_and_table(cx, &forecast, resolution));
            sections.insert(index, cx.section_or_error(title, blocks).note(&note).refresh_id(id));
        }
    }
    if let Some(late) = late {
        let table = late.map(|late| vec![late_table(cx, &late.triggers)]);
        sections.push(cx.section_or_error(cx.t("최근 지연", "Recently late"), table).refresh_id("late"));
    }
    let page = Page::new(cx.t("오늘 밤", "Tonight"), sections).actions([
        cx.link_if_permitted(cx.t("오늘과 내일의 선물", "Gifts of today and tomorrow"), "gifts-today", &[])
            .filter(|_| !is_commerce_unused),
        cx.link_if_permitted(cx.t("네임스페이스 중지", "Pause namespace"), "pause", &[]).map(Link::with_bad_tone),
        cx.link_if_permitted(cx.t("전체 중지", "Pause all"), "pause", &[("all", "yes")])
            .map(Link::with_bad_tone)
            .filter(|_| sees_all_namespaces),
    ]);
    Ok(cx.auto_refreshing_page(page))
}

/// Returns the row of key numbers. The forecast covers all namespaces. The other numbers cover only the page's
/// namespace, like the lists to which they link.
fn summary_figures(cx: &Cx, day_forecast: Option<ForecastResponse>, backlog: &ListBacklogResponse) -> Block {
    let (this_namespace, other_namespaces): (Vec<_>, Vec<_>) =
        backlog.topics.iter().partition(|entry| entry.namespace == cx.namespace);

    let mut figures = Vec::new();
    if let Some(day) = day_forecast {
        figures.extend(forecast_figures(cx, &day, &other_namespaces));
    }
    let figure = |count: CountKind, counter: fn(&TopicBacklog) -> u64, note: String| {
        let [this_namespace, others] =
            [&this_namespace, &other_namespaces].map(|topics| topics.iter().copied().map(counter).sum::<u64>());
        let others = (others > 0).then(|| format_with_commas(others));
        let others = others.map(|count| tr!(cx, "다른 네임스페이스에 {count}", "{count} in other namespaces"));
        // With an empty topic, the figure links to the list of the whole namespace.
        count.figure(cx, "", this_namespace).remark(join_details([note, others.unwrap_or_default()]))
    };
    let running = format_with_commas(this_namespace.iter().map(|entry| entry.outstanding).sum());
    figures.extend([
        figure(CountKind::Waiting, |entry| entry.waiting, tr!(cx, "실행 중 {running}", "{running} running")),
        figure(CountKind::Retrying, |entry| entry.retrying, String::new()),
        figure(CountKind::DeadLetters, |entry| entry.dead_lettered, String::new()),
    ]);
    Block::figures(figures)
}

fn forecast_figures(cx: &Cx, day_forecast: &ForecastResponse, other_namespaces: &[&TopicBacklog]) -> [Figure; 2] {
    let namespace = &cx.namespace;
    let scope = match other_namespaces.is_empty() {
        true => String::new(),
        false => {
            tr!(cx, "모든 네임스페이스 합계, 목록은 {namespace}만", "all namespaces; the list shows {namespace}")
        }
    };
    let [from, to] =
        [0, 24].map(|hours| cx.format_time_for_input(to_proto_time(cx.now() + SignedDuration::from_hours(hours))));
    // A cell of the forecast is one minute, and `beyond` counts the triggers that are due after the last cell.
    let due = format_with_commas(day_forecast.cells.iter().map(|cell| cell.count).sum());
    let later = format_with_commas(day_forecast.beyond);
    let busiest = day_forecast.cells.iter().rev().max_by_key(|cell| cell.count);
    let at = busiest.and_then(|cell| {
        let start = from_proto_time(cell.start)?;
        Some(format!(
            "{}, {}",
            Resolution::Minute.format_time(cx, start),
            cx.format_relative_time(to_proto_time(start.max(cx.now())))
        ))
    });
    // A link's arguments are its text, a screen and its parameters. The link of a figure needs no text of its own.
    [
        Figure::new(cx.t("24시간 내 예정", "Due in 24 hours"), due)
            .remark(join_details([tr!(cx, "그 이후 {later}", "{later} later"), scope.clone()]))
            .link(cx.link_if_permitted("", "triggers", &[("from", &from), ("to", &to)])),
        Figure::new(cx.t("가장 바쁜 1분", "Busiest minute"), format_with_commas(busiest.map_or(0, |cell| cell.count)))
            .remark(join_details([at.unwrap_or_default(), scope]))
            .link(busiest.and_then(|cell| Resolution::Minute.trigger_list_link(cx, cell))),
    ]
}

fn topic_table(
    cx: &Cx,
    topics: &[Topic],
    backlog: &ListBacklogResponse,
    problems: &[Finding],
    demands: &[TopicDemand],
) -> Block {
    let demands: BTreeMap<_, _> = demands.iter().map(|entry| ((&entry.namespace, &entry.topic), entry)).collect();
    let unknown = || Cell::Number(Tone::Muted, cx.t("알 수 없음", "unknown").into());
    let backlogs: BTreeMap<_, _> =
        backlog.topics.iter().map(|entry| ((&entry.namespace, &entry.topic), entry)).collect();
    let row = |topic: &Topic| {
        let name = topic.name.as_str();
        let empty_backlog = TopicBacklog::default();
        let backlog = backlogs.get(&(&topic.namespace, &topic.name)).copied().unwrap_or(&empty_backlog);
        let counts = topic.counts.unwrap_or_default();
        let params = [("topic", name)];
        let rate = topic.limits.as_ref().map(|limits| limits.rate_per_second()).filter(|rate| *rate > 0);
        let pause_or_resume_link = match topic.paused {
            true => cx.link_if_permitted(cx.t("재개", "Resume"), "resume", &params),
            false => cx.link_if_permitted(cx.t("중지", "Pause"), "pause", &params),
        };
        let executors =
            cx.link_if_permitted("", "topic", &params).map(|link| Link { href: link.href + "#executors", ..link });
        [
            cx.linked_id_cell(name, "topic", &params),
            topic::state_badge(cx, topic, backlog, problems),
            CountKind::Scheduled.cell(cx, name, counts.scheduled),
            CountKind::Blocked.cell(cx, name, counts.blocked),
            CountKind::Waiting.cell(cx, name, backlog.waiting),
            CountKind::Retrying.cell(cx, name, backlog.retrying),
            CountKind::DeadLetters.cell(cx, name, backlog.dead_lettered),
            match backlog.has_unlisted_executors() {
                true => unknown(),
                false => counts::linked_count_cell(cx, backlog.executors.into(), Tone::Plain, executors),
            },
            match demands.get(&(&topic.namespace, &topic.name)) {
                Some(demand) => demand.handlers.map_or_else(unknown, Cell::number),
                None => Cell::Number(Tone::Muted, String::new()),
            },
            rate.map_or_else(|| Cell::Number(Tone::Muted, cx.t("무제한", "none").into()), Cell::number),
            Cell::text(input::text::truncate_to_code_points(&backlog.last_error, 120)),
            Cell::row_action_buttons(
                name,
                [pause_or_resume_link, cx.link_if_permitted(cx.t("속도", "Rate"), "rate", &params)],
            ),
        ]
    };
    let headers = [
        cx.t("토픽", "Topic"),
        cx.t("상태", "State"),
        CountKind::Scheduled.name(cx),
        CountKind::Blocked.name(cx),
        CountKind::Waiting.name(cx),
        CountKind::Retrying.name(cx),
        CountKind::DeadLetters.name(cx),
        cx.t("실행기", "Executors"),
        cx.t("필요 핸들러", "Handlers needed"),
        cx.t("초당 제한", "Rate limit"),
        cx.t("최근 오류", "Last error"),
        cx.t("작업", "Actions"),
    ];
    let empty = cx.t(
        "아직 토픽이 없습니다. 첫 트리거를 예약하면 토픽이 생깁니다.",
        "There are no topics yet. The first trigger creates its topic.",
    );
    Block::table(
        cx.t("토픽", "Topics"),
        headers,
        topics.iter().filter(|topic| !topic.name.starts_with(INTERNAL_NAME_PREFIX)).map(row),
        empty,
    )
}

fn late_table(cx: &Cx, triggers: &[LateTrigger]) -> Block {
    let headers = [
        cx.t("트리거", "Trigger"),
        cx.t("토픽", "Topic"),
        cx.t("예정 시각", "Due"),
        cx.t("지연", "Late by"),
        cx.t("원인", "Cause"),
    ];
    Block::table(
        cx.t("지연된 트리거", "Late triggers"),
        headers,
        triggers.iter().map(|late| late_row(cx, late)),
        cx.t("목표를 넘긴 트리거가 없습니다.", "No trigger has missed its target."),
    )
}

fn late_row(cx: &Cx, late: &LateTrigger) -> [Cell; 5] {
    let cause = match late.cause() {
        _ if late.detail == "paused" => cx.t("일시 중지", "Pause"),
        _ if late.detail == "rate" => cx.t("속도 제한", "Rate limit"),
        _ if late.detail == "concurrency" => cx.t("동시 실행 제한", "Concurrency limit"),
        _ if late.detail == "no executor" => cx.t("실행기 없음", "No executor"),
        LateCause::NoLeader => cx.t("리더 없음", "No leader"),
        LateCause::Consensus => cx.t("복제 지연", "Slow replication"),
        LateCause::DispatchQueue | LateCause::Unspecified => cx.t("전달 대기열", "Dispatch queue"),
        LateCause::RateLimit => cx.t("중지 또는 제한", "Pause or limit"),
        LateCause::NoCredit => cx.t("여유 있는 실행기 없음", "No free executor"),
        LateCause::Executor => cx.t("느린 실행 또는 재시도", "Slow or retried work"),
    };
    [
        cx.linked_id_cell(&late.id, "trigger", &[("ns", &late.namespace), ("id", &late.id)]),
        match late.topic.starts_with(INTERNAL_NAME_PREFIX) {
            true => Cell::Id(late.topic.clone()),
            false => cx.linked_id_cell(&late.topic, "topic", &[("ns", &late.namespace), ("topic", &late.topic)]),
        },
        cx.time_cell(late.due),
        Cell::NoWrap(cx.format_duration(duration_ms(late.late))),
        Cell::text(cause),
    ]
}

/// Counts the gifts of today and tomorrow. That reads each of them, so the page does not refresh itself.
pub async fn show_gift_summary(cx: &Cx) -> ScreenResult {
    let today = cx.now().to_zoned(cx.zone.clone()).date();
    let start_of_day = |days: i64| {
        to_proto_time(today.saturating_add(jiff::Span::new().days(days)).to_zoned(cx.zone.clone()).ok()?.timestamp())
    };
    let mut sections = Vec::new();
    for (day, title) in [(0, cx.t("오늘", "Today")), (1, cx.t("내일", "Tomorrow"))] {
        let mut request = SummarizeGiftsRequest {
            send_from: start_of_day(day),
            send_to: start_of_day(day + 1),
            ..Default::default()
        };
        let mut sums = [0; 7];
        loop {
            let page = cx.call_unaudited(request.clone()).await?;
            // `due` counts the paid gifts whose send time has not come yet, and `waiting` the unsent ones whose time
            // has come.
            let counts =
                [page.due, page.waiting, page.sent, page.unknown, page.failed, page.cancelled, page.pending_payment];
            sums.iter_mut().zip(counts).for_each(|(sum, count)| *sum += count);
            request.page_token = page.next_page_token;
            if request.page_token.is_empty() {
                break;
            }
        }
        let [from, to] = [day, day + 1].map(|day| cx.format_time_for_input(start_of_day(day)));
        let sends_link =
            || cx.link_if_permitted("", "triggers", &[("topic", "gift.send"), ("from", &from), ("to", &to)]);
        let kinds = [
            (cx.t("발송 예정", "To be sent"), sends_link()),
            (cx.t("발송 대기", "Waiting"), sends_link()),
            (cx.t("발송됨", "Sent"), None),
            (cx.t("발송 여부 불명", "Send unknown"), cx.link_if_permitted("", "attention", &[])),
            (cx.t("실패", "Failed"), None),
            (cx.t("취소됨", "Cancelled"), None),
            (cx.t("결제 대기", "Payment pending"), None),
        ];
        let figures = kinds
            .into_iter()
            .zip(sums)
            .map(|((name, link), sum)| Figure::new(name, format_with_commas(sum)).link(link));
        let from = cx.format_time(start_of_day(day));
        let to = cx.format_time(start_of_day(day + 1));
        sections
            .push(Section::new(title, vec![Block::figures(figures)]).note(format!("{from} – {to}")).without_border());
    }
    Ok(Page::new(cx.t("오늘과 내일의 선물", "Gifts of today and tomorrow"), sections).into())
}
