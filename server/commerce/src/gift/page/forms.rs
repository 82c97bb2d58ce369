//! The three pages that transfer a gift to another person: the empty form, the review, and the confirmation.

use axum::body::Bytes;
use axum::extract::{FromRequest, Request, State};
use axum::http::header::CONTENT_TYPE;
use axum::response::Response;
use node::wire::status::Reason;
use pages::{ConfirmView, Failure, Field, FieldError, Notice, Problem as Wrong, TransferView};
use proto::gift::v1;
use rpc::http::Problem;
use serde::Deserialize;

use super::{Pages, Refused, Visit, language, view};
use crate::gift::{Contact, contact};

/// The fields of a submitted form. Their names are defined in [`pages::paths`].
#[derive(Debug, Default, Deserialize)]
pub(super) struct Form {
    /// The nonce of the page that contained the form.
    pub nonce: Option<String>,
    name: Option<String>,
    contact: Option<String>,
    /// Present if the user went back from the review to edit the input.
    edit: Option<String>,
}

impl FromRequest<Pages> for Form {
    type Rejection = Response;

    async fn from_request(request: Request, state: &Pages) -> Result<Self, Response> {
        let language = language(request.uri(), request.headers());
        let kind = request.headers().get(CONTENT_TYPE).and_then(|value| value.to_str().ok()).unwrap_or_default();
        let kind = kind.split(';').next().unwrap_or_default().trim();
        let is_form = kind.eq_ignore_ascii_case("application/x-www-form-urlencoded");
        let body = Bytes::from_request(request, state).await.ok().filter(|_| is_form);
        let form = body.and_then(|body| serde_html_form::from_bytes(&body).ok());
        form.ok_or_else(|| super::failure(state.seller(), language, Failure::BadRequest))
    }
}

/// The user's input about the new recipient.
struct Typed {
    nonce: String,
    name: String,
    contact: String,
}

impl Typed {
    /// Normalizes the input. Returns `None` if a field of the transfer form is missing.
    fn of(form: Form) -> Option<Typed> {
        Some(Typed {
            nonce: form.nonce?,
            name: input::text::line(&form.name?),
            contact: input::text::plain(&form.contact?),
        })
    }

    /// Validates the input, and returns the new recipient or the field errors.
    fn read(&self) -> Result<v1::Party, Vec<FieldError>> {
        let (name, typed) = (self.name.as_str(), self.contact.as_str());
        let mut errors = Vec::new();
        let mut wrong = |field, problem| errors.push(FieldError { field, problem });
        match input::text::count(name) {
            0 => wrong(Field::Name, Wrong::Missing),
            count if count > pages::NEW_NAME_MAX => wrong(Field::Name, Wrong::TooLong { max: pages::NEW_NAME_MAX }),
            _ => {}
        }
        let mut party = v1::Party { name: name.to_owned(), ..v1::Party::default() };
        match contact(typed) {
            _ if typed.is_empty() => wrong(Field::Contact, Wrong::Missing),
            // The limit for e-mail addresses is in bytes. An address of that length is ASCII, so bytes equal
            // characters.
            _ if typed.len() > pages::CONTACT_MAX => wrong(Field::Contact, Wrong::TooLong { max: pages::CONTACT_MAX }),
            None => wrong(Field::Contact, Wrong::NotAContact),
            Some(Contact::Phone(phone)) => party.phone = phone,
            Some(Contact::Email(email)) => party.email = email,
        }
        if errors.is_empty() { Ok(party) } else { Err(errors) }
    }

    /// Converts the service's error into field errors. The result is empty if the error is not about a field.
    fn errors(problem: &Problem) -> Vec<FieldError> {
        if problem.reason() != Reason::InvalidField.text() {
            return Vec::new();
        }
        let error = |field: &str| match field {
            "to" => FieldError { field: Field::Contact, problem: Wrong::CurrentHolder },
            "to.name" => FieldError { field: Field::Name, problem: Wrong::TooLong { max: pages::NEW_NAME_MAX } },
            _ => FieldError { field: Field::Contact, problem: Wrong::NotAContact },
        };
        problem.errors().iter().map(|one| error(&one.field)).collect()
    }
}

/// Returns whether the holder of the opened link can transfer the gift.
fn can_be_passed_on(opened: &v1::OpenGiftResponse) -> bool {
    let gift = opened.gift.as_ref();
    !opened.passed_on
        && gift.is_some_and(|gift| {
            !gift.transferred && matches!(gift.state(), v1::GiftState::Sent | v1::GiftState::Accepted)
        })
}

/// Renders the form with the user's input and its errors.
fn form(
    visit: &Visit,
    opened: &v1::OpenGiftResponse,
    typed: Option<&Typed>,
    errors: Vec<FieldError>,
    notice: Option<Notice>,
) -> Response {
    let text = |of: fn(&Typed) -> &String| typed.map(of).cloned().unwrap_or_default();
    visit.answer(pages::transfer(&TransferView {
        token: visit.link.clone(),
        base: visit.base.clone(),
        seller: visit.seller.clone(),
        language: visit.language,
        product: view::product(opened.gift.as_ref()),
        nonce: opened.nonce.clone(),
        notice,
        name: text(|typed| &typed.name),
        contact: text(|typed| &typed.contact),
        errors,
    }))
}

