package io.bosingak.spring;

import io.bosingak.Bosingak;
import io.bosingak.error.BosingakException;
import io.bosingak.internal.Checks;
import io.bosingak.json.Json;
import io.bosingak.json.Records;
import io.bosingak.model.Series;
import io.bosingak.model.Trigger;
import java.time.Duration;
import java.time.Instant;
import java.util.Map;
import java.util.function.Consumer;
import org.slf4j.Logger;
import org.slf4j.LoggerFactory;

/**
 * Keeps a {@link Recurring} method from running an old occurrence when it is switched on again.
 *
 * <p>An instance that has the method off cannot pause the series, because others may have it on. So it only labels
 * the series' next jobs. That distinguishes them from a job that has waited through an outage, which must run. If
 * other instances still handle the series after the deployment, it removes the label again.
 */
final class DisabledSeries {
    private static final Logger LOG = LoggerFactory.getLogger(DisabledSeries.class);

    /** The time after which an instance that still has the method on is no longer one that a deployment replaces. */
    static final Duration DEPLOYMENT_TIME = Duration.ofMinutes(10);

    private static final String LABEL = "method-disabled";
    // Another instance may be about to start a younger job.
    private static final Duration WAIT_MAX = Duration.ofMinutes(1);

    private DisabledSeries() {}

    /** Adds the label, which the next put removes. Returns false if the cluster is unavailable. */
    static boolean mark(Bosingak client, String id) {
        return changeLabels(client, id, labels -> labels.put(LABEL, "true"));
    }

    /** Removes the label. Returns false if the cluster is unavailable. */
    static boolean unmark(Bosingak client, String id) {
        return changeLabels(client, id, labels -> labels.remove(LABEL));
    }

    /**
     * Removes the label if other instances have the method on, as when only the web servers of an application have it
     * off. Returns false if the cluster is unavailable.
     */
    static boolean unmarkIfHandled(Bosingak client, String id) {
        try {
            Map<String, Object> activity = client.call("GET", "topics/" + Checks.segment("id", id) + "/activity", null);
            return Json.asObjects(activity.get("executors")).isEmpty() || unmark(client, id);
        } catch (BosingakException e) {
            LOG.debug("The workers of {} are unknown", id, e);
            return !e.isTransient();
        }
    }

    private static boolean changeLabels(Bosingak client, String id, Consumer<Map<String, Object>> change) {
        try {
            String path = "series/" + Checks.segment("id", id);
            Map<String, Object> series = client.call("GET", path, null);
            series.put("expectedVersion", Json.asObject(series.remove("status")).get("version"));
            Map<String, Object> labels =
                    Json.asObject(Json.asObject(series.get("trigger")).get("labels"));
            Map<String, Object> before = Map.copyOf(labels);
            change.accept(labels);
            if (!labels.equals(before)) {
                client.call("PUT", path, series);
            }
            return true;
        } catch (BosingakException e) {
            LOG.debug("The labels of the series {} are not changed", id, e);
            return !e.isTransient();
        }
    }

    /** Aborts the series' job if it has the label, and no instance has started it for too long. */
    static void abortStaleJob(Bosingak client, Series series) {
        String id = series.status().lastTriggerId();
        if (id.isEmpty()) {
            return;
        }
        try {
            Trigger job = client.get(id);
            boolean isUnstarted = job.state() == Trigger.State.FIRED && !job.delivered() && job.retryAt() == null;
            if (isUnstarted
                    && job.labels().containsKey(LABEL)
                    && job.due().plus(WAIT_MAX).isBefore(now(client))) {
                client.abort(id);
                LOG.warn(
                        "{} is aborted, because its @Recurring method was off. To make up for it, run: "
                                + "bosingak series run-now {} --namespace {}",
                        id,
                        series.id(),
                        client.namespace());
            }
        } catch (BosingakException e) {
            // The job has ended, or another instance has aborted it.
            LOG.debug("{} is not aborted", id, e);
        }
    }

    /** Returns the next second of the cluster's clock, which is virtual in tests. */
    private static Instant now(Bosingak client) {
        Map<String, Object> request = Map.of("series", Map.of("every", "1s"), "count", 1);
        Object occurrences = client.call("POST", "series/preview", request).get("occurrences");
        return Records.read(Series.Occurrence.class, Json.asObjects(occurrences).get(0))
                .due();
    }
}
