//! Thread dumps, to diagnose a node that is stuck.

use std::fmt::Write;
use std::path::Path;
use std::process::{Command, Stdio};
use std::{fs, io};

use crate::cluster::Cluster;

/// The time limit of gdb for one process. It never ends by itself if a thread is blocked in the kernel.
const GDB_LIMIT: &str = "120s";
/// Linux reports CPU time in hundredths of a second.
const TICK_MS: u64 = 10;

/// Returns the id and the thread dump of each running node. Blocks while gdb runs.
pub fn of_nodes(cluster: &Cluster) -> Vec<(u64, String)> {
    let running = cluster.nodes().iter().filter_map(|node| Some((node.id, node.pid()?)));
    // gdb stops a node, and the others would react to that. So /proc is read first for all of them.
    let states: Vec<_> = running.map(|(id, pid)| (id, pid, states(pid))).collect();
    states.into_iter().map(|(id, pid, states)| (id, format!("{states}\n{}", backtraces(pid)))).collect()
}

/// Returns the name, state, CPU time and kernel stack of each thread of a process.
fn states(pid: u32) -> String {
    let threads = match fs::read_dir(format!("/proc/{pid}/task")) {
        Ok(threads) => threads,
        Err(error) => return format!("cannot list the threads of process {pid}: {error}\n"),
    };
    let mut text = String::new();
    for thread in threads.flatten() {
        let (id, directory) = (thread.file_name(), thread.path());
        let stat = read(&directory, "stat");
        let _ = writeln!(text, "thread {} {}", id.display(), summary(&stat).unwrap_or(stat));
        for file in ["wchan", "syscall", "stack"] {
            let _ = writeln!(text, "  {file}: {}", read(&directory, file).replace('\n', "\n    "));
        }
    }
    text
}

/// Returns the text of a file, or the reason why it cannot be read: `stack` needs root, and some kernels lack it.
fn read(directory: &Path, file: &str) -> String {
    fs::read_to_string(directory.join(file)).map_or_else(|error| format!("({error})"), |text| text.trim().to_owned())
}

/// Extracts the name, state and CPU time from the `stat` file of a thread. See proc_pid_stat(5).
fn summary(stat: &str) -> Option<String> {
    // The name may contain spaces and parentheses.
    let (name, rest) = stat.split_once('(')?.1.rsplit_once(')')?;
    let fields: Vec<&str> = rest.split_whitespace().collect();
    let cpu_ms = |index: usize| Some(fields.get(index)?.parse::<u64>().ok()? * TICK_MS);
    Some(format!("{name:?}: state {}, user {} ms, system {} ms", fields.first()?, cpu_ms(11)?, cpu_ms(12)?))
}

/// Returns gdb's backtraces of all threads, or the reason why there are none.
fn backtraces(pid: u32) -> String {
    let run = || -> io::Result<String> {
        let output = Command::new("timeout")
            .args(["--signal=KILL", GDB_LIMIT, "gdb", "-nx", "-batch", "-iex", "set debuginfod enabled off"])
            .args(["-p", &pid.to_string(), "-ex", "set print frame-arguments none", "-ex", "thread apply all bt"])
            .stdin(Stdio::null())
            .output()?;
        let (out, error) = (String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr));
        Ok(format!("gdb ({}):\n{out}{error}", output.status))
    };
    run().unwrap_or_else(|error| format!("cannot run gdb: {error}\n"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_with_parentheses_does_not_shift_the_fields() {
        let stat = "17 (a) b) D 1 17 17 0 -1 4194304 90 0 0 0 123 4 0 0 20 0 9";
        assert_eq!(summary(stat).unwrap(), r#""a) b": state D, user 1230 ms, system 40 ms"#);
    }

    #[test]
    fn a_process_is_dumped_with_or_without_gdb() {
        let mut child = Command::new("cat").stdin(Stdio::piped()).spawn().unwrap();
        let (states, backtraces) = (states(child.id()), backtraces(child.id()));
        child.kill().unwrap();
        child.wait().unwrap();
        assert!(states.starts_with(&format!("thread {} ", child.id())) && states.contains("  stack: "), "{states}");
        assert!(backtraces.contains("gdb"), "{backtraces}");
    }
}
