//! The authorization and auditing of the calls that a program adds to the scheduler's.

use std::sync::Arc;

use bytes::Bytes;
use futures::future::{self, BoxFuture};
use node::error::Error;
use proto::admin::v1::AuditEntry;
use proto::calls::Call;
use protojson::prost_reflect::DynamicMessage;

use super::CheckedCall;
use crate::audit::AuditClass;
use crate::audit::replaced_record;
use crate::auth::session_token::SessionToken;
use crate::calls::ResponseFuture;

const NO_USERS: Error = Error::Unauthenticated { why: "this server has no users" };

/// The steps of a call in which further businesses take part, in their order. The defaults are those of a server that
/// has neither end users nor records with personal data.
#[expect(unused_variables, reason = "most defaults need no parameter")]
pub trait CallHooks: Send + Sync {
    /// Fails if the session of a signed-in user has ended.
    fn require_live_session<'a>(&'a self, token: &'a SessionToken) -> BoxFuture<'a, Result<(), Error>> {
        Box::pin(future::err(NO_USERS))
    }

    /// Counts a call of a user whose session is live, or rejects it.
    fn limit_user_call(&self, token: &SessionToken, path: &str, is_long_lived: bool) -> Result<(), Error> {
        Err(NO_USERS)
    }

    /// Resolves when a session has ended, or can no longer be checked.
    fn wait_for_session_end(&self, token: Arc<SessionToken>) -> BoxFuture<'static, Error> {
        Box::pin(future::ready(NO_USERS))
    }

    /// Returns the namespaces of a request that has one in each item, or `None` for any other request.
    fn namespaces_of_batch(&self, declaration: &Call, request: &Bytes) -> Option<Vec<String>> {
        None
    }

    /// Takes over a call, to change or count its request before [`CheckedCall::audit_and_run`]. `None` lets it pass.
    fn intercept<'a>(&'a self, checked: CheckedCall<'a>, request: &Bytes) -> Option<ResponseFuture<'a>> {
        None
    }

    fn audit_class(&self, declaration: &Call) -> AuditClass {
        AuditClass::of_scheduler_call(declaration)
    }

    /// Returns an audit entry with the subject of a request.
    fn describe_request<'a>(
        &'a self,
        checked: CheckedCall<'a>,
        request: &'a DynamicMessage,
    ) -> BoxFuture<'a, AuditEntry> {
        Box::pin(replaced_record::describe_request(request, &checked.gateway.handlers, checked.call))
    }

    /// Awaits `answer`, and writes its entry to the audit log.
    fn run_audited<'a>(
        &'a self,
        checked: CheckedCall<'a>,
        entry: AuditEntry,
        answer: ResponseFuture<'a>,
    ) -> ResponseFuture<'a> {
        Box::pin(checked.gateway.audit.run_audited(entry, checked.call, answer))
    }

    /// Answers a marketer's call that stores a record with topics, which must be limited to those of the key.
    fn put_record_as_marketer<'a>(&'a self, checked: CheckedCall<'a>, request: Bytes) -> ResponseFuture<'a> {
        Box::pin(future::err(Error::Internal("this server cannot check the topics of a record".into())))
    }

    /// Masks an encoded response for a key that is denied the right `full-data`. The default shows nothing of it.
    fn mask_personal_data(&self, message_type: &str, response: Bytes) -> Result<Bytes, Error> {
        Ok(Bytes::new())
    }
}

impl CallHooks for node::extension::NoExtension {}
