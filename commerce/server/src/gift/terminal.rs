//! Redeems codes at terminals, which are the devices of shops. Numeric codes could be guessed, so ten failed attempts
//! in an hour lock a terminal. Before the code is looked up, the terminal is authenticated, and an attempt with a
//! numeric code is counted as a failure.
//!
//! The leader of the shop's partition counts the attempt. It then calls the leader of the gift's partition with a proof
//! that only a node can create, so that no lookup bypasses the count. If the attempt did not fail, it is removed from
//! the count afterwards.
//!
//! If a node dies in between, the attempt stays counted. A retry of the request is not counted again, and removes the
//! attempt if its code is right.

use business::{Reason, Refusal};
use bytes::Bytes;
use commerce_rules::CommandKind;
use commerce_rules::gifticon::Code;
use commerce_rules::product::CodeForm;
use commerce_rules::shop::{self, AttemptDecisionKind, CountAttempt, ForgetAttempt};
use node::call::CallContext;
use node::error::Error;
use node::metrics::{self, RedeemAttempt};
use node::partition::Partition;
use node::security::gift_vault::GiftVault;
use node::validate::Violations;
use proto::gift::v1;

use super::{GiftHandler, code_hash};
use crate::commands::EnumStyleCommands;
use crate::shop::secret::secret_hash;

/// The maximum length of a terminal's secret in a request.
const SECRET_BYTES_MAX: usize = 64;

/// Validates the terminal fields of a request. Returns whether its field `counted` has a node's proof (a keyed hash)
/// that the terminal was authenticated and the attempt counted.
pub(crate) fn check_fields_and_proof(
    v: &mut Violations,
    vault: &GiftVault,
    message: &v1::RedeemGiftRequest,
    code: &Code,
) -> bool {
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
    let has_credentials =
        (1..=SECRET_BYTES_MAX).contains(&message.terminal_secret.len()) || !message.counted.is_empty();
    v.require(has_credentials, "terminal_secret", || "expected the secret that AddTerminal returned".to_owned());
    let has_valid_proof =
        !message.counted.is_empty() && vault.is_valid_signature(&proof_inputs(message, code), &message.counted);
    v.require(has_valid_proof || message.counted.is_empty(), "counted", || {
        "expected no value: only nodes set this field".to_owned()
    });
    has_valid_proof
}

/// Returns the inputs of the proof that an attempt was counted. None of them contains a zero byte.
fn proof_inputs<'a>(message: &'a v1::RedeemGiftRequest, code: &'a Code) -> [&'a str; 6] {
    ["counted", &message.namespace, &message.shop, &message.terminal, &code.text, &message.request_id]
}

impl GiftHandler {
    /// Redeems a code at a terminal. The leader of the shop's partition authenticates the terminal and counts the
    /// attempt.
    pub(crate) async fn authenticate_terminal_and_redeem(
        &self,
        message: v1::RedeemGiftRequest,
        namespace: &str,
        request_id: Bytes,
        code: Code,
        call: CallContext,
    ) -> Result<v1::RedeemGiftResponse, Error> {
        let vault = self.node.require_commerce_vault()?;
        let partition = self.node.partition_of(namespace, &message.shop);
        if let Some(result) = self.node.forward_unless_leader(partition, &message, call).await? {
            return Ok(result);
        }
        let attempt_number =
            self.authenticate_and_count(partition, vault, namespace, &message, &request_id, &code).await?;
        // The gift's leader gets the proof instead of the secret.
        let shop = message.shop.clone();
        let terminal = message.terminal.clone();
        let with_proof = v1::RedeemGiftRequest {
            counted: vault.signature_of(&proof_inputs(&message, &code)),
            terminal_secret: String::new(),
            ..message
        };
        // Start a new call, so that it can be forwarded even if the request was already forwarded to this node.
        let result = self
            .redeem_code(
                with_proof,
                namespace,
                request_id,
                code,
                CallContext::with_timeout(call.time_left()).with_api_key_id(call.api_key_id()),
            )
            .await;
        let is_wrong_code = result.as_ref().is_err_and(is_no_such_code);
        metrics::record_redeem_attempt(if is_wrong_code {
            RedeemAttempt::WrongCode
        } else {
            // The code exists, or the call failed without revealing whether it does.
            RedeemAttempt::CorrectOrUndisclosed
        });
        if let Some(attempt_number) = attempt_number.filter(|_| !is_wrong_code) {
            let forget = CommandKind::ForgetTerminalAttempt(ForgetAttempt {
                shop: shop.clone(),
                terminal: terminal.clone(),
                attempt_number,
            });
            if let Err(error) = partition.commit_enum_style_command(namespace, forget).await {
                tracing::warn!(shop, terminal, %error, "a valid attempt stays counted as a failure for an hour");
            }
        }
        result
    }

