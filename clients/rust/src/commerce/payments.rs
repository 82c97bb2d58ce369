//! Payment calls.

use proto::payment::v1::{
    GetPaymentRequest, Payment, ReconcileRequest, ReconcileResponse, ResolvePaymentRequest, ResolveRefundRequest,
    RetryRefundRequest,
};

use crate::call::Client;
use crate::error::Error;

impl Client {
    /// Returns the payment of a gift or an order.
    pub async fn get_payment(&self, request: GetPaymentRequest) -> Result<Payment, Error> {
        Ok(self.send(request).await?.payment.unwrap_or_default())
    }

    /// Records whether a payment that needs manual review was captured, as an operator has found out.
    pub async fn resolve_payment(&self, request: ResolvePaymentRequest) -> Result<Payment, Error> {
        Ok(self.send(request).await?.payment.unwrap_or_default())
    }

    /// Records that an operator pays a refund by other means, after the provider's refund failed. Call it before
    /// paying: until then, a full refund may replace a partial one.
    pub async fn resolve_refund(&self, request: ResolveRefundRequest) -> Result<Payment, Error> {
        Ok(self.send(request).await?.payment.unwrap_or_default())
    }

    /// Retries a failed refund that needs manual review.
    pub async fn retry_refund(&self, request: RetryRefundRequest) -> Result<Payment, Error> {
        Ok(self.send(request).await?.payment.unwrap_or_default())
    }

    /// Returns the balances of the ledger, at a time that every partition has reached.
    pub async fn reconcile(&self, request: ReconcileRequest) -> Result<ReconcileResponse, Error> {
        self.send(request).await
    }
}
