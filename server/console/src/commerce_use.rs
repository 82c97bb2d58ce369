//! Finds out whether a namespace sells or sends anything. The screens of commerce step back if it does not.

use futures::FutureExt;
use node::security::api_keys::Role;
use proto::product::v1::ListProductsRequest;
use proto::sale::v1::ListSalesRequest;

use crate::cache;
use crate::context::Cx;

/// Returns whether the namespace certainly has neither products nor sales. It is false for a marketer and for support,
/// whose work is on those screens.
pub async fn is_unused(cx: &Cx) -> bool {
    let role = cx.signed_in_caller.as_ref().and_then(|caller| caller.role());
    if matches!(role, Some(Role::Marketer | Role::Support)) || !cx.may_open_screen("sales") {
        return false;
    }
    let key = cache::hash_parts([cx.namespace.as_bytes()]);
    let owned = cx.clone();
    let check = async move {
        let (products, sales) = tokio::try_join!(
            owned.call_cached(ListProductsRequest { page_size: 1, ..Default::default() }),
            owned.call_cached(ListSalesRequest { page_size: 1, ..Default::default() }),
        )?;
        let has_more = !products.next_page_token.is_empty() || !sales.next_page_token.is_empty();
        Ok(products.products.is_empty() && sales.sales.is_empty() && !has_more)
    };
    cx.console.is_without_commerce.get_or_start(key, check.boxed()).await.unwrap_or(false)
}
