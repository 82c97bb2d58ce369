//! Finds the shop in whose name an API key acts.

use commerce_rules::sale::ShopApiKey;
use node::Node;
use node::error::Error;

/// Returns the key with this id if its role is `shop`.
pub fn key_if_shop_role(node: &Node, id: &str) -> Result<Option<ShopApiKey>, Error> {
    Ok(node.api_keys().bound_shop_if_shop_role(id)?.map(|bound_shop| ShopApiKey { id: id.to_owned(), bound_shop }))
}

/// Returns the shop under which a call is recorded. A bound key fills in its own shop, and may name no other.
pub fn shop_from_key_or_request(key: Option<&ShopApiKey>, requested_shop: &str) -> Result<String, Error> {
    let Some(ShopApiKey { id, bound_shop: shop }) = key.filter(|key| !key.bound_shop.is_empty()) else {
        return Ok(requested_shop.to_owned());
    };
    let requested_shop = input::text::normalize_single_line(requested_shop);
    if requested_shop.is_empty() || requested_shop == *shop {
        return Ok(shop.clone());
    }
    tracing::warn!(key = id, limit = "shop", "a call was denied");
    Err(Error::ResourceDenied { why: format!("the key {id} is limited to the shop {shop:?}") })
}
