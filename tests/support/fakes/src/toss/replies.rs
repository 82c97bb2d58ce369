//! Stores the first response for each idempotency key.

use std::collections::{HashMap, VecDeque};
use std::time::{Duration, Instant};

use super::book::Answer;

/// The documented lifetime of a key: 15 days.
pub(super) const KEPT_FOR: Duration = Duration::from_secs(15 * 24 * 3_600);
/// The maximum number of keys. Beyond it, the oldest is dropped.
const KEYS_MAX: usize = 2_000_000;

/// The responses, by path and key.
#[derive(Default)]
pub(super) struct Replies {
    first: HashMap<String, Reply>,
    /// The calls in order of arrival.
    calls: VecDeque<(Instant, String)>,
}

struct Reply {
    status: u16,
    /// The JSON as text, which needs a fifth of the memory of a parsed value. A load test stores hundreds of thousands.
    body: Box<str>,
    /// The time until which the first request is in flight.
    ready: Instant,
}

impl Replies {
    /// Returns the response to a duplicate call, or `None` if the call is the first.
    pub(super) fn of(&mut self, call: &str, now: Instant) -> Option<Answer> {
        while self.calls.front().is_some_and(|(kept, _)| now.duration_since(*kept) > KEPT_FOR) {
            self.forget_oldest();
        }
        let reply = self.first.get(call)?;
        if now < reply.ready {
            let message = "이전 멱등 요청이 처리중입니다.";
            return Some(Answer::error(409, "IDEMPOTENT_REQUEST_PROCESSING", message));
        }
        // The text was serialized from a value, so it parses.
        Some(Answer { status: reply.status, body: serde_json::from_str(&reply.body).unwrap_or_default() })
    }

    /// Stores the response to a first call, which will be sent at `ready`.
    pub(super) fn keep(&mut self, call: String, answer: &Answer, now: Instant, ready: Instant) {
        if self.calls.len() >= KEYS_MAX {
            self.forget_oldest();
        }
        self.calls.push_back((now, call.clone()));
        self.first.insert(call, Reply { status: answer.status, body: answer.body.to_string().into(), ready });
    }

    /// Replaces the stored response to a call, and ends its time in flight.
    pub(super) fn finish(&mut self, call: &str, answer: &Answer, now: Instant) {
        if let Some(reply) = self.first.get_mut(call) {
            *reply = Reply { status: answer.status, body: answer.body.to_string().into(), ready: now };
        }
    }

    fn forget_oldest(&mut self) {
        if let Some((_, call)) = self.calls.pop_front() {
            self.first.remove(&call);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_idempotency_key_gets_the_same_response_for_fifteen_days() {
        let mut replies = Replies::default();
        let start = Instant::now();
        let after = |seconds: u64| start + Duration::from_secs(seconds);
        assert!(replies.of("confirm k", start).is_none());
        let answer = Answer::error(403, "REJECT_CARD_PAYMENT", "no");
        replies.keep("confirm k".into(), &answer, start, after(10));
        assert_eq!(replies.of("confirm k", after(9)).map(|answer| answer.status), Some(409));
        assert_eq!(replies.of("confirm k", after(10)), Some(answer));
        assert!(replies.of("cancel k", after(10)).is_none());
        assert!(replies.of("confirm k", after(15 * 24 * 3_600)).is_some());
        assert!(replies.of("confirm k", after(15 * 24 * 3_600 + 1)).is_none());
        assert!(replies.first.is_empty() && replies.calls.is_empty());
    }
}
