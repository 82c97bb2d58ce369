//! Counts the bytes that a thread allocates.

#![expect(unsafe_code, reason = "a global allocator is an unsafe trait; all of it is passed on")]

use std::alloc::{GlobalAlloc, Layout, System};
use std::cell::Cell;

thread_local! {
    /// Has a constant initializer and no destructor, so the allocator can use it at any time.
    static BYTES: Cell<usize> = const { Cell::new(0) };
}

/// The system allocator with a byte counter. Install it with `#[global_allocator] static COUNTED: Counted = Counted;`.
#[derive(Clone, Copy, Debug)]
pub struct Counted;

fn count(bytes: usize) {
    BYTES.with(|counted| counted.set(counted.get().saturating_add(bytes)));
}

// SAFETY: every call is forwarded unchanged to the system allocator. Counting neither allocates nor touches the memory.
unsafe impl GlobalAlloc for Counted {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        count(layout.size());
        // SAFETY: as above.
        unsafe { System.alloc(layout) }
    }

    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        count(layout.size());
        // SAFETY: as above.
        unsafe { System.alloc_zeroed(layout) }
    }

    unsafe fn realloc(&self, pointer: *mut u8, layout: Layout, bytes: usize) -> *mut u8 {
        count(bytes);
        // SAFETY: as above.
        unsafe { System.realloc(pointer, layout, bytes) }
    }

    unsafe fn dealloc(&self, pointer: *mut u8, layout: Layout) {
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

/// Returns whether [`Counted`] is this program's global allocator.
pub fn are_counted() -> bool {
    during(|| drop(std::hint::black_box(Box::new(1u64)))).1 > 0
}
