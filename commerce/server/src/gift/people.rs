//! Validates and normalizes the names, addresses, time zones and languages of senders and recipients. A [`Party`] is
//! either of these people.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use commerce_rules::gift::{NAME_CHARS_MAX, Party, is_e164_phone, is_email, is_push_token, normalized_phone};
use input::contact::is_korean_non_mobile;
use input::text::fold_lookalikes_and_trim;
use input::time::DEFAULT_ZONE;
use node::time::zones::TimeZones;
use node::validate::Violations;
use parking_lot::RwLock;
use proto::gift::v1;

const DEFAULT_LANGUAGE: &str = "ko";
/// The error for a recipient's number that cannot receive the gift.
pub(super) const EXPECTED_MOBILE: &str =
    "expected a Korean mobile number such as 010-1234-5678, or a foreign number with + and its country code";

/// A map from the ids of KakaoTalk users to the addresses that messages are sent to. It is cheap to clone.
#[derive(Clone, Debug, Default)]
pub struct KakaoDirectory(Option<Arc<DirectoryFile>>);

#[derive(Debug)]
struct DirectoryFile {
    path: PathBuf,
    entries: RwLock<BTreeMap<String, String>>,
}

impl KakaoDirectory {
    /// Reads a TOML file of `id = "address"` lines. Without a path, every Kakao id is rejected. Fails if the file is
    /// unreadable or malformed.
    pub fn open(path: Option<&Path>) -> anyhow::Result<KakaoDirectory> {
        let file = path.map(|path| Arc::new(DirectoryFile { path: path.into(), entries: RwLock::default() }));
        let directory = KakaoDirectory(file);
        directory.reload().map(|()| directory)
    }

    /// Reads the file again. After an error, the previous entries stay in use.
    pub(crate) fn reload(&self) -> anyhow::Result<()> {
        let Some(DirectoryFile { path, entries }) = self.0.as_deref() else { return Ok(()) };
        let with_path = |error: String| anyhow::anyhow!("gift.kakao_directory = {}: {error}", path.display());
        let text = input::file::read_text(path).map_err(|error| with_path(error.to_string()))?;
        let parsed = input::file::parse_tolerating_unicode_spaces(&text, |text| toml::from_str(text))
            .map_err(|error| with_path(error.to_string()))?;
        *entries.write() = parsed;
        Ok(())
    }

    pub(super) fn address_of(&self, id: &str) -> Result<String, String> {
        let Some(file) = &self.0 else {
            return Err("expected no Kakao id: gift.kakao_directory is not set on this node".to_owned());
        };
        let entries = file.entries.read();
        entries.get(id).cloned().ok_or_else(|| "expected a Kakao id that is in the directory".to_owned())
    }
}

/// Validates a sender or recipient, and returns the normalized form that is stored.
pub(crate) fn check_and_normalize_party(
    v: &mut Violations,
    field: &str,
    given: v1::Party,
    zones: &TimeZones,
    directory: &KakaoDirectory,
) -> Party {
    let path = |name: &str| format!("{field}.{name}");
    let phone = match normalize_phone(&given.phone) {
        Some(phone) => phone,
        None => {
            let expected = "expected a Korean number such as 010-1234-5678, with 8 digits after 010, or E.164 such as +821012345678";
            v.push(&path("phone"), expected);
            String::new()
        }
    };
    let kakao = match given.kakao.trim() {
        "" => String::new(),
        id => match directory.address_of(id) {
            Ok(address) => address,
            // A person abroad gets KakaoTalk messages only with a Kakao address, which may be the phone number.
            Err(_) if !phone.is_empty() && normalize_phone(id).as_ref() == Some(&phone) => phone.clone(),
            Err(expected) => {
                v.push(&path("kakao"), expected);
                String::new()
            }
        },
    };
    let email = normalize_email(&given.email).unwrap_or_else(|| {
        v.push(&path("email"), "expected an address such as kim@example.com, or none");
        String::new()
    });
    v.require(given.push_token.is_empty() || is_push_token(&given.push_token), &path("push_token"), || {
        "expected at most 512 characters of printable ASCII, or none".into()
    });
    let zone = if fold_lookalikes_and_trim(&given.time_zone).is_empty() { DEFAULT_ZONE } else { &given.time_zone };
    let zone = match zones.find_zone(zone) {
        Ok((name, _)) => name,
        Err(error) => {
            v.push(&path("time_zone"), error.to_string());
            String::new()
        }
    };
    let language = Some(input::contact::language_code(&given.language))
        .filter(|tag| !tag.is_empty())
        .unwrap_or_else(|| DEFAULT_LANGUAGE.into());
    v.require(matches!(language.as_str(), "ko" | "en"), &path("language"), || "expected ko or en".into());
    let party = Party {
        id: given.id,
        name: v.check_and_normalize_single_line(&path("name"), &given.name, 0..=NAME_CHARS_MAX),
        phone,
        kakao,
        email,
        push_token: given.push_token,
        time_zone: zone,
        language,
    };
    if let Err(refusal) = commerce_rules::gift::check_party(field, &party) {
        v.push(&refusal.field, format!("expected {}", refusal.expected));
    }
    party
}

