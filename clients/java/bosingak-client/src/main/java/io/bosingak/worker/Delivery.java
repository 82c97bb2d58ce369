package io.bosingak.worker;

import static java.nio.charset.StandardCharsets.UTF_8;

import io.bosingak.Bosingak;
import io.bosingak.error.InvalidException;
import io.bosingak.error.PayloadException;
import io.bosingak.internal.Checks;
import io.bosingak.internal.Throwables;
import io.bosingak.model.ChildCounts;
import io.bosingak.model.FencingToken;
import io.bosingak.model.Trigger;
import java.lang.reflect.Type;
import java.time.Duration;
import java.time.Instant;
import java.util.List;
import java.util.Map;
import java.util.concurrent.Callable;
import org.jspecify.annotations.Nullable;
import org.slf4j.Logger;
import org.slf4j.LoggerFactory;

/** One attempt at a trigger. All attempts have the same id and generation. */
public final class Delivery {
    /**
     * The fields of a polled job.
     *
     * @hidden
     */
    public record Fields(
            String namespace,
            String id,
            String topic,
            long generation,
            int attempt,
            int partition,
            FencingToken token,
            Instant due,
            Instant fired,
            Instant created,
            byte[] payload,
            Map<String, String> labels,
            String shardKey,
            String traceparent,
            String idempotencyKey,
            boolean runAlone,
            Duration lease,
            @Nullable Duration maxRunTime,
            @Nullable ChildCounts childCounts,
            List<Trigger.Dependency> dependencies,
            boolean first,
            @Nullable Instant requestedDue) {}

    private static final Logger LOG = LoggerFactory.getLogger(Worker.class);

    private final Fields fields;
    private final Lease lease;
    private final Bosingak client;
    private volatile boolean isInInbox;

    Delivery(Lease lease, Bosingak client) {
        fields = lease.job;
        this.lease = lease;
        this.client = client;
    }

    /**
     * Returns a delivery that belongs to no worker, for unit tests.
     *
     * @hidden
     */
    public static Delivery of(Fields fields, Bosingak client) {
        return new Delivery(new Lease(new Wire.Polled(fields, false), new Slots(1, 0)), client);
    }

    /** Returns the trigger's namespace. */
    public String namespace() {
        return fields.namespace();
    }

    /** Returns the trigger's id. Later jobs can reuse it, so detect duplicates by {@link #idempotencyKey()}. */
    public String id() {
        return fields.id();
    }

    /** Returns the trigger's topic. */
    public String topic() {
        return fields.topic();
    }

    /** Returns the trigger's generation, which a requeue changes. */
    public long generation() {
        return fields.generation();
    }

    /** Returns the number of this attempt, counted from 1. */
    public int attempt() {
        return fields.attempt();
    }

    /**
     * Returns true only if this generation has certainly not been delivered before. The number of the attempt cannot
     * show that, because a snooze or a drain keeps it.
     *
     * @hidden
     */
    public boolean isFirst() {
        return fields.first();
    }

    /**
     * Returns whether the job has only one attempt, which the server shows by delivering a last attempt as an offer.
     *
     * @hidden
     */
    public boolean isOnlyAttempt() {
        return attempt() == 1 && lease.isOffer;
    }

    /**
     * Returns whether an inbox has the key, so that a further delivery would skip the handler.
     *
     * @hidden
     */
    public boolean isInInbox() {
        return isInInbox;
    }

    /**
     * Records that an inbox has the key.
     *
     * @hidden
     */
    public void setInInbox() {
        isInInbox = true;
    }

    /**
     * Makes the trigger a dead letter if the worker's stop interrupts this attempt from now on.
     *
     * @hidden
     */
    public void failIfStopped() {
        lease.check();
        lease.failsIfStopped = true;
    }

    /** Returns the token that orders the deliveries of the trigger. */
    public FencingToken token() {
        return fields.token();
    }

    /** Returns the trigger's due time. */
    public Instant due() {
        return fields.due();
    }

    /** Returns the due time of the request if that was in the past or links have delayed the trigger, and else null. */
    public @Nullable Instant requestedDue() {
        return fields.requestedDue();
    }

    /** Returns the time at which the trigger fired. */
    public Instant fired() {
        return fields.fired();
    }

    /**
     * Returns the time when the id was first scheduled. A restart keeps it, so use {@link #idempotencyKey()} to detect
     * duplicates.
     */
    public Instant created() {
        return fields.created();
    }

    /** Returns the trigger's labels. */
    public Map<String, String> labels() {
        return fields.labels();
    }

    /** Returns the trigger's shard key, or an empty string. */
    public String shardKey() {
        return fields.shardKey();
    }

