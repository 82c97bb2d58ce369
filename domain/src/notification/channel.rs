//! The ways to reach people.

/// A way to reach somebody.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, prost::Enumeration)]
#[repr(i32)]
pub enum Channel {
    /// None: whoever reserved it passes the link on.
    Unspecified = 0,
    /// KakaoTalk.
    Kakao = 1,
    /// A text message to a phone.
    Sms = 2,
    /// E-mail.
    Email = 3,
    /// Push to the app.
    Push = 4,
    /// The operators' room.
    Operator = 5,
}

impl Channel {
    /// Topic of news whose first channel this is: what limits the provider of a channel limits its topic.
    pub fn topic(self) -> &'static str {
        match self {
            Channel::Kakao => "notify.kakao",
            Channel::Sms => "notify.sms",
            Channel::Email => "notify.email",
            Channel::Push => "notify.push",
            Channel::Operator | Channel::Unspecified => "notify.operator",
        }
    }

    /// As it is written.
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
