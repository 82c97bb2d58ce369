package io.bosingak.spring;

import io.bosingak.Bosingak;
import io.bosingak.error.BosingakException;
import io.bosingak.error.PermissionDeniedException;
import io.bosingak.error.UnauthenticatedException;
import io.bosingak.worker.Handler;
import java.util.Map;
import org.slf4j.Logger;
import org.slf4j.LoggerFactory;

/**
 * Writes the retry policy of a {@link TriggerHandler} to its topic, once, or removes one that it no longer has.
 *
 * <p>A worker could not enforce it: the server counts the attempts, also those that end in a crash or a timeout.
 */
final class TopicPolicy {
    private static final Logger LOG = LoggerFactory.getLogger(TopicPolicy.class);

    private final Bosingak client;
    private final String topic;
    private final String source;
    private final String origin;
    private final RetrySettings settings;
    private final HandlerProblems problems;
    private volatile boolean answered;

    TopicPolicy(
            Bosingak client,
            String topic,
            String application,
            String origin,
            RetrySettings settings,
            HandlerProblems problems) {
        this.client = client;
        this.topic = topic;
        this.source = "spring:" + application;
        this.origin = origin;
        this.settings = settings;
        this.problems = problems;
    }

    /** Returns false if the cluster is unavailable. After a rejection, the handler runs with the topic's policy. */
    boolean store() {
        if (answered) {
            return true;
        }
        try {
            client.call("PATCH", "topics/" + topic, settings.topicUpdate(source));
        } catch (PermissionDeniedException | UnauthenticatedException e) {
            // An executor's key cannot read the topic either, so an operator may well have set the policy.
            LOG.warn(
                    "@TriggerHandler {}: the retry policy is not applied, because the cluster rejected the call: {}."
                            + " Set bosingak.access to an access file with a valid key of the role service, or run:"
                            + " bosingak topic update {} --namespace {}{}",
                    origin,
                    e.getMessage(),
                    topic,
                    client.namespace(),
                    settings.options());
        } catch (BosingakException e) {
            if (e.isTransient()) {
                return false;
            }
            problems.add("@TriggerHandler " + origin + ": the retry policy was rejected: " + e.getMessage(), null);
        }
        answered = true;
        return true;
    }

    /**
     * Restores the default policy if an earlier version of this application has set the topic's policy. Returns false
     * if the cluster is unavailable.
     */
    boolean withdraw() {
        try {
            // An update would also create the topic, and give it a new version at each start.
            if (source.equals(client.call("GET", "topics/" + topic, null).get("retrySource"))) {
                client.call("PATCH", "topics/" + topic, Map.of("retrySource", source));
                LOG.info("@TriggerHandler {} no longer has a retry policy, so {} has the default again", origin, topic);
            }
            return true;
        } catch (BosingakException e) {
            // The topic does not exist yet, or the application has only an executor's key.
            LOG.debug("The retry policy of {} is not checked", topic, e);
            return !e.isTransient();
        }
    }

    /** After an outage, a job can fail before the policy is stored. The policy must reach the server first. */
    Handler guard(Handler handler) {
        return delivery -> {
            try {
                handler.handle(delivery);
            } catch (Throwable e) {
                store();
                throw e;
            }
        };
    }
}
