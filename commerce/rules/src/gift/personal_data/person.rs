//! Identifies a person whose data is to be erased, and searches for their gifts. The search is a plain read on the
//! leader, and only the resulting gift ids and versions go into the Raft log.

use scheduler::store::{Read, StoreError};

use crate::gift::lists::phone_index::{kakao_address_as_phone, list_by_recipient_id, phones_of};
use crate::gift::{ERASE_GIFTS_MAX, Erase, Gift, GiftVersion, Party, get, list, list_by_phone, list_by_sender};

/// The number of gifts that one search by address examines.
const GIFTS_PER_SEARCH: usize = 1_000;
/// A search by id lists the gifts that the person sent, and then those that the person received. A cursor in the first
/// list is a generation; in the second it is this prefix and a gift id.
const RECEIVED_CURSOR_PREFIX: &str = "to:";

/// A person to erase. An id or an address matches senders and recipients alike.
///
/// It has no `Debug`, so that an address cannot reach a log.
pub enum PersonIdentifier {
    /// The id of the person in the calling application.
    Id(String),
    /// Like `Id`, but only as a recipient. When a user is erased, a separate command handles the gifts that the user
    /// sent.
    RecipientId(String),
    /// A number in E.164.
    Phone(String),
    Email(String),
    /// A Kakao id as it was given, and the message address to which the server has resolved it.
    Kakao(String, Option<String>),
}

impl PersonIdentifier {
    /// Returns whether a sender or a recipient is this person.
    pub fn matches(&self, party: &Party) -> bool {
        match self {
            PersonIdentifier::Id(id) | PersonIdentifier::RecipientId(id) => party.id == *id,
            PersonIdentifier::Phone(phone) => phones_of(party).any(|number| number == *phone),
            PersonIdentifier::Email(email) => party.email.trim_start_matches("mailto:").eq_ignore_ascii_case(email),
            PersonIdentifier::Kakao(id, address) => {
                let phone = kakao_address_as_phone(address.as_ref().unwrap_or(id));
                let has_phone = phones_of(party).any(|number| Some(number) == phone);
                party.kakao == *id || address.as_ref() == Some(&party.kakao) || has_phone
            }
        }
    }

    /// Returns up to [`ERASE_GIFTS_MAX`] of the person's gifts, and the cursor to pass as `after` if there may be more.
    /// `after` is empty at first.
    pub fn find_page_of_gifts(
        &self,
        rows: &dyn Read,
        namespace: &str,
        after: &str,
    ) -> Result<(Vec<Gift>, Option<String>), StoreError> {
        let mut gifts = Vec::new();
        let mut prefix = "";
        // Each examined gift id, with its gift if that is a match. The other ids only advance the cursor.
        let examined: Vec<(String, Option<Gift>)> = match self {
            PersonIdentifier::Id(id) => {
                let received_after = after.strip_prefix(RECEIVED_CURSOR_PREFIX);
                if received_after.is_none() {
                    gifts = list_by_sender(rows, namespace, id, after.parse().unwrap_or_default(), ERASE_GIFTS_MAX)?;
                }
                if let Some(next) = gifts.get(ERASE_GIFTS_MAX - 1).map(|last| last.created_generation.to_string()) {
                    return Ok((gifts, Some(next)));
                }
                prefix = RECEIVED_CURSOR_PREFIX;
                let received =
                    list_by_recipient_id(rows, namespace, id, received_after.unwrap_or(""), GIFTS_PER_SEARCH)?;
                // A gift from the person to themselves was already in the first list.
                let has_other_sender = |gift: &Gift| gift.sender().id != *id;
                received.into_iter().map(|(gift_id, gift)| (gift_id, gift.filter(has_other_sender))).collect()
            }
            PersonIdentifier::RecipientId(id) => list_by_recipient_id(rows, namespace, id, after, GIFTS_PER_SEARCH)?,
            // Customer support finds gifts by phone number with the same query.
            PersonIdentifier::Phone(phone) => list_by_phone(rows, namespace, phone, after, GIFTS_PER_SEARCH)?,
            PersonIdentifier::Email(_) | PersonIdentifier::Kakao(..) => {
                // These addresses have no index, so every gift is read. The person may be its recipient (`true`) or its
                // sender (`false`).
                let has_person = |gift: &Gift| self.is_party_of(gift, true) || self.is_party_of(gift, false);
                let all = list(rows, namespace, after, GIFTS_PER_SEARCH)?.into_iter();
                all.map(|gift| (gift.id.clone(), Some(gift).filter(has_person))).collect()
            }
        };
        let last_examined_id = examined.get(GIFTS_PER_SEARCH - 1).map(|(id, _)| id.clone());
        let remaining_capacity = ERASE_GIFTS_MAX - gifts.len();
        gifts.extend(examined.into_iter().filter_map(|(_, gift)| gift).take(remaining_capacity));
        let next = gifts.get(ERASE_GIFTS_MAX - 1).map(|last| last.id.clone()).or(last_examined_id);
        Ok((gifts, next.map(|id| format!("{prefix}{id}"))))
    }

    /// Returns the command that erases the person as the recipient, or else as the sender, of the gifts in
    /// `candidates`. It reads them again, because the command for the other role may have changed them.
    pub fn erase_command(
        &self,
        rows: &dyn Read,
        namespace: &str,
        candidates: &[Gift],
        as_recipient: bool,
    ) -> Result<Erase, StoreError> {
        // An erasure before feature level 3 did not clear `reservation_fingerprint`, the hash of the request that
        // created the gift, so such an erasure must be repeated.
        let is_erased = |gift: &Gift| {
            if as_recipient { gift.recipient_erased } else { gift.sender_erased && gift.reservation_fingerprint == 0 }
        };
        let mut gifts = Vec::new();
        for Gift { id, .. } in candidates {
            let gift_to_erase =
                get(rows, namespace, id)?.filter(|gift| self.is_party_of(gift, as_recipient) && !is_erased(gift));
            gifts.extend(gift_to_erase.map(|gift| GiftVersion { id: gift.id, version: gift.version }));
        }
        Ok(Erase { as_recipient, gifts })
    }

    fn is_party_of(&self, gift: &Gift, as_recipient: bool) -> bool {
        match as_recipient {
            true => self.matches(gift.recipient()),
            false => !matches!(self, PersonIdentifier::RecipientId(_)) && self.matches(gift.sender()),
        }
    }
}
