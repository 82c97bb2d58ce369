//! Requests that are repeated: they change nothing more, and get the receipt of the first time, whoever asks and whenever.

use bytes::Bytes;

use crate::context::Context;
use crate::refusal::Refusal;
use crate::reply::Reply;

/// Requests whose repetition is known of one record; the oldest is forgotten for one more.
const REQUESTS_MAX: usize = 8;
/// Bytes of a request's id.
const REQUEST_BYTES: usize = 16;

/// Commands that can be repeated, by their number in [`Kind`](crate::Kind).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Asked {
    Edit = 5,
    Cancel = 6,
    Accept = 13,
    Transfer = 14,
    Redeem = 15,
    ResolvePayment = 25,
    ResolveRefund = 26,
    RetryRefund = 27,
    CancelOrder = 28,
}

/// The entry that decided something, and its time. Zeros: those of the entry that asks.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Decided {
    log_index: u64,
    time: u64,
}

impl Decided {
    /// By this entry, at its time.
    pub fn by(log_index: u64, time: u64) -> Decided {
        Decided { log_index, time }
    }

    /// The answer to a repetition: the record as it is now, and the receipt of the first time.
    pub fn again(self, now: Reply) -> Reply {
        Reply { log_index: self.log_index, time: self.time, replayed: true, ..now }
    }
}

/// Where this request has changed a record already, if it has: these are the newest that did.
pub(crate) fn decided(requests: &[Bytes], asked: Asked, request: &Bytes) -> Result<Option<Decided>, Refusal> {
    match requests.iter().filter_map(read).find(|(_, known, _)| known == request) {
        Some((kind, _, decided)) if kind == asked as u8 => Ok(Some(decided)),
        // The answer to another command would be taken for that to this one.
        Some(_) => Err(Refusal::invalid("request_id", "one that no other command has used")),
        None => Ok(None),
    }
}

/// So that a repetition is known.
pub(crate) fn remember(
    cx: &Context<'_, '_, '_, '_>,
    requests: &mut Vec<Bytes>,
    asked: Asked,
    request: &Bytes,
) -> Result<(), Refusal> {
    if request.is_empty() {
        return Ok(());
    }
    if request.len() != REQUEST_BYTES {
        return Err(Refusal::invalid("request_id", "16 bytes"));
    }
    if requests.len() >= REQUESTS_MAX {
        requests.remove(0);
    }
    let (log_index, time) = (cx.index().to_be_bytes(), cx.now().as_millis().to_be_bytes());
    requests.push([&[asked as u8], &request[..], &log_index, &time].concat().into());
    Ok(())
}

/// Kind, request, and where it was decided; zeros in what was written before that was kept.
fn read(kept: &Bytes) -> Option<(u8, &[u8], Decided)> {
    let (kind, rest) = kept.split_first()?;
    let (request, rest) = rest.split_at_checked(REQUEST_BYTES)?;
    let mut numbers = rest.as_chunks::<8>().0.iter().map(|bytes| u64::from_be_bytes(*bytes));
    let mut number = || numbers.next().unwrap_or_default();
    Some((*kind, request, Decided { log_index: number(), time: number() }))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Red when requests are not known any more that were kept in one of the two forms there have been.
    #[test]
    fn what_was_kept_is_known() {
        let request = Bytes::from(vec![7; REQUEST_BYTES]);
        let short = [&[5][..], &request].concat();
        let whole = [&short[..], &9_u64.to_be_bytes(), &1_000_u64.to_be_bytes()].concat();
        for (kept, expected) in [(short, Decided::default()), (whole, Decided { log_index: 9, time: 1_000 })] {
            let requests = [kept.into()];
            assert_eq!(decided(&requests, Asked::Edit, &request), Ok(Some(expected)));
            assert_eq!(decided(&requests, Asked::Edit, &Bytes::from(vec![8; REQUEST_BYTES])), Ok(None));
            assert_eq!(decided(&requests, Asked::Edit, &Bytes::new()), Ok(None));
            assert!(decided(&requests, Asked::Cancel, &request).is_err());
        }
        let requests = [Bytes::new(), Bytes::from_static(&[5, 7])];
        assert_eq!(decided(&requests, Asked::Edit, &request), Ok(None));
    }
}
