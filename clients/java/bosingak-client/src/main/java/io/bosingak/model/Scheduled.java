package io.bosingak.model;

import java.time.Instant;
import org.jspecify.annotations.Nullable;

/**
 * The result of scheduling or rescheduling.
 *
 * @param replayed the same request was made before, and this is its result
 * @param existed a trigger already had the id
 * @param state the present state; a replayed trigger may have run since. Null after a reschedule
 */
public record Scheduled(
        String id,
        Instant due,
        long generation,
        boolean replayed,
        boolean existed,
        Trigger.@Nullable State state,
        Receipt receipt) {}
