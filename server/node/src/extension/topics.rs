//! The table of the topics that the server schedules into.
//!
//! Apply cannot depend on the program's choice, so it has a frozen list: [`scheduler::record::is_built_in_topic`].

use scheduler::record::ALERT_TOPIC;
use scheduler::time::Delay;

/// A set of an extension's businesses. Nodes exchange these bits, so each keeps its meaning.
pub type BusinessBits = u32;

/// A row of the table. A name or a type that ends with `*` matches all that begin with the rest.
#[derive(Clone, Copy, Debug)]
pub struct BuiltInTopic {
    pub name: &'static str,
    pub lateness_target: Option<Delay>,
    /// Callers may not use the topic in a namespace in which one of these businesses has records.
    pub reserved_by: BusinessBits,
    /// The type of its executors' results. An API key may report it only if it allows a topic with this type.
    pub result_type: Option<&'static str>,
    /// The calls of its executors. An API key may make one only if it allows a topic that lists it.
    pub calls: &'static [&'static str],
}

impl BuiltInTopic {
    pub const fn new(name: &'static str) -> BuiltInTopic {
        BuiltInTopic { name, lateness_target: None, reserved_by: 0, result_type: None, calls: &[] }
    }

    pub const fn with_target_secs(self, seconds: u64) -> BuiltInTopic {
        BuiltInTopic { lateness_target: Some(Delay::from_secs(seconds)), ..self }
    }
}

const SCHEDULER_TOPICS: &[BuiltInTopic] = &[
    BuiltInTopic::new(business::triggers::INTERNAL_TOPIC).with_target_secs(600),
    BuiltInTopic::new(business::series::TIMER_TOPIC).with_target_secs(60),
    BuiltInTopic::new(ALERT_TOPIC).with_target_secs(60),
    BuiltInTopic::new("operator.*"),
];

/// The rows of an extension, followed by those of the scheduler.
#[derive(Clone, Copy, Debug)]
pub struct BuiltInTopics(pub &'static [BuiltInTopic]);

impl BuiltInTopics {
    /// Returns the first row that matches a topic.
    pub fn find(self, topic: &str) -> Option<&'static BuiltInTopic> {
        self.0.iter().chain(SCHEDULER_TOPICS).find(|row| matches_pattern(topic, row.name))
    }

    /// Returns the businesses that reserve a topic. Only a row with its exact name can do so.
    pub fn businesses_using(self, topic: &str) -> BusinessBits {
        self.0.iter().find(|row| row.name == topic).map_or(0, |row| row.reserved_by)
    }

    /// Returns whether any business reserves a topic, in the namespaces in which it has records.
    pub fn is_reservable(self, topic: &str) -> bool {
        self.businesses_using(topic) != 0
    }

    /// Returns the topics whose executors may report a result of this type, or `None` if any executor may.
    pub fn allowing_result(self, type_name: &str) -> Option<Vec<&'static str>> {
        self.names_if_any(|row| row.result_type.is_some_and(|pattern| matches_pattern(type_name, pattern)))
    }

    /// Returns the topics whose executors may make this call, or `None` if it needs no topic.
    pub fn allowing_call(self, method: &str) -> Option<Vec<&'static str>> {
        self.names_if_any(|row| row.calls.contains(&method))
    }

    fn names_if_any(self, is_selected: impl Fn(&&BuiltInTopic) -> bool) -> Option<Vec<&'static str>> {
        let names: Vec<_> = self.0.iter().filter(is_selected).map(|row| row.name).collect();
        (!names.is_empty()).then_some(names)
    }
}

fn matches_pattern(name: &str, pattern: &str) -> bool {
    pattern.strip_suffix('*').map_or(name == pattern, |prefix| name.starts_with(prefix))
}
