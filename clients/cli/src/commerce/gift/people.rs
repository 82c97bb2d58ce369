//! Options for the recipient and the send time of a gift.

use clap::Args;
use proto::gift::v1::{Party, SendTime, send_time};
use proto::v1::when;

use crate::common::failure::Failure;
use crate::common::when::parse_timestamp_or_local;

/// The recipient. If there is no phone number, Kakao id or e-mail address, the sender gets the link to forward.
#[derive(Args, Clone, Debug, Default)]
pub struct RecipientOptions {
    /// Name of the recipient.
    #[arg(long, value_name = "NAME")]
    to_name: Option<String>,
    /// Phone number of the recipient: 010-1234-5678 or +821012345678.
    #[arg(long, value_name = "NUMBER")]
    to_phone: Option<String>,
    /// Kakao id of the recipient.
    #[arg(long, value_name = "ID")]
    to_kakao: Option<String>,
    /// E-mail address of the recipient.
    #[arg(long, value_name = "ADDRESS")]
    to_email: Option<String>,
    /// Time zone of the recipient (default for a new gift: Asia/Seoul).
    #[arg(long, value_name = "ZONE")]
    to_zone: Option<String>,
    /// Language of the recipient: ko (default for a new gift) or en.
    #[arg(long, value_name = "LANGUAGE")]
    to_language: Option<String>,
}

impl RecipientOptions {
    /// Returns the protocol message, or `None` if no option was given.
    pub fn into_party_if_given(self) -> Option<Party> {
        let values = [&self.to_name, &self.to_phone, &self.to_kakao, &self.to_email, &self.to_zone, &self.to_language];
        if values.iter().all(|value| value.is_none()) {
            return None;
        }
        Some(Party {
            name: self.to_name.unwrap_or_default(),
            phone: self.to_phone.unwrap_or_default(),
            kakao: self.to_kakao.unwrap_or_default(),
            email: self.to_email.unwrap_or_default(),
            time_zone: self.to_zone.unwrap_or_default(),
            language: self.to_language.unwrap_or_default(),
            ..Party::default()
        })
    }
}

/// Parses a send time: a timestamp, a local time or a date. The default zone is the recipient's.
pub fn parse_send_time(text: &str) -> Result<SendTime, Failure> {
    let when = match parse_timestamp_or_local("--at", text)? {
        when::When::At(at) => send_time::When::At(at),
        when::When::Local(local) => send_time::When::Local(local),
        when::When::After(_) => {
            // The arguments are the option, the problem and a hint.
            return Err(Failure::usage("--at", "expected a timestamp or a local time", "--at 2027-02-14"));
        }
    };
    Ok(SendTime { when: Some(when) })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn local(text: &str) -> (String, String) {
        match parse_send_time(text).map(|time| time.when) {
            Ok(Some(send_time::When::Local(local))) => (local.date_time, local.time_zone),
            other => panic!("{text}: {other:?}"),
        }
    }

    #[test]
    fn a_zone_may_be_left_out() {
        assert_eq!(local("2027-02-14"), ("2027-02-14T00:00".into(), String::new()));
        assert_eq!(local("2027-02-14 09:30"), ("2027-02-14T09:30".into(), String::new()));
        assert_eq!(local("2027-02-14 America/New_York"), ("2027-02-14T00:00".into(), "America/New_York".into()));
        let moment = parse_send_time("2027-02-13T15:00:00Z").expect("a moment");
        assert!(matches!(moment.when, Some(send_time::When::At(_))));
        for text in ["", "tomorrow", "2027-02-30", "in an hour"] {
            let error = parse_send_time(text).expect_err("no time");
            assert!(error.message().starts_with("--at"), "{}", error.message());
        }
    }

    #[test]
    fn a_recipient_needs_at_least_one_option() {
        assert_eq!(RecipientOptions::default().into_party_if_given(), None);
        let value = RecipientOptions { to_phone: Some("010-1234-5678".into()), ..RecipientOptions::default() };
        assert_eq!(value.into_party_if_given().map(|party| party.phone).as_deref(), Some("010-1234-5678"));
    }
}
