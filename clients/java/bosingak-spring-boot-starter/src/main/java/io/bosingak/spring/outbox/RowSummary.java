package io.bosingak.spring.outbox;

import static java.nio.charset.StandardCharsets.UTF_8;

import io.bosingak.Command;
import io.bosingak.internal.Tags;
import io.bosingak.json.Json;
import io.bosingak.json.Records;
import io.bosingak.model.Trigger;
import io.bosingak.spring.outbox.OutboxTable.Row;
import java.time.DateTimeException;
import java.time.Duration;
import java.time.Instant;
import java.time.LocalDateTime;
import java.time.ZoneId;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import org.jspecify.annotations.Nullable;

/**
 * The parts of a waiting row that decide when it is sent. It omits the payload, so that many rows fit into memory.
 *
 * @param age the time from the row's insert to its reading
 */
record RowSummary(
        long seq, String operation, String namespace, String id, int bytes, Duration age, Mark mark, Fields fields) {
    /** The marks of {@link OwnRows}. */
    enum Mark {
        NONE,
        /** A schedule that the handler of its id wrote. */
        OWN,
        /** A cancel that aborts a trigger that has fired. */
        ABORTS
    }

    /** Some fields of a row's body. */
    public record Fields(
            String topic,
            String ifExists,
            String requestId,
            String expectedGeneration,
            @Nullable When when,
            List<String> dependsOn,
            String parent,
            Trigger.@Nullable Children children,
            Trigger.@Nullable Concurrency concurrency) {}

    /** A due time, in one of two forms. */
    public record When(@Nullable Instant at, Trigger.@Nullable Local local) {}

    static RowSummary of(Row row) {
        byte[] body = row.body().getBytes(UTF_8);
        Fields fields;
        try {
            fields = Records.read(Fields.class, Json.parse(body));
        } catch (RuntimeException damaged) {
            // The cluster will reject the row, with the reason.
            fields = Records.read(Fields.class, Map.of());
        }
        Mark mark =
                switch (row.requestId()) {
                    case OutboxTable.ADDED_BY_ITSELF -> Mark.OWN;
                    case OutboxTable.ABORTS -> Mark.ABORTS;
                    default -> Mark.NONE;
                };
        return new RowSummary(
                row.seq(), row.operation(), row.namespace(), row.id(), body.length, row.age(), mark, fields);
    }

    /** Returns the rule of a schedule that is known to be valid JSON, as in {@link Fields}. */
    static String ifExists(Command schedule) {
        return String.valueOf(Json.parse(schedule.body().getBytes(UTF_8)).getOrDefault("ifExists", ""));
    }

    String trigger() {
        return namespace + "/" + id;
    }

    String tag() {
        return namespace + "/" + Tags.of(id);
    }

    boolean is(Command.Kind kind) {
        return operation.equals(kind.name());
    }

    boolean isOwn() {
        return mark == Mark.OWN;
    }

    boolean aborts() {
        return mark == Mark.ABORTS;
    }

    /** Returns the earliest time that the row's due time can mean, or {@link Instant#MIN} if it has none. */
    Instant earliestDue() {
        if (fields.when == null) {
            return Instant.MIN;
        }
        Trigger.Local local = fields.when.local;
        if (local == null) {
            return Objects.requireNonNullElse(fields.when.at, Instant.MIN);
        }
        try {
            LocalDateTime time = LocalDateTime.parse(local.dateTime());
            return time.toInstant(time.atZone(ZoneId.of(local.timeZone())).getOffset());
        } catch (DateTimeException damaged) {
            return Instant.MIN;
        }
    }

    boolean keeps() {
        return is(Command.Kind.SCHEDULE) && fields.ifExists.equals("keep");
    }

    boolean restarts() {
        return is(Command.Kind.SCHEDULE) && fields.ifExists.equals("restart");
    }

    /** Returns whether the row must wait while its trigger runs. */
    boolean replaces() {
        return restarts() || fields.ifExists.equals("replace");
    }

    boolean isChild() {
        return !fields.parent.isEmpty();
    }

    boolean hasLinks() {
        return is(Command.Kind.CLOSE_CHILDREN) || isChild() || fields.concurrency != null || waitsForTriggers();
    }

    /** Returns whether the row's only links are a parent or a key with several slots, whose jobs have no order. */
    boolean isUnordered() {
        return !waitsForTriggers() && (fields.concurrency == null ? isChild() : fields.concurrency.limit() > 1);
    }

    private boolean waitsForTriggers() {
        return !fields.dependsOn.isEmpty() || fields.children != null;
    }
}
