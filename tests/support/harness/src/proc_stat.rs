//! Reads the resource usage of processes from /proc, and measures disks.

use std::collections::HashSet;
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::time::{Duration, Instant};

/// Resources of one process since it started.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Usage {
    /// The peak resident set size.
    pub rss_bytes_max: u64,
    /// The current resident set size.
    pub rss_bytes: u64,
    /// User and system CPU time, in seconds.
    pub cpu_s: f64,
}

/// Returns the total CPU time of some processes, and the largest resident set of any one of them.
#[must_use]
pub fn total(pids: impl IntoIterator<Item = u32>) -> Usage {
    pids.into_iter().map(usage).fold(Usage::default(), |sum, one| Usage {
        rss_bytes_max: sum.rss_bytes_max.max(one.rss_bytes_max),
        rss_bytes: sum.rss_bytes.max(one.rss_bytes),
        cpu_s: sum.cpu_s + one.cpu_s,
    })
}

/// Returns the usage of a process, or zeros if it no longer exists.
#[must_use]
pub fn usage(pid: u32) -> Usage {
    let read = |file: &str| fs::read_to_string(format!("/proc/{pid}/{file}")).unwrap_or_default();
    let status = read("status");
    let stat = read("stat");
    // The process name in parentheses may contain spaces. The times come after it.
    let fields: Vec<&str> = stat.rsplit_once(')').map_or("", |(_, rest)| rest).split_whitespace().collect();
    let ticks = |at: usize| fields.get(at).and_then(|field| field.parse::<f64>().ok()).unwrap_or(0.0);
    Usage {
        rss_bytes_max: number(&status, "VmHWM:") * 1_024,
        rss_bytes: number(&status, "VmRSS:") * 1_024,
        // USER_HZ is 100 on all supported Linux systems.
        cpu_s: (ticks(11) + ticks(12)) / 100.0,
    }
}

/// Returns the CPU time of the whole machine since boot, or zero if it is not available.
#[must_use]
pub fn machine_cpu_s() -> f64 {
    let stat = fs::read_to_string("/proc/stat").unwrap_or_default();
    let fields = stat.lines().next().unwrap_or_default().split_whitespace().skip(1);
    // The fields are user, nice, system, idle, iowait, irq and softirq. Guest time is included in user.
    let ticks = fields.take(7).enumerate().filter(|(at, _)| !matches!(at, 3 | 4));
    ticks.filter_map(|(_, ticks)| ticks.parse::<f64>().ok()).sum::<f64>() / 100.0
}

/// Returns whether every thread of a process is stopped, as after SIGSTOP. Fails if there is no such process.
pub fn stands_still(pid: u32) -> crate::Result<bool> {
    let threads = fs::read_dir(format!("/proc/{pid}/task"))?;
    let state = |stat: &str| stat.rsplit_once(')').and_then(|(_, rest)| rest.trim_start().chars().next());
    // Ignore threads that have exited in the meantime.
    let stats = threads.filter_map(|thread| fs::read_to_string(thread.ok()?.path().join("stat")).ok());
    Ok(stats.into_iter().all(|stat| state(&stat) == Some('T')))
}

fn number(text: &str, label: &str) -> u64 {
    text.lines()
        .find_map(|line| line.strip_prefix(label))
        .and_then(|rest| rest.split_whitespace().next())
        .and_then(|number| number.parse().ok())
        .unwrap_or(0)
}

/// Returns the bytes that all processes have written to a directory's disk since boot, or 0 if that is not available.
///
/// The per-process counter in /proc is not usable: for every small append it counts a whole folio of the page cache,
/// which can be megabytes.
#[must_use]
pub fn disk_written_bytes(directory: &Path) -> u64 {
    let Ok(metadata) = fs::metadata(directory) else { return 0 };
    let device = metadata.dev() as libc::dev_t;
    let place = format!("/sys/dev/block/{}:{}/stat", libc::major(device), libc::minor(device));
    let stat = fs::read_to_string(place).unwrap_or_default();
    // The unit is always 512 bytes, whatever the disk's sector size is.
    stat.split_whitespace().nth(6).and_then(|sectors| sectors.parse::<u64>().ok()).unwrap_or(0) * 512
}

/// Returns the disk space used by the files below a directory. Hard links count once.
#[must_use]
pub fn used_bytes(directory: &Path) -> u64 {
    let (mut bytes, mut seen, mut places) = (0, HashSet::new(), vec![directory.to_path_buf()]);
    while let Some(place) = places.pop() {
        // Ignore files that are removed during the walk.
        for entry in fs::read_dir(&place).into_iter().flatten().flatten() {
            let Ok(metadata) = entry.metadata() else { continue };
            if metadata.is_dir() {
                places.push(entry.path());
            } else if seen.insert((metadata.dev(), metadata.ino())) {
                bytes += metadata.blocks() * 512;
            }
        }
    }
    bytes
}

/// Returns the type of a directory's file system, as /proc/mounts names it.
#[must_use]
pub fn file_system(directory: &Path) -> String {
    let directory = directory.canonicalize().unwrap_or_else(|_| directory.to_path_buf());
    let mounts = fs::read_to_string("/proc/mounts").unwrap_or_default();
    mounts
        .lines()
        .filter_map(|line| {
            let mut fields = line.split_whitespace().skip(1);
            Some((fields.next()?, fields.next()?))
        })
        .filter(|(mount, _)| directory.starts_with(mount))
        .max_by_key(|(mount, _)| mount.len())
        .map_or_else(|| "unknown".to_owned(), |(_, kind)| kind.to_owned())
}

/// Returns the median duration of `fdatasync` over 100 appends of 4 KiB.
pub fn sync_p50(directory: &Path) -> std::io::Result<Duration> {
    use std::io::Write;
    let mut file = tempfile::tempfile_in(directory)?;
    let mut times = Vec::with_capacity(100);
    for _ in 0..100 {
        file.write_all(&[7; 4_096])?;
        let start = Instant::now();
        file.sync_data()?;
        times.push(start.elapsed());
    }
    times.sort_unstable();
    Ok(times[times.len() / 2])
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Fails if the wrong column of /proc is read.
    #[test]
    fn this_process_uses_memory_and_time() {
        let usage = usage(std::process::id());
        assert!(usage.rss_bytes > 1 << 20 && usage.rss_bytes <= usage.rss_bytes_max, "{usage:?}");
        assert!(usage.cpu_s < 600.0, "{usage:?}");
        assert_ne!(file_system(Path::new("/proc/self")), "unknown");
        assert_eq!(file_system(Path::new("/proc/self/fd")), "proc");
        let before = disk_written_bytes(&std::env::temp_dir());
        assert!(sync_p50(&std::env::temp_dir()).unwrap() > Duration::ZERO);
        // A hundred synced appends of 4 KiB, unless the temporary directory has no disk.
        let written = disk_written_bytes(&std::env::temp_dir()) - before;
        assert!(before == 0 || written >= 100 * 4_096, "{written}");
    }

    /// Fails if a hard link counts twice, or a file in a subdirectory does not count.
    #[test]
    fn files_take_their_bytes_once() {
        let directory = tempfile::tempdir().unwrap();
        assert_eq!(used_bytes(directory.path()), 0);
        let below = directory.path().join("below");
        fs::create_dir(&below).unwrap();
        fs::write(below.join("file"), vec![7; 64 << 10]).unwrap();
        let once = used_bytes(directory.path());
        assert!(once >= 64 << 10, "{once}");
        fs::hard_link(below.join("file"), directory.path().join("again")).unwrap();
        assert_eq!(used_bytes(directory.path()), once);
    }
}
