//! The Prometheus metrics of executors that process gifts and payments.
//!
//! | metric | type | labels | meaning |
//! |---|---|---|---|
//! | `bosingak_gift_sends_total` | counter | `channel`, `result` | Messages `begun`, and `accepted` by the provider. |
//! | `bosingak_payment_confirms_total` | counter | `provider`, `result` | Captures `begun`, and `decided` either way. |
//! | `bosingak_log_lines_dropped_total` | counter |  | Log lines dropped because standard error was not read in time. |
//!
//! A capture is `decided` when the provider has completed or declined it. The difference between `begun` and the other
//! result counts the calls that were rejected or postponed, or whose outcome is unknown.

use std::io;
use std::net::SocketAddr;

use axum::Router;
use axum::http::header;
use axum::routing::get;
use metrics_exporter_prometheus::PrometheusBuilder;
use tokio::net::TcpListener;

/// Serves the metrics at `http://ADDRESS/metrics` until the process ends. Call it once, inside a Tokio runtime, before
/// anything is counted.
///
/// Returns an error if the address cannot be bound, or if the process already has a metrics recorder.
pub fn serve(address: SocketAddr) -> io::Result<()> {
    let listener = std::net::TcpListener::bind(address)?;
    listener.set_nonblocking(true)?;
    let listener = TcpListener::from_std(listener)?;
    let metrics = PrometheusBuilder::new().install_recorder().map_err(io::Error::other)?;
    commerce_handlers::describe_metrics();
    let page = move || {
        #[cfg(feature = "cli")]
        metrics::counter!("bosingak_log_lines_dropped_total").absolute(logging::dropped_lines() as u64);
        let page = ([(header::CONTENT_TYPE, "text/plain; version=0.0.4")], metrics.render());
        async move { page }
    };
    tokio::spawn(async move {
        if let Err(error) = axum::serve(listener, Router::new().route("/metrics", get(page))).await {
            tracing::error!(%error, "metrics are no longer served");
        }
    });
    Ok(())
}
