//! Splits an iCalendar file into its events and their properties, in one pass and without recursion.

use tables::text::{escape_controls, truncate_to_width};

/// The deepest nesting of components. An alarm of an event is at depth 3.
const DEPTH_MAX: usize = 16;
const EXPECTED_CALENDAR: &str = "expected a calendar, from BEGIN:VCALENDAR to END:VCALENDAR";

/// A VEVENT, without the components in it.
#[derive(Debug)]
pub struct Event<'a> {
    first_line_number: usize,
    properties: Vec<Property<'a>>,
}

#[derive(Debug)]
pub struct Property<'a> {
    name: &'a str,
    pub parameters: &'a str,
    pub value: &'a str,
}

impl<'a> Event<'a> {
    pub fn properties_named(&self, name: &'static str) -> impl Iterator<Item = &Property<'a>> {
        self.properties.iter().filter(move |property| property.name.eq_ignore_ascii_case(name))
    }

    pub fn value(&self, name: &'static str) -> Option<&'a str> {
        self.properties_named(name).next().map(|property| property.value)
    }

    /// Returns a property of the type TEXT without its escapes, or an empty text.
    pub fn unescaped_text(&self, name: &'static str) -> String {
        let mut chars = self.value(name).unwrap_or_default().chars();
        let mut text = String::new();
        while let Some(c) = chars.next() {
            match (c == '\\').then(|| chars.next()).flatten() {
                Some('n' | 'N') => text.push('\n'),
                Some(escaped @ (',' | ';' | ':' | '\\')) => text.push(escaped),
                other => text.extend([c].into_iter().chain(other)),
            }
        }
        text
    }

    /// Prefixes an error with the summary, the start and the first line of the event.
    pub fn error_with_location(&self, error: &str) -> String {
        let start = self.value("DTSTART").map(|text| match super::value::parse_leading_date(text) {
            Some(day) => format!("{day}, "),
            None => format!("{:?}, ", truncate_to_width(text, 20)),
        });
        let summary = truncate_to_width(&input::text::normalize_single_line(&self.unescaped_text("SUMMARY")), 40);
        format!("event {summary:?} ({}line {}): {error}", start.unwrap_or_default(), self.first_line_number)
    }
}

/// Decodes a file and joins its folded lines: a line that starts with a space or a tab continues the previous one. An
/// empty line replaces each continuation, so that errors have the right line numbers.
pub fn decode_and_join_continued_lines(bytes: &[u8]) -> Result<String, String> {
    let decode = |bytes: &[u8]| input::file::decode_text(bytes).map_err(|error| error.to_string());
    // Some programs fold in the middle of a character, so lines are joined before decoding. Only UTF-16 is decoded
    // first.
    let utf16 = matches!(bytes, [0xff, 0xfe, ..] | [0xfe, 0xff, ..]).then(|| decode(bytes)).transpose()?;
    let bytes = utf16.as_ref().map_or(bytes, |text| text.as_bytes());
    let mut rest = bytes.strip_prefix("\u{feff}".as_bytes()).unwrap_or(bytes).iter().copied().peekable();
    let mut joined = Vec::with_capacity(bytes.len());
    let mut pending_line_breaks = 0;
    let mut is_line_start = false;
    while let Some(byte) = rest.next() {
        match byte {
            b'\r' if rest.peek() == Some(&b'\n') => {}
            b'\r' | b'\n' => {
                pending_line_breaks += 1;
                is_line_start = true;
            }
            b' ' | b'\t' if is_line_start => is_line_start = false,
            _ => {
                if std::mem::take(&mut is_line_start) {
                    joined.resize(joined.len() + std::mem::take(&mut pending_line_breaks), b'\n');
                }
                joined.push(byte);
            }
        }
    }
    decode(&joined)
}

/// Returns the events of all calendars in an unfolded text. Adds a warning if lines of events are not properties.
pub fn parse_events<'a>(text: &'a str, warnings: &mut Vec<String>) -> Result<Vec<Event<'a>>, String> {
    let mut parser = Parser::default();
    let mut first_stray_line = None;
    for (number, line) in (1..).zip(text.lines()) {
        // Concatenated files have a byte order mark in the middle, and may lack a line break between them.
        let line = line.trim_matches(|c: char| c.is_whitespace() || c == '\u{feff}');
        let joins_two_files = line.strip_prefix("END:VCALENDAR").is_some_and(|rest| rest.ends_with("BEGIN:VCALENDAR"));
        match parse_property(line) {
            _ if line.is_empty() || (joins_two_files && parser.open_components.len() == 1) => {}
            Some(property) => parser.push(number, property).map_err(|error| parser.error_at_line(number, &error))?,
            None if parser.open_components.is_empty() => {
                return Err(parser.error_at_line(number, EXPECTED_CALENDAR));
            }
            None if parser.event.is_some() => first_stray_line = first_stray_line.or(Some(number)),
            None => {}
        }
    }
    if let Some(name) = parser.open_components.last() {
        return Err(parser.error_at_line(text.lines().count(), &missing_end_error(name, "the end of the file")));
    }
    if !parser.has_calendar {
        return Err(EXPECTED_CALENDAR.to_owned());
    }
    warnings
        .extend(first_stray_line.map(|number| format!("lines without a colon are not read, such as line {number}")));
    Ok(parser.events)
}

