//! Finds the executors that were probably meant for a topic, but have its name or its namespace wrong.

use std::collections::BTreeSet;

use node::config::suggest::{TYPO_EDIT_DISTANCE_MAX, edit_distance};
use proto::admin::v1::StatusRequest;
use proto::v1::ListTopicsRequest;

use crate::context::Cx;
use crate::view::{Block, Notice, Tone};

const EXECUTORS_SHOWN_MAX: usize = 5;

/// Returns a notice about such executors, for a topic that has no executor. The cluster's status has those of all
/// namespaces, so a key that is limited to some gets none.
pub async fn notice(cx: &Cx, topic: &str) -> Option<Block> {
    if !cx.sees_all_namespaces() {
        return None;
    }
    let (status, topics) =
        tokio::try_join!(cx.call_cached(StatusRequest {}), cx.call_cached(ListTopicsRequest::default())).ok()?;
    let is_other_topic = |name: &str| name != topic && topics.topics.iter().any(|other| other.name == name);
    let mut executors_and_topics = BTreeSet::new();
    for executor in status.executors.iter().chain(&status.remote_executors) {
        let similar = executor.subscribed.iter().filter(|name| edit_distance(name, topic) <= TYPO_EDIT_DISTANCE_MAX);
        executors_and_topics
            .extend(similar.filter(|name| !is_other_topic(name)).map(|name| (&executor.executor, name)));
    }
    let describe = |(executor, name): (&String, &String)| match name == topic {
        true => tr!(
            cx,
            "{executor}: 다른 네임스페이스의 {name} 토픽을 구독합니다.",
            "{executor} subscribes to {name} in another namespace."
        ),
        false => tr!(
            cx,
            "{executor}: 이름이 비슷한 {name} 토픽을 구독합니다.",
            "{executor} subscribes to {name}, which is a similar name."
        ),
    };
    let lines: Vec<_> = executors_and_topics.into_iter().take(EXECUTORS_SHOWN_MAX).map(describe).collect();
    let title = cx.t("워커의 설정을 확인해 주세요", "Check the settings of the worker");
    (!lines.is_empty()).then(|| Notice::new(Tone::Info, title, lines).into())
}
