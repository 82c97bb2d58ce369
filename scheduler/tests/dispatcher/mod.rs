//! Tests of the dispatcher.

mod busy;
mod cases;
mod floors;
mod late;
mod leases;
mod random;
mod world;
