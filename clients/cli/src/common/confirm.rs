//! Asks for confirmation before an action that cannot be undone.

use std::fs::File;
use std::io::{BufRead, BufReader, IsTerminal, Write};
use std::os::fd::AsFd;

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
        match is_confirmed(&format!("{what} cannot be undone. "), std::io::stdin().lock())? {
            true => Ok(()),
            false => refuse("not confirmed, nothing was done"),
        }
    }

    /// Prints `text` and asks for confirmation, or returns `None` if that is skipped or there is no terminal. If
    /// standard input is a pipe, as for `--file -`, the answer comes from the terminal of standard error.
    pub fn on_terminal(self, text: &str) -> Result<Option<bool>, Failure> {
        Ok(if self.is_interactive() {
            Some(is_confirmed(text, std::io::stdin().lock())?)
        } else if !self.is_given() && std::io::stderr().is_terminal() {
            let terminal = File::from(std::io::stderr().as_fd().try_clone_to_owned()?);
            // After `2>/dev/tty` it is open only for writing.
            is_confirmed(text, BufReader::new(terminal)).ok()
        } else {
            None
        })
    }
}

fn is_confirmed(text: &str, mut input: impl BufRead) -> std::io::Result<bool> {
    write!(std::io::stderr(), "{text}Continue? [y/N] ")?;
    let mut answer = String::new();
    input.read_line(&mut answer)?;
    Ok(matches!(answer.trim(), "y" | "Y" | "yes"))
}
