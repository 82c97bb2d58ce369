//! Masks names and addresses for support staff. Enough remains to distinguish two people, but not to contact them.

use super::{Channel, Party};

/// The replacement for the hidden part, whatever its length.
const HIDDEN: &str = "***";

/// Returns the masked address that a channel uses for a person, or an empty string if there is none to show.
pub(super) fn address(party: &Party, channel: Channel) -> String {
    match channel {
        // A message to a phone number reaches the Kakao account with that number.
        Channel::Kakao if party.kakao.is_empty() => phone(&party.phone),
        Channel::Kakao => name(&party.kakao),
        Channel::Sms => phone(&party.phone),
        Channel::Email => email(&party.email),
        // A push token means nothing to a reader.
        Channel::Push => String::new(),
        Channel::Operator | Channel::Unspecified => String::new(),
    }
}

/// Masks a name or an account except for its first character.
pub fn name(text: &str) -> String {
    text.chars().next().map(|first| format!("{first}{HIDDEN}")).unwrap_or_default()
}

/// Masks a phone number except for its last two digits, which let a person who knows the number recognize it.
pub fn phone(phone: &str) -> String {
    match phone.char_indices().rev().nth(1) {
        Some((at, _)) => format!("{HIDDEN}{}", &phone[at..]),
        None => String::new(),
    }
}

/// Masks an e-mail address except for its first character and its domain.
pub fn email(email: &str) -> String {
    match email.rsplit_once('@') {
        Some((local, domain)) if !local.is_empty() => format!("{}@{domain}", name(local)),
        _ => name(email),
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn party() -> Party {
        Party {
            name: "김보신".into(),
            phone: "+821012345678".into(),
            email: "kim.bosin@example.com".into(),
            push_token: "device-token".into(),
            ..Party::default()
        }
    }

    #[test]
    fn masked_values_can_still_be_distinguished() {
        assert_eq!(name(&party().name), "김***");
        assert_eq!(address(&party(), Channel::Sms), "***78");
        assert_eq!(address(&party(), Channel::Kakao), "***78");
        let with_kakao = Party { kakao: "bosin-kakao".into(), ..party() };
        assert_eq!(address(&with_kakao, Channel::Kakao), "b***");
        assert_eq!(address(&party(), Channel::Email), "k***@example.com");
        assert_eq!((address(&party(), Channel::Push), address(&party(), Channel::Operator)), Default::default());
    }

    proptest! {
        /// Fails if masking cuts inside a character, or reveals too much.
        #[test]
        fn anything_is_masked(text in "\\PC{0,80}", plain in "[a-z]{4,20}@[a-z]{1,9}\\.com") {
            let given = Party { name: text.clone(), phone: text.clone(), email: text.clone(), kakao: text.clone(), ..Party::default() };
            for channel in [Channel::Kakao, Channel::Sms, Channel::Email, Channel::Push, Channel::Operator] {
                let shown = address(&given, channel);
                let domain = text.rsplit_once('@').map_or(0, |(_, domain)| domain.chars().count() + 1);
                prop_assert!(shown.chars().count() <= 3 + 2 + domain, "{channel:?}: {shown:?} of {text:?}");
            }
            let shown = address(&Party { email: plain.clone(), ..Party::default() }, Channel::Email);
            let local = plain.split('@').next().unwrap_or_default();
            prop_assert!(!shown.contains(local), "{shown:?}");
        }
    }
}
