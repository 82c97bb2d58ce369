//! Lets a marketer (an API key with that role) restart a cancelled trigger of its own topics, so that a corrected
//! campaign can keep its ids.
//!
//! Only `Schedule` allows this. A batch would need a read for each of its items.

use std::sync::Arc;

use bytes::Bytes;
use node::call::CallContext;
use node::error::Error;
use prost::Message;
use proto::v1::{GetRequest, GetResponse, IfExists, ScheduleRequest, TriggerState};

use super::caller::Caller;
use crate::calls::{CallHandler, decode_request};

/// Replaces `if_exists = RESTART` with the default, 0. [`schedule_as_marketer`] checks a restart separately.
pub(crate) fn without_restart(request: ScheduleRequest) -> ScheduleRequest {
    if request.if_exists() == IfExists::Restart { ScheduleRequest { if_exists: 0, ..request } } else { request }
}

/// Answers `Schedule` for a marketer.
///
/// `if_exists = RESTART` replaces the trigger with the same id, so that trigger's topic must be one of the marketer's.
/// The trigger must exist: otherwise another caller could create one of any topic after this check. Unless it was
/// cancelled or aborted, the request runs with the default `if_exists`: a retry gets its first response, and nothing is
/// replaced or sent again.
pub(crate) async fn schedule_as_marketer(
    handlers: &[Arc<CallHandler>],
    caller: &Caller,
    mut message: Bytes,
    call: CallContext,
) -> Result<Bytes, Error> {
    let request: ScheduleRequest = decode_request(message.clone())?;
    if request.if_exists() == IfExists::Restart {
        let get_request =
            GetRequest { namespace: request.namespace.clone(), id: request.id.clone(), with_history: false };
        let response = CallHandler::find::<GetRequest>(handlers)
            .answer_without_caller_check(get_request.encode_to_vec().into(), call)
            .await?;
        let response = GetResponse::decode(response).map_err(|error| Error::Internal(error.to_string()))?;
        let trigger = response.trigger.unwrap_or_default();
        caller.check_marketer_topic(&trigger.topic)?;
        if !matches!(trigger.state(), TriggerState::Cancelled | TriggerState::Aborted) {
            message = without_restart(request).encode_to_vec().into();
        }
    }
    CallHandler::find::<ScheduleRequest>(handlers).answer_without_caller_check(message, call).await
}