/// Shows the empty form.
pub(super) async fn empty(State(pages): State<Pages>, visit: Visit) -> Response {
    match pages.open(&visit).await {
        Ok(opened) if can_be_passed_on(&opened) => form(&visit, &opened, None, Vec::new(), None),
        Ok(_) => visit.goes_to_the_gift(),
        Err(problem) => visit.problem(&problem),
    }
}

/// Validates the input and shows it for review. Changes nothing.
pub(super) async fn look(State(pages): State<Pages>, visit: Visit, given: Form) -> Response {
    let again = given.edit.is_some();
    let Some(typed) = Typed::of(given) else { return visit.fails(Failure::BadRequest) };
    let opened = match pages.open(&visit).await {
        Ok(opened) if can_be_passed_on(&opened) => opened,
        Ok(_) => return visit.goes_to_the_gift(),
        Err(problem) => return visit.problem(&problem),
    };
    if again {
        return form(&visit, &opened, Some(&typed), Vec::new(), None);
    }
    if typed.nonce != opened.nonce {
        return form(&visit, &opened, Some(&typed), Vec::new(), Some(Notice::Stale));
    }
    if let Err(errors) = typed.read() {
        return form(&visit, &opened, Some(&typed), errors, None);
    }
    visit.answer(pages::confirm_transfer(&ConfirmView {
        token: visit.link.clone(),
        base: visit.base.clone(),
        seller: visit.seller.clone(),
        language: visit.language,
        product: view::product(opened.gift.as_ref()),
        nonce: opened.nonce,
        name: typed.name,
        contact: typed.contact,
    }))
}

/// Transfers the gift.
pub(super) async fn confirm(State(pages): State<Pages>, visit: Visit, given: Form) -> Response {
    let Some(typed) = Typed::of(given) else { return visit.fails(Failure::BadRequest) };
    let opened = match pages.open(&visit).await {
        Ok(opened) if can_be_passed_on(&opened) => opened,
        // The form was submitted twice or too late. The gift's page shows the current state.
        Ok(_) => return visit.goes_to_the_gift(),
        Err(problem) => return visit.problem(&problem),
    };
    let mut to = match typed.read() {
        Ok(to) => to,
        Err(errors) => return form(&visit, &opened, Some(&typed), errors, None),
    };
    // The form asks for no zone or language. Assume the current recipient's zone and the language of this page.
    let before = opened.gift.as_ref().and_then(|gift| gift.recipient.clone()).unwrap_or_default();
    to.time_zone = before.time_zone;
    to.language = visit.language.tag().to_owned();
    let message = v1::TransferGiftRequest {
        namespace: visit.namespace(),
        token: visit.token(),
        nonce: typed.nonce.clone(),
        to: Some(to),
    };
    let Err(problem) = pages.call(message).await else { return visit.goes_to_the_gift() };
    let errors = Typed::errors(&problem);
    if !errors.is_empty() {
        return form(&visit, &opened, Some(&typed), errors, None);
    }
    match Refused::of(&problem) {
        Refused::Stale => form(&visit, &opened, Some(&typed), Vec::new(), Some(Notice::Stale)),
        Refused::NotNow => form(&visit, &opened, Some(&typed), Vec::new(), Some(Notice::Unavailable)),
        Refused::Elsewhere => visit.goes_to_the_gift(),
        Refused::Nothing => visit.problem(&problem),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(name: &str, contact: &str) -> Result<v1::Party, Vec<(Field, Wrong)>> {
        let typed = Typed::of(Form {
            nonce: Some(String::new()),
            name: Some(name.into()),
            contact: Some(contact.into()),
            edit: None,
        })
        .expect("whole");
        typed.read().map_err(|errors| errors.into_iter().map(|error| (error.field, error.problem)).collect())
    }

    #[test]
    fn a_recipient_has_a_name_and_a_phone_number_or_an_address() {
        let phone = read(" 박광화 ", " 010-5555-6666 ").expect("a person");
        assert_eq!((phone.name.as_str(), phone.phone.as_str(), phone.email.as_str()), ("박광화", "+821055556666", ""));
        let email = read("박", "park@example.com").expect("a person");
        assert_eq!((email.phone.as_str(), email.email.as_str()), ("", "park@example.com"));
        assert!(read(&"가".repeat(60), "park@example.com").is_ok());
    }

    #[test]
    fn errors_are_reported_by_field() {
        let (name, contact) = (Field::Name, Field::Contact);
        let long = format!("{}@example.com", "h".repeat(250));
        for (typed, expected) in [
            (("", ""), vec![(name, Wrong::Missing), (contact, Wrong::Missing)]),
            ((" \u{3000}", "12"), vec![(name, Wrong::Missing), (contact, Wrong::NotAContact)]),
            ((&"가".repeat(61), "a@b.kr"), vec![(name, Wrong::TooLong { max: 60 })]),
            (("박", &long), vec![(contact, Wrong::TooLong { max: 254 })]),
            (("박", "park@example"), vec![(contact, Wrong::NotAContact)]),
        ] {
            assert_eq!(read(typed.0, typed.1).expect_err("wrong"), expected, "{typed:?}");
        }
    }
}
