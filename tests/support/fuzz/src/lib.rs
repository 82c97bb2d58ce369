//! Shared code for fuzzing everything that is read from a disk, a network or a user.
//!
//! A [`Target`] takes arbitrary bytes and panics if a property is violated. For example, every input must be either
//! decoded or rejected, and a decoded value must survive a round trip. The targets are in the `fuzzing` module of the
//! crate that they test, because they use its private items. This crate depends on none of them.
//!
//! [`sweep`] is a short, deterministic run for each crate's tests. `./dev fuzz` runs the same targets with libFuzzer,
//! which is guided by coverage (see `libfuzzer/`).
//!
//! | module | purpose |
//! |---|---|
//! | [`corpus`] | the stored inputs of each target |
//! | [`mutate`] | structure-aware mutations, which get past the first decoder |
//! | [`allocations`] | an allocator that counts bytes, to limit what an input can make a decoder allocate |
//! | `random` | a seeded random number generator |

pub mod allocations;
pub mod corpus;
pub mod mutate;
mod random;

use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};

pub use random::Random;

/// The number of bytes that a decoder may allocate for any input, however small.
const ALLOCATED_MIN: usize = 256 << 10;

/// The additional bytes that a decoder may allocate per byte of input. An empty message of two bytes may become a
/// struct of a few hundred, in a vector that grows by doubling.
const ALLOCATED_PER_BYTE: usize = 1_024;

/// A fuzz target: a function that accepts arbitrary bytes, and its limits.
#[derive(Clone, Copy, Debug)]
pub struct Target {
    /// The target's name, which is also the name of its file in `corpus/`.
    pub name: &'static str,
    run: fn(&[u8]) -> bool,
    rounds: u64,
    understood_percent: u64,
    allocated_min: usize,
}

impl Target {
    /// Creates a target. `run` panics if a property is violated, and returns whether it accepted the input as valid.
    pub const fn new(name: &'static str, run: fn(&[u8]) -> bool) -> Target {
        Target { name, run, rounds: 20_000, understood_percent: 5, allocated_min: ALLOCATED_MIN }
    }

    /// Sets the number of inputs that a sweep generates. The default is 20,000.
    pub const fn input_count(self, rounds: u64) -> Target {
        Target { rounds, ..self }
    }

    /// Sets the share of generated inputs that the target must accept. The default is 5 %. A sweep below it fails as
    /// vacuous, because it shows only that invalid input is rejected.
    pub const fn accepted_percent_min(self, percent: u64) -> Target {
        Target { understood_percent: percent, ..self }
    }

    /// Sets the number of bytes that the target may allocate for any input, besides 1 KiB for each byte of that input.
    /// The default is 256 KiB.
    pub const fn allocated_bytes_max(self, bytes: usize) -> Target {
        Target { allocated_min: bytes, ..self }
    }

    /// Runs the target on one input, and returns whether it accepted the input as valid.
    ///
    /// Panics if a property is violated. With the counting allocator, also panics if the target allocates more than the
    /// input's length allows.
    pub fn check(&self, input: &[u8]) -> bool {
        let (understood, allocated) = allocations::during(|| (self.run)(input));
        let allowed = self.allocated_min + ALLOCATED_PER_BYTE * input.len();
        assert!(
            allocated <= allowed,
            "{} bytes made it allocate {allocated} bytes, {allowed} are allowed",
            input.len()
        );
        understood
    }
}

/// Runs a target on its corpus, on the `valid` inputs, and on mutations of both. The seeds are fixed, so every sweep
/// uses the same inputs.
///
/// With `CORPUS=write`, the valid inputs are added to the corpus as seeds for libFuzzer.
///
/// Panics if the target panics (after printing the input), rejects a valid input, or accepts too few of the mutations.
pub fn sweep(target: &Target, valid: &[Vec<u8>]) {
    assert!(allocations::are_counted(), "the test binary has no counting allocator");
    let mut kept = corpus::read(target.name);
    for input in valid {
        assert!(tell(target, "a valid input", input), "{}: not understood: {}", target.name, corpus::line(input));
    }
    for input in &kept {
        tell(target, "a kept input", input);
    }
    kept.extend_from_slice(valid);
    kept.sort();
    kept.dedup();
    if std::env::var_os("CORPUS").is_some_and(|value| value == "write") {
        corpus::write(target.name, &kept);
    }
    assert!(!kept.is_empty(), "{}: nothing to begin with", target.name);
    for input in mutate::nested() {
        tell(target, "nesting", &input);
    }
    let mut understood = 0;
    for round in 0..target.rounds {
        let mut random = Random::new(round);
        let pick = |random: &mut Random| &kept[random.below(kept.len())];
        let (first, second) = (pick(&mut random), pick(&mut random));
        let input = mutate::mutate(&mut random, first, second);
        understood += u64::from(tell(target, &format!("round {round}"), &input));
    }
    let least = target.rounds * target.understood_percent / 100;
    println!("{}: {} kept, {understood} of {} understood", target.name, kept.len(), target.rounds);
    assert!(understood >= least, "{}: {understood} inputs were understood, fewer than {least}: vacuous", target.name);
}

/// Runs the target on one input. If it panics, prints the input as a line for its file in `corpus/`.
fn tell(target: &Target, what: &str, input: &[u8]) -> bool {
    match catch_unwind(AssertUnwindSafe(|| target.check(input))) {
        Ok(understood) => understood,
        Err(panic) => {
            eprintln!("{}, {what}: {}", target.name, corpus::line(input));
            resume_unwind(panic)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[global_allocator]
    static COUNTED: allocations::Counted = allocations::Counted;

    fn message(input: &[u8]) -> bool {
        assert_ne!(input.first(), Some(&0x0b), "the planted mistake");
        mutate::is_message(input)
    }

    fn greedy(input: &[u8]) -> bool {
        let length = input.first_chunk().map_or(0, |length| u32::from_le_bytes(*length));
        drop(vec![1u8; length as usize]);
        true
    }

    const VALID: &[u8] = &[0x0a, 2, 0x08, 7, 0x10, 1];

    #[test]
    #[should_panic(expected = "the planted mistake")]
    fn an_injected_bug_is_found() {
        sweep(&Target::new("test", message), &[VALID.to_vec()]);
    }

    #[test]
    #[should_panic(expected = "are allowed")]
    fn an_unchecked_length_is_found() {
        sweep(&Target::new("test", greedy), &[vec![1, 0, 0, 0]]);
    }

    #[test]
    fn the_peak_leaves_out_what_was_freed_before_it() {
        let allocate = |length| drop(std::hint::black_box(vec![0u8; length]));
        assert_eq!(allocations::peak_during(|| [1_000, 3_000, 2_000].map(allocate)).1, 3_000);
    }

    #[test]
    #[should_panic(expected = "vacuous")]
    fn a_target_that_rejects_everything_is_reported() {
        sweep(&Target::new("test", |input| input == VALID).accepted_percent_min(50), &[VALID.to_vec()]);
    }

    /// Fails if too few mutations keep the message structure. Targets would then reject most inputs in their first
    /// decoder.
    #[test]
    fn half_of_the_mutations_of_a_message_still_decode() {
        let made = (0..1_000).map(|round| mutate::mutate(&mut Random::new(round), VALID, VALID));
        let whole = made.filter(|made| mutate::is_message(made)).count();
        assert!((400..900).contains(&whole), "{whole} of 1,000");
    }
}
