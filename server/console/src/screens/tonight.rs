//! Tonight: the verdict, what is due, the state of each topic, and what was late.

use futures::future::OptionFuture;
use input::number::grouped;
use node::error::Error;
use node::health::warnings::BLOCKED;
use proto::admin::v1::{LateCause, LateTrigger, ListLateRequest, StatusRequest};
use proto::gift::v1::SummarizeGiftsRequest;
use proto::v1::{
    ForecastResponse, ListBacklogRequest, ListBacklogResponse, ListTopicsRequest, Topic, TopicBacklog, TopicCounts,
};

use super::forecast::{self, Step};
use super::verdict::{Evidence, verdict};
use crate::context::Cx;
use crate::format::{millis, moment, timestamp};
use crate::view::{Answer, Block, Cell, Link, Notice, Page, Section, Tone};

const LATE_SHOWN: u32 = 10;

pub async fn show(cx: &Cx) -> Answer {
    let whole = cx.sees_cluster();
    let (status, day, seconds, late, backlog, topics) = tokio::join!(
        OptionFuture::from(whole.then(|| cx.shared(StatusRequest {}))),
        OptionFuture::from(whole.then(|| cx.shared(Step::Minute.request()))),
        OptionFuture::from(whole.then(|| cx.shared(Step::Second.request()))),
        OptionFuture::from(whole.then(|| cx.shared(ListLateRequest { node: 0, limit: LATE_SHOWN }))),
        cx.shared(ListBacklogRequest { namespace: if whole { "*" } else { "" }.into(), ..Default::default() }),
        cx.shared(ListTopicsRequest::default()),
    );
    let verdict = verdict(cx, Evidence { status: status.as_ref(), forecast: day.as_ref(), backlog: &backlog }).await;
    let mut notices = vec![verdict.into()];
    let warnings = status.iter().flatten().flat_map(|status| &status.warnings);
    let blocked: Vec<String> = warnings.filter_map(|text| Some(text.strip_prefix(BLOCKED)?.to_owned())).collect();
    if !blocked.is_empty() {
        let title = cx.t("하루 넘게 차단된 작업이 있습니다", "Work has been blocked for a day");
        notices.push(Notice::new(Tone::Warning, title, blocked).into());
    }
    let mut sections = vec![Section::new("", notices).bare().live("verdict")];
    // Sums without a partition would be too low.
    let backlog = backlog.and_then(|backlog| match backlog.unconfirmed.first() {
        Some(partition) => Err(Error::NoQuorum { partition: *partition, reason: "its leader did not answer".into() }),
        None => Ok(backlog),
    });
    if let Some((day, seconds)) = day.zip(seconds) {
        let figures = day.clone().and_then(|day| Ok(vec![figures(cx, &day, backlog.as_ref().map_err(Error::clone)?)]));
        sections.push(cx.section_or_error("", figures).bare().live("figures"));
        let zone = cx.zone_name();
        let note = tr!(cx, "모든 네임스페이스, {zone} 기준", "All namespaces, in {zone}");
        for (id, title, step, forecast) in [
            ("day", cx.t("앞으로 24시간, 분 단위", "The next 24 hours, by minute"), Step::Minute, day),
            ("seconds", cx.t("앞으로 24분, 초 단위", "The next 24 minutes, by second"), Step::Second, seconds),
        ] {
            let blocks = forecast.map(|forecast| forecast::blocks(cx, &forecast, step));
            sections.push(cx.section_or_error(title, blocks).note(&note).live(id));
        }
    }
    let table = topics.and_then(|list| Ok(vec![topic_table(cx, &list.topics, &backlog?)]));
    sections.insert(sections.len().min(3), cx.section_or_error(cx.t("토픽", "Topics"), table).live("topics"));
    if let Some(late) = late {
        let table = late.map(|late| vec![late_table(cx, &late.triggers)]);
        sections.push(cx.section_or_error(cx.t("최근 지연", "Recently late"), table).live("late"));
    }
    let page = Page::new(cx.t("오늘 밤", "Tonight"), sections).actions([
        cx.link(cx.t("오늘과 내일의 선물", "Gifts of today and tomorrow"), "gifts-today", &[]),
        cx.link(cx.t("네임스페이스 중지", "Pause namespace"), "pause", &[]).map(Link::dangerous),
        cx.link(cx.t("전체 중지", "Pause all"), "pause", &[("all", "yes")]).map(Link::dangerous).filter(|_| whole),
    ]);
    Ok(Page { refresh: cx.url("tonight", &[]), ..page }.into())
}

