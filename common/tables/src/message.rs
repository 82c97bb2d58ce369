//! Errors and warnings for each audience. They are built with `message!`, which requires both languages.

use std::borrow::Cow;
use std::fmt::Arguments;

/// Builds a [`LocalizedMessage`] from format strings: `message!("English", "Korean")`.
///
/// If the command line needs another text, because it names an option, that comes first: `cli: "…", "English",
/// "Korean"`. Variables that are messages themselves are listed before the texts: `[cause] "row 2: {cause}", …`.
macro_rules! message {
    ($([$($part:ident),+])? cli: $cli:literal, $english:literal, $korean:literal $(,)?) => {
        $crate::message::LocalizedMessage([
            message!(@ Cli, $cli, $($($part)+)?),
            message!(@ English, $english, $($($part)+)?),
            message!(@ Korean, $korean, $($($part)+)?),
        ])
    };
    ($([$($part:ident),+])? $english:literal, $korean:literal $(,)?) => {
        message!($([$($part),+])? cli: $english, $english, $korean)
    };
    (@ $audience:ident, $text:literal, $($part:ident)*) => {{
        $(let $part = $part.text($crate::message::Audience::$audience);)*
        $crate::message::format_or_borrow(format_args!($text))
    }};
}

/// The reader of a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Audience {
    /// A user of the command line. The text is English, and names options.
    Cli,
    /// A user of the console. The text names the fields of its import form.
    English,
    /// A user of the console, in Korean. Errors and warnings are complete sentences, because joining Korean fragments
    /// needs grammatical particles that depend on the preceding word.
    Korean,
}

/// A text for each [`Audience`]. It does not implement `Display`, so one language cannot slip into another.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LocalizedMessage(pub(crate) [Cow<'static, str>; 3]);

impl LocalizedMessage {
    /// Returns a message that is the same for every audience: a quotation, or a text that only the CLI shows.
    pub fn untranslated(text: impl Into<Cow<'static, str>>) -> LocalizedMessage {
        let text = text.into();
        LocalizedMessage([text.clone(), text.clone(), text])
    }

    pub fn text(&self, audience: Audience) -> &str {
        &self.0[audience as usize]
    }

    /// Returns the text with a capital letter and a final period.
    pub fn sentence(&self, audience: Audience) -> String {
        let mut text = self.text(audience).to_owned();
        if let Some(first) = text.get_mut(..1) {
            first.make_ascii_uppercase();
        }
        text.extend((!text.ends_with('.')).then_some('.'));
        text
    }

    pub(crate) fn with_row_number(self, row: u32) -> LocalizedMessage {
        let cause = self;
        message!([cause] "row {row}: {cause}", "{row}행: {cause}")
    }

    /// Escapes the control characters of the quoted parts.
    pub(crate) fn escape_controls(self) -> LocalizedMessage {
        LocalizedMessage(self.0.map(|text| crate::text::escape_controls(&text).into()))
    }
}

/// Returns the text for the command line.
impl From<LocalizedMessage> for String {
    fn from(message: LocalizedMessage) -> String {
        message.text(Audience::Cli).to_owned()
    }
}

/// Formats a text. Every row builds messages in case its cells are invalid, so a text without arguments must not
/// allocate.
pub(crate) fn format_or_borrow(text: Arguments<'_>) -> Cow<'static, str> {
    text.as_str().map_or_else(|| text.to_string().into(), Cow::Borrowed)
}

/// Returns a warning that lists the first few items, or `None` if there are none.
pub fn warning_with_list(
    text: LocalizedMessage,
    items: impl Iterator<Item = impl ToString>,
) -> Option<LocalizedMessage> {
    const SHOWN_MAX: usize = 20;
    let items: Vec<String> = items.map(|item| item.to_string()).collect();
    let first_items = items[..items.len().min(SHOWN_MAX)].join(", ");
    let omitted = items.len().saturating_sub(SHOWN_MAX);
    let warning = match items.len() {
        0 => return None,
        1..=SHOWN_MAX => message!([text] "{text}: {first_items}", "{text}: {first_items}"),
        _ => message!([text] "{text}: {first_items} and {omitted} more", "{text}: {first_items} 외 {omitted}개"),
    };
    Some(warning.escape_controls())
}
