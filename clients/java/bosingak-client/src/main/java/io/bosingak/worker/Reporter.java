package io.bosingak.worker;

import io.bosingak.error.BosingakException;
import io.bosingak.error.InvalidException;
import io.bosingak.error.Problem;
import io.bosingak.json.Json;
import io.bosingak.json.Records;
import java.time.Duration;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.TimeUnit;
import org.jspecify.annotations.Nullable;
import org.slf4j.Logger;
import org.slf4j.LoggerFactory;

/** Sends batches of outcomes. It adapts to older nodes, and isolates an outcome that a node rejects. */
final class Reporter {
    private static final Logger LOG = LoggerFactory.getLogger(Worker.class);
    private static final long PROBE_EVERY_NANOS = TimeUnit.MINUTES.toNanos(1);
    private static final Set<String> IN_TIME = Set.of("OUTCOME_VERDICT_ACCEPTED", "OUTCOME_VERDICT_ALREADY_DECIDED");

    private final WorkCalls calls;
    private volatile long omitReceiptsFrom = System.nanoTime();
    private volatile long warnFrom = System.nanoTime();

    Reporter(WorkCalls calls) {
        this.calls = calls;
    }

    /** Reports outcomes, and returns those to report again. */
    Map<Lease, Outcome> report(Map<Lease, Outcome> batch) {
        try {
            var results = Json.asObjects(complete(batch).get("results")).iterator();
            Map<Lease, Outcome> again = new LinkedHashMap<>();
            batch.forEach((lease, outcome) -> {
                Outcome next = afterResult(lease, outcome, results.next());
                if (next != null) {
                    again.put(lease, next);
                }
            });
            return again;
        } catch (InvalidException e) {
            return afterRejection(batch, e);
        } catch (RuntimeException e) {
            // The work came through the same address, so a response that is not a node's means an outage.
            if (!WorkCalls.isRejection(e)) {
                return batch;
            }
            LOG.error("{} outcomes were rejected; their work will be delivered again", batch.size(), e);
            return Map.of();
        }
    }

    private Map<String, Object> complete(Map<Lease, Outcome> batch) {
        List<Json.Writable> reports = batch.entrySet().stream()
                .map(entry -> Wire.outcome(entry.getKey(), entry.getValue()))
                .toList();
        Duration timeout = calls.transport().timeout();
        if (System.nanoTime() - omitReceiptsFrom < 0) {
            return calls.call("complete", Json.object("outcomes", reports), timeout);
        }
        try {
            return calls.call("complete", Json.object("outcomes", reports, "omitReceipts", true), timeout);
        } catch (InvalidException e) {
            // Servers before 0.3.0 reject the field. They may be upgraded later.
            Map<String, Object> response = calls.call("complete", Json.object("outcomes", reports), timeout);
            omitReceiptsFrom = System.nanoTime() + PROBE_EVERY_NANOS;
            return response;
        }
    }

    /** A node rejects the whole request if it cannot parse one outcome, such as one with a field of a later release. */
    private Map<Lease, Outcome> afterRejection(Map<Lease, Outcome> batch, InvalidException error) {
        Set<String> rejected = error.fields().keySet();
        Map<Lease, Outcome> again = new LinkedHashMap<>(batch);
        if (rejected.stream().anyMatch(field -> field.endsWith("output"))
                && again.values().removeIf(Outcome::hasOutput)) {
            warnOfUpgrade(error);
            Map<Lease, Outcome> remaining = new LinkedHashMap<>(batch);
            remaining.keySet().removeAll(again.keySet());
            remaining.putAll(again.isEmpty() ? again : report(again));
            return remaining;
        }
        again.replaceAll((lease, outcome) -> outcome.without(rejected));
        if (!again.equals(batch) || (batch.size() == 1 && !WorkCalls.isRejection(error))) {
            return again;
        } else if (batch.size() == 1) {
            logRejection(batch.keySet().iterator().next(), error);
            return Map.of();
        }
        // Bisect, to find the outcome that is at fault.
        Map<Lease, Outcome> half = new LinkedHashMap<>();
        batch.keySet().stream().limit(batch.size() / 2).forEach(lease -> half.put(lease, again.remove(lease)));
        Map<Lease, Outcome> remaining = new LinkedHashMap<>(report(half));
        remaining.putAll(report(again));
        return remaining;
    }

    private @Nullable Outcome afterResult(Lease lease, Outcome outcome, Map<String, Object> result) {
        if (result.get("error") != null) {
            BosingakException error =
                    Records.read(Problem.class, result.get("error")).toException();
            if (error.isTransient()) {
                if (outcome.hasOutput() && error.reason().equals("UPGRADE_UNFINISHED")) {
                    warnOfUpgrade(error);
                }
                return outcome;
            } else if (outcome.hasOutput()) {
                // Every further attempt would repeat the work, and be rejected again.
                logRejection(lease, error);
                return Outcome.fail("the output was rejected: " + error.getMessage());
            }
            // A node forwards the outcome to its leader, which may be too old to know its kind.
            Outcome older = outcome.without(Set.of(outcome.kind()));
            if (error instanceof InvalidException && !older.equals(outcome)) {
                return older;
            }
            logRejection(lease, error);
        } else if (!lease.revoked && !IN_TIME.contains(String.valueOf(result.get("verdict")))) {
            LOG.warn("The outcome of {} came too late, and changed nothing", lease.job.id());
        }
        return null;
    }

    private void warnOfUpgrade(BosingakException error) {
        if (System.nanoTime() - warnFrom >= 0) {
            warnFrom = System.nanoTime() + PROBE_EVERY_NANOS;
            LOG.warn("Jobs with outputs wait until all nodes are upgraded to 0.4.0: {}", error.getMessage());
        }
    }

    private static void logRejection(Lease lease, BosingakException error) {
        LOG.error("The outcome of {} was rejected: {}", lease.job.id(), error.getMessage());
    }
}
