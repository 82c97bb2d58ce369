//! Adds up the ledgers of all partitions.
//!
//! Applied entries are committed, and nothing can be added before a watermark. So any replica that has reached a time
//! returns the same report for that time.

use commerce_rules::ledger::{self, DayReport, KoreanDay, Report};
use node::call::CallContext;
use node::cluster::queries::Query;
use node::error::Error;
use node::partition::Replica;
use node::validate::Violations;
use node::wire::timestamp_from_proto;
use prost::Message;
use proto::payment::v1;
use rpc::calls::AnyNodeHandler;
use scheduler::time::Timestamp;

use super::{PaymentHandler, convert};
use crate::times::proto_time;

impl AnyNodeHandler<v1::ReconcileRequest> for PaymentHandler {
    async fn handle_on_any_node(
        &self,
        namespace: &str,
        message: v1::ReconcileRequest,
        call: CallContext,
    ) -> Result<v1::ReconcileResponse, Error> {
        let requested_ms = Violations::run_checks(|v| {
            message.as_of.map(|as_of| timestamp_from_proto(v, "as_of", &as_of).as_millis())
        })?;
        node::peers::read_index::wait_for_acknowledged_writes(&self.node, call).await;
        let min_watermark_ms =
            self.node.query_all_partitions(&WatermarkQuery {}, call).await?.into_iter().min().unwrap_or_default();
        if requested_ms.is_some_and(|requested_ms| requested_ms > min_watermark_ms) {
            let reached = proto_time(min_watermark_ms);
            return Err(Error::invalid(
                "as_of",
                format!("expected a time that every partition has reached, at most {reached}"),
            ));
        }
        // More entries may still arrive in the watermark's own millisecond.
        let as_of_ms = requested_ms.unwrap_or(min_watermark_ms.saturating_sub(1));
        let mut total = Report::default();
        for part in
            self.node.query_all_partitions(&LedgerQuery { namespace: namespace.to_owned(), as_of_ms }, call).await?
        {
            total.merge(Report { days: part.days.into_iter().map(DayReport::from).collect(), ..Report::default() });
        }
        Ok(convert::report_to_proto(proto_time(as_of_ms), total))
    }
}

/// Asks for a partition's watermark, in milliseconds.
#[derive(Message)]
pub(super) struct WatermarkQuery {}

impl Query for WatermarkQuery {
    const NAME: &'static str = "payments.watermark";
    type Response = u64;

    async fn run(&self, replica: &Replica) -> Result<u64, Error> {
        Ok(replica.published_state().watermark().as_millis())
    }
}

/// Asks for the daily changes in a partition's ledger up to a time.
#[derive(Message)]
pub(super) struct LedgerQuery {
    #[prost(string, tag = "1")]
    namespace: String,
    #[prost(uint64, tag = "2")]
    as_of_ms: u64,
}

impl Query for LedgerQuery {
    const NAME: &'static str = "payments.ledger";
    type Response = LedgerDays;

    async fn run(&self, replica: &Replica) -> Result<LedgerDays, Error> {
        let as_of = Timestamp::from_millis(self.as_of_ms);
        // The watermark from which `as_of` was chosen may come from another replica, which is ahead of this one.
        if replica.published_state().watermark() < as_of {
            let reason = "its replica has not yet reached the time of the report".into();
            return Err(Error::NoQuorum { partition: replica.number(), reason });
        }
        let report = replica.read_local(|rows| ledger::report(rows, &self.namespace, as_of))?;
        Ok(LedgerDays { days: report.days.into_iter().map(LedgerDay::from).collect() })
    }
}

#[derive(Message)]
pub(super) struct LedgerDays {
    #[prost(message, repeated, tag = "1")]
    days: Vec<LedgerDay>,
}

/// A [`DayReport`] as a message. `day` counts from 1970-01-01 in Korea's time zone. The amounts are the day's changes
/// of the ledger's accounts, in won. A payment is `captured` from the payer, `held` until its gift is sent,
/// `in_transit` during the sending or a refund, and `delivered` when the gift or the vouchers have been received.
#[derive(Message)]
struct LedgerDay {
    #[prost(uint32, tag = "1")]
    day: u32,
    #[prost(sint64, tag = "2")]
    captured: i64,
    #[prost(sint64, tag = "3")]
    held: i64,
    #[prost(sint64, tag = "4")]
    in_transit: i64,
    #[prost(sint64, tag = "5")]
    delivered: i64,
    #[prost(sint64, tag = "6")]
    wallet: i64,
    #[prost(sint64, tag = "7")]
    refunded: i64,
}

impl From<DayReport> for LedgerDay {
    fn from(DayReport { day, captured, held, in_transit, delivered, wallet, refunded }: DayReport) -> LedgerDay {
        LedgerDay { day: day.0, captured, held, in_transit, delivered, wallet, refunded }
    }
}

impl From<LedgerDay> for DayReport {
    fn from(LedgerDay { day, captured, held, in_transit, delivered, wallet, refunded }: LedgerDay) -> DayReport {
        DayReport { day: KoreanDay(day), captured, held, in_transit, delivered, wallet, refunded }
    }
}
