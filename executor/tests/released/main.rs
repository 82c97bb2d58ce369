//! Programs that use the `client` and `executor` crates as the last release's manual does. They must compile unchanged,
//! unless the changelog lists the break.
//!
//! The generated protocol types may gain fields and variants, so their literals end in `..Default::default()`.

#[expect(dead_code, reason = "these programs are compiled and never run")]
mod programs;