/// Rejects a recipient's number that cannot receive messages. A sender may have such a number, as a company often does.
pub(super) fn check_recipient_phone(v: &mut Violations, field: &str, recipient: &Party) {
    if is_korean_non_mobile(&recipient.phone) {
        v.push(&format!("{field}.phone"), EXPECTED_MOBILE);
    }
}

/// Applies the changes in `given` to a stored recipient. Empty fields keep their values, except that all addresses
/// are replaced together. A new phone number means a different person, whose gift must not fall back to the old
/// e-mail address.
pub(crate) fn merge_party_changes(
    v: &mut Violations,
    field: &str,
    given: v1::Party,
    stored: Party,
    zones: &TimeZones,
    directory: &KakaoDirectory,
) -> Party {
    let or_stored =
        |given: String, stored: String| if fold_lookalikes_and_trim(&given).is_empty() { stored } else { given };
    let keeps_addresses = [&given.phone, &given.kakao, &given.email, &given.push_token]
        .iter()
        .all(|address| fold_lookalikes_and_trim(address).is_empty());
    // A caller may send back the value from a response. That is a resolved address and not an id, so do not resolve it
    // again.
    let kept_kakao = if keeps_addresses || given.kakao == stored.kakao { stored.kakao } else { String::new() };
    let given = v1::Party {
        id: or_stored(given.id, stored.id),
        name: or_stored(given.name, stored.name),
        phone: given.phone,
        kakao: if kept_kakao.is_empty() { given.kakao } else { String::new() },
        email: given.email,
        push_token: if keeps_addresses { String::new() } else { given.push_token },
        time_zone: or_stored(given.time_zone, stored.time_zone),
        language: or_stored(given.language, stored.language),
    };
    let party = check_and_normalize_party(v, field, given, zones, directory);
    // Unchanged addresses are not validated again, because they may predate the current rules.
    if party.phone != normalized_phone(&stored.phone) {
        check_recipient_phone(v, field, &party);
    }
    let party = if keeps_addresses {
        Party { phone: stored.phone, email: stored.email, push_token: stored.push_token, ..party }
    } else {
        party
    };
    if kept_kakao.is_empty() { party } else { Party { kakao: kept_kakao, ..party } }
}

/// Normalizes a phone number to E.164, or returns `None` if it is invalid. The default country is Korea. Empty input
/// stays empty.
fn normalize_phone(given: &str) -> Option<String> {
    input::contact::normalize_phone(given).filter(|phone| phone.is_empty() || is_e164_phone(phone))
}

/// Normalizes an e-mail address, or returns `None` if it is invalid. Empty input stays empty.
fn normalize_email(given: &str) -> Option<String> {
    input::contact::normalize_email(given).filter(|email| email.is_empty() || is_email(email))
}

/// An address from a form field that accepts a phone number or an e-mail address.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Contact {
    /// A number in E.164.
    Phone(String),
    /// An address with its letter case preserved.
    Email(String),
}

/// Parses a recipient's mobile number or e-mail address. Returns `None` if the input is neither.
pub(crate) fn parse_contact(text: &str) -> Option<Contact> {
    let email = normalize_email(text).filter(|email| !email.is_empty()).map(Contact::Email);
    let phone = normalize_phone(text).filter(|phone| !phone.is_empty() && !is_korean_non_mobile(phone));
    email.or(phone.map(Contact::Phone))
}

