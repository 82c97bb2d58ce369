//! Classifies a failed SMTP session by its stage and its reply. The *relay* is the SMTP server, and the *account* is
//! the sender's account there.

use std::error::Error as _;
use std::time::Duration;

use lettre::transport::smtp::Error;

use crate::address::Address;
use crate::message::{SendOutcome, sanitize_provider_text};

/// The delay before a retry at a mailbox that uses greylisting. Most block an unknown sender for this long.
const GREYLIST_RETRY_AFTER: Duration = Duration::from_secs(300);

/// The wait after a temporary rejection of the account. A rejection that asks for a wait does not count against a
/// gift's limit of retries.
const ACCOUNT_RETRY_AFTER: Duration = Duration::from_secs(30);

/// The error code that the executor reports for a rejection that concerns the account, at any stage: its login, its
/// sender address or its quota.
pub(super) const ACCOUNT_REJECTED_CODE: &str = "not_admitted";

/// The step that a session has reached.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum SessionStage {
    Connect,
    LogIn,
    Sender,
    Recipient,
    DataCommand,
    Content,
}

impl SessionStage {
    fn name(self) -> &'static str {
        match self {
            SessionStage::Connect => "connecting",
            SessionStage::LogIn => "logging in",
            SessionStage::Sender => "naming the sender",
            SessionStage::Recipient => "naming the recipient",
            SessionStage::DataCommand => "announcing the content",
            SessionStage::Content => "sending the content",
        }
    }
}

/// The failure of a session.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct SessionError {
    stage: SessionStage,
    /// The three-digit reply code, if the relay sent one.
    code: Option<u16>,
    text: String,
}

impl SessionError {
    pub(super) fn from_smtp(stage: SessionStage, error: &Error) -> Self {
        let code = error.status().map(u16::from);
        let text = match (code, error.source()) {
            // With a reply code, the source is the text of the relay's reply.
            (Some(_), Some(reply)) => reply.to_string(),
            (_, source) => {
                let mut cause = source;
                while let Some(inner) = cause.and_then(|error| error.source()) {
                    cause = Some(inner);
                }
                cause.map_or_else(|| error.to_string(), |cause| cause.to_string())
            }
        };
        SessionError { stage, code, text }
    }

    pub(super) fn timed_out(stage: SessionStage) -> Self {
        SessionError { stage, code: None, text: "timed out".to_owned() }
    }
}

/// Returns the outcome of a failed session. `Unregistered` means that the mailbox does not exist, and `Later` that the
/// message was certainly not accepted and may be retried.
pub(super) fn failure_outcome(failure: SessionError, to: &Address) -> SendOutcome {
    let SessionError { stage, code, text } = failure;
    // This also removes the recipient's address, which must not get into logs and records.
    let text = sanitize_provider_text(&text, to);
    match code {
        Some(code @ 500..=599) if !is_about_message(stage, code, &text) => SendOutcome::Rejected {
            code: ACCOUNT_REJECTED_CODE.to_owned(),
            message: format!("{}: {code} {text}", stage.name()),
        },
        Some(500..=599) if stage == SessionStage::Recipient && is_unknown_mailbox(&text) => SendOutcome::Unregistered,
        Some(code @ 500..=599) => {
            SendOutcome::Rejected { code: code.to_string(), message: format!("{}: {text}", stage.name()) }
        }
        Some(code) if is_throttle(&text) => {
            // A mailbox that limits its own rate may use the codes of greylisting.
            let after = if is_greylisted(stage, code, &text) { GREYLIST_RETRY_AFTER } else { ACCOUNT_RETRY_AFTER };
            SendOutcome::throttled(Some(after), format!("{}: {code} {text}", stage.name()))
        }
        Some(code) => {
            let after = is_greylisted(stage, code, &text).then_some(GREYLIST_RETRY_AFTER);
            // 454 is a temporary failure of authentication or TLS.
            let after = after.or((code == 454 || mentions_account(&text)).then_some(ACCOUNT_RETRY_AFTER));
            SendOutcome::Later { after, error: format!("{}: {code} {text}", stage.name()).into() }
        }
        // The relay may have accepted the message, and only its reply was lost.
        None if stage == SessionStage::Content => SendOutcome::Unknown { error: format!("{}: {text}", stage.name()) },
        None => SendOutcome::Later { after: None, error: format!("{}: {text}", stage.name()).into() },
    }
}

