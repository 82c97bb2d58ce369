package io.bosingak;

import io.bosingak.error.VersionMismatchException;
import io.bosingak.internal.Checks;
import io.bosingak.json.Json;
import io.bosingak.model.ClockChange;
import java.time.Clock;
import java.time.Duration;
import java.time.Instant;
import java.time.LocalDateTime;
import java.time.ZoneId;
import java.util.Map;
import java.util.function.Function;
import org.jspecify.annotations.Nullable;

/**
 * Changes the due time of a trigger that has not fired, and gives it a new generation.
 *
 * @param <R> the result of sending
 */
public final class RescheduleBuilder<R> {
    private final String namespace;
    private final String id;
    private final @Nullable Clock clock;
    private final Function<Command, R> sink;
    private final Map<String, Object> fields = Json.object();

    RescheduleBuilder(String namespace, String id, @Nullable Clock clock, Function<Command, R> sink) {
        this.namespace = namespace;
        this.id = Checks.unreserved("id", Checks.id("id", id));
        this.clock = clock;
        this.sink = sink;
    }

    /** Makes the trigger due at a timestamp. */
    public RescheduleBuilder<R> at(Instant due) {
        return set("when", When.at(due, clock));
    }

    /** Makes the trigger due at a local time, which the server resolves. */
    public RescheduleBuilder<R> at(LocalDateTime due, ZoneId zone) {
        return at(due, zone, ClockChange.UNSPECIFIED);
    }

    /** Like {@link #at(LocalDateTime, ZoneId)}, with a policy for a time that a clock change skips or repeats. */
    public RescheduleBuilder<R> at(LocalDateTime due, ZoneId zone, ClockChange policy) {
        return set("when", When.local(due, zone, policy, clock));
    }

    /** Makes the trigger due after a delay of up to ten years. */
    public RescheduleBuilder<R> after(Duration delay) {
        return set("when", When.after(delay, clock));
    }

    /** Accepts a due time more than 30 days ago, which is otherwise rejected as a mistake. It fires at once. */
    public RescheduleBuilder<R> allowPast() {
        return set("allowPast", true);
    }

    /** Makes the call fail with {@link VersionMismatchException} if the trigger has another generation. */
    public RescheduleBuilder<R> expectedGeneration(long generation) {
        return set("expectedGeneration", Long.toUnsignedString(generation));
    }

    /** Sets the id by which a retry is recognized. It is random by default. */
    public RescheduleBuilder<R> requestId(String requestId) {
        return set("requestId", requestId);
    }

    /** Returns the command without sending it. */
    public Command build() {
        When.require(fields);
        When.requireRecent(fields, clock);
        return CancelBuilder.change(Command.Operation.RESCHEDULE, namespace, id, fields, clock);
    }

    /** Sends the command. */
    public R send() {
        return sink.apply(build());
    }

    private RescheduleBuilder<R> set(String field, Object value) {
        fields.put(field, value);
        return this;
    }
}
