//! The approved KakaoTalk templates, and the values of their placeholders.
//!
//! There is one template for each language and [`Subject`], which is the kind of a message, such as "gift reserved".

use std::collections::BTreeMap;
use std::sync::Arc;

use providers::message::{Language, Template, without_scheme};

use super::values::TextValues;
use super::{Subject, non_empty_or};

/// The fields that the placeholders of every template can be mapped to. A message with a link also has the field
/// `link`: its URL without the scheme, for a button that is registered as `https://#{link}`.
pub const TEMPLATE_FIELDS: [&str; 8] =
    ["sender", "recipient", "product", "brand", "price", "message", "send_at", "expires_at"];

const LINK_FIELD: &str = "link";

/// The length limit of a placeholder's value. Kakao truncates or rejects longer ones.
const VARIABLE_CHARS_MAX: usize = 500;

/// The settings of one template that Kakao has approved.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TemplateConfig {
    /// The provider's id of the template, 1 to 100 characters.
    pub id: String,
    /// A map from the name of each placeholder (`name` for `#{name}`) to one of [`TEMPLATE_FIELDS`], or to `link`.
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
    /// invalid length, or if a placeholder is mapped to a field that this subject does not have.
    pub fn with(mut self, subject: Subject, language: Language, template: TemplateConfig) -> Result<Self, String> {
        if !(1..=100).contains(&template.id.chars().count()) {
            return Err("id: 1 to 100 characters expected".to_owned());
        }
        let mut fields = TEMPLATE_FIELDS.to_vec();
        fields.extend(subject.needs_gift_url().then_some(LINK_FIELD));
        for (placeholder, field) in &template.variables {
            if !fields.contains(&field.as_str()) {
                return Err(format!("variables.{placeholder}: one of {} expected, not {field:?}", fields.join(", ")));
            }
        }
        if subject.needs_gift_url() && !template.variables.values().any(|field| field == LINK_FIELD) {
            tracing::warn!(
                template = template.id,
                "SOLAPI may reject this KakaoTalk template: map the placeholder of its button to \"link\""
            );
        }
        Arc::make_mut(&mut self.0).insert((subject, language), template);
        Ok(self)
    }

    pub(crate) fn fill_kakao_template(
        &self,
        subject: Subject,
        language: Language,
        values: &TextValues,
        link: &str,
    ) -> Option<Template> {
        let template = self.0.get(&(subject, language))?;
        let variables = template.variables.iter().map(|(placeholder, field)| {
            if field == LINK_FIELD {
                return (placeholder.clone(), without_scheme(link).to_owned());
            }
            // Kakao rejects a message with an empty value.
            let value =
                non_empty_or(values.template_field(field).unwrap_or_default(), default_value(field, subject, language));
            (placeholder.clone(), input::text::truncate_to_code_points(value, VARIABLE_CHARS_MAX).to_owned())
        });
        Some(Template { id: template.id.clone(), variables: variables.collect() })
    }
}

/// Returns the value of an empty field: "Customer" for the reader's name, and "Someone" for the other person's. A
/// Korean template appends an honorific to each name, so the Korean words must read well with one.
fn default_value(field: &str, subject: Subject, language: Language) -> &'static str {
    // These messages go to the gift's current recipient. `Arrived` announces a gift that was transferred to them.
    let greets_recipient =
        matches!(subject, Subject::Gift | Subject::Arrived | Subject::ExpiresSoon | Subject::Withdrawn);
    let (korean, english) = match (field, greets_recipient) {
        ("recipient", true) | ("sender", false) => ("고객", "Customer"),
        ("recipient" | "sender", _) => ("익명", "Someone"),
        _ => ("-", "-"),
    };
    if language == Language::Korean { korean } else { english }
}
