//! Checks, limits and audits a call before its handler gets it, over gRPC and HTTP alike.
//!
//! This applies to *declared* calls: those in `proto::calls::CALLS`, the table that is generated from the `.proto`
//! files.

mod accounting;
mod hooks;

use std::net::IpAddr;
use std::sync::Arc;

use bytes::Bytes;
use futures::FutureExt;
use futures::future::BoxFuture;
use node::Node;
use node::call::CallContext;
use node::error::Error;
use node::security::api_keys::Role;
use proto::admin::v1::AuditEntry;
use proto::call::v1::TopicRule;

pub use hooks::CallHooks;

use crate::audit::{self, AuditClass, AuditLog};
use crate::auth::caller::Caller;
use crate::auth::{inspector_role, marketer_restarts, reader_role, staff};
use crate::calls::{CallHandler, Handler, ResponseFuture};

/// Sits between the transports and the handlers, and applies the callers' rights and auditing. All calls on
/// the client port share one.
pub struct Gateway {
    pub node: Node,
    pub handlers: Vec<Arc<CallHandler>>,
    pub audit: AuditLog,
    pub(crate) hooks: Box<dyn CallHooks>,
}

/// A call that its caller may make.
#[derive(Clone, Copy)]
pub struct CheckedCall<'a> {
    pub gateway: &'a Gateway,
    pub handler: &'a CallHandler,
    pub caller: &'a Caller,
    pub call: CallContext,
    address: Option<IpAddr>,
}

impl Gateway {
    /// Returns a gateway for `handlers`, to which it adds those of the audit log's own calls.
    pub fn new(node: Node, hooks: Box<dyn CallHooks>, mut handlers: Vec<Arc<CallHandler>>) -> Arc<Gateway> {
        let audit = AuditLog::new(node.clone());
        handlers.extend(audit.calls());
        Arc::new(Gateway { node, handlers, audit, hooks })
    }

    /// Answers a request, if the caller may make it. `address` is the caller's IP address, for the audit log, and
    /// `call` is the context of the call, such as its deadline.
    pub async fn answer(
        &self,
        handler: &CallHandler,
        caller: &Caller,
        address: Option<IpAddr>,
        message: Bytes,
        call: CallContext,
    ) -> Result<Bytes, Error> {
        self.check_request(caller, handler, &message)?;
        let checked = CheckedCall { gateway: self, handler, caller, call, address };
        // The handler checks the token of a waiting line, so only a response proves this caller's right.
        let unproven =
            (handler.declaration.line_token && matches!(caller, Caller::NoKeyRequired)).then(|| message.clone());
        if unproven.is_none() {
            checked.count(&message);
        }
        let answer = self.hooks.intercept(checked, &message).unwrap_or_else(|| checked.audit_and_run(message));
        let response = answer.await?;
        if let Some(message) = unproven {
            checked.count(&message);
        }
        self.restrict_response(caller, handler, response)
    }

    /// Returns the handler of a call that one of this node's web pages, such as the console, makes for `caller`, if the
    /// caller may make it.
    pub fn find_handler_if_authorized(
        &self,
        path: &str,
        caller: &Caller,
        message: &Bytes,
    ) -> Result<&CallHandler, Error> {
        let handler = self.handlers.iter().find(|handler| handler.declaration.path == path);
        let handler = handler.ok_or_else(|| Error::NoSuchCall { what: format!("method {path}") })?;
        if let Some(role) = caller.role().filter(|role| !role.may_call(path)) {
            return Err(Error::RoleDenied { role: role.name(), method: path.trim_start_matches('/').into() });
        }
        self.check_request(caller, handler, message)?;
        Ok(handler)
    }

    /// Answers an [authorized](Self::find_handler_if_authorized) call that is part of an [audited
    /// action](Self::run_audited_action), and therefore has no audit entry of its own.
    pub async fn answer_unaudited(
        &self,
        handler: &CallHandler,
        caller: &Caller,
        message: Bytes,
        call: CallContext,
    ) -> Result<Bytes, Error> {
        let checked = CheckedCall { gateway: self, handler, caller, call, address: None };
        checked.count(&message);
        self.restrict_response(caller, handler, checked.run_handler(message).await?)
    }

    /// Runs an action that is not one call, such as an import, under one audit entry. The entry's method, subject and
    /// reason are those of `details`.
    pub async fn run_audited_action<T>(
        &self,
        caller: &Caller,
        address: Option<IpAddr>,
        details: AuditEntry,
        action: impl Future<Output = Result<T, Error>>,
    ) -> Result<T, Error> {
        let entry = self.audit.entry_with_caller_and_node(caller, address, details);
        self.audit.run_audited(entry, CallContext::with_timeout(self.node.config().call_timeout), action).await
    }

