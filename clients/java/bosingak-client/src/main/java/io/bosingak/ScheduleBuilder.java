package io.bosingak;

import io.bosingak.internal.Checks;
import io.bosingak.internal.Links;
import io.bosingak.json.Json;
import io.bosingak.model.ClockChange;
import java.time.Clock;
import java.time.Duration;
import java.time.Instant;
import java.time.LocalDateTime;
import java.time.ZoneId;
import java.util.Arrays;
import java.util.Collection;
import java.util.Map;
import java.util.Objects;
import java.util.function.Function;
import java.util.function.Supplier;
import org.jspecify.annotations.Nullable;

/**
 * Schedules a trigger. It needs {@code at}, {@code after} or a link, and nothing happens before {@link #send()}.
 *
 * <p>Dependencies, parents and concurrency keys are <i>links</i>. With one, the trigger is due now by default. Its id
 * must have the same <i>tag</i> as the linked ids and the key: the part in braces, as in {@code ship-{order-7}}, or
 * else the whole text. A generated id gets that tag.
 *
 * @param <R> the result of sending
 */
public final class ScheduleBuilder<R> extends ContentBuilder<ScheduleBuilder<R>> {
    /** A checked command. It gets the trace context that is current when it is built, unless it has its own. */
    record Draft(String id, Supplier<Command> command) {}

    private final String id;
    private final boolean isIdGenerated;
    private final @Nullable Clock clock;
    private final Function<Draft, R> sink;
    private IfExists ifExists = IfExists.SAME;
    private @Nullable String requestId;
    private @Nullable Links links;

    ScheduleBuilder(Context context, String topic, String id, @Nullable Clock clock, Function<Draft, R> sink) {
        this(context, topic, Checks.unreserved("id", Checks.id("id", id)), false, clock, sink);
    }

    ScheduleBuilder(Context context, String topic, @Nullable Clock clock, Function<Draft, R> sink) {
        this(context, topic, Context.orRandom(null), true, clock, sink);
    }

    private ScheduleBuilder(
            Context context,
            String topic,
            String id,
            boolean isIdGenerated,
            @Nullable Clock clock,
            Function<Draft, R> sink) {
        super(context, topic);
        Checks.require(!context.namespace().equals("bosingak"), "namespace", "a name that is not reserved", "bosingak");
        this.id = id;
        this.isIdGenerated = isIdGenerated;
        this.clock = clock;
        this.sink = sink;
    }

    /** Makes the trigger due at a timestamp within ten years. One in the last 30 days fires at once. */
    public ScheduleBuilder<R> at(Instant due) {
        return set(content, "when", When.at(due, clock));
    }

    /** Makes the trigger due at a local time, which the server resolves. */
    public ScheduleBuilder<R> at(LocalDateTime due, ZoneId zone) {
        return at(due, zone, ClockChange.UNSPECIFIED);
    }

    /** Like {@link #at(LocalDateTime, ZoneId)}, with a policy for a time that a clock change skips or repeats. */
    public ScheduleBuilder<R> at(LocalDateTime due, ZoneId zone, ClockChange policy) {
        return set(content, "when", When.local(due, zone, policy, clock));
    }

    /** Makes the trigger due after a delay of up to ten years. */
    public ScheduleBuilder<R> after(Duration delay) {
        return set(content, "when", When.after(delay, clock));
    }

    /** Accepts a due time more than 30 days ago, which is otherwise rejected as a mistake. It fires at once. */
    public ScheduleBuilder<R> allowPast() {
        return set(content, "allowPast", true);
    }

    /** Sets the rule for an id that is taken. Only RESTART can schedule a cancelled id again. */
    public ScheduleBuilder<R> ifExists(IfExists rule) {
        ifExists = rule;
        return this;
    }

    /** Sets the id by which a retry with REPLACE or RESTART is recognized. It is random by default. */
    public ScheduleBuilder<R> requestId(String requestId) {
        this.requestId = requestId;
        return this;
    }

