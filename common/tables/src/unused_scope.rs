//! Explains an empty result whose *scope*, the namespace or the topic that was searched, is not in use.
//!
//! The API accepts any name for both, so a mistyped one would otherwise look like proof that a job does not exist.

use proto::v1::{Namespace, Topic};

use crate::message::{LocalizedMessage, warning_with_list};

/// Names the part of a scope that is not in use, if there is one. `topics` are those of the namespace, and an empty
/// `topic` means all of them.
pub fn describe(namespace: &str, topic: &str, topics: &[Topic]) -> Option<LocalizedMessage> {
    // A partition that did not respond may have the topic.
    let may_exist = |known: &Topic| known.name == topic || !known.unconfirmed.is_empty();
    if topics.is_empty() {
        Some(message!("the namespace {namespace} has no topics", "네임스페이스 {namespace}에는 토픽이 없습니다"))
    } else if topic.is_empty() || topics.iter().any(may_exist) {
        None
    } else {
        Some(message!(
            "the namespace {namespace} has no topic {topic:?}",
            "네임스페이스 {namespace}에는 {topic:?} 토픽이 없습니다"
        ))
    }
}

/// Names those of the namespaces that have topics, if there are any.
pub fn list_used_namespaces(namespaces: &[Namespace]) -> Option<LocalizedMessage> {
    // `*` is listed while all namespaces are paused, with the topics of all.
    let used = namespaces.iter().filter(|namespace| namespace.topics > 0 && namespace.name != "*");
    let text = message!("namespaces with topics", "토픽이 있는 네임스페이스");
    warning_with_list(text, used.map(|namespace| &namespace.name))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_scope_that_is_certainly_unused_is_named() {
        let mail = Topic { name: "mail".into(), ..Default::default() };
        let partial = Topic { unconfirmed: vec![2], ..mail.clone() };
        for (topic, topics, expected) in [
            ("", vec![], Some("the namespace shop has no topics")),
            ("mail", vec![], Some("the namespace shop has no topics")),
            ("mial", vec![mail.clone()], Some(r#"the namespace shop has no topic "mial""#)),
            ("mial", vec![partial], None),
            ("mail", vec![mail.clone()], None),
            ("", vec![mail], None),
        ] {
            assert_eq!(describe("shop", topic, &topics).map(String::from).as_deref(), expected, "{topic}");
        }
    }

    #[test]
    fn only_real_namespaces_with_topics_are_listed() {
        let namespaces = [("paused", 0), ("*", 3), ("mall", 1), ("shop", 2)].map(|(name, topics)| Namespace {
            name: name.into(),
            topics,
            ..Default::default()
        });
        assert_eq!(list_used_namespaces(&namespaces).map(String::from).unwrap(), "namespaces with topics: mall, shop");
        assert_eq!(list_used_namespaces(&namespaces[..2]), None);
    }
}
