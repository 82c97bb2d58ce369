//! An empty package that only has dependencies.
//!
//! Cargo enables the features that the selected packages need. A test of one package would therefore compile
//! tokio, and everything that uses it, again with fewer features. `./dev` also selects this package, which needs all
//! features of the workspace. Nothing extra is compiled, because the package has nothing to build.
