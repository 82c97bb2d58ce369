//! The verdict on the next 24 hours: ready, or each problem with its remedy.

use std::collections::{BTreeMap, BTreeSet};

use input::number::grouped;
use node::error::Error;
use proto::admin::v1::StatusResponse;
use proto::v1::{ForecastResponse, ListBacklogResponse, ListTopicsRequest, Topic, TopicBacklog};

use crate::context::Cx;
use crate::format::{Moment, millis};
use crate::view::{Line, Notice, Tone};

/// The inputs of the verdict. A key that is limited to namespaces has neither status nor forecast.
pub struct Evidence<'a> {
    pub status: Option<&'a Result<StatusResponse, Error>>,
    pub forecast: Option<&'a Result<ForecastResponse, Error>>,
    pub backlog: &'a Result<ListBacklogResponse, Error>,
}

/// The work of one topic name in the next 24 hours.
#[derive(Clone, Copy, Default)]
struct Load {
    total: u64,
    busiest: u64,
    busiest_at: Moment,
}

pub async fn verdict(cx: &Cx, evidence: Evidence<'_>) -> Notice {
    let cluster = || cx.link(cx.t("클러스터 보기", "Show cluster"), "cluster", &[]);
    let alarms = evidence.status.into_iter().flatten().flat_map(|status| &status.alarms);
    let mut lines: Vec<Line> = alarms.map(|alarm| Line::new(alarm.clone(), cluster())).collect();
    match topic_problems(cx, &evidence).await {
        Ok(problems) => lines.extend(problems),
        Err(error) => {
            let why = cx.failure(&error).title;
            lines.push(Line::new(
                tr!(cx, "토픽을 확인할 수 없습니다: {why}.", "The topics cannot be checked. {why}."),
                cluster(),
            ));
        }
    }
    if !lines.is_empty() {
        let count = cx.counted(lines.len() as u64, "건", "problem");
        return Notice::new(Tone::Bad, tr!(cx, "준비되지 않음: 문제 {count}", "Not ready: {count}"), lines);
    }
    let text = match evidence.status {
        Some(_) => cx.t(
            "경보가 없습니다. 앞으로 24시간 동안 작업이 있는 모든 토픽에 실행기가 있고, 중지되거나 속도가 부족한 토픽이 없습니다.",
            "There is no alarm. Every topic with work in the next 24 hours has an executor, is not paused, and has a sufficient rate.",
        ),
        None => cx.t(
            "이 네임스페이스에서 작업이 있는 모든 토픽에 실행기가 있고, 중지된 토픽이 없습니다. 이 키로는 경보와 예측을 볼 수 없습니다.",
            "Every topic of this namespace with work has an executor and is not paused. This key sees neither alarms nor the forecast.",
        ),
    };
    Notice::new(Tone::Good, cx.t("준비 완료", "Ready"), [text.to_owned()])
}

