//! The memory and the threads of the RocksDB stores. Options that are not set are derived from the machine's size.

use std::path::Path;

use super::{Error, OptionValues, units};

const MIB: u64 = 1 << 20;
/// The least default for the cache, and for the write buffers.
const DEFAULT_BYTES_MIN: u64 = 128 * MIB;
/// Larger write buffers would not be used, because a partition flushes them regularly in order to purge its log.
const WRITE_BUFFER_DEFAULT_MAX: u64 = 4096 * MIB;

/// The resources of a machine, or of a container.
#[derive(Clone, Copy, Debug)]
pub(super) struct MachineResources {
    memory_bytes: u64,
    cores: u64,
}

impl MachineResources {
    /// Measures this machine. If its memory is unknown, it counts as a small one.
    pub fn measure() -> MachineResources {
        let cores = std::thread::available_parallelism().map_or(1, |cores| cores.get() as u64);
        MachineResources { memory_bytes: process_memory_limit_bytes().unwrap_or(0), cores }
    }
}

/// `storage.cache`, `storage.write_buffer` and `storage.threads`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct StorageSizes {
    pub cache_bytes: u64,
    pub write_buffer_bytes: u64,
    pub threads: u32,
}

impl StorageSizes {
    pub fn from_options(values: &OptionValues, machine: MachineResources) -> Result<StorageSizes, Error> {
        let configured_size = |key| match values.size_in_bytes(key)? {
            0 => Ok(None),
            1..MIB => Err(values.invalid_value_error(key, "at least 1MiB, or 0B to follow the machine".into())),
            bytes => Ok(Some(bytes)),
        };
        let cache = configured_size("storage.cache")?;
        let write_buffer = configured_size("storage.write_buffer")?;
        let memory_divided_by = |divisor: u64| (machine.memory_bytes / divisor / MIB * MIB).max(DEFAULT_BYTES_MIN);
        let cache_bytes = cache.unwrap_or(memory_divided_by(8).max(write_buffer.unwrap_or(0)));
        let write_buffer_bytes =
            write_buffer.unwrap_or(memory_divided_by(32).min(WRITE_BUFFER_DEFAULT_MAX).min(cache_bytes));
        if write_buffer_bytes > cache_bytes {
            let expected = format!("at most storage.cache, {}", units::format_size(cache_bytes));
            return Err(values.invalid_value_error("storage.write_buffer", expected));
        }
        let threads = match values.integer("storage.threads")? {
            0 => (machine.cores / 2).clamp(2, 32),
            threads => threads,
        };
        Ok(StorageSizes { cache_bytes, write_buffer_bytes, threads: threads as u32 })
    }
}

/// Returns the memory that this process may use: the lowest of the machine's memory, the limits of its control groups,
/// and `RLIMIT_DATA`. Returns `None` on a system without `/proc`, such as macOS.
pub fn process_memory_limit_bytes() -> Option<u64> {
    read_memory_limit(Path::new("/"))
}

fn read_memory_limit(root: &Path) -> Option<u64> {
    let read = |path: &Path| std::fs::read_to_string(root.join(path)).ok();
    let meminfo = read(Path::new("proc/meminfo"))?;
    let kibibytes = meminfo.lines().find_map(|line| line.strip_prefix("MemTotal:")?.trim().strip_suffix(" kB"))?;
    let mut lowest_limit = kibibytes.parse::<u64>().ok()?.saturating_mul(1024);
    let limits = read(Path::new("proc/self/limits")).unwrap_or_default();
    let data_limit =
        limits.lines().find_map(|line| line.strip_prefix("Max data size")?.split_whitespace().next()?.parse().ok());
    lowest_limit = lowest_limit.min(data_limit.unwrap_or(u64::MAX));
    for line in read(Path::new("proc/self/cgroup")).unwrap_or_default().lines() {
        // A line without a controller is cgroup v2. One with the memory controller is cgroup v1.
        let (folder, file, group) = match line.splitn(3, ':').collect::<Vec<_>>()[..] {
            [_, "", group] => ("sys/fs/cgroup", "memory.max", group),
            [_, "memory", group] => ("sys/fs/cgroup/memory", "memory.limit_in_bytes", group),
            _ => continue,
        };
        for group in Path::new(group.trim_start_matches('/')).ancestors() {
            let limit = read(&Path::new(folder).join(group).join(file)).and_then(|text| text.trim().parse().ok());
            lowest_limit = lowest_limit.min(limit.unwrap_or(u64::MAX));
        }
    }
    Some(lowest_limit)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sized(gibibytes: u64, cores: u64, flags: &[&str]) -> Result<(u64, u64, u32), String> {
        let mut values = OptionValues::defaults();
        flags.iter().for_each(|flag| values.set_from_flag(flag).expect("an option"));
        let storage = StorageSizes::from_options(&values, MachineResources { memory_bytes: gibibytes << 30, cores });
        storage.map(|it| (it.cache_bytes / MIB, it.write_buffer_bytes / MIB, it.threads)).map_err(|it| it.to_string())
    }

    #[test]
    fn defaults_follow_the_machine() {
        assert_eq!(sized(0, 1, &[]), Ok((128, 128, 2)));
        assert_eq!(sized(16, 8, &[]), Ok((2048, 512, 4)));
        assert_eq!(sized(512, 128, &[]), Ok((65_536, 4096, 32)));
    }

    #[test]
    fn a_default_never_conflicts_with_a_given_value() {
        assert_eq!(sized(16, 8, &["storage.cache=128MiB", "storage.threads=1"]), Ok((128, 128, 1)));
        assert_eq!(sized(1, 2, &["storage.write_buffer=1GiB"]), Ok((1024, 1024, 2)));
        let conflict = sized(16, 8, &["storage.cache=64MiB", "storage.write_buffer=65MiB"]).expect_err("a conflict");
        assert!(conflict.contains("at most storage.cache, 64MiB"), "{conflict}");
        assert!(sized(16, 8, &["storage.cache=128KiB"]).expect_err("too small").contains("at least 1MiB"));
    }

    #[test]
    fn the_lowest_limit_of_the_process_counts() {
        let root = tempfile::tempdir().expect("a folder");
        let write = |path: &str, text: &str| {
            let path = root.path().join(path);
            std::fs::create_dir_all(path.parent().expect("a parent")).expect("a folder");
            std::fs::write(path, text).expect("a file");
        };
        assert_eq!(read_memory_limit(root.path()), None);
        write("proc/meminfo", "MemTotal:        8000 kB\nMemFree: 1 kB\n");
        write("proc/self/cgroup", "0::/pods/one\n");
        write("sys/fs/cgroup/pods/one/memory.max", "max\n");
        assert_eq!(read_memory_limit(root.path()), Some(8_192_000));
        write("sys/fs/cgroup/pods/memory.max", "5000\n");
        assert_eq!(read_memory_limit(root.path()), Some(5000));
        // With version 1, a container sees its own group at the root, under the path that it has on the host.
        write("proc/self/cgroup", "4:cpu:/docker/one\n3:memory:/docker/one\n");
        write("sys/fs/cgroup/memory/memory.limit_in_bytes", "3000\n");
        assert_eq!(read_memory_limit(root.path()), Some(3000));
        for (limit, expected) in [("unlimited", 3000), ("2000", 2000)] {
            write(
                "proc/self/limits",
                &format!("Max file size  9  9  bytes\nMax data size  {limit}  unlimited  bytes\n"),
            );
            assert_eq!(read_memory_limit(root.path()), Some(expected));
        }
    }
}
