//! The data of the templates of a gift's pages. Templates escape everything that they print, except the style sheet.
//!
//! A `nonce` is the single-use value that protects a page's forms. A `notice` explains why a page is shown again after
//! its form was posted. A `Vec<FormattedTime>` is one time: in the recipient's zone, and then in Korean time if that is
//! another zone.

use askama::Template;

use crate::Language;
use crate::barcodes::Barcodes;
use crate::dates::FormattedTime;
use crate::page::STYLE;
use crate::texts::Texts;
use crate::view::ProductView;

/// The parts that all pages share.
pub(crate) struct Frame<'a> {
    pub seller: &'a str,
    pub language: Language,
    pub texts: &'static Texts,
    pub title: String,
    /// The CSS class of the body.
    pub body_class: &'static str,
    pub preview: LinkPreview<'a>,
    /// The link to the other language, if the page has its own URL.
    pub language_switch: Option<LanguageSwitch>,
    /// Whether to show the warning not to share the gift's secret URL.
    pub warns_against_sharing: bool,
}

/// The link preview that a messenger shows.
pub(crate) struct LinkPreview<'a> {
    pub title: String,
    pub description: String,
    pub image: Option<&'a str>,
}

pub(crate) struct LanguageSwitch {
    pub href: String,
    pub language: Language,
    pub name: &'static str,
}

impl LanguageSwitch {
    /// Creates the link from one language to the other. `href` returns the URL for a language.
    pub fn to_other_language(current: Language, href: impl Fn(Language) -> String) -> Self {
        let language = match current {
            Language::Korean => Language::English,
            Language::English => Language::Korean,
        };
        // `Texts::language` is the language's own name.
        Self { href: href(language), language, name: Texts::of(language).language }
    }
}

impl<'a> Frame<'a> {
    /// Creates a frame with a generic preview that reveals nothing about the gift.
    pub fn new(seller: &'a str, language: Language, body_class: &'static str, title: String) -> Self {
        let texts = Texts::of(language);
        // The texts for an ended gift are generic: "A gift" and "The page of a gift".
        let preview =
            LinkPreview { title: texts.title_ended.into(), description: texts.preview_ended.into(), image: None };
        Self {
            seller,
            language,
            texts,
            title,
            body_class,
            preview,
            language_switch: None,
            warns_against_sharing: false,
        }
    }

    fn style(&self) -> &'static str {
        STYLE
    }
}

/// The page of a gift that its recipient has not accepted yet.
#[derive(Template)]
#[template(path = "arrived.html")]
pub(crate) struct ArrivedPage<'a> {
    pub frame: Frame<'a>,
    /// The line that names the sender of the gift.
    pub sender_line: String,
    /// The line that names the author of the message.
    pub signature: String,
    pub notice: Option<&'static str>,
    pub product: &'a ProductView,
    pub message: &'a str,
    pub accept_url: String,
    pub nonce: &'a str,
    pub time_left: String,
    /// The time at which the gift expires.
    pub deadline: Vec<FormattedTime>,
}

/// The page of an accepted gift, with the code that a shop redeems.
#[derive(Template)]
#[template(path = "accepted.html")]
pub(crate) struct AcceptedPage<'a> {
    pub frame: Frame<'a>,
    pub sender_line: String,
    pub signature: String,
    pub notice: Option<&'static str>,
    pub product: &'a ProductView,
    pub price: Option<String>,
    pub message: &'a str,
    pub symbols: Barcodes,
    pub code: &'a str,
    pub transfer_url: Option<String>,
    pub time_left: String,
    pub deadline: Vec<FormattedTime>,
}

/// The form with which the holder transfers the gift to another person.
#[derive(Template)]
#[template(path = "transfer.html")]
pub(crate) struct TransferPage<'a> {
    pub frame: Frame<'a>,
    pub notice: Option<&'static str>,
    pub product: &'a ProductView,
    /// The URL to which the form is posted.
    pub action: String,
    pub back_url: String,
    pub nonce: &'a str,
    pub errors: Vec<ErrorSummaryEntry>,
    /// The new holder's name and contact address.
    pub fields: [FormField<'a>; 2],
}

/// An entry of the error summary above the form, which links to its field.
pub(crate) struct ErrorSummaryEntry {
    pub id: &'static str,
    pub text: String,
}

pub(crate) struct FormField<'a> {
    pub id: &'static str,
    pub label: &'static str,
    pub hint: &'static str,
    /// The `maxlength` attribute.
    pub max: usize,
    pub value: &'a str,
    /// The `aria-describedby` attribute: the element ids of the hint and the errors.
    pub described_by: String,
    pub errors: Vec<String>,
}

/// The page that asks the holder to confirm a transfer.
#[derive(Template)]
#[template(path = "confirm.html")]
pub(crate) struct ConfirmPage<'a> {
    pub frame: Frame<'a>,
    pub product: &'a ProductView,
    pub name: &'a str,
    pub contact: &'a str,
    pub nonce: &'a str,
    pub confirm_url: String,
    pub transfer_url: String,
    pub back_url: String,
}

#[derive(Template)]
#[template(path = "plain.html")]
pub(crate) struct StatusPage<'a> {
    pub frame: Frame<'a>,
    pub heading: &'static str,
    pub text: String,
    /// The time at which the gift ended, with its label.
    pub when: Option<(&'static str, Vec<FormattedTime>)>,
}
