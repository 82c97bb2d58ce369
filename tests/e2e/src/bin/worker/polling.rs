//! A worker that uses only the HTTP calls of docs/reference/http.md. Each slot polls for one job when it is free.

use std::cell::Cell;
use std::time::Duration;

use anyhow::{Result, ensure};
use executor::options::shutdown_signal;
use serde_json::{Value, json};

use crate::Settings;

const RETRY_PAUSE: Duration = Duration::from_millis(100);

pub async fn run(settings: &Settings) -> Result<()> {
    // The HTTP client needs a crypto provider even without TLS.
    #[expect(deprecated, reason = "ring lacks post-quantum algorithms, but builds without cmake")]
    let _ = rustls::crypto::ring::default_provider().install_default();
    let http = reqwest::Client::builder().no_proxy().build()?;
    let worker = Worker { settings, http, name: format!("poller-{}", std::process::id()), stopping: Cell::new(false) };
    let slots = futures::future::try_join_all((0..settings.concurrency).map(|_| worker.run_slot()));
    let stop = async {
        shutdown_signal().await;
        worker.stopping.set(true);
        anyhow::Ok(())
    };
    tokio::try_join!(slots, stop).map(drop)
}

struct Worker<'a> {
    settings: &'a Settings,
    http: reqwest::Client,
    name: String,
    stopping: Cell<bool>,
}

impl Worker<'_> {
    async fn run_slot(&self) -> Result<()> {
        let poll = json!({"executor": self.name, "topics": [self.settings.topic], "max": 1, "wait": "1s"});
        while !self.stopping.get() {
            let answer = self.call("poll", &poll).await?;
            let Some(delivery) = answer["deliveries"].get(0) else { continue };
            if self.stopping.get() {
                self.report(delivery, "release").await?;
            } else {
                self.settings.journal.run_job(delivery["id"].as_str().unwrap_or_default(), self.settings.job).await;
                self.report(delivery, "success").await?;
            }
        }
        Ok(())
    }

    async fn report(&self, delivery: &Value, kind: &str) -> Result<()> {
        let mut outcome = json!({kind: {}});
        for field in ["id", "generation", "attempt", "token", "partition"] {
            outcome[field] = delivery[field].clone();
        }
        let request = json!({"executor": self.name, "outcomes": [outcome]});
        loop {
            let answer = self.call("complete", &request).await?;
            let result = &answer["results"][0];
            if result["verdict"] != "OUTCOME_VERDICT_ERROR" {
                return Ok(());
            }
            ensure!(matches!(result["error"]["status"].as_u64(), Some(429 | 503)), "complete: {result}");
            tokio::time::sleep(RETRY_PAUSE).await;
        }
    }

    async fn call(&self, name: &str, body: &Value) -> Result<Value> {
        let url = format!("{}/v1/namespaces/default/work/{name}", self.settings.endpoint);
        loop {
            let request = self.http.post(&url).header("content-type", "application/json").body(body.to_string());
            let response = request.send().await?;
            let (status, text) = (response.status(), response.text().await?);
            if status.is_success() {
                return Ok(serde_json::from_str(&text)?);
            }
            ensure!(matches!(status.as_u16(), 429 | 503), "{name}: {status} {text}");
            tokio::time::sleep(RETRY_PAUSE).await;
        }
    }
}
