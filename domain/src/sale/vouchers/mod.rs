//! The vouchers of complete orders, and their uses.

pub(crate) mod reissue;
pub(crate) mod uses;
pub(crate) mod voucher;