fn figures(cx: &Cx, day: &ForecastResponse, backlog: &ListBacklogResponse) -> Block {
    let sum = |of: fn(&TopicBacklog) -> u64| grouped(backlog.topics.iter().map(of).sum());
    let busiest = day.cells.iter().rev().max_by_key(|cell| cell.count);
    let at = busiest.and_then(|cell| {
        Some(format!("{}, {}", Step::Minute.label(cx, timestamp(cell.start)?), cx.distance(cell.start)))
    });
    let (later, running, retrying) = (grouped(day.beyond), sum(|it| it.outstanding), sum(|it| it.retrying));
    Block::Figures(vec![
        (
            cx.t("24시간 내 예정", "Due in 24 hours"),
            grouped(day.cells.iter().map(|cell| cell.count).sum()),
            tr!(cx, "그 이후 {later}", "{later} later"),
        ),
        (
            cx.t("가장 바쁜 1분", "Busiest minute"),
            grouped(busiest.map_or(0, |cell| cell.count)),
            at.unwrap_or_default(),
        ),
        (cx.t("지금 대기 중", "Waiting now"), sum(|it| it.waiting), tr!(cx, "실행 중 {running}", "{running} running")),
        (
            cx.t("데드 레터", "Dead letters"),
            sum(|it| it.dead_lettered),
            tr!(cx, "재시도 중 {retrying}", "{retrying} retrying"),
        ),
    ])
}

fn topic_table(cx: &Cx, topics: &[Topic], backlog: &ListBacklogResponse) -> Block {
    let row = |topic: &Topic| {
        let (name, unknown) = (topic.name.as_str(), TopicBacklog::default());
        let backlog =
            backlog.topics.iter().find(|it| it.namespace == topic.namespace && it.topic == name).unwrap_or(&unknown);
        let (TopicCounts { scheduled, blocked, .. }, params) = (topic.counts.unwrap_or_default(), [("topic", name)]);
        let state = match &topic.pause {
            Some(_) => cx.badge(Tone::Warning, "일시 중지", "Paused"),
            None if backlog.executors > 0 => cx.badge(Tone::Good, "정상", "Active"),
            None if scheduled == blocked && backlog.waiting + backlog.retrying == 0 => {
                cx.badge(Tone::Muted, "유휴", "Idle")
            }
            None => cx.badge(Tone::Bad, "실행기 없음", "No executor"),
        };
        let rate = topic.limits.as_ref().map(|limits| limits.rate_per_second()).filter(|rate| *rate > 0);
        let toggle = match topic.paused {
            true => cx.link(cx.t("재개", "Resume"), "resume", &params),
            false => cx.link(cx.t("중지", "Pause"), "pause", &params),
        };
        [
            cx.id_cell(name, "triggers", &params),
            state,
            cx.count_cell(scheduled, Tone::Plain),
            match cx.link(grouped(blocked), "triggers", &[("topic", name), ("blocked", "yes")]) {
                Some(link) if blocked > 0 => Cell::NumberLink(link),
                _ => cx.count_cell(blocked, Tone::Plain),
            },
            cx.count_cell(backlog.waiting, Tone::Warning),
            cx.count_cell(backlog.retrying, Tone::Warning),
            cx.count_cell(backlog.dead_lettered, Tone::Bad),
            cx.count_cell(backlog.executors.into(), Tone::Plain),
            rate.map_or_else(|| Cell::Number(Tone::Muted, cx.t("무제한", "none").into()), Cell::number),
            Cell::text(input::text::cut(&backlog.last_error, 120)),
            Cell::actions(name, [toggle, cx.link(cx.t("속도", "Rate"), "rate", &params)]),
        ]
    };
    let headers = [
        cx.t("토픽", "Topic"),
        cx.t("상태", "State"),
        cx.t("예약", "Scheduled"),
        cx.t("차단", "Blocked"),
        cx.t("대기", "Waiting"),
        cx.t("재시도", "Retrying"),
        cx.t("데드 레터", "Dead letters"),
        cx.t("실행기", "Executors"),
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
        topics.iter().filter(|it| !it.name.starts_with("bosingak.")).map(row),
        empty,
    )
}

