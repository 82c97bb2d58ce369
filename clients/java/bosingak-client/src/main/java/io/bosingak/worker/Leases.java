package io.bosingak.worker;

import io.bosingak.internal.Transport;
import io.bosingak.json.Json;
import io.bosingak.json.Records;
import io.bosingak.model.FencingToken;
import java.time.Duration;
import java.util.Collection;
import java.util.HashMap;
import java.util.HashSet;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.Semaphore;
import java.util.concurrent.TimeUnit;
import java.util.function.BooleanSupplier;
import java.util.stream.Collectors;
import java.util.stream.Stream;
import org.jspecify.annotations.Nullable;
import org.slf4j.Logger;
import org.slf4j.LoggerFactory;
import org.slf4j.MDC;

/**
 * Holds each lease from its delivery until its outcome is reported: renews it, and reports the outcome.
 *
 * <p>Java cannot kill a thread. A handler that ignores the loss of its lease is therefore abandoned: the loss is
 * reported, and the worker no longer counts the handler or waits for it. This object's monitor guards all collections,
 * and signals their changes.
 */
final class Leases {
    static final long PAUSE_MS = 100;
    /** The time in which a handler must end after it has lost its lease. */
    static final Duration GRACE = Duration.ofSeconds(3);
    /** This many waiting outcomes do not wait for the report in flight, but go in a second one. */
    static final int BACKLOG = 250;

    private static final Logger LOG = LoggerFactory.getLogger(Worker.class);
    // A new leader waits 500 ms for workers to renew their leases.
    private static final long RENEW_EVERY_MS = 250;
    // Most jobs of fast handlers are reported before this age. Other leases are first renewed within 350 ms.
    private static final long RENEW_AGE_MIN_NANOS = TimeUnit.MILLISECONDS.toNanos(100);
    private static final Duration RENEW_TIMEOUT = Duration.ofSeconds(3);
    private static final int RENEWALS_MAX = 1000;
    // Even with the longest ids and messages, this many renewals with progress fit into one request.
    private static final int PROGRESSES_MAX = 500;
    private static final int REPORTS_MAX = 1000;
    // Even with the longest ids, the outcomes' own fields can have this size in one request.
    private static final int FIELD_BYTES_MAX = Transport.BODY_BYTES_MAX - REPORTS_MAX * 500;

    private final WorkCalls calls;
    private final Reporter reporter;
    private final BooleanSupplier stopping;
    // Renewals read it without the monitor, whose holder may be waiting for a log that handlers keep busy.
    private final Set<Lease> held = ConcurrentHashMap.newKeySet();
    // The lease whose handler is running, by trigger id. Abandoned handlers are not listed.
    private final Map<String, Lease> handling = new HashMap<>();
    // The outcomes that are in no report yet.
    private final Map<Lease, Outcome> outcomes = new LinkedHashMap<>();
    private final Set<Lease> abandoned = new HashSet<>();
    // A permit starts the next renewal at once.
    private final Semaphore claims = new Semaphore(0);
    private volatile boolean closed;
    private long lastReport = System.nanoTime();
    // The start of the first of the latest reports, if none of them has had an effect.
    private @Nullable Long stuckSince;

    Leases(WorkCalls calls, BooleanSupplier stopping) {
        this.calls = calls;
        reporter = new Reporter(calls);
        this.stopping = stopping;
    }

    /** Ends renewals and reports, and logs the jobs that remain unreported. */
    synchronized void close() {
        dropUnreported(List.copyOf(held));
        closed = true;
        claims.release();
        notifyAll();
    }

    synchronized void signal() {
        notifyAll();
    }

    synchronized long lastReport() {
        return lastReport;
    }

    synchronized int abandoned() {
        return abandoned.size();
    }

    int size() {
        return held.size();
    }

    Stream<Lease> stream() {
        return held.stream();
    }

    /** Returns whether the condition holds, after a short wait for a change if it does not. */
    synchronized boolean awaitBriefly(BooleanSupplier condition) throws InterruptedException {
        if (!condition.getAsBoolean()) {
            wait(PAUSE_MS);
        }
        return condition.getAsBoolean();
    }

