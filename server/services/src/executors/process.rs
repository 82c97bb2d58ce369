//! Finds the name of the process behind a session, an executor's connection to a dispatcher. A built-in executor opens
//! one session for each pool, named `NAME/TOPIC` after the pool's first topic, but operators and their scripts know it
//! as `NAME`.

use std::sync::Arc;

use node::extension::BuiltInTopics;

/// Returns the name of a session's executor, without the `/TOPIC` of a built-in pool.
pub fn name_without_pool_suffix<'a>(
    built_in: BuiltInTopics,
    executor: &'a str,
    subscribed_topics: &[Arc<str>],
) -> &'a str {
    let is_pool = |topic: &str| {
        subscribed_topics.iter().min().is_some_and(|first| **first == *topic) && built_in.find(topic).is_some()
    };
    executor.rsplit_once('/').filter(|(_, topic)| is_pool(topic)).map_or(executor, |(name, _)| name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_suffix_of_a_built_in_pool_is_removed() {
        const BUILT_IN: BuiltInTopics = BuiltInTopics(&[node::extension::BuiltInTopic::new("gift.*")]);
        let name = |executor, topic: &str| name_without_pool_suffix(BUILT_IN, executor, &[topic.into()]);
        assert_eq!(name("shop/1/gift.send", "gift.send"), "shop/1");
        assert_eq!(name("shop/gift.send", "gift.find"), "shop/gift.send");
        assert_eq!(name("team/mail", "mail"), "team/mail");
    }
}
