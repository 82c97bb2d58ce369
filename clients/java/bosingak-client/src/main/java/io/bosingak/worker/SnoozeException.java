package io.bosingak.worker;

import io.bosingak.internal.Checks;
import java.time.Duration;

/** Throw it in a handler to run again later without using an attempt. A trigger can be snoozed 1,000 times. */
public class SnoozeException extends RuntimeException {
    private static final long serialVersionUID = 1;

    final Duration after;

    /** Postpones the job by at least 1 ms. A delay above 30 days makes a dead letter. */
    public SnoozeException(String message, Duration after) {
        super(message);
        Checks.require(after != null, "after", "a duration", after);
        this.after = after;
    }

    /** Returns the delay. */
    public Duration after() {
        return after;
    }
}
