//! The namespaces and topics that an API key is limited to.

use super::Role;
use crate::validate::Violations;

/// The limits of a key. An empty list allows everything.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct KeyScope {
    pub namespaces: Vec<String>,
    /// Names, or prefixes followed by `*`.
    pub topics: Vec<String>,
}

impl KeyScope {
    /// Validates the fields of a key's entry in the keys file. An error begins with the name of the field.
    pub(super) fn new(
        role: Role,
        namespaces: Option<Vec<String>>,
        topics: Option<Vec<String>>,
    ) -> Result<KeyScope, String> {
        let mut violations = Violations::new();
        for (field, list) in [("namespaces", &namespaces), ("topics", &topics)] {
            let is_empty = list.as_ref().is_some_and(|list| list.is_empty() || list.iter().any(String::is_empty));
            violations
                .require(!is_empty, field, || "expected one or more names; leave the field out to allow all".into());
        }
        violations.require(topics.is_none() || matches!(role, Role::Executor | Role::Marketer), "topics", || {
            "expected only with the role executor or marketer".into()
        });
        let scope = KeyScope { namespaces: namespaces.unwrap_or_default(), topics: topics.unwrap_or_default() };
        for namespace in &scope.namespaces {
            violations.check_namespace_or_default("namespaces", namespace.clone());
        }
        for topic in scope.topics.iter().filter(|topic| *topic != "*") {
            violations.check_topic("topics", topic.strip_suffix('*').unwrap_or(topic));
        }
        violations.into_result(scope).map_err(|error| error.to_string())
    }

    pub fn allows_namespace(&self, namespace: &str) -> bool {
        self.namespaces.is_empty() || self.namespaces.iter().any(|listed| listed == namespace_or_default(namespace))
    }

    pub fn allows_topic(&self, topic: &str) -> bool {
        let matches =
            |listed: &String| listed.strip_suffix('*').map_or(listed == topic, |prefix| topic.starts_with(prefix));
        self.topics.is_empty() || self.topics.iter().any(matches)
    }

    pub(super) fn allows_every_topic(&self) -> bool {
        self.topics.is_empty() || self.topics.iter().any(|listed| listed == "*")
    }

    /// Returns whether this scope allows everything that `other` allows.
    pub(super) fn covers(&self, other: &KeyScope) -> bool {
        (self.namespaces.is_empty() || !other.namespaces.is_empty())
            && (self.topics.is_empty() || !other.topics.is_empty())
            && other.namespaces.iter().all(|namespace| self.allows_namespace(namespace))
            && other.topics.iter().all(|topic| self.allows_topic(topic))
    }
}

/// Returns the namespace, or the default one if it is empty.
pub fn namespace_or_default(namespace: &str) -> &str {
    if namespace.is_empty() { "default" } else { namespace }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_scope_covers_narrower_ones() {
        let list = |text: &str| text.split_whitespace().map(String::from).collect();
        let scope = |(namespaces, topics)| KeyScope { namespaces: list(namespaces), topics: list(topics) };
        for (wide, narrow) in [
            (("", ""), ("shop", "")),
            (("shop mall", ""), ("shop", "")),
            (("", ""), ("", "payment.*")),
            (("", "payment.*"), ("", "payment.refund*")),
            (("", "payment.refund*"), ("", "payment.refund")),
        ] {
            assert!(scope(wide).covers(&scope(narrow)) && !scope(narrow).covers(&scope(wide)), "{wide:?} {narrow:?}");
        }
    }
}
