//! The person of an erasure, and the search for their gifts. The leader runs it outside the log.

use scheduler::store::{Read, StoreError};

use super::{ERASE_GIFTS_MAX, Erase, Gift, GiftVersion, Party, get, list, list_of_phone, list_of_sender, phone_index};

/// The number of gifts that one search by address examines.
const GIFTS_PER_SEARCH: usize = 1_000;

/// A person to erase. An address matches senders and recipients alike.
///
/// It has no `Debug`, so that an address cannot reach a log.
pub enum Person {
    /// The id with which gifts were reserved.
    Sender(String),
    /// A number in E.164.
    Phone(String),
    Email(String),
    /// A Kakao id as it was given, and the directory's address for it.
    Kakao(String, Option<String>),
}

impl Person {
    /// Returns whether a sender or a recipient has this person's address.
    pub fn has_address_of(&self, party: &Party) -> bool {
        match self {
            Person::Sender(_) => false,
            Person::Phone(phone) => phone_index::phone_of(party).is_some_and(|own| own == phone.as_str()),
            Person::Email(email) => party.email.trim_start_matches("mailto:").eq_ignore_ascii_case(email),
            Person::Kakao(id, address) => party.kakao == *id || address.as_ref() == Some(&party.kakao),
        }
    }

    /// Returns up to [`ERASE_GIFTS_MAX`] of the person's gifts, and the position at which to continue. `after` is empty
    /// at first.
    pub fn gifts(
        &self,
        rows: &dyn Read,
        namespace: &str,
        after: &str,
    ) -> Result<(Vec<Gift>, Option<String>), StoreError> {
        let examined: Vec<(String, Option<Gift>)> = match self {
            Person::Sender(id) => {
                let gifts = list_of_sender(rows, namespace, id, after.parse().unwrap_or_default(), ERASE_GIFTS_MAX)?;
                let next = gifts.get(ERASE_GIFTS_MAX - 1).map(|last| last.made.to_string());
                return Ok((gifts, next));
            }
            // Support's search by phone number is the same query.
            Person::Phone(phone) => list_of_phone(rows, namespace, phone, after, GIFTS_PER_SEARCH)?,
            Person::Email(_) | Person::Kakao(..) => {
                let has_person = |gift: &Gift| self.is_in(gift, true) || self.is_in(gift, false);
                let all = list(rows, namespace, after, GIFTS_PER_SEARCH)?.into_iter();
                all.map(|gift| (gift.id.clone(), Some(gift).filter(has_person))).collect()
            }
        };
        let end = examined.get(GIFTS_PER_SEARCH - 1).map(|(id, _)| id.clone());
        let gifts: Vec<Gift> = examined.into_iter().filter_map(|(_, gift)| gift).take(ERASE_GIFTS_MAX).collect();
        let next = gifts.get(ERASE_GIFTS_MAX - 1).map(|last| last.id.clone()).or(end);
        Ok((gifts, next))
    }

    /// Returns the command that erases the person as the recipient, or else as the sender, of the gifts that were
    /// `found`. It reads them again, because the command for the other role may have changed them.
    pub fn erasure(
        &self,
        rows: &dyn Read,
        namespace: &str,
        found: &[Gift],
        recipient: bool,
    ) -> Result<Erase, StoreError> {
        // An erasure before feature level 3 left the fingerprint.
        let is_marked =
            |gift: &Gift| if recipient { gift.recipient_erased } else { gift.erased && gift.fingerprint == 0 };
        let mut gifts = Vec::new();
        for Gift { id, .. } in found {
            let unmarked = get(rows, namespace, id)?.filter(|gift| self.is_in(gift, recipient) && !is_marked(gift));
            gifts.extend(unmarked.map(|gift| GiftVersion { id: gift.id, version: gift.version }));
        }
        Ok(Erase { recipient, gifts })
    }

    fn is_in(&self, gift: &Gift, as_recipient: bool) -> bool {
        match self {
            Person::Sender(id) => !as_recipient && gift.sender().id == *id,
            _ => self.has_address_of(if as_recipient { gift.recipient() } else { gift.sender() }),
        }
    }
}
