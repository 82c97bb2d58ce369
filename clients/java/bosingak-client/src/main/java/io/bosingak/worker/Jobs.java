package io.bosingak.worker;

import io.bosingak.Bosingak;
import java.util.List;
import java.util.Map;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.LinkedTransferQueue;
import java.util.concurrent.TimeUnit;
import java.util.function.BiConsumer;
import java.util.function.BooleanSupplier;
import java.util.function.Consumer;
import org.jspecify.annotations.Nullable;
import org.slf4j.Logger;
import org.slf4j.LoggerFactory;

/** Starts the handlers of a worker's jobs. */
final class Jobs {
    /** A handler with its interceptors, and its options. */
    record Route(Handler handler, HandlerOptions options) {}

    private static final Logger LOG = LoggerFactory.getLogger(Worker.class);

    private final Bosingak client;
    private final Map<String, Route> routes;
    private final Leases leases;
    private final BooleanSupplier stopping;
    private final Consumer<Throwable> failWorker;
    private final HandlerThreads threads;
    // The jobs whose virtual threads have ended. This kind of queue has no lock, and the slots limit its length.
    private final BlockingQueue<Map.Entry<Lease, Outcome>> ended = new LinkedTransferQueue<>();

    Jobs(
            Bosingak client,
            Map<String, Route> routes,
            Leases leases,
            HandlerThreads threads,
            BooleanSupplier stopping,
            Consumer<Throwable> failWorker) {
        this.client = client;
        this.routes = routes;
        this.leases = leases;
        this.threads = threads;
        this.stopping = stopping;
        this.failWorker = failWorker;
    }

    void close() {
        threads.close();
    }

    /** Queues the jobs of one poll. */
    void admit(List<Lease> delivered, Isolation isolation) {
        synchronized (leases) {
            delivered.forEach(leases::hold);
            isolation.admit(delivered);
            for (Lease lease : delivered) {
                if (isUnwanted(lease)) {
                    leases.finish(lease, Outcome.RELEASE);
                } else {
                    lease.pool.add(lease);
                }
            }
        }
    }

    /** Releases the jobs that must not wait for a slot any longer. */
    void checkWaiting(Slots pool) {
        leases.release(pool.withdraw(this::isUnwanted));
    }

    private boolean isUnwanted(Lease lease) {
        return lease.loss() != null || stopping.getAsBoolean() || Isolation.excludes(lease);
    }

    /** Gets threads for the jobs that have a free slot. The caller holds no lock, because those threads need it. */
    void fill(Slots pool) {
        if (threads.isVirtual()) {
            for (Lease lease = pool.take(); lease != null; lease = pool.take()) {
                startVirtual(lease);
            }
            return;
        }
        while (pool.wake()) {
            try {
                threads.execute(() -> run(pool));
            } catch (OutOfMemoryError e) {
                // The system has no more threads. The stop releases the waiting jobs.
                pool.cancelWake();
                failWorker.accept(e);
                return;
            }
        }
    }

    /** Runs the pool's jobs on the current platform thread, until none has a free slot. */
    private void run(Slots pool) {
        Lease first = pool.awake();
        fill(pool);
        for (Lease lease = first; lease != null; lease = pool.take()) {
            if (!awaitTurn(lease)) {
                finish(lease, Outcome.RELEASE);
            } else if (handle(lease, this::finish)) {
                threads.resetCurrent();
            } else {
                // The handler may have skipped its cleanup, and left a tenant or a user in a thread local.
                fill(pool);
                threads.retireCurrent();
            }
        }
    }

    /**
     * A virtual thread takes no lock that jobs share. If it were next in line for one while all carrier threads are
     * busy, it would block the platform threads behind it, including the one that interrupts the busy handlers.
     */
    private void startVirtual(Lease lease) {
        try {
            if (canStart(lease)) {
                threads.startVirtual(() -> handle(lease, (same, outcome) -> ended.add(Map.entry(same, outcome))));
            } else {
                threads.execute(() -> {
                    if (awaitTurn(lease)) {
                        startVirtual(lease);
                    } else {
                        ended.add(Map.entry(lease, Outcome.RELEASE));
                    }
                });
            }
        } catch (OutOfMemoryError e) {
            // The system has no more threads.
            finish(lease, Outcome.RELEASE);
            failWorker.accept(e);
        }
    }

