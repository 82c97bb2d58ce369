//! Renders views: validates them, selects the texts, and fills in the templates.

use askama::Template;
use input::number::grouped;
use jiff::Timestamp;
use jiff::tz::TimeZone;

use crate::check::{self, CONTACT_MAX, Error, NEW_NAME_MAX};
use crate::dates::{self, FormattedTime};
use crate::page::Page;
use crate::templates::{
    AcceptedPage, ArrivedPage, ConfirmPage, FormField, Frame, LanguageSwitch, LinkPreview, PlainPage, SummaryEntry,
    TransferPage,
};
use crate::texts::{Texts, fill};
use crate::view::{
    CodeView, ConfirmView, Failure, Field, FieldError, GiftState, GiftView, Notice, Problem, ProductView, TransferView,
};
use crate::{Language, paths};

/// Renders the page of a gift. The status is 200, or 410 if the gift has ended or was transferred. Fails if a field of
/// the view is invalid.
pub fn gift(view: &GiftView) -> Result<Page, Error> {
    check::gift(view)?;
    let zone = check::zone(&view.zone)?;
    let texts = Texts::of(view.language);
    let expires = |at: i64| check::timestamp("state.expires_at", at);
    let ended = |at: i64| check::timestamp("state.at", at);
    match &view.state {
        GiftState::NotYet => status_page(view, 200, texts.not_yet, texts.not_yet_text, None),
        GiftState::Arrived { expires_at } => arrived_page(view, &zone, expires(*expires_at)?),
        GiftState::Accepted { code, expires_at, can_transfer } => {
            accepted_page(view, &zone, expires(*expires_at)?, code, *can_transfer)
        }
        GiftState::Used { at } => {
            let when = (texts.used_at, dates::past_event(ended(*at)?, &zone, view.language));
            status_page(view, 410, texts.used, texts.used_text, Some(when))
        }
        GiftState::Expired { at } => {
            let when = (texts.expired_at, dates::deadline(ended(*at)?, &zone, view.language));
            status_page(view, 410, texts.expired, texts.expired_text, Some(when))
        }
        GiftState::Refunded => status_page(view, 410, texts.refunded, texts.refunded_text, None),
        GiftState::Transferred => status_page(view, 410, texts.transferred, texts.transferred_text, None),
        GiftState::Cancelled => status_page(view, 410, texts.cancelled, texts.cancelled_text, None),
    }
}

/// Renders the transfer form. The status is 200, or 422 with the user's input and an error next to each invalid field.
/// Fails if a field of the view is invalid, except for the user's input, which may be anything.
pub fn transfer(view: &TransferView) -> Result<Page, Error> {
    check::transfer(view)?;
    let texts = Texts::of(view.language);
    let is_untouched = view.errors.is_empty() && view.name.is_empty() && view.contact.is_empty();
    let title = match view.errors.is_empty() {
        true => texts.transfer.to_owned(),
        false => fill(texts.title_error, &[("title", texts.transfer)]),
    };
    let mut frame = Frame::new(&view.seller, view.language, "form", title);
    frame.warns_against_sharing = true;
    // The input is never put into a URL, so switching the language would lose it.
    frame.language_switch = is_untouched
        .then(|| LanguageSwitch::to(view.language, |other| paths::transfer(&view.base, &view.token, other)));
    let fields = [
        form_field(Field::Name, &view.name, &view.errors, texts),
        form_field(Field::Contact, &view.contact, &view.errors, texts),
    ];
    let errors = view
        .errors
        .iter()
        .map(|error| SummaryEntry { id: field_id(error.field), text: error_text(*error, texts) })
        .collect();
    let status = if view.errors.is_empty() { 200 } else { 422 };
    let body = TransferPage {
        notice: view.notice.map(|notice| notice_text(notice, texts)),
        product: &view.product,
        action: paths::transfer(&view.base, &view.token, view.language),
        back_url: paths::gift(&view.base, &view.token, view.language),
        nonce: &view.nonce,
        errors,
        fields,
        frame,
    };
    page(status, view.language, Some(&view.product), &body)
}

