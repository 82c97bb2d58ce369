//! A graceful stop uses no attempt of work that never started.

use std::collections::BTreeMap;

use crate::attempts::Counted;
use crate::history::{Key, Token};
use crate::promise::Violation;

/// The name of the promise.
pub const PROMISE: &str = "a graceful stop uses no attempt of work that never started";

/// A delivery to an executor that stopped gracefully and never started a handler for it.
///
/// The recorder lists it only if the executor could reach the server all the time: a lease may expire otherwise.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Unstarted {
    pub executor: String,
    pub trigger: Key,
    /// The token of the delivery.
    pub token: Token,
}

/// Looks for such deliveries among the attempts that the log of their partition has counted.
#[must_use]
pub fn check(unstarted: &[Unstarted], counted: &[Counted]) -> Vec<Violation> {
    let counted: BTreeMap<Token, &Counted> = counted.iter().map(|one| (one.token, one)).collect();
    unstarted
        .iter()
        .filter_map(|Unstarted { executor, trigger, token }| {
            let Counted { index, attempt, .. } = counted.get(token)?;
            let detail =
                format!("{executor} never started {token:?}, but entry {index} counted it as attempt {attempt}");
            Some(Violation { promise: PROMISE, trigger: trigger.clone(), detail })
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixture::{self, GENERATION, ID};

    #[test]
    fn rejects_only_an_attempt_of_the_delivery_that_never_started() {
        let token = |counter| Token { epoch: 1, term: 1, counter };
        let unstarted = [Unstarted { executor: "e1".into(), trigger: fixture::key(ID), token: token(1) }];
        let violations = |token| {
            let counted = Counted { index: 5, place: 0, generation: GENERATION, attempt: 1, token, is_snooze: false };
            check(&unstarted, &[counted]).len()
        };
        assert_eq!((violations(token(1)), violations(token(2))), (1, 0));
    }
}
