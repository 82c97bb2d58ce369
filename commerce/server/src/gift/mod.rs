//! The handlers of `GiftService` and `GiftDeliveryService`, which cover a gift from reservation to redemption.
//!
//! The *link* opens the recipient's page, and the *code* redeems the gift at a shop. Together they are its *secrets*. A
//! `GiftVault` holds the keys that encrypt and hash them. A transfer changes the holder, the link and the code.
//!
//! The *nonce* of a page is a keyed hash that ties its forms to the current holder.
//!
//! - `manage` has the calls of senders and operators, `receive` those of recipients and shops, `terminal` those of
//!   shops' devices, and `support` those of customer support.
//! - `derivation` derives a gift's first secrets, and `people` validates senders and recipients.
//! - `find` searches by address or secret, `summary` counts by state, and `backfill` updates gifts of earlier releases.
//! - `warnings` warns of a payment that can no longer be refunded when its gift expires.
//! - `after_restore` deals with the gifts that the lost cluster may have sent.
//!
//! Background tasks: `prepare_bursts` stores links and codes in advance for a minute in which many gifts are due, and
//! `settle_sent` updates those gifts' main rows after they were sent. `delete_ended` deletes the gifts that are past
//! their retention.

mod after_restore;
mod backfill;
mod convert;
mod derivation;
mod expiry;
mod find;
pub(crate) mod http;
mod link;
mod list;
mod manage;
pub(crate) mod page;
mod people;
mod privacy;
mod receive;
mod reserve;
mod sending;
mod summary;
mod support;
mod terminal;
mod warnings;
mod watch;

use node::Node;
use node::error::Error;
use node::partition::Partition;

pub use after_restore::{RestoreKeys, pre_restore_secrets};
pub(crate) use backfill::run as backfill_older_gifts;
pub(crate) use convert::{channel_from_proto, channel_to_proto, hide_new_holder};
pub(crate) use link::{code_hash, split_namespace_and_token};
pub use people::KakaoDirectory;
pub(crate) use people::{Contact, parse_contact};
pub(crate) use privacy::retention::run as delete_ended;
pub(crate) use reserve::check_gift_id;
pub(crate) use sending::overdue::OverdueMessages;
pub(crate) use sending::prepare::run as prepare_bursts;
pub(crate) use sending::settle::run as settle_sent;
pub use summary::write_gauges;

use crate::product::ProductHandler;

/// The handler of the calls about gifts.
#[derive(Clone)]
pub(crate) struct GiftHandler {
    pub node: Node,
    /// Resolves the ids of KakaoTalk users to their message addresses. It is empty without `gift.key_file`.
    pub(crate) kakao_address_directory: KakaoDirectory,
    pub(crate) products: ProductHandler,
}

rpc::handler! {
    GiftHandler: GiftService, GiftDeliveryService;

    fn partition_of_link(&self, namespace: &str, token: &str) -> Result<&Partition, Error> {
        Ok(self.node.partition_of_hash_slot(link::parse_token(self.node.require_commerce_vault()?, namespace, token)?.hash_slot))
    }
}

/// Lets the other nodes send the queries of this module.
pub(crate) fn register_queries(node: &Node) {
    rpc::pagination::register_list_query::<list::GiftSearch>(node);
    rpc::pagination::register_list_query::<list::GiftsNeedingReview>(node);
    rpc::pagination::register_list_query::<find::GiftsByPhone>(node);
    rpc::pagination::register_list_query::<find::GiftsByEmail>(node);
    node.queries().register::<find::GiftByHashQuery>();
    node.queries().register::<summary::CountGiftsQuery>();
    node.queries().register::<sending::overdue::OverdueQuery>();
}
