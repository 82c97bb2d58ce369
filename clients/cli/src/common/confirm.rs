//! Asks for confirmation before an action that cannot be undone.

use std::io::{BufRead, IsTerminal, Write};

use crate::common::failure::Failure;

/// The option `--yes`.
#[derive(clap::Args, Clone, Copy, Debug)]
pub struct Confirm {
    /// Skips the confirmation. It is also skipped if the environment variable CI is set.
    #[arg(short, long)]
    yes: bool,
}

impl Confirm {
    pub fn new(yes: bool) -> Self {
        Confirm { yes }
    }

    /// Returns whether [`ask`](Self::ask) would wait for an answer.
    pub fn is_interactive(self) -> bool {
        !self.is_given() && std::io::stdin().is_terminal()
    }

    fn is_given(self) -> bool {
        self.yes || std::env::var_os("CI").is_some()
    }

    /// Asks for confirmation on a terminal, and fails if there is no terminal. `what` names the action, as in "removing
    /// node 3".
    pub fn ask(self, what: &str) -> Result<(), Failure> {
        if self.is_given() {
            return Ok(());
        }
        let refuse = |message: &str| Err(Failure::usage("--yes", message, "the same with --yes"));
        if !std::io::stdin().is_terminal() {
            return refuse(&format!("{what} cannot be undone, and there is no terminal to confirm it"));
        }
        let mut stderr = std::io::stderr();
        write!(stderr, "{what} cannot be undone. Continue? [y/N] ")?;
        stderr.flush()?;
        let mut answer = String::new();
        std::io::stdin().lock().read_line(&mut answer)?;
        match answer.trim() {
            "y" | "Y" | "yes" => Ok(()),
            _ => refuse("not confirmed, nothing was done"),
        }
    }
}