    synchronized void hold(Lease lease) {
        if (held.add(lease)) {
            lease.pool.addHeld(1);
        }
    }

    void claim(Lease offer) {
        offer.wantsClaim = true;
        claims.release();
    }

    /** Reserves the trigger for the lease's handler. Returns false while another handler runs for that trigger. */
    synchronized boolean reserve(Lease lease) {
        return handling.computeIfAbsent(lease.job.id(), id -> lease) == lease;
    }

    /** Queues the outcome to be reported, unless the handler was abandoned. */
    synchronized void finish(Lease lease, Outcome outcome) {
        handling.remove(lease.job.id(), lease);
        if (!abandoned.remove(lease)) {
            lease.dropContent();
            queue(lease, outcome);
        }
    }

    /** Queues the releases of jobs that have not started. They go in one report, which keeps their order. */
    synchronized void release(List<Lease> leases) {
        leases.forEach(lease -> finish(lease, Outcome.RELEASE));
    }

    private void queue(Lease lease, Outcome outcome) {
        lease.finished = true;
        outcomes.put(lease, outcome);
        // The reporting threads wait for these numbers.
        if (outcomes.size() == 1 || outcomes.size() == BACKLOG) {
            notifyAll();
        }
    }

    synchronized void forget(Collection<Lease> leases) {
        for (Lease lease : leases) {
            if (held.remove(lease)) {
                lease.pool.addHeld(-1);
                if (lease.isOffer) {
                    lease.pool.free(lease);
                }
            }
        }
        notifyAll();
    }

    synchronized void loseAllToStop() {
        held.forEach(Lease::loseToStop);
    }

    /** Finds the handlers that are ending the application. It reads their stacks, which is slow. */
    void checkExits() {
        List<Lease> running;
        synchronized (this) {
            running = List.copyOf(handling.values());
        }
        running.forEach(Lease::checkExit);
    }

    /** Enforces time limits. It makes no calls, so an outage does not delay it. */
    synchronized void checkHandlers() {
        for (Lease lease : held) {
            lease.checkLimit();
            if (lease.finished && lease.isOverdue()) {
                // The offers of a partition without a leader must not keep their slots.
                lease.pool.free(lease);
            }
            if (lease.waiting || lease.finished) {
                continue;
            }
            if (lease.isLostToExit()) {
                abandon(
                        lease,
                        "Attempt {} of {} failed: {}",
                        lease.job.attempt(),
                        lease.job.id(),
                        lease.loss().getMessage());
            } else if (lease.isLostFor(GRACE)) {
                abandon(
                        lease,
                        "Abandoning the handler of {}, which still runs {} after {}",
                        lease.job.id(),
                        Json.text(GRACE),
                        lease.loss().getMessage());
            }
        }
    }

    private void abandon(Lease lease, String line, Object... arguments) {
        abandoned.add(lease);
        handling.remove(lease.job.id(), lease);
        lease.pool.free(lease);
        queue(lease, lease.outcomeOfLoss());
        notifyAll();
        // The monitor is still held, so no other handler starts for the trigger before this is logged.
        lease.putMdc();
        LOG.error(line, arguments);
        MDC.clear();
    }

    private void dropUnreported(List<Lease> leases) {
        forget(leases);
        outcomes.clear();
        if (!leases.isEmpty()) {
            LOG.warn(
                    "{} outcomes were not reported; their work will be delivered again when its leases end: {}",
                    leases.size(),
                    leases.stream().map(lease -> lease.job.id()).sorted().collect(Collectors.joining(", ")));
        }
    }

    void keepRenewing() throws InterruptedException {
        while (!closed) {
            long now = System.nanoTime();
            held.stream()
                    .filter(lease -> !lease.revoked)
                    .filter(one -> now - one.renewed >= RENEW_AGE_MIN_NANOS || (one.wantsClaim && !one.mayStart))
                    .collect(Collectors.partitioningBy(Lease::isNotStarted))
                    .forEach(this::renewAll);
            if (claims.tryAcquire(RENEW_EVERY_MS, TimeUnit.MILLISECONDS)) {
                claims.drainPermits();
            }
        }
    }

