//! FindGifts: finds gifts by a phone number, an e-mail address, a redemption code or a link (the recipient's secret
//! URL). These are personal data or secrets, so no error, log or `Debug` output quotes them.

use std::fmt;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use bytes::Bytes;
use commerce_rules::gift::{self, Gift, PersonIdentifier};
use node::call::CallContext;
use node::cluster::queries::Query;
use node::error::Error;
use node::partition::Replica;
use proto::gift::v1;
use rpc::calls::AnyNodeHandler;
use rpc::pagination::{self, ListSource, PagedList, ScannedRows};
use scheduler::store::StoreError;

use super::privacy::person::{parse_search_email_or_phone, parse_search_phone};
use super::{GiftHandler, convert, link};

impl AnyNodeHandler<v1::FindGiftsRequest> for GiftHandler {
    async fn handle_on_any_node(
        &self,
        namespace: &str,
        message: v1::FindGiftsRequest,
        call: CallContext,
    ) -> Result<v1::FindGiftsResponse, Error> {
        let v1::FindGiftsRequest { phone, email, code, link, page_size, page_token, .. } = message;
        let node = &self.node;
        let namespace = namespace.to_owned();
        let (gifts, next_page_token) = match [&phone, &email, &code, &link].map(|text| !text.is_empty()) {
            [true, false, false, false] => {
                let expected = "expected a Korean number, or one with + and its country code";
                let phone = parse_search_phone(&phone).ok_or_else(|| Error::invalid("phone", expected))?;
                // `None`: search all partitions.
                pagination::read_page(node, GiftsByPhone { namespace, phone }, None, call, page_size, &page_token)
                    .await?
            }
            [false, true, false, false] => {
                let Some(PersonIdentifier::Email(email)) =
                    parse_search_email_or_phone(&input::text::fold_lookalikes_and_trim(&email))
                else {
                    return Err(Error::invalid("email", "expected one e-mail address"));
                };
                let list = GiftsByEmail { namespace: namespace.clone(), email };
                let token = self.decrypt_page_token(&namespace, &page_token)?;
                let (gifts, next) = pagination::read_page(node, list, None, call, page_size, &token).await?;
                (gifts, self.encrypt_page_token(&namespace, &next)?)
            }
            [false, false, true, false] => {
                // A code, like a link, contains the hash slot of its gift, so only one partition is asked.
                let code = crate::codes::parse_code_field(&code)?;
                let hash = link::code_hash(node.require_commerce_vault()?, &namespace, &code.text);
                return self
                    .find_by_hash(code.hash_slot, GiftByHashQuery { namespace, hash, is_link: false }, call)
                    .await;
            }
            [false, false, false, true] => match link::parse_token(node.require_commerce_vault()?, &namespace, &link) {
                Ok(link::LinkToken { hash_slot: slot, hash }) => {
                    return self.find_by_hash(slot, GiftByHashQuery { namespace, hash, is_link: true }, call).await;
                }
                // A malformed link is like an unknown one.
                Err(_) => Default::default(),
            },
            _ => return Err(Error::invalid("phone", "expected exactly one of phone, email, code and link")),
        };
        Ok(v1::FindGiftsResponse { gifts, next_page_token })
    }
}

impl GiftHandler {
    /// Encrypts the page token of a search that reads all gifts. It may hold the id of another customer's gift.
    fn encrypt_page_token(&self, namespace: &str, token: &str) -> Result<String, Error> {
        if token.is_empty() {
            return Ok(String::new());
        }
        // The ciphertext is bound to this list and namespace.
        Ok(URL_SAFE_NO_PAD
            .encode(self.node.require_commerce_vault()?.encrypt_text(&[GiftsByEmail::NAME, namespace], token)))
    }

