//! Builds the data for a gift's page from the response of `OpenGift`.

use commerce_rules::gift::{ERASED_NAME_EN, ERASED_NAME_KO};
use commerce_rules::gifticon;
use pages::{CodeView, GiftState, GiftView, Language, NoChangeNotice, ProductView};
use prost_types::Timestamp;
use proto::gift::v1;
use proto::product::v1::CodeForm;

use super::PageRequest;

/// The time zone of recipients who have none.
const DEFAULT_ZONE: &str = "Asia/Seoul";
/// A page's forms send the nonce back to accept or transfer the gift. Every view must have one, so pages without a form
/// get this placeholder.
const NO_NONCE: &str = "-";

/// Returns the recipient's view of a gift.
pub(super) fn gift(request: &PageRequest, opened: v1::OpenGiftResponse, notice: Option<NoChangeNotice>) -> GiftView {
    let state = page_state(&opened);
    let nonce = if opened.nonce.is_empty() { NO_NONCE.to_owned() } else { opened.nonce };
    let gift = opened.gift.unwrap_or_default();
    let zone = gift.recipient.as_ref().map(|recipient| recipient.time_zone.clone());
    GiftView {
        token: request.secret_url_segment.clone(),
        base_url: request.base_path.clone(),
        seller: request.seller_name.clone(),
        language: request.language,
        zone: zone.filter(|zone| !zone.is_empty()).unwrap_or_else(|| DEFAULT_ZONE.to_owned()),
        now: opened.now.as_ref().map_or(0, millis),
        product: product(Some(&gift)),
        sender_name: gift.sender.map(|sender| sender_name(&sender.name, request.language)).unwrap_or_default(),
        // This name is for the link preview in chat apps, which a whole chat room sees. It is left out, because a given
        // name cannot be separated from a full name reliably.
        sender_given_name: None,
        message: gift.message,
        state,
        nonce,
        notice,
    }
}

/// Returns the name to show. That of an erased sender is stored in one language, which may not be the page's.
fn sender_name(stored: &str, language: Language) -> String {
    match (stored, language) {
        (ERASED_NAME_EN | ERASED_NAME_KO, Language::English) => ERASED_NAME_EN.to_lowercase(),
        (ERASED_NAME_EN | ERASED_NAME_KO, Language::Korean) => ERASED_NAME_KO.to_owned(),
        _ => input::text::normalize_single_line(stored),
    }
}

/// Returns the view of a gift's product. An image URL that the page would reject is omitted: products that were stored
/// before URLs were validated may have one.
pub(super) fn product(gift: Option<&v1::Gift>) -> ProductView {
    let product = gift.and_then(|gift| gift.product.clone()).unwrap_or_default();
    ProductView {
        image: Some(product.image_url).filter(|image| pages::check_image_url(image).is_ok()),
        name: product.name,
        brand: product.brand,
        price_won: Some(product.price_won),
    }
}

fn page_state(opened: &v1::OpenGiftResponse) -> GiftState {
    use v1::GiftState as ProtoState;
    // `passed_on`: the holder of this URL has transferred the gift to another person.
    if opened.passed_on {
        return GiftState::Transferred;
    }
    let Some(gift) = &opened.gift else { return GiftState::NotSentYet };
    let expires_at = gift.expires_at.as_ref().map_or(0, millis);
    match gift.state() {
        // The recipient may have the gift's URL before the executor reports it as sent. The gift can be accepted only
        // after that report.
        ProtoState::Unspecified
        | ProtoState::PendingPayment
        | ProtoState::Reserved
        | ProtoState::Sending
        | ProtoState::SendUnknown => GiftState::NotSentYet,
        ProtoState::Sent => GiftState::Arrived { expires_at },
        ProtoState::Accepted => {
            let form = gift.product.as_ref().map(|product| product.code_form()).unwrap_or_default();
            let code =
                CodeView { text: gifticon::format_in_groups(&opened.code), digits_only: form == CodeForm::Digits };
            GiftState::Accepted { code, expires_at, can_transfer: !gift.transferred }
        }
        ProtoState::Used => GiftState::Used { at: opened.used_at.as_ref().map_or(0, millis) },
        ProtoState::Expired => GiftState::Expired { at: expires_at },
        // The refund of these gifts is not complete, and may have failed.
        ProtoState::Cancelled | ProtoState::Failed => GiftState::Cancelled,
        ProtoState::Refunded => GiftState::Refunded,
    }
}

