//! Lists payments across partitions.

use commerce_rules::{payment, sale};
use node::call::CallContext;
use node::error::{Error, invalid_field_from_refusal};
use proto::payment::v1;
use rpc::calls::AnyNodeHandler;
use rpc::pagination::{self, ListSource, PagedList, ScannedRows};
use scheduler::store::StoreError;

use super::{PaymentHandler, payment_to_proto};

impl AnyNodeHandler<v1::ListPaymentsRequest> for PaymentHandler {
    async fn handle_on_any_node(
        &self,
        namespace: &str,
        message: v1::ListPaymentsRequest,
        call: CallContext,
    ) -> Result<v1::ListPaymentsResponse, Error> {
        v1::PaymentState::try_from(message.state)
            .map_err(|_| Error::invalid("state", format!("expected a payment state, got {}", message.state)))?;
        if !message.sale_id.is_empty() {
            sale::check_id("sale_id", &message.sale_id).map_err(invalid_field_from_refusal)?;
        }
        let list = PaymentList { namespace: namespace.to_owned(), sale_id: message.sale_id, state: message.state };
        // `None`: the list is not restricted to one partition.
        let (payments, next_page_token) =
            pagination::read_page(&self.node, list, None, call, message.page_size, &message.page_token).await?;
        Ok(v1::ListPaymentsResponse { payments, next_page_token })
    }
}

/// The payments of a namespace.
#[derive(Clone, prost::Message)]
pub(super) struct PaymentList {
    #[prost(string, tag = "1")]
    namespace: String,
    /// Empty for the payments of all gifts and sales.
    #[prost(string, tag = "2")]
    sale_id: String,
    /// A `PaymentState` of the API, or 0 for all states.
    #[prost(int32, tag = "3")]
    state: i32,
}

impl PagedList for PaymentList {
    const NAME: &'static str = "payments.list";
    type Item = v1::Payment;

    fn read(&self, source: ListSource<'_>, after: &str, limit: usize) -> Result<ScannedRows<v1::Payment>, StoreError> {
        let sale = Some(self.sale_id.as_str()).filter(|sale| !sale.is_empty());
        // UNKNOWN means that the provider may or may not have captured the money. An index lists the candidates.
        let list = match v1::PaymentState::try_from(self.state) {
            Ok(v1::PaymentState::Unknown) => payment::list_possibly_unknown,
            _ => payment::list,
        };
        let matches = |payment: &v1::Payment| self.state == 0 || payment.state == self.state;
        let payments = list(source.rows, &self.namespace, sale, after, limit)?.into_iter();
        // Every examined row is returned with its id, so that paging advances. One that does not match has `None`.
        Ok(payments.map(|payment| (payment.id.clone(), Some(payment_to_proto(payment)).filter(matches))).collect())
    }
}
