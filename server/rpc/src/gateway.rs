//! Checks, limits and audits a call before its handler gets it, over gRPC and HTTP alike.
//!
//! This applies to *declared* calls: those in `proto::calls::CALLS`, the table that is generated from the `.proto`
//! files.

use std::net::IpAddr;
use std::sync::Arc;

use bytes::Bytes;
use commerce_rules::triggers::{GIFT_SEND_CHECK_TOPIC, GIFT_SEND_TOPIC};
use futures::FutureExt;
use futures::future::BoxFuture;
use node::Node;
use node::call::CallContext;
use node::error::Error;
use node::security::api_keys::Role;
use prost::Message;
use proto::admin::v1::AuditEntry;
use proto::call::v1::TopicRule;
use proto::calls::Request;
use proto::gift::v1::{BatchBeginSendRequest, BeginSendRequest, GetLinkRequest, ReportMailRequest};
use proto::sale::v1::PutSaleRequest;

use crate::audit::{self, AuditLog};
use crate::auth::caller::Caller;
use crate::auth::commerce_lookups::CommerceLookups;
use crate::auth::user_rates::UserRateLimits;
use crate::auth::{marketer_restarts, reader_role, sale_topics, staff};
use crate::calls::{CallHandler, Handler};

/// The topics whose executors need a gift's link, the recipient's secret URL.
const GIFT_LINK_TOPICS: &[&str] =
    &[GIFT_SEND_TOPIC, GIFT_SEND_CHECK_TOPIC, "notify.kakao", "notify.sms", "notify.email", "notify.push"];

/// Sits between the transports and the handlers, and applies the callers' rights, the rate limits and auditing. All
/// calls on the client port share one.
pub struct Gateway {
    pub node: Node,
    pub handlers: Vec<Arc<CallHandler>>,
    pub commerce_lookups: Arc<dyn CommerceLookups>,
    pub(crate) user_rate_limits: UserRateLimits,
    pub(crate) audit: AuditLog,
}

impl Gateway {
    /// Returns a gateway for `handlers`, to which it adds those of the audit log's own calls. Panics if a declared call
    /// has no handler, because no [`handler!`](crate::handler) names its service.
    pub fn new(node: Node, commerce: Arc<dyn CommerceLookups>, mut handlers: Vec<Arc<CallHandler>>) -> Arc<Gateway> {
        let audit = AuditLog::new(node.clone(), commerce.clone());
        handlers.extend(audit.calls());
        for declared in proto::calls::CALLS {
            assert!(
                handlers.iter().any(|handler| handler.declaration.path == declared.path),
                "{} has no handler",
                declared.path
            );
        }
        Arc::new(Gateway {
            user_rate_limits: UserRateLimits::new(node.config()),
            node,
            handlers,
            commerce_lookups: commerce,
            audit,
        })
    }

    /// Answers a request, if the caller may make it. `address` is the caller's IP address, for the audit log, and
    /// `call` is the context of the call, such as its deadline.
    pub async fn answer(
        &self,
        handler: &CallHandler,
        caller: &Caller,
        address: Option<IpAddr>,
        mut message: Bytes,
        call: CallContext,
    ) -> Result<Bytes, Error> {
        node::ports::check_repeated_field_limits(handler.declaration.request, &message)?;
        check_namespace_and_topic_access(caller, handler, &message)?;
        check_content_allowed_for_role(caller, handler, &message)?;
        // An end user is a signed-in user, or an anonymous caller in a public namespace.
        if caller.is_end_user() {
            message = self.commerce_lookups.restrict_to_own_records(caller, handler.declaration.name, message).await?;
        }
        // An old client does not send the settings that were added later, and would otherwise reset them.
        if handler.declaration.name == PutSaleRequest::METHOD {
            message = Box::pin(crate::old_clients::keep_unknown_sale_settings(&self.handlers, message, call)).await?;
        }
        let purchase = self.user_rate_limits.try_count_if_purchase(caller, handler.declaration.name)?;
        let answer = if audit::is_audited(handler.declaration, caller, call) {
            Box::pin(self.run_audited(handler, caller, address, message, call)).await
        } else {
            self.run_handler(handler, caller, message, call).await
        };
        if let Some(purchase) = purchase {
            purchase.uncount_if_no_effect(&answer);
        }
        restrict_response(caller, handler, answer?)
    }

