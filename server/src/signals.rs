//! The signals of `bosingakd`: SIGINT and SIGTERM stop it, and SIGHUP reloads files, such as certificates and API keys.

use std::io::{self, IsTerminal};

use tokio::signal::unix::{Signal, SignalKind, signal};

use crate::start::Server;

/// The signal handlers of the process.
pub struct Signals {
    interrupt: Signal,
    terminate: Signal,
    hangup: Signal,
    had_terminal: bool,
}

impl Signals {
    /// Installs the handlers.
    pub fn install() -> io::Result<Signals> {
        Ok(Signals {
            interrupt: signal(SignalKind::interrupt())?,
            terminate: signal(SignalKind::terminate())?,
            hangup: signal(SignalKind::hangup())?,
            had_terminal: io::stderr().is_terminal(),
        })
    }

    /// Returns when the process must stop. Until then, each SIGHUP reloads the files of `servers`.
    pub async fn wait_for_stop(&mut self, servers: &[Server]) {
        loop {
            tokio::select! {
                _ = self.interrupt.recv() => return,
                _ = self.terminate.recv() => return,
                _ = self.hangup.recv() => {}
            }
            // A closing terminal also sends SIGHUP, and its foreground programs must then stop.
            if self.had_terminal && !io::stderr().is_terminal() {
                return;
            }
            servers.iter().for_each(Server::reload_files);
        }
    }
}
