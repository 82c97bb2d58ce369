//! The part of commerce in the authorization and auditing of calls.
//!
//! - `user_rates` limits the calls of signed-in users, and `sale_topics` the topics that a marketer sets in a sale.
//! - `id_lookups`, `listed_records` and `replaced_record` complete audit entries, and `shop_returns` limits their number.
//! - `order_exports` requires a reason for listing all orders of a sale.
//! - `personal_data` masks responses, and `new_holders` hides from a user who holds their transferred gift.

mod id_lookups;
mod listed_records;
mod new_holders;
mod order_exports;
mod personal_data;
mod replaced_record;
mod sale_topics;
mod shop_returns;
#[cfg(test)]
mod staff_tests;
mod user_rates;

use std::sync::Arc;

use bytes::Bytes;
use futures::future::BoxFuture;
use futures::{FutureExt, TryFutureExt};
use node::Node;
use node::error::Error;
use node::security::api_keys::Role;
use prost::Message;
use proto::admin::v1::AuditEntry;
use proto::calls::{Call, Request};
use proto::gift::v1::BatchBeginSendRequest;
use proto::sale::v1::ListOrdersRequest;
use protojson::prost_reflect::DynamicMessage;
use rpc::audit::{AuditClass, subject};
use rpc::auth::session_token::SessionToken;
use rpc::calls::ResponseFuture;
use rpc::gateway::{CallHooks, CheckedCall};

use crate::users::UserHandler;
use shop_returns::ShopReturnLimits;
use user_rates::UserRateLimits;

pub(crate) struct CommerceHooks {
    node: Node,
    users: UserHandler,
    user_rate_limits: UserRateLimits,
    shop_return_limits: ShopReturnLimits,
}

impl CommerceHooks {
    pub fn new(node: Node, users: UserHandler) -> CommerceHooks {
        node.queries().register::<id_lookups::CodeLookupQuery>();
        let user_rate_limits = UserRateLimits::new(node.config());
        CommerceHooks { node, users, user_rate_limits, shop_return_limits: ShopReturnLimits::default() }
    }

    /// Answers a signed-in user, or an anonymous caller in a public namespace.
    async fn answer_end_user(&self, checked: CheckedCall<'_>, request: Bytes) -> Result<Bytes, Error> {
        let method = checked.handler.declaration.name;
        let request = self.users.restrict_to_own_records(checked.caller, method, request).await?;
        let purchase = self.user_rate_limits.try_count_if_purchase(checked.caller, method)?;
        let answer = checked.audit_and_run(request).await;
        if let Some(purchase) = purchase {
            purchase.uncount_if_no_effect(&answer);
        }
        new_holders::hide_in_response(method, answer?)
    }
}

impl CallHooks for CommerceHooks {
    fn require_live_session<'a>(&'a self, token: &'a SessionToken) -> BoxFuture<'a, Result<(), Error>> {
        self.users.require_live_session(token).map_ok(drop).boxed()
    }

    fn limit_user_call(&self, token: &SessionToken, path: &str, is_long_lived: bool) -> Result<(), Error> {
        self.user_rate_limits.count_or_reject_call(token, path)?;
        if is_long_lived { self.users.check_stream_limit(token) } else { Ok(()) }
    }

    fn wait_for_session_end(&self, token: Arc<SessionToken>) -> BoxFuture<'static, Error> {
        self.users.clone().wait_for_session_end(token).boxed()
    }

    fn namespaces_of_batch(&self, declaration: &Call, request: &Bytes) -> Option<Vec<String>> {
        (declaration.name == BatchBeginSendRequest::METHOD).then(|| {
            // The handler rejects a message that cannot be decoded.
            let batch = BatchBeginSendRequest::decode(request.clone()).unwrap_or_default();
            batch.items.into_iter().map(|item| item.namespace).collect()
        })
    }

    fn intercept<'a>(&'a self, checked: CheckedCall<'a>, request: &Bytes) -> Option<ResponseFuture<'a>> {
        if checked.caller.is_end_user() {
            return Some(self.answer_end_user(checked, request.clone()).boxed());
        }
        let reason = order_exports::reason_if_export(checked.handler.declaration.name, request)?;
        Some(order_exports::answer(checked, reason, request.clone()).boxed())
    }

    fn audit_class(&self, declaration: &Call) -> AuditClass {
        match declaration.name {
            "BlockUser" | "EraseUser" | "EraseGiftData" | "SetGiftRetention" | "ReissueVoucher" | "ResendGift"
            | "ReturnVoucher" | "RefundOrder" | "ExtendVoucher" | "DebitWallet" | "RefundGift" => {
                AuditClass::SensitiveChange
            }
            // An executor with an operator's key would write two entries for each gift.
            "BeginSend" | "BatchBeginSend" | "ReportMail" | "ReportProviderError" => AuditClass::Frequent,
            _ => AuditClass::of_scheduler_call(declaration),
        }
    }

    fn describe_request<'a>(
        &'a self,
        checked: CheckedCall<'a>,
        request: &'a DynamicMessage,
    ) -> BoxFuture<'a, AuditEntry> {
        Box::pin(async move {
            let replacement = replaced_record::read_old_and_new_record(checked, request).await;
            let mut entry = subject::entry_for_request(request, replacement.as_ref());
            self.add_user_to_subject(&mut entry, request, checked.call).await;
            self.add_voucher_to_subject(&mut entry, request, checked.call).await;
            entry
        })
    }

    fn run_audited<'a>(
        &'a self,
        checked: CheckedCall<'a>,
        mut entry: AuditEntry,
        answer: ResponseFuture<'a>,
    ) -> ResponseFuture<'a> {
        if entry.method == ListOrdersRequest::METHOD && !entry.reason.is_empty() {
            entry.method = order_exports::AUDIT_METHOD.to_owned();
        }
        let log = &checked.gateway.audit;
        match checked.caller.role() {
            // `ReturnVoucher` is the only audited call of this role.
            Some(Role::Shop) => self.shop_return_limits.run_audited(log, entry, checked.call, answer).boxed(),
            _ if listed_records::CALLS.contains(&checked.handler.declaration.name) => {
                listed_records::run_audited(checked, entry, answer).boxed()
            }
            _ => log.run_audited(entry, checked.call, answer).boxed(),
        }
    }

    fn put_record_as_marketer<'a>(&'a self, checked: CheckedCall<'a>, request: Bytes) -> ResponseFuture<'a> {
        sale_topics::put_sale_as_marketer(&checked.gateway.handlers, checked.caller, request, checked.call).boxed()
    }

    fn mask_personal_data(&self, message_type: &str, response: Bytes) -> Result<Bytes, Error> {
        personal_data::mask_encoded(message_type, response)
    }
}
