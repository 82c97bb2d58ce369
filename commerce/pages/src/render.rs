//! Renders the pages that a gift's recipient sees: validates a *view*, which is the data of one page, selects the
//! texts, and fills in the templates. A view's `token` is the secret in the recipient's URL, and its `nonce` protects
//! the page's forms against forged requests.
//!
//! A `Frame` has the parts that all pages share. Its `"gift"`, `"form"` or `"over"` is the CSS class of the body.

use askama::Template;
use input::number::format_with_commas;
use jiff::Timestamp;
use jiff::tz::TimeZone;

use crate::check::{self, CONTACT_CHARS_MAX, Error, TRANSFER_NAME_CHARS_MAX};
use crate::dates::{self, FormattedTime};
use crate::page::Page;
use crate::templates::{
    AcceptedPage, ArrivedPage, ConfirmPage, ErrorSummaryEntry, FormField, Frame, LanguageSwitch, LinkPreview,
    StatusPage, TransferPage,
};
use crate::texts::{Texts, fill_placeholders};
use crate::view::{
    CodeView, ConfirmTransferView, ErrorPageKind, FieldError, FieldProblem, GiftState, GiftView, NoChangeNotice,
    ProductView, TransferField, TransferView,
};
use crate::{Language, paths};

/// Renders the page of a gift. The status is 200, or 410 if the gift has ended or was transferred. Fails if a field of
/// the view is invalid.
pub fn render_gift(view: &GiftView) -> Result<Page, Error> {
    check::gift_view(view)?;
    let zone = check::find_time_zone(&view.zone)?;
    let texts = Texts::of(view.language);
    let parse_expiry = |at: i64| check::timestamp_from_millis("state.expires_at", at);
    let parse_end_time = |at: i64| check::timestamp_from_millis("state.at", at);
    match &view.state {
        GiftState::NotSentYet => status_page(view, 200, texts.not_yet, texts.not_yet_text, None),
        GiftState::Arrived { expires_at } => arrived_page(view, &zone, parse_expiry(*expires_at)?),
        GiftState::Accepted { code, expires_at, can_transfer } => {
            accepted_page(view, &zone, parse_expiry(*expires_at)?, code, *can_transfer)
        }
        GiftState::Used { at } => {
            let when = (texts.used_at, dates::format_past_event(parse_end_time(*at)?, &zone, view.language));
            status_page(view, 410, texts.used, texts.used_text, Some(when))
        }
        GiftState::Expired { at } => {
            let when = (texts.expired_at, dates::format_deadline(parse_end_time(*at)?, &zone, view.language));
            status_page(view, 410, texts.expired, texts.expired_text, Some(when))
        }
        GiftState::Refunded => status_page(view, 410, texts.refunded, texts.refunded_text, None),
        GiftState::Transferred => status_page(view, 410, texts.transferred, texts.transferred_text, None),
        GiftState::Cancelled => status_page(view, 410, texts.cancelled, texts.cancelled_text, None),
    }
}

/// Renders the transfer form. The status is 200, or 422 with the user's input and an error next to each invalid field.
/// Fails if a field of the view is invalid, except for the user's input, which may be anything.
pub fn render_transfer_form(view: &TransferView) -> Result<Page, Error> {
    check::transfer_view(view)?;
    let texts = Texts::of(view.language);
    let is_untouched = view.errors.is_empty() && view.name.is_empty() && view.contact.is_empty();
    let title = match view.errors.is_empty() {
        true => texts.transfer.to_owned(),
        false => fill_placeholders(texts.title_error, &[("title", texts.transfer)]),
    };
    let mut frame = Frame::new(&view.seller, view.language, "form", title);
    frame.warns_against_sharing = true;
    // The input is never put into a URL, so switching the language would lose it.
    frame.language_switch = is_untouched.then(|| {
        LanguageSwitch::to_other_language(view.language, |other| {
            paths::transfer_url(&view.base_url, &view.token, other)
        })
    });
    let fields = [
        form_field(TransferField::Name, &view.name, &view.errors, texts),
        form_field(TransferField::Contact, &view.contact, &view.errors, texts),
    ];
    let errors = view
        .errors
        .iter()
        .map(|error| ErrorSummaryEntry { id: field_id(error.field), text: error_text(*error, texts) })
        .collect();
    let status = if view.errors.is_empty() { 200 } else { 422 };
    let body = TransferPage {
        notice: view.notice.map(|notice| notice_text(notice, texts)),
        product: &view.product,
        action: paths::transfer_url(&view.base_url, &view.token, view.language),
        back_url: paths::gift_url(&view.base_url, &view.token, view.language),
        nonce: &view.nonce,
        errors,
        fields,
        frame,
    };
    render_page(status, view.language, Some(&view.product), &body)
}

