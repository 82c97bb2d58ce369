//! Shops and operators that use, return and refund gift cards, and repeat their requests.

use business::{CommandOutcome, Refusal};
use bytes::Bytes;
use checkers::sales::{CardAction, CardCall, CardOutcome};
use commerce_rules::sale::{Answer, CommandKind, Order, RefundOrder, ReturnVoucher, UseVoucher, Voucher};

use super::Asked;
use super::shop::SHOP;
use crate::coverage::Coverage;
use crate::rng::Rng;

/// The number of newest requests among which callers choose one to repeat or return.
const RECENT: usize = 6;

/// The requests about gift cards so far.
#[derive(Debug)]
pub(super) struct Cards {
    rng: Rng,
    /// Uses and refunds. The index of each is its request id.
    requests: Vec<Request>,
    /// Uses that were not accepted and may still act. A shop returns such a use, as a card terminal does.
    doubtful: Vec<usize>,
}

#[derive(Debug)]
struct Request {
    order: String,
    voucher: usize,
    code: Bytes,
    action: CardAction,
    is_accepted: bool,
}

/// A call that carries one of the requests.
#[derive(Clone, Copy, Debug)]
pub struct Sent {
    request: usize,
    action: CardAction,
}

impl Cards {
    pub(super) fn new(rng: Rng) -> Cards {
        Cards { rng, requests: Vec::new(), doubtful: Vec::new() }
    }

    /// Returns the command that undoes a doubtful use, if there is one.
    pub(super) fn undo_doubtful(&mut self) -> Option<(CommandKind, Asked)> {
        self.doubtful.pop().map(|request| self.send(request, CardAction::Return))
    }

    /// Returns a command about a card of these orders, or about an earlier request.
    pub(super) fn next_request(&mut self, orders: &[&Order]) -> Option<(CommandKind, Asked)> {
        let (request, action) = match self.rng.below(100) {
            0..40 => self.add(orders, CardAction::Use)?,
            40..46 => self.add(orders, CardAction::Refund)?,
            // The use follows as a repeat, if at all.
            46..52 => (self.add(orders, CardAction::Use)?.0, CardAction::Return),
            what => {
                let count = self.requests.len();
                let request = count.checked_sub(1 + self.rng.below(RECENT.min(count) as u64) as usize)?;
                let Request { action, is_accepted, .. } = self.requests[request];
                match (what, action) {
                    (..70, CardAction::Use(_)) => (request, CardAction::Return),
                    (..74, CardAction::Use(won)) if is_accepted => (request, CardAction::Use(won + 1)),
                    _ => (request, action),
                }
            }
        };
        Some(self.send(request, action))
    }

    fn add(&mut self, orders: &[&Order], action: fn(u64) -> CardAction) -> Option<(usize, CardAction)> {
        let order = self.rng.pick(orders)?;
        let voucher = self.rng.below(order.units.into()) as usize;
        // Callers seldom try a card that they see as empty or revoked.
        let is_usable = |card: &&Voucher| card.revoked_at == 0 && card.balance_won() > 0;
        let card = order.vouchers.get(voucher).filter(|card| is_usable(card) || self.rng.chance(100_000))?;
        let action =
            action(if self.rng.chance(100_000) { card.balance_won().max(1) } else { self.rng.between(1, 300) });
        let code = card.code.clone()?.hash;
        self.requests.push(Request { order: order.id.clone(), voucher, code, action, is_accepted: false });
        Some((self.requests.len() - 1, action))
    }

    fn send(&self, number: usize, action: CardAction) -> (CommandKind, Asked) {
        let Request { order, voucher, code, .. } = &self.requests[number];
        let (code, request) = (code.clone(), Bytes::copy_from_slice(&(number as u128).to_be_bytes()));
        let kind = match action {
            CardAction::Use(amount_won) => CommandKind::UseVoucher(UseVoucher {
                code_hash: code,
                request_id: request,
                amount_won,
                ..UseVoucher::default()
            }),
            CardAction::Return => CommandKind::ReturnVoucher(ReturnVoucher {
                code_hash: code,
                use_request_id: request,
                ..ReturnVoucher::default()
            }),
            CardAction::Refund(won) => {
                let (sale, order, voucher) = (SHOP.into(), order.clone(), *voucher as u32 + 1);
                CommandKind::RefundOrder(RefundOrder { sale, order, won, voucher_number: voucher, request_id: request })
            }
        };
        (kind, Asked::Card(Sent { request: number, action }))
    }

    /// Returns the record of a call that has ended. `answer` is absent if none came.
    pub(super) fn ended(
        &mut self,
        sent: Sent,
        (invoked_us, ended_us): (i64, i64),
        answer: Option<&Result<CommandOutcome<Answer>, Refusal>>,
    ) -> CardCall {
        let outcome = match answer {
            Some(Ok(_)) => CardOutcome::Accepted,
            Some(Err(refusal)) if is_final(refusal) => CardOutcome::Rejected,
            // The network may deliver the same request again, when the balance is higher.
            Some(Err(_)) | None => CardOutcome::Unknown,
        };
        let Sent { request: number, action } = sent;
        let request = &mut self.requests[number];
        if action == request.action {
            request.is_accepted |= outcome == CardOutcome::Accepted;
            if matches!(action, CardAction::Use(_)) && outcome == CardOutcome::Unknown {
                self.doubtful.push(number);
            }
        }
        let (order, voucher) = (request.order.clone(), request.voucher);
        CardCall { order, voucher, id: number.to_string(), action, invoked_us, ended_us, outcome }
    }
}

impl Sent {
    /// Counts the answer to this call.
    pub(super) fn count(self, answer: &Result<CommandOutcome<Answer>, Refusal>, coverage: &mut Coverage) {
        let counter = match (self.action, answer) {
            (CardAction::Use(_), Ok(done)) if done.replayed => &mut coverage.card_uses_repeated,
            (CardAction::Use(_), Ok(_)) => &mut coverage.card_uses,
            (CardAction::Use(_), Err(refusal)) if refusal.reason_name == "USE_RETURNED" => {
                &mut coverage.card_uses_after_return
            }
            (CardAction::Return, Ok(done)) if done.replayed => return,
            (CardAction::Return, Ok(done)) if done.answer.is_use_unknown => &mut coverage.card_returns_before_use,
            (CardAction::Return, Ok(_)) => &mut coverage.card_returns,
            (CardAction::Refund(_), Ok(_)) => &mut coverage.card_refunds_by_operators,
            (_, Err(_)) => return,
        };
        *counter += 1;
    }
}

/// Returns whether the reason of a rejection lasts: the use was returned, or the card has expired or is revoked.
fn is_final(refusal: &Refusal) -> bool {
    ["USE_RETURNED", "TOO_LATE"].contains(&refusal.reason_name.as_str())
        || refusal.details.iter().any(|detail| detail.name == "revokedAt")
}
