//! API keys of the role `shop`. Such a key can be *bound* to one shop, and then acts only in that shop's name.

use super::{ApiKeys, Role};
use crate::error::Error;
use crate::validate::Violations;

/// The maximum length of a shop's name, in characters.
pub const SHOP_CHARS_MAX: usize = 64;

/// Checks the field `shop` of a key's entry in `api.keys_file`, and returns the normalized form that requests are
/// compared with. That is empty if the key is not bound.
pub(super) fn validate_bound_shop(role: Role, shop: Option<String>) -> Result<String, String> {
    let Some(shop) = shop else { return Ok(String::new()) };
    let mut violations = Violations::new();
    violations.require(role == Role::Shop, "shop", || "expected only with the role shop".into());
    let shop = violations.check_and_normalize_single_line("shop", &shop, 1..=SHOP_CHARS_MAX);
    violations.into_result(shop).map_err(|error| error.to_string())
}

impl ApiKeys {
    /// Returns the shop of a key with the role `shop`, which is empty if the key is not bound. Returns `Ok(None)` for
    /// any other role, and for an empty id, which stands for a call without a key.
    ///
    /// A forwarded call carries only the id, so the role and the shop come from this node's file. An id that is not in
    /// it is denied: it could be that of a shop key.
    pub fn bound_shop_if_shop_role(&self, id: &str) -> Result<Option<String>, Error> {
        if id.is_empty() {
            return Ok(None);
        }
        let current = self.loaded_keys_file();
        let Some(key) = current.as_ref().and_then(|file| file.keys.get(id)) else {
            tracing::warn!(key = id, "a call was denied: its key is not in this node's api.keys_file");
            let why = format!("the key {id} is not in the leader's api.keys_file: give all nodes the same file");
            return Err(Error::ResourceDenied { why });
        };
        Ok((key.role == Role::Shop).then(|| key.shop.clone()))
    }
}
