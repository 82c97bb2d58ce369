package io.bosingak.model;

import java.time.Duration;
import org.jspecify.annotations.Nullable;

/**
 * The retry settings of a trigger or a series. A setting that takes the topic's value is null or 0.
 *
 * @param jitterPercent 0 for no jitter
 */
public record RetryPolicy(
        int maxAttempts,
        @Nullable Duration initialBackoff,
        @Nullable Duration maxBackoff,
        int multiplierPercent,
        @Nullable Integer jitterPercent) {}
