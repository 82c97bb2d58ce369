//! All integration tests of the crate. They share one program, so that they are compiled and linked once.

mod dispatcher;
mod machine;
mod wheel;
