//! Asks for confirmation before an action that cannot be undone.

use std::io::{IsTerminal, Write};

use crate::common::failure::Failure;
use crate::common::output::Format;

/// The option `--yes`.
#[derive(clap::Args, Clone, Copy, Debug)]
pub struct ConfirmOption {
    /// Skips the confirmation. It is also skipped if the environment variable CI is set, except to false or 0.
    #[arg(short, long)]
    yes: bool,
}

impl ConfirmOption {
    pub fn new(yes: bool) -> Self {
        ConfirmOption { yes }
    }

    /// Returns whether a person can see and answer an optional question.
    ///
    /// A terminal alone does not prove that, because a script inherits the terminal that started it. JSON output, a
    /// redirected stream, or running in the background (as under `timeout`) indicates a script.
    pub fn can_prompt_user(self, format: Format) -> bool {
        let is_in_background = rustix::termios::tcgetpgrp(std::io::stdin())
            .is_ok_and(|foreground| foreground != rustix::process::getpgrp());
        !self.is_preapproved()
            && !is_in_background
            && format == Format::Table
            && std::io::stdin().is_terminal()
            && std::io::stdout().is_terminal()
            && std::io::stderr().is_terminal()
    }

    fn is_preapproved(self) -> bool {
        self.yes || is_running_in_ci()
    }

    /// Asks for confirmation on a terminal, and fails if there is no terminal. `action` names the action, as in
    /// "removing node 3".
    pub fn require_confirmation(self, action: &str) -> Result<(), Failure> {
        if self.is_preapproved() {
            return Ok(());
        }
        // The arguments are the option at fault, the message, and a hint at what to run instead.
        let usage_error = |message: &str| Err(Failure::usage("--yes", message, "the same with --yes"));
        if !std::io::stdin().is_terminal() {
            return usage_error(&format!("{action} cannot be undone, and there is no terminal to confirm it"));
        }
        match prompt_yes_or_no(&format!("{action} cannot be undone. "))? {
            true => Ok(()),
            false => usage_error("not confirmed, nothing was done"),
        }
    }
}

/// Returns whether the variable `CI` says so. Most services set it to `true`, but some to their own name.
fn is_running_in_ci() -> bool {
    let value = std::env::var("CI").unwrap_or_default();
    !matches!(value.trim().to_ascii_lowercase().as_str(), "" | "0" | "false" | "no" | "off")
}

/// Prints `text`, and reads the answer from standard input.
pub fn prompt_yes_or_no(text: &str) -> std::io::Result<bool> {
    let question = format!("{text}Continue? [y/N] ");
    // A redirected stderr must not hide the question. It is then written to the terminal of stdin, or to stderr after
    // all if stdin is read-only.
    if std::io::stderr().is_terminal() || rustix::io::write(std::io::stdin(), question.as_bytes()).is_err() {
        write!(std::io::stderr(), "{question}")?;
    }
    let mut answer = String::new();
    std::io::stdin().read_line(&mut answer)?;
    Ok(matches!(answer.trim(), "y" | "Y" | "yes"))
}
