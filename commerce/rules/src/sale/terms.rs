//! Refund terms for cancellations. Days are calendar days in Korea, and amounts are rounded up to a whole won.

use business::{Detail, Refusal};
use scheduler::time::Timestamp;

use crate::ledger::KoreanDay;

/// The terms of an item, as an order stores them.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct RefundTerms {
    /// The start of the show; 0: there is none.
    #[prost(uint64, tag = "1")]
    pub starts_at: u64,
    /// The tiers by which the refund falls as the show approaches, earliest first; empty: always in full.
    #[prost(message, repeated, tag = "2")]
    pub refund_steps: Vec<RefundStep>,
    /// Present for a gift card.
    #[prost(message, optional, tag = "3")]
    pub gift_card: Option<GiftCardTerms>,
    /// The value of each gift card.
    #[prost(uint64, tag = "4")]
    pub gift_card_value_won: u64,
    /// The free period, the fixed fee, and whether users can cancel.
    #[prost(message, optional, tag = "5")]
    pub cancel_terms: Option<CancelTerms>,
    /// The latest start that the show had between the order and a change of its dates; 0: none. Stored and used from
    /// feature level 4 on.
    #[prost(uint64, tag = "6")]
    pub latest_show_start: u64,
}

/// The refund that applies until a given day.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct RefundStep {
    /// The step applies until the end of the day that is this many days before the show.
    #[prost(uint32, tag = "1")]
    pub days_before: u32,
    /// The percentage of the price that is refunded.
    #[prost(uint32, tag = "2")]
    pub percent: u32,
}

/// Terms of cancellation beside the refund steps.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct CancelTerms {
    /// A cancellation is free until the end of the n-th day after the order.
    #[prost(uint32, optional, tag = "1")]
    pub free_days: Option<u32>,
    /// The minimum fee per unit after the free period.
    #[prost(uint64, tag = "2")]
    pub fee_won: u64,
    /// After the free period, only the seller can cancel.
    #[prost(bool, tag = "3")]
    pub not_cancellable: bool,
}

/// The conditions for refunding the balance of a gift card.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct GiftCardTerms {
    /// An unused card is refunded within this many days after the day of its order.
    #[prost(uint32, tag = "1")]
    pub full_within_days: u32,
    /// The balance is refunded once this share of the value is spent.
    #[prost(uint32, tag = "2")]
    pub spent_percent: u32,
    /// The share of the balance that is refunded after the card has expired.
    #[prost(uint32, tag = "3")]
    pub expired_percent: u32,
}

impl RefundTerms {
    /// Returns the terms with the start that is best for the buyer, so that moving a show earlier cuts no refund.
    pub(super) fn with_latest_show_start(self) -> RefundTerms {
        if self.is_postponed_without_date() {
            // The next start may be at any time, so not even the expiry of a ticket ends its refund.
            return RefundTerms { latest_show_start: u64::MAX, ..self };
        }
        RefundTerms { starts_at: self.starts_at.max(self.latest_show_start), ..self }
    }

    /// Returns whether the show had a start, and has none now. Meaningful from feature level 4 on.
    pub(super) fn is_postponed_without_date(&self) -> bool {
        self.starts_at == 0 && (self.latest_show_start != 0 || !self.refund_steps.is_empty())
    }

    /// Returns the refund for an unused ticket or coupon of this price.
    pub(super) fn refund_won(&self, price_won: u64, days_since_order: u32, now: Timestamp) -> Result<u64, Refusal> {
        let refund_by_steps = self.refund_by_steps(price_won, now)?;
        let Some(cancel) = &self.cancel_terms else { return Ok(refund_by_steps) };
        if cancel.free_days.is_some_and(|free_days| days_since_order <= free_days) {
            return Ok(price_won);
        }
        if cancel.not_cancellable {
            return Err(Refusal::from_public_reason("NOT_CANCELLABLE", "only the seller can cancel this order", []));
        }
        Ok(refund_by_steps.min(price_won.saturating_sub(cancel.fee_won)))
    }

    fn refund_by_steps(&self, price_won: u64, now: Timestamp) -> Result<u64, Refusal> {
        let too_late = |text: String| {
            Refusal::from_public_reason("TOO_LATE", text, [Detail::timestamp("startsAt", self.starts_at)])
        };
        if self.starts_at != 0 && now.as_millis() >= self.starts_at {
            return Err(too_late("the show has begun".to_owned()));
        }
        let Some(last) = self.refund_steps.last() else { return Ok(price_won) };
        let days_until_show = match self.starts_at {
            // The show was postponed without a new date.
            0 => u32::MAX,
            starts_at => {
                KoreanDay::containing(Timestamp::from_millis(starts_at)).0.saturating_sub(KoreanDay::containing(now).0)
            }
        };
        match self.refund_steps.iter().find(|step| days_until_show >= step.days_before) {
            Some(step) => Ok(percent_rounded_up(price_won, step.percent)),
            None => Err(too_late(format!("tickets can be cancelled until {} days before the show", last.days_before))),
        }
    }
}

impl GiftCardTerms {
    /// Returns the refund for a card of this value, spent sum and balance.
    pub(super) fn refund_won(
        &self,
        value_won: u64,
        spent_won: u64,
        balance_won: u64,
        days_since_order: u32,
        is_expired: bool,
    ) -> Result<u64, Refusal> {
        let needed_won = percent_rounded_up(value_won, self.spent_percent);
        if is_expired {
            Ok(percent_rounded_up(balance_won, self.expired_percent))
        } else if spent_won >= needed_won || (spent_won == 0 && days_since_order <= self.full_within_days) {
            Ok(balance_won)
        } else {
            let full_within_days = self.full_within_days;
            let text = format!(
                "a gift card is refunded unused within {full_within_days} days, or once {needed_won} won are spent; \
                 {spent_won} are"
            );
            Err(Refusal::from_public_reason(
                "WRONG_STATE",
                text,
                [Detail::text("spentWon", spent_won), Detail::text("neededWon", needed_won)],
            ))
        }
    }
}

fn percent_rounded_up(won: u64, percent: u32) -> u64 {
    (won * u64::from(percent)).div_ceil(100)
}