async fn topic_problems(cx: &Cx, evidence: &Evidence<'_>) -> Result<Vec<Line>, Error> {
    evidence.status.cloned().transpose()?;
    let loads = evidence.forecast.map(|forecast| forecast.as_ref().map(loads)).transpose().map_err(Error::clone)?;
    let backlog = evidence.backlog.as_ref().map_err(Error::clone)?;
    if let Some(partition) = backlog.unconfirmed.first() {
        return Err(Error::NoQuorum { partition: *partition, reason: "its leader did not answer".into() });
    }
    let is_busy = |it: &&TopicBacklog| {
        let has_work = it.waiting + it.retrying > 0 || loads.as_ref().is_none_or(|loads| loads.contains_key(&it.topic));
        has_work && !it.topic.starts_with("bosingak.")
    };
    let busy: Vec<&TopicBacklog> = backlog.topics.iter().filter(is_busy).collect();
    let mut requests = Vec::new();
    for namespace in busy.iter().map(|it| it.namespace.clone()).collect::<BTreeSet<_>>() {
        requests.push(cx.shared(ListTopicsRequest { namespace }));
    }
    let lists = futures::future::try_join_all(requests).await?;
    let topics: BTreeMap<_, _> =
        lists.iter().flat_map(|list| &list.topics).map(|it| ((&it.namespace, &it.name), it)).collect();
    let of_topic = |backlog: &TopicBacklog| {
        let topic = topics.get(&(&backlog.namespace, &backlog.topic))?;
        // The forecast adds up the topics of this name in all namespaces.
        // Blocked triggers need neither an executor nor a rate yet.
        let scheduled = topic.counts.map_or(0, |counts| counts.scheduled.saturating_sub(counts.blocked));
        let load = match &loads {
            Some(loads) => loads.get(&topic.name).copied().unwrap_or_default(),
            None => Load { total: scheduled, ..Load::default() },
        };
        let load = Load { total: load.total.min(scheduled), busiest: load.busiest.min(scheduled), ..load };
        Some(problems(cx, topic, backlog, load))
    };
    Ok(busy.into_iter().filter_map(of_topic).flatten().collect())
}

fn loads(forecast: &ForecastResponse) -> BTreeMap<String, Load> {
    let mut loads = BTreeMap::<String, Load>::new();
    for (cell, part) in forecast.cells.iter().flat_map(|cell| cell.topics.iter().map(move |part| (cell, part))) {
        let load = loads.entry(part.topic.clone()).or_default();
        load.total += part.count;
        if part.count > load.busiest {
            (load.busiest, load.busiest_at) = (part.count, cell.start);
        }
    }
    loads
}

fn problems(cx: &Cx, topic: &Topic, backlog: &TopicBacklog, load: Load) -> Vec<Line> {
    let (namespace, mut lines) = (&topic.namespace, Vec::new());
    let work = load.total.max(backlog.waiting + backlog.retrying);
    if work == 0 {
        return lines;
    }
    let name = if *namespace == cx.namespace { topic.name.clone() } else { format!("{namespace}/{}", topic.name) };
    let (with_blocked, work) = (work + topic.counts.unwrap_or_default().blocked, cx.triggers(work));
    if let Some(pause) = &topic.pause {
        let work = cx.triggers(with_blocked);
        let text = tr!(
            cx,
            "{name}: {work}가 예정되어 있지만 일시 중지 상태입니다.",
            "{name} has {work} to run, and is paused."
        );
        lines.push(Line::new(text, cx.resume_link(pause, namespace, &topic.name)));
    }
    if backlog.executors == 0 {
        let text = tr!(
            cx,
            "{name}: {work}가 예정되어 있지만 실행기가 없습니다.",
            "{name} has {work} to run, and no executor."
        );
        lines.push(cx.start_executor(&text, namespace, &topic.name));
    }
    let (rate, target_ms) = (topic.limits.as_ref().map_or(0, |limits| limits.rate_per_second()), millis(topic.target));
    // The triggers of the first second do not wait.
    if rate > 0 && load.busiest > u64::from(rate) && load.busiest * 1_000 / u64::from(rate) > target_ms {
        let (needed, target) = (cx.length(load.busiest * 1_000 / u64::from(rate)), cx.length(target_ms));
        let (busiest, at, rate) = (cx.triggers(load.busiest), cx.time(load.busiest_at), grouped(rate.into()));
        let text = tr!(
            cx,
            "{name}: {at}의 {busiest}를 초당 {rate}개로 처리하면 {needed} 걸립니다. 목표는 {target}입니다.",
            "{name} needs {needed} for the {busiest} of {at}, at its rate of {rate} a second. Its target is {target}.",
        );
        let link = cx.link(cx.t("속도 변경", "Change rate"), "rate", &[("ns", namespace), ("topic", &topic.name)]);
        lines.push(Line::new(text, link));
    }
    lines
}
