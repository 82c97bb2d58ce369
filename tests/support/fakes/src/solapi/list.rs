//! The routes that read messages and groups.

use std::collections::BTreeSet;
use std::sync::Arc;

use axum::Json;
use axum::extract::{Path, Query, State};
use axum::response::{IntoResponse, Response};
use jiff::Timestamp;
use serde::Deserialize;
use serde_json::json;

use super::store::Stored;
use super::{Solapi, error};

/// The maximum number of messages in one page.
const LIMIT_MAX: usize = 500;

#[derive(Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(super) struct ListQuery {
    #[serde(rename = "dateType")]
    _date_type: Option<String>,
    to: Option<String>,
    message_id: Option<String>,
    /// A JSON array.
    message_ids: Option<String>,
    group_id: Option<String>,
    start_date: Option<Timestamp>,
    end_date: Option<Timestamp>,
    limit: Option<usize>,
    start_key: Option<String>,
}

pub(super) async fn list(State(solapi): State<Solapi>, Query(query): Query<ListQuery>) -> Response {
    if query.start_date.is_some() != query.end_date.is_some() {
        return error(400, "ValidationError", "startDate and endDate: both or neither expected");
    }
    let Ok(ids) = serde_json::from_str::<BTreeSet<String>>(query.message_ids.as_deref().unwrap_or("[]")) else {
        return error(400, "ValidationError", "messageIds: a JSON array of strings expected");
    };
    let limit = query.limit.unwrap_or(20).clamp(1, LIMIT_MAX);
    let mut store = solapi.store();
    store.usage.searches += u64::from(ids.is_empty() && query.message_id.is_none() && query.group_id.is_none());
    store.usage.unknown_ids += ids.iter().filter(|id| store.message(id).is_none()).count() as u64;
    let fits = |stored: &&Arc<Stored>| {
        store.is_listed(stored)
            && query.to.as_ref().is_none_or(|to| stored.message.to == *to)
            && query.message_id.as_ref().is_none_or(|id| stored.id == *id)
            && query.start_date.is_none_or(|start| stored.created >= start)
            && query.end_date.is_none_or(|end| stored.created < end)
            // Ids increase, and the list starts with the newest message.
            && query.start_key.as_ref().is_none_or(|key| stored.id <= *key)
    };
    // The delivery checks of a large midnight ask for ids, and must not scan all messages.
    let candidates: Box<dyn Iterator<Item = &Arc<Stored>>> = match ids.is_empty() {
        true => Box::new(store.messages_from(query.start_key.as_deref(), query.group_id.as_deref())),
        false => Box::new(ids.iter().rev().filter_map(|id| store.message(id))),
    };
    let mut found = candidates.filter(fits);
    let page: serde_json::Map<_, _> =
        found.by_ref().take(limit).map(|stored| (stored.id.clone(), stored.json())).collect();
    let next = found.next().map(|stored| stored.id.clone());
    Json(json!({ "startKey": query.start_key, "nextKey": next, "limit": limit, "messageList": page })).into_response()
}

pub(super) async fn group(State(solapi): State<Solapi>, Path(id): Path<String>) -> Response {
    match solapi.store().messages_from(None, Some(&id)).next() {
        Some(stored) => Json(stored.group.json()).into_response(),
        None => error(404, "ResourceNotFound", "no such group"),
    }
}
