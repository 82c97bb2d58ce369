//! The screen "cluster", with alarms, nodes, partitions and executors, and the screen "audit", with the audit log.

use std::collections::BTreeMap;

use jiff::SignedDuration;
use proto::admin::v1::{AuditEntry, ListAuditRequest, NodeStatus, PartitionStatus, StatusRequest, StatusResponse};

use super::alarms::alarm_line;
use crate::context::Cx;
use crate::format::{duration_ms, to_proto_time};
use crate::view::{Block, Cell, Notice, Page, ScreenResult, Section, Tone};

const AUDIT_PAGE_SIZE: u32 = 200;

pub async fn show(cx: &Cx) -> ScreenResult {
    let status = cx.call_cached(StatusRequest {}).await?;
    // The review alarms are about overloads, manual reviews and failing providers.
    let alarms = [&status.alarm_details[..], &status.review_alarm_details].concat();
    let mut notices = vec![match alarms.len() as u64 {
        0 => Notice::new(Tone::Good, cx.t("경보가 없습니다", "There is no alarm"), Vec::<String>::new()),
        count => Notice::new(
            Tone::Bad,
            format!("{}{}", cx.t("경보 ", ""), cx.format_count_with_unit(count, "건", "alarm")),
            alarms.iter().map(|alarm| alarm_line(cx, alarm)),
        ),
    }];
    if !status.warnings.is_empty() {
        notices.push(Notice::new(Tone::Warning, cx.t("권고 사항", "Warnings"), status.warnings.clone()));
    }
    let node = status.node;
    let version = &status.version;
    let sections = vec![
        Section::new("", notices.into_iter().map(Block::from).collect()).without_border().refresh_id("alarms"),
        Section::new(cx.t("노드", "Nodes"), vec![node_table(cx, &status)])
            .note(tr!(
                cx,
                "노드 {node}(버전 {version})에서 본 상태",
                "As node {node} sees them, which runs version {version}"
            ))
            .refresh_id("nodes"),
        Section::new(cx.t("파티션", "Partitions"), vec![partition_table(cx, &status)]).refresh_id("partitions"),
        Section::new(cx.t("실행기", "Executors"), vec![executor_table(cx, &status)])
            .note(executors_note(cx, &status))
            .refresh_id("executors"),
    ];
    let page = Page::new(cx.t("클러스터", "Cluster"), sections).actions([cx.link_if_permitted(
        cx.t("감사 로그", "Audit log"),
        "audit",
        &[],
    )]);
    Ok(Page { refresh_url: cx.url("cluster", &[]), ..page }.into())
}

fn node_table(cx: &Cx, status: &StatusResponse) -> Block {
    let headers = [
        cx.t("노드", "Node"),
        cx.t("상태", "State"),
        cx.t("주소", "Address"),
        cx.t("존", "Zone"),
        cx.t("리더", "Leads"),
        cx.t("복제본", "Replicas"),
    ];
    Block::table(
        cx.t("노드", "Nodes"),
        headers,
        status.nodes.iter().map(|node| node_row(cx, status, node)),
        cx.t("노드가 없습니다.", "There are no members."),
    )
}

fn node_row(cx: &Cx, status: &StatusResponse, node: &NodeStatus) -> [Cell; 6] {
    let state = match node {
        NodeStatus { reachable: false, .. } => cx.badge(Tone::Bad, "응답 없음", "Unreachable"),
        NodeStatus { lost_data: true, .. } => cx.badge(Tone::Bad, "데이터 유실", "Data lost"),
        NodeStatus { draining: true, .. } => cx.badge(Tone::Warning, "드레인 중", "Drained"),
        NodeStatus { unfit, .. } if !unfit.is_empty() => cx.badge(Tone::Bad, "서비스 부적합", "Unfit"),
        _ => cx.badge(Tone::Good, "정상", "Up"),
    };
    let count = |is_counted: &dyn Fn(&PartitionStatus) -> bool| {
        Cell::number(status.partitions.iter().filter(|partition| is_counted(partition)).count() as u64)
    };
    let leads = count(&|partition| partition.leader == node.node);
    let replicas = count(&|partition| partition.voters.contains(&node.node));
    [Cell::text(node.node.to_string()), state, Cell::Id(node.endpoint.clone()), Cell::text(&node.zone), leads, replicas]
}

fn partition_table(cx: &Cx, status: &StatusResponse) -> Block {
    let headers = [
        cx.t("파티션", "Partition"),
        cx.t("리더", "Leader"),
        cx.t("투표 노드", "Voters"),
        cx.t("최근 카나리", "Last canary"),
        cx.t("예약", "Scheduled"),
        cx.t("데드 레터", "Dead letters"),
        cx.t("완료", "Completed"),
    ];
    Block::table(
        cx.t("파티션", "Partitions"),
        headers,
        status.partitions.iter().map(|partition| partition_row(cx, partition)),
        cx.t("파티션이 없습니다.", "There are no partitions."),
    )
}

