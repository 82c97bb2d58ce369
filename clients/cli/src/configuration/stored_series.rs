//! Reads and inspects the series that a namespace has.

use std::collections::BTreeMap;

use proto::series::v1::{ListSeriesRequest, Series, SeriesState};

use crate::common::failure::Failure;
use crate::common::{Context, paging};

pub async fn list_by_id(context: &Context) -> Result<BTreeMap<String, Series>, Failure> {
    let (series, _) = paging::collect_pages(paging::UNLIMITED, async |page_size, page_token| {
        let request = ListSeriesRequest { namespace: context.namespace.clone(), page_size, page_token };
        let page = context.client.send(request).await?;
        Ok((page.series, page.next_page_token))
    })
    .await?;
    Ok(series.into_iter().map(|series| (series.id.clone(), series)).collect())
}

pub fn has_state(series: &Series, state: SeriesState) -> bool {
    series.status.as_ref().is_some_and(|status| status.state() == state)
}

pub fn version(series: &Series) -> u64 {
    series.status.as_ref().map_or(0, |status| status.version)
}

pub fn check_payload_readable(series: &Series) -> Result<(), Failure> {
    if series.trigger.as_ref().is_some_and(|trigger| trigger.unreadable) {
        let failure = Failure::error(format!("series {}: the node cannot decrypt its payload", series.id));
        return Err(failure.with_hint_if_missing("put the namespace's key into payload.key_directory on every node"));
    }
    Ok(())
}
