package io.bosingak.worker;

import java.util.List;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.TimeUnit;
import java.util.stream.Stream;
import org.jspecify.annotations.Nullable;

/**
 * Runs a job alone in the process, because it may have crashed a worker. See {@code Occupancy} in executor.proto.
 *
 * <p>An instance is one pool's part. The class's monitor guards changes, and is taken after that of {@link Leases}.
 */
final class Isolation {
    // A job that has run for this long may hang, so it delays no other job any further.
    private static final long HANG_NANOS = TimeUnit.MINUTES.toNanos(10);
    // A worker looks at the clock only now and then, so its reports come a little later.
    private static final long IDLE_EVERY_NANOS = TimeUnit.MILLISECONDS.toNanos(200);
    private static final long BUSY_EVERY_NANOS = TimeUnit.MILLISECONDS.toNanos(800);
    // Ordinary work gets its turn between two such jobs: the next one waits this long for a poll that was held back.
    private static final long POLL_OWED_NANOS = TimeUnit.SECONDS.toNanos(3);

    private static final Set<Isolation> POOLS = ConcurrentHashMap.newKeySet();
    private static final Set<Isolation> DRAINING = ConcurrentHashMap.newKeySet();
    // The pool that has reported the process as idle, until the response.
    private static volatile @Nullable Isolation asking;
    // The job that runs alone, from its delivery until it is reported.
    private static volatile @Nullable Lease job;

    private final Leases leases;
    private final Slots slots;
    private long idleFrom = System.nanoTime();
    private long busyFrom = idleFrom;
    private volatile long pollOwedUntil = idleFrom;

    Isolation(Leases leases, Slots slots) {
        this.leases = leases;
        this.slots = slots;
    }

    /** Returns whether a job that has not started must be released. */
    static boolean excludes(Lease lease) {
        return lease != job && (lease.job.runAlone() || job != null || !DRAINING.isEmpty());
    }

    /** Returns whether a job must wait before it starts or is released. */
    static boolean delays(Lease lease) {
        return lease == job ? activeLeases().anyMatch(other -> other != lease) : asking != null;
    }

    /** Ends the isolation of a job that is reported or hangs. Returns whether it has. */
    static synchronized boolean advance() {
        if (job == null || activeLeases().anyMatch(lease -> lease == job)) {
            return false;
        }
        job = null;
        return true;
    }

    private static Stream<Lease> activeLeases() {
        long now = System.nanoTime();
        return POOLS.stream().flatMap(pool -> pool.leases.stream()).filter(lease -> now - lease.since < HANG_NANOS);
    }

    void open() {
        POOLS.add(this);
    }

    void close() {
        POOLS.remove(this);
    }

    boolean holdsPollBack() {
        boolean isPaused = asking != null || job != null || !DRAINING.isEmpty();
        if (isPaused) {
            pollOwedUntil = System.nanoTime() + POLL_OWED_NANOS;
        }
        return isPaused;
    }

    boolean isPollOwed() {
        return System.nanoTime() - pollOwedUntil < 0;
    }

    void polled() {
        if (!holdsPollBack()) {
            pollOwedUntil = System.nanoTime();
        }
    }

    /** Isolates the first of these held jobs that must run alone, unless another one does. */
    void admit(List<Lease> delivered) {
        synchronized (Isolation.class) {
            for (Lease lease : delivered) {
                idleFrom = lease.since;
                if (lease.job.runAlone() && job == null) {
                    job = lease;
                }
            }
        }
    }

    /** Returns the occupancy, if a report is due. Then {@link #endReport} must follow. */
    @Nullable
    String beginReport() {
        synchronized (Isolation.class) {
            long now = System.nanoTime();
            boolean isIdle = isIdle();
            if (now - (isIdle ? idleFrom : busyFrom) < 0) {
                return null;
            }
            busyFrom = now + BUSY_EVERY_NANOS;
            if (!isIdle) {
                return "OCCUPANCY_BUSY";
            }
            idleFrom = now + IDLE_EVERY_NANOS;
            asking = this;
            return "OCCUPANCY_IDLE";
        }
    }

    void endReport(@Nullable String demand) {
        if ("IDLE_DEMAND_DRAIN".equals(demand)) {
            DRAINING.add(this);
        } else {
            DRAINING.remove(this);
        }
        if (asking == this) {
            asking = null;
        }
        leases.signal();
    }

    private boolean isIdle() {
        return asking == null
                && job == null
                && activeLeases().findAny().isEmpty()
                && leases.stream().filter(lease -> lease.pool == slots).count() < slots.concurrency()
                && (!DRAINING.isEmpty() || POOLS.stream().noneMatch(Isolation::isPollOwed));
    }
}
