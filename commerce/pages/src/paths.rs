//! The routes and form fields of the pages. `{token}` is the opaque secret in the recipient's URL.
//!
//! | route | method | form fields | response |
//! |---|---|---|---|
//! | [`GIFT`] | GET | | [`crate::render_gift`], in any state |
//! | [`ACCEPT`] | POST | nonce | accepts the gift, then [`crate::redirect_to_gift`] |
//! | [`TRANSFER`] | GET | | [`crate::render_transfer_form`], the empty form |
//! | [`TRANSFER`] | POST | nonce, name, contact | [`crate::render_transfer_confirmation`]; changes nothing |
//! | [`CONFIRM_TRANSFER`] | POST | the same | transfers the gift, then [`crate::redirect_to_gift`] |
//!
//! A POST to [`TRANSFER`] returns the form again if the input is invalid, or if [`EDIT_FIELD`] is set.
//!
//! Every URL may have `?lang=` ([`LANG_PARAMETER`]), and the links and forms of a page keep its language. GET routes
//! accept a trailing slash, because some programs append one to every link.

use crate::Language;

/// The gift page.
pub const GIFT: &str = "/g/{token}";
/// The target of the accept form.
pub const ACCEPT: &str = "/g/{token}/accept";
/// The transfer form, and its target, which shows the confirmation page.
pub const TRANSFER: &str = "/g/{token}/transfer";
/// The target of the confirmation form.
pub const CONFIRM_TRANSFER: &str = "/g/{token}/transfer/confirm";

/// Form field: the nonce, a single-use value with which the page was rendered.
pub const NONCE_FIELD: &str = "nonce";
/// Form field: name of the new recipient.
pub const NAME_FIELD: &str = "name";
/// Form field: phone number or e-mail address of the new recipient.
pub const CONTACT_FIELD: &str = "contact";
/// Form field: present only if the user goes back from the confirmation page to change the input.
pub const EDIT_FIELD: &str = "edit";
/// Query parameter: language of the page, see [`crate::negotiate_language`].
pub const LANG_PARAMETER: &str = "lang";

/// The path prefix of all gift pages, on a node without a proxy.
pub const BASE: &str = "/g/";

/// Returns the address of [`BASE`] relative to the page at `path`. Links that begin with it work under any prefix.
pub fn relative_base_url(path: &str) -> String {
    match path.strip_prefix(BASE).map(|rest| rest.matches('/').count()) {
        Some(0) => "./".to_owned(),
        Some(depth) => "../".repeat(depth),
        None => BASE.to_owned(),
    }
}

/// Returns the URL of a gift's page in a language.
pub fn gift_url(base: &str, token: &str, language: Language) -> String {
    url_of(GIFT, base, token, language)
}

pub(crate) fn accept_url(base: &str, token: &str, language: Language) -> String {
    url_of(ACCEPT, base, token, language)
}

pub(crate) fn transfer_url(base: &str, token: &str, language: Language) -> String {
    url_of(TRANSFER, base, token, language)
}

pub(crate) fn confirm_url(base: &str, token: &str, language: Language) -> String {
    url_of(CONFIRM_TRANSFER, base, token, language)
}

fn url_of(route: &str, base: &str, token: &str, language: Language) -> String {
    format!("{}?{LANG_PARAMETER}={language}", route.replace("/g/{token}", &format!("{base}{token}")))
}
