package io.bosingak.model;

import java.time.Instant;

/**
 * The result of a debounce call. The trigger {@code triggerId} has merged {@code calls} calls so far.
 *
 * @param waitsFor the trigger of the previous round, if it has not ended; this round fires after it
 */
public record Debounced(
        String triggerId,
        Instant due,
        Instant deadline,
        long generation,
        int calls,
        boolean replayed,
        Receipt receipt,
        String waitsFor) {}
