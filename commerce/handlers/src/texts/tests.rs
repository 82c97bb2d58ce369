use std::collections::BTreeMap;

use proto::gift::v1::{BeginSendResponse, Party};
use proto::notification::v1::Notice;
use proto::product::v1::Product;

use super::*;

const CHANNELS: [Channel; 5] = [Channel::Kakao, Channel::Sms, Channel::Email, Channel::Push, Channel::Operator];
const LANGUAGES: [Language; 2] = [Language::Korean, Language::English];
/// 2027-02-14 00:00 and 2027-03-16 00:00 in Seoul.
const SEND_AT_MS: u64 = 1_802_530_800_000;
const EXPIRES_AT_MS: u64 = 1_805_122_800_000;

/// Returns a party with all personal fields set. A text may show only the name.
fn party(name: &str) -> Party {
    Party {
        id: "person-7421".into(),
        name: name.into(),
        phone: "+821098765432".into(),
        kakao: "kakao-7421".into(),
        email: "private@example.com".into(),
        push_token: "token-7421".into(),
        time_zone: String::new(),
        language: String::new(),
    }
}

fn notice(filler: &str) -> Notice {
    let name = |chars: usize| filler.chars().cycle().take(chars).collect::<String>();
    Notice {
        gift: "gift-1".into(),
        to: Some(party(&name(60))),
        product: name(100),
        brand: name(60),
        price_won: 100_000_000,
        sender_name: name(60),
        recipient_name: name(60),
        send_at_ms: SEND_AT_MS,
        expires_at_ms: EXPIRES_AT_MS,
        reason: "internal: SOLAPI 3104".into(),
        shop: "gangnam-1".into(),
        terminal: "till-2".into(),
        until_ms: SEND_AT_MS,
        ..Notice::default()
    }
}

fn korean_phone() -> Address {
    Address::phone("010-9876-5432").expect("a number")
}

fn each(mut check: impl FnMut(Subject, Language, Channel)) {
    for subject in Subject::ALL {
        for language in LANGUAGES {
            for channel in CHANNELS {
                check(subject, language, channel);
            }
        }
    }
}

fn euc_kr_bytes(text: &str) -> usize {
    text.chars().map(|c| if c.is_ascii() { 1 } else { 2 }).sum()
}

/// Fails if a text has an unfilled placeholder or an empty value.
#[test]
fn nothing_is_left_to_fill_in() {
    each(|subject, language, channel| {
        let values = TextValues::from_notice(&notice("김보신"), language);
        let words = render(subject, &values, language, channel);
        let all = format!("{}\n{}", words.title, words.body);
        for sign in ["{", "}", "#{", "None", "()", "Some(", "  ", "\u{0}"] {
            assert!(!all.contains(sign), "{sign:?} in {subject:?} {language:?} {channel:?}: {all}");
        }
        assert!((1..=200).contains(&words.title.chars().count()) && !words.title.contains('\n'));
        assert!((1..=2_000).contains(&words.body.chars().count()), "{subject:?}");
        assert_eq!(words.link_label.is_empty(), !subject.needs_gift_url(), "{subject:?}");
        assert!(words.link_label.chars().count() <= 14, "{}", words.link_label);
    });
}

/// Fails if a text for a customer contains an address, an id or an internal error.
#[test]
fn texts_reveal_only_the_name_of_a_person() {
    each(|subject, language, channel| {
        let values = TextValues::from_notice(&notice("김보신"), language);
        let words = render(subject, &values, language, channel);
        let all = format!("{}\n{}", words.title, words.body);
        for secret in ["98765432", "7421", "private@", "Seoul"] {
            assert!(!all.contains(secret), "{secret} in {subject:?}: {all}");
        }
        let inner = all.contains("SOLAPI") || all.contains("gift-1");
        assert!(!inner || subject == Subject::Attention, "{subject:?}: {all}");
        let named = all.contains("김보신");
        let for_operators = matches!(subject, Subject::Attention | Subject::TerminalLocked);
        assert!(!named || !for_operators, "operators need no names: {all}");
        let shop = all.contains("gangnam-1") || all.contains("till-2");
        assert!(!shop || subject == Subject::TerminalLocked, "{subject:?}: {all}");
    });
}

