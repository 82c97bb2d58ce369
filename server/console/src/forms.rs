//! Builds forms that keep their input after an error, and reads what people have typed into them.

use std::time::Duration;

use jiff::civil::DateTime;
use jiff::tz::AmbiguousOffset;
use node::error::Error;

use crate::context::Cx;
use crate::format::{OptionalTime, to_proto_time};
use crate::view::{Block, CheckedRowsForm, Field, Form, Input, Link, Page, Reply, Section, Tone};

/// The parameters that every form gets anew: the CSRF token, the request id, the namespace and the time zone.
const GENERATED_PARAMS: [&str; 4] = ["csrf", "request", "ns", "zone"];
const REASON_CHARS_MAX: usize = 200;

impl Cx {
    /// Returns a form that changes something. It is posted to `screen`. `hidden` has the values that the person does
    /// not type.
    pub fn new_post_form(&self, screen: &'static str, hidden: &[(&str, &str)], button: impl Into<String>) -> Form {
        // The cluster rejects a request id whose timestamp is too old. So take the timestamp from the cluster's clock,
        // which may be virtual.
        let now = self.now();
        let now = uuid::Timestamp::from_unix(uuid::NoContext, now.as_second() as u64, now.subsec_nanosecond() as u32);
        let request_id = uuid::Uuid::new_v7(now).to_string();
        let generated = [("csrf", &*self.csrf_token), ("request", &request_id), ("zone", self.zone_name())];
        let mut form = self.new_filter_form(screen, &[hidden, &generated].concat(), button);
        form.is_post = true;
        form.tone = Tone::Info;
        form
    }

    /// Returns a form that only selects what a screen shows.
    pub fn new_filter_form(&self, screen: &'static str, hidden: &[(&str, &str)], button: impl Into<String>) -> Form {
        let hidden = hidden.iter().copied().chain([("ns", self.namespace.as_str())]);
        let hidden = hidden.map(|(name, value)| (name.to_owned(), value.to_owned())).collect();
        Form { action: screen, hidden, button: button.into(), ..Form::default() }
    }

    /// Adds a checkbox to each row of a table. Each of `buttons` is an action, a text and a tone (its colour). A button
    /// opens the screen named `selected` with its `action`, with `hidden`, and with the key of each checked row as
    /// `id`.
    pub fn with_checkboxes(
        &self,
        mut table: Block,
        hidden: &[(&str, &str)],
        buttons: &[(&'static str, &'static str, Tone)],
    ) -> Block {
        if let Block::Table(table) = &mut table
            && self.may_open_screen("selected")
        {
            table.selection = Some(CheckedRowsForm {
                // Only the hidden fields of this form are used, so it needs no button text.
                hidden: self.new_filter_form("selected", hidden, "").hidden,
                buttons: buttons.to_vec(),
                // The label of each row's checkbox.
                select: self.t("선택", "Select"),
                select_all: self.t("이 페이지 모두 선택", "Select all on this page"),
                heading: self.t("선택한 항목", "Selected rows"),
            });
        }
        table
    }

    /// Returns a text field. Its value is the parameter of that name, or else `initial`.
    pub fn field_with_default(&self, name: &str, label: impl Into<String>, initial: &str) -> Field {
        Field {
            name: name.to_owned(),
            label: label.into(),
            value: self.param_values(name).first().copied().unwrap_or(initial).to_owned(),
            error: self.field_error(name),
            ..Field::default()
        }
    }

    pub fn field(&self, name: &str, label: impl Into<String>) -> Field {
        self.field_with_default(name, label, "")
    }

    pub fn time_field(&self, name: &str, label: &str, initial: OptionalTime) -> Field {
        let field = self.field_with_default(
            name,
            format!("{label} ({})", self.zone_name()),
            &self.format_time_for_input(initial),
        );
        Field { example: "YYYY-MM-DD HH:MM", ..field }
    }

    /// Returns a drop-down list. Each option is a value and its text.
    pub fn select_field(&self, name: &str, label: &str, options: &[(&str, &str)]) -> Field {
        let options = options.iter().map(|(value, text)| ((*value).to_owned(), (*text).to_owned())).collect();
        Field { input: Input::Select(options), ..self.field(name, label) }
    }

    /// Returns a checkbox that sends `value`.
    pub fn checkbox(&self, name: &str, value: &str, label: impl Into<String>) -> Field {
        let input = Input::Checkbox(self.param_values(name).contains(&value));
        Field { input, value: value.to_owned(), ..self.field(name, label) }
    }

    pub fn reason_field(&self) -> Field {
        let hint = self
            .t("감사 로그에 남습니다. 개인정보는 적지 마세요.", "It goes into the audit log. Leave out personal data.");
        self.field("reason", self.t("사유", "Reason")).required().hint(hint)
    }

    /// Returns a page with one form, below the blocks that explain it, in a section without a heading.
    pub fn form_page(&self, title: impl Into<String>, mut blocks: Vec<Block>, form: Form, back_url: String) -> Reply {
        blocks.push(Form { back: Some(Link::new(self.t("돌아가기", "Back"), back_url)), ..form }.into());
        Page::new(title, vec![Section { is_narrow: true, ..Section::new("", blocks) }]).into()
    }

    /// Returns a page that shows a `summary` of the input. Its button sends the same form again with `confirmed=yes`.
    pub fn confirmation_page(&self, title: impl Into<String>, summary: Block, button: impl Into<String>) -> Reply {
        let entered = self.params.iter().filter(|(name, _)| !GENERATED_PARAMS.contains(&name.as_str()));
        let entered: Vec<_> = entered.map(|(name, value)| (name.as_str(), value.as_str())).collect();
        let form = self.new_post_form(self.screen, &[&entered[..], &[("confirmed", "yes")]].concat(), button);
        self.form_page(title, vec![summary], form, self.url(self.screen, &entered))
    }

