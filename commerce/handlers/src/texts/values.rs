//! Formats the values that go into a text: names, prices and dates.

use input::number::format_with_commas;
use jiff::Timestamp;
use jiff::tz::TimeZone;
use proto::gift::v1::{BeginSendResponse, Party};
use proto::notification::v1::Notice;
use proto::product::v1::Product;
use providers::charset;
use providers::message::Language;
use providers::solapi::text::{euc_kr_length, truncate_to_euc_kr_bytes};

use super::super::recipient;

/// The length limit of a person's name in a text message, which has 90 bytes in all.
const SHORT_NAME_BYTES: usize = 12;
/// The length limit of a product's name in a text message.
const SHORT_PRODUCT_BYTES: usize = 16;
/// The names that the cluster stores for an erased sender. Their language may not be the reader's.
const ERASED_NAMES: [&str; 2] = ["A former user", "탈퇴한 회원"];

/// The values of a text, formatted in the reader's language.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct TextValues {
    /// The id of the gift, or of an order's payment. Only operators see it.
    pub gift_or_order_id: String,
    /// The sender's name. It is empty if there is none.
    pub sender: String,
    /// The recipient's name. It is empty if there is none.
    pub recipient: String,
    /// The name of the product.
    pub product: String,
    /// The brand of the product.
    pub brand: String,
    /// The price, with thousands separators and the currency.
    pub price: String,
    /// The sender's message, with its line breaks. It is empty in notifications.
    pub message: String,
    /// The send time in the reader's time zone, or empty if it is unknown.
    pub send_at: String,
    /// The send time without the year.
    pub send_at_short: String,
    /// The expiry time in the reader's time zone, formatted as on the gift's page, or empty if it is unknown.
    pub expires_at: String,
    /// The expiry time without the year.
    pub expires_at_short: String,
    /// The description of a problem. Only operators see it.
    pub reason: String,
    /// The shop of a locked terminal. Only operators see it.
    pub shop: String,
    /// The locked terminal. Only operators see it.
    pub terminal: String,
    /// The end of the lock, or empty if it is unknown.
    pub locked_until: String,
}

impl TextValues {
    /// Returns the values of a notification. `notice` is the payload of its trigger.
    pub(crate) fn from_notice(notice: &Notice, language: Language) -> Self {
        let zone = recipient::time_zone(notice.to.as_ref().unwrap_or(&Default::default()));
        let send_at = zoned_time(notice.send_at_ms, &zone);
        let expires_at = zoned_time(notice.expires_at_ms, &zone);
        TextValues {
            gift_or_order_id: single_line(&notice.gift, 64),
            sender: person_name(&notice.sender_name),
            recipient: person_name(&notice.recipient_name),
            product: single_line(&notice.product, 100),
            brand: single_line(&notice.brand, 60),
            price: format_won(notice.price_won, language),
            message: String::new(),
            send_at: format_time(&send_at, language, DateFormat::WithYear),
            send_at_short: format_time(&send_at, language, DateFormat::WithoutYear),
            expires_at: format_deadline(&expires_at, language, DateFormat::WithYear),
            expires_at_short: format_deadline(&expires_at, language, DateFormat::WithoutYear),
            reason: single_line(&notice.reason, 256),
            shop: single_line(&notice.shop, 64),
            terminal: single_line(&notice.terminal, 64),
            locked_until: format_time(&zoned_time(notice.until_ms, &zone), language, DateFormat::WithoutYear),
        }
    }

    /// Returns the values of a gift message, from the response with which the cluster permits sending it.
    pub(crate) fn from_granted_turn(gift: &str, permission: &BeginSendResponse, language: Language) -> Self {
        let no_product = Product::default();
        let no_recipient = Party::default();
        let product = permission.product.as_ref().unwrap_or(&no_product);
        let recipient = permission.recipient.as_ref().unwrap_or(&no_recipient);
        let expires_at = permission.expires_at.and_then(|at| {
            let at = Timestamp::new(at.seconds, at.nanos).ok()?;
            Some(at.to_zoned(recipient::time_zone(recipient)))
        });
        TextValues {
            gift_or_order_id: single_line(gift, 64),
            sender: person_name(&permission.sender_name),
            recipient: person_name(&recipient.name),
            product: single_line(&product.name, 100),
            brand: single_line(&product.brand, 60),
            price: format_won(product.price_won, language),
            message: multi_line(&permission.message, 500),
            expires_at: format_deadline(&expires_at, language, DateFormat::WithYear),
            expires_at_short: format_deadline(&expires_at, language, DateFormat::WithoutYear),
            ..TextValues::default()
        }
    }