/// Fails if a text grows too long, or if names are not shortened.
#[test]
fn text_messages_are_short() {
    for filler in ["가", "김보신각종", "Wq"] {
        each(|subject, language, channel| {
            if !matches!(channel, Channel::Sms | Channel::Kakao) {
                return;
            }
            let values = TextValues::from_notice(&notice(filler), language);
            let words = render(subject, &values, language, channel);
            let words = words.with_seller_name(&"달빛 상점".repeat(12), channel, &korean_phone(), "");
            assert!(words.body.starts_with("[달빛"), "{}", words.body);
            let bytes = euc_kr_bytes(&words.body);
            assert!(bytes <= 90, "{bytes} bytes, {subject:?} {language:?}: {}", words.body);
        });
    }
}

#[test]
fn customers_read_the_name_of_the_seller_and_no_other() {
    each(|subject, language, channel| {
        let plain = render(subject, &TextValues::from_notice(&notice("김"), language), language, channel);
        assert!(!format!("{plain:?}").contains('['), "{plain:?}");
        assert_eq!(plain.clone().with_seller_name("", channel, &korean_phone(), ""), plain);
        let named = plain.clone().with_seller_name("Café", channel, &korean_phone(), "");
        match channel {
            Channel::Operator => assert_eq!(named, plain),
            Channel::Sms | Channel::Kakao => assert_eq!(named.body, format!("[Cafe] {}", plain.body)),
            _ => assert_eq!(named.title, format!("[Café] {}", plain.title)),
        }
    });
}

#[test]
fn a_long_name_of_the_seller_leaves_room_in_a_title() {
    let plain = MessageText { title: "A gift from Kim".into(), ..MessageText::default() };
    let named = plain.with_seller_name("Moonlight Coffee Roasters of Seoul", Channel::Push, &korean_phone(), "");
    assert_eq!(named.title, "[Moonlight Coffee Ro…] A gift from Kim");
}

#[test]
fn operators_read_whether_a_gift_or_an_order_needs_review() {
    for (id, language, expected) in [
        ("gift-1", Language::English, "Gift gift-1: "),
        ("bell=order-1", Language::English, "Order bell=order-1: "),
        ("bell=order-1", Language::Korean, "주문 bell=order-1: "),
    ] {
        let values = TextValues::from_notice(&Notice { gift: id.into(), ..notice("김") }, language);
        let body = render(Subject::Attention, &values, language, Channel::Operator).body;
        assert!(body.starts_with(expected), "{body}");
    }
}

#[test]
fn a_withdrawal_names_the_gift_and_fits_a_text_message() {
    for language in LANGUAGES {
        let long =
            render(Subject::Withdrawn, &TextValues::from_notice(&notice("김보신"), language), language, Channel::Email);
        assert!(
            long.body.contains("김보신") && !long.body.contains("SOLAPI") && long.link_label.is_empty(),
            "{long:?}"
        );
        let short =
            render(Subject::Withdrawn, &TextValues::from_notice(&notice("가"), language), language, Channel::Sms);
        assert!(euc_kr_bytes(&short.body) <= 90, "{short:?}");
    }
}

#[test]
fn each_text_contains_the_values_of_its_subject() {
    for language in LANGUAGES {
        let values = TextValues::from_notice(&notice("김보신"), language);
        let body_of = |subject, channel| render(subject, &values, language, channel).body;
        for channel in [Channel::Email, Channel::Push] {
            let reserved = body_of(Subject::Reserved, channel);
            let (price, at) = match language {
                Language::Korean => ("100,000,000원", "2027년 2월 14일 00:00"),
                Language::English => ("KRW 100,000,000", "14 February 2027, 00:00"),
            };
            assert!(reserved.contains(price) && reserved.contains(at), "{reserved}");
            let until = match language {
                Language::Korean => "2027년 3월 15일 24:00까지",
                Language::English => "15 March 2027, 24:00",
            };
            assert!(
                body_of(Subject::ExpiresSoon, channel).contains(until),
                "{}",
                body_of(Subject::ExpiresSoon, channel)
            );
        }
        assert!(body_of(Subject::Attention, Channel::Operator).contains("internal: SOLAPI 3104"));
        let locked = body_of(Subject::TerminalLocked, Channel::Operator);
        let until = if language == Language::Korean { "2월 14일 00:00까지" } else { "14 Feb 00:00" };
        assert!(locked.contains("gangnam-1") && locked.contains("till-2") && locked.contains(until), "{locked}");
        // All subjects have different texts.
        let bodies: std::collections::BTreeSet<_> =
            Subject::ALL.iter().map(|subject| body_of(*subject, Channel::Email)).collect();
        assert_eq!(bodies.len(), Subject::ALL.len());
    }
}

