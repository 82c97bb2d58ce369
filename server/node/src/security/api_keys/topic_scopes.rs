//! Looks up topic-limited API keys: those that can create only the topics that their scope lists, by name or prefix. An
//! executor's key never counts as one.

use super::{ApiKey, ApiKeys, KeyScope, Role};

impl ApiKeys {
    /// Returns the scope of the key with this id, if it is topic-limited. A forwarded call carries only the id.
    pub fn scope_if_topic_limited(&self, id: &str) -> Option<KeyScope> {
        self.loaded_keys_file()?.keys.get(id).filter(|key| creates_only_listed_topics(key)).map(|key| key.scope.clone())
    }

    /// Returns the ids and scopes of all topic-limited keys, sorted by id.
    pub fn topic_limited_keys(&self) -> Vec<(&'static str, KeyScope)> {
        let Some(file) = self.loaded_keys_file() else { return Vec::new() };
        let keys = file.keys.values().filter(|key| creates_only_listed_topics(key));
        let mut scopes: Vec<_> = keys.map(|key| (key.id, key.scope.clone())).collect();
        scopes.sort_by_key(|(id, _)| *id);
        scopes
    }
}

fn creates_only_listed_topics(key: &ApiKey) -> bool {
    key.role != Role::Executor && !key.scope.topics.is_empty()
}
