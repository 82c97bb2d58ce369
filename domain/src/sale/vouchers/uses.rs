//! The history of a voucher's uses, which are numbered from 1.
//!
//! The voucher holds its newest uses. From feature level 3 on, older ones move to rows of their own, so that every
//! request id stays known.

use bytes::Bytes;
use scheduler::domain::DomainError;
use scheduler::store::{Read, StoreError};

use crate::base::context::Context;
use crate::base::{keys, stored};
use crate::sale::ordering::order_record::{USES_MAX, Use};
use crate::sale::read::Voucher as Found;

/// The meaning of a request id.
pub(crate) enum Known {
    /// It made the use with this number.
    Use(u32, Use),
    /// It was returned at this time, before its use arrived.
    ReturnedEarly(u64),
}

/// The row of a request id that the voucher itself does not hold.
#[derive(Clone, PartialEq, Eq, prost::Message)]
struct Indexed {
    /// The number of its use; 0: there is none.
    #[prost(uint32, tag = "1")]
    number: u32,
    /// Without a use: the time of its return.
    #[prost(uint64, tag = "2")]
    returned: u64,
}

/// Returns at most `max` uses with their numbers, the newest first. They precede the use `before`, unless that is 0.
pub fn uses(
    rows: &dyn Read,
    namespace: &str,
    found: &Found,
    before: u32,
    max: usize,
) -> Result<Vec<(u32, Use)>, StoreError> {
    let newest = count(found).min(before.checked_sub(1).unwrap_or(u32::MAX));
    let mut uses = Vec::new();
    for number in (1..=newest).rev().take(max) {
        uses.extend(get(rows, namespace, found, number)?.map(|one| (number, one)));
    }
    Ok(uses)
}

/// Returns the number of the newest use; 0 if there is none.
pub(crate) fn count(found: &Found) -> u32 {
    found.voucher().archived + found.voucher().uses.len() as u32
}

pub(crate) fn get(rows: &dyn Read, namespace: &str, found: &Found, number: u32) -> Result<Option<Use>, StoreError> {
    match index(found, number) {
        Some(index) => Ok(found.voucher().uses.get(index).cloned()),
        None => stored::read(rows, "use", &use_key(namespace, found, number)),
    }
}

pub(crate) fn find(cx: &Context, found: &Found, request: &Bytes) -> Result<Option<Known>, DomainError> {
    if request.is_empty() {
        return Ok(None);
    }
    let voucher = found.voucher();
    if let Some((number, one)) = (voucher.archived + 1..).zip(&voucher.uses).find(|(_, one)| one.request == request) {
        return Ok(Some(Known::Use(number, one.clone())));
    }
    Ok(match cx.get::<Indexed>("request of a voucher", &request_key(cx.namespace(), found, request))? {
        Some(Indexed { number: 0, returned }) => Some(Known::ReturnedEarly(returned)),
        Some(Indexed { number, .. }) => get(cx, cx.namespace(), found, number)?.map(|one| Known::Use(number, one)),
        None => None,
    })
}

/// Adds a use. The caller saves the order.
pub(crate) fn push(cx: &mut Context, found: &mut Found, new: Use) -> Result<(), DomainError> {
    if found.voucher().uses.len() >= USES_MAX {
        let oldest = found.voucher_mut().uses.remove(0);
        if cx.has_level_0_3() {
            found.voucher_mut().archived += 1;
            let number = found.voucher().archived;
            cx.put(&use_key(cx.namespace(), found, number), &oldest)?;
            if !oldest.request.is_empty() {
                cx.put(&request_key(cx.namespace(), found, &oldest.request), &Indexed { number, returned: 0 })?;
            }
        }
    }
    found.voucher_mut().uses.push(new);
    Ok(())
}

/// Replaces an existing use. The caller saves the order.
pub(crate) fn replace(cx: &mut Context, found: &mut Found, number: u32, changed: Use) -> Result<(), DomainError> {
    match index(found, number) {
        Some(index) => found.voucher_mut().uses[index] = changed,
        None => cx.put(&use_key(cx.namespace(), found, number), &changed)?,
    }
    Ok(())
}

/// Records the return of a use that has not arrived.
pub(crate) fn return_early(cx: &mut Context, found: &Found, request: &Bytes) -> Result<(), DomainError> {
    cx.put(&request_key(cx.namespace(), found, request), &Indexed { number: 0, returned: cx.now().as_millis() })
}

/// Returns the index of a use in the voucher's own list; `None` if it is archived.
fn index(found: &Found, number: u32) -> Option<usize> {
    number.checked_sub(found.voucher().archived + 1).map(|index| index as usize)
}

fn use_key(namespace: &str, found: &Found, number: u32) -> Vec<u8> {
    keys::voucher_use(namespace, &found.order.subject(), found.place as u32, number)
}

pub(super) fn request_key(namespace: &str, found: &Found, request: &[u8]) -> Vec<u8> {
    keys::voucher_request(namespace, &found.order.subject(), found.place as u32, request)
}
