//! Validates messages as SOLAPI does.

use std::collections::BTreeMap;

use encoding_rs::EUC_KR;
use serde::Deserialize;

use super::{KOREA, PF_ID, SENDER};
use crate::inbox::Link;

/// An approved text with placeholders.
#[derive(Clone, Debug, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(super) struct Template {
    pub(super) template_id: String,
    pub(super) content: String,
    pub(super) title: Option<String>,
    /// The approved buttons, whose URLs may have placeholders. With `None`, a message may bring any buttons.
    pub(super) buttons: Option<Vec<Button>>,
}

/// A message in a request. Empty strings count as absent.
#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub(super) struct Message {
    pub(super) to: Option<String>,
    country: Option<String>,
    pub(super) from: Option<String>,
    #[serde(rename = "type")]
    pub(super) kind: Option<String>,
    subject: Option<String>,
    text: Option<String>,
    kakao_options: Option<KakaoOptions>,
    replacements: Vec<Message>,
    pub(super) custom_fields: BTreeMap<String, String>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
struct KakaoOptions {
    pf_id: String,
    template_id: String,
    disable_sms: bool,
    variables: Option<BTreeMap<String, String>>,
    buttons: Vec<Button>,
}

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub(super) struct Button {
    pub(super) button_name: String,
    pub(super) link_mo: String,
}

/// An accepted message, as the recipient will read it.
#[derive(Debug)]
pub(super) struct Accepted {
    /// The number as it is dialled in its own country.
    pub(super) to: String,
    /// The country calling code. Default: `82`.
    pub(super) country: String,
    /// `ATA`, `SMS` or `LMS`.
    pub(super) kind: &'static str,
    pub(super) subject: Option<String>,
    pub(super) text: String,
    pub(super) links: Vec<Link>,
    pub(super) custom_fields: BTreeMap<String, String>,
    /// The text message that is sent if this one fails.
    pub(super) replacement: Option<Box<Accepted>>,
}

/// The reason why a message is rejected.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Refusal {
    /// The request does not follow the documented format.
    Invalid(String),
    /// A documented status code and its text.
    Code(&'static str, &'static str),
}

fn code<T>(code: &'static str, text: &'static str) -> Result<T, Refusal> {
    Err(Refusal::Code(code, text))
}

/// Returns whether the text uses only EUC-KR, as SOLAPI requires. That allows the precomposed syllables of KS X 1001,
/// whose two bytes are both 0xA1 or higher, but not those that Microsoft added in CP949.
fn is_carried(text: &str) -> bool {
    let (encoded, _, has_errors) = EUC_KR.encode(text);
    let mut bytes = encoded.iter();
    while let Some(lead) = bytes.next() {
        if !lead.is_ascii() && (*lead < 0xA1 || bytes.next().is_none_or(|trail| *trail < 0xA1)) {
            return false;
        }
    }
    !has_errors
}

/// Returns the length in EUC-KR.
fn bytes(text: &str) -> usize {
    text.chars().map(|c| if c.is_ascii() { 1 } else { 2 }).sum()
}

fn text_of(value: &Option<String>) -> Option<&str> {
    value.as_deref().filter(|text| !text.is_empty())
}

pub(super) fn check(message: &Message, templates: &BTreeMap<String, Template>) -> Result<Accepted, Refusal> {
    let (Some(to), Some(from)) = (text_of(&message.to), text_of(&message.from)) else {
        return code("1010", "필수 입력 값 미입력");
    };
    let country = text_of(&message.country).unwrap_or(KOREA);
    let is_korean = country == KOREA;
    let is_number = |text: &str| text.bytes().all(|b| b.is_ascii_digit());
    let fits =
        if is_korean { (8..=12).contains(&to.len()) && to.starts_with('0') } else { (4..=14).contains(&to.len()) };
    if !fits || !is_number(to) || !(1..=4).contains(&country.len()) || !is_number(country) {
        return code("1011", "Format Error");
    }
    if from != SENDER {
        return code("1062", "발신번호 미등록");
    }
    if message.custom_fields.iter().any(|(name, value)| value.chars().count() > 100 || name.chars().count() > 30) {
        return code("1032", "유효한 커스텀 필드 값이 아닙니다.");
    }
    let subject = text_of(&message.subject).map(str::to_owned);
    let accepted = |kind, subject, text, links| Accepted {
        to: to.to_owned(),
        country: country.to_owned(),
        kind,
        subject,
        text,
        links,
        custom_fields: message.custom_fields.clone(),
        replacement: None,
    };
    match message.kind.as_deref() {
        // A long text message cannot be sent abroad.
        Some("LMS") if !is_korean => code("1058", "전송경로 없음"),
        Some("ATA") => {
            let (title, text, links) = alimtalk(message, templates)?;
            let accepted = accepted("ATA", title, text, links);
            let replacement = replacement_of(&accepted, message, templates)?;
            Ok(Accepted { replacement, ..accepted })
        }
        Some(kind @ ("SMS" | "LMS")) => {
            let Some(text) = text_of(&message.text) else { return code("1010", "필수 입력 값 미입력") };
            let (kind, max) = if kind == "SMS" { ("SMS", 90) } else { ("LMS", 2_000) };
            if message.kakao_options.is_some() {
                return code("1033", "kakaoOptions은 메시지가 ATA 나 CTA인 경우에만 사용가능합니다.");
            }
            if kind == "SMS" && subject.is_some() {
                return code("1013", "제목은 문자 타입이 'SMS'일 경우 사용이 불가능합니다.");
            }
            if subject.as_deref().is_some_and(|subject| bytes(subject) > 40) {
                return code("1014", "제목은 40byte까지 사용 가능합니다.");
            }
            if !is_carried(text) || !is_carried(subject.as_deref().unwrap_or_default()) {
                return code("1029", "문자메시지에는 EUC-KR(완성형)에 있는 글자만 쓸 수 있습니다.");
            }
            if bytes(text) > max {
                return code("1031", "SMS는 90byte LMS, MMS는 2000byte까지 사용 가능 합니다.");
            }
            Ok(accepted(kind, subject, text.to_owned(), Vec::new()))
        }
        _ => code("1025", "잘못된 메시지 타입"),
    }
}

