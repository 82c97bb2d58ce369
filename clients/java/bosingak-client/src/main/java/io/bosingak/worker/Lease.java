package io.bosingak.worker;

import io.bosingak.json.Json;
import io.bosingak.model.FencingToken;
import io.bosingak.model.Trigger;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.Set;
import org.jspecify.annotations.Nullable;
import org.slf4j.MDC;

/** The right to work on one delivery. Timestamps are those of {@link System#nanoTime()}. */
final class Lease {
    /** The key that distinguishes the lease from all others. */
    record Key(String id, FencingToken token) {}

    // The server counts the wait for a slot as run time, which matters if the limit is this short.
    private static final Duration SHORT_RUN_TIME = Duration.ofSeconds(30);
    // These wait for the worker's stop, so a handler that calls one cannot end before it.
    private static final Set<String> EXITS = Set.of(
            "java.lang.System.exit", "java.lang.Runtime.exit", "org.springframework.boot.SpringApplication.exit");
    private static final byte[] EMPTY = {};

    final Slots pool;
    /** A crash uses no attempt of an offer until the worker has claimed it. */
    final boolean isOffer;

    volatile Delivery.Fields job;
    volatile long renewed = System.nanoTime();
    /** The start of the handler. Until then, the arrival of the delivery, or the end of its wait for its turn. */
    volatile long since = renewed;
    /** The job waits for its turn to run alone, for its claim, or for an earlier handler of its trigger. */
    volatile boolean waiting;
    /** The offer has its slot, so renewals claim it. */
    volatile boolean wantsClaim;
    /** The job is no offer, or its claim was granted. */
    volatile boolean mayStart;
    /** The server no longer knows the lease, so renewals are useless. */
    volatile boolean revoked;
    /** The handler has begun work that must not start again after a stop. */
    volatile boolean failsIfStopped;
    /** The output that the handler has set. */
    volatile byte[] output = EMPTY;
    /** The newest progress that the handler has reported. */
    volatile Trigger.@Nullable Progress progress;
    /** The job arrived when no slot was free for it. The monitor of its pool guards this. */
    boolean isPrefetched;
    /** The job has its outcome. The monitor of {@link Leases} guards this. */
    boolean finished;

    // The system for which a step of Delivery.prepare is waiting.
    private volatile @Nullable String dependency;
    private @Nullable Duration limit;
    private long limitFrom;
    private String limitReason = "";
    private @Nullable Thread thread;
    private @Nullable String lossReason;
    private long lostAt;
    private boolean lostToStop;
    private boolean lostToExit;
    private @Nullable String lostWaitingFor;

    Lease(Wire.Polled polled, Slots pool) {
        job = polled.job();
        isOffer = polled.isOffer();
        mayStart = !isOffer;
        this.pool = pool;
    }

    Key key() {
        return new Key(job.id(), job.token());
    }

    /** Frees the memory that only the handler needed, because many jobs may wait for their reports. */
    void dropContent() {
        Delivery.Fields full = job;
        job = new Delivery.Fields(
                full.namespace(),
                full.id(),
                full.topic(),
                full.generation(),
                full.attempt(),
                full.partition(),
                full.token(),
                full.due(),
                full.fired(),
                full.created(),
                EMPTY,
                Map.of(),
                "",
                "",
                full.idempotencyKey(),
                full.runAlone(),
                full.lease(),
                full.maxRunTime(),
                null,
                List.of(),
                false,
                null);
    }

    /** Returns whether jobs like this one may be prefetched. */
    boolean canWait() {
        Duration max = job.maxRunTime();
        return max == null || max.isZero() || max.compareTo(SHORT_RUN_TIME) >= 0;
    }

    /**
     * Binds the lease to the current thread, and starts the shorter of the two time limits. Returns false if the lease
     * is already lost.
     */
    synchronized boolean enter(@Nullable Duration timeout) {
        if (lossReason != null) {
            return false;
        }
        thread = Thread.currentThread();
        since = limitFrom = System.nanoTime();
        Duration max = job.maxRunTime();
        boolean maxIsFirst = max != null && !max.isZero() && (timeout == null || max.compareTo(timeout) < 0);
        limit = maxIsFirst ? max : timeout;
        if (limit != null) {
            limitReason = "it has reached " + (maxIsFirst ? "the topic's maximum run time" : "its timeout") + " of "
                    + Json.text(limit);
        }
        return true;
    }

