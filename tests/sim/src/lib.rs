//! A deterministic simulation of the core.
//!
//! What is real: the state machine, wheel and dispatcher of `scheduler`, the engine of `executor`, the rules of retry,
//! leaders and routing of `client`, and all that `leader` decides: its queue, its wheel, its time and the driver of its dispatcher. What is
//! simulated around it, on one thread from one seed: the agreed log with its elections ([`log`], or the library itself:
//! [`openraft`](mod@openraft)), disks, clocks, links, processes that die, stop and start. [`proposer`] and [`dispatch`] stand for the server's
//! tasks and threads. In every eighth seed there are [`gifts`] beside the triggers, with their domains and providers; in two others the
//! settings of [`topics`] change at random.
//!
//! One seed is one run, to the byte. It begins with a setting ([`swarm`]), goes through faults ([`nemesis`]) and load
//! ([`caller`]), heals, comes to rest, and is judged by `checkers` ([`audit`]). A [`sweep`] runs many, says what it met
//! ([`coverage`]), and fails when that is too little.

pub mod audit;
pub mod bugs;
pub mod caller;
pub mod clock;
pub mod coverage;
pub mod delivery_rate;
pub mod digest;
pub mod disk;
pub mod dispatch;
pub mod events;
pub mod gifts;
pub mod handovers;
pub mod log;
pub mod nemesis;
pub mod net;
pub mod node;
pub mod openraft;
pub mod proposer;
pub mod rng;
pub mod run;
pub mod sales;
pub mod streams;
pub mod swarm;
pub mod sweep;
pub mod topics;
pub mod upgrade;
pub mod wire;
pub mod worker;
pub mod world;