    /// Returns the error for a form field, with a message in the request's language.
    pub fn invalid_field(&self, name: &str, korean: &'static str, english: &'static str) -> Error {
        Error::invalid(name, self.t(korean, english)).translated()
    }

    pub fn read_required_text(&self, name: &str) -> Result<String, Error> {
        let text = input::text::normalize_single_line(self.param(name));
        if text.is_empty() {
            Err(self.invalid_field(name, "필수 항목입니다.", "This field is required."))
        } else {
            Ok(text)
        }
    }

    pub fn read_required_reason(&self) -> Result<String, Error> {
        let reason = self.read_required_text("reason")?;
        if reason.chars().count() > REASON_CHARS_MAX {
            return Err(Error::invalid(
                "reason",
                tr!(self, "{REASON_CHARS_MAX}자 이내로 적어 주세요.", "Write at most {REASON_CHARS_MAX} characters."),
            )
            .translated());
        }
        Ok(reason)
    }

    pub fn read_required_number<T: TryFrom<u64>>(&self, name: &str) -> Result<T, Error> {
        // People may type a Korean counter word after the number: pieces, tickets, people or days.
        let number = input::number::parse_whole(self.param(name).trim_end_matches(['개', '장', '명', '일']))
            .and_then(|number| T::try_from(number).ok());
        number.ok_or_else(|| {
            self.invalid_field(name, "1,000과 같은 정수를 입력하세요.", "Enter a whole number, such as 1,000.")
        })
    }

    /// Reads a time in the person's zone, or one with an offset. An empty field is `None`. A text that could mean
    /// several times, or none, is rejected.
    pub fn read_optional_time(&self, name: &str) -> Result<OptionalTime, Error> {
        let text = self.param(name);
        if text.is_empty() {
            return Ok(None);
        } else if let Some(at) = input::time::parse_human_timestamp(text) {
            return Ok(to_proto_time(at));
        }
        let invalid = |text: String| Error::invalid(name, text).translated();
        let unreadable =
            || invalid(tr!(self, "2030-03-01 12:00과 같이 입력하세요.", "Enter a time such as 2030-03-01 12:00."));
        // `None`: the order of day and month is not known.
        let (day, time) = input::date_formats::parse_date_and_time(text, None).map_err(|_| unreadable())?;
        let time = time.ok_or_else(|| {
            invalid(tr!(
                self,
                "시각도 입력하세요. 그날의 시작은 {day} 00:00, 끝은 {day} 24:00입니다.",
                "Add a time of day. That day begins at {day} 00:00 and ends at {day} 24:00."
            ))
        })?;
        let local = DateTime::from(day).checked_add(time).map_err(|_| unreadable())?;
        let candidates = self.zone.to_ambiguous_timestamp(local);
        let zone = self.zone_name();
        let [earlier, later] = [candidates.earlier(), candidates.later()].map(|at| at.ok().and_then(to_proto_time));
        let first = self.format_time_for_input(earlier);
        let second = self.format_time_for_input(later);
        match candidates.offset() {
            AmbiguousOffset::Unambiguous { .. } => earlier.map(Some).ok_or_else(unreadable),
            AmbiguousOffset::Gap { .. } => Err(invalid(tr!(
                self,
                "{zone}에서는 시계를 앞당기는 날이라 이 시각이 없습니다. {first} 또는 {second} 등 다른 시각을 입력하세요.",
                "This time does not exist in {zone}, because the clocks skip it. Enter another, such as {first} or {second}."
            ))),
            AmbiguousOffset::Fold { .. } => Err(invalid(tr!(
                self,
                "{zone}에서는 시계를 되돌리는 날이라 이 시각이 두 번 있습니다. 첫 번째는 {first}, 두 번째는 {second} 형식으로 입력하세요.",
                "This time occurs twice in {zone}, because the clocks go back. Enter {first} for the first, or {second} for the second."
            ))),
        }
    }

    pub fn read_required_time(&self, name: &str) -> Result<OptionalTime, Error> {
        self.read_required_text(name)?;
        self.read_optional_time(name)
    }

    /// Reads a positive duration, such as `30m`, `30 minutes` or `1시간 30분`.
    pub fn read_required_duration(&self, name: &str) -> Result<Duration, Error> {
        let expected = self.t("30분 또는 1시간 30분과 같이 입력하세요.", "Enter a duration such as 30m or 1h 30m.");
        parse_duration(self.param(name)).ok_or_else(|| Error::invalid(name, expected).translated())
    }
}

fn parse_duration(text: &str) -> Option<Duration> {
    const WORDS: [(&str, &[&str]); 4] = [
        ("d", &["days", "day", "일"]),
        ("h", &["hours", "hour", "시간"]),
        ("m", &["minutes", "minute", "mins", "min", "분"]),
        ("s", &["seconds", "second", "sec", "초"]),
    ];
    let mut text = input::text::fold_lookalikes_and_trim(text).to_lowercase();
    for (unit, words) in WORDS {
        text = words.iter().fold(text, |text, word| text.replace(word, unit));
    }
    input::duration::parse(&text).filter(|length| !length.is_zero())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_are_read_in_both_languages() {
        for text in ["90m", "1h30m", "1시간 30분", "90 Minutes", "1 hour 30 min", "５４００초"] {
            assert_eq!(parse_duration(text), Some(Duration::from_secs(5_400)), "{text}");
        }
        assert_eq!(["30", "-30m", "0s", "", "1 month"].map(parse_duration), [None; 5]);
    }
}
