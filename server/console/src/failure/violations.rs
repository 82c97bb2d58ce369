//! Translates a *violation*, the API's English description of an invalid field, for the person who filled in a form.
//!
//! If the violation has bounds, the translation takes the numbers from it, so that the limits are not repeated
//! here. Any other violation is replaced by a fixed text that describes the field's valid values.

use business::expectation::{Bounds, Expectation, RangeUnit};
use input::number::format_with_commas;
use pages::Language;
use rpc::http::FieldError;

use crate::context::Cx;

/// Maps API fields to form fields. Each entry has the API names as [`normalized_name`] returns them, the name of the
/// form field, and its Korean and English labels.
const FIELDS: &[(&[&str], &str, &str, &str)] = &[
    (&["id", "saleid", "giftid", "orderid"], "id", "ID", "Id"),
    (&["namespace"], "ns", "네임스페이스", "Namespace"),
    (&["topic", "topics"], "topic", "토픽", "Topic"),
    (&["label", "labels"], "label", "레이블", "Label"),
    (&["when", "at", "due"], "due", "예약 시각", "Due time"),
    (&["duefrom"], "from", "시작 시각", "Due from"),
    (&["dueto"], "to", "종료 시각", "Due before"),
    (&["by"], "by", "옮길 시간", "Shift by"),
    (&["ratepersecond"], "rate", "초당 트리거 수", "Triggers a second"),
    (&["skipwhenlaterthan"], "skip_when_later_than", "기본 기한", "Default deadline"),
    (&["payload", "payloadtext"], "payload", "내용", "Payload"),
    (&["title"], "title", "이름", "Title"),
    (&["stock"], "stock", "수량", "Stock"),
    (&["userlimit"], "user_limit", "1인당 수량", "Limit per user"),
    (&["validdays"], "valid_days", "유효 기간", "Valid for"),
    (&["opensat"], "opens_at", "시작", "Opens"),
    (&["closesat", "validuntil"], "closes_at", "종료", "Closes"),
    (&["phone", "recipientaddress"], "phone", "전화번호", "Phone number"),
    (&["userid", "senderid"], "user_id", "사용자 ID", "User id"),
    (&["units", "seats", "vouchers"], "unit", "취소할 항목", "Units"),
    (&["voucher"], "voucher", "이용권", "Voucher"),
    (&["paymentkey"], "payment_key", "결제 키", "Payment key"),
    (&["reason"], "reason", "사유", "Reason"),
];

/// Returns the last name of a path such as `sale.items[0].userLimit` or `labels["a.b"]`, in lower case without
/// separators.
fn normalized_name(path: &str) -> String {
    let path = path.split("[\"").next().unwrap_or_default();
    let name = path.rsplit('.').next().and_then(|name| name.split('[').next()).unwrap_or_default();
    name.replace(['_', '-'], "").to_lowercase()
}

/// Returns whether the path of an invalid field means the form field `name`.
pub fn matches_form_field(path: &str, name: &str) -> bool {
    let api_name = normalized_name(path);
    api_name == normalized_name(name)
        || FIELDS.iter().any(|(names, field, ..)| *field == name && names.contains(&api_name.as_str()))
}

impl Cx {
    /// Returns what the API expects of a field, in the person's language.
    pub fn violation_text(&self, violation: &FieldError) -> String {
        let FieldError { field, expected: description, expectation } = violation;
        if let Some(Expectation::Within(bounds)) = *expectation {
            return self.range_text(bounds);
        }
        if let Some(text) = self.valid_values_text(&normalized_name(field), *expectation) {
            return text.to_owned();
        }
        match self.language {
            // Marketers and support staff are not shown the API's English text.
            Language::Korean if self.is_marketer_or_support() => {
                "사용할 수 없는 값입니다. 확인한 뒤 다시 입력하세요.".to_owned()
            }
            Language::Korean => format!("사용할 수 없는 값입니다. ({description})"),
            Language::English => format!("This value cannot be used: {description}."),
        }
    }

    /// Returns a violation prefixed with the label of its field, for a notice that is not shown beside that field.
    pub(super) fn violation_text_with_field_label(&self, violation: &FieldError) -> String {
        let text = self.violation_text(violation);
        let name = normalized_name(&violation.field);
        match FIELDS.iter().find(|(names, ..)| names.contains(&name.as_str())) {
            Some((_, _, korean, english)) => format!("{}: {text}", self.t(korean, english)),
            None => text,
        }
    }

