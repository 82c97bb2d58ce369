package io.bosingak.spring.outbox;

import static java.nio.charset.StandardCharsets.UTF_8;

import io.bosingak.Bosingak;
import io.bosingak.Command;
import io.bosingak.internal.Checks;
import io.bosingak.internal.Tags;
import io.bosingak.json.Json;
import io.bosingak.spring.jdbc.Database;
import io.bosingak.worker.Delivery;
import io.bosingak.worker.Handler;
import io.bosingak.worker.HandlerInterceptor;
import io.bosingak.worker.LeaseLostException;
import io.bosingak.worker.SnoozeException;
import java.time.Duration;
import java.util.HashSet;
import java.util.List;
import java.util.Set;
import java.util.concurrent.TimeoutException;
import java.util.function.Supplier;
import org.jspecify.annotations.Nullable;
import org.slf4j.Logger;
import org.slf4j.LoggerFactory;

/**
 * Keeps a child pending until the relay has sent the children that any of its attempts added to the same parent.
 * Otherwise the parent could fire first, and would reject them.
 *
 * <p>Such a row names the child that added it, so that a later attempt finds it and waits for no other row. A child
 * never keeps its thread for a row that waits for another job, because that job may need the thread.
 * It looks for such a job every 2 s.
 *
 * <p>A first delivery that adds no sibling makes no query. A redelivery searches each target before and after its
 * handler. After a change of leader, existing children count as redelivered.
 */
final class Siblings implements HandlerInterceptor {
    /** The ways in which a wait for siblings can end. */
    private enum Wait {
        DONE,
        TIMED_OUT,
        NEEDS_OTHER_JOB
    }

    private static final Logger LOG = LoggerFactory.getLogger(Siblings.class);

    private static final Duration WAIT_MAX = Duration.ofMinutes(1);
    private static final int POLLS_PER_LOOKUP = 40;
    private static final long POLL_MS = 50;

    private final Supplier<List<Database>> targets;
    private final Supplier<Bosingak> client;
    private final ThreadLocal<Child> current = new ThreadLocal<>();

    Siblings(Supplier<List<Database>> targets, Supplier<Bosingak> client) {
        this.targets = targets;
        this.client = client;
    }

    /** Returns the command that the current thread must insert into the target's outbox. A sibling is marked. */
    Command mark(Command command, Database target) {
        Child child = current.get();
        if (child == null
                || !child.parent.equals(
                        Json.parse(command.body().getBytes(UTF_8)).get("parent"))) {
            return command;
        }
        String id = command.id();
        // The relay would drop that row as a repeated child.
        Checks.require(!id.equals(child.delivery.id()), "id", "a new id for a further child of the same parent", id);
        child.written.add(target);
        String addedBy = OutboxTable.addedBy(child.delivery.id());
        return new Command(command.operation(), command.namespace(), id, addedBy, command.body());
    }

    @Override
    public void intercept(Delivery delivery, Handler next) throws Exception {
        String parent = delivery.labels().get("parent");
        if (parent == null) {
            next.handle(delivery);
            return;
        }
        Child child = new Child(delivery, parent);
        if (!delivery.isFirst()) {
            // A snooze before the handler repeats no work, and frees the slot.
            child.awaitOrSnooze(Duration.ZERO);
            delivery.checkLease();
        }
        current.set(child);
        try {
            next.handle(delivery);
        } catch (SnoozeException e) {
            throw e;
        } catch (Throwable e) {
            // The handler may have committed siblings, and this failure may be the final one.
            try {
                delivery.checkLease();
                child.warnUnlessDone(child.awaitSent(WAIT_MAX));
            } catch (LeaseLostException lost) {
                LOG.debug("{} does not wait for siblings, because it must stop", delivery, lost);
            } catch (InterruptedException interrupt) {
                Thread.currentThread().interrupt();
            }
            throw e;
        } finally {
            current.remove();
        }
        // A redelivery looks again, because an attempt that has lost its lease may have committed meanwhile.
        if (delivery.isInInbox() && (!delivery.isFirst() || !child.written.isEmpty())) {
            child.awaitOrSnooze(WAIT_MAX);
            return;
        }
        Wait wait = child.awaitSent(WAIT_MAX);
        // A snooze runs this handler again. That may add more such rows, so it happens only once.
        if (wait == Wait.NEEDS_OTHER_JOB && delivery.isFirst()) {
            child.awaitOrSnooze(Duration.ZERO);
        } else {
            child.warnUnlessDone(wait);
        }
    }

