//! The names and addresses of senders and recipients.

use super::Channel;

/// Korea's country code in E.164.
const KOREA_PHONE_PREFIX: &str = "+82";

/// A sender or recipient.
#[derive(Clone, PartialEq, Eq, Hash, prost::Message)]
pub struct Party {
    /// The caller's id for the person; empty for a recipient that the caller does not know.
    #[prost(string, tag = "1")]
    pub id: String,
    /// The display name, at most 60 characters.
    #[prost(string, tag = "2")]
    pub name: String,
    /// E.164: `+` and 8..15 digits; or empty.
    #[prost(string, tag = "3")]
    pub phone: String,
    /// The message address to which the server has resolved the person's Kakao id, at most 64 bytes; or empty.
    #[prost(string, tag = "4")]
    pub kakao: String,
    /// At most 254 bytes; or empty.
    #[prost(string, tag = "5")]
    pub email: String,
    /// The push token of the person's app, at most 512 bytes; or empty.
    #[prost(string, tag = "6")]
    pub push_token: String,
    /// The IANA name of the person's time zone.
    #[prost(string, tag = "7")]
    pub time_zone: String,
    /// `ko` or `en`.
    #[prost(string, tag = "8")]
    pub language: String,
}

impl Party {
    /// Returns the channels that can deliver a gift to this person, in the order in which they are tried.
    pub fn gift_delivery_channels(&self) -> Vec<Channel> {
        self.reachable_channels(&[Channel::Kakao, Channel::Sms, Channel::Email])
    }

    /// Returns the channels that can deliver a notification to this person, in the order in which they are tried.
    pub fn notification_channels(&self) -> Vec<Channel> {
        self.reachable_channels(&[Channel::Push, Channel::Kakao, Channel::Sms, Channel::Email])
    }

    /// Returns a copy without the name and the addresses.
    pub(crate) fn without_name_and_addresses(&self) -> Party {
        Party {
            id: self.id.clone(),
            time_zone: self.time_zone.clone(),
            language: self.language.clone(),
            ..Party::default()
        }
    }

    fn reachable_channels(&self, order: &[Channel]) -> Vec<Channel> {
        let reaches = |channel: &Channel| match channel {
            // A message to a Korean phone number reaches the Kakao account with that number.
            Channel::Kakao => !self.kakao.is_empty() || self.phone.starts_with(KOREA_PHONE_PREFIX),
            Channel::Sms => !self.phone.is_empty(),
            Channel::Email => !self.email.is_empty(),
            Channel::Push => !self.push_token.is_empty(),
            Channel::Unspecified | Channel::Operator => false,
        };
        order.iter().copied().filter(reaches).collect()
    }
}