    fn range_text(&self, bounds: Bounds) -> String {
        let min = format_with_commas(bounds.min as u64);
        let max = format_with_commas(bounds.max as u64);
        let (korean, english) = match bounds.unit {
            RangeUnit::Number => {
                return tr!(self, "{min}부터 {max}까지의 수를 입력하세요.", "Enter a number from {min} to {max}.");
            }
            RangeUnit::Bytes => {
                return tr!(self, "너무 깁니다. {max}바이트 이하로 줄여 주세요.", "Shorten it to {max} bytes.");
            }
            RangeUnit::Labels => return tr!(self, "{max}개까지 쓸 수 있습니다.", "Use at most {max} labels."),
            RangeUnit::Items => return tr!(self, "{max}개까지 쓸 수 있습니다.", "Use at most {max} items."),
            RangeUnit::Chars => ("", "characters"),
            RangeUnit::NamespaceChars => ("영문 소문자, 숫자, 하이픈(-)만 써서 ", "small letters, digits and hyphens"),
            RangeUnit::RecordIdChars => ("영문, 숫자, 하이픈(-), 밑줄(_)만 써서 ", "letters, digits, - and _"),
            RangeUnit::TopicChars => {
                ("영문, 숫자, 마침표(.), 하이픈(-), 밑줄(_)만 써서 ", "letters, digits, periods, - and _")
            }
            RangeUnit::AsciiChars => {
                ("한글과 공백 없이 영문, 숫자, 기호만 써서 ", "Latin letters, digits and symbols, without spaces")
            }
        };
        match bounds.min {
            0 | 1 => tr!(self, "{korean}{max}자 이내로 입력하세요.", "Enter up to {max} {english}."),
            _ => tr!(self, "{korean}{min}~{max}자로 입력하세요.", "Enter {min} to {max} {english}."),
        }
    }

    /// Returns the console's own description of a field's valid values, if it has one. `field` is a result of
    /// [`normalized_name`].
    fn valid_values_text(&self, field: &str, expectation: Option<Expectation>) -> Option<&'static str> {
        let t = |korean, english| self.t(korean, english);
        Some(match field {
            _ if expectation == Some(Expectation::NotReserved) => {
                t("시스템이 사용하는 이름입니다. 다른 이름을 입력하세요.", "The system uses this name. Enter another.")
            }
            "id" if expectation == Some(Expectation::OwnTrigger) => t(
                "선물, 주문 또는 결제에 속한 트리거입니다. 해당 화면에서 변경하세요.",
                "This trigger belongs to a gift, an order or a payment. Change it there.",
            ),
            "when" | "at" => {
                t("예약할 수 있는 기간을 벗어난 시각입니다.", "This time is outside the period that can be scheduled.")
            }
            "dueto" | "diedto" => t("시작 시각보다 늦은 시각을 입력하세요.", "Enter a time after the start."),
            "closesat" => {
                t("지금과 시작 시각보다 늦은 시각을 입력하세요.", "Enter a time in the future, after the start.")
            }
            "validuntil" => t(
                "이용권의 유효 기간이 끝난 뒤까지 판매할 수 없습니다. 종료 시각을 앞당기세요.",
                "The sale cannot close after its vouchers expire. Enter an earlier time.",
            ),
            "by" => t(
                "옮길 수 있는 범위를 벗어났습니다. 더 짧은 시간을 입력하세요.",
                "This shift is too long. Enter a shorter one.",
            ),
            "filter" => t("토픽, 레이블, 시각 중 하나 이상을 입력하세요.", "Enter a topic, a label or a time."),
            "phone" | "recipientaddress" => t(
                "010-1234-5678과 같이 입력하세요. 해외 번호는 +와 국가 번호로 시작합니다.",
                "Enter a number such as 010-1234-5678, or one with + and its country code.",
            ),
            "units" | "seats" | "vouchers" | "voucher" => {
                t("이 주문에 남아 있는 항목 중에서 선택하세요.", "Choose among the units that this order still has.")
            }
            "paymentkey" => {
                t("결제사 관리 화면에 나온 결제 키를 입력하세요.", "Enter the payment key that the provider shows.")
            }
            "pagetoken" => t(
                "이 목록 링크는 더 이상 쓸 수 없습니다. 첫 페이지부터 다시 여세요.",
                "This link has expired. Open the first page.",
            ),
            "token" => {
                t("미리 보기가 만료되었습니다. 미리 보기를 다시 실행하세요.", "The preview has expired. Preview again.")
            }
            "requestid" => t(
                "이 양식은 이미 다른 내용으로 제출되었습니다. 현재 상태를 확인한 뒤 다시 보내 주세요.",
                "This form was already sent with other values. Check the current state, and submit again.",
            ),
            _ => return None,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_path_of_the_api_names_a_form_field() {
        for (path, name, expected) in [
            ("sale.items[0].userLimit", "user_limit", true),
            ("change.filter.dueTo", "to", true),
            ("filter.diedTo", "died-to", true),
            ("filter.labels[\"a.topic\"]", "label", true),
            ("filter.labels[\"a.topic\"]", "topic", false),
            ("stock-a", "stock-b", false),
            ("sale.title", "id", false),
        ] {
            assert_eq!(matches_form_field(path, name), expected, "{path} {name}");
        }
    }
}
