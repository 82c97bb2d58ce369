package io.bosingak.spring.outbox;

import io.bosingak.Bosingak;
import io.bosingak.spring.jdbc.Database;
import java.time.Clock;
import java.time.Duration;
import java.time.Instant;
import java.util.List;
import java.util.Objects;
import java.util.Optional;
import java.util.concurrent.Semaphore;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.function.BooleanSupplier;
import java.util.function.Supplier;
import org.jspecify.annotations.Nullable;
import org.slf4j.Logger;
import org.slf4j.LoggerFactory;
import org.springframework.context.ApplicationContext;
import org.springframework.core.NestedExceptionUtils;
import org.springframework.jdbc.BadSqlGrammarException;

/**
 * The thread that sends the rows of one target's outbox while this instance has its lease.
 *
 * <p>It keeps no cursor, because rows commit out of order: each step reads the lowest rows. Only while some rows wait
 * for a retry does it read above them, so that they do not delay the rows of other triggers.
 */
final class Relay {
    private static final Logger LOG = LoggerFactory.getLogger(Relay.class);

    private static final long BACKOFF_MS_MIN = 100;
    private static final long BACKOFF_MS_MAX = 5000;
    private static final long FIRED_RETRY_MS = 1000;
    private static final Duration DRAIN_TIMEOUT = Duration.ofMinutes(1);
    private static final Duration WARN_EVERY = Duration.ofMinutes(1);

    private final Database target;
    private final OutboxProperties properties;
    private final OutboxTable table;
    private final RelayLease lease;
    private final PageSender sender;
    private final RelayStatus status;
    private final RelayThreads threads;
    private final Semaphore wakeups = new Semaphore(0);
    private final Object steps = new Object();
    private final AtomicBoolean retriesNow = new AtomicBoolean();
    private volatile boolean running;
    private volatile @Nullable Thread thread;
    // The start of the latest step that sent all rows, except those that wait for their triggers to end.
    private volatile long drainedNanos = System.nanoTime();

    // Only the relay's thread uses these.
    private long after;
    private int failures;
    private boolean checksParked;
    private long retryNanos;
    private long measureNanos = System.nanoTime();
    private long warnNanos = System.nanoTime();

    Relay(
            Database target,
            OutboxProperties properties,
            Supplier<Bosingak> client,
            ApplicationContext context,
            RelayThreads threads) {
        this.target = target;
        this.properties = properties;
        this.threads = threads;
        status = new RelayStatus(properties.lease());
        table = new OutboxTable(target);
        String host = context.getEnvironment().getProperty("HOSTNAME", String.valueOf(context.getId()));
        lease = new RelayLease(target, properties.lease(), host, status);
        sender = new PageSender(client, () -> applicationTime(context), target.name(), table, lease, context);
    }

    Database target() {
        return target;
    }

    RelayStatus status() {
        return status;
    }

    void wake() {
        if (wakeups.availablePermits() == 0) {
            wakeups.release();
        }
    }

    /** Waits until the committed rows are sent, by any instance, or until the application stops. */
    void drain(BooleanSupplier continues) {
        long start = System.nanoTime();
        long deadline = start + DRAIN_TIMEOUT.toNanos();
        retriesNow.set(true);
        for (long last = table.lastWaiting(Long.MAX_VALUE);
                last > 0 && continues.getAsBoolean();
                last = table.lastWaiting(last)) {
            if (drainedNanos - start > 0) {
                // The caller may be the handler for whose end the remaining rows wait.
                return;
            } else if (isDue(deadline)) {
                throw new IllegalStateException("bosingak_outbox of the target " + target.name()
                        + " still has waiting rows after a minute. " + status.problem);
            }
            try {
                synchronized (steps) {
                    wake();
                    // The relay may be another instance, which does not notify this one.
                    steps.wait(properties.pollInterval().toMillis());
                }
            } catch (InterruptedException e) {
                Thread.currentThread().interrupt();
                throw new IllegalStateException("the wait for the outbox was interrupted", e);
            }
        }
    }

    synchronized void start() {
        running = true;
        if (thread == null) {
            Thread started = threads.create("bosingak-outbox", this::run);
            status.setProgress(System.nanoTime());
            thread = started;
            started.start();
        }
    }

    /** Returns the thread, which ends after a last step or at an interrupt. */
    synchronized Optional<Thread> stop() {
        running = false;
        wake();
        return Optional.ofNullable(thread);
    }

    private void run() {
        try {
            // The last step sends the rows that were committed during the shutdown.
            for (boolean last = false; !last; ) {
                last = !running;
                wakeups.drainPermits();
                Pause pause = tryStep();
                synchronized (steps) {
                    steps.notifyAll();
                }
                last |= !running && !pause.endsAtCommit();
                await(pause);
            }
        } catch (InterruptedException expected) {
            // The time for the shutdown is over. The remaining rows wait for the next relay.
        } finally {
            release();
            synchronized (this) {
                thread = null;
                // The context may have been started again while this thread was blocked.
                if (running) {
                    start();
                }
            }
        }
    }