    /** Waits for that time, and meanwhile finishes the jobs whose virtual threads end. */
    void collectFor(long millis) throws InterruptedException {
        long deadline = System.nanoTime() + TimeUnit.MILLISECONDS.toNanos(millis);
        for (long left = deadline - System.nanoTime(); left > 0; left = deadline - System.nanoTime()) {
            Map.Entry<Lease, Outcome> job = ended.poll(left, TimeUnit.NANOSECONDS);
            if (job != null) {
                finish(job.getKey(), job.getValue());
                fill(job.getKey().pool);
            }
        }
    }

    /** Queues the job's outcome, and frees its slot. An offer that has run keeps the slot until it is reported. */
    private void finish(Lease lease, Outcome outcome) {
        if (outcome.equals(Outcome.RELEASE)) {
            lease.pool.free(lease);
        } else if (!lease.isOffer) {
            lease.pool.end(lease, System.nanoTime() - lease.since);
        }
        leases.finish(lease, outcome);
    }

    private boolean canStart(Lease lease) {
        return lease.mayStart && !lease.waiting && hasTurn(lease);
    }

    private boolean hasTurn(Lease lease) {
        return !Isolation.delays(lease) && leases.reserve(lease);
    }

    /**
     * Waits for the isolation, and for an earlier handler of the same trigger. That one has lost its lease, so it will
     * soon end or be abandoned. Then it claims an offer. Returns false if the job should not wait any longer.
     */
    private boolean awaitTurn(Lease lease) {
        if (!canStart(lease)) {
            lease.waiting = true;
            try {
                while (!leases.awaitBriefly(() -> hasTurn(lease))) {
                    lease.since = System.nanoTime();
                    if (isUnwanted(lease)) {
                        return false;
                    }
                }
                if (lease.isOffer) {
                    return !isUnwanted(lease) && claim(lease);
                }
                // Renew now, so that the job gets the whole maximum run time.
                leases.renew(List.of(lease), true);
            } catch (InterruptedException e) {
                return false;
            } finally {
                lease.waiting = false;
            }
        }
        return true;
    }

    private boolean claim(Lease offer) throws InterruptedException {
        leases.claim(offer);
        while (!offer.awaitClaim()) {
            if (isUnwanted(offer) || offer.isOverdue()) {
                return false;
            }
        }
        return true;
    }

    /** Runs the handler, and passes on its outcome. Returns false if the handler threw or was interrupted. */
    private boolean handle(Lease lease, BiConsumer<Lease, Outcome> done) {
        Route route = routes.get(lease.job.topic());
        if (isUnwanted(lease) || !lease.enter(route.options().timeout())) {
            done.accept(lease, Outcome.RELEASE);
            return true;
        }
        // Remains only if the JVM has no memory left to describe an exception.
        Outcome outcome = Outcome.UNDESCRIBED;
        try {
            Throwable error = null;
            try {
                lease.putMdc();
                route.handler().handle(new Delivery(lease, client));
                outcome = Outcome.success(lease.output);
            } catch (Throwable e) {
                error = e;
                // This calls methods of the exception, so the time limit must still apply.
                outcome = Outcome.of(e);
            }
            boolean interrupted = lease.exit();
            // An interrupted handler has not finished its work, even if it returns.
            Outcome loss = lease.outcomeOfLoss();
            outcome = loss == null ? outcome : loss;
            // The handler may have cleared the MDC.
            lease.putMdc();
            if (outcome.error() != null) {
                logFailure(lease.job, outcome, error, loss != null);
            } else if (lease.isLostToStop()) {
                LOG.warn("The drain timeout has interrupted {}; it will be delivered again", lease.job.id());
            } else if (loss != null) {
                LOG.warn("{} is snoozed: {}", lease.job.id(), loss.reason());
            }
            return error == null && loss == null && !interrupted;
        } finally {
            done.accept(lease, outcome);
        }
    }

    private static void logFailure(Delivery.Fields job, Outcome outcome, @Nullable Throwable error, boolean lost) {
        String line = "Attempt " + job.attempt() + " of " + job.id() + " failed: " + outcome.error();
        try {
            if (error instanceof RetryException || error instanceof GiveUpException) {
                LOG.warn(line, error.getCause());
            } else if (lost) {
                LOG.warn(line, error);
            } else {
                LOG.error(line, error);
            }
        } catch (Throwable unprintable) {
            LOG.error(line);
        }
    }
}
