//! The period in which a cluster that a restore has replaced may have sent notifications. The restored rows do not
//! show them, so the same events schedule them again. Executors search SOLAPI's messages of this period first.

use business::Context;
use scheduler::domain::DomainError;
use scheduler::time::{Delay, Timestamp};

use crate::base::keys;

/// SOLAPI lists a message for six months. After that, a search cannot find it.
const SEARCHABLE_FOR: Delay = Delay::from_secs(180 * 24 * 3_600);
/// A backup that is taken this soon after a restore may still lack the notifications that the restore has lost.
const CATCH_UP_TIME: Delay = Delay::from_secs(24 * 3_600);

/// The period from a partition's last restored entry to the restore, in milliseconds.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct LostPeriod {
    #[prost(uint64, tag = "1")]
    pub from_ms: u64,
    #[prost(uint64, tag = "2")]
    pub until_ms: u64,
}

impl LostPeriod {
    /// Records that the partition has lost everything from its present time until a restore.
    pub(crate) fn record(cx: &mut Context, restored_at_ms: u64) -> Result<(), DomainError> {
        let from_ms = match LostPeriod::ended_within(cx, CATCH_UP_TIME)? {
            Some(earlier) => earlier.from_ms,
            None => cx.now().as_millis(),
        };
        cx.put(&[keys::LOST_PERIOD], &LostPeriod { from_ms, until_ms: restored_at_ms })
    }

    /// Returns the part of the period that is not before `earliest_ms`, if there is one.
    pub(crate) fn since(cx: &Context, earliest_ms: u64) -> Result<Option<LostPeriod>, DomainError> {
        let Some(period) = LostPeriod::ended_within(cx, SEARCHABLE_FOR)? else { return Ok(None) };
        if earliest_ms > period.until_ms {
            return Ok(None);
        }
        Ok(Some(LostPeriod { from_ms: period.from_ms.max(earliest_ms), ..period }))
    }

    fn ended_within(cx: &Context, age_max: Delay) -> Result<Option<LostPeriod>, DomainError> {
        let period: Option<LostPeriod> = cx.get("lost period", &[keys::LOST_PERIOD])?;
        Ok(period.filter(|period| cx.now() < Timestamp::from_millis(period.until_ms).after(age_max)))
    }
}

#[cfg(test)]
mod tests {
    use business::stored;
    use prost::Message;

    use super::super::Notice;
    use super::*;

    #[test]
    fn stored_bytes_keep_their_meaning() {
        let period = LostPeriod { from_ms: 3, until_ms: 4 };
        assert_eq!(stored::encode(&period), [1, 8, 3, 16, 4]);
        let notice = Notice { message_key: "k".into(), lost_period: Some(period), ..Notice::default() };
        assert_eq!(notice.encode_to_vec(), [0xc2, 1, 1, b'k', 0xca, 1, 4, 8, 3, 16, 4]);
    }
}
