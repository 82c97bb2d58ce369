//! A real Prometheus on loopback that scrapes a real cluster with the committed configuration.

use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;

use harness::cluster::Cluster;
use harness::ports::Ports;
use harness::process::{Process, Program};
use harness::wait;
use serde_json::Value;

use crate::tools;

/// A Prometheus process. Dropping it stops the process and deletes its data.
pub struct Prometheus {
    address: SocketAddr,
    http: reqwest::Client,
    // The field order matters: the process must be dropped before its ports and its data.
    process: Process,
    _ports: Ports,
    _data: tempfile::TempDir,
}

impl Prometheus {
    /// Starts a Prometheus that scrapes the nodes of `cluster` every second, and waits until it has reached all of
    /// them.
    pub async fn watch(cluster: &Cluster) -> Prometheus {
        let binary = tools::find("prometheus");
        let data = tempfile::Builder::new().prefix("bosingak-prometheus-").tempdir().unwrap();
        let config = data.path().join("prometheus.yml");
        std::fs::write(&config, configuration(cluster)).unwrap();
        let mut ports = Ports::reserve().unwrap();
        let address = ports.take().unwrap();
        let flag = |name: &str, value: &Path| format!("--{name}={}", value.display()).into();
        let process = Process::start(Program {
            name: "prometheus".into(),
            binary,
            arguments: vec![
                flag("config.file", &config),
                flag("storage.tsdb.path", &data.path().join("data")),
                format!("--web.listen-address={address}").into(),
            ],
            environment: Vec::new(),
            log: data.path().join("log"),
            piped: false,
        })
        .unwrap();
        // The client panics without a crypto provider, even for plain HTTP. Another test may have installed one
        // already.
        #[expect(deprecated, reason = "ring lacks post-quantum algorithms, but builds without cmake")]
        let _ = rustls::crypto::ring::default_provider().install_default();
        let mut prometheus = Prometheus { address, http: reqwest::Client::new(), process, _ports: ports, _data: data };
        for node in cluster.nodes() {
            prometheus.until("scrape of every node", &format!("up{{node=\"{}\"}} == 1", node.id)).await;
        }
        prometheus
    }

    /// Evaluates an expression now, and returns its series or the error from Prometheus. The result is empty if all
    /// samples are NaN.
    pub async fn query(&self, expression: &str) -> Result<Vec<Value>, String> {
        let answer = self.ask("query", &[("query", expression)]).await?;
        let series = answer["result"].as_array().cloned().unwrap_or_default();
        // Zero divided by zero gives a NaN sample, which a panel does not show.
        let shows = series.iter().any(|one| one["value"][1].as_str().is_some_and(|value| value != "NaN"));
        Ok(if shows { series } else { Vec::new() })
    }

    /// Returns the values of a label in the series that match a selector.
    pub async fn label_values(&self, label: &str, selector: &str) -> Result<Vec<Value>, String> {
        let answer = self.ask(&format!("label/{label}/values"), &[("match[]", selector)]).await?;
        Ok(answer.as_array().cloned().unwrap_or_default())
    }

    /// Returns the loaded rules and the results of their evaluation.
    pub async fn rules(&self) -> Result<Value, String> {
        self.ask("rules", &[]).await
    }

    /// Waits until an expression returns a series.
    pub async fn until(&mut self, what: &str, expression: &str) -> Vec<Value> {
        let waited = wait::until(what, Duration::from_secs(60), || async {
            match self.query(expression).await {
                Ok(series) if !series.is_empty() => Ok(series),
                other => Err(format!("{expression}: {other:?}")),
            }
        })
        .await;
        waited.unwrap_or_else(|error| panic!("{error}\nprometheus says:\n{}", self.process.log_tail(20)))
    }

    async fn ask(&self, path: &str, parameters: &[(&str, &str)]) -> Result<Value, String> {
        let url = format!("http://{}/api/v1/{path}", self.address);
        let url = reqwest::Url::parse_with_params(&url, parameters).map_err(|error| error.to_string())?;
        let answer = self.http.get(url).send().await.map_err(|error| error.to_string())?;
        let text = answer.text().await.map_err(|error| error.to_string())?;
        let answer: Value = serde_json::from_str(&text).map_err(|error| format!("{error}: {text}"))?;
        match answer["status"].as_str() {
            Some("success") => Ok(answer["data"].clone()),
            _ => Err(text),
        }
    }
}

/// Returns the committed configuration with this cluster's addresses, shorter intervals and no Alertmanager.
fn configuration(cluster: &Cluster) -> String {
    let mut text = tools::text("grafana/prometheus.yml");
    let mut replace = |from: &str, to: &str| {
        assert!(text.contains(from), "grafana/prometheus.yml has no {from}");
        text = text.replace(from, to);
    };
    replace(": 5s", ": 1s");
    replace(r#"["127.0.0.1:9093"]"#, "[]");
    replace("rules/*.yml", &tools::file("grafana/rules/*.yml").display().to_string());
    for (node, port) in cluster.nodes().iter().zip([7302, 7312, 7322]) {
        replace(&format!("127.0.0.1:{port}"), &node.admin.to_string());
    }
    text
}
