//! The texts of the pages, with one file per language. [`fill_placeholders`] replaces placeholders such as `{name}`.

mod en;
mod ko;

use crate::Language;

/// Defines a struct with one field per text, so that the compiler checks that every language has every text.
macro_rules! texts {
    ($($(#[$doc:meta])* $key:ident,)+) => {
        /// The texts of one language.
        pub(crate) struct Texts { $($(#[$doc])* pub $key: &'static str,)+ }

        impl Texts {
            /// Returns all texts with their names.
            #[cfg(test)]
            fn all(&self) -> Vec<(&'static str, &'static str)> {
                vec![$((stringify!($key), self.$key),)+]
            }
        }
    };
}

texts! {
    /// The language's own name, and its Open Graph locale.
    language,
    locale,

    /// Page titles, and the descriptions in the previews of links.
    title_gift,
    title_gift_from,
    title_ended,
    title_error,
    preview_gift,
    preview_ended,

    /// A gift that is not accepted yet. Texts that end in `_from` name the sender, and those in `_unnamed` do not.
    /// `accept_by` and `use_by` label deadlines.
    arrived,
    arrived_from,
    arrived_unnamed,
    message_from,
    message_unnamed,
    accept,
    accept_hint,
    accept_by,

    /// A gift that can be used. `bars` and `qr` describe its bar code and its QR code, and `won` formats an amount of
    /// money. `use_heading` to `use_once` are the instructions for use in a shop.
    accepted,
    accepted_from,
    accepted_unnamed,
    code,
    bars,
    qr,
    code_caution,
    use_by,
    worth,
    won,
    use_heading,
    use_show,
    use_scan,
    use_once,
    refund_hint,
    transfer_link,
    transfer_once,

    /// The remaining time.
    days_left,
    one_day_left,
    last_day,

    /// Transfers. `own_contact` and `own_name` reject a transfer to the current holder.
    transfer,
    transfer_intro,
    name,
    name_hint,
    contact,
    contact_hint,
    errors,
    name_missing,
    contact_missing,
    too_long,
    not_a_contact,
    own_contact,
    own_name,
    next,
    back,
    confirm,
    confirm_caution,
    confirm_send,
    confirm_change,

    /// Notices after a POST that had no effect. `stale` is for a page that was open for too long.
    stale,
    unavailable_now,

    /// A gift that has ended, or is not sent yet.
    not_yet,
    not_yet_text,
    used,
    used_text,
    used_at,
    expired,
    expired_text,
    expired_at,
    refunded,
    refunded_text,
    transferred,
    transferred_text,
    cancelled,
    cancelled_text,

    /// Error pages.
    not_found,
    not_found_text,
    bad_request,
    bad_request_text,
    too_many,
    too_many_text,
    unavailable,
    unavailable_text,

    /// The footer of every page that shows a gift.
    link_caution,
}

impl Texts {
    /// Returns the texts of a language.
    pub(crate) fn of(language: Language) -> &'static Self {
        match language {
            Language::Korean => &ko::TEXTS,
            Language::English => &en::TEXTS,
        }
    }
}

/// Replaces each `{name}` in a text with its value. Values are not scanned for placeholders, because a sender could be
/// named `{message}`.
pub(crate) fn fill_placeholders(text: &str, values: &[(&str, &str)]) -> String {
    let mut filled = String::with_capacity(text.len());
    let mut rest = text;
    while let Some((before, name, after)) = split_at_placeholder(rest) {
        filled.push_str(before);
        if let Some((_, value)) = values.iter().find(|(key, _)| *key == name) {
            filled.push_str(value);
        }
        rest = after;
    }
    filled + rest
}

/// Splits a text at its first placeholder, into the text before it, its name, and the text after it.
fn split_at_placeholder(text: &str) -> Option<(&str, &str, &str)> {
    let (before, rest) = text.split_once('{')?;
    let (name, after) = rest.split_once('}')?;
    Some((before, name, after))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn placeholders(text: &str) -> Vec<&str> {
        let mut names = Vec::new();
        let mut rest = text;
        while let Some((_, name, after)) = split_at_placeholder(rest) {
            names.push(name);
            rest = after;
        }
        names.sort_unstable();
        names
    }

    #[test]
    fn languages_have_the_same_texts_and_placeholders() {
        let korean = Texts::of(Language::Korean).all();
        let english = Texts::of(Language::English).all();
        assert_eq!(korean.len(), english.len());
        for ((key, korean), (other, english)) in korean.into_iter().zip(english) {
            assert_eq!(key, other);
            assert_eq!(placeholders(korean), placeholders(english), "{key}");
            for text in [korean, english] {
                assert!(!text.trim().is_empty() && text.trim() == text, "{key}: {text:?}");
                assert_eq!(text.matches('{').count(), text.matches('}').count(), "{key}: {text}");
            }
        }
    }

    /// Detects untranslated texts: Hangul in the English file, or none in the Korean one.
    #[test]
    fn texts_are_in_their_language() {
        let hangul = |text: &str| text.chars().any(|character| ('가'..='힣').contains(&character));
        for (key, text) in Texts::of(Language::English).all() {
            assert!(!hangul(text), "{key}: {text}");
        }
        for (key, text) in Texts::of(Language::Korean).all() {
            assert!(hangul(text) || key == "locale", "{key}: {text}");
        }
    }

    #[test]
    fn inserted_values_are_not_expanded() {
        assert_eq!(fill_placeholders("{a} and {b}", &[("a", "{b}"), ("b", "B")]), "{b} and B");
        assert_eq!(fill_placeholders("no braces", &[("a", "A")]), "no braces");
        assert_eq!(fill_placeholders("{a}{a}", &[("a", "A")]), "AA");
        assert_eq!(fill_placeholders("open { end", &[]), "open { end");
    }
}
