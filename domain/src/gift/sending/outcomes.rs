//! Counters of how the sending of gifts ended.

use scheduler::domain::DomainError;
use scheduler::overlay::decode_counter;
use scheduler::store::{Read, StoreError};

use crate::base::context::Context;
use crate::base::keys;
use crate::gift::State;

pub(crate) fn count(cx: &mut Context, state: State) -> Result<(), DomainError> {
    if cx.has_level_0_2() { cx.add(&keys::send_outcomes(cx.namespace(), state.name()), 1) } else { Ok(()) }
}

/// Returns how often sending a gift ended in SENT, FAILED or SEND_UNKNOWN in a namespace, since feature level 2.
pub fn send_outcomes(rows: &dyn Read, namespace: &str) -> Result<Vec<(State, i64)>, StoreError> {
    let read = |state: State| {
        let value = rows.get(&keys::send_outcomes(namespace, state.name()))?;
        Ok((state, value.map_or(0, |value| decode_counter(&value))))
    };
    [State::Sent, State::Failed, State::SendUnknown].into_iter().map(read).collect()
}
