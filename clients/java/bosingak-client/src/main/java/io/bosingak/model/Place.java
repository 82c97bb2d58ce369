package io.bosingak.model;

import java.time.Instant;
import org.jspecify.annotations.Nullable;

/** A user's place in the waiting line of a sale. {@code rejoins} counts the user's returns to its end. */
public record Place(
        String userId,
        State state,
        long number,
        int position,
        boolean mayEnter,
        int waitSeconds,
        int pollAfterMs,
        @Nullable Instant endsAt,
        boolean saleClosed,
        int rejoins) {
    /** The stages of a place. Only an ACTIVE user can order. */
    public enum State {
        WAITING,
        ACTIVE,
        COMPLETED,
        EXPIRED,
        UNRECOGNIZED
    }

    /** The result of joining a line. The token identifies the place in later calls. */
    public record Joined(Place place, String token, boolean replayed) {}
}
