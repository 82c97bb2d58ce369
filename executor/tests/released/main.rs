//! Programs written against the `client` and `executor` crates of the releases. They must compile unchanged.
//!
//! If a change breaks one of these files, change the crate instead: add a type, a constructor or a builder method.
//! Only the generated protocol types may gain fields and variants, so their literals end in `..Default::default()`.

mod functions;
#[expect(dead_code, reason = "these programs are compiled and never run")]
mod programs;
mod shapes;
