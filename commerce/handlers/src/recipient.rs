//! Selects the address, the language and the time zone for the recipient of a message, from that person's contact
//! details, a [`Party`].

use jiff::tz::TimeZone;
use proto::gift::v1::{Channel, Party};
use providers::address::Address;
use providers::message::Language;

/// The default time zone.
const DEFAULT_ZONE: &str = "Asia/Seoul";

/// Returns a person's address on a channel. An invalid address counts as none, because a retry cannot fix it.
pub(super) fn address(party: &Party, channel: Channel) -> Option<Address> {
    match channel {
        // KakaoTalk addresses an account by its phone number. The user directory may have resolved a Kakao id to one.
        Channel::Kakao => Address::phone(&party.phone).or_else(|_| Address::phone(&party.kakao)).ok(),
        Channel::Sms => Address::phone(&party.phone).ok(),
        Channel::Email => Address::email(&party.email).ok(),
        Channel::Push => Address::device(&party.push_token).ok(),
        Channel::Operator => Some(Address::operators()),
        Channel::Unspecified => None,
    }
}

/// Returns English if the party's language is `en`, and Korean otherwise.
pub(super) fn language(party: &Party) -> Language {
    if party.language == "en" { Language::English } else { Language::Korean }
}

/// Returns the party's time zone, or Korea's if it is missing or unknown.
pub(super) fn time_zone(party: &Party) -> TimeZone {
    let name = if party.time_zone.is_empty() { DEFAULT_ZONE } else { &party.time_zone };
    input::time::find_zone(name).or_else(|| input::time::find_zone(DEFAULT_ZONE)).unwrap_or(TimeZone::UTC)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_channel_uses_its_own_address() {
        let party = Party {
            phone: "+821012345678".into(),
            email: "kim@example.com".into(),
            push_token: "token".into(),
            ..Party::default()
        };
        for channel in [Channel::Kakao, Channel::Sms, Channel::Email, Channel::Push, Channel::Operator] {
            assert!(address(&party, channel).is_some(), "{channel:?}");
            let nobody = address(&Party::default(), channel);
            assert_eq!(nobody.is_some(), channel == Channel::Operator, "{channel:?}");
        }
        assert!(address(&party, Channel::Unspecified).is_none());
        let resolved = Party { kakao: "+821012345678".into(), ..Party::default() };
        assert!(address(&resolved, Channel::Kakao).is_some() && address(&resolved, Channel::Sms).is_none());
    }

    #[test]
    fn unknown_zones_and_languages_are_those_of_korea() {
        let of = |zone: &str, language: &str| Party {
            time_zone: zone.into(),
            language: language.into(),
            ..Party::default()
        };
        assert_eq!(time_zone(&of("America/New_York", "")).iana_name(), Some("America/New_York"));
        for name in ["", "Mars/Olympus"] {
            assert_eq!(time_zone(&of(name, "")).iana_name(), Some(DEFAULT_ZONE), "{name:?}");
        }
        assert_eq!(language(&of("", "en")), Language::English);
        assert_eq!(language(&of("", "fr")), Language::Korean);
    }
}