    /** The time until the next step, and whether a local commit ends it. A shutdown always does. */
    private record Pause(long ms, boolean endsAtCommit) {}

    private void await(Pause pause) throws InterruptedException {
        long end = System.nanoTime() + TimeUnit.MILLISECONDS.toNanos(pause.ms());
        while (running && wakeups.tryAcquire(end - System.nanoTime(), TimeUnit.NANOSECONDS)) {
            if (pause.endsAtCommit() || isDue(end)) {
                return;
            }
        }
    }

    private Pause tryStep() throws InterruptedException {
        status.setProgress(System.nanoTime());
        try {
            if (isDue(measureNanos)) {
                OutboxTable.Backlog backlog = table.backlog();
                status.setBacklog(backlog, System.nanoTime());
                checksParked = backlog.parked() > 0;
                measureNanos = System.nanoTime() + properties.lease().toNanos() / 2;
            }
            return step();
        } catch (RuntimeException | Error e) {
            status.setBacklog(null, System.nanoTime());
            status.isStandby = false;
            String advice = e instanceof BadSqlGrammarException
                    ? " Create the outbox's tables, or set bosingak.jdbc.initialize-schema=true."
                    : "";
            warn(NestedExceptionUtils.getMostSpecificCause(e) + "." + advice);
            return new Pause(nextBackoffMs(), false);
        }
    }

    private Pause step() throws InterruptedException {
        Pause standby = new Pause(properties.lease().toMillis() / 10, false);
        status.isStandby = !lease.hold();
        if (status.isStandby) {
            after = 0;
            return standby;
        }
        if (checksParked) {
            table.unparkCloses();
            checksParked = false;
        }
        after = retriesNow.getAndSet(false) ? 0 : after;
        long start = System.nanoTime();
        List<RowSummary> page = table.page(after);
        boolean isFull = page.size() == OutboxTable.PAGE_ROWS;
        PageSender.End end = sender.send(page, after);
        if (end == PageSender.End.NO_LEASE) {
            return standby;
        } else if (end != PageSender.End.SETTLED) {
            boolean hasFailed = end != PageSender.End.TRIGGERS_RUN;
            if (hasFailed) {
                warn(sender.lastFailure());
            } else if (after == 0 && !isFull) {
                drainedNanos = start;
                recover();
            }
            // Single new rows that stay must not postpone the retry of the older ones.
            if (after == 0 || isFull) {
                long pauseMs = hasFailed || isFull ? nextBackoffMs() : FIRED_RETRY_MS;
                retryNanos = System.nanoTime() + TimeUnit.MILLISECONDS.toNanos(pauseMs);
            }
            after = page.get(page.size() - 1).seq();
        } else if (after == 0) {
            recover();
        }
        boolean retries = after > 0 && isDue(retryNanos);
        after = retries ? 0 : after;
        if (end == PageSender.End.UNAVAILABLE) {
            // The cause may be this instance's key or network. The others look for a free lease during this pause.
            lease.release();
            return new Pause(standby.ms() * 3 / 2, false);
        }
        return new Pause(isFull || retries ? 0 : properties.pollInterval().toMillis(), true);
    }

    private long nextBackoffMs() {
        failures = Math.min(failures + 1, 10);
        return Math.min(BACKOFF_MS_MIN << failures, BACKOFF_MS_MAX);
    }

    private void warn(String cause) {
        // A driver's message may quote the URL, with its password.
        status.problem = cause.replaceAll("jdbc:\\S+", "jdbc:...");
        if (isDue(warnNanos)) {
            LOG.warn(
                    "The outbox cannot send some rows, and keeps trying: {} (target {})",
                    status.problem,
                    target.name());
            warnNanos = System.nanoTime() + WARN_EVERY.toNanos();
        }
    }

    private void recover() {
        failures = 0;
        if (!status.problem.isEmpty()) {
            status.problem = "";
            warnNanos = System.nanoTime();
            LOG.info("The outbox sends its rows again (target {})", target.name());
        }
    }

    private void release() {
        // An interrupted thread gets no connection from the pool.
        Thread.interrupted();
        try {
            lease.release();
        } catch (RuntimeException e) {
            LOG.warn("The outbox's lease could not be released, so the next relay waits for its end: {}", e.toString());
        }
    }

    private static Instant applicationTime(ApplicationContext context) {
        try {
            Clock clock = context.getBeanProvider(Clock.class).getIfUnique(Clock::systemUTC);
            return Objects.requireNonNull(clock.instant());
        } catch (RuntimeException e) {
            // A clock with the scope of a request has no time on this thread.
            LOG.debug("The application's clock cannot be read, so the outbox uses the system's", e);
            return Instant.now();
        }
    }

    private static boolean isDue(long nanos) {
        return System.nanoTime() - nanos >= 0;
    }
}
