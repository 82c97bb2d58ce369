//! Kills, pauses and resumes nodes, and detects nodes that have exited.

use std::time::Duration;

use super::Cluster;
use crate::{Error, Result, proc_stat};

impl Cluster {
    /// Sends SIGKILL, and waits until the process has exited.
    pub fn kill(&mut self, id: u64) -> Result<()> {
        match self.node_mut(id).process.take() {
            Some(mut process) => process.kill(),
            None => Ok(()),
        }
    }

    /// Sends SIGKILL to all nodes at once, and waits until they have exited.
    pub fn kill_all(&mut self) -> Result<()> {
        for id in self.ids() {
            self.signal(id, libc::SIGKILL)?;
        }
        self.ids().into_iter().try_for_each(|id| self.kill(id))
    }

    /// Sends SIGTERM, and waits until the process has exited. Fails if that takes more than 20 s.
    pub fn terminate(&mut self, id: u64) -> Result<()> {
        match self.node_mut(id).process.take() {
            Some(mut process) => process.terminate(Duration::from_secs(20)).map(|_| ()),
            None => Ok(()),
        }
    }

    /// Stops a node's process, which simulates a long pause.
    pub fn pause(&mut self, id: u64) -> Result<()> {
        self.signal(id, libc::SIGSTOP)
    }

    /// Sends SIGCONT.
    pub fn resume(&mut self, id: u64) -> Result<()> {
        self.signal(id, libc::SIGCONT)
    }

    pub(super) fn signal(&mut self, id: u64, signal: i32) -> Result<()> {
        match &mut self.node_mut(id).process {
            Some(process) => process.signal(signal),
            None => Ok(()),
        }
    }

    /// Returns whether a node's process has exited by itself. If so, the node counts as not running from now on.
    pub fn has_ended(&mut self, id: u64) -> Result<bool> {
        let process = &mut self.node_mut(id).process;
        let ended = match process {
            Some(running) => running.exited()?.is_some(),
            None => false,
        };
        if ended {
            *process = None;
        }
        Ok(ended)
    }

    /// Returns whether every thread of a node is stopped, as after SIGSTOP. Fails if the node is not running.
    pub fn stands_still(&self, id: u64) -> Result<bool> {
        let pid = self.node(id).pid().ok_or_else(|| Error(format!("node {id} does not run")))?;
        proc_stat::stands_still(pid)
    }

    /// Fails if a node has exited unexpectedly. The error includes the end of its log.
    pub fn none_exited(&mut self) -> Result<()> {
        for node in &mut self.nodes {
            let Some(process) = &mut node.process else {
                continue;
            };
            if let Some(status) = process.exited()? {
                return Err(Error(format!("node {} exited, {status}:\n{}", node.id, process.log_tail(25))));
            }
        }
        Ok(())
    }
}
