//! Helpers for trigger requests and for the operations of `Transact`, the call that changes several triggers
//! atomically. The server and the clients share them.

use crate::v1::operation::Operation as Kind;
use crate::v1::{CancelRequest, IfExists, Operation, RescheduleRequest, RunNowRequest, ScheduleRequest};

impl ScheduleRequest {
    /// Returns whether `if_exists` is REPLACE or RESTART. Only then is `request_id` used.
    pub fn replaces(&self) -> bool {
        matches!(self.if_exists(), IfExists::Replace | IfExists::Restart)
    }

    /// Returns whether it has `if_exists` RESTART. It then needs an id and a request id.
    pub fn restarts(&self) -> bool {
        self.if_exists() == IfExists::Restart
    }

    /// Returns whether it sets a field of dependencies, parents or concurrency keys. It then needs an id.
    pub fn has_links(&self) -> bool {
        let has_dependencies = !self.depends_on.is_empty() || self.ignore_failed_dependencies;
        has_dependencies || !self.parent.is_empty() || self.children.is_some() || self.concurrency.is_some()
    }
}

impl Operation {
    /// Returns the id of the operation's trigger, or an empty string if no operation is set.
    pub fn id(&self) -> &str {
        match &self.operation {
            Some(Kind::Schedule(request)) => &request.id,
            Some(Kind::Cancel(request)) => &request.id,
            Some(Kind::Reschedule(request)) => &request.id,
            Some(Kind::RunNow(request)) => &request.id,
            None => "",
        }
    }
}

macro_rules! impl_operation_from_requests {
    ($($kind:ident($request:ty)),+) => {$(
        impl From<$request> for Operation {
            fn from(request: $request) -> Operation {
                Operation { operation: Some(Kind::$kind(request)) }
            }
        }
    )+};
}

impl_operation_from_requests!(
    Schedule(ScheduleRequest),
    Cancel(CancelRequest),
    Reschedule(RescheduleRequest),
    RunNow(RunNowRequest)
);