fn late_table(cx: &Cx, triggers: &[LateTrigger]) -> Block {
    let row = |late: &LateTrigger| {
        let cause = match late.cause() {
            LateCause::NoLeader => cx.t("리더 없음", "No leader"),
            LateCause::Consensus => cx.t("복제 지연", "Slow replication"),
            LateCause::DispatchQueue | LateCause::Unspecified => cx.t("전달 대기열", "Dispatch queue"),
            LateCause::RateLimit => cx.t("중지 또는 제한", "Pause or limit"),
            LateCause::NoCredit => cx.t("여유 있는 실행기 없음", "No free executor"),
            LateCause::Executor => cx.t("느린 실행 또는 재시도", "Slow or retried work"),
        };
        [
            cx.id_cell(&late.id, "trigger", &[("ns", &late.namespace), ("id", &late.id)]),
            Cell::Id(late.topic.clone()),
            Cell::Time(cx.time(late.due)),
            Cell::Time(cx.length(millis(late.late))),
            Cell::text(if late.detail.is_empty() { cause.to_owned() } else { format!("{cause} ({})", late.detail) }),
        ]
    };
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
        triggers.iter().map(row),
        cx.t("지연된 트리거가 없습니다.", "No trigger was late."),
    )
}

/// Counts the gifts of today and tomorrow. It reads each of them, so it is not refreshed.
pub async fn gifts(cx: &Cx) -> Answer {
    let today = cx.now().to_zoned(cx.zone.clone()).date();
    let start = |days: i64| {
        moment(today.saturating_add(jiff::Span::new().days(days)).to_zoned(cx.zone.clone()).ok()?.timestamp())
    };
    let mut sections = Vec::new();
    for (day, title) in [(0, cx.t("오늘", "Today")), (1, cx.t("내일", "Tomorrow"))] {
        let mut request =
            SummarizeGiftsRequest { send_from: start(day), send_to: start(day + 1), ..Default::default() };
        let mut sums = [0; 7];
        loop {
            let page = cx.part(request.clone()).await?;
            let counts =
                [page.due, page.waiting, page.sent, page.unknown, page.failed, page.cancelled, page.pending_payment];
            sums.iter_mut().zip(counts).for_each(|(sum, count)| *sum += count);
            request.page_token = page.next_page_token;
            if request.page_token.is_empty() {
                break;
            }
        }
        let names = [
            cx.t("발송 예정", "To be sent"),
            cx.t("발송 대기", "Waiting"),
            cx.t("발송됨", "Sent"),
            cx.t("발송 여부 불명", "Send unknown"),
            cx.t("실패", "Failed"),
            cx.t("취소됨", "Cancelled"),
            cx.t("결제 대기", "Payment pending"),
        ];
        let figures = names.into_iter().zip(sums).map(|(name, sum)| (name, grouped(sum), String::new()));
        let (from, to) = (cx.time(start(day)), cx.time(start(day + 1)));
        sections
            .push(Section::new(title, vec![Block::Figures(figures.collect())]).note(format!("{from} – {to}")).bare());
    }
    Ok(Page::new(cx.t("오늘과 내일의 선물", "Gifts of today and tomorrow"), sections).into())
}
