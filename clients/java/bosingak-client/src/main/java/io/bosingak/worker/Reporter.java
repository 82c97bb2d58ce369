package io.bosingak.worker;

import io.bosingak.error.BosingakException;
import io.bosingak.error.InvalidException;
import io.bosingak.error.Problem;
import io.bosingak.json.Json;
import io.bosingak.json.Records;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Set;
import org.jspecify.annotations.Nullable;
import org.slf4j.Logger;
import org.slf4j.LoggerFactory;

/** Sends batches of outcomes, and isolates an outcome that a node rejects. */
final class Reporter {
    private static final Logger LOG = LoggerFactory.getLogger(Worker.class);
    private static final Set<String> IN_TIME = Set.of("OUTCOME_VERDICT_ACCEPTED", "OUTCOME_VERDICT_ALREADY_DECIDED");

    private final WorkCalls calls;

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
        Map<String, Object> body = Json.object("outcomes", reports, "omitReceipts", true);
        return calls.call("complete", body, calls.transport().timeout());
    }

    /** A node rejects the whole request if it cannot parse one outcome. */
    private Map<Lease, Outcome> afterRejection(Map<Lease, Outcome> batch, InvalidException error) {
        if (batch.size() == 1) {
            if (!WorkCalls.isRejection(error)) {
                return batch;
            }
            logRejection(batch.keySet().iterator().next(), error);
            return Map.of();
        }
        // Bisect, to find the outcome that is at fault.
        Map<Lease, Outcome> rest = new LinkedHashMap<>(batch);
        Map<Lease, Outcome> half = new LinkedHashMap<>();
        batch.keySet().stream().limit(batch.size() / 2).forEach(lease -> half.put(lease, rest.remove(lease)));
        Map<Lease, Outcome> remaining = new LinkedHashMap<>(report(half));
        remaining.putAll(report(rest));
        return remaining;
    }

    private @Nullable Outcome afterResult(Lease lease, Outcome outcome, Map<String, Object> result) {
        if (result.get("error") != null) {
            BosingakException error =
                    Records.read(Problem.class, result.get("error")).toException();
            if (error.isTransient()) {
                return outcome;
            } else if (outcome.hasOutput()) {
                // Every further attempt would repeat the work, and be rejected again.
                logRejection(lease, error);
                return Outcome.fail("the output was rejected: " + error.getMessage());
            }
            logRejection(lease, error);
        } else if (!lease.revoked && !IN_TIME.contains(String.valueOf(result.get("verdict")))) {
            LOG.warn("The outcome of {} came too late, and changed nothing", lease.job.id());
        }
        return null;
    }

    private static void logRejection(Lease lease, BosingakException error) {
        LOG.error("The outcome of {} was rejected: {}", lease.job.id(), error.getMessage());
    }
}
