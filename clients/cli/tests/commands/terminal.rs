//! Runs the program on pseudo-terminals.

#![cfg(target_os = "linux")]

use std::fs::File;
use std::io::{BufRead, BufReader, Write};
use std::process::{Command, Output};

/// The stream that is not on a terminal.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Redirected {
    Nothing,
    Stdin,
    Stdout,
    Stderr,
}

/// Runs a command for which `typed` waits on the terminal. The output includes what the terminals show.
pub fn run(command: &mut Command, typed: &str, redirected: Redirected) -> Output {
    let [mut stdin, stdout, stderr] = [open(), open(), open()];
    writeln!(stdin, "{typed}").expect("typed");
    if redirected != Redirected::Stdin {
        command.stdin(stdin);
    }
    if redirected != Redirected::Stdout {
        command.stdout(stdout.try_clone().expect("a copy"));
    }
    if redirected != Redirected::Stderr {
        command.stderr(stderr.try_clone().expect("a copy"));
    }
    let mut output = command.env("NO_COLOR", "1").output().expect("it starts");
    output.stdout.extend(shown(stdout));
    output.stderr.extend(shown(stderr));
    output
}

/// A new pseudo-terminal echoes what is written to it, so one side serves for both writing and reading.
fn open() -> File {
    File::options().read(true).write(true).open("/dev/ptmx").expect("a terminal")
}

fn shown(mut terminal: File) -> Vec<u8> {
    const END: &str = "end of the output";
    writeln!(terminal, "\n{END}").expect("written");
    let lines = BufReader::new(terminal).lines().map(|line| line.expect("text"));
    lines.take_while(|line| line != END).collect::<Vec<_>>().join("\n").into_bytes()
}

/// Runs a line of the shell on a controlling terminal, with the environment of `command`, and types "n". `$COMMAND`
/// stands for the command. Returns what the terminal shows.
pub fn run_in_shell(command: &Command, line: &str) -> String {
    let words: Vec<_> = std::iter::once(command.get_program()).chain(command.get_args()).collect();
    let mut shell = Command::new("/bin/sh");
    shell.env_clear().envs(command.get_envs().filter_map(|(name, value)| Some((name, value?))));
    shell.env("PATH", "/usr/bin:/bin").env("COMMAND", words.join(std::ffi::OsStr::new(" ")));
    let output = shell.args(["-c", r#"echo n | script --quiet --command "$0" /dev/null"#, line]).output();
    String::from_utf8_lossy(&output.expect("it starts").stdout).into_owned()
}
