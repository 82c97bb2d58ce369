package io.bosingak;

import io.bosingak.error.AlreadyExistsException;

/** The rule that applies when a trigger already has the id. */
public enum IfExists {
    /** The same request gets the first response. Other content throws {@link AlreadyExistsException}. */
    SAME,
    /** Nothing changes, whatever the content. */
    KEEP,
    /** Replaces the trigger, unless it has fired or ended. */
    REPLACE,
    /** Like REPLACE, but starts a new trigger if the old one has ended, is a dead letter or waits for a retry. */
    RESTART
}
