//! Looks up topic-limited API keys: those that can create only the topics that they list.

use super::{ApiKey, ApiKeys, KeyScope, Role};

impl ApiKeys {
    /// Returns the scope of the key with this id, if it is topic-limited. A forwarded call carries only the id.
    pub fn topic_scope(&self, id: &str) -> Option<KeyScope> {
        self.file()?.keys.get(id).filter(|key| creates_listed_topics(key)).map(|key| key.scope.clone())
    }

    /// Returns the ids and scopes of all topic-limited keys, sorted by id.
    pub fn topic_scopes(&self) -> Vec<(&'static str, KeyScope)> {
        let Some(file) = self.file() else { return Vec::new() };
        let keys = file.keys.values().filter(|key| creates_listed_topics(key));
        let mut scopes: Vec<_> = keys.map(|key| (key.id, key.scope.clone())).collect();
        scopes.sort_by_key(|(id, _)| *id);
        scopes
    }
}

fn creates_listed_topics(key: &ApiKey) -> bool {
    key.role != Role::Executor && !key.scope.topics.is_empty()
}