/// Renders the confirmation page of a transfer. Fails if a field of the view is invalid.
pub fn render_transfer_confirmation(view: &ConfirmTransferView) -> Result<Page, Error> {
    check::confirm_transfer_view(view)?;
    let mut frame = Frame::new(&view.seller, view.language, "form", Texts::of(view.language).confirm.to_owned());
    frame.warns_against_sharing = true;
    let body = ConfirmPage {
        product: &view.product,
        name: &view.name,
        contact: &view.contact,
        nonce: &view.nonce,
        confirm_url: paths::confirm_url(&view.base_url, &view.token, view.language),
        transfer_url: paths::transfer_url(&view.base_url, &view.token, view.language),
        back_url: paths::gift_url(&view.base_url, &view.token, view.language),
        frame,
    };
    render_page(200, view.language, Some(&view.product), &body)
}

/// Renders an error page.
pub fn render_error_page(seller: &str, language: Language, failure: ErrorPageKind) -> Page {
    let texts = Texts::of(language);
    let (status, heading, text, retry_after_s) = match failure {
        ErrorPageKind::NotFound => (404, texts.not_found, texts.not_found_text, None),
        ErrorPageKind::BadRequest => (400, texts.bad_request, texts.bad_request_text, None),
        ErrorPageKind::TooManyRequests { retry_after_s } => {
            (429, texts.too_many, texts.too_many_text, Some(retry_after_s))
        }
        ErrorPageKind::Unavailable { retry_after_s } => {
            (503, texts.unavailable, texts.unavailable_text, Some(retry_after_s))
        }
    };
    let text = fill_placeholders(text, &[("seconds", &retry_after_s.unwrap_or_default().to_string())]);
    let frame = Frame::new(seller, language, "over", heading.to_owned());
    let body = StatusPage { frame, heading, text, when: None };
    let mut page = Page::new(status, language, None, render_html(&body));
    page.headers.extend(retry_after_s.map(|seconds| ("retry-after", seconds.to_string())));
    page
}

/// Returns the redirect to the gift page that follows a successful POST. Fails if the token is malformed.
pub fn redirect_to_gift(base_url: &str, token: &str, language: Language) -> Result<Page, Error> {
    check::url_safe_token("token", token)?;
    Ok(Page::see_other(paths::gift_url(base_url, token, language)))
}

// ---- gift states ----

/// Renders a gift that was sent, and that its recipient has not accepted yet.
fn arrived_page(view: &GiftView, zone: &TimeZone, expires_at: Timestamp) -> Result<Page, Error> {
    let frame = gift_frame(view);
    let texts = frame.texts;
    let body = ArrivedPage {
        sender_line: with_sender_name(view, texts.arrived_from, texts.arrived_unnamed),
        signature: with_sender_name(view, texts.message_from, texts.message_unnamed),
        notice: view.notice.map(|notice| notice_text(notice, texts)),
        product: &view.product,
        message: view.message.trim(),
        accept_url: paths::accept_url(&view.base_url, &view.token, view.language),
        nonce: &view.nonce,
        time_left: time_left_text(view, zone, expires_at)?,
        deadline: dates::format_deadline(expires_at, zone, view.language),
        frame,
    };
    render_page(200, view.language, Some(&view.product), &body)
}

fn accepted_page(
    view: &GiftView,
    zone: &TimeZone,
    expires_at: Timestamp,
    code: &CodeView,
    can_transfer: bool,
) -> Result<Page, Error> {
    let frame = gift_frame(view);
    let texts = frame.texts;
    let body = AcceptedPage {
        sender_line: with_sender_name(view, texts.accepted_from, texts.accepted_unnamed),
        signature: with_sender_name(view, texts.message_from, texts.message_unnamed),
        notice: view.notice.map(|notice| notice_text(notice, texts)),
        product: &view.product,
        price: view.product.price_won.map(|won| fill_placeholders(texts.won, &[("won", &format_with_commas(won))])),
        message: view.message.trim(),
        symbols: check::encode_barcodes(&check::valid_code_without_spaces(code)?, code.digits_only)?,
        code: code.text.trim(),
        transfer_url: can_transfer.then(|| paths::transfer_url(&view.base_url, &view.token, view.language)),
        time_left: time_left_text(view, zone, expires_at)?,
        deadline: dates::format_deadline(expires_at, zone, view.language),
        frame,
    };
    render_page(200, view.language, Some(&view.product), &body)
}

