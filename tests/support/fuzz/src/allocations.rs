//! Counts the bytes that a thread allocates.

#![expect(unsafe_code, reason = "a global allocator is an unsafe trait; all of it is passed on")]

use std::alloc::{GlobalAlloc, Layout, System};
use std::cell::Cell;

thread_local! {
    /// Has a constant initializer and no destructor, so the allocator can use it at any time.
    static BYTES: Cell<usize> = const { Cell::new(0) };
    /// The allocated bytes less the freed ones, and the highest such value. Another thread may have allocated them.
    static HELD: Cell<(isize, isize)> = const { Cell::new((0, 0)) };
}

/// The system allocator with a byte counter. Install it with `#[global_allocator] static COUNTED: Counted = Counted;`.
#[derive(Clone, Copy, Debug)]
pub struct Counted;

fn count(bytes: usize, freed: usize) {
    BYTES.with(|counted| counted.set(counted.get().saturating_add(bytes)));
    let (held, peak) = HELD.get();
    let held = held.saturating_add_unsigned(bytes).saturating_sub_unsigned(freed);
    HELD.set((held, peak.max(held)));
}

// SAFETY: every call is forwarded unchanged to the system allocator. Counting neither allocates nor touches the memory.
unsafe impl GlobalAlloc for Counted {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        count(layout.size(), 0);
        // SAFETY: as above.
        unsafe { System.alloc(layout) }
    }

    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        count(layout.size(), 0);
        // SAFETY: as above.
        unsafe { System.alloc_zeroed(layout) }
    }

    unsafe fn realloc(&self, pointer: *mut u8, layout: Layout, bytes: usize) -> *mut u8 {
        count(bytes, layout.size());
        // SAFETY: as above.
        unsafe { System.realloc(pointer, layout, bytes) }
    }

    unsafe fn dealloc(&self, pointer: *mut u8, layout: Layout) {
        count(0, layout.size());
        // SAFETY: as above.
        unsafe { System.dealloc(pointer, layout) }
    }
}

/// Runs `work`, and returns its result and the bytes that this thread allocated meanwhile, including freed ones.
pub fn during<T>(work: impl FnOnce() -> T) -> (T, usize) {
    let before = BYTES.get();
    let result = work();
    (result, BYTES.get().saturating_sub(before))
}

/// Runs `work`, and returns its result and the most bytes that this thread had allocated for it at one time.
pub fn peak_during<T>(work: impl FnOnce() -> T) -> (T, usize) {
    HELD.set((0, 0));
    let result = work();
    (result, HELD.get().1.unsigned_abs())
}

/// Returns whether [`Counted`] is this program's global allocator.
pub fn are_counted() -> bool {
    during(|| drop(std::hint::black_box(Box::new(1u64)))).1 > 0
}
