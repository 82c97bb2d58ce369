//! Sets up logging, as text or as one JSON object per line.
//!
//! `alerts` raises an alert for each logged error or panic.

pub mod alerts;

use std::io::{self, Write};
use std::sync::Arc;

use node::config::Config;
use tracing_subscriber::EnvFilter;
use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::util::SubscriberInitExt;

use alerts::{ErrorAlertLayer, install_panic_alert_hook};

/// Starts logging to standard error. Fails if `log.filter` is invalid.
///
/// Every JSON line begins with `cluster` and `node`, so that collected logs show which node wrote a line.
pub fn start(config: &Config) -> anyhow::Result<()> {
    let filter = EnvFilter::try_new(&config.log_filter)
        .map_err(|error| anyhow::anyhow!("log.filter = {:?}: {error}", config.log_filter))?;
    let builder = logging::subscriber(filter);
    match config.log_json {
        true => {
            let origin = origin_json_fields(&config.cluster_name, config.node_id);
            let make_writer = move || OriginWriter { origin: origin.clone(), out: logging::Stderr };
            builder.json().flatten_event(true).with_writer(make_writer).finish().with(ErrorAlertLayer).init();
        }
        false => builder.finish().with(ErrorAlertLayer).init(),
    }
    install_panic_alert_hook();
    Ok(())
}

/// Returns the JSON members `cluster` and `node`, with a trailing comma.
fn origin_json_fields(cluster: &str, node: u64) -> Arc<str> {
    format!("\"cluster\":{},\"node\":{node},", serde_json::Value::from(cluster)).into()
}

/// Inserts `origin` at the start of every JSON line.
struct OriginWriter<W> {
    origin: Arc<str>,
    out: W,
}

impl<W: Write> Write for OriginWriter<W> {
    /// Writes one whole line. The subscriber never passes partial lines.
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        match line.strip_prefix(b"{") {
            Some(members) => self.out.write_all(&[b"{", self.origin.as_bytes(), members].concat())?,
            None => self.out.write_all(line)?,
        }
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.out.flush()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_names_its_source() {
        let mut line = OriginWriter { origin: origin_json_fields("a \"b\"", 3), out: Vec::new() };
        line.write_all(b"{\"level\":\"INFO\",\"message\":\"{}\"}\n").expect("memory takes it");
        let read: serde_json::Value = serde_json::from_slice(&line.out).expect("JSON");
        assert_eq!(read, serde_json::json!({"cluster": "a \"b\"", "node": 3, "level": "INFO", "message": "{}"}),);
    }
}
