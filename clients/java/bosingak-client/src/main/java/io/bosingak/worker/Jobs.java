package io.bosingak.worker;

import io.bosingak.Bosingak;
import java.util.List;
import java.util.Map;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.function.BooleanSupplier;
import org.jspecify.annotations.Nullable;

/** Starts the handlers of a worker's jobs, and isolates the jobs that must run alone. */
final class Jobs {
    /** A handler with its interceptors, and its options. */
    record Route(Handler handler, HandlerOptions options) {}

    // A job that has run for this long may hang, so it no longer delays other jobs for the sake of isolation.
    private static final long ISOLATION_NANOS = TimeUnit.MINUTES.toNanos(5);

    private final Bosingak client;
    private final Map<String, Route> routes;
    private final Leases leases;
    private final BooleanSupplier stopping;
    private final ExecutorService threads;
    private volatile @Nullable Lease alone;

    Jobs(Bosingak client, Map<String, Route> routes, Leases leases, BooleanSupplier stopping) {
        this.client = client;
        this.routes = routes;
        this.leases = leases;
        this.stopping = stopping;
        AtomicInteger number = new AtomicInteger();
        // The slots limit the number of threads.
        threads = Executors.newCachedThreadPool(work -> {
            Thread thread = new Thread(work, "bosingak-handler-" + number.incrementAndGet());
            thread.setDaemon(true);
            return thread;
        });
    }

    /** Returns whether a job runs alone or waits to, so that no poll may start. */
    boolean isIsolating() {
        return alone != null;
    }

    void close() {
        threads.shutdown();
    }

    /** Starts the jobs of one poll. If one must run alone, returns only when it has ended. */
    void admit(List<Lease> delivered) throws InterruptedException {
        Lease mine = null;
        synchronized (leases) {
            boolean isolating = isIsolating();
            for (Lease lease : delivered) {
                if (!lease.job.runAlone()) {
                    start(lease, isolating);
                } else if (isIsolating()) {
                    // Another worker can run it sooner, and a crash of the first job must not cost this one an attempt.
                    leases.finish(lease, Outcome.RELEASE);
                } else {
                    lease.waiting = true;
                    leases.hold(lease);
                    alone = mine = lease;
                }
            }
        }
        if (mine != null) {
            try {
                runAlone(mine);
            } finally {
                alone = null;
            }
        }
    }

    private void runAlone(Lease lease) throws InterruptedException {
        awaitUnlessStopping(() -> lease.revoked || leases.count(other -> other != lease && isRecent(other)) == 0);
        // Renew now, so that the job gets the whole lease and the whole maximum run time.
        leases.renew(List.of(lease), true);
        if (lease.revoked) {
            leases.forget(lease);
            return;
        }
        lease.since = System.nanoTime();
        start(lease, false);
        awaitUnlessStopping(() -> leases.count(other -> other == lease && isRecent(other)) == 0);
    }

    private void awaitUnlessStopping(BooleanSupplier condition) throws InterruptedException {
        boolean holds = false;
        while (!holds && !stopping.getAsBoolean()) {
            holds = leases.awaitBriefly(condition);
        }
    }

    private static boolean isRecent(Lease lease) {
        return System.nanoTime() - lease.since < ISOLATION_NANOS;
    }

    private void start(Lease lease, boolean unwanted) {
        lease.waiting = false;
        // An older server cannot take work back without using an attempt, so its work runs even during a stop.
        if ((unwanted || stopping.getAsBoolean()) && lease.canRelease()) {
            leases.finish(lease, Outcome.RELEASE);
            return;
        }
        leases.hold(lease);
        lease.pool.add(lease);
        fill(lease.pool);
    }

    /** Releases the jobs that must not wait for a slot any longer, and fills the slots of abandoned handlers. */
    void checkWaiting(Slots pool) {
        long now = System.nanoTime();
        pool.withdraw(lease -> isUnwanted(lease) || (lease.canRelease() && now - lease.since >= Slots.WAIT_MAX_NANOS))
                .forEach(lease -> leases.finish(lease, Outcome.RELEASE));
        fill(pool);
    }

    private boolean isUnwanted(Lease lease) {
        return lease.loss() != null || (stopping.getAsBoolean() && lease.canRelease());
    }

    private void fill(Slots pool) {
        while (true) {
            Lease first = pool.take();
            if (first == null) {
                return;
            }
            try {
                threads.execute(() -> runFrom(first));
            } catch (OutOfMemoryError e) {
                // The system has no more threads.
                pool.free(first);
                leases.finish(first, Outcome.RELEASE);
                throw e;
            }
        }
    }

    /** Runs a job, and then the jobs that wait for its slot. */
    private void runFrom(Lease first) {
        for (Lease lease = first; lease != null; lease = first.pool.take()) {
            if (isUnwanted(lease)) {
                lease.pool.free(lease);
                leases.finish(lease, Outcome.RELEASE);
            } else {
                run(lease);
            }
        }
    }

    private void run(Lease lease) {
        Route route = routes.get(lease.job.topic());
        Throwable error = null;
        try {
            lease.enter(route.options().timeout());
            route.handler().handle(new Delivery(lease, client));
        } catch (Throwable e) {
            error = e;
        }
        // An interrupted handler has not finished its work, even if it returns.
        LeaseLostException loss = lease.exit();
        Outcome outcome = Outcome.retry("the handler's exception cannot be printed", null);
        try {
            outcome = loss == null && error == null
                    ? Outcome.SUCCESS
                    : Outcome.of(lease.job, loss == null ? error : loss);
        } finally {
            lease.pool.end(lease, System.nanoTime() - lease.since);
            leases.finish(lease, outcome);
        }
    }
}
