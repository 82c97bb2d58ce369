package io.bosingak.spring.outbox;

import io.bosingak.Command;
import io.bosingak.internal.Checks;
import io.bosingak.internal.Links;
import io.bosingak.spring.jdbc.Database;
import io.bosingak.worker.Delivery;
import io.bosingak.worker.Handler;
import io.bosingak.worker.HandlerInterceptor;
import java.util.concurrent.TimeUnit;
import org.jspecify.annotations.Nullable;
import org.slf4j.Logger;
import org.slf4j.LoggerFactory;

/**
 * Keeps a child pending until the relay has sent the children that its handler added to the same parent. Otherwise the
 * parent could fire first, and would reject them.
 */
final class Siblings implements HandlerInterceptor {
    private static final Logger LOG = LoggerFactory.getLogger(Siblings.class);

    private static final long WAIT_MAX_NANOS = TimeUnit.MINUTES.toNanos(1);
    private static final long POLL_MS = 50;

    /** The latest sibling that one handler has added. */
    private static final class Added {
        final String ownId;
        final String parentField;
        // A call for the handler's own trigger may wait for its end, and with it all later calls of the tag.
        boolean isHeld;

        @Nullable
        Command command;

        @Nullable
        Database target;

        Added(String ownId, String parent) {
            this.ownId = ownId;
            parentField = Links.parentField(parent);
        }
    }

    private final ThreadLocal<Added> current = new ThreadLocal<>();

    /** Records a call that the current thread is about to insert into the target's outbox. */
    void record(Command command, Database target) {
        Added added = current.get();
        if (added == null) {
            return;
        }
        boolean isOwn = command.operation() == Command.Operation.SCHEDULE
                && command.id().equals(added.ownId);
        boolean isSibling = command.body().contains(added.parentField);
        // That row would wait for the end of this child, and the parent may then accept no more.
        Checks.require(!(isOwn && isSibling), "id", "a new id for a further child of the same parent", command.id());
        added.isHeld |= isOwn;
        if (isSibling && !added.isHeld) {
            added.command = command;
            added.target = target;
        }
    }

    @Override
    public void intercept(Delivery delivery, Handler next) throws Exception {
        String parent = delivery.labels().get("parent");
        if (parent == null) {
            next.handle(delivery);
            return;
        }
        Added added = new Added(delivery.id(), parent);
        current.set(added);
        try {
            next.handle(delivery);
        } finally {
            current.remove();
        }
        if (added.command != null && !awaitSent(new OutboxTable(added.target), added.command)) {
            LOG.warn(
                    "{} completes before the outbox has sent {}, so {} may reject it", delivery, added.command, parent);
        }
    }

    /** The handler's changes are committed, so a failure here must not make it run again. */
    private static boolean awaitSent(OutboxTable table, Command command) throws InterruptedException {
        for (long start = System.nanoTime(); System.nanoTime() - start < WAIT_MAX_NANOS; Thread.sleep(POLL_MS)) {
            try {
                if (!table.hasWaitingRow(command)) {
                    return true;
                }
            } catch (RuntimeException e) {
                LOG.debug("The outbox could not be read", e);
            }
        }
        return false;
    }
}
