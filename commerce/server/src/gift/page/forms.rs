//! The three pages that transfer a gift to another person: the empty form, the review, and the confirmation.
//!
//! Each form carries a **nonce**, a keyed hash that is valid only for the gift's current holder. To *open* a gift is to
//! look it up by its *token*, the secret part of the page's URL.

use axum::body::Bytes;
use axum::extract::{FromRequest, Request, State};
use axum::http::header::CONTENT_TYPE;
use axum::response::Response;
use node::wire::status::Reason;
use pages::{
    ConfirmTransferView, ErrorPageKind, FieldError, FieldProblem, NoChangeNotice, TransferField, TransferView,
};
use proto::gift::v1;
use rpc::http::Problem;
use serde::Deserialize;

use super::{PageRequest, PageState, PostFailure, language, view};
use crate::gift::{Contact, parse_contact};

/// The fields of a submitted form. Their names are defined in [`pages::paths`].
#[derive(Debug, Default, Deserialize)]
pub(super) struct SubmittedForm {
    /// The nonce of the page that contained the form.
    pub nonce: Option<String>,
    name: Option<String>,
    contact: Option<String>,
    /// Present if the user went back from the review to edit the input.
    edit: Option<String>,
}

impl FromRequest<PageState> for SubmittedForm {
    type Rejection = Response;

    async fn from_request(request: Request, state: &PageState) -> Result<Self, Response> {
        let language = language(request.uri(), request.headers());
        let content_type =
            request.headers().get(CONTENT_TYPE).and_then(|value| value.to_str().ok()).unwrap_or_default();
        let content_type = content_type.split(';').next().unwrap_or_default().trim();
        let is_form = content_type.eq_ignore_ascii_case("application/x-www-form-urlencoded");
        let body = Bytes::from_request(request, state).await.ok().filter(|_| is_form);
        let form = body.and_then(|body| serde_html_form::from_bytes(&body).ok());
        form.ok_or_else(|| super::failure_response(state.seller_name(), language, ErrorPageKind::BadRequest))
    }
}

/// The user's input about the new recipient.
struct TransferInput {
    nonce: String,
    name: String,
    contact: String,
}

impl TransferInput {
    /// Normalizes the input. Returns `None` if a field of the transfer form is missing.
    fn from_form(form: SubmittedForm) -> Option<TransferInput> {
        Some(TransferInput {
            nonce: form.nonce?,
            name: input::text::normalize_single_line(&form.name?),
            contact: input::text::fold_lookalikes_and_trim(&form.contact?),
        })
    }

    /// Validates the input, and returns the new recipient or the field errors.
    fn validate(&self) -> Result<v1::Party, Vec<FieldError>> {
        let name = self.name.as_str();
        let address = self.contact.as_str();
        let mut errors = Vec::new();
        let mut reject = |field, problem| errors.push(FieldError { field, problem });
        match input::text::grapheme_count(name) {
            0 => reject(TransferField::Name, FieldProblem::Missing),
            count if count > pages::TRANSFER_NAME_CHARS_MAX => {
                reject(TransferField::Name, FieldProblem::TooLong { max: pages::TRANSFER_NAME_CHARS_MAX })
            }
            _ => {}
        }
        let mut party = v1::Party { name: name.to_owned(), ..v1::Party::default() };
        match parse_contact(address) {
            _ if address.is_empty() => reject(TransferField::Contact, FieldProblem::Missing),
            // The limit for e-mail addresses is in bytes. An address of that length is ASCII, so bytes equal
            // characters.
            _ if address.len() > pages::CONTACT_CHARS_MAX => {
                reject(TransferField::Contact, FieldProblem::TooLong { max: pages::CONTACT_CHARS_MAX })
            }
            None => reject(TransferField::Contact, FieldProblem::NeitherPhoneNorEmail),
            Some(Contact::Phone(phone)) => party.phone = phone,
            Some(Contact::Email(email)) => party.email = email,
        }
        if errors.is_empty() { Ok(party) } else { Err(errors) }
    }

