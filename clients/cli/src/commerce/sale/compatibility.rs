//! Keeps requests with new fields away from a node of release 0.2.0, which would ignore those fields and succeed.

use client::{Client, Error, Reason};
use proto::sale::v1::{Item, QuoteCancelRequest, Sale};
use tonic::Code;

use crate::common::failure::{Failure, UPGRADE};

/// Fails if the node that serves this sale is too old. `what` names the input that it would ignore.
///
/// The probe is a quote for an order that cannot exist. That call is new, and it has the same routing and roles as the
/// calls that it protects.
pub(super) async fn require(client: &Client, sale: &str, what: &str) -> Result<(), Failure> {
    let request = QuoteCancelRequest { sale_id: sale.to_owned(), order_id: "none".to_owned(), ..Default::default() };
    match client.send(request).await {
        Err(Error::Refused(refusal)) if refusal.code == Code::Unimplemented => {
            Err(Failure::error(format!("the server would ignore {what}; nothing was changed")).or_hint(UPGRADE))
        }
        Err(error) if error.reason() != Some(&Reason::NotFound) => Err(error.into()),
        _ => Ok(()),
    }
}

/// Fails if `after` has settings that the server would drop. If `before` has any of them, the server supports all.
pub(super) async fn require_for_settings(client: &Client, before: &Sale, after: &Sale) -> Result<(), Failure> {
    if has_new_settings(after) && !has_new_settings(before) {
        require(client, &after.id, "titles, shows, providers, approval and cancellation terms").await?;
    }
    Ok(())
}

fn has_new_settings(sale: &Sale) -> bool {
    let has_any = |item: &Item| {
        !item.show.is_empty()
            || !item.providers.is_empty()
            || !item.approval_topic.is_empty()
            || item.approve_within.is_some()
            || item.cancel_terms.is_some()
    };
    !sale.title.is_empty() || sale.items.iter().any(has_any)
}
