package io.bosingak.spring;

import io.bosingak.SeriesBuilder;
import io.bosingak.internal.Checks;
import io.bosingak.json.Json;
import java.time.Duration;
import java.util.Map;
import java.util.Objects;
import org.jspecify.annotations.Nullable;

/** The retry elements of an annotation. One that is not set is 0 or null. */
record RetrySettings(int maxAttempts, @Nullable Duration backoff, double multiplier, @Nullable Duration maxBackoff) {
    private static final Duration BACKOFF_DEFAULT = Duration.ofSeconds(1);
    private static final Duration MAX_BACKOFF_DEFAULT = Duration.ofHours(1);

    /** Applies the server's limits, so that a wrong value also fails the start while the cluster is down. */
    RetrySettings {
        Checks.require(0 <= maxAttempts && maxAttempts <= 100, "maxAttempts", "1 to 100", maxAttempts);
        Checks.require(multiplier == 0 || (1 <= multiplier && multiplier <= 10), "multiplier", "1 to 10", multiplier);
        if (backoff != null) {
            Checks.range("backoff", backoff, Duration.ofMillis(1), Duration.ofHours(1));
        }
        if (maxBackoff != null) {
            Duration first = Objects.requireNonNullElse(backoff, BACKOFF_DEFAULT);
            Checks.range("maxBackoff", maxBackoff, first, Duration.ofDays(1));
        }
    }

    boolean isEmpty() {
        return maxAttempts == 0 && backoff == null && multiplier == 0 && maxBackoff == null;
    }

    void applyTo(SeriesBuilder series) {
        if (maxAttempts != 0) {
            series.maxAttempts(maxAttempts);
        }
        if (backoff != null || maxBackoff != null) {
            Duration first = Objects.requireNonNullElse(backoff, BACKOFF_DEFAULT);
            series.backoff(first, Objects.requireNonNullElse(maxBackoff, MAX_BACKOFF_DEFAULT));
        }
        if (multiplier != 0) {
            series.multiplierPercent(percent());
        }
    }

    /** Returns the body of a topic's update. The server resets the fields that only an earlier declaration had. */
    Map<String, Object> topicUpdate(String source) {
        Map<String, Object> retry = Json.object("maxAttempts", maxAttempts, "multiplierPercent", percent());
        retry.putAll(Json.object("initialBackoff", backoff, "maxBackoff", maxBackoff));
        return Json.object("limits", Json.object("retry", retry), "retrySource", source);
    }

    /** Returns the same update as options of {@code bosingak topic update}. */
    String options() {
        return (maxAttempts == 0 ? "" : " --max-attempts " + maxAttempts)
                + (backoff == null ? "" : " --initial-backoff " + backoff.toMillis() + "ms")
                + (multiplier == 0 ? "" : " --multiplier " + percent())
                + (maxBackoff == null ? "" : " --max-backoff " + maxBackoff.toMillis() + "ms");
    }

    private int percent() {
        return (int) Math.round(multiplier * 100);
    }
}
