//! Converts an executor's reports of occupancy, and the responses to them.

use node::error::Error;
use proto::v1;
use scheduler::dispatcher::{IdleDemand, Occupancy};

/// Returns `None` if the field is unset.
pub fn parse_occupancy(field: &str, number: i32) -> Result<Option<Occupancy>, Error> {
    match v1::Occupancy::try_from(number) {
        Ok(v1::Occupancy::Unspecified) => Ok(None),
        Ok(v1::Occupancy::Busy) => Ok(Some(Occupancy::Busy)),
        Ok(v1::Occupancy::Idle) => Ok(Some(Occupancy::Idle)),
        Err(_) => Err(Error::invalid(field, format!("expected OCCUPANCY_BUSY or OCCUPANCY_IDLE, got {number}"))),
    }
}

pub fn occupancy_to_proto(occupancy: Occupancy) -> v1::Occupancy {
    match occupancy {
        Occupancy::Busy => v1::Occupancy::Busy,
        Occupancy::Idle => v1::Occupancy::Idle,
    }
}

pub fn idle_demand_to_proto(demand: IdleDemand) -> v1::IdleDemand {
    match demand {
        IdleDemand::None => v1::IdleDemand::Unspecified,
        IdleDemand::Wanted => v1::IdleDemand::Wanted,
        IdleDemand::Drain => v1::IdleDemand::Drain,
    }
}
