package io.bosingak.worker;

import io.bosingak.error.BosingakException;
import io.bosingak.error.ConfigurationException;
import io.bosingak.error.InvalidException;
import io.bosingak.error.Problem;
import io.bosingak.json.Json;
import io.bosingak.json.Records;
import io.bosingak.model.FencingToken;
import java.time.Duration;
import java.util.HashSet;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.TimeUnit;
import java.util.function.BooleanSupplier;
import java.util.function.Predicate;
import java.util.stream.Collectors;
import org.jspecify.annotations.Nullable;
import org.slf4j.Logger;
import org.slf4j.LoggerFactory;

/**
 * Holds each lease from its delivery until its outcome is reported: renews it, and reports the outcome.
 *
 * <p>Java cannot kill a thread. A handler that ignores the loss of its lease is therefore abandoned: its attempt is
 * reported as failed, and the worker no longer counts it or waits for it. This object's monitor guards all
 * collections, and signals their changes.
 */
final class Leases {
    static final long PAUSE_MS = 100;

    private static final Logger LOG = LoggerFactory.getLogger(Worker.class);
    // A new leader waits 500 ms for workers to renew their leases.
    private static final long RENEW_EVERY_MS = 250;
    private static final Duration RENEW_TIMEOUT = Duration.ofSeconds(3);
    // The time in which a handler must end after it has lost its lease.
    private static final Duration GRACE = Duration.ofSeconds(3);
    private static final int RENEWALS_MAX = 1000;
    private static final int REPORTS_MAX = 1000;
    // Even with the longest errors, this many outcomes with a text fit into one request beside the others.
    private static final int TEXTS_MAX = 64;
    private static final long PROBE_EVERY_NANOS = TimeUnit.MINUTES.toNanos(1);
    private static final Set<String> IN_TIME = Set.of("OUTCOME_VERDICT_ACCEPTED", "OUTCOME_VERDICT_ALREADY_DECIDED");

    private final WorkCalls calls;
    private final BooleanSupplier stopping;
    private final Set<Lease> held = new HashSet<>();
    private final Map<Lease, Outcome> outcomes = new LinkedHashMap<>();
    private final Set<Lease> abandoned = new HashSet<>();
    private final CountDownLatch closed = new CountDownLatch(1);
    private long lastReport = System.nanoTime();
    // Only the reporting thread uses this.
    private long omitReceiptsFrom = System.nanoTime();

    Leases(WorkCalls calls, BooleanSupplier stopping) {
        this.calls = calls;
        this.stopping = stopping;
    }

