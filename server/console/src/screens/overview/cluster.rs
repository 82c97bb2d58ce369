//! Cluster: alarms, nodes, partitions and executors, and the audit log.

use std::collections::BTreeMap;

use jiff::SignedDuration;
use proto::admin::v1::{AuditEntry, ListAuditRequest, NodeStatus, PartitionStatus, StatusRequest, StatusResponse};

use crate::context::Cx;
use crate::format::{millis, moment};
use crate::view::{Answer, Block, Cell, Notice, Page, Section, Tone};

const AUDIT_PAGE_SIZE: u32 = 200;

pub async fn show(cx: &Cx) -> Answer {
    let status = cx.shared(StatusRequest {}).await?;
    let alarms = [&status.alarms[..], &status.review_alarms].concat();
    let mut notices = vec![match alarms.len() as u64 {
        0 => Notice::new(Tone::Good, cx.t("경보가 없습니다", "There is no alarm"), Vec::<String>::new()),
        count => Notice::new(Tone::Bad, format!("{}{}", cx.t("경보 ", ""), cx.counted(count, "건", "alarm")), alarms),
    }];
    if !status.warnings.is_empty() {
        notices.push(Notice::new(Tone::Warning, cx.t("권고 사항", "Warnings"), status.warnings.clone()));
    }
    let (node, version) = (status.node, &status.version);
    let sections = vec![
        Section::new("", notices.into_iter().map(Block::from).collect()).bare().live("alarms"),
        Section::new(cx.t("노드", "Nodes"), vec![nodes(cx, &status)])
            .note(tr!(
                cx,
                "노드 {node}(버전 {version})에서 본 상태",
                "As node {node} sees them, which runs version {version}"
            ))
            .live("nodes"),
        Section::new(cx.t("파티션", "Partitions"), vec![partitions(cx, &status)]).live("partitions"),
        Section::new(cx.t("실행기", "Executors"), vec![executors(cx, &status)])
            .note(executors_note(cx, &status))
            .live("executors"),
    ];
    let page = Page::new(cx.t("클러스터", "Cluster"), sections).actions([cx.link(
        cx.t("감사 로그", "Audit log"),
        "audit",
        &[],
    )]);
    Ok(Page { refresh: cx.url("cluster", &[]), ..page }.into())
}

fn nodes(cx: &Cx, status: &StatusResponse) -> Block {
    let row = |node: &NodeStatus| {
        let state = match node {
            NodeStatus { reachable: false, .. } => cx.badge(Tone::Bad, "응답 없음", "Unreachable"),
            NodeStatus { lost_data: true, .. } => cx.badge(Tone::Bad, "데이터 유실", "Data lost"),
            NodeStatus { draining: true, .. } => cx.badge(Tone::Warning, "드레인 중", "Drained"),
            NodeStatus { unfit, .. } if !unfit.is_empty() => cx.badge(Tone::Bad, "서비스 부적합", "Unfit"),
            _ => cx.badge(Tone::Good, "정상", "Up"),
        };
        let count = |has: &dyn Fn(&PartitionStatus) -> bool| {
            Cell::number(status.partitions.iter().filter(|it| has(it)).count() as u64)
        };
        let (leads, stores) = (count(&|it| it.leader == node.node), count(&|it| it.voters.contains(&node.node)));
        [
            Cell::text(node.node.to_string()),
            state,
            Cell::Id(node.endpoint.clone()),
            Cell::text(&node.zone),
            leads,
            stores,
        ]
    };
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
        status.nodes.iter().map(row),
        cx.t("노드가 없습니다.", "There are no members."),
    )
}