    /// Runs the handler between the writes of the call's audit entry and of its outcome.
    async fn run_audited(
        &self,
        handler: &CallHandler,
        caller: &Caller,
        address: Option<IpAddr>,
        message: Bytes,
        call: CallContext,
    ) -> Result<Bytes, Error> {
        let details = self.audit.build_entry_for_request(handler, message.clone(), &self.handlers, call).await;
        let entry = self.audit.entry_with_caller_and_node(
            caller,
            address,
            AuditEntry { method: handler.declaration.name.to_owned(), ..details },
        );
        let answer = self.run_handler(handler, caller, message, call);
        match caller.role() {
            // `ReturnVoucher` is the only audited call of this role.
            Some(Role::Shop) => self.audit.run_audited_shop_voucher_return(entry, call, answer).await,
            _ => self.audit.run_audited(entry, call, answer).await,
        }
    }

    /// Passes a request that was checked to its handler. An API key with the role `marketer` is limited to its own
    /// topics, so its `PutSale` and `Schedule` go through wrappers with further checks.
    fn run_handler<'a>(
        &'a self,
        handler: &'a CallHandler,
        caller: &'a Caller,
        message: Bytes,
        call: CallContext,
    ) -> BoxFuture<'a, Result<Bytes, Error>> {
        let call = call.with_api_key_id(caller.key_id());
        let is_marketer = caller.role() == Some(Role::Marketer);
        match is_marketer.then(|| staff::marketer_topic_rule(handler.declaration)) {
            Some(TopicRule::Sale) => sale_topics::put_sale_as_marketer(&self.handlers, caller, message, call).boxed(),
            Some(TopicRule::Schedule) => {
                marketer_restarts::schedule_as_marketer(&self.handlers, caller, message, call).boxed()
            }
            _ => handler.answer_without_caller_check(message, call),
        }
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
        node::ports::check_repeated_field_limits(handler.declaration.request, message)?;
        check_namespace_and_topic_access(caller, handler, message)?;
        check_content_allowed_for_role(caller, handler, message)?;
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
        let answer = self.run_handler(handler, caller, message, call).await?;
        restrict_response(caller, handler, answer)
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
            Caller::User(token) => Some(self.commerce_lookups.wait_for_session_end(token.clone())),
            Caller::Public(_) | Caller::NoKeyRequired | Caller::Node(_) => None,
        }
    }
}

/// Rejects a request whose content the caller's role does not allow.
fn check_content_allowed_for_role(caller: &Caller, handler: &CallHandler, message: &Bytes) -> Result<(), Error> {
    match caller.role() {
        Some(Role::Reader) => reader_role::check_request(handler.declaration.name, message),
        _ if caller.is_marketer_or_support() => staff::check_request(caller, handler.declaration, message),
        _ => Ok(()),
    }
}

/// Removes what the caller's role may not see from a response.
fn restrict_response(caller: &Caller, handler: &CallHandler, response: Bytes) -> Result<Bytes, Error> {
    match caller.role() {
        Some(Role::Reader) => reader_role::restrict_response(handler.declaration.name, response),
        _ if caller.is_marketer_or_support() => staff::restrict_response(caller, handler.declaration, response),
        _ => Ok(response),
    }
}

/// Rejects a declared call outside the caller's namespaces and topics.
fn check_namespace_and_topic_access(caller: &Caller, handler: &CallHandler, message: &Bytes) -> Result<(), Error> {
    if caller.api_key_scope().is_none() && !caller.is_end_user() {
        return Ok(());
    }
    match handler.declaration.name {
        GetLinkRequest::METHOD => caller.check_allows_one_of_topics(GIFT_LINK_TOPICS)?,
        BeginSendRequest::METHOD | ReportMailRequest::METHOD => {
            caller.check_allows_one_of_topics(&[GIFT_SEND_TOPIC])?
        }
        BatchBeginSendRequest::METHOD => {
            caller.check_allows_one_of_topics(&[GIFT_SEND_TOPIC])?;
            // The handler rejects a message that cannot be decoded.
            let batch = BatchBeginSendRequest::decode(message.clone()).unwrap_or_default();
            return batch.items.iter().try_for_each(|item| caller.check_namespace_access(&item.namespace));
        }
        _ => {}
    }
    match handler.namespace_of_request(message)? {
        Some(namespace) => caller.check_namespace_access(&namespace),
        None => caller.check_allows_all_namespaces(),
    }
}
