//! Restricts a user's requests to that user's own data. A call without a rule here is rejected, even if its `.proto`
//! file allows users to make it.

use bytes::Bytes;
use node::error::Error;
use proto::calls::Request;
use proto::gift::v1 as gift;
use proto::notification::v1 as notification;
use proto::product::v1 as product;
use proto::sale::v1 as sale;
use proto::user::v1 as user;
use proto::wallet::v1 as wallet;
use rpc::auth::caller::Caller;
use rpc::calls::decode_request;

use super::UserHandler;
use crate::sale::line::read_access;

impl UserHandler {
    /// Authorizes the request of a signed-in user, or of an anonymous caller in a public namespace. Returns the request
    /// with the user's id filled in where needed.
    pub(crate) async fn restrict_to_own_records(
        &self,
        caller: &Caller,
        method: &str,
        message: Bytes,
    ) -> Result<Bytes, Error> {
        let Caller::User(token) = caller else { return authorize_anonymous_call(caller, method, message) };
        // These calls name an order instead of a user, so the order's buyer is checked.
        let (sale_id, order_id) = match method {
            sale::GetOrderRequest::METHOD => decode_request(message.clone())
                .map(|request: sale::GetOrderRequest| (request.sale_id, request.order_id))?,
            sale::PayOrderRequest::METHOD => decode_request(message.clone())
                .map(|request: sale::PayOrderRequest| (request.sale_id, request.order_id))?,
            sale::CancelOrderRequest::METHOD => {
                let request: sale::CancelOrderRequest = decode_request(message.clone())?;
                // `in_full` refunds the whole price, whatever the cancellation terms are.
                reject_if_service_only_used(request.in_full, "in_full")?;
                (request.sale_id, request.order_id)
            }
            sale::QuoteCancelRequest::METHOD => {
                let request: sale::QuoteCancelRequest = decode_request(message.clone())?;
                reject_if_service_only_used(request.in_full, "in_full")?;
                (request.sale_id, request.order_id)
            }
            _ => return bind_request_to_user(caller, &token.text, method, message),
        };
        self.sales.reject_other_users_order(caller, &sale_id, &order_id).await?;
        Ok(message)
    }
}

/// Authorizes a call that names its user. It fills in the caller's id, and rejects that of another user.
fn bind_request_to_user(caller: &Caller, token: &str, method: &str, message: Bytes) -> Result<Bytes, Error> {
    let mut rules = RuleMatcher { method, message: &message, result: None };
    rules.apply_if_type_matches(|request: &mut gift::ReserveRequest| {
        // Otherwise one payment could be presented for many gifts.
        let names_other_order = request
            .payment
            .as_ref()
            .is_some_and(|payment| !payment.order_id.is_empty() && payment.order_id != request.gift_id);
        reject_if_service_only_used(names_other_order, "a payment.order_id other than the id of the gift")?;
        caller.fill_or_check_user_id(&mut request.sender.get_or_insert_default().id)
    });
    rules.apply_if_type_matches(|request: &mut gift::GetGiftRequest| {
        caller.fill_or_check_user_id(&mut request.sender_id)
    });
    rules.apply_if_type_matches(|request: &mut gift::ListGiftsRequest| {
        caller.fill_or_check_user_id(&mut request.sender_id)
    });
    rules.apply_if_type_matches(|request: &mut gift::EditGiftRequest| {
        caller.fill_or_check_user_id(&mut request.sender_id)
    });
    rules.apply_if_type_matches(|request: &mut gift::CancelGiftRequest| {
        caller.fill_or_check_user_id(&mut request.sender_id)
    });
    rules.apply_if_type_matches(|request: &mut notification::ListNotificationsRequest| {
        caller.fill_or_check_user_id(&mut request.sender_id)
    });
    rules.apply_if_type_matches(|request: &mut sale::PlaceOrderRequest| {
        // An order with `given_by` is issued by staff, free of charge.
        reject_if_service_only_used(!request.given_by.is_empty(), "given_by")?;
        caller.fill_or_check_user_id(&mut request.user_id)
    });
    rules.apply_if_type_matches(|request: &mut sale::JoinLineRequest| {
        reject_if_service_only_used(request.priority, "priority")?;
        caller.fill_or_check_user_id(&mut request.user_id)
    });
    rules.apply_if_type_matches(|request: &mut sale::ListOrdersRequest| {
        caller.fill_or_check_user_id(&mut request.user_id)
    });
    rules.apply_if_type_matches(|request: &mut sale::ListVouchersRequest| {
        caller.fill_or_check_user_id(&mut request.user_id)
    });
    rules.apply_if_type_matches(|request: &mut sale::GetPlaceRequest| {
        caller.fill_or_check_user_id(&mut request.user_id)
    });
    rules.apply_if_type_matches(|request: &mut sale::EnterLineRequest| {
        caller.fill_or_check_user_id(&mut request.user_id)
    });
    rules.apply_if_type_matches(|request: &mut sale::LeaveLineRequest| {
        caller.fill_or_check_user_id(&mut request.user_id)
    });
    rules.apply_if_type_matches(|request: &mut wallet::GetWalletRequest| {
        caller.fill_or_check_user_id(&mut request.user_id)
    });
    rules.apply_if_type_matches(|request: &mut wallet::ListMovementsRequest| {
        caller.fill_or_check_user_id(&mut request.user_id)
    });
    rules.apply_if_type_matches(|request: &mut user::LogOutRequest| {
        reject_if_service_only_used(
            !request.token.is_empty() && request.token != token,
            "the token of another session",
        )?;
        token.clone_into(&mut request.token);
        Ok(())
    });
    rules.result.unwrap_or_else(|| authorize_anonymous_call(caller, method, message))
}

