//! Parses the person whose data is to be erased or searched for.

use commerce_rules::gift::PersonIdentifier;
use input::text::fold_lookalikes_and_trim;
use node::error::Error;
use proto::gift::v1;

use crate::gift::KakaoDirectory;

/// Returns the person that a request names. No error quotes the input, so that an address cannot reach a log.
pub(crate) fn parse_person_to_erase(
    request: &v1::EraseGiftDataRequest,
    directory: &KakaoDirectory,
) -> Result<PersonIdentifier, Error> {
    match (
        request.sender_id.as_str(),
        fold_lookalikes_and_trim(&request.recipient_address).as_str(),
        request.recipient_kakao.trim(),
    ) {
        ("", "", "") => {
            Err(Error::invalid("sender_id", "expected one of sender_id, recipient_address and recipient_kakao"))
        }
        (sender, "", "") => {
            commerce_rules::check_user_id("sender_id", sender).map_err(node::error::invalid_field_from_refusal)?;
            Ok(PersonIdentifier::Id(sender.to_owned()))
        }
        ("", address, "") => parse_search_email_or_phone(address)
            .ok_or_else(|| Error::invalid("recipient_address", "expected one phone number or one e-mail address")),
        // The directory maps a KakaoTalk user id to the address to which messages are sent.
        ("", "", id) => Ok(PersonIdentifier::Kakao(id.to_owned(), directory.address_of(id).ok())),
        _ => Err(Error::invalid("sender_id", "expected only one of sender_id, recipient_address and recipient_kakao")),
    }
}

/// Parses an address. It accepts more than `Reserve` does for a new gift, because stored addresses may predate the
/// current rules.
pub(crate) fn parse_search_email_or_phone(text: &str) -> Option<PersonIdentifier> {
    let in_brackets = text.strip_suffix('>').and_then(|rest| rest.split_once('<'));
    let address = in_brackets.map_or(text, |(_, address)| address).trim().to_ascii_lowercase();
    if let Some((local, host)) = address.trim_start_matches("mailto:").split_once('@') {
        let is_single_address = text.matches('@').count() == 1 && !address.contains([' ', ',', ';', '<', '>']);
        return (is_single_address && !local.is_empty() && host.contains('.'))
            .then(|| PersonIdentifier::Email(format!("{local}@{host}")));
    }
    parse_search_phone(&address).map(PersonIdentifier::Phone)
}

/// Parses a phone number that is searched for, and returns it in E.164. It also accepts a number from a spreadsheet
/// cell that has lost its leading 0 or +.
pub(crate) fn parse_search_phone(text: &str) -> Option<String> {
    input::contact::normalize_phone_in_cell(text).filter(|phone| commerce_rules::gift::is_e164_phone(phone))
}

#[cfg(test)]
mod tests {
    use commerce_rules::gift::Party;

    use super::*;

    fn by_address(text: &str) -> Result<PersonIdentifier, Error> {
        parse_person_to_erase(
            &v1::EraseGiftDataRequest { recipient_address: text.into(), ..Default::default() },
            &KakaoDirectory::default(),
        )
    }

    #[test]
    fn an_address_matches_however_it_is_typed() {
        let stored = |phone: &str, email: &str| Party { phone: phone.into(), email: email.into(), ..Party::default() };
        let same = [stored("+821012345678", "Kim@Example.com"), stored("+8201012345678", "mailto:kim@example.com")];
        let others = [stored("+821012345679", "kim@example.com.au"), Party::default()];
        for text in [
            "010-1234-5678",
            " 01012345678\n",
            "010.1234.5678",
            "０１０－１２３４－５６７８",
            "+82 10 1234 5678",
            "+82 (0)10-1234-5678",
            "TEL:+821012345678",
            "821012345678",
            "1012345678",
            "kim@example.com",
            " KIM@EXAMPLE.COM ",
            "mailto:kim@example.com",
            "김보신 <kim@example.com>",
        ] {
            let person = by_address(text).expect(text);
            assert!(same.iter().all(|party| person.matches(party)), "{text}");
            assert!(!others.iter().any(|party| person.matches(party)), "{text}");
        }
    }

    #[test]
    fn a_mistyped_address_is_rejected_without_being_quoted() {
        for text in ["010-1234-567", "kim@", "@example.com", "김보신", "+", "a@b.kr, c@d.kr", "a@b.kr <c@d.kr>"] {
            let error = by_address(text).err().expect(text).to_string();
            assert!(error.contains("recipient_address") && !error.contains(text), "{error}");
        }
    }

    #[test]
    fn a_kakao_id_matches_the_address_that_the_directory_has_for_it() {
        let file = tempfile::NamedTempFile::new().expect("a file");
        std::fs::write(file.path(), "ryan = \"kakao-uid-1\"\n").expect("written");
        let directory = KakaoDirectory::open(Some(file.path())).expect("a directory");
        let recipient = Party { kakao: "kakao-uid-1".into(), ..Party::default() };
        for (id, expected) in [("ryan", true), ("kakao-uid-1", true), ("apeach", false)] {
            let request = v1::EraseGiftDataRequest { recipient_kakao: id.into(), ..Default::default() };
            let person = parse_person_to_erase(&request, &directory).expect(id);
            assert_eq!((person.matches(&recipient), person.matches(&Party::default())), (expected, false));
        }
    }
}
