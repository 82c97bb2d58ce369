//! The records in which executor processes report to the oracle. They are binary, to take little of the measured time.

/// A report from an executor process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Event<'a> {
    /// The executor has a stream to every leader.
    Ready,
    /// The executor received a delivery.
    Delivered {
        id: &'a str,
        generation: u64,
        /// Counted from 1.
        attempt: u32,
        partition: u32,
        /// The due time in the delivery.
        due_ms: i64,
        /// The replicated time at which the trigger fired.
        fired_ms: i64,
        /// Microseconds since the Unix epoch.
        received_us: i64,
    },
    /// The executor received the verdict on a report.
    Answered {
        id: &'a str,
        generation: u64,
        verdict: Verdict,
        partition: u32,
        /// The term of the leader that responded.
        stream_term: u64,
        /// Microseconds since the Unix epoch.
        answered_us: i64,
    },
}

/// The server's verdict on a reported success.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// This report completed the trigger.
    Accepted,
    /// An earlier report had completed it.
    Already,
    /// The report had no effect, for any other reason.
    Other,
}

/// A record begins with its kind, the length of its id and six numbers, each in eight bytes. The id follows.
const HEAD_BYTES: usize = 64;
const READY: i64 = 0;
const DELIVERED: i64 = 1;
const ANSWERED: i64 = 2;

impl<'a> Event<'a> {
    /// Appends the record.
    pub fn write(&self, out: &mut Vec<u8>) {
        let (kind, id, numbers): (i64, &str, [i64; 6]) = match *self {
            Self::Ready => (READY, "", [0; 6]),
            Self::Delivered { id, generation, attempt, partition, due_ms, fired_ms, received_us } => {
                let generation = generation.cast_signed();
                (DELIVERED, id, [generation, attempt.into(), partition.into(), due_ms, fired_ms, received_us])
            }
            Self::Answered { id, generation, verdict, partition, stream_term, answered_us } => {
                let (generation, term) = (generation.cast_signed(), stream_term.cast_signed());
                (ANSWERED, id, [generation, verdict as i64, partition.into(), term, answered_us, 0])
            }
        };
        out.extend_from_slice([kind, id.len() as i64].map(i64::to_le_bytes).as_flattened());
        out.extend_from_slice(numbers.map(i64::to_le_bytes).as_flattened());
        out.extend_from_slice(id.as_bytes());
    }

    /// Takes the first record from `bytes`. Returns `None`, and takes nothing, if it is incomplete or invalid.
    #[must_use]
    pub fn read(bytes: &mut &'a [u8]) -> Option<Self> {
        let (head, rest) = bytes.split_at_checked(HEAD_BYTES)?;
        let number = |at: usize| i64::from_le_bytes(head.as_chunks::<8>().0[at]);
        let (id, rest) = rest.split_at_checked(number(1).try_into().ok()?)?;
        let id = std::str::from_utf8(id).ok()?;
        let (generation, partition) = (number(2).cast_unsigned(), u32::try_from(number(4)).ok()?);
        let event = match number(0) {
            READY => Self::Ready,
            DELIVERED => Self::Delivered {
                id,
                generation,
                attempt: number(3).try_into().ok()?,
                partition,
                due_ms: number(5),
                fired_ms: number(6),
                received_us: number(7),
            },
            ANSWERED => Self::Answered {
                id,
                generation,
                verdict: [Verdict::Accepted, Verdict::Already, Verdict::Other]
                    .into_iter()
                    .find(|verdict| *verdict as i64 == number(3))?,
                partition,
                stream_term: number(5).cast_unsigned(),
                answered_us: number(6),
            },
            _ => return None,
        };
        *bytes = rest;
        Some(event)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Fails if fields are written and parsed in different orders.
    #[test]
    fn records_survive_a_round_trip() {
        let delivered = Event::Delivered {
            id: "a-1",
            generation: 2,
            attempt: 3,
            partition: 4,
            due_ms: 5,
            fired_ms: 6,
            received_us: 7,
        };
        let answered = Event::Answered {
            id: "a-1",
            generation: 2,
            verdict: Verdict::Already,
            partition: 4,
            stream_term: 5,
            answered_us: 6,
        };
        for event in [Event::Ready, delivered, answered] {
            let mut record: Vec<u8> = Vec::new();
            event.write(&mut record);
            assert!((0..record.len()).all(|length| Event::read(&mut &record[..length]).is_none()), "{event:?}");
            let mut rest = &record[..];
            assert_eq!(Event::read(&mut rest), Some(event));
            assert!(rest.is_empty());
        }
    }
}
