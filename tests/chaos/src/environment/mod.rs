//! The network, disk, clock and log of each node.

pub mod clocks;
pub mod disk_delays;
pub mod disks;
pub mod logs;
pub mod network;
pub mod os;
pub mod switch;
