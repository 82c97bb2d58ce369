//! Replaces the code of a voucher, or transfers the voucher to another user.

use commerce_rules::sale::{self, CommandKind, ReissueVoucher};
use node::cluster::queries::Query;
use node::error::{Error, invalid_field_from_refusal};
use node::partition::Replica;
use node::validate::Violations;
use proto::sale::v1;
use rpc::auth::session_token::hash_slot_of_user_id;
use rpc::calls::{LeaderContext, LeaderHandler};

use crate::sale::{SaleHandler, order_to_proto_with_codes, read_order_linearizable};

impl LeaderHandler<v1::ReissueVoucherRequest> for SaleHandler {
    async fn handle_on_leader(
        &self,
        leader: LeaderContext<'_>,
        message: v1::ReissueVoucherRequest,
    ) -> Result<v1::ReissueVoucherResponse, Error> {
        // The vault encrypts and decrypts the codes.
        let vault = self.node.require_commerce_vault()?;
        // `voucher` is the voucher's number in the order, counted from 1, or 0 for the only one.
        let v1::ReissueVoucherRequest { sale_id: sale, order_id: order, voucher, user_id: user, .. } = message;
        sale::check_id("sale_id", &sale).map_err(invalid_field_from_refusal)?;
        // Without a user, the voucher keeps its holder and only gets a new code.
        if !user.is_empty() {
            commerce_rules::check_user_id("user_id", &user).map_err(invalid_field_from_refusal)?;
        }
        let mut v = Violations::new();
        v.check_trigger_id("order_id", &order);
        v.check_and_normalize_single_line("reason", &message.reason, 1..=200);
        v.require(!message.request_id.is_empty(), "request_id", || {
            "expected a request id, so that a retry does not replace the code again".into()
        });
        let request_id = v.parse_request_id("request_id", &message.request_id);
        let command = v.into_result(ReissueVoucher {
            sale,
            order,
            voucher_number: voucher,
            new_holder: user,
            code: None,
            request_id,
        })?;
        self.check_new_holder_exists(leader, &command).await?;
        let reissue =
            |mut codes: Vec<_>| CommandKind::ReissueVoucher(ReissueVoucher { code: codes.pop(), ..command.clone() });
        // Generates 1 new code, and builds the command again with another one if that code is taken.
        let order = self
            .commit_with_new_voucher_codes(leader, vault, (&command.sale, &command.order), 1, reissue)
            .await?
            .answer;
        let order = order_to_proto_with_codes(leader, order, vault)?;
        Ok(v1::ReissueVoucherResponse { order: Some(order) })
    }
}

impl SaleHandler {
    /// Rejects a transfer to a user who does not exist, and so could never read the code. Only ids that `UserService`
    /// issued can be looked up. Any other id is accepted, unless the buyer's id shows that the namespace uses
    /// `UserService`.
    async fn check_new_holder_exists(&self, leader: LeaderContext<'_>, command: &ReissueVoucher) -> Result<(), Error> {
        let buyer = read_order_linearizable(leader, &command.sale, &command.order).await?.user;
        if command.new_holder.is_empty() || command.new_holder == buyer {
            return Ok(());
        }
        let is_known = match hash_slot_of_user_id(&command.new_holder) {
            Some(slot) => {
                let query = UserExistsQuery { namespace: leader.namespace.to_owned(), id: command.new_holder.clone() };
                self.node.query_partition(self.node.partition_of_hash_slot(slot), &query, leader.call).await?
            }
            None => hash_slot_of_user_id(&buyer).is_none(),
        };
        let expected = "expected the id of an existing user, which begins with u_, and not a login";
        if is_known { Ok(()) } else { Err(Error::invalid("user_id", expected)) }
    }
}

/// Asks whether a user exists.
#[derive(prost::Message)]
pub(in crate::sale) struct UserExistsQuery {
    #[prost(string, tag = "1")]
    namespace: String,
    #[prost(string, tag = "2")]
    id: String,
}

impl Query for UserExistsQuery {
    const NAME: &'static str = "vouchers.user";
    type Response = bool;

    async fn run(&self, replica: &Replica) -> Result<bool, Error> {
        Ok(replica.read_few_rows_local(|rows| commerce_rules::users::get(rows, &self.namespace, &self.id))?.is_some())
    }
}
