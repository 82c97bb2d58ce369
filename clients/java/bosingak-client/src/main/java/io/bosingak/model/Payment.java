package io.bosingak.model;

import java.time.Instant;
import org.jspecify.annotations.Nullable;

/**
 * The payment of an order or a gift.
 *
 * @param refundableUntil the time from which the provider rejects refunds, if it is known
 * @param owedWon the amount of the refund that is in progress or has failed
 * @param owedNextWon a further amount, which is requested when that refund is complete
 */
public record Payment(
        String id,
        State state,
        String provider,
        String method,
        long amountWon,
        long capturedWon,
        long refundedWon,
        RefundState refund,
        String error,
        @Nullable Instant capturedAt,
        boolean wholeRefundOnly,
        @Nullable Instant refundableUntil,
        long owedWon,
        long owedNextWon) {
    /** The stages of a payment. UNKNOWN means that the provider has not confirmed the outcome. */
    public enum State {
        READY,
        IN_PROGRESS,
        DONE,
        FAIL,
        UNKNOWN,
        UNRECOGNIZED
    }

    /** The stages of a refund. UNSPECIFIED means that there is none. */
    public enum RefundState {
        UNSPECIFIED,
        REQUESTED,
        DONE,
        FAILED,
        UNRECOGNIZED
    }
}
