//! Messages that are to be sent at nearly the same time go in one call ([`Gathered`]). An answer is told to each message, as if it had been sent
//! alone. When SOLAPI refuses a whole call, that says nothing about any one of its messages, and each is sent alone.

use futures::future::join_all;
use serde::Serialize;
use tokio::sync::oneshot;
use tokio::time::{Instant, timeout};

use super::body::Body;
use super::wire::{self, Fallback};
use super::{Answer, NoAnswer, SendOutcome, Solapi};
use crate::gathered::{APART, Gathered, Waiting};
use crate::providers::address::Address;

/// Those that wait for the next call.
pub(super) type Queue = Gathered<Ready, Option<SendOutcome>>;

/// A message that is ready to go.
#[derive(Debug)]
pub(super) struct Ready {
    pub(super) body: Body,
    pub(super) tag: String,
    pub(super) to: Address,
    pub(super) fallback: Fallback,
    /// The time by which its call must start.
    pub(super) deadline: Option<Instant>,
}

impl Ready {
    fn has_expired(&self) -> bool {
        self.deadline.is_some_and(|deadline| Instant::now() > deadline)
    }
}

#[derive(Serialize)]
struct One<'a> {
    message: &'a Body,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Many<'a> {
    messages: Vec<&'a Body>,
    allow_duplicates: bool,
    show_message_list: bool,
}

impl Solapi {
    /// Sends a message with others that are ready. Ends within the endpoint's time-out once it is its turn.
    /// Returns `None` if the message expired in the queue.
    pub(super) async fn send_gathered(&self, message: Ready) -> Option<SendOutcome> {
        let account = self.clone();
        let call = move |messages| {
            let account = account.clone();
            async move {
                // Nothing may arrive later than a single message would: those that are left then are told that nobody knows.
                let limit = account.0.endpoint.timeout().saturating_sub(APART);
                let _ = timeout(limit, account.call(messages)).await;
            }
        };
        let outcome = self.0.queue.ask(message, call).await;
        outcome.unwrap_or_else(|| Some(SendOutcome::Unknown { error: "no answer in time".to_owned() }))
    }

    async fn call(&self, messages: Vec<Waiting<Ready, Option<SendOutcome>>>) {
        let (expired, messages): (Vec<_>, Vec<_>) = messages.into_iter().partition(|one| one.item.has_expired());
        for one in expired {
            let _ = one.answer.send(None);
        }
        if messages.len() > 1 {
            let (ready, outcomes): (Vec<_>, Vec<_>) = messages.into_iter().map(|m| (m.item, m.answer)).unzip();
            match self.send_many(&ready).await {
                Some(answers) => outcomes.into_iter().zip(answers).for_each(|(outcome, answer)| tell(outcome, answer)),
                None => {
                    let alone = ready.iter().zip(outcomes);
                    join_all(alone.map(async |(message, outcome)| tell(outcome, self.send_one(message).await))).await;
                }
            }
        } else if let Some(Waiting { item, answer }) = messages.into_iter().next() {
            tell(answer, self.send_one(&item).await);
        }
    }

    async fn send_one(&self, message: &Ready) -> SendOutcome {
        match self.post(&["messages", "v4", "send"], &One { message: &message.body }).await {
            Ok(answer) => wire::judge_send(&answer, &message.to, message.fallback),
            Err(outcome) => outcome,
        }
    }

    /// What became of each; `None` when the call was refused as a whole.
    async fn send_many(&self, messages: &[Ready]) -> Option<Vec<SendOutcome>> {
        let bodies = messages.iter().map(|message| &message.body).collect();
        // Somebody may get two gifts at one midnight.
        let request = Many { messages: bodies, allow_duplicates: true, show_message_list: true };
        match self.post(&["messages", "v4", "send-many", "detail"], &request).await {
            Ok(answer) => wire::judge_many(&answer, messages),
            Err(outcome) => Some(vec![outcome; messages.len()]),
        }
    }

    async fn post(&self, path: &[&str], body: &impl Serialize) -> Result<Answer, SendOutcome> {
        let later = |error| SendOutcome::Later { after: None, error };
        let authorization = self.authorization().map_err(later)?;
        let body = serde_json::to_vec(body).map_err(|error| later(error.to_string()))?;
        let endpoint = &self.0.endpoint;
        let request = endpoint.post(path).header("authorization", authorization);
        let request = request.header("content-type", "application/json").body(body);
        endpoint.send(request).await.map_err(|error| match error {
            NoAnswer::NotReached(error) => SendOutcome::Later { after: None, error },
            NoAnswer::Unknown(error) => SendOutcome::Unknown { error },
        })
    }
}

fn tell(outcome: oneshot::Sender<Option<SendOutcome>>, answer: SendOutcome) {
    // Whoever gave up waiting will ask the list.
    let _ = outcome.send(Some(answer));
}
