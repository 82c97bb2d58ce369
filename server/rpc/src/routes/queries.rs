//! The query parameters of the handwritten routes. The comments of the fields go into the OpenAPI document.

use serde::Deserialize;
use utoipa::IntoParams;

/// The filter and the page. A trigger must match all conditions.
#[derive(Default, Deserialize, IntoParams)]
#[serde(rename_all = "camelCase", deny_unknown_fields, default)]
#[into_params(parameter_in = Query)]
pub struct ListTriggersQuery {
    /// Only triggers of this topic.
    pub topic: Option<String>,
    /// Only triggers in this state, such as `scheduled`. May be repeated.
    pub state: Vec<String>,
    /// Only triggers that are due at or after this time.
    #[param(format = DateTime)]
    pub due_from: Option<String>,
    /// Only triggers that are due before this time.
    #[param(format = DateTime)]
    pub due_to: Option<String>,
    /// Only triggers with this label, as `KEY=VALUE`. May be repeated.
    pub label: Vec<String>,
    /// Only triggers that wait for dependencies, children or a slot of their concurrency key.
    pub blocked: Option<bool>,
    /// Only dead letters whose error contains this text, in upper or lower case.
    pub error_contains: Option<String>,
    /// Only dead letters whose error is in this group of the dead letter summary.
    pub error_group: Option<String>,
    /// Only dead letters that were dead-lettered at or after this time.
    #[param(format = DateTime)]
    pub died_from: Option<String>,
    /// Only dead letters that were dead-lettered before this time.
    #[param(format = DateTime)]
    pub died_to: Option<String>,
    /// `time` orders the triggers of all partitions by their due time, their next retry, or the time at which they were
    /// dead-lettered. `time_descending` is the reverse.
    pub order: Option<String>,
    /// Also count the triggers of the whole list.
    pub with_total: Option<bool>,
    /// Also return each trigger's history. A search by label without a state implies it.
    pub with_history: Option<bool>,
    /// Only triggers that an executor holds now. It implies `withHistory`.
    pub running: Option<bool>,
    /// Only triggers that have failed an attempt or were snoozed, and wait for the next one or are in it.
    pub retrying: Option<bool>,
    /// The page size, from 1 to 1,000. Default: 100.
    pub page_size: Option<u32>,
    /// The `nextPageToken` of the previous page.
    pub page_token: Option<String>,
}

/// The filter and the cursor. A trigger must match all conditions.
#[derive(Default, Deserialize, IntoParams)]
#[serde(rename_all = "camelCase", deny_unknown_fields, default)]
#[into_params(parameter_in = Query)]
pub struct WatchTriggersQuery {
    /// Only the trigger with this id.
    pub id: Option<String>,
    /// Only triggers of this topic.
    pub topic: Option<String>,
    /// Only triggers in this state, such as `scheduled`. May be repeated.
    pub state: Vec<String>,
    /// Only triggers that are due at or after this time.
    #[param(format = DateTime)]
    pub due_from: Option<String>,
    /// Only triggers that are due before this time.
    #[param(format = DateTime)]
    pub due_to: Option<String>,
    /// Only triggers with this label, as `KEY=VALUE`. May be repeated.
    pub label: Vec<String>,
    /// Only triggers that wait for dependencies, children or a slot of their concurrency key.
    pub blocked: Option<bool>,
    /// Only dead letters whose error contains this text, in upper or lower case.
    pub error_contains: Option<String>,
    /// Only dead letters whose error is in this group of the dead letter summary.
    pub error_group: Option<String>,
    /// Only dead letters that were dead-lettered at or after this time.
    #[param(format = DateTime)]
    pub died_from: Option<String>,
    /// Only dead letters that were dead-lettered before this time.
    #[param(format = DateTime)]
    pub died_to: Option<String>,
    /// Resume after the event with this id. For clients that cannot send Last-Event-ID.
    pub cursor: Option<String>,
}

/// The query parameters of a watch.
#[derive(Default, Deserialize, IntoParams)]
#[serde(rename_all = "camelCase", deny_unknown_fields, default)]
#[into_params(parameter_in = Query)]
pub struct WatchGiftQuery {
    /// If set, the gift of any other sender is NOT_FOUND.
    #[param(example = "kim")]
    pub sender_id: Option<String>,
}

/// The query parameters that identify a place.
#[derive(Default, Deserialize, IntoParams)]
#[serde(rename_all = "camelCase", deny_unknown_fields, default)]
#[into_params(parameter_in = Query)]
pub struct WatchPlaceQuery {
    /// The token of the place. With it, no API key is needed.
    pub token: Option<String>,
    /// The id of the user, instead of a token.
    pub user_id: Option<String>,
    /// The last position that the client has seen. No higher position is reported.
    pub seen: Option<u32>,
}
