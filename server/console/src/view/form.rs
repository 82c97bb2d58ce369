//! Forms and their fields.

use askama::Template;

use super::{Block, Link, Tone};

#[derive(Clone, Default, Template)]
#[template(path = "form.html")]
pub struct Form {
    /// The screen that receives the form.
    pub action: &'static str,
    pub is_post: bool,
    /// The names and values of the hidden fields.
    pub hidden: Vec<(String, String)>,
    pub fields: Vec<Field>,
    /// A heading, and the rarely needed fields that are collapsed below it.
    pub more: Option<(&'static str, Vec<Field>)>,
    /// The text of the submit button. `tone` is its colour.
    pub button: String,
    pub tone: Tone,
    /// The link that leaves the form without sending it.
    pub back: Option<Link>,
    /// The fields are laid out side by side.
    pub is_row: bool,
    /// The result appears without leaving the page, so that a chosen file stays chosen.
    pub is_in_place: bool,
}

impl Form {
    pub fn fields(self, fields: impl IntoIterator<Item = Field>) -> Form {
        Form { fields: fields.into_iter().collect(), ..self }
    }

    /// Styles the submit button as that of a destructive action.
    pub fn with_destructive_button(self) -> Form {
        Form { tone: Tone::Bad, ..self }
    }

    pub fn with_fields_in_row(self) -> Form {
        Form { is_row: true, ..self }
    }

    /// Returns whether the collapsed fields must be shown, because one of them has an error.
    fn is_unfolded(&self) -> bool {
        self.more.iter().flat_map(|(_, fields)| fields).any(|field| !field.error.is_empty())
    }

    fn has_file(&self) -> bool {
        self.fields.iter().any(|field| matches!(field.input, Input::File))
    }
}

impl From<Form> for Block {
    fn from(form: Form) -> Block {
        Block::Form(form)
    }
}

#[derive(Clone, Default, Template)]
#[template(path = "field.html")]
pub struct Field {
    pub name: String,
    pub label: String,
    pub input: Input,
    pub value: String,
    /// The placeholder text.
    pub example: &'static str,
    pub hint: String,
    pub error: String,
    pub is_required: bool,
    /// The number of fields before it that have the same name.
    pub repetition: usize,
}

#[derive(Clone, Default)]
pub enum Input {
    #[default]
    Text,
    Username,
    Password,
    /// A text area with several lines.
    Lines,
    File,
    /// Whether it is checked.
    Checkbox(bool),
    /// The options, each a pair of its value and its label.
    Select(Vec<(String, String)>),
}

impl Field {
    pub fn required(self) -> Field {
        Field { is_required: true, ..self }
    }

    pub fn hint(self, hint: impl Into<String>) -> Field {
        Field { hint: hint.into(), ..self }
    }

    pub fn with_placeholder(self, example: &'static str) -> Field {
        Field { example, ..self }
    }

    pub fn with_input_type(self, input: Input) -> Field {
        Field { input, ..self }
    }

    fn id(&self) -> String {
        match self.input {
            Input::Checkbox(_) => format!("field-{}-{}", self.name, self.value),
            _ if self.repetition > 0 => format!("field-{}-{}", self.name, self.repetition),
            _ => format!("field-{}", self.name),
        }
    }

    fn is_selected(&self, value: &str) -> bool {
        self.value == value
    }
}
