//! People, as far as the domains know them: their names and the ways to reach them.

use super::Channel;

/// What phone numbers of Korea begin with, in E.164.
const KOREA: &str = "+82";

/// A person.
#[derive(Clone, PartialEq, Eq, Hash, prost::Message)]
pub struct Party {
    /// Of the caller's; empty for recipients the caller does not know.
    #[prost(string, tag = "1")]
    pub id: String,
    /// To be shown, at most 60 characters.
    #[prost(string, tag = "2")]
    pub name: String,
    /// E.164: `+` and 8..15 digits; or empty.
    #[prost(string, tag = "3")]
    pub phone: String,
    /// As the directory resolved it, at most 64 bytes; or empty.
    #[prost(string, tag = "4")]
    pub kakao: String,
    /// At most 254 bytes; or empty.
    #[prost(string, tag = "5")]
    pub email: String,
    /// Of the app on a phone, at most 512 bytes; or empty.
    #[prost(string, tag = "6")]
    pub push_token: String,
    /// IANA name.
    #[prost(string, tag = "7")]
    pub zone: String,
    /// `ko` or `en`.
    #[prost(string, tag = "8")]
    pub language: String,
}

impl Party {
    /// The channels that reach this person with a gift, in the order in which they are tried.
    pub fn gift_channels(&self) -> Vec<Channel> {
        self.channels(&[Channel::Kakao, Channel::Sms, Channel::Email])
    }

    /// The channels that reach this person with news, in the order in which they are tried.
    pub fn news_channels(&self) -> Vec<Channel> {
        self.channels(&[Channel::Push, Channel::Kakao, Channel::Sms, Channel::Email])
    }

    /// Without the name and the addresses.
    pub(crate) fn erased(&self) -> Party {
        Party { id: self.id.clone(), zone: self.zone.clone(), language: self.language.clone(), ..Party::default() }
    }

    fn channels(&self, order: &[Channel]) -> Vec<Channel> {
        let reaches = |channel: &Channel| match channel {
            // A message to a phone number of Korea reaches the Kakao account with that number.
            Channel::Kakao => !self.kakao.is_empty() || self.phone.starts_with(KOREA),
            Channel::Sms => !self.phone.is_empty(),
            Channel::Email => !self.email.is_empty(),
            Channel::Push => !self.push_token.is_empty(),
            Channel::Unspecified | Channel::Operator => false,
        };
        order.iter().copied().filter(reaches).collect()
    }
}
