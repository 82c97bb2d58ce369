//! Lists payments across partitions.

use domain::{payment, sale};
use node::call::Call;
use node::error::{Error, invalid};
use proto::payment::v1;
use rpc::calls::Anywhere;
use rpc::pagination;
use scheduler::upgrade::LEVEL_CONTROL;

use super::{PaymentHandler, shown};

impl Anywhere<v1::ListPaymentsRequest> for PaymentHandler {
    async fn anywhere(
        &self,
        namespace: &str,
        message: v1::ListPaymentsRequest,
        call: Call,
    ) -> Result<v1::ListPaymentsResponse, Error> {
        let state = v1::PaymentState::try_from(message.state)
            .map_err(|_| Error::invalid("state", format!("expected a payment state, got {}", message.state)))?;
        let sale = Some(message.sale_id.as_str()).filter(|sale| !sale.is_empty());
        sale.map_or(Ok(()), |sale| sale::check_id("sale_id", sale)).map_err(invalid)?;
        // Gifts have no index before feature level 3.
        let is_indexed = sale.is_some() || self.node.partitions().iter().all(|one| one.writes_at() >= LEVEL_CONTROL);
        let list = match state {
            v1::PaymentState::Unknown if is_indexed => payment::list_possibly_unknown,
            _ => payment::list,
        };
        let matches = |payment: &v1::Payment| state == v1::PaymentState::Unspecified || payment.state() == state;
        let (payments, next_page_token) = pagination::filtered_page(
            &self.node,
            None,
            call,
            message.page_size,
            &message.page_token,
            |rows, after, most| {
                let found = list(rows, namespace, sale, after, most)?.into_iter();
                Ok(found.map(|payment| (payment.id.clone(), Some(shown(payment)).filter(matches))).collect())
            },
        )
        .await?;
        Ok(v1::ListPaymentsResponse { payments, next_page_token })
    }
}
