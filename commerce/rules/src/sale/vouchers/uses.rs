//! The history of a voucher's uses, which are numbered from 1. A *return* undoes a use, and names it by its request id
//! or its number.
//!
//! The voucher holds its newest uses. From feature level 3 on, older ones are *archived*: they move to rows of their
//! own, so that every request id stays known.

use business::{Context, stored};
use bytes::Bytes;
use scheduler::domain::DomainError;
use scheduler::store::{Read, StoreError};

use crate::base::apply_rules::ApplyRule;
use crate::base::keys;
use crate::sale::ordering::order_record::{INLINE_USES_MAX, VoucherUse};
use crate::sale::read::VoucherWithOrder;

/// The effect that an earlier request with the same id had on a voucher.
pub(crate) enum KnownRequest {
    /// It made the use with this number.
    Use(u32, VoucherUse),
    /// A return named this request id at this time, before the use itself arrived.
    ReturnedEarly(u64),
}

/// The row of a request id that is not among the voucher's newest uses: that of an archived use, or of an early return.
#[derive(Clone, PartialEq, Eq, prost::Message)]
struct RequestIdRow {
    /// The number of its use; 0: there is none.
    #[prost(uint32, tag = "1")]
    use_number: u32,
    /// If `use_number` is 0, the time of the return that arrived before its use.
    #[prost(uint64, tag = "2")]
    returned_at: u64,
}

/// Returns at most `max` uses with their numbers, the newest first. Their numbers are below `before`, unless that is 0.
pub fn list_voucher_uses(
    rows: &dyn Read,
    namespace: &str,
    found: &VoucherWithOrder,
    before: u32,
    max: usize,
) -> Result<Vec<(u32, VoucherUse)>, StoreError> {
    let newest = count(found).min(before.checked_sub(1).unwrap_or(u32::MAX));
    let mut uses = Vec::new();
    for number in (1..=newest).rev().take(max) {
        uses.extend(get(rows, namespace, found, number)?.map(|voucher_use| (number, voucher_use)));
    }
    Ok(uses)
}

/// Returns the number of the newest use; 0 if there is none.
pub(crate) fn count(found: &VoucherWithOrder) -> u32 {
    found.voucher().archived_use_count + found.voucher().newest_uses.len() as u32
}

pub(crate) fn get(
    rows: &dyn Read,
    namespace: &str,
    found: &VoucherWithOrder,
    number: u32,
) -> Result<Option<VoucherUse>, StoreError> {
    match inline_index(found, number) {
        Some(index) => Ok(found.voucher().newest_uses.get(index).cloned()),
        None => stored::read(rows, "use", &use_key(namespace, found, number)),
    }
}

/// Returns what a request id has done to this voucher, or `None` if it is new or empty.
pub(crate) fn find_by_request_id(
    cx: &Context,
    found: &VoucherWithOrder,
    request_id: &Bytes,
) -> Result<Option<KnownRequest>, DomainError> {
    if request_id.is_empty() {
        return Ok(None);
    }
    let voucher = found.voucher();
    if let Some((number, voucher_use)) = (voucher.archived_use_count + 1..)
        .zip(&voucher.newest_uses)
        .find(|(_, voucher_use)| voucher_use.request_id == request_id)
    {
        return Ok(Some(KnownRequest::Use(number, voucher_use.clone())));
    }
    Ok(match cx.get::<RequestIdRow>("request of a voucher", &request_id_key(cx.namespace(), found, request_id))? {
        Some(RequestIdRow { use_number: 0, returned_at: returned }) => Some(KnownRequest::ReturnedEarly(returned)),
        Some(RequestIdRow { use_number: number, .. }) => {
            get(cx, cx.namespace(), found, number)?.map(|voucher_use| KnownRequest::Use(number, voucher_use))
        }
        None => None,
    })
}

/// Adds a use. The caller saves the order.
pub(crate) fn push(cx: &mut Context, found: &mut VoucherWithOrder, new_use: VoucherUse) -> Result<(), DomainError> {
    if found.voucher().newest_uses.len() >= INLINE_USES_MAX {
        let oldest = found.voucher_mut().newest_uses.remove(0);
        if cx.has(ApplyRule::ArchiveVoucherUses) {
            found.voucher_mut().archived_use_count += 1;
            let number = found.voucher().archived_use_count;
            cx.put(&use_key(cx.namespace(), found, number), &oldest)?;
            if !oldest.request_id.is_empty() {
                cx.put(
                    &request_id_key(cx.namespace(), found, &oldest.request_id),
                    &RequestIdRow { use_number: number, returned_at: 0 },
                )?;
            }
        }
    }
    found.voucher_mut().newest_uses.push(new_use);
    Ok(())
}

/// Replaces an existing use. The caller saves the order.
pub(crate) fn replace(
    cx: &mut Context,
    found: &mut VoucherWithOrder,
    number: u32,
    changed_use: VoucherUse,
) -> Result<(), DomainError> {
    match inline_index(found, number) {
        Some(index) => found.voucher_mut().newest_uses[index] = changed_use,
        None => cx.put(&use_key(cx.namespace(), found, number), &changed_use)?,
    }
    Ok(())
}

/// Records the return of a use that has not arrived, so that the use is rejected if it arrives later. A rejected
/// command writes nothing, so such a return is applied as a success, and the server reports it as an error.
pub(crate) fn record_early_return(
    cx: &mut Context,
    found: &VoucherWithOrder,
    request_id: &Bytes,
) -> Result<(), DomainError> {
    cx.put(
        &request_id_key(cx.namespace(), found, request_id),
        &RequestIdRow { use_number: 0, returned_at: cx.now().as_millis() },
    )
}

/// Returns the index of a use in the voucher's own list; `None` if it is archived.
fn inline_index(found: &VoucherWithOrder, number: u32) -> Option<usize> {
    number.checked_sub(found.voucher().archived_use_count + 1).map(|index| index as usize)
}

fn use_key(namespace: &str, found: &VoucherWithOrder, number: u32) -> Vec<u8> {
    keys::archived_voucher_use(namespace, &found.order.sale_and_order_id(), found.voucher_index as u32, number)
}

pub(super) fn request_id_key(namespace: &str, found: &VoucherWithOrder, request_id: &[u8]) -> Vec<u8> {
    keys::voucher_use_request_id(namespace, &found.order.sale_and_order_id(), found.voucher_index as u32, request_id)
}
