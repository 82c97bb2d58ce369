package io.bosingak.spring.outbox;

import io.bosingak.Command;
import io.bosingak.internal.Checks;
import io.bosingak.internal.Links;
import io.bosingak.spring.jdbc.Database;
import io.bosingak.worker.Delivery;
import io.bosingak.worker.Handler;
import io.bosingak.worker.HandlerInterceptor;
import io.bosingak.worker.LeaseLostException;
import io.bosingak.worker.SnoozeException;
import java.time.Duration;
import java.time.Instant;
import java.util.HashSet;
import java.util.List;
import java.util.Set;
import java.util.concurrent.TimeoutException;
import java.util.function.Supplier;
import org.slf4j.Logger;
import org.slf4j.LoggerFactory;

/**
 * Keeps a child pending until the relay has sent the children that any of its attempts added to the same parent.
 * Otherwise the parent could fire first, and would reject them.
 *
 * <p>The body of such a row ends with a mark of the child, so that a later attempt finds it and waits for no other row.
 * The mark is white space, because the cluster and every relay ignore that, and the table needs no column for it.
 */
final class Siblings implements HandlerInterceptor {
    private static final Logger LOG = LoggerFactory.getLogger(Siblings.class);

    private static final Duration WAIT_MAX = Duration.ofMinutes(1);
    // The row that created a child can outlast a dead relay's lease, which is at most ten minutes.
    private static final Duration OWN_ROW_AGE_MAX = Duration.ofMinutes(15);
    private static final long POLL_MS = 50;

    private final Supplier<List<Database>> targets;
    private final ThreadLocal<Child> current = new ThreadLocal<>();

    Siblings(Supplier<List<Database>> targets) {
        this.targets = targets;
    }

    /** Returns the command that the current thread must insert into the target's outbox. A sibling gets the mark. */
    Command mark(Command command, Database target) {
        Child child = current.get();
        if (child == null) {
            return command;
        }
        boolean isOwn = command.operation() == Command.Operation.SCHEDULE
                && command.id().equals(child.delivery.id());
        boolean isSibling = command.body().contains(child.parentField);
        // That row would wait for the end of this child, and the parent may then accept no more.
        Checks.require(!(isOwn && isSibling), "id", "a new id for a further child of the same parent", command.id());
        child.isHeld |= isOwn;
        if (!isSibling || child.isHeld) {
            return command;
        }
        child.written.add(target);
        return new Command(
                command.operation(),
                command.namespace(),
                command.id(),
                command.requestId(),
                command.body() + child.mark);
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
                child.awaitOrWarn();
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
        } else {
            child.awaitOrWarn();
        }
    }

    /** One delivery of a child. */
    private final class Child {
        final Delivery delivery;
        final String parentField;
        final String mark;
        final Set<Database> written = new HashSet<>();
        final Set<Database> unreadable = new HashSet<>();
        // A call for the handler's own trigger may wait for its end, and with it all later calls of the tag.
        boolean isHeld;

        Child(Delivery delivery, String parent) {
            this.delivery = delivery;
            parentField = Links.parentField(parent);
            // Two ids with the same hash only wait for each other's siblings too.
            String bits = Integer.toBinaryString(delivery.id().hashCode());
            mark = "\n" + bits.replace('0', ' ').replace('1', '\t') + "\n";
        }

        void awaitOrSnooze(Duration limit) {
            delivery.prepare("the outbox", () -> {
                if (!awaitSent(limit)) {
                    throw new TimeoutException("it has not sent the children that this child added to its parent");
                }
                return true;
            });
        }

        /** A snooze would run the handler again, or lose its failure. */
        void awaitOrWarn() throws InterruptedException {
            if (!awaitSent(WAIT_MAX)) {
                LOG.warn("{} ends before the outbox has sent its siblings, so its parent may reject them", delivery);
            }
        }

        private boolean awaitSent(Duration limit) throws InterruptedException {
            long deadline = System.nanoTime() + limit.toNanos();
            Set<Database> all = new HashSet<>(written);
            try {
                // The handler may select its shard or tenant itself, so an earlier attempt may have used any.
                all.addAll(delivery.isFirst() ? List.of() : targets.get());
            } catch (RuntimeException e) {
                LOG.warn("{} cannot list the targets to look for earlier siblings: {}", delivery, e.toString());
            }
            for (Database target : all) {
                if ((written.contains(target) || !unreadable.contains(target)) && !awaitSent(target, deadline)) {
                    return false;
                }
            }
            return true;
        }

        /** Searches for the last sibling, polls only its key, and then searches below it. */
        private boolean awaitSent(Database target, long deadline) throws InterruptedException {
            OutboxTable table = new OutboxTable(target);
            for (long seq = Long.MAX_VALUE; ; Thread.sleep(POLL_MS)) {
                try {
                    if (seq == Long.MAX_VALUE || table.lastWaiting(seq) != seq) {
                        seq = table.lastWaitingWith(mark, seq);
                        if (seq == 0 || waitsForOwnEnd(table, seq)) {
                            return true;
                        }
                    }
                } catch (RuntimeException e) {
                    if (seq == Long.MAX_VALUE && !written.contains(target)) {
                        // One broken shard must not stop the retries of all others.
                        String line = "{} cannot read the outbox to look for earlier siblings (target {})";
                        LOG.warn(line, delivery, target.name(), e);
                        unreadable.add(target);
                        return true;
                    }
                    LOG.debug("The outbox could not be read", e);
                }
                if (System.nanoTime() - deadline >= 0) {
                    return false;
                }
            }
        }

        /** Returns whether the row is behind a new schedule of this child, which stays until the child has ended. */
        private boolean waitsForOwnEnd(OutboxTable table, long seq) {
            boolean isOld = delivery.fired().plus(OWN_ROW_AGE_MAX).isBefore(Instant.now());
            return isOld && table.hasScheduleBefore(delivery.namespace(), delivery.id(), seq);
        }
    }
}
