package io.bosingak.model;

import java.time.Instant;
import java.util.List;
import org.jspecify.annotations.Nullable;

/** A gift, as its sender sees it. */
public record Gift(
        String id,
        State state,
        Product product,
        Party sender,
        Party recipient,
        String message,
        Instant created,
        Instant sendAt,
        @Nullable Instant expiresAt,
        String shop,
        boolean transferred,
        boolean ended,
        long version) {
    /** The stages of a gift. */
    public enum State {
        PENDING_PAYMENT,
        RESERVED,
        SENDING,
        SENT,
        SEND_UNKNOWN,
        ACCEPTED,
        USED,
        EXPIRED,
        REFUNDED,
        CANCELLED,
        FAILED,
        UNRECOGNIZED
    }

    /** The product, as it was when the gift was reserved. */
    public record Product(String id, String name, String brand, long priceWon, int validDays) {}

    /** The result of a reservation. It has a warning if the gift can outlive the provider's deadline for refunds. */
    public record Reserved(Gift gift, @Nullable Payment payment, boolean replayed, List<String> warnings) {}
}
