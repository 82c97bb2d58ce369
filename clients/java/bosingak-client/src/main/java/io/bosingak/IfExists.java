package io.bosingak;

import io.bosingak.error.AlreadyEndedException;
import io.bosingak.error.AlreadyExistsException;
import io.bosingak.error.AlreadyFiredException;

/** The rule that applies when a trigger already has the id. */
public enum IfExists {
    /**
     * The same request gets the first response. Other content throws {@link AlreadyExistsException}. A trigger that was
     * stopped, or that has run and is asked for at a future time, throws {@link AlreadyEndedException}, or
     * {@link AlreadyFiredException} while it runs or retries.
     */
    SAME,
    /** Nothing changes, whatever the content. A trigger in another topic throws {@link AlreadyExistsException}. */
    KEEP,
    /** Replaces the trigger, unless it has fired or ended, or is in another topic. */
    REPLACE,
    /** Like REPLACE, but starts a new trigger if the old one has ended, is a dead letter or waits for a retry. */
    RESTART
}
