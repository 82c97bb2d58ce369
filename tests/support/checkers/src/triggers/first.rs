//! A delivery that is marked as the first is the first of its generation. Handlers of payments rely on that mark to
//! conclude that no other executor has called the provider.

use std::collections::BTreeMap;

use crate::history::{History, Key, Token};
use crate::promise::Violation;

pub(crate) const PROMISE: &str = "a first delivery is the first";

/// Compares the tokens of each generation, which give the order of dispatch whatever the order of arrival.
#[must_use]
pub fn check(history: &History) -> Vec<Violation> {
    let mut lowest: BTreeMap<(&Key, u64), Token> = BTreeMap::new();
    for delivery in &history.deliveries {
        let token = lowest.entry((&delivery.trigger, delivery.generation)).or_insert(delivery.token);
        *token = delivery.token.min(*token);
    }
    let marked = history.deliveries.iter().filter(|delivery| delivery.first);
    marked
        .filter_map(|delivery| {
            let (generation, attempt, token) = (delivery.generation, delivery.attempt, delivery.token);
            let lowest = lowest[&(&delivery.trigger, generation)];
            (lowest < token || attempt > 1).then(|| Violation {
                promise: PROMISE,
                trigger: delivery.trigger.clone(),
                detail: format!(
                    "generation {generation}: attempt {attempt} with {token:?} is marked; lowest token {lowest:?}"
                ),
            })
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixture::{self, DUE_MS, GENERATION, ID};
    use crate::history::{Delivery, Event};

    /// Each delivery is given by its term, its attempt and its mark, in order of arrival.
    fn violations(deliveries: &[(u64, u32, bool)]) -> usize {
        let mut history = History::default();
        for &(term, attempt, first) in deliveries {
            let token = Token { epoch: 1, term, counter: 1 };
            let delivery = Delivery { token, attempt, first, ..fixture::delivery(ID, GENERATION, DUE_MS) };
            history.push(Event::Delivery(delivery));
        }
        check(&history).len()
    }

    #[test]
    fn accepts_a_first_delivery_that_arrives_late_or_has_no_mark() {
        assert_eq!(violations(&[(2, 1, false), (1, 1, true)]), 0);
        assert_eq!(violations(&[(1, 1, false)]), 0);
    }

    #[test]
    fn rejects_the_mark_on_a_later_delivery() {
        assert_eq!(violations(&[(2, 1, true), (1, 1, false)]), 1);
        assert_eq!(violations(&[(1, 2, true)]), 1);
    }
}
