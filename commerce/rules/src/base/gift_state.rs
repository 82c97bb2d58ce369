//! The states of a gift and their transitions.

/// The state of a gift.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, prost::Enumeration)]
#[repr(i32)]
pub enum State {
    /// Never stored.
    Unspecified = 0,
    /// The payment is not captured yet.
    PendingPayment = 1,
    /// Paid, and waiting for the time at which it is to be sent.
    Reserved = 2,
    /// The link (the recipient's secret URL) and the redemption code are generated, and an executor is sending the
    /// link.
    Sending = 3,
    /// The recipient has the link.
    Sent = 4,
    /// The recipient has accepted the gift and can see the code.
    Accepted = 5,
    /// A shop has redeemed the code.
    Used = 6,
    /// The gift was not used in time.
    Expired = 7,
    /// The sender has been refunded.
    Refunded = 8,
    /// The sender cancelled the gift before it was sent, or the seller afterwards.
    Cancelled = 9,
    /// The gift was not paid, or could not be sent.
    Failed = 10,
    /// The result of sending is unknown. The provider or an operator must resolve it.
    SendUnknown = 11,
}

impl State {
    /// All states that can be stored.
    pub const ALL: [State; 11] = [
        State::PendingPayment,
        State::Reserved,
        State::Sending,
        State::Sent,
        State::Accepted,
        State::Used,
        State::Expired,
        State::Refunded,
        State::Cancelled,
        State::Failed,
        State::SendUnknown,
    ];

    /// Returns the state's name in the API.
    pub fn name(self) -> &'static str {
        business::refusal::STATE_NAMES[self as usize]
    }

    /// Returns the states that can follow this one. Undoing a redemption, from `Used` to `Accepted`, bypasses this
    /// table.
    pub fn next_states(self) -> &'static [State] {
        match self {
            State::Unspecified => &[State::PendingPayment],
            State::PendingPayment => &[State::Reserved, State::Cancelled, State::Failed],
            State::Reserved => &[State::Sending, State::Cancelled, State::Failed],
            State::Sending => &[State::Sent, State::Failed, State::SendUnknown],
            State::SendUnknown => &[State::Sent, State::Failed, State::Sending],
            State::Sent => &[State::Accepted, State::Expired, State::Cancelled],
            State::Accepted => &[State::Used, State::Expired, State::Cancelled],
            State::Expired | State::Cancelled | State::Failed => &[State::Refunded],
            State::Used | State::Refunded => &[],
        }
    }

    /// Returns whether `to` can follow this state.
    pub fn can_transition_to(self, to: State) -> bool {
        self.next_states().contains(&to)
    }

    /// Returns whether the recipient holds the gift, and it is neither used nor expired.
    pub fn is_held_by_recipient(self) -> bool {
        matches!(self, State::Sent | State::Accepted)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_state_is_reached_and_every_end_is_an_end() {
        let mut reached = vec![State::PendingPayment];
        let mut at = 0;
        while at < reached.len() {
            for &next in reached[at].next_states() {
                if !reached.contains(&next) {
                    reached.push(next);
                }
            }
            at += 1;
        }
        reached.sort();
        assert_eq!(reached, State::ALL);
        let ends: Vec<State> = State::ALL.into_iter().filter(|state| state.next_states().is_empty()).collect();
        assert_eq!(ends, [State::Used, State::Refunded]);
    }

    #[test]
    fn names_are_those_of_the_numbers() {
        for state in State::ALL {
            assert_eq!(State::try_from(state as i32), Ok(state));
            assert_eq!(state.name().replace('_', ""), format!("{state:?}").to_uppercase());
        }
    }
}