/// Returns the text message to send if an AlimTalk fails: the given replacement, or else the AlimTalk's own text with
/// the links of its buttons.
fn replacement_of(
    alimtalk: &Accepted,
    message: &Message,
    templates: &BTreeMap<String, Template>,
) -> Result<Option<Box<Accepted>>, Refusal> {
    if message.kakao_options.as_ref().is_some_and(|options| options.disable_sms) {
        return Ok(None);
    }
    if let Some(given) = message.replacements.first() {
        return check(given, templates).map(|accepted| Some(Box::new(accepted)));
    }
    if alimtalk.country != KOREA {
        return Ok(None);
    }
    let links = alimtalk.links.iter().map(|link| format!("\n{} {}", link.label, link.url));
    let text = alimtalk.text.clone() + &links.collect::<String>();
    let kind = if bytes(&text) <= 90 { "SMS" } else { "LMS" };
    Ok(Some(Box::new(Accepted {
        to: alimtalk.to.clone(),
        country: alimtalk.country.clone(),
        kind,
        subject: None,
        text,
        links: Vec::new(),
        custom_fields: alimtalk.custom_fields.clone(),
        replacement: None,
    })))
}

type Shown = (Option<String>, String, Vec<Link>);

fn alimtalk(message: &Message, templates: &BTreeMap<String, Template>) -> Result<Shown, Refusal> {
    let Some(options) = message.kakao_options.as_ref().filter(|options| options.pf_id == PF_ID) else {
        return code("1041", "유효한 플러스 친구 값이 아닙니다.");
    };
    if options.template_id.is_empty() {
        return code("1042", "유효한 템플릿 아이디가 아닙니다.");
    }
    let variables = || options.variables.iter().flatten();
    if let Some((name, _)) = variables().find(|(name, _)| !name.starts_with("#{") || !name.ends_with('}')) {
        return Err(Refusal::Invalid(format!("variables: texts by #{{name}} expected, not {name}")));
    }
    let Some(template) = templates.get(&options.template_id) else {
        // The template is unknown, so only the variables can be shown.
        let list: Vec<_> = variables().map(|(name, value)| format!("{}: {value}", &name[2..name.len() - 1])).collect();
        return Ok((Some(options.template_id.clone()), list.join("\n"), links_of(&options.buttons)?));
    };
    let text = match (&options.variables, text_of(&message.text)) {
        (Some(variables), None) => fill(&template.content, variables),
        (None, Some(text)) => matches_template(text, &template.content).then(|| text.to_owned()),
        _ => return Err(Refusal::Invalid("either variables or text expected".into())),
    };
    let Some(text) = text else { return code("1043", "등록한 템플릿과 내용이 다릅니다.") };
    if text.chars().count() > 1_000 {
        return code("1031", "an AlimTalk has at most 1,000 characters");
    }
    Ok((template.title.clone(), text, links_of(&shown_buttons(options, template)?)?))
}