    /** Returns the W3C trace context of the call that scheduled the trigger, or an empty string. */
    public String traceparent() {
        return fields.traceparent();
    }

    /**
     * Returns a key that is the same for all attempts, also after a requeue. Pass it to downstream systems. A new or
     * restored cluster can reuse a key, so store it with {@link #created()}.
     */
    public String idempotencyKey() {
        return fields.idempotencyKey();
    }

    /** Returns whether it may have crashed a worker, so that it runs while no other job runs in the process. */
    public boolean runAlone() {
        return fields.runAlone();
    }

    /** Returns the bytes of the payload. */
    public byte[] payload() {
        return fields.payload().clone();
    }

    /** Returns the payload as UTF-8 text. */
    public String payloadText() {
        return new String(fields.payload(), UTF_8);
    }

    /** Converts the payload. If it is unreadable, throws an {@link UnreadablePayloadException} that names the type. */
    @SuppressWarnings("unchecked")
    public <T> T payload(Class<T> type) {
        return (T) payload((Type) type);
    }

    /** Like {@link #payload(Class)}, for a generic type. */
    public Object payload(Type type) {
        try {
            return client.decode(fields.payload(), type);
        } catch (PayloadException e) {
            throw new UnreadablePayloadException(e.getMessage(), e);
        }
    }

    /** Returns the final counts of a parent's children, or null if the trigger is no parent. */
    public @Nullable ChildCounts childCounts() {
        return fields.childCounts();
    }

    /** Returns the results of the trigger's dependencies, in the order of {@code dependsOn}. */
    public List<Dependency> dependencies() {
        return fields.dependencies().stream()
                .map(result -> new Dependency(result, client))
                .toList();
    }

    /** Returns the result of one dependency. If the trigger has none with this id, throws a {@link GiveUpException}. */
    public Dependency dependency(String id) {
        return dependencies().stream()
                .filter(dependency -> dependency.id().equals(id))
                .findFirst()
                .orElseThrow(() -> new GiveUpException(id() + " does not depend on " + id));
    }

    /**
     * Sets the trigger's output: bytes, a string as UTF-8, or a value for the client's codec. The last one is stored if
     * this attempt succeeds.
     *
     * @throws InvalidException if it has more than 64 KiB
     */
    public void setOutput(Object output) {
        Checks.require(output != null, "output", "a value", null);
        lease.output = Checks.content("output", client.encode(output));
    }

    /** Returns the bytes of the output that this attempt has set so far. */
    public byte[] output() {
        return lease.output.clone();
    }

    /** Like {@link #progress(long, long, String)}, without a message. */
    public void progress(long done, long total) {
        progress(done, total, "");
    }

    /**
     * Sets the progress that readers of the trigger see during this attempt. It makes no call and never throws: the
     * next renewal of the lease carries the newest values.
     *
     * @param total 0 or less if it is unknown
     * @param message a text of which 200 characters are kept
     */
    public void progress(long done, long total, @Nullable String message) {
        lease.progress = new Trigger.Progress(Math.max(done, 0), Math.max(total, 0), message == null ? "" : message);
    }

    /**
     * Throws {@link LeaseLostException} if the handler should stop: the trigger was aborted, the time is up, or no
     * node has renewed the lease in time. Long handlers call it between steps.
     */
    public void checkLease() {
        lease.check();
    }

    /**
     * Runs a step that precedes the job's own work and needs another system, such as opening a connection. If the step
     * throws, or a time limit ends before it returns, the job is snoozed with that cause, and uses no attempt. The pause
     * grows with the job's age, from 10 seconds to 5 minutes. After the step, the time limits start again.
     *
     * <p>A result is returned even if the lease was lost, so that the caller can release it. Call {@link #checkLease()}
     * before the work begins.
     *
     * @param dependency the name of that system in logs and errors, such as "the database"
     * @throws SnoozeException if the step throws any exception
     */
    public <T> T prepare(String dependency, Callable<T> step) {
        lease.beginPreparing(dependency);
        try {
            lease.check();
            return step.call();
        } catch (Exception e) {
            if (e instanceof InterruptedException) {
                Thread.currentThread().interrupt();
            }
            SnoozeException snooze = Outcome.unavailable(dependency, Throwables.text(e), fired());
            snooze.initCause(e);
            if (lease.loss() == null) {
                LOG.warn("{} is snoozed: {}", id(), Outcome.of(snooze).reason());
            }
            throw snooze;
        } finally {
            lease.endPreparing();
        }
    }

    @Override
    public String toString() {
        return "attempt " + attempt() + " of " + id();
    }
}
