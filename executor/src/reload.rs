//! Reloads the files of the built-in handlers on SIGHUP.

use std::collections::BTreeMap;
use std::io::{self, IsTerminal};
use std::sync::{Arc, PoisonError, RwLock};

use client::Client;
use futures::future::BoxFuture;
use tokio::signal::unix::{Signal, SignalKind, signal};

use crate::builder::{Builder, Error};
use crate::options::{RunOptions, shutdown_signal};
use crate::{Delivery, Executor, Handler, Outcome};

/// A SIGHUP listener that replaces the handlers of [`RunOptions`]. Running jobs finish with the handlers that started
/// them.
pub struct Reloader {
    handlers: Arc<Handlers>,
    hangup: Signal,
    had_terminal: bool,
}

struct Handlers {
    options: RunOptions,
    client: Client,
    slots: BTreeMap<String, Slot>,
}

/// The current handler of a topic.
#[derive(Clone)]
struct Slot(Arc<RwLock<Arc<dyn Handler>>>);

impl Reloader {
    /// Installs the SIGHUP handler, and makes the current handlers of `builder` replaceable. Returns an error if the
    /// operating system rejects the signal handler.
    pub fn install(options: &RunOptions, builder: &mut Builder) -> io::Result<Reloader> {
        let mut slots = BTreeMap::new();
        for (topic, handler) in builder.handlers_mut() {
            let slot = Slot(Arc::new(RwLock::new(handler.clone())));
            *handler = Arc::new(slot.clone());
            slots.insert(topic.clone(), slot);
        }
        // The metrics port is open already.
        let options = RunOptions { metrics: None, ..options.clone() };
        Ok(Reloader {
            handlers: Arc::new(Handlers { options, client: builder.client(), slots }),
            hangup: signal(SignalKind::hangup())?,
            had_terminal: io::stderr().is_terminal(),
        })
    }

    /// Reloads on each SIGHUP. Returns at [`shutdown_signal`], or when the terminal of the process has closed.
    pub async fn until_shutdown(self) {
        tokio::select! {
            () = shutdown_signal() => {}
            () = self.until_terminal_closes() => {}
        }
    }

    async fn until_terminal_closes(mut self) {
        loop {
            self.hangup.recv().await;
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

impl Handlers {
    /// Replaces all handlers, or none.
    fn reload(&self) -> Result<(), Error> {
        let Some(mut builder) = self.options.with_handlers(Executor::builder(self.client.clone()))? else {
            return Ok(());
        };
        let fresh: BTreeMap<_, _> = builder.handlers_mut().drain().collect();
        if !fresh.keys().eq(self.slots.keys()) {
            return Err(Error { field: "gift", message: "the topics have changed, which needs a restart".into() });
        }
        for (slot, handler) in self.slots.values().zip(fresh.into_values()) {
            *slot.0.write().unwrap_or_else(PoisonError::into_inner) = handler;
        }
        Ok(())
    }
}

impl Handler for Slot {
    fn handle(&self, delivery: Delivery) -> BoxFuture<'static, Outcome> {
        let handler = self.0.read().unwrap_or_else(PoisonError::into_inner).clone();
        handler.handle(delivery)
    }
}
