package io.bosingak.spring;

import io.bosingak.Bosingak;
import io.bosingak.SeriesBuilder;
import io.bosingak.error.BosingakException;
import io.bosingak.error.InvalidException;
import io.bosingak.internal.Request;
import io.bosingak.model.Series;
import java.util.List;
import java.util.function.BooleanSupplier;
import java.util.function.Consumer;
import org.jspecify.annotations.Nullable;
import org.slf4j.Logger;
import org.slf4j.LoggerFactory;
import org.springframework.core.env.Environment;

/**
 * Stores the retry policies of handlers and the series of {@link Recurring} methods in the cluster. It also reports the
 * application's series that have no method.
 */
final class ClusterSettings {
    static final String LABEL = "app";

    private static final Logger LOG = LoggerFactory.getLogger(ClusterSettings.class);
    private static final long PAUSE_MS = 1000;
    private static final String EXCLUSIONS_FIELD = "status.excluded";

    record Definition(String id, HandlerBeans.Found method, SeriesBuilder builder) {
        /** A hidden method cannot fail the start, and its put reports the error. */
        void checkRule() {
            if (!method.hidden()) {
                builder.checkRule();
            }
        }

        String subject() {
            return "@Recurring " + method.origin();
        }
    }

    private final Bosingak client;
    private final String application;
    private final List<Definition> definitions;
    private final List<String> disabled;
    private final List<TopicPolicy> policies;
    private final List<TopicPolicy> emptyPolicies;
    private final HandlerProblems problems;
    private volatile boolean stored;
    private volatile boolean finished;
    private volatile @Nullable RuntimeException rejection;
    private @Nullable Thread background;

    ClusterSettings(Bosingak client, Environment environment, AnnotatedMethods methods, HandlerProblems problems) {
        this.client = client;
        this.application = application(environment);
        this.definitions = methods.series;
        this.disabled = methods.disabledSeries;
        this.policies = methods.policies;
        this.emptyPolicies = methods.emptyPolicies;
        this.problems = problems;
    }

    static String application(Environment environment) {
        return environment.getProperty("spring.application.name", "");
    }

    /** A runner precedes {@link #start}, and may run a new series or override a setting. */
    void storeOnFirstUse() {
        String series = Request.path(client.namespace(), "series");
        String topics = Request.path(client.namespace(), "topics/");
        client.transport().beforeSend(request -> {
            boolean isOwnCall = Thread.holdsLock(this);
            String path = request.path();
            if (!isOwnCall && (path.startsWith(series) || path.startsWith(topics))) {
                checkAndPut();
            }
        });
    }

    /** Throws if the server rejects a series. If the cluster is unavailable, it keeps trying in the background. */
    void start() {
        client.transport().beforeSend(request -> {});
        if (finished || (application.isEmpty() && policies.isEmpty() && emptyPolicies.isEmpty())) {
            return;
        }
        if (!checkAndPut()) {
            LOG.warn("The cluster is unavailable; series and retry policies will be stored when it returns");
        }
        background = new Thread(this::finish, "bosingak-series");
        background.setDaemon(true);
        background.start();
    }

    void stop() {
        client.transport().beforeSend(request -> {});
        if (background != null) {
            background.interrupt();
        }
    }

    /** Returns the error of a series that the server rejected after the application had started. */
    @Nullable
    RuntimeException rejection() {
        return rejection;
    }

    private void finish() {
        try {
            repeatUntilAnswered(this::put);
            for (TopicPolicy policy : emptyPolicies) {
                repeatUntilAnswered(policy::withdraw);
            }
            if (!application.isEmpty()) {
                repeatUntilAnswered(this::reportOrphans);
            }
            finished = true;
            if (!disabled.isEmpty()) {
                Thread.sleep(DisabledSeries.DEPLOYMENT_TIME.toMillis());
                for (String id : disabled) {
                    repeatUntilAnswered(() -> DisabledSeries.unmarkIfHandled(client, id));
                }
            }
        } catch (InterruptedException e) {
            Thread.currentThread().interrupt();
        } catch (RuntimeException e) {
            LOG.error("A series was rejected", e);
            rejection = e;
        }
    }

    /** Repeats a step that returns false while the cluster is unavailable. */
    private static void repeatUntilAnswered(BooleanSupplier step) throws InterruptedException {
        while (!step.getAsBoolean()) {
            Thread.sleep(PAUSE_MS);
        }
    }

    /** An invalid rule fails the start, so it must be found before anything is stored. */
    private synchronized boolean checkAndPut() {
        return stored || (forEachSeries(Definition::checkRule) && put());
    }

    /** Returns false if the cluster is unavailable. */
    private boolean put() {
        stored = stored
                || (policies.stream().allMatch(TopicPolicy::store)
                        && forEachSeries(this::put)
                        && disabled.stream().allMatch(id -> DisabledSeries.mark(client, id)));
        return stored;
    }

    private void put(Definition definition) {
        Series series;
        try {
            series = definition.builder().put();
        } catch (InvalidException e) {
            if (e.fields().keySet().stream().noneMatch(field -> field.endsWith(EXCLUSIONS_FIELD))) {
                throw e;
            }
            // An operator's exclusion must not keep the application from starting.
            LOG.error("{}: the stored series stays as it is: {}", definition.subject(), e.getMessage());
            DisabledSeries.unmark(client, definition.id());
            DisabledSeries.abortStaleJob(client, client.getSeries(definition.id()));
            return;
        }
        series.status().warnings().forEach(text -> LOG.warn("{}: {}", definition.subject(), text));
        DisabledSeries.abortStaleJob(client, series);
    }

    /** Returns false if the cluster is unavailable. One rejected series does not keep the others from their calls. */
    private boolean forEachSeries(Consumer<Definition> call) {
        RuntimeException rejected = null;
        for (Definition definition : definitions) {
            try {
                call.accept(definition);
            } catch (BosingakException e) {
                if (e.isTransient()) {
                    return false;
                }
                String message = definition.subject() + ": the series was rejected: " + e.getMessage();
                if (definition.method().hidden()) {
                    problems.add(message, null);
                } else if (rejected == null) {
                    rejected = new IllegalStateException(message, e);
                }
            }
        }
        if (rejected != null) {
            throw rejected;
        }
        return true;
    }

    /** Deletes nothing, because another version of the application may still have the method. */
    private boolean reportOrphans() {
        List<String> orphans;
        try {
            orphans = client.listSeries()
                    .filter(series ->
                            application.equals(series.trigger().labels().get(LABEL)))
                    .map(Series::id)
                    .filter(id -> definitions.stream().map(Definition::id).noneMatch(id::equals))
                    .filter(id -> !disabled.contains(id))
                    .toList();
        } catch (BosingakException e) {
            // An application that only handles triggers may have no key that can list series.
            LOG.debug("The series cannot be listed", e);
            return !e.isTransient();
        }
        for (String id : orphans) {
            LOG.warn(
                    "The series {} has no @Recurring method in this instance. If no instance has one, its latest job "
                            + "waits, and runs when the method returns. To switch a method off, keep its bean and "
                            + "give it the rule \"-\". To delete the series, run: "
                            + "bosingak series delete {} --namespace {} --abort-pending",
                    id,
                    id,
                    client.namespace());
        }
        return true;
    }
}