#[derive(Default)]
struct Parser<'a> {
    /// The names of the components that have begun and not ended.
    open_components: Vec<&'a str>,
    event: Option<Event<'a>>,
    events: Vec<Event<'a>>,
    has_calendar: bool,
}

impl<'a> Parser<'a> {
    fn push(&mut self, line: usize, property: Property<'a>) -> Result<(), String> {
        let has_name = |name: &str| property.name.eq_ignore_ascii_case(name);
        let begins = |component: &str| has_name("BEGIN") && property.value.eq_ignore_ascii_case(component);
        let unexpected = |component| {
            Err(missing_end_error(
                component,
                &format!("{}:{}", property.name, escape_controls(&truncate_to_width(property.value, 20))),
            ))
        };
        match self.open_components.last().copied() {
            None if begins("VCALENDAR") => self.has_calendar = true,
            None => return Err(EXPECTED_CALENDAR.to_owned()),
            Some(_) if begins("VEVENT") && self.open_components.len() == 1 => {
                self.event = Some(Event { first_line_number: line, properties: Vec::new() });
            }
            Some(component) if begins("VEVENT") || begins("VCALENDAR") => return unexpected(component),
            Some(_) if has_name("BEGIN") && self.open_components.len() == DEPTH_MAX => {
                return Err(format!("expected at most {DEPTH_MAX} levels of components"));
            }
            Some(component) if has_name("END") && !property.value.eq_ignore_ascii_case(component) => {
                return unexpected(component);
            }
            Some(_) => {}
        }
        if has_name("BEGIN") {
            self.open_components.push(property.value);
        } else if has_name("END") {
            self.open_components.pop();
            self.events.extend(self.event.take_if(|_| self.open_components.len() == 1));
        } else if let Some(event) = self.event.as_mut().filter(|_| self.open_components.len() == 2) {
            event.properties.push(property);
        }
        Ok(())
    }

    fn error_at_line(&self, line: usize, error: &str) -> String {
        match &self.event {
            Some(event) => event.error_with_location(&format!("{error} in line {line}")),
            None => format!("line {line}: {error}"),
        }
    }
}

fn missing_end_error(component: &str, got: &str) -> String {
    format!("expected END:{}, got {got}", escape_controls(&truncate_to_width(component, 20)))
}

/// Splits `NAME;PARAMETERS:VALUE`. A colon in quotation marks belongs to a parameter.
fn parse_property(line: &str) -> Option<Property<'_>> {
    let mut is_quoted = false;
    let colon = line.bytes().position(|byte| {
        is_quoted ^= byte == b'"';
        byte == b':' && !is_quoted
    });
    let (head, value) = line.split_at(colon.or_else(|| line.find(':'))?);
    let (name, parameters) = head.split_once(';').unwrap_or((head, ""));
    Some(Property { name: name.trim_end(), parameters, value: value[1..].trim_start() })
}
