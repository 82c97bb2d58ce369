//! Child processes that are killed when this process ends, however it ends.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::fs::File;
use std::os::fd::OwnedFd;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStdin, ChildStdout, Command, ExitStatus, Stdio};
use std::sync::OnceLock;
use std::sync::mpsc;
use std::time::{Duration, Instant};

use parking_lot::{Mutex, MutexGuard};

use crate::{Error, Result, proc_stat};

const STOPS_WITHIN: Duration = Duration::from_secs(30);

/// A running child. Dropping it kills it and waits.
#[derive(Debug)]
pub struct Process {
    child: Child,
    name: String,
    log: PathBuf,
    exited: Option<ExitStatus>,
}

/// A program to start.
#[derive(Clone, Debug)]
pub struct Program {
    /// The name in error messages.
    pub name: String,
    pub binary: PathBuf,
    pub arguments: Vec<OsString>,
    /// Additional environment variables.
    pub environment: Vec<(String, String)>,
    /// The file to which standard error is appended, and standard output too unless it is piped.
    pub log: PathBuf,
    /// Whether to pipe standard input and output to this process.
    pub piped: bool,
}

impl Process {
    /// Starts a program.
    pub fn start(program: Program) -> Result<Self> {
        let log = File::options().create(true).append(true).open(&program.log)?;
        Self::start_with_output(program, log.into())
    }

    /// Starts a program that writes to `log` instead of its log file.
    pub(crate) fn start_with_output(program: Program, log: OwnedFd) -> Result<Self> {
        let mut command = Command::new(&program.binary);
        command.args(&program.arguments);
        command.envs(program.environment.iter().cloned());
        command.stderr(log.try_clone()?);
        if program.piped {
            command.stdin(Stdio::piped()).stdout(Stdio::piped());
        } else {
            command.stdin(Stdio::null()).stdout(log);
        }
        let child =
            spawn(command).map_err(|error| Error(format!("cannot start {}: {error}", program.binary.display())))?;
        started().insert(child.id(), program.name.clone());
        Ok(Self { child, name: program.name, log: program.log, exited: None })
    }

    #[must_use]
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Fails if the process has exited. The error includes the end of its log.
    pub fn ensure_running(&mut self) -> Result<()> {
        match self.exited()? {
            Some(status) => Err(Error(format!("{} exited, {status}: {}", self.name, self.log_tail(5)))),
            None => Ok(()),
        }
    }

    #[must_use]
    pub fn pid(&self) -> u32 {
        self.child.id()
    }

    /// Takes the pipes of a piped program. Later calls return `None`.
    pub fn pipes(&mut self) -> Option<(ChildStdin, ChildStdout)> {
        Some((self.child.stdin.take()?, self.child.stdout.take()?))
    }

    /// Returns the exit status, or `None` if the process is still running.
    pub fn exited(&mut self) -> Result<Option<ExitStatus>> {
        if self.exited.is_none() {
            self.exited = self.child.try_wait()?;
            if self.exited.is_some() {
                started().remove(&self.child.id());
            }
        }
        Ok(self.exited)
    }

    /// Sends a signal, unless the process has exited. With SIGSTOP, also waits until the process has stopped.
    pub fn signal(&mut self, signal: i32) -> Result<()> {
        if self.exited()?.is_some() {
            return Ok(());
        }
        let pid = libc::pid_t::try_from(self.child.id()).map_err(|_| Error::new("a process id beyond pid_t"))?;
        #[expect(
            unsafe_code,
            reason = "kill has no safe form in std; the child has not been waited for, so its id is its own"
        )]
        let sent = unsafe { libc::kill(pid, signal) };
        if sent != 0 {
            return Err(Error(format!("signal {signal} to {}: {}", self.name, std::io::Error::last_os_error())));
        }
        // One thread handles the signal and then stops the others, which can answer requests until then.
        let deadline = Instant::now() + STOPS_WITHIN;
        while signal == libc::SIGSTOP && self.exited()?.is_none() && !proc_stat::stands_still(self.pid())? {
            if Instant::now() >= deadline {
                return Err(Error(format!("{} was not paused within {STOPS_WITHIN:?}", self.name)));
            }
            std::thread::sleep(Duration::from_millis(1));
        }
        Ok(())
    }

    /// Sends SIGKILL, and waits until the process has exited.
    pub fn kill(&mut self) -> Result<()> {
        if self.exited.is_none() {
            // This also kills a stopped process.
            drop(self.child.kill());
            self.exited = Some(self.child.wait()?);
            started().remove(&self.child.id());
        }
        Ok(())
    }

    /// Sends SIGTERM, and waits until the process has exited. After `within`, kills it and fails.
    pub fn terminate(&mut self, within: Duration) -> Result<ExitStatus> {
        self.signal(libc::SIGTERM)?;
        let deadline = Instant::now() + within;
        loop {
            if let Some(status) = self.exited()? {
                return Ok(status);
            }
            if Instant::now() >= deadline {
                self.kill()?;
                return Err(Error(format!("{} did not stop within {within:?}", self.name)));
            }
            std::thread::sleep(Duration::from_millis(10));
        }
    }

    /// Returns the last lines of its log.
    #[must_use]
    pub fn log_tail(&self, lines: usize) -> String {
        tail(&self.log, lines)
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        if self.exited.is_none() && is_profiled() {
            drop(self.terminate(Duration::from_secs(30)));
        }
        drop(self.kill());
    }
}