    /// Converts the service's error into field errors. The result is empty if the error is not about a field.
    fn field_errors(problem: &Problem) -> Vec<FieldError> {
        if problem.reason() != Reason::InvalidField.api_name() {
            return Vec::new();
        }
        let error = |field: &str| match field {
            // An error about the recipient as a whole means that this person already holds the gift.
            "to" => FieldError { field: TransferField::Contact, problem: FieldProblem::CurrentHolder },
            "to.name" => FieldError {
                field: TransferField::Name,
                problem: FieldProblem::TooLong { max: pages::TRANSFER_NAME_CHARS_MAX },
            },
            _ => FieldError { field: TransferField::Contact, problem: FieldProblem::NeitherPhoneNorEmail },
        };
        problem.field_errors().iter().map(|violation| error(&violation.field)).collect()
    }
}

/// Returns whether the visitor can transfer the gift. A gift can be transferred only once, and `passed_on` means that
/// the visitor's link is from before that transfer.
fn can_transfer(opened: &v1::OpenGiftResponse) -> bool {
    let gift = opened.gift.as_ref();
    !opened.passed_on
        && gift.is_some_and(|gift| {
            !gift.transferred && matches!(gift.state(), v1::GiftState::Sent | v1::GiftState::Accepted)
        })
}

/// Renders the form with the user's input, if any, and its errors. `notice` explains why a submitted form had no
/// effect.
fn render_form(
    visit: &PageRequest,
    opened: &v1::OpenGiftResponse,
    entered: Option<&TransferInput>,
    errors: Vec<FieldError>,
    notice: Option<NoChangeNotice>,
) -> Response {
    let text = |field: fn(&TransferInput) -> &String| entered.map(field).cloned().unwrap_or_default();
    visit.respond(pages::render_transfer_form(&TransferView {
        token: visit.secret_url_segment.clone(),
        base_url: visit.base_path.clone(),
        seller: visit.seller_name.clone(),
        language: visit.language,
        product: view::product(opened.gift.as_ref()),
        nonce: opened.nonce.clone(),
        notice,
        name: text(|entered| &entered.name),
        contact: text(|entered| &entered.contact),
        errors,
    }))
}

/// Shows the empty form.
pub(super) async fn show_transfer_form(State(pages): State<PageState>, visit: PageRequest) -> Response {
    match pages.open_gift(&visit).await {
        Ok(opened) if can_transfer(&opened) => render_form(&visit, &opened, None, Vec::new(), None),
        Ok(_) => visit.redirect_to_gift(),
        Err(problem) => visit.problem_response(&problem),
    }
}

/// Validates the input and shows it for review. Changes nothing.
pub(super) async fn review_transfer(
    State(pages): State<PageState>,
    visit: PageRequest,
    submitted: SubmittedForm,
) -> Response {
    let wants_edit = submitted.edit.is_some();
    let Some(entered) = TransferInput::from_form(submitted) else {
        return visit.failure_page(ErrorPageKind::BadRequest);
    };
    let opened = match pages.open_gift(&visit).await {
        Ok(opened) if can_transfer(&opened) => opened,
        Ok(_) => return visit.redirect_to_gift(),
        Err(problem) => return visit.problem_response(&problem),
    };
    if wants_edit {
        return render_form(&visit, &opened, Some(&entered), Vec::new(), None);
    }
    if entered.nonce != opened.nonce {
        return render_form(&visit, &opened, Some(&entered), Vec::new(), Some(NoChangeNotice::StaleForm));
    }
    if let Err(errors) = entered.validate() {
        return render_form(&visit, &opened, Some(&entered), errors, None);
    }
    visit.respond(pages::render_transfer_confirmation(&ConfirmTransferView {
        token: visit.secret_url_segment.clone(),
        base_url: visit.base_path.clone(),
        seller: visit.seller_name.clone(),
        language: visit.language,
        product: view::product(opened.gift.as_ref()),
        nonce: opened.nonce,
        name: entered.name,
        contact: entered.contact,
    }))
}

