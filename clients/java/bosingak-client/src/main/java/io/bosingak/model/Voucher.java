package io.bosingak.model;

import java.time.Instant;
import org.jspecify.annotations.Nullable;

/**
 * A coupon, a ticket or a gift card. Its code is a secret, which {@code toString} omits.
 *
 * @param holderId within an order, the user to whom the voucher was passed; the code is then empty
 */
public record Voucher(
        String code,
        State state,
        String seat,
        String shop,
        long valueWon,
        long balanceWon,
        long spentWon,
        @Nullable Instant expiresAt,
        @Nullable Instant usedAt,
        String holderId) {
    /** The stages of a voucher. */
    public enum State {
        ISSUED,
        USED,
        EXPIRED,
        REVOKED,
        UNRECOGNIZED
    }

    /** A voucher with its item. {@code replayed} means that the same use or return was made before. */
    public record Result(Voucher voucher, String saleId, String itemId, String itemName, boolean replayed) {}

    /** A voucher in the list of a user. */
    public record Owned(
            Voucher voucher, String saleId, String saleTitle, String itemId, String itemName, String orderId) {}

    @Override
    public String toString() {
        return "Voucher[state=" + state + ", seat=" + seat + ", balanceWon=" + balanceWon + "]";
    }
}
