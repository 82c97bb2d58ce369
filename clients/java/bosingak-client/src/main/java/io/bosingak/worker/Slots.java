package io.bosingak.worker;

import io.bosingak.model.Trigger;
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
 * <p>A poll takes a round trip, which is much longer than a fast handler runs. So the pool prefetches as many jobs as
 * its handlers will probably start in 100 ms. It starts with none, and at most doubles that number with each round
 * trip. Jobs that have ended make room for the next poll while their outcomes are reported.
 */
final class Slots {
    // When a job has waited this long for a slot, the waiting jobs are released, so that other workers can take them.
    private static final long WAIT_MAX_NANOS = TimeUnit.MILLISECONDS.toNanos(250);
    private static final long HORIZON_NANOS = TimeUnit.MILLISECONDS.toNanos(100);
    private static final int PREFETCH_BYTES_MAX = 16 << 20;
    // Handlers that take less time than this get their threads one after another.
    private static final long FAST_NANOS = TimeUnit.MILLISECONDS.toNanos(1);

    private final int concurrency;
    private final int prefetchMax;
    private final Set<Lease> running = new HashSet<>();
    private final Deque<Lease> queued = new ArrayDeque<>();
    // The leases of this pool, from their delivery until their outcomes are reported.
    private int held;
    // The threads that were woken, and have not yet asked for a job.
    private int waking;
    private boolean pollWaits;
    // The moving average of the handlers' run times.
    private long runNanos;
    // The moving averages of the sizes of the jobs' inputs, and of their outputs.
    private int inputBytes;
    private int outputBytes;
    // The jobs that have ended since prefetching was last reset.
    private long ended;

    Slots(int concurrency, int prefetchMax) {
        this.concurrency = concurrency;
        this.prefetchMax = prefetchMax;
    }

    int concurrency() {
        return concurrency;
    }

    /** Returns how many jobs a poll should take. If that is none, it first waits up to that time for a change. */
    synchronized int awaitRoom(long millis) throws InterruptedException {
        if (room() == 0) {
            pollWaits = true;
            wait(millis);
            pollWaits = false;
        }
        return room();
    }

    private int room() {
        long soon = concurrency * (HORIZON_NANOS / Math.max(runNanos, 1));
        int fitting = PREFETCH_BYTES_MAX / Math.max(inputBytes + outputBytes, 1);
        int prefetch = (int) Math.min(Math.min(soon, ended), Math.min(fitting, prefetchMax));
        int capacity = concurrency + prefetch;
        // Two reports can be in flight. Without prefetching, a job keeps its place until it is reported.
        int unreportedMax = 2 * Math.min(capacity, prefetchMax);
        int room = Math.min(capacity - running.size() - queued.size(), capacity + unreportedMax - held);
        // Waiting for half of the prefetched jobs to start keeps polls large, and leaves no slot idle.
        return room > prefetch / 2 ? room : 0;
    }

    private void signalRoom() {
        if (pollWaits && room() > 0) {
            pollWaits = false;
            notifyAll();
        }
    }

    /** Changes the number of leases that the worker holds for this pool. */
    synchronized void addHeld(int leases) {
        held += leases;
        signalRoom();
    }

    /** Stops prefetching until more jobs have ended, because the next jobs may be unlike the last ones. */
    synchronized void reset() {
        ended = 0;
    }

    synchronized void add(Lease lease) {
        int bytes = lease.job.payload().length;
        for (Trigger.Dependency dependency : lease.job.dependencies()) {
            bytes += dependency.outputOmitted() ? 0 : dependency.output().length;
        }
        inputBytes += (bytes - inputBytes) / 8;
        lease.isPrefetched = running.size() + queued.size() >= concurrency;
        queued.add(lease);
    }

    /**
     * Returns whether the caller should wake a thread, which must then call {@link #awake()}.
     *
     * <p>A wake-up costs more than a fast handler. So these get one thread at a time, and that thread wakes the next
     * only if jobs still wait. It does so before it runs a handler, which might block.
     */
    synchronized boolean wake() {
        int startable = canTake() ? Math.min(queued.size(), concurrency - running.size()) : 0;
        boolean isFast = ended > 0 && runNanos < FAST_NANOS;
        boolean isNeeded = waking < (isFast ? Math.min(startable, 1) : startable);
        waking += isNeeded ? 1 : 0;
        return isNeeded;
    }

    /** Records that a woken thread has begun, and returns its first job. */
    synchronized @Nullable Lease awake() {
        waking--;
        return take();
    }

    /** Records that a thread could not be woken. */
    synchronized void cancelWake() {
        waking--;
    }

    /** Gives a free slot to the job that has waited longest, and returns that job. */
    synchronized @Nullable Lease take() {
        if (!canTake()) {
            return null;
        }
        Lease next = queued.remove();
        running.add(next);
        return next;
    }

    /** A job that has waited too long may be past its deadline. It stays in the queue until it is withdrawn. */
    private boolean canTake() {
        Lease next = queued.peek();
        return next != null && running.size() < concurrency && !hasWaitedTooLong(next);
    }

    private static boolean hasWaitedTooLong(Lease lease) {
        return lease.isPrefetched && System.nanoTime() - lease.since >= WAIT_MAX_NANOS;
    }

    /** Frees the slot of a job that did not run, or whose handler was abandoned. */
    synchronized void free(Lease lease) {
        running.remove(lease);
        signalRoom();
    }

    /** Frees the slot of a job whose handler has run for {@code nanos}. */
    synchronized void end(Lease lease, long nanos) {
        runNanos = ended == 0 ? nanos : runNanos + (nanos - runNanos) / 8;
        outputBytes += (lease.output.length - outputBytes) / 8;
        ended = lease.canWait() ? ended + 1 : 0;
        free(lease);
    }

    /**
     * Removes and returns the waiting jobs that are unwanted. If a prefetched job has waited too long, it also removes
     * that job and all later ones, which would overtake it.
     */
    synchronized List<Lease> withdraw(Predicate<Lease> unwanted) {
        boolean isOverdue = false;
        List<Lease> withdrawn = new ArrayList<>();
        for (int left = queued.size(); left > 0; left--) {
            Lease lease = queued.remove();
            boolean isUnwanted = unwanted.test(lease);
            isOverdue |= !isUnwanted && hasWaitedTooLong(lease);
            if (isUnwanted || isOverdue) {
                withdrawn.add(lease);
            } else {
                queued.add(lease);
            }
        }
        if (!withdrawn.isEmpty()) {
            reset();
            signalRoom();
        }
        return withdrawn;
    }
}
