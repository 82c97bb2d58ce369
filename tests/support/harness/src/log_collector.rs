//! A process that copies the output of programs from a pipe to a file, as journald or a container runtime does.

use std::fs::File;
use std::io::{ErrorKind, Write};
use std::os::fd::{AsRawFd, OwnedFd};
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;

use crate::process::{Process, Program};
use crate::{Error, Result};

/// A running collector. Dropping it kills it.
#[derive(Debug)]
pub struct LogCollector {
    process: Process,
    pipe: OwnedFd,
}

impl LogCollector {
    /// Starts a collector that appends to `log`.
    pub fn start(log: &Path) -> Result<Self> {
        let mut process = Process::start(Program {
            name: "log collector".into(),
            binary: "sh".into(),
            arguments: vec!["-c".into(), "exec cat >&2".into()],
            environment: Vec::new(),
            log: log.into(),
            piped: true,
        })?;
        let (input, _) = process.pipes().ok_or_else(|| Error::new("the log collector has no pipe"))?;
        Ok(Self { process, pipe: input.into() })
    }

    /// Starts a program whose output goes to this collector.
    pub fn start_program(&self, program: Program) -> Result<Process> {
        Process::start_with_output(program, self.pipe.try_clone()?)
    }

    /// Stops reading and fills the pipe, so that the next write of a program blocks.
    pub fn stall(&mut self) -> Result<()> {
        self.process.signal(libc::SIGSTOP)?;
        // A duplicate of the descriptor would share the flag with the programs, so open the pipe again.
        let path = format!("/proc/self/fd/{}", self.pipe.as_raw_fd());
        let mut pipe = File::options().write(true).custom_flags(libc::O_NONBLOCK).open(path)?;
        loop {
            match pipe.write_all(b" ") {
                Err(error) if error.kind() == ErrorKind::WouldBlock => return Ok(()),
                result => result?,
            }
        }
    }

    /// Ends a stall.
    pub fn resume(&mut self) -> Result<()> {
        self.process.signal(libc::SIGCONT)
    }
}
