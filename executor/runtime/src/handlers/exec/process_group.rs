//! Stops a command together with the processes that it started.

use std::io;
use std::process::ExitStatus;
use std::time::Duration;

use rustix::process::{Pid, Signal, WaitOptions, kill_process_group, test_kill_process_group, waitpgid};
use tokio::process::Child;

/// The interval at which a group that got a signal is checked for remaining processes.
const EXIT_POLL_INTERVAL: Duration = Duration::from_millis(20);
/// How long to wait after SIGKILL. A zombie that no parent reaps, or a process that hangs in the kernel, stays longer.
const KILL_WAIT: Duration = Duration::from_secs(1);

/// The interval at which the processes that a command has left running are checked, and reaped if they have ended.
const REAP_INTERVAL: Duration = Duration::from_secs(1);

/// A command that leads its own process group. Dropping it before the command has ended kills the group.
pub(super) struct ProcessGroup {
    leader: Child,
    /// `None` once the group needs no more signals. Its id may then be reused.
    id: Option<Pid>,
}

impl ProcessGroup {
    pub fn new(leader: Child) -> Self {
        let id = leader.id().and_then(|id| i32::try_from(id).ok()).and_then(Pid::from_raw);
        ProcessGroup { leader, id }
    }

    /// Waits for the command. Processes that it leaves behind keep running.
    pub async fn wait(&mut self) -> io::Result<ExitStatus> {
        let status = self.leader.wait().await;
        if let Some(id) = self.id.take().filter(|id| reap_and_check_for_children(*id)) {
            tokio::spawn(async move {
                while reap_and_check_for_children(id) {
                    tokio::time::sleep(REAP_INTERVAL).await;
                }
            });
        }
        status
    }

    /// Sends SIGTERM to the group, and SIGKILL if any process is left after `grace`. Returns when the group is dead.
    pub async fn terminate(mut self, grace: Duration) {
        let Some(id) = self.id else { return };
        for (signal, wait) in [(Signal::TERM, grace), (Signal::KILL, KILL_WAIT)] {
            let _ = kill_process_group(id, signal);
            if tokio::time::timeout(wait, self.wait_until_all_exited(id)).await.is_ok() {
                break;
            }
        }
        self.id = None;
        if let Ok(None) = self.leader.try_wait() {
            tracing::warn!(pid = self.leader.id(), "a command has not exited after SIGKILL, and is abandoned");
        }
    }

    async fn wait_until_all_exited(&mut self, id: Pid) {
        let _ = self.leader.wait().await;
        // A shell exits at once, while the program that it started may still be cleaning up.
        while reap_and_check_for_children(id) || test_kill_process_group(id).is_ok() {
            tokio::time::sleep(EXIT_POLL_INTERVAL).await;
        }
    }
}

/// Reaps the ended processes of a group whose leader is gone, and returns whether this process has further children in
/// it. It has some only if it inherits orphans, as the first process of a container does.
fn reap_and_check_for_children(group: Pid) -> bool {
    loop {
        match waitpgid(group, WaitOptions::NOHANG) {
            Ok(Some(_)) => {}
            Ok(None) => return true,
            Err(_) => return false,
        }
    }
}

impl Drop for ProcessGroup {
    fn drop(&mut self) {
        if let Some(id) = self.id {
            // This fails only if the group has just ended.
            let _ = kill_process_group(id, Signal::KILL);
        }
    }
}