/// Returns the template's buttons with the variables filled in, or else the message's own, which must match them.
fn shown_buttons(options: &KakaoOptions, template: &Template) -> Result<Vec<Button>, Refusal> {
    let given = &options.buttons;
    let Some(approved) = &template.buttons else { return Ok(given.clone()) };
    if approved.is_empty() && !given.is_empty() {
        return code("1047", "the template has no buttons");
    }
    if let Some(variables) = &options.variables {
        if !given.is_empty() {
            return code("1044", "buttons go with text, not with variables");
        }
        let filled = |button: &Button| match fill(&button.link_mo, variables) {
            Some(link_mo) => Ok(Button { link_mo, ..button.clone() }),
            None => code("1045", "a placeholder of a button has no value"),
        };
        return approved.iter().map(filled).collect();
    }
    if given.is_empty() && !approved.is_empty() {
        return code("1046", "the template's buttons are missing");
    }
    let is_approved = |(given, approved): (&Button, &Button)| {
        given.button_name == approved.button_name && matches_template(&given.link_mo, &approved.link_mo)
    };
    if given.len() != approved.len() || !given.iter().zip(approved).all(is_approved) {
        return code("1044", "the buttons differ from the template's");
    }
    Ok(given.clone())
}

fn links_of(buttons: &[Button]) -> Result<Vec<Link>, Refusal> {
    if buttons.len() > 5 {
        return code("1050", "버튼은 최대 5개까지 사용 가능합니다.");
    }
    let mut links = Vec::new();
    for Button { button_name, link_mo } in buttons {
        if button_name.is_empty() || link_mo.is_empty() {
            return code("1044", "유효한 버튼 값이 아닙니다.");
        }
        if link_mo.len() > 100 {
            return code("1048", "버튼 URL 값은 최대 100자까지 사용 가능합니다.");
        }
        if button_name.chars().count() > 14 {
            return code("1049", "버튼 명은 최대 14자까지 사용 가능합니다.");
        }
        links.push(Link { label: button_name.clone(), url: link_mo.clone() });
    }
    Ok(links)
}

/// Splits a template into the text before its first placeholder, that placeholder, and the rest.
fn split_at_placeholder(template: &str) -> Option<(&str, &str, &str)> {
    let (before, rest) = template.split_at(template.find("#{")?);
    let (placeholder, after) = rest.split_at(rest.find('}')? + 1);
    Some((before, placeholder, after))
}

/// Replaces the placeholders in one pass, so that a value that looks like one stays unchanged. Returns `None` if one
/// has no value.
fn fill(mut template: &str, variables: &BTreeMap<String, String>) -> Option<String> {
    let mut text = String::new();
    while let Some((before, placeholder, after)) = split_at_placeholder(template) {
        text.push_str(before);
        text.push_str(variables.get(placeholder)?);
        template = after;
    }
    Some(text + template)
}

