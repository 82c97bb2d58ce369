package io.bosingak.worker;

import java.util.ArrayDeque;
import java.util.Deque;
import java.util.Set;
import java.util.concurrent.TimeUnit;
import org.jspecify.annotations.Nullable;

/**
 * The jobs that must run alone, because they may have crashed a worker. They wait outside their pools until the worker
 * holds no other job. The monitor of {@link Leases} guards them.
 */
final class Suspects {
    // The worker drains when a suspect has waited this long for it to be idle, or when this many suspects wait.
    private static final long WAIT_MAX_NANOS = TimeUnit.MINUTES.toNanos(5);
    private static final int COUNT_MAX = 1000;
    // A job that has run for this long may hang, so it delays no other job any further.
    private static final long HANG_NANOS = TimeUnit.MINUTES.toNanos(10);
    // When suspects have kept the worker from polling for this long, it leaves the remaining ones to other workers.
    private static final long TURN_NANOS = TimeUnit.MILLISECONDS.toNanos(250);

    private final Leases leases;
    private final Deque<Lease> waiting = new ArrayDeque<>();
    private @Nullable Lease running;
    private long turnBegan;

    Suspects(Leases leases) {
        this.leases = leases;
    }

    /** Returns whether a job runs alone, or the worker drains for one. */
    boolean isIsolating(long now) {
        return running != null || needDrain(now);
    }

    void add(Lease lease) {
        if (lease.mayWait) {
            waiting.addLast(lease);
        } else if (running == null && (waiting.isEmpty() || waiting.getFirst().mayWait)) {
            // It blocks a slot, or its server is older than 0.5.0 and a crash would use its attempt. So only one waits.
            waiting.addFirst(lease);
        } else {
            leases.finish(lease, Outcome.RELEASE);
            return;
        }
        lease.waiting = true;
        lease.pool.addHeld(-1);
    }

    /** Passes the next suspect to its pool, if its turn begins now. */
    void advance(long now) {
        while (!waiting.isEmpty() && waiting.getFirst().revoked) {
            leases.forget(Set.of(removeFirst()));
        }
        if (running == null) {
            turnBegan = now;
        } else if (now - turnBegan >= TURN_NANOS && !needDrain(now)) {
            releaseAll();
        }
        if (running != null && leases.holds(running) && now - running.since < HANG_NANOS) {
            return;
        }
        if (!waiting.isEmpty() && isIdle(now)) {
            running = removeFirst();
            running.since = now;
            running.pool.add(running);
        } else if (running != null) {
            running = null;
            leases.signal();
        }
    }

    void releaseAll() {
        while (!waiting.isEmpty()) {
            leases.finish(removeFirst(), Outcome.RELEASE);
        }
    }

    private Lease removeFirst() {
        Lease first = waiting.removeFirst();
        first.pool.addHeld(1);
        return first;
    }

    private boolean needDrain(long now) {
        Lease first = waiting.peekFirst();
        return first != null && (!first.mayWait || now - first.since >= WAIT_MAX_NANOS || waiting.size() >= COUNT_MAX);
    }

    private boolean isIdle(long now) {
        if (!needDrain(now)) {
            return leases.size() == waiting.size();
        }
        Set<Lease> suspects = Set.copyOf(waiting);
        return leases.count(lease -> !suspects.contains(lease) && now - lease.since < HANG_NANOS) == 0;
    }
}