    /** One delivery of a child. */
    private final class Child {
        final Delivery delivery;
        final String parent;
        final Set<Database> written = new HashSet<>();
        final Set<Database> unreadable = new HashSet<>();

        Child(Delivery delivery, String parent) {
            this.delivery = delivery;
            this.parent = parent;
        }

        void awaitOrSnooze(Duration limit) {
            delivery.prepare("the outbox", () -> {
                if (awaitSent(limit) != Wait.DONE) {
                    throw new TimeoutException("it has not sent the children that this child added to its parent");
                }
                return true;
            });
        }

        void warnUnlessDone(Wait wait) {
            if (wait != Wait.DONE) {
                LOG.warn("{} ends before the outbox has sent its siblings, so its parent may reject them", delivery);
            }
        }

        Wait awaitSent(Duration limit) throws InterruptedException {
            long deadline = System.nanoTime() + limit.toNanos();
            Set<Database> all = new HashSet<>(written);
            try {
                // The handler may select its shard or tenant itself, so an earlier attempt may have used any.
                all.addAll(delivery.isFirst() ? List.of() : targets.get());
            } catch (RuntimeException e) {
                LOG.warn("{} cannot list the targets to look for earlier siblings: {}", delivery, e.toString());
            }
            for (Database target : all) {
                boolean isSkipped = unreadable.contains(target) && !written.contains(target);
                Wait wait = isSkipped ? Wait.DONE : awaitSent(target, deadline);
                if (wait != Wait.DONE) {
                    return wait;
                }
            }
            return Wait.DONE;
        }

        /** Searches for the last sibling, polls only its key, and then searches below it. */
        private Wait awaitSent(Database target, long deadline) throws InterruptedException {
            OutboxTable table = new OutboxTable(target);
            long seq = Long.MAX_VALUE;
            for (int polls = 1; ; polls++) {
                boolean isLast = System.nanoTime() - deadline >= 0;
                try {
                    if (seq == Long.MAX_VALUE || table.lastWaiting(seq) != seq) {
                        seq = table.lastAddedBy(delivery.id(), seq);
                    }
                    if (seq == 0) {
                        return Wait.DONE;
                    }
                    String job = isLast || polls % POLLS_PER_LOOKUP == 0 ? runningObstacle(table, seq) : null;
                    if (job != null) {
                        // A row behind a new schedule of this child stays until the child has ended.
                        return job.equals(delivery.id()) ? Wait.DONE : Wait.NEEDS_OTHER_JOB;
                    }
                } catch (RuntimeException e) {
                    if (seq == Long.MAX_VALUE && !written.contains(target)) {
                        // One broken shard must not stop the retries of all others.
                        String line = "{} cannot read the outbox to look for earlier siblings (target {})";
                        LOG.warn(line, delivery, target.name(), e);
                        unreadable.add(target);
                        return Wait.DONE;
                    }
                    LOG.debug("The outbox could not be read", e);
                }
                if (isLast) {
                    return Wait.TIMED_OUT;
                }
                Thread.sleep(POLL_MS);
            }
        }

        /** Returns the id of the fired trigger that must end before the row can be sent, or null. */
        private @Nullable String runningObstacle(OutboxTable table, long seq) {
            List<RowSummary> rows = table.rowsOfTags(List.of(delivery.namespace() + "/" + Tags.of(parent)), seq);
            boolean isCrowded = rows.size() > OutboxTable.TAG_ROWS_MAX;
            if (!isCrowded && rows.stream().noneMatch(row -> row.seq() == seq)) {
                return null;
            }
            RowSummary first = isCrowded ? rows.get(0) : Holds.firstObstacle(rows);
            boolean runs = first.replaces() && new TriggerLookup(client).find(first) == TriggerLookup.Result.RUNNING;
            return runs ? first.id() : null;
        }
    }
}