    /// Returns a future that resolves when the caller loses its rights, or `None` if it cannot lose them.
    pub fn watch_revocation(&self, caller: &Caller) -> Option<BoxFuture<'static, Error>> {
        match caller {
            Caller::ApiKey(key) => {
                let why = "the key was removed or has fewer rights now";
                Some(key.revoked.clone().cancelled_owned().map(move |()| Error::Unauthenticated { why }).boxed())
            }
            Caller::User(token) => Some(self.hooks.wait_for_session_end(token.clone())),
            Caller::Public(_) | Caller::NoKeyRequired | Caller::Node(_) => None,
        }
    }

    /// Rejects a request that is too large, or whose content the caller's key does not allow.
    fn check_request(&self, caller: &Caller, handler: &CallHandler, message: &Bytes) -> Result<(), Error> {
        node::ports::check_repeated_field_limits(handler.declaration.request, message)?;
        self.check_namespace_and_topic_access(caller, handler, message)?;
        match caller.role() {
            Some(Role::Reader) => reader_role::check_request(handler.declaration.name, message),
            Some(Role::Inspector) => inspector_role::check_request(caller, handler.declaration.name, message),
            _ if caller.is_marketer_or_support() => staff::check_request(caller, handler.declaration, message),
            _ => Ok(()),
        }
    }

    /// Removes what the caller's role may not see from a response.
    fn restrict_response(&self, caller: &Caller, handler: &CallHandler, response: Bytes) -> Result<Bytes, Error> {
        match caller.role() {
            Some(Role::Reader) => reader_role::restrict_response(handler.declaration.name, response),
            Some(Role::Inspector) => inspector_role::restrict_response(caller, handler.declaration.name, response),
            _ if caller.is_marketer_or_support() => {
                let mask = |message_type: &str, response| self.hooks.mask_personal_data(message_type, response);
                staff::restrict_response(caller, handler.declaration, response, mask)
            }
            _ => Ok(response),
        }
    }

    /// Rejects a declared call outside the caller's namespaces and topics.
    fn check_namespace_and_topic_access(
        &self,
        caller: &Caller,
        handler: &CallHandler,
        message: &Bytes,
    ) -> Result<(), Error> {
        if !caller.has_namespace_or_topic_limits() && !caller.is_end_user() {
            return Ok(());
        }
        let built_in = self.node.extension().topics();
        if let Some(topics) = built_in.allowing_call(handler.declaration.name) {
            caller.check_may_work_on_one_of(built_in, &topics)?;
        }
        if let Some(namespaces) = self.hooks.namespaces_of_batch(handler.declaration, message) {
            return namespaces.iter().try_for_each(|namespace| caller.check_namespace_access(namespace));
        }
        match handler.namespace_of_request(message)? {
            Some(namespace) => caller.check_namespace_access(&namespace),
            None => caller.check_allows_all_namespaces(),
        }
    }
}

impl<'a> CheckedCall<'a> {
    /// Passes the request to its handler, with an audit entry if the call needs one.
    pub fn audit_and_run(self, message: Bytes) -> ResponseFuture<'a> {
        self.audit_as_and_run(self.gateway.hooks.audit_class(self.handler.declaration), message)
    }

    /// Like [`Self::audit_and_run`], for a request whose content decides its class.
    pub fn audit_as_and_run(self, class: AuditClass, message: Bytes) -> ResponseFuture<'a> {
        if audit::is_audited(self.handler.declaration, class, self.caller, self.call) {
            Box::pin(self.run_audited(message))
        } else {
            self.run_handler(message)
        }
    }

    async fn run_audited(self, message: Bytes) -> Result<Bytes, Error> {
        let Gateway { audit, hooks, .. } = self.gateway;
        let details = match audit::decode_dynamic(self.handler.declaration.request, message.clone()) {
            Some(request) => hooks.describe_request(self, &request).await,
            None => AuditEntry::default(),
        };
        let method = self.handler.declaration.name.to_owned();
        let entry = audit.entry_with_caller_and_node(self.caller, self.address, AuditEntry { method, ..details });
        hooks.run_audited(self, entry, self.run_handler(message)).await
    }

    /// An API key with the role `marketer` is limited to its own topics, so the calls that compare them with a stored
    /// record or trigger go through wrappers.
    fn run_handler(self, message: Bytes) -> ResponseFuture<'a> {
        let CheckedCall { gateway, handler, caller, .. } = self;
        let call = self.call.with_api_key_id(caller.key_id());
        let is_marketer = caller.role() == Some(Role::Marketer);
        match is_marketer.then(|| staff::marketer_topic_rule(handler.declaration)) {
            Some(TopicRule::Sale) => gateway.hooks.put_record_as_marketer(CheckedCall { call, ..self }, message),
            Some(TopicRule::Schedule) => {
                marketer_restarts::schedule_as_marketer(&gateway.handlers, caller, message, call).boxed()
            }
            _ => handler.answer_without_caller_check(message, call),
        }
    }
}
