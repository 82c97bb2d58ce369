//! A business domain for tests: a stock of items, of which each purchase takes one.

use bytes::Bytes;
use scheduler::command::{Cancel, Reschedule, Schedule, When};
use scheduler::domain::{Domain, DomainContext, DomainError};

/// The tables of remaining stock and of buyers.
const LEFT: u8 = 0x80;
const BOUGHT: u8 = 0x81;
/// The table of counters.
pub const COUNTED: u8 = 0x82;
/// The table of users whose trigger became a dead letter.
pub const DEAD_LETTERED: u8 = 0x83;

/// The commands are text:
///
/// - `stock ITEM COUNT` and `buy ITEM USER`;
/// - `hold ITEM USER MS` buys, and schedules the trigger `hold-USER`;
/// - `leave USER` cancels that trigger, and `move USER MS` reschedules it;
/// - `count ITEM DELTA` adds to a counter, and notifies watchers.
///
/// When `hold-USER` becomes a dead letter, the domain records `USER`, and schedules `after-USER` if the entry has room.
/// It rejects the dead letter of `hold-stubborn`.
#[derive(Debug, Default)]
pub struct Stock;

fn key(table: u8, parts: &[&str]) -> Vec<u8> {
    let mut key = vec![table];
    key.extend_from_slice(parts.join("/").as_bytes());
    key
}

fn refused<T>(why: &'static str) -> Result<T, DomainError> {
    Err(DomainError::Refused(Bytes::from_static(why.as_bytes())))
}

impl Stock {
    fn buy(&self, cx: &mut DomainContext<'_, '_, '_>, item: &str, user: &str) -> Result<Bytes, DomainError> {
        let left = cx.get(&key(LEFT, &[item]))?.map_or(0, |value| value[0]);
        // Write before checking, so that only the savepoint keeps a rejected command from leaving a row.
        cx.put(&key(BOUGHT, &[item, user]), vec![1])?;
        if left == 0 {
            return refused("sold-out");
        }
        cx.put(&key(LEFT, &[item]), vec![left - 1])?;
        Ok(Bytes::from_static(b"sold"))
    }
}

impl Domain for Stock {
    fn apply(&self, cx: &mut DomainContext<'_, '_, '_>, namespace: &str, body: &Bytes) -> Result<Bytes, DomainError> {
        let text = String::from_utf8_lossy(body).into_owned();
        match text.split(' ').collect::<Vec<_>>()[..] {
            ["stock", item, count] => {
                let Ok(count) = count.parse() else { return refused("count") };
                cx.put(&key(LEFT, &[item]), vec![count])?;
                Ok(Bytes::from_static(b"stocked"))
            }
            ["buy", item, user] => self.buy(cx, item, user),
            ["hold", item, user, ms] => {
                let after = When::After(ms.parse().unwrap_or(0));
                let schedule = Schedule {
                    namespace: namespace.to_owned(),
                    id: format!("hold-{user}"),
                    topic: "hold".to_owned(),
                    when: Some(after),
                    ..Schedule::default()
                };
                if cx.schedule(schedule)?.is_err() {
                    return refused("held");
                }
                self.buy(cx, item, user)
            }
            ["leave", user] => {
                let cancel =
                    Cancel { namespace: namespace.to_owned(), id: format!("hold-{user}"), ..Cancel::default() };
                if cx.cancel(cancel)?.is_err() { refused("too-late") } else { Ok(Bytes::from_static(b"left")) }
            }
            ["move", user, ms] => {
                let when = Some(When::After(ms.parse().unwrap_or(0)));
                let (namespace, id) = (namespace.to_owned(), format!("hold-{user}"));
                match cx.reschedule(Reschedule { namespace, id, when, ..Reschedule::default() })? {
                    Ok(_) => Ok(Bytes::from_static(b"moved")),
                    Err(_) => refused("too-late"),
                }
            }
            ["count", item, delta] => {
                cx.add_to_counter(&key(COUNTED, &[item]), delta.parse().unwrap_or(0))?;
                cx.notify_watchers(namespace, &format!("item {item}"));
                // Write before checking, as in `buy`.
                if *item == *"none" { refused("none") } else { Ok(Bytes::from_static(b"counted")) }
            }
            ["foreign"] => cx.put(&[0x11, 1], vec![]).map(|()| Bytes::new()),
            _ => refused("unknown"),
        }
    }

    fn on_dead_letter(&self, cx: &mut DomainContext<'_, '_, '_>, namespace: &str, id: &str) -> Result<(), DomainError> {
        let Some(user) = id.strip_prefix("hold-") else { return Ok(()) };
        cx.put(&key(DEAD_LETTERED, &[user]), vec![1])?;
        if user == "stubborn" {
            return refused("never");
        }
        let (namespace, id, topic) = (namespace.to_owned(), format!("after-{user}"), "hold".to_owned());
        let when = Some(When::After(1_000));
        // Ignore a rejection for lack of room, because a domain must accept a dead letter.
        let _ = cx.schedule(Schedule { namespace, id, topic, when, ..Schedule::default() })?;
        Ok(())
    }
}
