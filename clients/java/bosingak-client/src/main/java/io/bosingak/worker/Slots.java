package io.bosingak.worker;

import java.util.ArrayDeque;
import java.util.ArrayList;
import java.util.Deque;
import java.util.HashSet;
import java.util.List;
import java.util.Set;
import java.util.concurrent.TimeUnit;
import java.util.function.Predicate;
import org.jspecify.annotations.Nullable;

/**
 * The handler slots of one pool of topics, and the jobs that wait for a slot.
 *
 * <p>A poll and a report each take a round trip, which is much longer than a fast handler runs. So the pool prefetches
 * as many jobs as its handlers will probably start in 100 ms. It starts with none, and at most doubles that number with
 * each round trip.
 */
final class Slots {
    /** A job that has waited this long for a slot is released, so that other workers can take it. */
    static final long WAIT_MAX_NANOS = TimeUnit.MILLISECONDS.toNanos(250);

    private static final long HORIZON_NANOS = TimeUnit.MILLISECONDS.toNanos(100);

    private final int concurrency;
    private final int prefetchMax;
    private final Set<Lease> running = new HashSet<>();
    private final Deque<Lease> queued = new ArrayDeque<>();
    // The moving average of the handlers' run times.
    private long runNanos;
    // The jobs that have ended since prefetching was last reset.
    private long ended;

    Slots(int concurrency, int prefetchMax) {
        this.concurrency = concurrency;
        this.prefetchMax = prefetchMax;
    }

    int concurrency() {
        return concurrency;
    }

    /** Returns how many leases the pool may hold, including those whose outcomes have not been reported. */
    synchronized int capacity() {
        long soon = concurrency * (HORIZON_NANOS / Math.max(runNanos, 1));
        return concurrency + (int) Math.min(Math.min(soon, ended), prefetchMax);
    }

    /** Stops prefetching until more jobs have ended, because the next jobs may be unlike the last ones. */
    synchronized void reset() {
        ended = 0;
    }

    synchronized void add(Lease lease) {
        queued.add(lease);
    }

    /** Gives a free slot to the job that has waited longest, and returns that job. */
    synchronized @Nullable Lease take() {
        Lease next = running.size() < concurrency ? queued.poll() : null;
        if (next != null) {
            running.add(next);
        }
        return next;
    }

    /** Frees the slot of a job that did not run, or whose handler was abandoned. */
    synchronized void free(Lease lease) {
        running.remove(lease);
    }

    /** Frees the slot of a job whose handler has run for {@code nanos}. */
    synchronized void end(Lease lease, long nanos) {
        running.remove(lease);
        runNanos = ended == 0 ? nanos : runNanos + (nanos - runNanos) / 8;
        ended = lease.canWait() ? ended + 1 : 0;
    }

    /** Removes and returns the waiting jobs that match. */
    synchronized List<Lease> withdraw(Predicate<Lease> filter) {
        List<Lease> withdrawn = new ArrayList<>();
        queued.removeIf(lease -> filter.test(lease) && withdrawn.add(lease));
        if (!withdrawn.isEmpty()) {
            reset();
        }
        return withdrawn;
    }
}
