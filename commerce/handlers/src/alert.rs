//! Delivers the server's alerts, and the messages that services schedule for a named Slack channel.

use executor_runtime::{Delivery, Handler, Outcome};
use futures::future::BoxFuture;
use providers::address::Address;
use providers::message::{Language, Message, SendOutcome};

use super::messengers::{ALERT_KIND, Messengers, RateLimitedMessageProvider};
use super::report;

/// The length limit of a message's body.
const TEXT_CHARS_MAX: usize = 2_000;

/// The handler of the topic `operator.alert`. After an unknown outcome it sends again, because a duplicate alert is
/// better than a lost one.
#[derive(Clone)]
pub struct SendAlert(RateLimitedMessageProvider);

#[derive(serde::Deserialize)]
struct Alert {
    text: String,
}

/// The handler of the topic `notify.slack`. It delivers at least once, like [`SendAlert`].
#[derive(Clone)]
pub(super) struct SendToSlackChannel(pub(super) Messengers);

#[derive(serde::Deserialize)]
#[serde(deny_unknown_fields)]
struct ChannelMessage {
    channel: String,
    text: String,
}

impl SendAlert {
    /// Creates the handler, or returns `None` if the operators' channel has no provider.
    pub fn new(messengers: &Messengers) -> Option<Self> {
        messengers.for_operator_notification(ALERT_KIND).cloned().map(SendAlert)
    }

    async fn send(self, delivery: Delivery) -> Outcome {
        let alert: Alert = match serde_json::from_slice(delivery.payload()) {
            Ok(alert) => alert,
            Err(error) => return Outcome::retry(format!("payload: expected JSON with a text: {error}")),
        };
        let text =
            input::text::truncate_to_code_points(&input::text::normalize_single_line(&alert.text), TEXT_CHARS_MAX)
                .to_owned();
        post(&self.0, &delivery, "the operators' channel", text).await
    }
}

impl SendToSlackChannel {
    async fn send(self, delivery: Delivery) -> Outcome {
        let ChannelMessage { channel, text } = match serde_json::from_slice(delivery.payload()) {
            Ok(message) => message,
            Err(error) => return Outcome::retry(format!("payload: expected JSON with a channel and a text: {error}")),
        };
        let text = input::text::normalize_multiline(&text).replace(|c: char| c.is_control() && c != '\n', " ");
        let length = text.chars().count();
        if !(1..=TEXT_CHARS_MAX).contains(&length) {
            return Outcome::fail(format!("payload.text: expected 1 to {TEXT_CHARS_MAX} characters, not {length}"));
        }
        let channels = self.0.operator_channels_by_name();
        let requested_name = input::text::normalize_single_line(&channel).to_lowercase();
        let Some((name, messenger)) = channels.get_key_value(requested_name.trim_start_matches('#')) else {
            // Retry, because another executor may have the channel, or this one after a reload. The error omits the
            // requested name, because a caller may have put a webhook's secret URL there.
            let names = channels.keys().map(String::as_str).collect::<Vec<_>>().join(", ");
            return Outcome::retry(format!(
                "payload.channel: expected a name in the executor's slack.channels: {names}"
            ));
        };
        post(messenger, &delivery, &format!("the channel {name}"), text).await
    }
}

/// Posts a text to Slack. `channel` describes the destination, for error messages.
async fn post(messenger: &RateLimitedMessageProvider, delivery: &Delivery, channel: &str, body: String) -> Outcome {
    let message = Message {
        to: Address::operators(),
        // Only alerts show the title. The messages of `notify.slack` are posted without it.
        title: "Bosingak alert".to_owned(),
        body,
        link: None,
        template: None,
        idempotency_key: delivery.idempotency_key(),
        language: Language::English,
    };
    // The callback runs just before the provider can accept the message. Nothing has to be done then.
    match messenger.send(&message, &|| ()).await {
        SendOutcome::Accepted { .. } => Outcome::Success,
        // The message was certainly not accepted, and can be sent again. A throttle is a retry that uses no attempt.
        SendOutcome::Later { after, error } => report::retry_or_throttle(delivery, after, error),
        SendOutcome::Unknown { error } => Outcome::retry(error),
        SendOutcome::Rejected { code, message } => {
            let detail = if message == code { String::new() } else { format!(": {message}") };
            Outcome::fail(format!("{code}{detail} (from Slack, for {channel})"))
        }
        SendOutcome::Unregistered => Outcome::fail("the operators' channel does not exist"),
    }
}

impl Handler for SendAlert {
    fn handle(&self, delivery: Delivery) -> BoxFuture<'static, Outcome> {
        Box::pin(self.clone().send(delivery))
    }
}

impl Handler for SendToSlackChannel {
    fn handle(&self, delivery: Delivery) -> BoxFuture<'static, Outcome> {
        Box::pin(self.clone().send(delivery))
    }
}
