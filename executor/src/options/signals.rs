//! The signals that stop an executor.

use tokio::signal::unix::{Signal, SignalKind, signal};

/// The exit code of a process that a signal ends before it has reported its work.
const EXIT_CODE_INTERRUPTED: i32 = 130;

/// Completes at the first SIGINT or SIGTERM. A second signal ends the process at once, with exit code 130.
pub async fn shutdown_signal() {
    let mut signals = StopSignals::install();
    signals.next().await;
    tokio::spawn(signals.exit_at_next_signal());
}

/// A listener for SIGINT and SIGTERM, in this order. `None` if the handlers could not be installed.
pub(crate) struct StopSignals(Option<(Signal, Signal)>);

impl StopSignals {
    pub fn install() -> Self {
        StopSignals(signal(SignalKind::interrupt()).ok().zip(signal(SignalKind::terminate()).ok()))
    }

    pub async fn next(&mut self) {
        let Some((interrupt, terminate)) = &mut self.0 else {
            // Without signal handlers, a signal ends the process. Its leases expire, and the triggers are redelivered.
            return std::future::pending().await;
        };
        tokio::select! {
            _ = interrupt.recv() => {}
            _ = terminate.recv() => {}
        }
    }

    pub async fn exit_at_next_signal(mut self) -> ! {
        self.next().await;
        #[cfg(feature = "cli")]
        logging::flush();
        std::process::exit(EXIT_CODE_INTERRUPTED)
    }
}
