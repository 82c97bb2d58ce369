//! The rules that gifts and vouchers share for the uses of a code. A *return* undoes a use.
//!
//! Every use and return stores its request id, so a shop could fill the storage with one code. Each shop therefore has
//! an *allowance* of calls for each code, after which it can no longer use that code. Other shops are not affected, and
//! a new code starts anew.
//!
//! A return that arrives before its use is normally stored, so that the use can be rejected. That is not needed once
//! the allowance is spent, because the use is rejected anyway.
//!
//! A voucher keeps its newest 32 uses in the order's row, and moves older ones to separate rows. So most vouchers need
//! no further write.
//!
//! The return of an unknown use is applied as a success, and reported as an error. A rejected command writes nothing,
//! and the return must be stored to block a use that arrives later.

use business::{Context, Detail, Refusal};
use prost::Message;
use scheduler::domain::DomainError;
use sha2::{Digest, Sha256};

use crate::base::apply_rules::ApplyRule;

/// The number of returns, of known and unknown uses together, after which a shop can no longer use a code.
const RETURNS_MAX: u32 = 100;
/// The most uses of one code by one shop. Only a gift card that is spent in tiny parts has that many.
const USES_MAX: u32 = 10_000;

/// An API key of the role `shop`.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct ShopApiKey {
    /// The id of the key.
    #[prost(string, tag = "1")]
    pub id: String,
    /// The shop that the key is bound to; empty: none.
    #[prost(string, tag = "2")]
    pub bound_shop: String,
}

impl ShopApiKey {
    /// Returns whether a use that is recorded with `key_id` and `shop` was made by this key, or by the shop that this
    /// key is bound to.
    pub(crate) fn is_same_key_or_shop(&self, key_id: &str, shop: &str) -> bool {
        key_id == self.id || (!self.bound_shop.is_empty() && self.bound_shop == shop)
    }
}

/// Returns the rejection for a shop's API key that tries to undo another shop's use.
pub(crate) fn other_shops_use_error() -> Refusal {
    Refusal::from_public_reason("PERMISSION_DENIED", "a shop key can return only the uses of its own key or shop", [])
}

pub(crate) fn redemption_already_undone_error(at: u64) -> Refusal {
    let text = "the use with this request id was returned: a new use needs a new id";
    Refusal::from_public_reason("USE_RETURNED", text, [Detail::timestamp("returnedAt", at)])
}

/// The calls of one shop with one code. An API key that is bound to no shop counts as a shop of its own.
pub(crate) struct ShopCallAllowance {
    /// The key of the row; `None` if the caller has no limits.
    row_key: Option<Vec<u8>>,
    calls: CallCounts,
}

#[derive(Clone, PartialEq, Eq, prost::Message)]
struct CallCounts {
    #[prost(uint32, tag = "1")]
    uses: u32,
    #[prost(uint32, tag = "2")]
    returns: u32,
}

impl ShopCallAllowance {
    /// Reads the caller's counts for a code. They are stored among the idempotency records of the code's gift or order:
    /// `idempotency_row_key` turns a request id into the key of such a row.
    pub fn load(
        cx: &Context,
        code_hash: &[u8],
        caller: Option<&ShopApiKey>,
        idempotency_row_key: impl FnOnce(&[u8]) -> Vec<u8>,
    ) -> Result<Self, DomainError> {
        let Some(caller) = caller.filter(|_| cx.has(ApplyRule::LimitShopCalls)) else {
            return Ok(ShopCallAllowance { row_key: None, calls: CallCounts::default() });
        };
        let id = if caller.bound_shop.is_empty() { caller.id.clone() } else { String::new() };
        let shop = ShopApiKey { id, bound_shop: caller.bound_shop.clone() }.encode_to_vec();
        // The digest is longer than a request id, so the two cannot collide in their shared table.
        let digest = Sha256::new().chain_update(code_hash).chain_update(shop).finalize();
        let key = idempotency_row_key(&digest);
        Ok(ShopCallAllowance { calls: cx.get("calls of a shop", &key)?.unwrap_or_default(), row_key: Some(key) })
    }

    pub fn is_exhausted(&self) -> bool {
        self.calls.returns >= RETURNS_MAX || self.calls.uses >= USES_MAX
    }

    /// Counts a new use, or rejects it with the advice `remedy`.
    pub fn count_use_or_reject(mut self, cx: &mut Context, remedy: &str) -> Result<(), DomainError> {
        if self.is_exhausted() {
            let CallCounts { uses, returns } = self.calls;
            let text =
                format!("this shop has reached its limit for the code (uses: {uses}, returns: {returns}): {remedy}");
            let details = [Detail::text("uses", uses), Detail::text("returns", returns)];
            return Err(Refusal::from_public_reason("LIMIT_REACHED", text, details).into());
        }
        self.calls.uses += 1;
        self.save(cx)
    }

    /// Counts a return. A return is never rejected, because a shop must always be able to undo a use.
    pub fn count_return(mut self, cx: &mut Context) -> Result<(), DomainError> {
        self.calls.returns += 1;
        self.save(cx)
    }

    fn save(&self, cx: &mut Context) -> Result<(), DomainError> {
        self.row_key.as_ref().map_or(Ok(()), |key| cx.put(key, &self.calls))
    }
}
