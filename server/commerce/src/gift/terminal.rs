//! Redeems codes at terminals. Before the code is looked up, the terminal is authenticated, and an attempt with a
//! numeric code is counted as a failure.
//!
//! The leader of the shop's partition counts the attempt. It then calls the leader of the gift's partition with a proof
//! that only a node can create, so that no lookup bypasses the count. If the attempt did not fail, it is removed from
//! the count afterwards.
//!
//! If a node dies in between, the attempt stays counted. A retry of the request is not counted again, and removes the
//! attempt if its code is right.

use bytes::Bytes;
use domain::gifticon::Code;
use domain::product::CodeForm;
use domain::shop::{self, CountAttempt, ForgetAttempt, VerdictKind};
use domain::{Kind, Reason, Refusal};
use node::call::Call;
use node::error::Error;
use node::metrics::{self, Attempt};
use node::partition::Partition;
use node::security::vault::Vault;
use node::validate::Violations;
use proto::gift::v1;

use super::{GiftHandler, code_hash};
use crate::shop::secret::secret_hash;

/// The maximum length of a terminal's secret in a request.
const SECRET_BYTES_MAX: usize = 64;

/// Validates the terminal fields of a request. Returns whether it carries a node's proof that the attempt was counted.
pub(crate) fn check(v: &mut Violations, vault: &Vault, message: &v1::RedeemGiftRequest, code: &Code) -> bool {
    if message.terminal.is_empty() {
        let expected = || "expected no value unless terminal is set".to_owned();
        v.require(message.terminal_secret.is_empty(), "terminal_secret", expected);
        v.require(message.counted.is_empty(), "counted", expected);
        return false;
    }
    for (field, id) in [("shop", &message.shop), ("terminal", &message.terminal)] {
        if let Err(refusal) = shop::check_id(field, id) {
            v.push(field, format!("expected {}", refusal.expected));
        }
    }
    let secret = (1..=SECRET_BYTES_MAX).contains(&message.terminal_secret.len()) || !message.counted.is_empty();
    v.require(secret, "terminal_secret", || "expected the secret that AddTerminal returned".to_owned());
    let counted = !message.counted.is_empty() && vault.is_nonce(&names(message, code), &message.counted);
    v.require(counted || message.counted.is_empty(), "counted", || {
        "expected no value: only nodes set this field".to_owned()
    });
    counted
}

/// Returns the inputs of the proof that an attempt was counted. None of them contains a zero byte.
fn names<'a>(message: &'a v1::RedeemGiftRequest, code: &'a Code) -> [&'a str; 6] {
    ["counted", &message.namespace, &message.shop, &message.terminal, &code.text, &message.request_id]
}

impl GiftHandler {
    /// Redeems a code at a terminal. The leader of the shop's partition authenticates the terminal and counts the
    /// attempt.
    pub(crate) async fn redeem_at_terminal(
        &self,
        message: v1::RedeemGiftRequest,
        namespace: &str,
        request: Bytes,
        code: Code,
        call: Call,
    ) -> Result<v1::RedeemGiftResponse, Error> {
        let vault = self.node.gift_vault()?;
        let partition = self.node.partition_of(namespace, &message.shop);
        if let Some(answer) = self.node.forward_to_leader(partition, &message, call).await? {
            return Ok(answer);
        }
        let number = self.admitted(partition, vault, namespace, &message, &request, &code).await?;
        // The gift's leader gets the proof instead of the secret.
        let (shop, terminal) = (message.shop.clone(), message.terminal.clone());
        let passed = v1::RedeemGiftRequest {
            counted: vault.nonce(&names(&message, &code)),
            terminal_secret: String::new(),
            ..message
        };
        // Start a new call, so that it can be forwarded even if the request was already forwarded to this node.
        let answer =
            self.redeem_code(passed, namespace, request, code, Call::within(call.left()).by(call.key_id())).await;
        let failed = answer.as_ref().is_err_and(is_no_such_code);
        metrics::attempted(if failed { Attempt::WrongCode } else { Attempt::Right });
        if let Some(number) = number.filter(|_| !failed) {
            let forget = Kind::Forget(ForgetAttempt { shop: shop.clone(), terminal: terminal.clone(), number });
            if let Err(error) = partition.commit(namespace, forget).await {
                tracing::warn!(shop, terminal, %error, "a valid attempt stays counted as a failure for an hour");
            }
        }
        answer
    }

