//! The implementation of [`MessageProvider`] that KakaoTalk and text messages share.

use std::time::{Duration, SystemTime};

use futures::future::BoxFuture;
use tokio::time::Instant;

use super::batch::CONCURRENCY_THAT_FILLS_BATCHES;
use super::responses::Fallback;
use super::{Kakao, Sms, status};
use crate::address::Address;
use crate::message::{
    Channel, DeliveryStatus, FindOutcome, Idempotency, Message, MessageProvider, Search, SendOutcome,
};

/// Implements the trait for a type that has an `account` and a method `prepare`, which validates a message and builds
/// its request body. `$fallback` is what SOLAPI itself sends if an accepted message fails.
macro_rules! message_provider {
    ($type:ty, $name:literal, $channel:expr, $fallback:expr) => {
        impl MessageProvider for $type {
            fn name(&self) -> &'static str {
                $name
            }

            fn channel(&self) -> Channel {
                $channel
            }

            fn idempotency(&self) -> Idempotency {
                Idempotency::None
            }

            fn concurrency(&self) -> usize {
                CONCURRENCY_THAT_FILLS_BATCHES
            }

            fn send<'a>(&'a self, message: &'a Message) -> BoxFuture<'a, SendOutcome> {
                let outcome = self.account.send(message, self.validate_and_build_body(message), $fallback, None);
                Box::pin(async move { outcome.await.expect("a message without a deadline does not expire") })
            }

            fn send_before<'a>(
                &'a self,
                message: &'a Message,
                deadline: Instant,
            ) -> BoxFuture<'a, Option<SendOutcome>> {
                Box::pin(self.account.send(message, self.validate_and_build_body(message), $fallback, Some(deadline)))
            }

            // `query`, `query_any` and `search` look for a message that may have been sent, by its idempotency key.
            fn query<'a>(
                &'a self,
                key: &'a str,
                to: &'a Address,
                not_before: SystemTime,
            ) -> BoxFuture<'a, FindOutcome> {
                Box::pin(async move { self.query_any(&[key.to_owned()], to, not_before).await })
            }

            fn query_any<'a>(
                &'a self,
                keys: &'a [String],
                to: &'a Address,
                not_before: SystemTime,
            ) -> BoxFuture<'a, FindOutcome> {
                self.search(Search::new(keys, to, not_before))
            }

            fn search<'a>(&'a self, search: Search<'a>) -> BoxFuture<'a, FindOutcome> {
                Box::pin(self.account.find(search, self.channel()))
            }

            // `provider_id` is SOLAPI's id of an accepted message.
            fn result<'a>(&'a self, provider_id: &'a str) -> BoxFuture<'a, FindOutcome> {
                Box::pin(async move { self.account.delivery_status(provider_id).await.outcome })
            }

            fn delivery_status<'a>(&'a self, provider_id: &'a str) -> BoxFuture<'a, DeliveryStatus> {
                Box::pin(self.account.delivery_status(provider_id))
            }

            // An error about the account, such as an empty balance, affects all messages.
            fn is_about_account(&self, code: &str) -> bool {
                status::is_about_account(code)
            }

            fn is_about_template(&self, code: &str) -> bool {
                status::is_about_template(code)
            }

            fn account_retry_after(&self, code: &str) -> Duration {
                status::account_retry_after(code)
            }
        }
    };
}

message_provider!(Kakao, "solapi-kakao", Channel::Kakao, Fallback::TextMessage);
message_provider!(Sms, "solapi-sms", Channel::Sms, Fallback::None);