/// Returns whether a permanent rejection clearly concerns this recipient or this message.
///
/// Relays report a rejected account at any stage and with many codes, so every other rejection counts as the account's.
/// Blaming the account by mistake delays the refund of one gift by a day. Blaming the message by mistake would fail and
/// refund every gift.
fn is_about_message(stage: SessionStage, code: u16, text: &str) -> bool {
    if matches!(stage, SessionStage::Connect | SessionStage::LogIn | SessionStage::Sender)
        || text.to_lowercase().contains("sender address")
    {
        return false;
    }
    if is_unknown_mailbox(text) {
        return true;
    }
    let has_message_code = match text.split_whitespace().next().and_then(|word| word.strip_prefix("5.")) {
        // RFC 3463: the recipient's address, mailbox or host; the size; the content.
        Some(status) => {
            matches!(status, "1.2" | "1.3" | "1.4" | "2.2" | "2.3" | "3.4" | "4.1" | "4.4") || status.starts_with("6.")
        }
        None => code == 552 || stage == SessionStage::Recipient && matches!(code, 501 | 550 | 551 | 553),
    };
    has_message_code && !mentions_account(text)
}

/// Returns whether a temporary rejection is about the rate of messages, which has no code of its own.
fn is_throttle(text: &str) -> bool {
    let text = text.to_lowercase();
    ["throttl", "rate limit", "sending rate"].iter().any(|words| text.contains(words))
}

/// Returns whether a reply mentions the sending side.
fn mentions_account(text: &str) -> bool {
    let text = text.to_lowercase();
    ["sender", "sending", "submission", "from address", "relay", "authenticat", "daily"]
        .iter()
        .any(|word| text.contains(word))
}

/// Returns whether the enhanced status code at the start of the text means that the mailbox does not exist, has moved,
/// or is disabled.
fn is_unknown_mailbox(text: &str) -> bool {
    let code = text.split_whitespace().next().unwrap_or_default();
    matches!(code, "5.1.1" | "5.1.6" | "5.1.10" | "5.2.1")
}