    /** Names the job in the current thread's log lines, until its MDC is cleared. */
    void putMdc() {
        MDC.put("bosingak.id", job.id());
        MDC.put("bosingak.topic", job.topic());
        MDC.put("bosingak.attempt", Integer.toString(job.attempt()));
    }

    /** Returns whether the job's own work has yet to begin, so that the server should not count its run time. */
    boolean isNotStarted() {
        return mayStart ? waiting || dependency != null : !wantsClaim;
    }

    /** Records a renewal that did not declare the job as not started. */
    void grantClaim() {
        if (wantsClaim && !mayStart) {
            synchronized (this) {
                mayStart = true;
                notifyAll();
            }
        }
    }

    /** Returns whether the job may start, after a short wait if it may not. */
    synchronized boolean awaitClaim() throws InterruptedException {
        if (!mayStart) {
            wait(Leases.PAUSE_MS);
        }
        return mayStart;
    }

    /** Returns whether no node has renewed the lease in time. */
    boolean isOverdue() {
        return System.nanoTime() - renewed > job.lease().toNanos();
    }

    /** The job's own work has not begun, so even an earlier loss is not its fault. */
    synchronized void beginPreparing(String dependency) {
        this.dependency = dependency;
        if (lossReason != null) {
            lostWaitingFor = dependency;
        }
    }

    synchronized void endPreparing() {
        dependency = null;
        limitFrom = System.nanoTime();
    }

    /** Unbinds the thread, so that no interrupt reaches its next job. Clears and returns its interrupt flag. */
    synchronized boolean exit() {
        thread = null;
        limit = null;
        return Thread.interrupted();
    }

    /** Signals the handler that it should stop. */
    synchronized void lose(String reason) {
        if (lossReason == null) {
            lossReason = reason;
            lostWaitingFor = dependency;
            lostAt = System.nanoTime();
            if (thread != null) {
                thread.interrupt();
            }
        }
    }

    /** Signals the handler that the worker's drain timeout has passed. That is not the job's fault. */
    synchronized void loseToStop() {
        checkExit();
        lostToStop |= lossReason == null;
        lose("the worker has stopped, and its drain timeout has passed");
    }

    /** Gives up the lease if the handler is ending the application. That is the job's fault. */
    synchronized void checkExit() {
        if (lossReason != null || thread == null) {
            return;
        }
        // The last match is the call that the handler has made. An interrupt would only cut Spring's shutdown short.
        for (StackTraceElement frame : thread.getStackTrace()) {
            String method = frame.getClassName() + "." + frame.getMethodName();
            if (EXITS.contains(method)) {
                lossReason = "its handler has called " + method;
                lostAt = System.nanoTime();
                lostToExit = true;
            }
        }
    }

    synchronized boolean isLostToStop() {
        return lostToStop;
    }

    synchronized boolean isLostToExit() {
        return lostToExit;
    }

    synchronized void checkLimit() {
        if (limit != null && System.nanoTime() - limitFrom >= limit.toNanos()) {
            lose(limitReason);
        }
    }

    synchronized boolean isLostFor(Duration time) {
        return lossReason != null && System.nanoTime() - lostAt >= time.toNanos();
    }

    synchronized @Nullable LeaseLostException loss() {
        return lossReason == null ? null : lost(lossReason);
    }

    /** Returns the outcome to report if the lease is lost, whatever the handler has done. Otherwise returns null. */
    synchronized @Nullable Outcome outcomeOfLoss() {
        if (lossReason == null) {
            return null;
        }
        String text = lost(lossReason).getMessage();
        if (lostToStop) {
            return failsIfStopped ? Outcome.fail(text) : Outcome.interrupted(text);
        }
        return lostWaitingFor == null || revoked
                ? Outcome.retry(text)
                : Outcome.of(Outcome.unavailable(lostWaitingFor, text, job.fired()));
    }

    synchronized void check() {
        checkLimit();
        if (lossReason != null || isOverdue()) {
            throw lost(lossReason == null ? "it has expired" : lossReason);
        }
    }

    private LeaseLostException lost(String reason) {
        return new LeaseLostException("the lease of " + job.id() + " was lost: " + reason);
    }
}