    /** Sets the deadline: no attempt is delivered later than this after the due time. 1 second to 30 days. */
    public ScheduleBuilder<R> skipWhenLaterThan(Duration lateness) {
        Checks.range("late.skipWhenLaterThan", lateness, Duration.ofSeconds(1), Duration.ofDays(30));
        return set(content, "late", Json.object("skipWhenLaterThan", lateness));
    }

    /** Sets the W3C trace context of the deliveries, instead of the client's current one. */
    public ScheduleBuilder<R> traceparent(String traceparent) {
        return set(content, "traceparent", Traceparent.checked(traceparent));
    }

    /**
     * Adds triggers that must complete first, up to 32 in all. They must exist. If one is cancelled, aborted or
     * dropped, this trigger is cancelled. While one is a dead letter, this trigger waits.
     */
    public ScheduleBuilder<R> dependsOn(String... ids) {
        return dependsOn(Arrays.asList(ids));
    }

    /** Like {@link #dependsOn(String...)}. */
    public ScheduleBuilder<R> dependsOn(Collection<String> ids) {
        links().dependOn(ids);
        return this;
    }

    /** Lets the trigger also run if a dependency is cancelled, is aborted or becomes a dead letter. */
    public ScheduleBuilder<R> ignoreFailedDependencies() {
        links().ignoreFailures();
        return this;
    }

    /** Makes the trigger a child of an existing trigger that has {@link #children()}. */
    public ScheduleBuilder<R> parent(String id) {
        links().setParent(id);
        return this;
    }

    /** Makes the trigger a parent. It fires after {@code closeChildren}, when all its children have ended. */
    public ScheduleBuilder<R> children() {
        links().addChildren(false);
        return this;
    }

    /** Like {@link #children()}, but a child that is a dead letter stays pending until it is requeued or dropped. */
    public ScheduleBuilder<R> waitForDeadLetters() {
        links().addChildren(true);
        return this;
    }

    /** Runs the triggers with this key one at a time, in order of due time and then of arrival, through retries. */
    public ScheduleBuilder<R> concurrency(String key) {
        return concurrency(key, 1);
    }

    /** Runs up to {@code limit} triggers with this key at once: 1 to 100. The newest trigger sets the limit. */
    public ScheduleBuilder<R> concurrency(String key, int limit) {
        links().setConcurrency(key, limit);
        return this;
    }

    /** Makes the trigger keep the slot of its concurrency key while it is a dead letter. */
    public ScheduleBuilder<R> strict() {
        links().setStrict();
        return this;
    }

    /** Returns the command without sending it. */
    public Command build() {
        return draft().command().get();
    }

    /** Sends the command. */
    public R send() {
        return sink.apply(draft());
    }

    private Draft draft() {
        String id = links != null && isIdGenerated ? links.tagged(this.id) : this.id;
        Map<String, Object> body = links == null ? Json.object() : links.fields(id);
        if (links == null) {
            When.require(content);
        } else if (body.values().stream().allMatch(Objects::isNull)) {
            // The list of dependencies is empty, so there is nothing to wait for.
            body.put("when", When.after(Duration.ZERO, clock));
        } else {
            checkRoomFor(links.labels());
        }
        When.requireRecent(content, clock);
        boolean replaces = ifExists == IfExists.REPLACE || ifExists == IfExists.RESTART;
        Checks.require(
                replaces || requestId == null || requestId.equals(id),
                "requestId",
                "it only with REPLACE or RESTART",
                requestId);
        String key = replaces ? RequestIds.of(requestId, clock) : id;
        body.put("id", id);
        body.put("ifExists", ifExists);
        body.put("requestId", replaces ? key : null);
        body.putAll(content);
        return new Draft(id, () -> {
            body.computeIfAbsent("traceparent", name -> context.currentTrace());
            return new Command(Command.Operation.SCHEDULE, context.namespace(), id, key, Json.write(body));
        });
    }

    private Links links() {
        if (links == null) {
            links = new Links();
        }
        return links;
    }
}
