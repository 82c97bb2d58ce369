//! Runs an executor under the control of signals, and reloads the files of the built-in handlers on SIGHUP.

use std::collections::BTreeMap;
use std::io::{self, IsTerminal};
use std::sync::Arc;

use client::Client;
use executor_runtime::{Builder, Delivery, Error, Executor, Handler, Outcome, Summary};
use futures::future::BoxFuture;
use parking_lot::RwLock;
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::sync::Notify;

use crate::options::signals::StopSignals;
use crate::options::{RunOptions, WorkerOptions, shutdown_signal};

/// A SIGHUP listener that replaces the handlers of [`RunOptions`]. Running jobs finish with the handlers that started
/// them.
pub struct Reloader {
    handlers: Arc<ReloadableHandlers>,
    sighup: Signal,
    had_terminal: bool,
}

struct ReloadableHandlers {
    options: WorkerOptions,
    client: Client,
    /// The executor's concurrency, if it was set explicitly. The handler of `gift.send` derives its limits from it.
    concurrency: Option<usize>,
    handlers_by_topic: BTreeMap<String, SwappableHandler>,
}

/// The current handler of a topic.
#[derive(Clone)]
struct SwappableHandler(Arc<RwLock<Arc<dyn Handler>>>);

impl Reloader {
    /// Like [`Reloader::new`], for [`RunOptions`], which has a subset of the flags of [`WorkerOptions`].
    pub fn install(options: &RunOptions, builder: &mut Builder) -> io::Result<Reloader> {
        Reloader::new(options.clone().into(), builder)
    }

    /// Installs the SIGHUP handler, and makes the current handlers of `builder` replaceable. Returns an error if the
    /// operating system rejects the signal handler.
    pub fn new(mut options: WorkerOptions, builder: &mut Builder) -> io::Result<Reloader> {
        let mut handlers_by_topic = BTreeMap::new();
        for (topic, handler) in builder.handlers_mut() {
            let swappable = SwappableHandler(Arc::new(RwLock::new(handler.clone())));
            *handler = Arc::new(swappable.clone());
            handlers_by_topic.insert(topic.clone(), swappable);
        }
        // The metrics port is open already, so a reload must not open it again.
        options.run.metrics = None;
        Ok(Reloader {
            handlers: Arc::new(ReloadableHandlers {
                options,
                client: builder.client(),
                concurrency: builder.explicit_concurrency(),
                handlers_by_topic,
            }),
            sighup: signal(SignalKind::hangup())?,
            had_terminal: io::stderr().is_terminal(),
        })
    }

    /// Runs an executor, and reloads on each SIGHUP. The shutdown begins at the first SIGINT or SIGTERM, when the
    /// terminal of the process has closed, or when `stop` is ready.
    ///
    /// A second signal stops the running jobs and reports them, as [`Builder::drain_timeout`] does. A third one ends
    /// the process at once, with exit code 130.
    pub async fn run(self, executor: Executor, stop: impl Future<Output = ()>) -> Summary {
        let first_signal = Notify::new();
        let second_signal = Notify::new();
        let mut signals = StopSignals::install();
        let count_signals = async {
            for received in [&first_signal, &second_signal] {
                signals.next().await;
                received.notify_one();
            }
            signals.exit_at_next_signal().await
        };
        let shutdown = async {
            tokio::select! {
                () = first_signal.notified() => {}
                () = self.reload_until_terminal_closes() => {}
                () = stop => {}
            }
        };
        tokio::select! {
            // Signals come first, so that no handler starts after one.
            biased;
            never = count_signals => never,
            summary = executor.run_with_interrupt(shutdown, second_signal.notified()) => summary,
        }
    }

    /// Reloads on each SIGHUP. Returns at [`shutdown_signal`], or when the terminal of the process has closed.
    pub async fn until_shutdown(self) {
        tokio::select! {
            () = shutdown_signal() => {}
            () = self.reload_until_terminal_closes() => {}
        }
    }

    async fn reload_until_terminal_closes(mut self) {
        loop {
            self.sighup.recv().await;
            // A terminal that closes sends SIGHUP too. An executor that stayed behind would take work unnoticed.
            if self.had_terminal && !io::stderr().is_terminal() {
                return;
            }
            let handlers = self.handlers.clone();
            let reloaded = tokio::task::spawn_blocking(move || handlers.reload().map_err(|error| error.to_string()));
            match reloaded.await.unwrap_or_else(|panic| Err(panic.to_string())) {
                Ok(()) => tracing::info!("SIGHUP: files are reloaded; --access and --api-key-file need a restart"),
                Err(error) => tracing::error!(error, "SIGHUP: the files are rejected; the previous ones stay in use"),
            }
        }
    }
}

impl ReloadableHandlers {
    /// Replaces all handlers, or none.
    fn reload(&self) -> Result<(), Error> {
        let mut builder = Executor::builder(self.client.clone());
        if let Some(concurrency) = self.concurrency {
            builder = builder.concurrency(concurrency);
        }
        // `None` means that the options select no built-in handler.
        let Some(mut builder) = self.options.with_handlers(builder)? else {
            return Ok(());
        };
        let new_handlers: BTreeMap<_, _> = builder.handlers_mut().drain().collect();
        if !new_handlers.keys().eq(self.handlers_by_topic.keys()) {
            // The error names the option `--gift`, whose file decides which topics have handlers.
            return Err(Error { field: "gift", message: "the topics have changed, which needs a restart".into() });
        }
        for (swappable, handler) in self.handlers_by_topic.values().zip(new_handlers.into_values()) {
            *swappable.0.write() = handler;
        }
        Ok(())
    }
}

impl Handler for SwappableHandler {
    fn handle(&self, delivery: Delivery) -> BoxFuture<'static, Outcome> {
        let handler = self.0.read().clone();
        handler.handle(delivery)
    }
}

#[cfg(test)]
mod tests {
    use axum::http::StatusCode;

    use super::*;

    #[tokio::test]
    async fn a_reload_keeps_the_statuses_to_retry() {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let url = format!("http://{}", listener.local_addr().expect("an address"));
        tokio::spawn(axum::serve(listener, axum::Router::new().fallback(async || StatusCode::GONE)).into_future());
        let options = WorkerOptions::parse(&format!("--topic t --http {url} --retry-status 410")).expect("valid flags");
        let client = Client::builder().endpoints([url]).connect_lazy().expect("a client");
        let mut builder = options.with_handlers(Executor::builder(client)).expect("valid flags").expect("a handler");
        Reloader::new(options, &mut builder).expect("a signal handler").handlers.reload().expect("no files");

        let lease = Some(prost_types::Duration { seconds: 30, nanos: 0 });
        let delivery = Delivery::from_proto(proto::v1::Delivery { lease, ..Default::default() });
        assert_eq!(builder.handlers_mut()["t"].handle(delivery).await, Outcome::retry("HTTP 410 Gone"));
    }
}
