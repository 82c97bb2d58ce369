//! Language negotiation.

use std::fmt;

/// A supported language.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Language {
    /// The fallback for unsupported languages.
    #[default]
    Korean,
    English,
}

impl Language {
    pub const ALL: [Self; 2] = [Self::Korean, Self::English];

    /// Returns the primary BCP 47 subtag: `ko` or `en`.
    pub const fn tag(self) -> &'static str {
        match self {
            Self::Korean => "ko",
            Self::English => "en",
        }
    }

    /// Returns the language of a BCP 47 tag such as `en-GB`, or `None` if its primary subtag is not supported.
    pub fn from_tag(tag: &str) -> Option<Self> {
        let primary = tag.trim().split(['-', '_']).next()?;
        Self::ALL.into_iter().find(|language| primary.eq_ignore_ascii_case(language.tag()))
    }
}

impl fmt::Display for Language {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.tag())
    }
}

/// The maximum number of language ranges that are read. No browser sends as many.
const RANGES_MAX: usize = 32;

/// Chooses the language of a response: `query` (the value of `?lang=`) if it is supported, or else the best match for
/// `Accept-Language`, or else Korean.
///
/// Among equal quality values, the first language wins. `*` matches the languages that are not named, and `q=0`
/// excludes one (RFC 9110, section 12.5.4). A range with an invalid quality value is ignored.
pub fn negotiate_language(query: Option<&str>, accept_language: Option<&str>) -> Language {
    if let Some(language) = query.and_then(Language::from_tag) {
        return language;
    }
    let ranges: Vec<(&str, u16)> =
        accept_language.unwrap_or_default().split(',').take(RANGES_MAX).filter_map(parse_range).collect();
    let best_named = |language: Language| {
        let matching = ranges.iter().enumerate().filter(|(_, (tag, _))| Language::from_tag(tag) == Some(language));
        matching
            .map(|(index, (_, quality))| (*quality, index))
            .max_by_key(|(quality, index)| (*quality, -(*index as i64)))
    };
    let wildcard =
        ranges.iter().enumerate().find(|(_, (tag, _))| *tag == "*").map(|(index, (_, quality))| (*quality, index));
    let acceptable = Language::ALL.into_iter().filter_map(|language| {
        let (quality, index) = best_named(language).or(wildcard)?;
        (quality > 0).then_some((language, quality, index))
    });
    // On a tie, `min_by_key` keeps the first element, which for a lone `*` is Korean.
    let best = acceptable.min_by_key(|(_, quality, index)| (u16::MAX - quality, *index));
    best.map_or(Language::Korean, |(language, ..)| language)
}

/// Parses a language range and its quality value in thousandths.
fn parse_range(item: &str) -> Option<(&str, u16)> {
    let mut parts = item.split(';').map(str::trim);
    let tag = parts.next().filter(|tag| !tag.is_empty())?;
    let mut quality = 1_000;
    for parameter in parts {
        let (name, value) = parameter.split_once('=')?;
        if name.trim().eq_ignore_ascii_case("q") {
            quality = parse_quality(value.trim())?;
        }
    }
    Some((tag, quality))
}

/// Parses a quality value from 0 to 1 with at most three decimals, such as `0`, `0.5` or `1.000`.
fn parse_quality(text: &str) -> Option<u16> {
    let (whole, fraction) = text.split_once('.').unwrap_or((text, ""));
    if !matches!(whole, "0" | "1") || fraction.len() > 3 || !fraction.bytes().all(|digit| digit.is_ascii_digit()) {
        return None;
    }
    let value: u16 = format!("{whole}{fraction:0<3}").parse().ok()?;
    (value <= 1_000).then_some(value)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_query_comes_first_then_the_header_by_quality_then_korean() {
        use Language::{English, Korean};
        for (query, header, expected) in [
            (None, None, Korean),
            (Some("en"), None, English),
            (Some("EN-gb"), Some("ko"), English),
            (Some("ko"), Some("en"), Korean),
            // An unsupported language is ignored.
            (Some("fr"), Some("en"), English),
            (Some(""), Some("en"), English),
            (Some("\"><script>"), None, Korean),
            (None, Some("fr-CH, fr;q=0.9, en;q=0.8, de;q=0.7, *;q=0.5"), English),
            (None, Some("ko-KR,ko;q=0.9,en-US;q=0.8,en;q=0.7"), Korean),
            (None, Some("en-US,en;q=0.9,ko;q=0.8"), English),
            (None, Some("ko;q=0.8, en;q=0.81"), English),
            (None, Some("en;q=0.5, ko"), Korean),
            // On equal quality, the first wins.
            (None, Some("en, ko"), English),
            (None, Some("ko, en"), Korean),
            (None, Some("fr, de;q=0.8"), Korean),
            (None, Some("*"), Korean),
            (None, Some("ko;q=0, *"), English),
            (None, Some("en;q=0, *;q=0.1"), Korean),
            (None, Some("ko;q=0, en;q=0"), Korean),
            (None, Some("*;q=0.9, en;q=0.2"), Korean),
            // A range with an invalid quality value is ignored.
            (None, Some("en;q=2, ko;q=0.1"), Korean),
            (None, Some("en;q=x"), Korean),
            (None, Some("en;q=0.1234"), Korean),
            (None, Some(",,;;==, en ;q= 1"), English),
            (None, Some("english"), Korean),
            (None, Some("enm"), Korean),
        ] {
            assert_eq!(negotiate_language(query, header), expected, "{query:?} {header:?}");
        }
    }

    #[test]
    fn a_long_header_is_read_to_a_bound() {
        let header = format!("{}en", "fr,".repeat(RANGES_MAX));
        assert_eq!(negotiate_language(None, Some(&header)), Language::Korean);
    }
}
