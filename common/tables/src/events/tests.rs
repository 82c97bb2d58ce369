//! Compares the table with the source code of the rules of commerce.

use std::path::Path;

use super::*;

/// The calls that store an event or a problem, and the statements that prepare the text of one.
const WRITERS: &[&str] = &[
    "add_history_event(",
    "change_state(",
    "request_review(",
    "add_event_and_notify_seller(",
    "end_order_and_free_units(",
    "record_operator_decision(",
    "fail_and_refund(",
    "mark_send_unknown(",
    "mark_result_unknown(",
    ".trouble = ",
    "payment.error = ",
    "let description =",
    ": &str =",
    "fn sent_event_text(channel: Channel) -> String {",
];

/// Literals in those places that are a name, or only a part of a text.
const FRAGMENTS: &[&str] = &[" gave the money back: ", "got a new code", "A former user", "탈퇴한 회원"];

/// Returns the string literals up to the end of the current call, block or statement.
fn literals(code: &str) -> Vec<&str> {
    let (mut found, mut depth) = (Vec::new(), 0);
    for (index, part) in code.split('"').enumerate() {
        if index % 2 == 1 {
            found.push(part);
            continue;
        }
        for character in part.chars() {
            match character {
                ')' | '}' | ';' if depth == 0 => return found,
                '(' | '{' => depth += 1,
                ')' | '}' => depth -= 1,
                _ => {}
            }
        }
    }
    found
}

/// Returns the texts that the files under a path write.
fn written(path: &Path) -> Vec<String> {
    if let Ok(entries) = path.read_dir() {
        return entries.flat_map(|entry| written(&entry.expect("an entry").path())).collect();
    }
    let code = std::fs::read_to_string(path).expect("a source file");
    let starts = WRITERS.iter().flat_map(|writer| code.match_indices(writer).map(|(at, found)| at + found.len()));
    // A constant of one word is a name.
    let texts = |at: usize| {
        let is_constant = code[..at].ends_with("&str =");
        literals(&code[at..]).into_iter().filter(move |text| !is_constant || text.contains(' '))
    };
    starts.flat_map(texts).map(str::to_owned).collect()
}

#[test]
fn the_table_has_every_text_that_the_domain_writes() {
    let rules = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../commerce/rules/src");
    let mut texts: Vec<_> = ["gift", "sale", "payment"].iter().flat_map(|name| written(&rules.join(name))).collect();
    assert!(texts.len() > 80, "only {} texts were found: update WRITERS", texts.len());
    texts.retain(|text| !FRAGMENTS.contains(&text.as_str()));
    texts.retain(|text| !TEXTS.iter().any(|row| match_pattern(text, row[0]).is_some()));
    assert!(texts.is_empty(), "add these to texts.rs: {texts:#?}");
}

#[test]
fn every_row_is_reachable_and_keeps_its_parameters() {
    for [stored, in_english, in_korean] in TEXTS {
        // Each placeholder is its own value here.
        assert_eq!([stored_text_to_english(stored), stored_text_to_korean(stored)], [*in_english, *in_korean]);
        assert!([in_english, in_korean].iter().all(|text| text.matches('{').count() == stored.matches('{').count()));
    }
}

#[test]
fn parameters_and_unknown_texts_are_shown_as_they_are() {
    assert_eq!(stored_text_to_korean("1 of 3 units cancelled, 4500 won go back"), "3개 중 1개 취소됨, 4,500원 환불 중");
    assert_eq!(
        stored_text_to_english("김{note} gave the money back: paid"),
        "김{note} refunded the payment manually: paid"
    );
    assert_eq!(
        stored_text_to_english("not paid: an operator found no capture"),
        "The payment failed: An operator found no charge"
    );
    assert_eq!([stored_text_to_korean("HTTP 503"), stored_text_to_korean("")], ["HTTP 503", ""]);
}

#[test]
fn channels_have_the_names_that_people_know() {
    for (stored, expected) in [
        ("sent by KAKAO", "발송됨 (카카오톡)"),
        ("the provider of Sms is overloaded or does not respond", "문자 발송 업체가 혼잡하거나 응답하지 않음"),
        (
            "all channels rejected it: CHANNEL_PUSH: 404, CHANNEL_EMAIL: 550",
            "모든 채널에서 거부됨 (푸시: 404, 이메일: 550)",
        ),
    ] {
        assert_eq!(stored_text_to_korean(stored), expected);
    }
}
