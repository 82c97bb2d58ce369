//! The health of the cluster: `report` collects it from all nodes, and `alarms`, `warnings` and `drain` evaluate it.

pub mod alarms;
pub mod drain;
pub mod placement;
pub mod report;
pub mod warnings;