/// Returns whether the programs were built for profiling or coverage. Such builds write their counters on exit, so they
/// must not be killed.
pub(crate) fn is_profiled() -> bool {
    std::env::var_os("LLVM_PROFILE_FILE").is_some()
}

/// Returns the names of the children that are not known to have exited, in order of process id.
#[must_use]
pub fn running() -> Vec<String> {
    started().values().cloned().collect()
}

fn started() -> MutexGuard<'static, BTreeMap<u32, String>> {
    static STARTED: Mutex<BTreeMap<u32, String>> = Mutex::new(BTreeMap::new());
    STARTED.lock()
}

/// Returns the last lines of a file, or an empty string if it cannot be read.
#[must_use]
pub fn tail(file: &Path, lines: usize) -> String {
    let text = std::fs::read(file).unwrap_or_default();
    let text = String::from_utf8_lossy(&text);
    let all: Vec<&str> = text.lines().collect();
    all[all.len().saturating_sub(lines)..].join("\n")
}

/// Asks the kernel to kill this process when its parent dies. Only Linux can, so elsewhere a killed parent leaves its
/// children running.
fn die_with_parent() -> std::io::Result<()> {
    #[cfg(target_os = "linux")]
    {
        #[expect(unsafe_code, reason = "prctl with two integers, async-signal-safe")]
        let set = unsafe { libc::prctl(libc::PR_SET_PDEATHSIG, libc::SIGKILL) };
        if set != 0 {
            return Err(std::io::Error::last_os_error());
        }
    }
    Ok(())
}

type Job = (Command, mpsc::Sender<std::io::Result<Child>>);

/// Starts a command whose process the kernel kills when this process dies.
///
/// The death signal is sent when the *thread* that started the child ends. All children are therefore started from one
/// thread that never ends.
fn spawn(mut command: Command) -> std::io::Result<Child> {
    static SPAWNER: OnceLock<mpsc::Sender<Job>> = OnceLock::new();
    let parent = std::process::id();
    let hook = move || {
        die_with_parent()?;
        // The parent may have died before the call above.
        if std::os::unix::process::parent_id() != parent {
            return Err(std::io::Error::from_raw_os_error(libc::ESRCH));
        }
        Ok(())
    };
    #[expect(unsafe_code, reason = "the hook calls only async-signal-safe functions and does not allocate")]
    unsafe {
        command.pre_exec(hook);
    }
    let spawner = SPAWNER.get_or_init(|| {
        let (jobs, inbox) = mpsc::channel::<Job>();
        std::thread::spawn(move || {
            for (mut command, reply) in inbox {
                drop(reply.send(command.spawn()));
            }
        });
        jobs
    });
    let (reply, answer) = mpsc::channel();
    let gone = || std::io::Error::other("the spawning thread is gone");
    spawner.send((command, reply)).map_err(|_| gone())?;
    answer.recv().map_err(|_| gone())?
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sleeper(directory: &Path) -> Process {
        Process::start(Program {
            name: "sleeper".into(),
            binary: "/bin/sleep".into(),
            arguments: vec!["600".into()],
            environment: Vec::new(),
            log: directory.join("log"),
            piped: false,
        })
        .unwrap()
    }

    fn is_there(pid: u32) -> bool {
        Path::new(&format!("/proc/{pid}")).exists()
    }

    /// Fails if dropping does not kill the process, or does not wait for it.
    #[test]
    fn nothing_is_left_after_a_drop_or_a_panic() {
        let directory = tempfile::tempdir().unwrap();
        let process = sleeper(directory.path());
        let pid = process.pid();
        assert!(is_there(pid));
        drop(process);
        assert!(!is_there(pid));

        let process = sleeper(directory.path());
        let pid = process.pid();
        let panicked = std::panic::catch_unwind(std::panic::AssertUnwindSafe(move || {
            let _held = process;
            panic!("on purpose");
        }));
        assert!(panicked.is_err());
        assert!(!is_there(pid));
    }

    #[test]
    fn a_stopped_process_is_killed() {
        let directory = tempfile::tempdir().unwrap();
        let mut process = sleeper(directory.path());
        process.signal(libc::SIGSTOP).unwrap();
        assert!(proc_stat::stands_still(process.pid()).unwrap());
        process.kill().unwrap();
        assert!(!is_there(process.pid()));
        // Signalling a process that has exited does nothing.
        process.signal(libc::SIGCONT).unwrap();
    }
}