/// Returns whether a reply looks like greylisting, which has no code of its own. Relays use 450 or 451, mostly with
/// 4.7.x. They use the same replies for a full mailbox (4.2.2) and for their own problems (4.3.x), so those are
/// excluded.
fn is_greylisted(stage: SessionStage, code: u16, text: &str) -> bool {
    let concerns_mailbox = matches!(stage, SessionStage::Recipient | SessionStage::DataCommand | SessionStage::Content);
    concerns_mailbox && matches!(code, 450 | 451) && !text.starts_with("4.2.2") && !text.starts_with("4.3.")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn failures_are_classified_by_stage_and_code() {
        let to = Address::email("kim@example.com").expect("an address");
        let rejected = |code: &str| SendOutcome::Rejected { code: code.into(), message: String::new() };
        let later = || SendOutcome::Later { after: None, error: Default::default() };
        let greylisted = || SendOutcome::Later { after: Some(GREYLIST_RETRY_AFTER), error: Default::default() };
        let throttled = || SendOutcome::Later { after: Some(ACCOUNT_RETRY_AFTER), error: Default::default() };
        let unknown = || SendOutcome::Unknown { error: String::new() };
        for (stage, code, text, expected) in [
            (SessionStage::Connect, None, "refused", later()),
            (SessionStage::Connect, Some(554), "no service", rejected(ACCOUNT_REJECTED_CODE)),
            (SessionStage::Connect, Some(421), "busy", later()),
            (SessionStage::LogIn, Some(535), "5.7.8 wrong password", rejected(ACCOUNT_REJECTED_CODE)),
            (SessionStage::Sender, Some(553), "5.7.1 not yours", rejected(ACCOUNT_REJECTED_CODE)),
            (SessionStage::Sender, Some(452), "4.3.1 full", later()),
            (SessionStage::Recipient, Some(450), "4.2.0 greylisted", greylisted()),
            (SessionStage::Content, Some(451), "4.7.1 please come back", greylisted()),
            (SessionStage::Recipient, Some(450), "try again", greylisted()),
            (SessionStage::Recipient, Some(450), "4.2.2 full", later()),
            (SessionStage::Recipient, Some(452), "4.2.2 full", later()),
            (SessionStage::Sender, Some(450), "4.7.1 too many", later()),
            (SessionStage::Recipient, Some(550), "5.1.1 <kim@example.com> unknown", SendOutcome::Unregistered),
            (SessionStage::Recipient, Some(550), "5.7.1 relaying denied", rejected(ACCOUNT_REJECTED_CODE)),
            (SessionStage::Recipient, Some(550), "relay not permitted", rejected(ACCOUNT_REJECTED_CODE)),
            (
                SessionStage::Recipient,
                Some(554),
                "5.7.1 Recipient address rejected: Access denied",
                rejected(ACCOUNT_REJECTED_CODE),
            ),
            (
                SessionStage::Recipient,
                Some(550),
                "5.1.1 Sender address rejected: User unknown",
                rejected(ACCOUNT_REJECTED_CODE),
            ),
            (SessionStage::Recipient, Some(530), "log in first", rejected(ACCOUNT_REJECTED_CODE)),
            (SessionStage::Recipient, Some(550), "5.1.1 unknown in relay recipient table", SendOutcome::Unregistered),
            (SessionStage::Recipient, Some(550), "no such user", rejected("550")),
            (SessionStage::Recipient, Some(552), "5.2.2 mailbox full", rejected("552")),
            (
                SessionStage::DataCommand,
                Some(550),
                "5.4.5 Daily user sending quota exceeded",
                rejected(ACCOUNT_REJECTED_CODE),
            ),
            (
                SessionStage::Content,
                Some(554),
                "Message rejected: Email address is not verified",
                rejected(ACCOUNT_REJECTED_CODE),
            ),
            (SessionStage::Content, Some(554), "5.2.2 Submission quota exceeded", rejected(ACCOUNT_REJECTED_CODE)),
            (SessionStage::Content, Some(554), "5.6.0 malformed header", rejected("554")),
            (SessionStage::Content, Some(454), "Throttling failure", throttled()),
            (SessionStage::Recipient, None, "reset", later()),
            (SessionStage::DataCommand, None, "reset", later()),
            (SessionStage::Content, Some(552), "5.3.4 too big", rejected("552")),
            (SessionStage::Content, Some(550), "5.1.1 odd place", rejected("550")),
            (SessionStage::Content, Some(451), "4.3.0 try again", later()),
            (SessionStage::Content, None, "reset", unknown()),
            (SessionStage::Content, None, "timed out", unknown()),
        ] {
            let failure = SessionError { stage, code, text: text.to_owned() };
            let outcome = failure_outcome(failure, &to);
            assert_eq!(outcome.is_throttled(), text == "Throttling failure", "{text}");
            let outcome = match outcome {
                SendOutcome::Rejected { code, message } => {
                    assert!(!message.contains("kim@"), "{message}");
                    rejected(&code)
                }
                SendOutcome::Later { after, .. } => SendOutcome::Later { after, error: Default::default() },
                SendOutcome::Unknown { .. } => unknown(),
                other => other,
            };
            assert_eq!(outcome, expected, "{stage:?} {code:?} {text}");
        }
    }
}
