package io.bosingak.test;

import io.bosingak.Bosingak;
import io.bosingak.Command;
import io.bosingak.Command.Operation;
import io.bosingak.RescheduleBuilder;
import io.bosingak.internal.Checks;
import io.bosingak.json.Json;
import io.bosingak.json.Records;
import io.bosingak.model.ClockChange;
import io.bosingak.worker.Delivery;
import java.time.Clock;
import java.time.Duration;
import java.time.Instant;
import java.time.LocalDateTime;
import java.time.ZoneId;
import java.time.zone.ZoneOffsetTransition;
import java.util.Collections;
import java.util.LinkedHashMap;
import java.util.Locale;
import java.util.Map;
import java.util.UUID;
import org.jspecify.annotations.Nullable;

/** A call that a {@link Recorder} has received. */
public final class RecordedCall {
    private final Bosingak client;
    private final Operation operation;
    private final boolean closesChildren;
    private final String namespace;
    private final Map<String, Object> body;
    private final @Nullable Instant due;
    private final Instant created;
    private final String idempotencyKey = UUID.randomUUID().toString();

    RecordedCall(
            Bosingak client,
            Clock clock,
            Operation operation,
            boolean closesChildren,
            String namespace,
            Map<String, Object> body) {
        this.client = client;
        this.operation = operation;
        this.closesChildren = closesChildren;
        this.namespace = namespace;
        this.body = body;
        created = clock.instant();
        // A schedule with a link is due now by default.
        Instant unset = operation == Operation.SCHEDULE ? created : null;
        due = body.containsKey("when") ? resolve(Json.asObject(body.get("when")), clock) : unset;
    }

    /** Returns the kind of call. That of a {@linkplain #closesChildren() close} is RESCHEDULE. */
    public Operation operation() {
        return operation;
    }

    /** Returns whether the call closes a parent, like {@link Command#closesChildren()}. */
    public boolean closesChildren() {
        return closesChildren;
    }

    /** Returns the trigger's id. */
    public String id() {
        return (String) body.get("id");
    }

    /** Returns the topic of a schedule, or else null. */
    public @Nullable String topic() {
        return (String) body.get("topic");
    }

    /** Returns the due time, or null if the call cancels or closes a trigger. */
    public @Nullable Instant due() {
        return due;
    }

    /** Converts the payload of a schedule. For a generic type, use that of a {@link #delivery(int)}. */
    public <T> T payload(Class<T> type) {
        return client.decode(delivery(1).payload(), type);
    }

    /** Returns the request's fields as in the HTTP API, for options such as {@code retry} and {@code ifExists}. */
    public Map<String, Object> fields() {
        return Collections.unmodifiableMap(body);
    }

    /**
     * Returns an attempt at the trigger of a schedule, with its labels and shard key, to pass to a handler. Attempts
     * count from 1, and share one idempotency key.
     */
    public Delivery delivery(int attempt) {
        if (operation != Operation.SCHEDULE) {
            throw new IllegalStateException("only a schedule has a payload and deliveries, not " + this);
        }
        Map<String, Object> job = new LinkedHashMap<>(body);
        job.putAll(Json.object(
                "namespace", namespace,
                "generation", 1,
                "attempt", Checks.range("attempt", attempt, 1, 100),
                "token", Map.of("counter", attempt),
                "due", due,
                "fired", due,
                "created", created,
                "idempotencyKey", idempotencyKey,
                "lease", Json.text(Duration.ofDays(365))));
        return Delivery.of(Records.read(Delivery.Fields.class, job), client);
    }

    @Override
    public String toString() {
        String name = closesChildren ? Command.Kind.CLOSE_CHILDREN.name() : operation.name();
        return name + " " + id() + (topic() == null ? "" : " in " + topic()) + (due == null ? "" : " at " + due);
    }

    /** The client leaves some checks of a due time to the server, but makes them for a command that is sent later. */
    private Instant resolve(Map<String, Object> when, Clock clock) {
        RescheduleBuilder<Command> check = client.commands(clock, command -> {}).reschedule(id());
        if (body.containsKey("allowPast")) {
            check.allowPast();
        }
        if (when.get("at") instanceof String text) {
            Instant at = Instant.parse(text);
            check.at(at).build();
            return at;
        } else if (when.containsKey("after")) {
            return created.plus(Records.duration(when.get("after")));
        }
        Map<String, Object> local = Json.asObject(when.get("local"));
        LocalDateTime time = LocalDateTime.parse((String) local.get("dateTime"));
        ZoneId zone = ZoneId.of((String) local.get("timeZone"));
        ClockChange policy =
                ClockChange.valueOf(((String) local.getOrDefault("policy", "compatible")).toUpperCase(Locale.ROOT));
        check.at(time, zone, policy).build();
        ZoneOffsetTransition change = zone.getRules().getTransition(time);
        // By default, a skipped time becomes the later timestamp, and a repeated one the earlier.
        return change != null && policy == (change.isGap() ? ClockChange.EARLIER : ClockChange.LATER)
                ? time.toInstant(change.getOffsetAfter())
                : time.atZone(zone).toInstant();
    }
}
