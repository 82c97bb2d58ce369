package io.bosingak.worker;

import io.bosingak.internal.Checks;
import java.time.Duration;

/** Throw it in a handler to try again after a delay. It counts as a failed attempt. */
public class RetryException extends RuntimeException {
    private static final long serialVersionUID = 1;

    final Duration after;
    final boolean atLeast;

    /**
     * Asks for a retry after exactly this delay, instead of the backoff. A delay above 30 days makes a dead letter,
     * and zero or less means the backoff.
     */
    public RetryException(String message, Duration after) {
        this(message, after, false);
    }

    private RetryException(String message, Duration after, boolean atLeast) {
        super(message);
        Checks.require(after != null, "after", "a duration", after);
        this.after = after;
        this.atLeast = atLeast;
    }

    /**
     * Returns an exception that asks for a retry after this delay or the backoff, whichever is longer. Use it to pass
     * on the {@code Retry-After} of another system.
     */
    public static RetryException atLeast(String message, Duration after) {
        return new RetryException(message, after, true);
    }

    /** Returns the delay. */
    public Duration after() {
        return after;
    }
}