fn partitions(cx: &Cx, status: &StatusResponse) -> Block {
    let row = |it: &PartitionStatus| {
        let known = |field: &str, count: u64| match it.unknown.iter().any(|name| name == field) {
            true => Cell::Number(Tone::Muted, cx.t("알 수 없음", "unknown").into()),
            false => cx.count_cell(count, Tone::Plain),
        };
        let age = cx.length(millis(it.canary_age));
        [
            Cell::text(it.partition.to_string()),
            if it.leader == 0 {
                cx.badge(Tone::Bad, "리더 없음", "No leader")
            } else {
                Cell::text(it.leader.to_string())
            },
            Cell::Time(it.voters.iter().map(u64::to_string).collect::<Vec<_>>().join(", ")),
            match it.canary_age {
                // Canaries are off, or the clock is virtual.
                None => Cell::text("–"),
                Some(_) if it.canary_overdue => Cell::Badge(Tone::Bad, tr!(cx, "지연: {age}", "Overdue: {age}")),
                Some(_) => Cell::Time(tr!(cx, "{age} 전", "{age} ago")),
            },
            known("scheduled", it.scheduled),
            known("dead_lettered", it.dead_lettered),
            known("completed_total", it.completed_total),
        ]
    };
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
        status.partitions.iter().map(row),
        cx.t("파티션이 없습니다.", "There are no partitions."),
    )
}

fn executors_note(cx: &Cx, status: &StatusResponse) -> String {
    let numbers = status.partitions.iter().map(|it| it.partition);
    let missing: Vec<_> =
        numbers.filter(|it| !status.executor_partitions.contains(it)).map(|it| it.to_string()).collect();
    match missing.join(", ") {
        missing if missing.is_empty() => cx.t("모든 파티션 기준", "In all partitions").to_owned(),
        missing => {
            tr!(cx, "응답하지 않은 파티션 {missing} 제외", "Without the partitions that did not respond: {missing}")
        }
    }
}

fn executors(cx: &Cx, status: &StatusResponse) -> Block {
    let mut executors = BTreeMap::<(&str, String), u64>::new();
    for it in status.executors.iter().chain(&status.remote_executors) {
        *executors.entry((&it.executor, it.subscribed.join(", "))).or_default() += u64::from(it.in_flight);
    }
    let rows = executors
        .into_iter()
        .map(|((name, topics), held)| [Cell::Id(name.into()), Cell::Text(topics), Cell::number(held)]);
    let headers = [cx.t("실행기", "Executor"), cx.t("토픽", "Topics"), cx.t("처리 중", "In flight")];
    Block::table(
        cx.t("실행기", "Executors"),
        headers,
        rows,
        cx.t("연결된 실행기가 없습니다.", "No executor is connected."),
    )
}

pub async fn audit(cx: &Cx) -> Answer {
    let hour_ago = moment(cx.now() - SignedDuration::from_hours(1));
    let filter = cx.filter_form("audit", &[], cx.t("조회", "Show"));
    let filter = filter.fields([cx.time_field("since", cx.t("시작 시각", "Since"), hour_ago)]);
    let mut sections = vec![Section { is_narrow: true, ..Section::new("", vec![filter.into()]) }];
    if cx.rejected.is_none() {
        let since = cx.optional_time("since")?.or(hour_ago);
        let page = cx
            .call(ListAuditRequest { since, page_size: AUDIT_PAGE_SIZE, page_token: cx.param("page").into() })
            .await?;
        let row = |it: &AuditEntry| {
            let outcome = match it.outcome.as_str() {
                "" => cx.badge(Tone::Warning, "알 수 없음", "Unknown"),
                "OK" => Cell::Badge(Tone::Good, "OK".into()),
                reason => Cell::Badge(Tone::Bad, reason.into()),
            };
            let (time, key) = (Cell::Time(cx.time(it.time)), Cell::Id(it.key_id.clone()));
            [
                time,
                key,
                Cell::Id(it.method.clone()),
                Cell::text(&it.subject),
                Cell::text(&it.reason),
                outcome,
                Cell::Id(it.address.clone()),
            ]
        };
        let headers = [
            cx.t("시각", "Time"),
            cx.t("키", "Key"),
            cx.t("호출", "Call"),
            cx.t("대상", "Subject"),
            cx.t("사유", "Reason"),
            cx.t("결과", "Outcome"),
            cx.t("주소", "Address"),
        ];
        let empty = cx.t("이 시각 이후의 기록이 없습니다.", "There is no entry since this time.");
        let table = Block::table(cx.t("기록", "Entries"), headers, page.entries.iter().map(row), empty);
        let next = Block::links([cx.next_page(&page.next_page_token, &["since"])]);
        sections.push(Section::new(cx.t("기록", "Entries"), vec![table, next]).note(cx.t("오래된 순", "Oldest first")));
    }
    Ok(Page::new(cx.t("감사 로그", "Audit log"), sections).into())
}