    /// Returns a copy whose names fit the character set and the length of a text message. If nothing is left of a name,
    /// such as a single emoji, the person has none, and the product gets a generic one.
    pub(super) fn shortened_for_sms(&self, language: Language) -> Self {
        let fit_name = |name: &str, otherwise: &str, bytes_max: usize| match charset::to_carrier_charset(name).trim() {
            "" if !name.is_empty() => otherwise.to_owned(),
            name if name == otherwise || euc_kr_length(name) <= bytes_max => name.to_owned(),
            name => format!("{}…", truncate_to_euc_kr_bytes(name, bytes_max - euc_kr_length("…")).trim_end()),
        };
        TextValues {
            sender: fit_name(&self.sender, "", SHORT_NAME_BYTES),
            recipient: fit_name(&self.recipient, "", SHORT_NAME_BYTES),
            product: fit_name(&self.product, generic_product_name(language), SHORT_PRODUCT_BYTES),
            ..self.clone()
        }
    }

    /// Returns whether `gift_or_order_id` holds the id of an order's payment, `SALE=ORDER`. No gift's id has that form.
    pub(super) fn is_about_order(&self) -> bool {
        self.gift_or_order_id.contains('=')
    }

    /// Returns the value of one of the template fields.
    pub(super) fn template_field(&self, name: &str) -> Option<&str> {
        Some(match name {
            "sender" => &self.sender,
            "recipient" => &self.recipient,
            "product" => &self.product,
            "brand" => &self.brand,
            "price" => &self.price,
            "message" => &self.message,
            "send_at" => &self.send_at,
            "expires_at" => &self.expires_at,
            _ => return None,
        })
    }
}

pub(super) fn ellipsize(text: &str, chars_max: usize) -> String {
    if text.chars().count() <= chars_max {
        return text.to_owned();
    }
    let kept = input::text::truncate_to_code_points(text, chars_max - 1);
    format!("{}…", kept.trim_end())
}

/// Reduces a text to one line of limited length. Users choose their names, which must stay inside our sentences.
fn single_line(text: &str, chars_max: usize) -> String {
    let words: Vec<_> =
        text.split(|c: char| c.is_whitespace() || c.is_control()).filter(|word| !word.is_empty()).collect();
    ellipsize(&words.join(" "), chars_max)
}

/// Limits the length of a text, and removes all control characters except line breaks.
fn multi_line(text: &str, chars_max: usize) -> String {
    let text = input::text::normalize_line_endings(text).replace(|c: char| c != '\n' && c.is_control(), "");
    ellipsize(text.trim(), chars_max)
}

fn person_name(text: &str) -> String {
    // Release 0.1.0 stored names without normalizing them.
    if ERASED_NAMES.contains(&text) {
        String::new()
    } else {
        single_line(&input::text::normalize_single_line(text), 60)
    }
}

/// Returns the word for a product without a name.
fn generic_product_name(language: Language) -> &'static str {
    match language {
        Language::Korean => "상품",
        Language::English => "a gift",
    }
}

fn format_won(amount: u64, language: Language) -> String {
    let text = format_with_commas(amount);
    match language {
        Language::Korean => format!("{text}원"),
        Language::English => format!("KRW {text}"),
    }
}

type OptionalTime = Option<jiff::Zoned>;

/// Converts Unix milliseconds. 0 means that the time is unknown.
fn zoned_time(ms: u64, zone: &TimeZone) -> OptionalTime {
    let ms = i64::try_from(ms).ok().filter(|ms| *ms > 0)?;
    Some(Timestamp::from_millisecond(ms).ok()?.to_zoned(zone.clone()))
}

/// The format of a date.
#[derive(Clone, Copy)]
enum DateFormat {
    WithYear,

    WithoutYear,
}

fn format_time(at: &OptionalTime, language: Language, date_format: DateFormat) -> String {
    at.as_ref()
        .map_or_else(String::new, |at| format!("{} {}", format_day(at, language, date_format), at.strftime("%H:%M")))
}

/// Formats a deadline. 00:00 is written as 24:00 of the previous day, so that readers do not expect one more day. The
/// gift's page does the same (`commerce/pages/src/dates.rs`).
fn format_deadline(at: &OptionalTime, language: Language, date_format: DateFormat) -> String {
    let Some(at) = at else { return String::new() };
    match at.yesterday() {
        Ok(previous_day) if (at.hour(), at.minute()) == (0, 0) => {
            format!("{} 24:00", format_day(&previous_day, language, date_format))
        }
        _ => format!("{} {}", format_day(at, language, date_format), at.strftime("%H:%M")),
    }
}

