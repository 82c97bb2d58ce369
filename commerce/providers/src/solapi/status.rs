//! Classifies the status and error codes of SOLAPI.

use std::time::Duration;

/// The status of a message that SOLAPI has accepted and not yet passed to a carrier.
pub(super) const QUEUED_STATUS_CODE: &str = "2000";
/// Our code for a message whose group (all messages of its call) failed. Once the account's daily quota is used up,
/// every group fails.
pub(super) const GROUP_FAILED: &str = "group_failed";
/// The wait after a failed group. It is long because the quota is daily, and each attempt leaves a failed group in
/// SOLAPI's console.
const GROUP_RETRY_AFTER: Duration = Duration::from_secs(300);

/// The delivery status of a message, ordered from worst to best.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum DeliveryState {
    Failed,
    Pending,
    Delivered,
}

impl DeliveryState {
    pub(super) fn is_delivered_if_final(self) -> Option<bool> {
        match self {
            DeliveryState::Failed => Some(false),
            DeliveryState::Pending => None,
            DeliveryState::Delivered => Some(true),
        }
    }
}

/// Classifies a status code. 2000 and 3000 are pending, 4000 is delivered, and all other codes from 1xxx to 3xxx are
/// failures. An unknown kind of code counts as pending.
pub(super) fn delivery_state_of(status_code: &str) -> DeliveryState {
    match status_code {
        "2000" | "3000" => DeliveryState::Pending,
        "4000" => DeliveryState::Delivered,
        code if code.len() == 4 && code.starts_with(['1', '2', '3']) => DeliveryState::Failed,
        _ => DeliveryState::Pending,
    }
}

/// Returns whether SOLAPI had accepted the message. Only the failures 1xxx occur before that.
pub(super) fn was_accepted_for_sending(status_code: &str) -> bool {
    !status_code.starts_with('1')
}

/// Returns whether a code is one of the failures 31xx, which a text message cannot have.
pub(super) fn is_kakao_failure(status_code: &str) -> bool {
    status_code.starts_with("31")
}

/// Returns whether a code is an internal error of SOLAPI, which is not caused by the message.
pub(super) fn is_server_error(status_code: &str) -> bool {
    matches!(status_code, "1024" | "2024")
}

/// Returns whether a code is about the account, not the message: its balance, keys, permissions, or registered numbers
/// and channels.
pub(super) fn is_about_account(code: &str) -> bool {
    const CODES: [&str; 15] = [
        GROUP_FAILED,
        "NotEnoughBalance",
        "InvalidAPIKey",
        "SignatureDoesNotMatch",
        // Unknown account; no balance; unknown KakaoTalk channel; the sender is not registered, or is blocked by the
        // authorities.
        "1020",
        "1030",
        "1041",
        "1062",
        "1064",
        // The same problems when they are detected after acceptance, and 2063: the account is blocked.
        "2062",
        "2063",
        "2064",
        "2230",
        "3101",
        "3106",
    ];
    CODES.contains(&code) || ["HTTP 401", "HTTP 402", "HTTP 403"].iter().any(|status| code.starts_with(status))
}

/// Returns whether a message has failed through no fault of its recipient or its content, so that it can be sent again.
pub(super) fn is_account_or_server_error(code: &str) -> bool {
    is_about_account(code) || is_server_error(code)
}

/// Returns whether a code means that a KakaoTalk template or its channel is unknown or invalid, or that the template
/// does not fit the message's text or buttons.
pub(super) fn is_about_template(code: &str) -> bool {
    matches!(code.parse::<u16>(), Ok(1041..=1050 | 1052 | 3101 | 3103 | 3105 | 3106))
}

/// Returns the shortest wait after an error of the account. Zero leaves the delay to the cluster.
pub(super) fn account_retry_after(code: &str) -> Duration {
    if code == GROUP_FAILED { GROUP_RETRY_AFTER } else { Duration::ZERO }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn account_errors_are_distinguished_from_message_errors() {
        for code in ["NotEnoughBalance", "InvalidAPIKey", "HTTP 403 BrandNew", "HTTP 401", "1030", "1062", "2230"] {
            assert!(is_about_account(code), "{code}");
        }
        for code in ["ValidationError", "HTTP 400", "1029", "1060", "1061", "3104", "invalid_message"] {
            assert!(!is_about_account(code), "{code}");
        }
    }
}
