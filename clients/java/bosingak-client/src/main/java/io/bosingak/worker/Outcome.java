package io.bosingak.worker;

import io.bosingak.internal.Throwables;
import io.bosingak.json.Json;
import java.time.Duration;
import java.time.Instant;
import java.util.Comparator;
import java.util.Map;
import java.util.Objects;
import java.util.function.Supplier;
import org.jspecify.annotations.Nullable;

/** An outcome that the worker reports: the name of its field in the request, and that field's content. */
record Outcome(String kind, Map<String, Object> fields) {
    static final Outcome SUCCESS = new Outcome("success", Map.of());
    static final Outcome RELEASE = new Outcome("release", Map.of());
    static final Outcome UNDESCRIBED = retry("the handler's exception cannot be described");

    // The shortest delay of the protocol.
    private static final Duration AT_ONCE = Duration.ofMillis(1);
    // The protocol cannot carry every duration. The server rejects far shorter ones, so this limit changes no outcome.
    private static final Duration DELAY_MAX = Duration.ofDays(36_500);
    private static final Duration OUTAGE_PAUSE_MIN = Duration.ofSeconds(10);
    private static final Duration OUTAGE_PAUSE_MAX = Duration.ofMinutes(5);
    private static final int ERROR_CHARS_MAX = 1024;

    static Outcome success(byte[] output) {
        return output.length == 0 ? SUCCESS : new Outcome("success", Map.of("output", output));
    }

    /** Returns the outcome for the exception of a handler. The server accepts it, whatever that exception does. */
    static Outcome of(Throwable error) {
        Throwable signal = Throwables.signals(error).stream()
                .max(Comparator.comparing(Outcome::delay))
                .orElse(null);
        if (signal == null) {
            return retry(describe(error));
        }
        Throwable failure = Throwables.failureBesideSnooze(error);
        if (failure != null) {
            String text = shorten(describe(failure) + "; also " + Throwables.text(signal), ERROR_CHARS_MAX);
            return new Outcome("retry", Json.object("error", text, "retryAfter", delay(signal), "atLeast", true));
        }
        String message = Throwables.orNull(signal::getMessage);
        String text = describe(message == null ? Throwables.text(signal) : message, signal);
        if (signal instanceof SnoozeException) {
            return new Outcome("snooze", Json.object("reason", text, "after", delay(signal)));
        } else if (signal instanceof RetryException retry) {
            return new Outcome(
                    "retry", Json.object("error", text, "retryAfter", delay(signal), "atLeast", retry.atLeast));
        }
        return fail(text);
    }

    static Outcome fail(String error) {
        return new Outcome("fail", Json.object("error", shorten(error, ERROR_CHARS_MAX)));
    }

    static Outcome retry(String error) {
        return new Outcome("retry", Json.object("error", error));
    }

    /** Returns the outcome of a job that the worker's stop has interrupted. */
    static Outcome interrupted(String reason) {
        return new Outcome(
                "snooze", Json.object("reason", reason, "after", AT_ONCE, "cause", "SNOOZE_CAUSE_INTERRUPTED"));
    }

    /** Returns the snooze for an outage. It lasts a tenth of the job's age, so that 1,000 snoozes cover three days. */
    static SnoozeException unavailable(String dependency, String cause, Instant fired) {
        Duration pause =
                Duration.ofSeconds(Duration.between(fired, Instant.now()).toSeconds() / 10);
        return new SnoozeException(
                dependency + " is unavailable: " + cause, clamp(pause, OUTAGE_PAUSE_MIN, OUTAGE_PAUSE_MAX));
    }

    /** Returns the last error of a failed attempt, or null if the outcome uses no attempt or is a success. */
    @Nullable
    Object error() {
        return fields.get("error");
    }

    boolean hasOutput() {
        return fields.containsKey("output");
    }

    /** Returns an upper bound for the size of the fields in JSON. */
    int bytesMax() {
        if (fields.get("output") instanceof byte[] output) {
            return output.length * 4 / 3 + 20;
        }
        return fields.isEmpty() ? 0 : ERROR_CHARS_MAX * 6 + 200;
    }

    /** Returns the reason of a snooze, or null for other outcomes. */
    @Nullable
    Object reason() {
        return fields.get("reason");
    }

    private static Duration delay(Throwable signal) {
        if (signal instanceof SnoozeException snooze) {
            return clamp(snooze::after, snooze.after, AT_ONCE);
        }
        return signal instanceof RetryException retry ? clamp(retry::after, retry.after, Duration.ZERO) : Duration.ZERO;
    }

    /** A subclass can override the getter. If that fails, the delay of the constructor holds. */
    private static Duration clamp(Supplier<Duration> getter, Duration constructed, Duration min) {
        return clamp(Objects.requireNonNullElse(Throwables.orNull(getter), constructed), min, DELAY_MAX);
    }

    private static Duration clamp(Duration delay, Duration min, Duration max) {
        return delay.compareTo(min) < 0 ? min : delay.compareTo(max) > 0 ? max : delay;
    }

    private static String describe(Throwable error) {
        return describe(Throwables.text(error), error);
    }

    /** Adds the exception's root cause to its message, and as many of its suppressed exceptions as fit. */
    private static String describe(String message, Throwable error) {
        String text = withRootCause(message, error);
        for (Throwable member : error.getSuppressed()) {
            if (text.length() < ERROR_CHARS_MAX) {
                text += "; also " + withRootCause(Throwables.text(member), member);
            }
        }
        return shorten(text, ERROR_CHARS_MAX);
    }

    /** Shortens the text, and adds the root cause unless the text shows it. Neither can crowd out the other. */
    private static String withRootCause(String text, Throwable error) {
        String kept = shorten(text, ERROR_CHARS_MAX);
        Throwable root = Throwables.root(error);
        String cause = shorten(Throwables.text(root), ERROR_CHARS_MAX / 2);
        if (root == error || kept.contains(cause)) {
            return kept;
        }
        String suffix = "; caused by " + cause;
        return shorten(kept, ERROR_CHARS_MAX - suffix.length()) + suffix;
    }

    private static String shorten(String text, int charsMax) {
        return text.substring(0, Math.min(text.length(), charsMax));
    }
}
