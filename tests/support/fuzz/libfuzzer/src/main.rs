//! The libFuzzer program for the fuzz targets of `scheduler`, `tables`, `raft` and `server`. All targets share one
//! program, so that RocksDB is linked only once. The environment variable `BOSINGAK_FUZZ` names the target.

#![no_main]

use std::sync::LazyLock;

use fuzz::Target;
use fuzz::allocations::Counted;

#[global_allocator]
static COUNTED: Counted = Counted;

static TARGET: LazyLock<&Target> = LazyLock::new(|| {
    let wanted = std::env::var("BOSINGAK_FUZZ").unwrap_or_default();
    let all = [
        scheduler::fuzzing::TARGETS,
        tables::spreadsheet::fuzzing::TARGETS,
        #[cfg(feature = "node")]
        raft::fuzzing::TARGETS,
        #[cfg(feature = "node")]
        server::fuzzing::TARGETS,
    ];
    all.into_iter()
        .flatten()
        .find(|target| target.name == wanted)
        .unwrap_or_else(|| panic!("BOSINGAK_FUZZ={wanted} is no target"))
});

libfuzzer_sys::fuzz_target!(|input: &[u8]| {
    TARGET.check(input);
});