/// Renders the confirmation page of a transfer. Fails if a field of the view is invalid.
pub fn confirm_transfer(view: &ConfirmView) -> Result<Page, Error> {
    check::confirm(view)?;
    let mut frame = Frame::new(&view.seller, view.language, "form", Texts::of(view.language).confirm.to_owned());
    frame.warns_against_sharing = true;
    let body = ConfirmPage {
        product: &view.product,
        name: &view.name,
        contact: &view.contact,
        nonce: &view.nonce,
        confirm_url: paths::confirm(&view.base, &view.token, view.language),
        transfer_url: paths::transfer(&view.base, &view.token, view.language),
        back_url: paths::gift(&view.base, &view.token, view.language),
        frame,
    };
    page(200, view.language, Some(&view.product), &body)
}

/// Renders an error page.
pub fn failure(seller: &str, language: Language, failure: Failure) -> Page {
    let texts = Texts::of(language);
    let (status, heading, text, retry_after_s) = match failure {
        Failure::NotFound => (404, texts.not_found, texts.not_found_text, None),
        Failure::BadRequest => (400, texts.bad_request, texts.bad_request_text, None),
        Failure::TooManyRequests { retry_after_s } => (429, texts.too_many, texts.too_many_text, Some(retry_after_s)),
        Failure::Unavailable { retry_after_s } => (503, texts.unavailable, texts.unavailable_text, Some(retry_after_s)),
    };
    let text = fill(text, &[("seconds", &retry_after_s.unwrap_or_default().to_string())]);
    let frame = Frame::new(seller, language, "over", heading.to_owned());
    let body = PlainPage { frame, heading, text, when: None };
    let mut page = Page::new(status, language, None, html(&body));
    page.headers.extend(retry_after_s.map(|seconds| ("retry-after", seconds.to_string())));
    page
}

/// Returns the redirect to the gift page that follows a successful POST. Fails if the token is malformed.
pub fn see_other(base: &str, token: &str, language: Language) -> Result<Page, Error> {
    check::secret("token", token)?;
    Ok(Page::see_other(paths::gift(base, token, language)))
}

// ---- gift states ----

fn arrived_page(view: &GiftView, zone: &TimeZone, expires_at: Timestamp) -> Result<Page, Error> {
    let frame = gift_frame(view);
    let texts = frame.texts;
    let body = ArrivedPage {
        sender_line: with_sender_name(view, texts.arrived_from, texts.arrived_unnamed),
        signature: with_sender_name(view, texts.message_from, texts.message_unnamed),
        notice: view.notice.map(|notice| notice_text(notice, texts)),
        product: &view.product,
        message: view.message.trim(),
        accept_url: paths::accept(&view.base, &view.token, view.language),
        nonce: &view.nonce,
        time_left: time_left_text(view, zone, expires_at)?,
        deadline: dates::deadline(expires_at, zone, view.language),
        frame,
    };
    page(200, view.language, Some(&view.product), &body)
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
        price: view.product.price_won.map(|won| fill(texts.won, &[("won", &grouped(won))])),
        message: view.message.trim(),
        symbols: check::symbols(&check::code(code)?, code.digits_only)?,
        code: code.text.trim(),
        transfer_url: can_transfer.then(|| paths::transfer(&view.base, &view.token, view.language)),
        time_left: time_left_text(view, zone, expires_at)?,
        deadline: dates::deadline(expires_at, zone, view.language),
        frame,
    };
    page(200, view.language, Some(&view.product), &body)
}