/// Authorizes the calls that need no sign-in. Signed-in users may make them too.
fn authorize_anonymous_call(caller: &Caller, method: &str, message: Bytes) -> Result<Bytes, Error> {
    if matches!(
        method,
        product::GetProductRequest::METHOD | product::ListProductsRequest::METHOD | sale::ListSalesRequest::METHOD
    ) {
        return Ok(message);
    }
    let mut rules = RuleMatcher { method, message: &message, result: None };
    rules.apply_if_type_matches(|request: &mut sale::GetSaleRequest| {
        read_access::bind_user_or_anonymous_id(caller, &mut request.user_id)
    });
    rules.apply_if_type_matches(|request: &mut sale::ListSeatsRequest| {
        read_access::bind_user_or_anonymous_id(caller, &mut request.user_id)
    });
    rules.apply_if_type_matches(|request: &mut sale::ListShowsRequest| {
        read_access::bind_user_or_anonymous_id(caller, &mut request.user_id)
    });
    rules.apply_if_type_matches(|request: &mut user::SignUpRequest| {
        // Reserve logins such as `kakao:4711` for services, so that another user cannot claim one before its owner
        // does.
        reject_if_service_only_used(
            input::text::normalize_single_line(&request.login).contains(':'),
            "a login with a colon",
        )?;
        reject_if_service_only_used(request.without_password, "without_password")
    });
    rules.apply_if_type_matches(|request: &mut user::LogInRequest| {
        reject_if_service_only_used(request.without_password, "without_password")
    });
    rules.result.unwrap_or_else(|| Err(Error::ResourceDenied { why: format!("{method} needs an API key") }))
}

/// Selects the rule for a call by the type of its request.
struct RuleMatcher<'a> {
    method: &'a str,
    message: &'a Bytes,
    /// The edited request or its rejection, once a rule has matched.
    result: Option<Result<Bytes, Error>>,
}

impl RuleMatcher<'_> {
    /// Runs `rule` if the request is an `R`.
    fn apply_if_type_matches<R: Request>(&mut self, rule: impl FnOnce(&mut R) -> Result<(), Error>) {
        if self.method == R::METHOD {
            self.result = Some(decode_request::<R>(self.message.clone()).and_then(|mut request| {
                rule(&mut request)?;
                Ok(request.encode_to_vec().into())
            }));
        }
    }
}

/// Rejects a request that uses `what`, which only a caller with a service key may use.
fn reject_if_service_only_used(is_used: bool, what: &str) -> Result<(), Error> {
    if is_used { Err(Error::ResourceDenied { why: format!("{what} needs a service key") }) } else { Ok(()) }
}