fn partition_row(cx: &Cx, partition: &PartitionStatus) -> [Cell; 7] {
    // `unknown` names the fields whose values the answering node could not get.
    let count_if_known = |field: &str, count: u64| match partition.unknown.iter().any(|name| name == field) {
        true => Cell::Number(Tone::Muted, cx.t("알 수 없음", "unknown").into()),
        false => cx.count_cell_highlighted_if_nonzero(count, Tone::Plain),
    };
    let age = cx.format_duration(duration_ms(partition.canary_age));
    [
        Cell::text(partition.partition.to_string()),
        if partition.leader == 0 {
            cx.badge(Tone::Bad, "리더 없음", "No leader")
        } else {
            Cell::text(partition.leader.to_string())
        },
        Cell::NoWrap(partition.voters.iter().map(u64::to_string).collect::<Vec<_>>().join(", ")),
        match partition.canary_age {
            // Canaries are off, or the clock is virtual.
            None => Cell::text("–"),
            Some(_) if partition.canary_overdue => Cell::Badge(Tone::Bad, tr!(cx, "지연: {age}", "Overdue: {age}")),
            Some(_) => Cell::NoWrap(tr!(cx, "{age} 전", "{age} ago")),
        },
        count_if_known("scheduled", partition.scheduled),
        count_if_known("dead_lettered", partition.dead_lettered),
        count_if_known("completed_total", partition.completed_total),
    ]
}

fn executors_note(cx: &Cx, status: &StatusResponse) -> String {
    let numbers = status.partitions.iter().map(|partition| partition.partition);
    // `executor_partitions` lists the partitions whose leaders reported their executors.
    let missing: Vec<_> = numbers
        .filter(|partition| !status.executor_partitions.contains(partition))
        .map(|partition| partition.to_string())
        .collect();
    match missing.join(", ") {
        _ if status.has_unlisted_executors() => cx.t("일부 폴링 워커 제외", "Without some polling workers").to_owned(),
        missing if missing.is_empty() => cx.t("모든 파티션 기준", "In all partitions").to_owned(),
        missing => {
            tr!(cx, "응답하지 않은 파티션 {missing} 제외", "Without the partitions that did not respond: {missing}")
        }
    }
}

fn executor_table(cx: &Cx, status: &StatusResponse) -> Block {
    let mut executors = BTreeMap::<(&str, String), u64>::new();
    // `remote_executors` are those of the partitions that other nodes lead.
    for executor in status.executors.iter().chain(&status.remote_executors) {
        *executors.entry((&executor.executor, executor.subscribed.join(", "))).or_default() +=
            u64::from(executor.in_flight);
    }
    let rows = executors
        .into_iter()
        .map(|((name, topics), in_flight)| [Cell::Id(name.into()), Cell::Text(topics), Cell::number(in_flight)]);
    let headers = [cx.t("실행기", "Executor"), cx.t("토픽", "Topics"), cx.t("처리 중", "In flight")];
    Block::table(
        cx.t("실행기", "Executors"),
        headers,
        rows,
        cx.t("연결된 실행기가 없습니다.", "No executor is connected."),
    )
}

pub async fn show_audit_log(cx: &Cx) -> ScreenResult {
    let hour_ago = to_proto_time(cx.now() - SignedDuration::from_hours(1));
    let filter = cx.new_filter_form("audit", &[], cx.t("조회", "Show"));
    let filter = filter.fields([
        cx.time_field("since", cx.t("시작 시각", "Since"), hour_ago),
        cx.field("words", cx.t("검색어", "Words")).with_placeholder("cancel order-42"),
    ]);
    let mut sections = vec![Section { is_narrow: true, ..Section::new("", vec![filter.into()]) }];
    if cx.form_error.is_none() {
        let since = cx.read_optional_time("since")?.or(hour_ago);
        // The API filters only by time.
        let request = |page_token, _| ListAuditRequest { since, page_size: AUDIT_PAGE_SIZE, page_token };
        let (entries, next_page_token) = cx
            .read_items_across_pages((cx.param("page").into(), AUDIT_PAGE_SIZE), request, |mut page| {
                page.entries.retain(|entry| contains_words(entry, cx.param("words")));
                (page.entries, page.next_page_token)
            })
            .await?;
        let headers = [
            cx.t("시각", "Time"),
            cx.t("키", "Key"),
            cx.t("호출", "Call"),
            cx.t("대상", "Subject"),
            cx.t("사유", "Reason"),
            cx.t("결과", "Outcome"),
            cx.t("주소", "Address"),
        ];
        let empty = cx.t("이 페이지에는 조건에 맞는 기록이 없습니다.", "No entry matches on this page.");
        let table =
            Block::table(cx.t("기록", "Entries"), headers, entries.iter().map(|entry| audit_row(cx, entry)), empty);
        let next = Block::links([cx.next_page_link(&next_page_token, &["since", "words"])]);
        sections.push(Section::new(cx.t("기록", "Entries"), vec![table, next]).note(cx.t("오래된 순", "Oldest first")));
    }
    Ok(Page::new(cx.t("감사 로그", "Audit log"), sections).into())
}

fn contains_words(entry: &AuditEntry, words: &str) -> bool {
    let text = format!("{} {} {} {}", entry.key_id, entry.method, entry.subject, entry.reason).to_lowercase();
    words.to_lowercase().split_whitespace().all(|word| text.contains(word))
}

/// Returns the cells of an entry. Its `subject` lists the ids and settings in the request, and its `reason` is the
/// caller's own note. Its `outcome` is `OK` or the reason of the error.
fn audit_row(cx: &Cx, entry: &AuditEntry) -> [Cell; 7] {
    let outcome = match entry.outcome.as_str() {
        "" => cx.badge(Tone::Warning, "알 수 없음", "Unknown"),
        "OK" => Cell::Badge(Tone::Good, "OK".into()),
        reason => Cell::Badge(Tone::Bad, reason.into()),
    };
    let time = cx.time_cell(entry.time);
    let key = Cell::Id(entry.key_id.clone());
    [
        time,
        key,
        Cell::Id(entry.method.clone()),
        Cell::text(&entry.subject),
        Cell::text(&entry.reason),
        outcome,
        Cell::Id(entry.address.clone()),
    ]
}
