package io.bosingak.spring.outbox;

import io.bosingak.Bosingak;
import io.bosingak.error.NotFoundException;
import io.bosingak.internal.Checks;
import io.bosingak.internal.Request;
import io.bosingak.json.Records;
import io.bosingak.model.Trigger.State;
import java.time.Instant;
import java.util.Map;
import java.util.concurrent.ConcurrentHashMap;
import java.util.function.Supplier;
import org.jspecify.annotations.Nullable;
import org.slf4j.Logger;
import org.slf4j.LoggerFactory;

/** Finds out what a schedule would meet in the cluster. It remembers the parents that it has read. */
final class TriggerLookup {
    enum Result {
        /** The trigger is absent or has ended. */
        IDLE,
        /** The trigger has fired, and the row must wait for its end. */
        RUNNING,
        /** The trigger runs or has completed as a child of the row's parent, which has not ended. */
        REPEATED_CHILD,
        /** The trigger can fire at any moment, or cannot be read. */
        UNKNOWN
    }

    /** Some fields of a trigger. */
    public record Found(
            State state,
            long generation,
            long firstGeneration,
            String parent,
            String formerParent,
            @Nullable Instant due,
            boolean dropped,
            boolean expired) {}

    private static final Logger LOG = LoggerFactory.getLogger(TriggerLookup.class);

    private final Supplier<Bosingak> client;
    private final Map<String, Found> parents = new ConcurrentHashMap<>();

    TriggerLookup(Supplier<Bosingak> client) {
        this.client = client;
    }

    Result find(RowSummary row) {
        try {
            Found trigger = trigger(row);
            if (trigger == null) {
                return Result.IDLE;
            }
            return switch (trigger.state()) {
                case FIRED -> isRepeatedChild(row, trigger) ? Result.REPEATED_CHILD : Result.RUNNING;
                case COMPLETED -> isRepeatedChild(row, trigger) ? Result.REPEATED_CHILD : Result.IDLE;
                case CANCELLED, ABORTED, DEAD_LETTERED -> Result.IDLE;
                default -> Result.UNKNOWN;
            };
        } catch (RuntimeException e) {
            LOG.debug("The trigger of row {} of bosingak_outbox cannot be read", row.seq(), e);
            return Result.UNKNOWN;
        }
    }

    /** Returns the row's trigger, or null if there is none. */
    @Nullable
    Found trigger(RowSummary row) {
        return get(path(row, row.id()));
    }

    private boolean isRepeatedChild(RowSummary row, Found child) {
        String parentId = row.fields().parent();
        String actualParent = child.state == State.FIRED ? child.parent : child.formerParent;
        if (!row.restarts() || !row.isChild() || !actualParent.equals(parentId)) {
            return false;
        }
        Found parent = parents.computeIfAbsent(path(row, parentId), this::get);
        // Generations grow within a tag, so a child of an earlier use of the parent's id has a lower one.
        return parent != null
                && (parent.state == State.SCHEDULED || parent.state == State.FIRED)
                && parent.firstGeneration < child.generation;
    }

    private @Nullable Found get(String path) {
        try {
            // The transport bypasses the interceptors, which would count each absent trigger as an error.
            Request request = Request.of("GET", path, null, null);
            return Records.read(
                    Found.class, client.get().transport().send(request).body());
        } catch (NotFoundException e) {
            return null;
        }
    }

    private static String path(RowSummary row, String id) {
        return Request.path(Checks.namespace(row.namespace()), "triggers/" + Checks.segment("id", id));
    }
}
