//! Configures jemalloc for a node that has little memory.
//!
//! Threads allocate from several arenas, and each arena keeps the memory that was freed in it. Under large requests
//! that raises a node's peak. One arena avoids it, but threads would wait for each other on a large machine.

use std::os::unix::process::CommandExt;
use std::process::Command;

const JEMALLOC_VARIABLE: &str = "MALLOC_CONF";
/// One arena, which unmaps freed memory: a limit on the data size also counts pages that are not resident.
const LOW_MEMORY_SETTINGS: &str = "narenas:1,retain:false";
const LOW_MEMORY_BYTES_MAX: u64 = 2 << 30;

/// Replaces the process with one that uses the low-memory settings, if it has little memory and the operator has not
/// chosen others. jemalloc reads its settings only at startup. Call it before any thread is started.
pub fn reexec_if_memory_is_low() {
    let has_little_memory =
        node::config::process_memory_limit_bytes().is_some_and(|bytes| bytes <= LOW_MEMORY_BYTES_MAX);
    if has_little_memory
        && !input::environment::is_set(JEMALLOC_VARIABLE)
        && let Ok(program) = std::env::current_exe()
    {
        let mut arguments = std::env::args_os();
        let name = arguments.next().unwrap_or_default();
        // It returns only if it fails, and the node then runs with the usual settings.
        let _ = Command::new(program).arg0(name).args(arguments).env(JEMALLOC_VARIABLE, LOW_MEMORY_SETTINGS).exec();
    }
}
