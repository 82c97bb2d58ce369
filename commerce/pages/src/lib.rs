//! The web page that a gift's recipient sees after opening the gift's link, a secret URL. Also the waiting room and the
//! trial (demo) page of sales.
//!
//! This crate only renders: it turns a view into a [`Page`] with a status, headers and HTML. It does not use the
//! network, storage or a clock. The server supplies the data and serves the result.
//!
//! # Invariants that the server must keep
//!
//! - **GET never changes anything**, because messengers fetch links to build previews. A gift is accepted or
//!   transferred only by the POSTs in [`paths`]. Each carries the nonce that its page was rendered with, and a nonce is
//!   valid until the gift gets a new link.
//! - **`Origin` is `null`** on those POSTs, because the pages send no referrer. The nonce, not a header, protects
//!   against forged requests.
//! - A POST that changes something returns a 303 to [`paths::gift_url`] ([`redirect_to_gift`]), so that a reload does
//!   not repeat it.
//! - All headers of a [`Page`] are sent unchanged. Without them, a gift's redemption code could end up in a cache, or
//!   in a frame of another site.
//!
//! # Why the style sheet is inline
//!
//! A recipient opens a gift once or twice, in a messenger's browser with an empty cache, and many recipients do so at
//! midnight. A page that needs no second request loads faster and halves the server's load. The content security policy
//! of a gift page allows only this style sheet, by its hash, and no scripts.
//!
//! # Modules, in reading order
//!
//! - `view`, `page`: the input and the output.
//! - [`paths`]: routes and form fields.
//! - `check`, `render`, `templates`: validate a view, and fill in its template.
//! - `language`, `texts`, `dates`: localization.
//! - `barcodes`: bar codes and QR codes.
//! - [`waiting_room`], `palette`: the waiting room, and its colours.
//! - [`trial`]: the files of the trial page.

mod barcodes;
mod check;
mod dates;
mod language;
mod page;
mod palette;
pub mod paths;
mod render;
mod templates;
mod texts;
pub mod trial;
mod view;
pub mod waiting_room;

pub use check::{
    CODE_CHARS_MAX, CONTACT_CHARS_MAX, Error, MESSAGE_CHARS_MAX, NAME_CHARS_MAX, TRANSFER_NAME_CHARS_MAX,
    check_image_url,
};
pub use language::{Language, negotiate_language};
pub use page::Page;
pub use render::{
    redirect_to_gift, render_error_page, render_gift, render_transfer_confirmation, render_transfer_form,
};
pub use view::{
    CodeView, ConfirmTransferView, ErrorPageKind, FieldError, FieldProblem, GiftState, GiftView, NoChangeNotice,
    ProductView, TransferField, TransferView,
};