    private void renewAll(boolean notStarted, List<Lease> leases) {
        boolean withProgress = leases.stream().anyMatch(lease -> lease.progress != null);
        int max = withProgress ? PROGRESSES_MAX : RENEWALS_MAX;
        for (int from = 0; from < leases.size(); from += max) {
            renew(leases.subList(from, Math.min(from + max, leases.size())), notStarted, withProgress);
        }
    }

    /** Renews the leases once. A failure is only logged, because the next renewal follows soon. */
    void renew(List<Lease> leases, boolean notStarted) {
        renew(leases, notStarted, false);
    }

    private void renew(List<Lease> leases, boolean notStarted, boolean withProgress) {
        long now = System.nanoTime();
        Map<String, Object> response;
        try {
            response = calls.call(
                    "extend",
                    Json.object(
                            "leases",
                            leases.stream()
                                    .map(lease -> Wire.lease(lease, withProgress))
                                    .toList(),
                            "notStarted",
                            notStarted),
                    RENEW_TIMEOUT);
        } catch (RuntimeException e) {
            LOG.debug("Leases were not renewed: {}", e.getMessage());
            return;
        }
        Set<Lease.Key> extended = keys(response.get("extended"));
        Set<Lease.Key> lost = keys(response.get("lost"));
        for (Lease lease : leases) {
            if (extended.contains(lease.key())) {
                lease.renewed = now;
                if (!notStarted) {
                    lease.grantClaim();
                }
            } else if (lost.contains(lease.key())) {
                lease.revoked = true;
                lease.checkLimit();
                lease.lose("the trigger was aborted, the attempt has expired, or a new leader delivered it again");
            }
        }
    }

    /** Sends a report whenever {@code least} outcomes wait, and calls {@code advance} after each. */
    void keepReporting(int least, Runnable advance) throws InterruptedException {
        for (Map<Lease, Outcome> batch = awaitBatch(least); !batch.isEmpty(); batch = awaitBatch(least)) {
            long start = System.nanoTime();
            Map<Lease, Outcome> again = batch;
            try {
                again = reporter.report(batch);
            } finally {
                afterReport(batch, again, start);
            }
            advance.run();
            if (again.equals(batch)) {
                Thread.sleep(PAUSE_MS);
            }
        }
    }

    /** Takes the outcomes of the next report. Returns none after the close. */
    private synchronized Map<Lease, Outcome> awaitBatch(int least) throws InterruptedException {
        while (outcomes.size() < least && !closed) {
            wait();
        }
        Map<Lease, Outcome> batch = new LinkedHashMap<>();
        int bytes = 0;
        for (Map.Entry<Lease, Outcome> entry : outcomes.entrySet()) {
            bytes += entry.getValue().bytesMax();
            if (batch.size() == REPORTS_MAX || bytes > FIELD_BYTES_MAX) {
                break;
            }
            batch.put(entry.getKey(), entry.getValue());
        }
        batch.keySet().forEach(outcomes::remove);
        return batch;
    }

    private synchronized void afterReport(Map<Lease, Outcome> batch, Map<Lease, Outcome> again, long start) {
        if (closed) {
            return;
        }
        // Outcomes that must be sent again go last, so that a partition without a leader delays no others.
        outcomes.putAll(again);
        lastReport = System.nanoTime();
        forget(batch.keySet().stream()
                .filter(lease -> !again.containsKey(lease))
                .toList());
        if (!again.equals(batch)) {
            stuckSince = null;
            return;
        }
        stuckSince = stuckSince == null ? start : stuckSince;
        if (stopping.getAsBoolean()
                && lastReport - stuckSince >= calls.transport().timeout().toNanos() / 2) {
            dropUnreported(List.copyOf(outcomes.keySet()));
            stuckSince = null;
        }
    }

    private static Set<Lease.Key> keys(@Nullable Object names) {
        return Json.asObjects(names).stream()
                .map(name ->
                        new Lease.Key((String) name.get("id"), Records.read(FencingToken.class, name.get("token"))))
                .collect(Collectors.toSet());
    }
}