#[test]
fn the_gift_carries_the_senders_words() {
    let turn = BeginSendResponse {
        sender_name: "박선물".into(),
        message: "생일 축하해 🎂\n항상 고마워".into(),
        recipient: Some(Party { time_zone: "America/New_York".into(), ..party("이받음") }),
        product: Some(Product { name: "아메리카노".into(), brand: "보신 커피".into(), ..Product::default() }),
        expires_at: Some(prost_types::Timestamp { seconds: 1_805_122_800, nanos: 0 }),
        ..BeginSendResponse::default()
    };
    let values = TextValues::from_granted_turn("gift-1", &turn, Language::Korean);
    let text = render(Subject::Gift, &values, Language::Korean, Channel::Email);
    assert_eq!(text.title, "박선물님이 보낸 선물이 도착했어요");
    assert_eq!(
        text.body,
        "이받음님, 박선물님이 선물을 보냈어요.\n\n“생일 축하해 🎂\n항상 고마워”\n\n상품: 보신 커피 아메리카노\n사용 기한: 2027년 3월 15일 11:00까지"
    );
    let short = render(Subject::Gift, &values, Language::Korean, Channel::Sms);
    assert_eq!(short.body, "박선물님의 선물 아메리카노. 3월 15일 11:00까지");
    assert_eq!(render(Subject::Gift, &values, Language::Korean, Channel::Kakao), short, "it may have to replace it");
}

/// Fails if a name without any supported character leaves a gap in a sentence.
#[test]
fn names_without_supported_characters_are_replaced() {
    let of = |name: &str, language, channel| {
        let notice = Notice { sender_name: name.into(), product: name.into(), ..notice("김보신") };
        render(Subject::Arrived, &TextValues::from_notice(&notice, language), language, channel).body
    };
    let short = |name, language| of(name, language, Channel::Sms);
    assert!(short("민지💕", Language::Korean).starts_with("민지님의 선물 민지."));
    assert!(short("💕", Language::Korean).starts_with("누군가의 선물 상품."));
    assert!(short("💕", Language::English).starts_with("Someone sent you a gift."));
    assert!(of("민지💕", Language::Korean, Channel::Email).contains("민지💕님의 선물"));
}

#[test]
fn people_without_a_name_get_no_honorific_and_fit_a_text_message() {
    for sender in ["", "탈퇴한 회원", "A former user"] {
        let notice = Notice { sender_name: sender.into(), recipient_name: String::new(), ..notice("x") };
        each(|subject, language, channel| {
            let MessageText { title, body, .. } =
                render(subject, &TextValues::from_notice(&notice, language), language, channel);
            let text = format!("{title} / {body}");
            for wrong in ["님", "Dear", "탈퇴", "former", "  ", " ."] {
                assert!(!text.contains(wrong), "{text}");
            }
            assert!(channel != Channel::Sms || euc_kr_bytes(&body) <= 90, "{body}");
        });
        let values = TextValues::from_notice(&notice, Language::Korean);
        let body = render(Subject::Gift, &values, Language::Korean, Channel::Email).body;
        assert!(body.starts_with("누군가 선물을 보냈어요."), "{body}");
    }
}

#[test]
fn templates_are_filled_by_placeholder_name() {
    let variables = [("보낸사람", "sender"), ("상품", "product"), ("내용", "message")];
    let template = TemplateConfig {
        id: "KA01".into(),
        variables: variables.map(|(gap, field)| (gap.to_owned(), field.to_owned())).into(),
    };
    let templates =
        Templates::new().with(Subject::Received, Language::Korean, template.clone()).expect("fields there are");
    let values = TextValues { sender: "김".into(), product: "커피".into(), ..TextValues::default() };
    let filled = templates.fill_kakao_template(Subject::Received, Language::Korean, &values, "").expect("a template");
    let expected = [("보낸사람", "김"), ("상품", "커피"), ("내용", "-")];
    assert_eq!(filled.variables, expected.map(|(gap, value)| (gap.to_owned(), value.to_owned())).into());
    assert_eq!(templates.fill_kakao_template(Subject::Received, Language::English, &values, ""), None);
    assert_eq!(templates.fill_kakao_template(Subject::Sent, Language::Korean, &values, ""), None);

    let wrong = TemplateConfig { variables: BTreeMap::from([("코드".into(), "code".into())]), ..template };
    let error = Templates::new().with(Subject::Gift, Language::Korean, wrong).expect_err("no such field");
    assert!(error.starts_with("variables.코드: one of sender, ") && error.ends_with("not \"code\""), "{error}");
    for field in TEMPLATE_FIELDS {
        assert!(TextValues::default().template_field(field).is_some(), "{field}");
    }
}