    synchronized void close() {
        closed.countDown();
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

    synchronized int count(Predicate<Lease> filter) {
        return (int) held.stream().filter(filter).count();
    }

    /** Returns whether the condition holds, after a short wait for a change if it does not. */
    synchronized boolean awaitBriefly(BooleanSupplier condition) throws InterruptedException {
        if (!condition.getAsBoolean()) {
            wait(PAUSE_MS);
        }
        return condition.getAsBoolean();
    }

    synchronized void hold(Lease lease) {
        held.add(lease);
    }

    /** Queues the outcome to be reported, unless the handler was abandoned. */
    synchronized void finish(Lease lease, Outcome outcome) {
        if (!abandoned.remove(lease)) {
            held.add(lease);
            outcomes.put(lease, outcome);
            // The reporting thread waits only while there are none.
            if (outcomes.size() == 1) {
                notifyAll();
            }
        }
    }

    synchronized void forget(Lease lease) {
        held.remove(lease);
        notifyAll();
    }

    synchronized void loseAll(String reason) {
        held.forEach(lease -> lease.lose(reason));
    }

    /** Enforces time limits. It makes no calls, so an outage does not delay it. */
    synchronized void checkHandlers() {
        for (Lease lease : held) {
            lease.checkLimit();
            if (!lease.waiting && !outcomes.containsKey(lease) && lease.isLostFor(GRACE)) {
                String loss = lease.loss().getMessage();
                LOG.error("Abandoning a handler that is still running {} after {}", Json.text(GRACE), loss);
                abandoned.add(lease);
                lease.pool.free(lease);
                outcomes.put(lease, Outcome.retry(loss, null));
                notifyAll();
            }
        }
    }

    void keepRenewing() throws InterruptedException {
        while (!closed.await(RENEW_EVERY_MS, TimeUnit.MILLISECONDS)) {
            Map<Boolean, List<Lease>> byWaiting;
            synchronized (this) {
                byWaiting = held.stream()
                        .filter(lease -> !lease.revoked)
                        .collect(Collectors.partitioningBy(lease -> lease.waiting));
            }
            List<Lease> running = byWaiting.get(false);
            for (int from = 0; from < running.size(); from += RENEWALS_MAX) {
                renew(running.subList(from, Math.min(from + RENEWALS_MAX, running.size())), false);
            }
            byWaiting.get(true).stream().filter(lease -> lease.waiting).forEach(lease -> renew(List.of(lease), true));
        }
    }

    /** Renews the leases once. A failure is only logged, because the next renewal follows soon. */
    void renew(List<Lease> leases, boolean notStarted) {
        long now = System.nanoTime();
        Map<String, Object> response;
        try {
            // Servers before 0.3.0 reject the field, even if it is false.
            response = calls.call(
                    "extend",
                    Json.object(
                            "leases",
                            leases.stream().map(Lease::name).toList(),
                            "notStarted",
                            notStarted ? true : null),
                    RENEW_TIMEOUT);
        } catch (RuntimeException e) {
            if (notStarted && e instanceof InvalidException) {
                renew(leases, false);
            } else {
                LOG.debug("Leases were not renewed: {}", e.getMessage());
            }
            return;
        }
        Set<Lease.Key> extended = keys(response.get("extended"));
        Set<Lease.Key> lost = keys(response.get("lost"));
        for (Lease lease : leases) {
            if (extended.contains(lease.key())) {
                lease.renewed = now;
            } else if (lost.contains(lease.key())) {
                lease.revoked = true;
                lease.checkLimit();
                lease.lose("the trigger was aborted, or the attempt has expired");
            }
        }
    }

    void keepReporting() throws InterruptedException {
        long progressed = System.nanoTime();
        while (true) {
            Map<Lease, Outcome> batch = new LinkedHashMap<>();
            synchronized (this) {
                while (outcomes.isEmpty()) {
                    if (closed.getCount() == 0) {
                        return;
                    }
                    wait();
                    progressed = System.nanoTime();
                }
                int texts = 0;
                for (Map.Entry<Lease, Outcome> entry : outcomes.entrySet()) {
                    batch.put(entry.getKey(), entry.getValue());
                    texts += entry.getValue().fields().isEmpty() ? 0 : 1;
                    if (batch.size() == REPORTS_MAX || texts == TEXTS_MAX) {
                        break;
                    }
                }
            }
            Map<Lease, Outcome> again = report(batch);
            boolean stuck = again.equals(batch);
            progressed = stuck ? progressed : System.nanoTime();
            synchronized (this) {
                // Those that are reported again move to the end, so that a partition without a leader delays no others.
                outcomes.keySet().removeAll(batch.keySet());
                outcomes.putAll(again);
                lastReport = System.nanoTime();
                batch.keySet().stream()
                        .filter(lease -> !again.containsKey(lease))
                        .forEach(held::remove);
                if (stuck
                        && stopping.getAsBoolean()
                        && System.nanoTime() - progressed
                                >= calls.transport().timeout().toNanos() / 2) {
                    LOG.warn("{} outcomes were not reported; their work will be delivered again", outcomes.size());
                    held.removeAll(outcomes.keySet());
                    outcomes.clear();
                }
                notifyAll();
            }
            if (stuck) {
                Thread.sleep(PAUSE_MS);
            }
        }
    }

    /** Reports outcomes, and returns those to report again. */
    private Map<Lease, Outcome> report(Map<Lease, Outcome> batch) {
        Map<Lease, Outcome> again = new LinkedHashMap<>();
        try {
            var reports = batch.entrySet().stream()
                    .map(entry -> entry.getKey().report(entry.getValue()))
                    .toList();
            var results = Json.asObjects(complete(reports).get("results")).iterator();
            batch.forEach((lease, outcome) -> {
                Outcome next = afterResult(lease, outcome, results.next());
                if (next != null) {
                    again.put(lease, next);
                }
            });
            return again;
        } catch (RuntimeException e) {
            // The work came through the same address, so a response that is not a node's means an outage.
            if (e instanceof ConfigurationException || (e instanceof BosingakException error && error.isTransient())) {
                return batch;
            }
            // An older node rejects the whole request if it does not know one of the outcomes.
            batch.forEach((lease, outcome) -> again.put(lease, outcome.forOldServer()));
            if (e instanceof InvalidException && !again.equals(batch)) {
                return again;
            }
            LOG.error("{} outcomes were rejected; their work will be delivered again", batch.size(), e);
            return Map.of();
        }
    }

    private Map<String, Object> complete(List<Map<String, Object>> reports) {
        Duration timeout = calls.transport().timeout();
        if (System.nanoTime() - omitReceiptsFrom >= 0) {
            try {
                return calls.call("complete", Json.object("outcomes", reports, "omitReceipts", true), timeout);
            } catch (InvalidException e) {
                // Servers before 0.3.0 reject the field. They may be upgraded later.
                omitReceiptsFrom = System.nanoTime() + PROBE_EVERY_NANOS;
            }
        }
        return calls.call("complete", Json.object("outcomes", reports), timeout);
    }

    private static @Nullable Outcome afterResult(Lease lease, Outcome outcome, Map<String, Object> result) {
        if (result.get("error") != null) {
            BosingakException error =
                    Records.read(Problem.class, result.get("error")).toException();
            if (error.isTransient()) {
                return outcome;
            } else if (error instanceof InvalidException
                    && !outcome.forOldServer().equals(outcome)) {
                return outcome.forOldServer();
            }
            LOG.error("The outcome of {} was rejected: {}", lease.job.id(), error.getMessage());
        } else if (!lease.revoked && !IN_TIME.contains(String.valueOf(result.get("verdict")))) {
            LOG.warn("The outcome of {} came too late, and changed nothing", lease.job.id());
        }
        return null;
    }

    private static Set<Lease.Key> keys(@Nullable Object names) {
        return Json.asObjects(names).stream()
                .map(name ->
                        new Lease.Key((String) name.get("id"), Records.read(FencingToken.class, name.get("token"))))
                .collect(Collectors.toSet());
    }
}
