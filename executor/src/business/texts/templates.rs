//! The approved KakaoTalk templates, and the values of their placeholders.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::providers::message::{Language, Template};

use super::facts::Facts;
use super::{Subject, or};

/// The fields that the placeholders of a template can be mapped to.
pub const TEMPLATE_FIELDS: [&str; 8] =
    ["sender", "recipient", "product", "brand", "price", "message", "send_at", "expires_at"];

/// The length limit of a placeholder's value. Kakao truncates or rejects longer ones.
const VARIABLE_CHARS_MAX: usize = 500;

/// The settings of one template that Kakao has approved.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TemplateConfig {
    /// The provider's id of the template, 1 to 100 characters.
    pub id: String,
    /// A map from the name of each placeholder (`name` for `#{name}`) to one of [`TEMPLATE_FIELDS`].
    pub variables: BTreeMap<String, String>,
}

/// A set of approved templates, by subject and language. KakaoTalk accepts only templates, so a message without one
/// goes to the next channel. It is cheap to clone.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Templates(Arc<BTreeMap<(Subject, Language), TemplateConfig>>);

impl Templates {
    /// Creates an empty set.
    pub fn new() -> Self {
        Templates::default()
    }

    /// Adds a template, and replaces any other with the same subject and language. Returns an error if its id has an
    /// invalid length, or if a placeholder is mapped to an unknown field.
    pub fn with(mut self, subject: Subject, language: Language, template: TemplateConfig) -> Result<Self, String> {
        if !(1..=100).contains(&template.id.chars().count()) {
            return Err("id: 1 to 100 characters expected".to_owned());
        }
        for (gap, field) in &template.variables {
            if !TEMPLATE_FIELDS.contains(&field.as_str()) {
                return Err(format!("variables.{gap}: one of {} expected, not {field:?}", TEMPLATE_FIELDS.join(", ")));
            }
        }
        Arc::make_mut(&mut self.0).insert((subject, language), template);
        Ok(self)
    }

    pub(crate) fn fill(&self, subject: Subject, language: Language, facts: &Facts) -> Option<Template> {
        let template = self.0.get(&(subject, language))?;
        let variables = template.variables.iter().map(|(gap, field)| {
            // Kakao rejects a message with an empty value.
            let value = or(facts.field(field).unwrap_or_default(), filler(field, subject, language));
            (gap.clone(), input::text::cut(value, VARIABLE_CHARS_MAX).to_owned())
        });
        Some(Template { id: template.id.clone(), variables: variables.collect() })
    }
}

/// Returns the value of an empty field. A Korean template adds an honorific to a name, so the word must take one.
fn filler(field: &str, subject: Subject, language: Language) -> &'static str {
    let greets_recipient = matches!(subject, Subject::Gift | Subject::Arrived | Subject::ExpiresSoon);
    let (korean, english) = match (field, greets_recipient) {
        ("recipient", true) | ("sender", false) => ("고객", "Customer"),
        ("recipient" | "sender", _) => ("익명", "Someone"),
        _ => ("-", "-"),
    };
    if language == Language::Korean { korean } else { english }
}
