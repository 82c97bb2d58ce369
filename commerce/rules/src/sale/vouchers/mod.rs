//! The vouchers of complete orders.
//!
//! - `voucher` issues and redeems them, and undoes their uses.
//! - `uses` keeps the history of each voucher's uses.
//! - `reissue` replaces a code, and passes a voucher to another user.

pub(crate) mod reissue;
pub(crate) mod uses;
pub(crate) mod voucher;
