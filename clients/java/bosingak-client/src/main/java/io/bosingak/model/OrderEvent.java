package io.bosingak.model;

import java.time.Instant;
import java.util.List;
import org.jspecify.annotations.Nullable;

/**
 * The payload of a trigger of an item's topic. Events may repeat or overtake each other: the highest version counts.
 *
 * @param event the name of the event, such as {@code voucher.used}
 * @param holderIds the holder of each voucher; empty unless one was passed to another user
 * @param startsAt the new start in {@code item.dates_changed}. That event has no order: of the other components, it
 *     sets only {@code saleId}, {@code itemId}, {@code formerStartsAt} and the sale's {@code version}
 */
public record OrderEvent(
        String event,
        String id,
        String saleId,
        String itemId,
        String userId,
        Order.State state,
        int units,
        List<String> seats,
        int cancelledUnits,
        int usedUnits,
        long priceWon,
        long refundWon,
        long spentWon,
        boolean awaitsApproval,
        String rejection,
        Instant placed,
        long number,
        long version,
        List<String> holderIds,
        @Nullable Instant startsAt,
        @Nullable Instant formerStartsAt) {}
