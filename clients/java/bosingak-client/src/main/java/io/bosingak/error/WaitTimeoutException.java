package io.bosingak.error;

import org.jspecify.annotations.Nullable;

/** A trigger was not seen to end in time. It is not affected. The cause is set if the last call failed. */
public final class WaitTimeoutException extends BosingakException {
    private static final long serialVersionUID = 1;

    public WaitTimeoutException(String message, @Nullable Throwable cause) {
        super(Problem.of(0, "", message), cause);
    }
}
