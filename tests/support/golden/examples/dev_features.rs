//! Does nothing. Selecting this example enables the features of dev-dependencies, so that programs and tests share
//! their compiled crates.

fn main() {}