    /// Authenticates the terminal, and counts the attempt if the code is numeric. Returns the number by which a counted
    /// attempt can be removed. Fails if the credentials are wrong or the terminal is locked.
    async fn admitted(
        &self,
        partition: &Partition,
        vault: &Vault,
        namespace: &str,
        message: &v1::RedeemGiftRequest,
        request: &Bytes,
        code: &Code,
    ) -> Result<Option<u64>, Error> {
        let (shop, terminal) = (&message.shop, &message.terminal);
        let secret = secret_hash(vault, namespace, shop, terminal, &message.terminal_secret);
        let refused = |refusal| Err(Error::Domain { partition: partition.number(), refusal });
        if code.form != CodeForm::Digits {
            let (found, now) = partition
                .read(|rows| {
                    let found = shop::terminal(rows, namespace, shop, terminal)?;
                    Ok((found, scheduler::read::status(rows)?.watermark()))
                })
                .await?;
            if let Some(found) = found.filter(|found| found.is_proven_by(&secret)) {
                let Some(until) = found.locked_until(now) else { return Ok(None) };
                metrics::attempted(Attempt::Locked);
                return refused(Refusal::locked(until, now));
            }
            // The secret is wrong. Fall through, so that the attempt counts towards locking the terminal.
        }
        let count = CountAttempt {
            shop: shop.clone(),
            terminal: terminal.clone(),
            secret,
            code: code_hash(vault, namespace, &code.text),
            request: request.clone(),
        };
        let answer = partition.commit(namespace, Kind::Count(count)).await;
        let answer = answer.inspect_err(|error| match error {
            Error::Domain { refusal, .. } if refusal.reason() == Reason::Locked => metrics::attempted(Attempt::Locked),
            Error::Domain { refusal, .. } if refusal.reason() == Reason::NotAuthenticated => {
                metrics::attempted(Attempt::WrongSecret);
            }
            _ => {}
        });
        let verdict = answer?.verdict.unwrap_or_default();
        if verdict.locks {
            metrics::count(metrics::TERMINALS_LOCKED);
            tracing::warn!(namespace, shop, terminal, "a terminal is locked after ten failed attempts within an hour");
        }
        match verdict.kind() {
            VerdictKind::Admitted => Ok(Some(verdict.number)),
            VerdictKind::Wrong => {
                metrics::attempted(Attempt::WrongSecret);
                refused(Refusal::not_authenticated())
            }
        }
    }
}

/// Returns whether an error reveals that the code does not exist. Any other error reveals nothing about the code, or
/// implies that it exists.
fn is_no_such_code(error: &Error) -> bool {
    match error {
        Error::Domain { refusal, .. } => refusal.reason() == Reason::NotFound,
        Error::Passed(status) => node::wire::status::reason_of(status).as_deref() == Some("NOT_FOUND"),
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_unknown_code_is_a_failure() {
        let of = |refusal| Error::Domain { partition: 1, refusal };
        let used = Refusal::wrong_state(domain::gift::State::Used, domain::gift::State::Used);
        assert!(is_no_such_code(&of(Refusal::not_found("code"))));
        assert!(!is_no_such_code(&of(used.clone())));
        for (refusal, failed) in [(Refusal::not_found("code"), true), (used, false)] {
            let passed = Error::Passed(Box::new(tonic::Status::from(of(refusal))));
            assert_eq!(is_no_such_code(&passed), failed, "from another node");
        }
        assert!(!is_no_such_code(&Error::OutcomeUnknown { reason: "x".into() }));
        assert!(!is_no_such_code(&Error::ShuttingDown));
    }
}