/// Transfers the gift.
pub(super) async fn confirm_transfer(
    State(pages): State<PageState>,
    visit: PageRequest,
    submitted: SubmittedForm,
) -> Response {
    let Some(entered) = TransferInput::from_form(submitted) else {
        return visit.failure_page(ErrorPageKind::BadRequest);
    };
    let opened = match pages.open_gift(&visit).await {
        Ok(opened) if can_transfer(&opened) => opened,
        // The form was submitted twice or too late. The gift's page shows the current state.
        Ok(_) => return visit.redirect_to_gift(),
        Err(problem) => return visit.problem_response(&problem),
    };
    let mut recipient = match entered.validate() {
        Ok(recipient) => recipient,
        Err(errors) => return render_form(&visit, &opened, Some(&entered), errors, None),
    };
    // The form asks for no zone or language. Assume the current recipient's zone and the language of this page.
    let holder = opened.gift.as_ref().and_then(|gift| gift.recipient.clone()).unwrap_or_default();
    recipient.time_zone = holder.time_zone;
    recipient.language = visit.language.tag().to_owned();
    let message = v1::TransferGiftRequest {
        namespace: visit.namespace(),
        token: visit.token(),
        nonce: entered.nonce.clone(),
        to: Some(recipient),
    };
    let Err(problem) = pages.call(message).await else { return visit.redirect_to_gift() };
    let errors = TransferInput::field_errors(&problem);
    if !errors.is_empty() {
        return render_form(&visit, &opened, Some(&entered), errors, None);
    }
    match PostFailure::from_problem(&problem) {
        PostFailure::StaleNonce => {
            render_form(&visit, &opened, Some(&entered), Vec::new(), Some(NoChangeNotice::StaleForm))
        }
        PostFailure::Retryable => {
            render_form(&visit, &opened, Some(&entered), Vec::new(), Some(NoChangeNotice::Unavailable))
        }
        PostFailure::StateChanged => visit.redirect_to_gift(),
        PostFailure::NoGift => visit.problem_response(&problem),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn validate(name: &str, contact: &str) -> Result<v1::Party, Vec<(TransferField, FieldProblem)>> {
        let entered = TransferInput::from_form(SubmittedForm {
            nonce: Some(String::new()),
            name: Some(name.into()),
            contact: Some(contact.into()),
            edit: None,
        })
        .expect("whole");
        entered.validate().map_err(|errors| errors.into_iter().map(|error| (error.field, error.problem)).collect())
    }

    #[test]
    fn a_recipient_has_a_name_and_a_phone_number_or_an_address() {
        let phone = validate(" 박광화 ", " 010-5555-6666 ").expect("a person");
        assert_eq!((phone.name.as_str(), phone.phone.as_str(), phone.email.as_str()), ("박광화", "+821055556666", ""));
        let email = validate("박", "park@example.com").expect("a person");
        assert_eq!((email.phone.as_str(), email.email.as_str()), ("", "park@example.com"));
        assert!(validate(&"가".repeat(60), "park@example.com").is_ok());
    }

    #[test]
    fn errors_are_reported_by_field() {
        let name = TransferField::Name;
        let contact = TransferField::Contact;
        let long = format!("{}@example.com", "h".repeat(250));
        for (entered, expected) in [
            (("", ""), vec![(name, FieldProblem::Missing), (contact, FieldProblem::Missing)]),
            ((" \u{3000}", "12"), vec![(name, FieldProblem::Missing), (contact, FieldProblem::NeitherPhoneNorEmail)]),
            ((&"가".repeat(61), "a@b.kr"), vec![(name, FieldProblem::TooLong { max: 60 })]),
            (("박", &long), vec![(contact, FieldProblem::TooLong { max: 254 })]),
            (("박", "park@example"), vec![(contact, FieldProblem::NeitherPhoneNorEmail)]),
        ] {
            assert_eq!(validate(entered.0, entered.1).expect_err("wrong"), expected, "{entered:?}");
        }
    }
}