    fn decrypt_page_token(&self, namespace: &str, token: &str) -> Result<String, Error> {
        if token.is_empty() {
            return Ok(String::new());
        }
        let vault = self.node.require_commerce_vault()?;
        let ciphertext = URL_SAFE_NO_PAD.decode(token).unwrap_or_default();
        let invalid_token = |_| Error::invalid("page_token", "expected the next_page_token of the previous page");
        vault.decrypt_text(&[GiftsByEmail::NAME, namespace], &ciphertext).map_err(invalid_token)
    }

    async fn find_by_hash(
        &self,
        hash_slot: u16,
        query: GiftByHashQuery,
        call: CallContext,
    ) -> Result<v1::FindGiftsResponse, Error> {
        node::peers::read_index::wait_for_acknowledged_writes(&self.node, call).await;
        self.node.query_partition(self.node.partition_of_hash_slot(hash_slot), &query, call).await
    }
}

/// The gifts whose sender or recipient has this phone number.
#[derive(Clone, prost::Message)]
#[prost(skip_debug)]
pub(super) struct GiftsByPhone {
    #[prost(string, tag = "1")]
    namespace: String,
    /// In E.164.
    #[prost(string, tag = "2")]
    phone: String,
}

impl fmt::Debug for GiftsByPhone {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("GiftsByPhone").field("namespace", &self.namespace).finish_non_exhaustive()
    }
}

impl PagedList for GiftsByPhone {
    const NAME: &'static str = "gifts.find";
    type Item = v1::Gift;

    fn read(&self, source: ListSource<'_>, after: &str, limit: usize) -> Result<ScannedRows<v1::Gift>, StoreError> {
        let gifts = gift::list_by_phone(source.rows, &self.namespace, &self.phone, after, limit)?;
        Ok(gifts.into_iter().map(|(id, gift)| (id, gift.map(convert::gift_to_proto))).collect())
    }
}

/// The gifts whose sender or recipient has this e-mail address.
#[derive(Clone, prost::Message)]
#[prost(skip_debug)]
pub(super) struct GiftsByEmail {
    #[prost(string, tag = "1")]
    namespace: String,
    #[prost(string, tag = "2")]
    email: String,
}

impl fmt::Debug for GiftsByEmail {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("GiftsByEmail").field("namespace", &self.namespace).finish_non_exhaustive()
    }
}

impl PagedList for GiftsByEmail {
    const NAME: &'static str = "gifts.find_by_email";
    type Item = v1::Gift;

    fn read(&self, source: ListSource<'_>, after: &str, limit: usize) -> Result<ScannedRows<v1::Gift>, StoreError> {
        let person = PersonIdentifier::Email(self.email.clone());
        let has_person = |gift: &Gift| person.matches(gift.sender()) || person.matches(gift.recipient());
        // Every examined gift yields its id, with `None` if it does not match.
        let row = |gift: Gift| (gift.id.clone(), Some(gift).filter(has_person).map(convert::gift_to_proto));
        Ok(gift::list(source.rows, &self.namespace, after, limit)?.into_iter().map(row).collect())
    }
}

/// Asks for the gift of a code or a link, by its keyed hash.
#[derive(prost::Message)]
pub(super) struct GiftByHashQuery {
    #[prost(string, tag = "1")]
    namespace: String,
    #[prost(bytes = "bytes", tag = "2")]
    hash: Bytes,
    #[prost(bool, tag = "3")]
    is_link: bool,
}

impl Query for GiftByHashQuery {
    const NAME: &'static str = "gifts.find_by_hash";
    type Response = v1::FindGiftsResponse;

    async fn run(&self, replica: &Replica) -> Result<v1::FindGiftsResponse, Error> {
        let find = if self.is_link { gift::get_by_link_hash } else { gift::get_by_code_hash };
        let gift = replica.read_few_rows_local(|rows| find(rows, &self.namespace, &self.hash))?;
        Ok(v1::FindGiftsResponse {
            gifts: gift.map(convert::gift_to_proto).into_iter().collect(),
            ..Default::default()
        })
    }
}