    /// Authenticates the terminal, and counts the attempt if the code is numeric. Returns the number by which a counted
    /// attempt can be removed. Fails if the credentials are wrong or the terminal is locked.
    async fn authenticate_and_count(
        &self,
        partition: &Partition,
        vault: &GiftVault,
        namespace: &str,
        message: &v1::RedeemGiftRequest,
        request_id: &Bytes,
        code: &Code,
    ) -> Result<Option<u64>, Error> {
        let shop = &message.shop;
        let terminal = &message.terminal;
        let secret = secret_hash(vault, namespace, shop, terminal, &message.terminal_secret);
        let reject = |refusal| Err(Error::BusinessRefused { partition: partition.number(), refusal });
        // Only numeric codes can be guessed. For any other, a read authenticates the terminal, without a log entry.
        if code.form != CodeForm::Digits {
            let (stored, now) = partition
                .read_linearizable(|rows| {
                    let stored = shop::get_terminal(rows, namespace, shop, terminal)?;
                    Ok((stored, scheduler::read::meta(rows)?.watermark()))
                })
                .await?;
            if let Some(stored) = stored.filter(|stored| stored.is_authenticated_by(&secret)) {
                let Some(until) = stored.locked_until(now) else { return Ok(None) };
                metrics::record_redeem_attempt(RedeemAttempt::TerminalLocked);
                return reject(Refusal::terminal_locked(until, now));
            }
            // The secret is wrong. Fall through, so that the attempt counts towards locking the terminal.
        }
        let count = CountAttempt {
            shop: shop.clone(),
            terminal: terminal.clone(),
            secret_hash: secret,
            code_hash: code_hash(vault, namespace, &code.text),
            request_id: request_id.clone(),
        };
        let result = partition.commit_enum_style_command(namespace, CommandKind::CountTerminalAttempt(count)).await;
        let result = result.inspect_err(|error| match error {
            Error::BusinessRefused { refusal, .. } if refusal.reason() == Reason::TerminalLocked => {
                metrics::record_redeem_attempt(RedeemAttempt::TerminalLocked)
            }
            Error::BusinessRefused { refusal, .. } if refusal.reason() == Reason::TerminalNotAuthenticated => {
                metrics::record_redeem_attempt(RedeemAttempt::WrongSecret);
            }
            _ => {}
        });
        let decision = result?.terminal_decision.unwrap_or_default();
        if decision.locks_terminal {
            metrics::increment(metrics::TERMINALS_LOCKED);
            tracing::warn!(namespace, shop, terminal, "a terminal is locked after ten failed attempts within an hour");
        }
        match decision.kind() {
            AttemptDecisionKind::MayLookUpCode => Ok(Some(decision.attempt_number)),
            AttemptDecisionKind::WrongSecret => {
                metrics::record_redeem_attempt(RedeemAttempt::WrongSecret);
                reject(Refusal::terminal_not_authenticated())
            }
        }
    }
}

/// Returns whether an error reveals that the code does not exist. Any other error reveals nothing about the code, or
/// implies that it exists.
fn is_no_such_code(error: &Error) -> bool {
    match error {
        Error::BusinessRefused { refusal, .. } => refusal.reason() == Reason::NotFound,
        Error::Remote(status) => node::wire::status::reason_of(status).as_deref() == Some("NOT_FOUND"),
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_unknown_code_is_a_failure() {
        let of = |refusal| Error::BusinessRefused { partition: 1, refusal };
        let used = Refusal::wrong_state(commerce_rules::gift::State::Used, commerce_rules::gift::State::Used);
        assert!(is_no_such_code(&of(Refusal::not_found("code"))));
        assert!(!is_no_such_code(&of(used.clone())));
        for (refusal, is_wrong_code) in [(Refusal::not_found("code"), true), (used, false)] {
            let with_proof = Error::Remote(Box::new(tonic::Status::from(of(refusal))));
            assert_eq!(is_no_such_code(&with_proof), is_wrong_code, "from another node");
        }
        assert!(!is_no_such_code(&Error::OutcomeUnknown { reason: "x".into() }));
        assert!(!is_no_such_code(&Error::ShuttingDown));
    }
}
