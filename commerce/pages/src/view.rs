//! The input of the pages. Times are milliseconds since 1970-01-01 UTC. Unless stated otherwise, strings are untrusted
//! text, and are escaped.

use crate::Language;

/// A gift as its recipient may see it.
#[derive(Debug, Clone)]
pub struct GiftView {
    /// The secret in the recipient's URL: 1 to 128 of `A-Z a-z 0-9 - _`.
    pub token: String,
    /// The prefix of the page's links, from [`crate::paths::relative_base_url`].
    pub base_url: String,
    /// The name of the seller; may be empty.
    pub seller: String,
    pub language: Language,
    /// The recipient's IANA time zone, such as `Europe/Berlin`. Times are shown in this zone and in Korean time.
    pub zone: String,
    /// The current time, for texts such as "3 days left".
    pub now: i64,
    pub product: ProductView,
    /// The name of the sender, or of the holder who transferred the gift: up to [`crate::NAME_CHARS_MAX`] characters,
    /// possibly empty. Only the recipient sees it.
    pub sender_name: String,
    /// The sender's first name for the link preview, which a whole chat room may see. With `None`, the preview has no
    /// name. It is not derived from `sender_name`, because a first name cannot be reliably extracted from a full name.
    pub sender_given_name: Option<String>,
    /// The sender's message: up to [`crate::MESSAGE_CHARS_MAX`] characters, possibly empty. Line breaks are kept.
    pub message: String,
    pub state: GiftState,
    /// The value that protects the page's forms: 1 to 128 of `A-Z a-z 0-9 - _`.
    pub nonce: String,
    /// The reason why the page is shown again after a POST.
    pub notice: Option<NoChangeNotice>,
}

/// The product of a gift.
#[derive(Debug, Clone)]
pub struct ProductView {
    /// 1 to [`crate::NAME_CHARS_MAX`] characters.
    pub name: String,
    /// Up to [`crate::NAME_CHARS_MAX`] characters, possibly empty.
    pub brand: String,
    /// An image URL that passes [`crate::check_image_url`].
    pub image: Option<String>,
    /// The value in won. It is shown with the voucher, where the shop needs it, and not before the gift is accepted.
    pub price_won: Option<u64>,
}

/// The state of a gift, as its recipient sees it.
#[derive(Debug, Clone)]
pub enum GiftState {
    /// The link exists, but sending has not been confirmed. The page shows no details.
    NotSentYet,
    /// The gift can be accepted until `expires_at`.
    Arrived {
        expires_at: i64,
    },
    /// The gift can be used until `expires_at`.
    Accepted {
        code: CodeView,
        expires_at: i64,
        /// Whether the gift can still be transferred.
        can_transfer: bool,
    },
    Used {
        at: i64,
    },
    /// The gift expired unused, and is being refunded.
    Expired {
        at: i64,
    },
    /// The refund is complete.
    Refunded,
    /// The recipient transferred the gift, so this link no longer shows it.
    Transferred,
    /// The gift was cancelled or could not be sent, and its refund is not complete.
    Cancelled,
}

/// A voucher code.
#[derive(Clone)]
pub struct CodeView {
    /// The code as displayed, in groups of four: 4 to [`crate::CODE_CHARS_MAX`] letters and digits, not counting
    /// spaces. Its check character may also be one of `*~$=`. The bar code and the QR code omit the spaces.
    pub text: String,
    /// Whether the code has only digits, which halves the width of the bar code.
    pub digits_only: bool,
}

/// Hides the code, which is worth money and must not be logged.
impl std::fmt::Debug for CodeView {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("CodeView").field("digits_only", &self.digits_only).finish_non_exhaustive()
    }
}

/// The reason why a page is shown again after a POST that changed nothing.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum NoChangeNotice {
    /// The form's nonce is out of date. The user should submit it again.
    StaleForm,
    /// The action certainly had no effect, and may succeed soon. After an unknown outcome, the server shows the gift's
    /// current state instead.
    Unavailable,
}

/// The transfer form.
#[derive(Debug, Clone)]
pub struct TransferView {
    /// As in [`GiftView`].
    pub token: String,
    /// As in [`GiftView`].
    pub base_url: String,
    /// The name of the seller; may be empty.
    pub seller: String,
    /// As in [`GiftView`].
    pub language: Language,
    /// As in [`GiftView`].
    pub product: ProductView,
    /// As in [`GiftView`].
    pub nonce: String,
    /// As in [`GiftView`].
    pub notice: Option<NoChangeNotice>,
    /// The new recipient's name, as typed; empty at first.
    pub name: String,
    /// Phone number or e-mail address, as typed; empty at first.
    pub contact: String,
    /// The errors in the input. If there are any, the status is 422.
    pub errors: Vec<FieldError>,
}

/// The confirmation page of a transfer.
#[derive(Debug, Clone)]
pub struct ConfirmTransferView {
    /// As in [`GiftView`].
    pub token: String,
    /// As in [`GiftView`].
    pub base_url: String,
    /// The name of the seller; may be empty.
    pub seller: String,
    /// As in [`GiftView`].
    pub language: Language,
    /// As in [`GiftView`].
    pub product: ProductView,
    /// As in [`GiftView`].
    pub nonce: String,
    /// The new recipient's name, 1 to [`crate::NAME_CHARS_MAX`] characters.
    pub name: String,
    /// Their phone number or e-mail address, 1 to [`crate::CONTACT_CHARS_MAX`] characters.
    pub contact: String,
}

/// A field of the form.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TransferField {
    /// [`crate::paths::NAME_FIELD`].
    Name,
    /// [`crate::paths::CONTACT_FIELD`].
    Contact,
}

/// An error in a form field.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FieldError {
    pub field: TransferField,
    pub problem: FieldProblem,
}

/// The kind of a [`FieldError`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FieldProblem {
    /// The field is empty.
    Missing,
    /// More than `max` characters.
    TooLong { max: usize },
    /// Neither a phone number nor an e-mail address.
    NeitherPhoneNorEmail,
    /// The input names the gift's current holder.
    CurrentHolder,
}

/// The kind of an error page.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ErrorPageKind {
    /// 404: no gift has this token.
    NotFound,
    /// 400: a form that the page cannot have sent.
    BadRequest,
    /// 429, with `Retry-After`.
    TooManyRequests { retry_after_s: u32 },
    /// 503, with `Retry-After`: the gift cannot be read right now.
    Unavailable { retry_after_s: u32 },
}
