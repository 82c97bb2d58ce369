//! Tests of the timing wheel.

mod cases;
mod model;
