//! The channels through which messages reach people.

/// A message channel.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, prost::Enumeration)]
#[repr(i32)]
pub enum Channel {
    /// No channel: the recipient has no address, so the sender forwards the gift's secret URL.
    Unspecified = 0,
    /// KakaoTalk.
    Kakao = 1,
    /// A text message to a phone.
    Sms = 2,
    /// E-mail.
    Email = 3,
    /// A push notification to the app.
    Push = 4,
    /// The operators' chat room.
    Operator = 5,
}

impl Channel {
    /// Returns the topic for notifications that try this channel first. A provider's rate limit can then be set on its
    /// topic.
    pub const fn notification_topic(self) -> &'static str {
        match self {
            Channel::Kakao => "notify.kakao",
            Channel::Sms => "notify.sms",
            Channel::Email => "notify.email",
            Channel::Push => "notify.push",
            Channel::Operator | Channel::Unspecified => "notify.operator",
        }
    }

    /// Returns the public name.
    pub fn name(self) -> &'static str {
        match self {
            Channel::Unspecified => "SENDER",
            Channel::Kakao => "KAKAO",
            Channel::Sms => "SMS",
            Channel::Email => "EMAIL",
            Channel::Push => "PUSH",
            Channel::Operator => "OPERATOR",
        }
    }
}