/// Renders a gift that has ended or is not sent yet. The page shows no details of the gift.
fn status_page(
    view: &GiftView,
    status: u16,
    heading: &'static str,
    text: &str,
    labeled_end_time: Option<(&'static str, Vec<FormattedTime>)>,
) -> Result<Page, Error> {
    let mut frame = Frame::new(&view.seller, view.language, "over", heading.to_owned());
    frame.language_switch = Some(LanguageSwitch::to_other_language(view.language, |other| {
        paths::gift_url(&view.base_url, &view.token, other)
    }));
    render_page(
        status,
        view.language,
        None,
        &StatusPage { frame, heading, text: text.to_owned(), when: labeled_end_time },
    )
}

/// Builds the frame of a gift page. A whole chat room may see the link preview, so it has only the sender's given name
/// and the product.
fn gift_frame(view: &GiftView) -> Frame<'_> {
    let texts = Texts::of(view.language);
    let title = match &view.sender_given_name {
        Some(name) => fill_placeholders(texts.title_gift_from, &[("sender", name)]),
        None => texts.title_gift.to_owned(),
    };
    let mut frame = Frame::new(&view.seller, view.language, "gift", title.clone());
    frame.preview = LinkPreview {
        title,
        description: fill_placeholders(texts.preview_gift, &[("product", &view.product.name)]),
        image: view.product.image.as_deref(),
    };
    frame.warns_against_sharing = true;
    frame.language_switch = Some(LanguageSwitch::to_other_language(view.language, |other| {
        paths::gift_url(&view.base_url, &view.token, other)
    }));
    frame
}

fn time_left_text(view: &GiftView, zone: &TimeZone, expires_at: Timestamp) -> Result<String, Error> {
    let texts = Texts::of(view.language);
    Ok(match dates::days_left(check::timestamp_from_millis("now", view.now)?, expires_at, zone) {
        // The caller decides when a gift is expired. It may briefly be past its deadline before that.
        ..=0 => texts.last_day.to_owned(),
        1 => texts.one_day_left.to_owned(),
        days => fill_placeholders(texts.days_left, &[("days", &days.to_string())]),
    })
}

/// Fills in `named` with the sender's name, or returns `unnamed` if there is none.
fn with_sender_name(view: &GiftView, named: &str, unnamed: &str) -> String {
    match view.sender_name.trim() {
        "" => unnamed.to_owned(),
        name => fill_placeholders(named, &[("sender", name)]),
    }
}

/// Returns the text that explains why the user's POST changed nothing.
fn notice_text(notice: NoChangeNotice, texts: &'static Texts) -> &'static str {
    match notice {
        NoChangeNotice::StaleForm => texts.stale,
        NoChangeNotice::Unavailable => texts.unavailable_now,
    }
}

// ---- the transfer form ----

fn form_field<'a>(field: TransferField, value: &'a str, errors: &[FieldError], texts: &'static Texts) -> FormField<'a> {
    let id = field_id(field);
    let errors: Vec<String> =
        errors.iter().filter(|error| error.field == field).map(|error| error_text(*error, texts)).collect();
    let described_by = (1..=errors.len()).map(|number| format!(" {id}-error-{number}")).collect::<String>();
    let (label, hint, max) = match field {
        // Browsers count UTF-16 units and silently truncate pasted text, but the server counts characters.
        TransferField::Name => (texts.name, texts.name_hint, 4 * TRANSFER_NAME_CHARS_MAX),
        TransferField::Contact => (texts.contact, texts.contact_hint, CONTACT_CHARS_MAX),
    };
    FormField { id, label, hint, max, value, described_by: format!("{id}-hint{described_by}"), errors }
}

/// Returns a field's form name, which is also its element id.
fn field_id(field: TransferField) -> &'static str {
    match field {
        TransferField::Name => paths::NAME_FIELD,
        TransferField::Contact => paths::CONTACT_FIELD,
    }
}

/// Returns the message for a field error.
fn error_text(error: FieldError, texts: &'static Texts) -> String {
    match (error.field, error.problem) {
        (TransferField::Name, FieldProblem::Missing) => texts.name_missing.to_owned(),
        (TransferField::Contact, FieldProblem::Missing) => texts.contact_missing.to_owned(),
        (_, FieldProblem::TooLong { max }) => fill_placeholders(texts.too_long, &[("max", &max.to_string())]),
        (_, FieldProblem::NeitherPhoneNorEmail) => texts.not_a_contact.to_owned(),
        // The person who has the gift has entered their own name or address.
        (TransferField::Name, FieldProblem::CurrentHolder) => texts.own_name.to_owned(),
        (TransferField::Contact, FieldProblem::CurrentHolder) => texts.own_contact.to_owned(),
    }
}

/// Renders a template and adds the headers. The content security policy allows the origin of the product's image.
fn render_page(
    status: u16,
    language: Language,
    product: Option<&ProductView>,
    body: &impl Template,
) -> Result<Page, Error> {
    let image = product.and_then(|product| product.image.as_deref()).map(check::image_origin).transpose()?;
    Ok(Page::new(status, language, image, render_html(body)))
}

fn render_html(body: &impl Template) -> String {
    // Rendering fails only if a value cannot be formatted, and all values here are text and numbers.
    body.render().unwrap_or_else(|error| unreachable!("text and numbers could not be written: {error}"))
}