/// Renders a gift that has ended or is not sent yet. The page shows no details of the gift.
fn status_page(
    view: &GiftView,
    status: u16,
    heading: &'static str,
    text: &str,
    when: Option<(&'static str, Vec<FormattedTime>)>,
) -> Result<Page, Error> {
    let mut frame = Frame::new(&view.seller, view.language, "over", heading.to_owned());
    frame.language_switch =
        Some(LanguageSwitch::to(view.language, |other| paths::gift(&view.base, &view.token, other)));
    page(status, view.language, None, &PlainPage { frame, heading, text: text.to_owned(), when })
}

/// Builds the frame of a gift page. A whole chat room may see the link preview, so it has only the sender's given name
/// and the product.
fn gift_frame(view: &GiftView) -> Frame<'_> {
    let texts = Texts::of(view.language);
    let title = match &view.sender_given_name {
        Some(name) => fill(texts.title_gift_from, &[("sender", name)]),
        None => texts.title_gift.to_owned(),
    };
    let mut frame = Frame::new(&view.seller, view.language, "gift", title.clone());
    frame.preview = LinkPreview {
        title,
        description: fill(texts.preview_gift, &[("product", &view.product.name)]),
        image: view.product.image.as_deref(),
    };
    frame.warns_against_sharing = true;
    frame.language_switch =
        Some(LanguageSwitch::to(view.language, |other| paths::gift(&view.base, &view.token, other)));
    frame
}

fn time_left_text(view: &GiftView, zone: &TimeZone, expires_at: Timestamp) -> Result<String, Error> {
    let texts = Texts::of(view.language);
    Ok(match dates::days_left(check::timestamp("now", view.now)?, expires_at, zone) {
        // The caller decides when a gift is expired. It may briefly be past its deadline before that.
        ..=0 => texts.last_day.to_owned(),
        1 => texts.one_day_left.to_owned(),
        days => fill(texts.days_left, &[("days", &days.to_string())]),
    })
}

/// Fills in `named` with the sender's name, or returns `unnamed` if there is none.
fn with_sender_name(view: &GiftView, named: &str, unnamed: &str) -> String {
    match view.sender_name.trim() {
        "" => unnamed.to_owned(),
        name => fill(named, &[("sender", name)]),
    }
}

fn notice_text(notice: Notice, texts: &'static Texts) -> &'static str {
    match notice {
        Notice::Stale => texts.stale,
        Notice::Unavailable => texts.unavailable_now,
    }
}

// ---- the transfer form ----

fn form_field<'a>(field: Field, value: &'a str, errors: &[FieldError], texts: &'static Texts) -> FormField<'a> {
    let id = field_id(field);
    let errors: Vec<String> =
        errors.iter().filter(|error| error.field == field).map(|error| error_text(*error, texts)).collect();
    let described_by = (1..=errors.len()).map(|number| format!(" {id}-error-{number}")).collect::<String>();
    let (label, hint, max) = match field {
        // Browsers count UTF-16 units and silently truncate pasted text, but the server counts characters.
        Field::Name => (texts.name, texts.name_hint, 4 * NEW_NAME_MAX),
        Field::Contact => (texts.contact, texts.contact_hint, CONTACT_MAX),
    };
    FormField { id, label, hint, max, value, described_by: format!("{id}-hint{described_by}"), errors }
}

/// Returns a field's form name, which is also its element id.
fn field_id(field: Field) -> &'static str {
    match field {
        Field::Name => paths::NAME,
        Field::Contact => paths::CONTACT,
    }
}

/// Returns the message for a field error.
fn error_text(error: FieldError, texts: &'static Texts) -> String {
    match (error.field, error.problem) {
        (Field::Name, Problem::Missing) => texts.name_missing.to_owned(),
        (Field::Contact, Problem::Missing) => texts.contact_missing.to_owned(),
        (_, Problem::TooLong { max }) => fill(texts.too_long, &[("max", &max.to_string())]),
        (_, Problem::NotAContact) => texts.not_a_contact.to_owned(),
        (Field::Name, Problem::CurrentHolder) => texts.own_name.to_owned(),
        (Field::Contact, Problem::CurrentHolder) => texts.own_contact.to_owned(),
    }
}

/// Renders a template and adds the headers.
fn page(status: u16, language: Language, product: Option<&ProductView>, body: &impl Template) -> Result<Page, Error> {
    let image = product.and_then(|product| product.image.as_deref()).map(check::image_origin).transpose()?;
    Ok(Page::new(status, language, image, html(body)))
}

fn html(body: &impl Template) -> String {
    // Rendering fails only if a value cannot be formatted, and all values here are text and numbers.
    body.render().unwrap_or_else(|error| unreachable!("text and numbers could not be written: {error}"))
}