fn millis(at: &Timestamp) -> i64 {
    at.seconds.saturating_mul(1_000).saturating_add(i64::from(at.nanos) / 1_000_000)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn opened(state: v1::GiftState) -> v1::OpenGiftResponse {
        let moment = |seconds| Some(Timestamp { seconds, nanos: 7_000_000 });
        let product = proto::product::v1::Product { name: "커피".into(), ..Default::default() };
        let gift =
            v1::Gift { state: state.into(), product: Some(product), expires_at: moment(30), ..Default::default() };
        let code = if state == v1::GiftState::Accepted { "7QK3M9XA20BC5TRW".into() } else { String::new() };
        v1::OpenGiftResponse { gift: Some(gift), code, now: moment(10), used_at: moment(20), ..Default::default() }
    }

    fn shown(opened: v1::OpenGiftResponse) -> GiftView {
        let visit = PageRequest {
            secret_url_segment: "AAAAAAAAAAAAAAAAAAAAAAAA".into(),
            base_path: "./".into(),
            seller_name: String::new(),
            language: Language::English,
        };
        gift(&visit, opened, None)
    }

    /// Every state must have a page, even if optional fields are missing.
    #[test]
    fn every_state_can_be_shown() {
        let all = (0..=11).filter_map(|number| v1::GiftState::try_from(number).ok());
        let mut seen = 0;
        for state in all {
            let view = shown(opened(state));
            assert_eq!(view.now, 10_007);
            let page = pages::render_gift(&view).unwrap_or_else(|error| panic!("{state:?}: {error}"));
            assert!([200, 410].contains(&page.status));
            seen += 1;
        }
        assert_eq!(seen, 12);
        let passed_on = v1::OpenGiftResponse { passed_on: true, ..opened(v1::GiftState::Accepted) };
        assert!(matches!(shown(passed_on).state, GiftState::Transferred));
        assert!(matches!(shown(opened(v1::GiftState::Used)).state, GiftState::Used { at: 20_007 }));
    }

    #[test]
    fn a_page_claims_only_what_its_state_proves() {
        use v1::GiftState::{Cancelled, Expired, Failed, Refunded, SendUnknown, Sending};
        for (state, text) in [
            (Sending, "confirming its delivery"),
            (SendUnknown, "confirming its delivery"),
            (Cancelled, "was cancelled"),
            (Failed, "was cancelled"),
            (Expired, "will be refunded"),
            (Refunded, "was refunded"),
        ] {
            let body = pages::render_gift(&shown(opened(state))).expect("a page").body;
            assert!(body.contains(text), "{state:?}");
            assert_eq!(body.contains("was refunded") || body.contains("went back"), state == Refunded, "{state:?}");
        }
    }

    #[test]
    fn an_erased_sender_is_named_in_the_language_of_the_page() {
        for stored in [ERASED_NAME_EN, ERASED_NAME_KO] {
            let names = [Language::English, Language::Korean].map(|language| sender_name(stored, language));
            assert_eq!(names, ["a former user", "탈퇴한 회원"]);
        }
    }

    #[test]
    fn a_picture_that_cannot_be_shown_is_left_out() {
        let with = |image: &str| {
            let mut opened = opened(v1::GiftState::Sent);
            let gift = opened.gift.as_mut().and_then(|gift| gift.product.as_mut()).expect("a product");
            gift.image_url = image.into();
            shown(opened).product.image
        };
        assert_eq!(with("https://img.example/a.jpg").as_deref(), Some("https://img.example/a.jpg"));
        assert_eq!((with(""), with("https://img.example; script-src *")), (None, None));
    }
}