fn format_day(at: &jiff::Zoned, language: Language, date_format: DateFormat) -> String {
    let format = match (language, date_format) {
        (Language::Korean, DateFormat::WithYear) => "%Y년 %-m월 %-d일",
        (Language::Korean, DateFormat::WithoutYear) => "%-m월 %-d일",
        (Language::English, DateFormat::WithYear) => "%-d %B %Y,",
        (Language::English, DateFormat::WithoutYear) => "%-d %b",
    };
    at.strftime(format).to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_whole_and_can_be_seen() {
        let decomposed = "\u{1100}\u{1175}\u{11b7}\u{1107}\u{1169}\u{1109}\u{1175}\u{11ab}";
        let family = "보신👨\u{200d}👩\u{200d}👧\u{200d}👦";
        for (given, long, brief) in [
            (decomposed, "김보신", "김보신"),
            (family, family, "보신"),
            ("Alexandra J. Kim", "Alexandra J. Kim", "Alexandra…"),
            ("가나다라마바사", "가나다라마바사", "가나다라마…"),
            ("\u{3164}\u{200b}\u{2800}", "", ""),
        ] {
            let facts = TextValues { sender: person_name(given), ..TextValues::default() };
            assert_eq!((&*facts.sender, &*facts.shortened_for_sms(Language::Korean).sender), (long, brief));
        }
        assert_eq!(ellipsize(family, 6), "보신…");
    }
    use proto::gift::v1::Party;

    fn notice(zone: &str) -> Notice {
        Notice {
            // 2027-02-14 00:00 in Seoul.
            send_at_ms: 1_802_530_800_000,
            price_won: 12_500,
            to: Some(Party { time_zone: zone.to_owned(), ..Party::default() }),
            ..Notice::default()
        }
    }

    #[test]
    fn times_are_in_the_readers_zone() {
        let read = |zone, language| TextValues::from_notice(&notice(zone), language).send_at;
        assert_eq!(read("Asia/Seoul", Language::Korean), "2027년 2월 14일 00:00");
        assert_eq!(read("America/New_York", Language::Korean), "2027년 2월 13일 10:00");
        assert_eq!(read("America/New_York", Language::English), "13 February 2027, 10:00");
        let facts = TextValues::from_notice(&notice(""), Language::English);
        assert_eq!((facts.send_at_short.as_str(), facts.expires_at.as_str()), ("14 Feb 00:00", ""));
        let never = Notice { send_at_ms: u64::MAX, ..notice("") };
        assert_eq!(TextValues::from_notice(&never, Language::Korean).send_at, "");
    }

    /// Fails if a message shows a later day than the page that it links to.
    #[test]
    fn the_last_day_matches_the_gift_page() {
        // 00:00 on 22 February in Seoul, 10:00 the day before in New York.
        let ends = Notice { expires_at_ms: 1_803_222_000_000, ..notice("") };
        let facts = TextValues::from_notice(&ends, Language::Korean);
        assert_eq!(
            (facts.expires_at.as_str(), facts.expires_at_short.as_str()),
            ("2027년 2월 21일 24:00", "2월 21일 24:00")
        );
        let facts = TextValues::from_notice(&ends, Language::English);
        assert_eq!(
            (facts.expires_at.as_str(), facts.expires_at_short.as_str()),
            ("21 February 2027, 24:00", "21 Feb 24:00")
        );
        let away = Notice { to: notice("America/New_York").to, ..ends };
        assert_eq!(TextValues::from_notice(&away, Language::Korean).expires_at, "2027년 2월 21일 10:00");
    }

    #[test]
    fn amounts_have_separators() {
        for (amount, text) in [(0, "0원"), (999, "999원"), (1_000, "1,000원"), (100_000_000, "100,000,000원")] {
            assert_eq!(format_won(amount, Language::Korean), text);
        }
        assert_eq!(format_won(u64::MAX, Language::English), "KRW 18,446,744,073,709,551,615");
    }

    #[test]
    fn names_stay_part_of_a_sentence() {
        assert_eq!(person_name(" \n\u{7}"), "");
        assert_eq!(person_name("Kim\r\n[은행]\tLee"), "Kim [은행] Lee");
        assert_eq!(single_line(&"가".repeat(61), 60).chars().count(), 60);
        assert_eq!(multi_line(" 안녕\r\n\u{0}하세요\n", 500), "안녕\n하세요");
    }
}