/// Returns whether some values of the placeholders turn the template into this text.
fn matches_template(text: &str, template: &str) -> bool {
    let Some((start, _, mut template)) = split_at_placeholder(template) else { return text == template };
    let Some(mut text) = text.strip_prefix(start) else { return false };
    while let Some((fixed, _, after)) = split_at_placeholder(template) {
        let Some((_, rest)) = text.split_once(fixed) else { return false };
        text = rest;
        template = after;
    }
    text.ends_with(template)
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};

    fn sms(text: &str) -> Value {
        json!({ "to": "01012345678", "from": SENDER, "type": "SMS", "text": text, "customFields": { "k": "v" } })
    }

    fn read(message: &Value) -> Message {
        serde_json::from_value(message.clone()).expect("as published")
    }

    fn code_of(message: &Value) -> &'static str {
        match check(&read(message), &BTreeMap::new()) {
            Ok(_) => "",
            Err(Refusal::Code(code, _)) => code,
            Err(Refusal::Invalid(_)) => "invalid",
        }
    }

    #[test]
    fn messages_are_rejected_with_the_published_codes() {
        assert_eq!(code_of(&sms("선물")), "");
        let with = |key: &str, value: Value| {
            let mut message = sms("선물");
            message[key] = value;
            code_of(&message)
        };
        assert_eq!(with("to", json!("")), "1010");
        assert_eq!(with("to", json!("010-1234-5678")), "1011");
        assert_eq!(with("from", json!("0299999999")), "1062");
        assert_eq!(with("type", json!("FAX")), "1025");
        assert_eq!(with("subject", json!("제목")), "1013");
        assert_eq!(with("text", json!("가".repeat(46))), "1031");
        for text in ["민지💕", "Häagen-Dazs", "똠얌꿍", "펲시"] {
            assert_eq!(with("text", json!(text)), "1029", "{text}");
        }
        assert_eq!(with("text", json!("“선물” … ※ ♥ 漢字 ①")), "");
        assert_eq!(with("customFields", json!({ "k": "v".repeat(101) })), "1032");
        assert_eq!(with("kakaoOptions", json!({})), "1033");
        assert_eq!(with("country", json!("+1")), "1011");
        assert_eq!(with("country", json!("1")), "");
        let long_abroad = json!({ "to": "4155550100", "country": "1", "from": SENDER, "type": "LMS", "text": "a" });
        assert_eq!(code_of(&long_abroad), "1058");
        let unpublished = json!({ "to": "01012345678", "from": SENDER, "type": "ATA",
                                  "kakaoOptions": { "pfId": PF_ID, "templateId": "T", "variables": { "name": "" } } });
        assert_eq!(code_of(&unpublished), "invalid");
    }

    #[test]
    fn placeholders_are_filled_once() {
        let content = "#{name}님이 #{gift} 선물을 보냈어요";
        let template = Template { template_id: "T".into(), content: content.into(), title: None, buttons: None };
        let templates = [("T".to_owned(), template)].into();
        let message = |variables: Value| {
            json!({ "to": "01012345678", "from": SENDER, "type": "ATA",
                    "kakaoOptions": { "pfId": PF_ID, "templateId": "T", "variables": variables } })
        };
        let accepted =
            check(&read(&message(json!({ "#{name}": "#{gift}", "#{gift}": "커피" }))), &templates).expect("taken");
        assert_eq!(accepted.text, "#{gift}님이 커피 선물을 보냈어요");
        let refused = check(&read(&message(json!({ "#{name}": "김" }))), &templates).expect_err("a gap");
        assert!(matches!(refused, Refusal::Code("1043", _)));
    }

    #[test]
    fn an_alimtalk_has_either_variables_or_a_text_with_buttons() {
        let button = |name: &str, url: &str| json!([{ "buttonName": name, "linkMo": url }]);
        let approved = button("Open", "https://#{url}");
        let given = button("Open", "https://a.example/1");
        let variables = json!({ "#{name}": "Kim", "#{url}": "a.example/1" });
        for (approved, text, mut options, expected) in [
            (&approved, "", json!({ "variables": variables }), "https://a.example/1"),
            (&approved, "Hi Kim!", json!({ "buttons": given }), "https://a.example/1"),
            (&approved, "", json!({ "variables": variables, "buttons": given }), "1044"),
            (&approved, "", json!({ "variables": { "#{name}": "Kim" } }), "1045"),
            (&approved, "", json!({ "variables": { "#{name}": "Kim", "#{url}": "a".repeat(93) } }), "1048"),
            (&approved, "", json!({ "variables": { "#{name}": "가".repeat(997), "#{url}": "a" } }), "1031"),
            (&approved, "Hi Kim!", json!({ "variables": variables }), "invalid"),
            (&approved, "Hi Kim?", json!({ "buttons": given }), "1043"),
            (&approved, "Hi Kim!", json!({}), "1046"),
            (&approved, "Hi Kim!", json!({ "buttons": button("See", "https://a.example/1") }), "1044"),
            (&approved, "Hi Kim!", json!({ "buttons": button("Open", "http://a.example/1") }), "1044"),
            (&json!([]), "Hi Kim!", json!({ "buttons": given }), "1047"),
        ] {
            let template = json!({ "templateId": "T", "content": "Hi #{name}!", "buttons": approved });
            let template: Template = serde_json::from_value(template).expect("a template");
            options["pfId"] = json!(PF_ID);
            options["templateId"] = json!("T");
            let message =
                json!({ "to": "01012345678", "from": SENDER, "type": "ATA", "text": text, "kakaoOptions": options });
            let result = match check(&read(&message), &[("T".to_owned(), template)].into()) {
                Ok(accepted) => accepted.links[0].url.clone(),
                Err(Refusal::Code(code, _)) => code.to_owned(),
                Err(Refusal::Invalid(_)) => "invalid".to_owned(),
            };
            assert_eq!(result, expected, "{message}");
        }
    }

    #[test]
    fn an_alimtalk_falls_back_to_the_given_text_or_its_own() {
        let buttons = json!([{ "buttonType": "WL", "buttonName": "열기", "linkMo": "https://a.example/" }]);
        let mut message = json!({ "to": "01012345678", "from": SENDER, "type": "ATA", "kakaoOptions": {
            "pfId": PF_ID, "templateId": "T", "variables": { "#{name}": "김" }, "buttons": buttons } });
        let replacement = |message: &Value| {
            let accepted = check(&read(message), &BTreeMap::new()).expect("taken");
            accepted.replacement.map(|text| (text.kind, text.text))
        };
        assert_eq!(replacement(&message), Some(("SMS", "name: 김\n열기 https://a.example/".to_owned())));
        message["replacements"] = json!([sms("선물")]);
        assert_eq!(replacement(&message), Some(("SMS", "선물".to_owned())));
        message["replacements"] = json!([sms("")]);
        assert_eq!(code_of(&message), "1010");
        message["kakaoOptions"]["disableSms"] = json!(true);
        assert_eq!(replacement(&message), None);
    }
}