/// Converts a person to the protocol's type.
pub(crate) fn party_to_proto(party: Party) -> v1::Party {
    v1::Party {
        id: party.id,
        name: party.name,
        phone: party.phone,
        kakao: party.kakao,
        email: party.email,
        push_token: party.push_token,
        time_zone: party.time_zone,
        language: party.language,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn phone_numbers_have_one_form() {
        for (given, expected) in [
            ("010-1234-5678", "+821012345678"),
            ("01012345678", "+821012345678"),
            ("+82 10 1234 5678", "+821012345678"),
            ("+82 010-1234-5678", "+821012345678"),
            ("(02) 312-3456", "+8223123456"),
            ("+1 (212) 555-0100", "+12125550100"),
            ("", ""),
        ] {
            assert_eq!(normalize_phone(given).as_deref(), Some(expected), "{given}");
        }
        for given in [
            "1234",
            "010-1234-567",
            "00 82 10 1234 5678",
            "+0123456789",
            "+1234567890123456",
            "010-1234-567a",
            "１０１",
            "++8210",
            "+",
        ] {
            assert_eq!(normalize_phone(given), None, "{given}");
        }
    }

    #[test]
    fn one_line_is_a_phone_number_or_an_address() {
        assert_eq!(parse_contact("010-5555-6666"), Some(Contact::Phone("+821055556666".into())));
        assert_eq!(parse_contact("kim@example.com"), Some(Contact::Email("kim@example.com".into())));
        for neither in ["", "12", "kim", "@", "010-1234-5678@", "+", "02-123-4567"] {
            assert_eq!(parse_contact(neither), None, "{neither}");
        }
    }

    #[test]
    fn every_wrong_field_is_named() {
        let given = v1::Party {
            name: "가".repeat(61),
            phone: "12".into(),
            kakao: "ryan".into(),
            email: "x".into(),
            push_token: "a b".into(),
            time_zone: "KST".into(),
            language: "fr".into(),
            ..v1::Party::default()
        };
        let mut v = Violations::new();
        check_and_normalize_party(&mut v, "recipient", given, &TimeZones::bundled(), &KakaoDirectory::default());
        let error = v.into_result(()).expect_err("refused").to_string();
        for field in ["name", "phone", "kakao", "email", "push_token", "time_zone", "language"] {
            assert!(error.contains(&format!("recipient.{field}")), "{field}: {error}");
        }
        assert!(error.contains("Asia/Seoul"), "{error}");
    }

    /// Fails if changing one field clears the others, or if a gift can still go to an address of its previous
    /// recipient.
    #[test]
    fn omitted_fields_of_a_person_are_unchanged() {
        let stored = Party {
            name: "김보신".into(),
            phone: "+821012345678".into(),
            kakao: "kakao-uid-1".into(),
            email: "kim@example.com".into(),
            time_zone: "America/New_York".into(),
            language: "en".into(),
            ..Party::default()
        };
        let change = |given: v1::Party| {
            let mut v = Violations::new();
            let party = merge_party_changes(
                &mut v,
                "recipient",
                given,
                stored.clone(),
                &TimeZones::bundled(),
                &KakaoDirectory::default(),
            );
            v.into_result(()).map(|()| party).expect("allowed")
        };
        let name = "이종각".to_owned();
        assert_eq!(change(v1::Party { name: name.clone(), ..v1::Party::default() }), Party { name, ..stored.clone() });
        // Sending a response back changes nothing.
        assert_eq!(change(party_to_proto(stored.clone())), stored);
        let phone = "+821055556666".to_owned();
        let somebody = change(v1::Party { phone: phone.clone(), ..v1::Party::default() });
        assert_eq!(somebody, Party { phone, kakao: String::new(), email: String::new(), ..stored.clone() });
    }

    #[test]
    fn an_address_of_the_first_release_does_not_stop_a_change_of_the_name() {
        let stored = Party { email: "hana..park@example.com".into(), ..Party::default() };
        let mut v = Violations::new();
        let given = v1::Party { name: "하나".into(), ..v1::Party::default() };
        let party = merge_party_changes(
            &mut v,
            "recipient",
            given,
            stored.clone(),
            &TimeZones::bundled(),
            &KakaoDirectory::default(),
        );
        assert_eq!(v.into_result(party).expect("allowed").email, stored.email);
    }

    #[test]
    fn an_edit_keeps_a_stored_landline_and_rejects_a_new_one() {
        let is_allowed = |phone: &str| {
            let stored = Party { phone: "+8221234567".into(), ..Party::default() };
            let given = v1::Party { phone: phone.into(), ..v1::Party::default() };
            let mut v = Violations::new();
            merge_party_changes(&mut v, "recipient", given, stored, &TimeZones::bundled(), &KakaoDirectory::default());
            v.into_result(()).is_ok()
        };
        assert_eq!(["", "+8221234567", "010-1234-5678", "02-765-4321"].map(is_allowed), [true, true, true, false]);
    }

    #[test]
    fn only_the_persons_own_number_is_a_kakao_address_without_a_directory() {
        let kakao_address = |phone: &str, kakao: &str| {
            let given = v1::Party { phone: phone.into(), kakao: kakao.into(), ..v1::Party::default() };
            let mut v = Violations::new();
            let party =
                check_and_normalize_party(&mut v, "to", given, &TimeZones::bundled(), &KakaoDirectory::default());
            v.into_result(party.kakao).ok()
        };
        assert_eq!(kakao_address("+14155550100", "+1 415 555 0100").as_deref(), Some("+14155550100"));
        assert_eq!(kakao_address("+14155550100", "").as_deref(), Some(""));
        assert_eq!(kakao_address("+14155550100", "+14155550101"), None);
        assert_eq!(kakao_address("", "+14155550100"), None);
    }

    #[test]
    fn a_directory_resolves_known_ids() {
        let file = tempfile::NamedTempFile::new().expect("a file");
        std::fs::write(file.path(), "ryan = \"kakao-uid-1\"\n").expect("written");
        let directory = KakaoDirectory::open(Some(file.path())).expect("a directory");
        assert_eq!(directory.address_of("ryan").as_deref(), Ok("kakao-uid-1"));
        assert!(directory.address_of("apeach").is_err());
        std::fs::write(file.path(), "ryan = 7").expect("written");
        assert!(
            KakaoDirectory::open(Some(file.path())).expect_err("no text").to_string().contains("gift.kakao_directory")
        );
        assert!(directory.reload().is_err() && directory.address_of("ryan").is_ok());
        std::fs::write(file.path(), "apeach = \"kakao-uid-2\"\n").expect("written");
        directory.reload().expect("reloaded");
        assert!(directory.address_of("ryan").is_err() && directory.address_of("apeach").is_ok());
    }
}
