package io.bosingak.spring;

import io.bosingak.internal.Checks;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import org.jspecify.annotations.Nullable;
import org.springframework.boot.context.properties.ConfigurationProperties;
import org.springframework.boot.context.properties.bind.DefaultValue;

/**
 * The properties under {@code bosingak}.
 *
 * @param addresses Nodes of the cluster, such as "10.0.0.1:7300". With "https://", all connections use TLS.
 * @param access Path of an access file, which has addresses, an API key and certificates. Other properties override it.
 * @param apiKey API key of the client, as ID.SECRET. It needs the role "service".
 * @param namespace Namespace of all calls and handlers.
 * @param timeout Time that a call may take, including its retries.
 */
@ConfigurationProperties("bosingak")
public record BosingakProperties(
        @DefaultValue List<String> addresses,
        @Nullable String access,
        @Nullable String apiKey,
        @Nullable String namespace,
        @DefaultValue("10s") Duration timeout,
        @DefaultValue Worker worker,
        @DefaultValue Kafka kafka) {

    public BosingakProperties {
        Checks.range("bosingak.timeout", timeout, Duration.ofMillis(1), Duration.ofDays(1));
    }

    /** Omits the API key. */
    @Override
    public String toString() {
        return "BosingakProperties[addresses=" + addresses + ", namespace=" + namespace + "]";
    }

    /**
     * The properties of the worker that runs the application's handlers.
     *
     * @param enabled Whether this instance runs handlers, forwards to Kafka and puts the series of recurring methods.
     * @param concurrency Number of threads that handlers without their own concurrency share.
     * @param access Path of the worker's access file. By default, the worker uses that of the client.
     * @param apiKey API key of the worker, as ID.SECRET. It needs the role "executor".
     * @param shutdownTimeout Time that running handlers get at shutdown before they are interrupted.
     * @param pollWait Time that a poll waits for work, from 10ms to 30s. A shutdown waits for the last poll.
     * @param prefetch Most jobs that are taken in advance for fast handlers, from 0 to 10000.
     */
    public record Worker(
            @DefaultValue("true") boolean enabled,
            @DefaultValue("16") int concurrency,
            @Nullable String access,
            @Nullable String apiKey,
            @DefaultValue("20s") Duration shutdownTimeout,
            @DefaultValue("1s") Duration pollWait,
            @DefaultValue("1000") int prefetch) {

        public Worker {
            Checks.range("bosingak.worker.concurrency", concurrency, 1, 1000);
            Checks.range("bosingak.worker.shutdown-timeout", shutdownTimeout, Duration.ZERO, Duration.ofDays(7));
            Checks.range("bosingak.worker.prefetch", prefetch, 0, 10_000);
            Checks.range("bosingak.worker.poll-wait", pollWait, Duration.ofMillis(10), Duration.ofSeconds(30));
        }

        /** Omits the API key. */
        @Override
        public String toString() {
            return "Worker[enabled=" + enabled + ", concurrency=" + concurrency + "]";
        }
    }

    /**
     * The properties for forwarding triggers to Kafka.
     *
     * @param forward Kafka topic for each Bosingak topic that is forwarded.
     * @param concurrency Number of messages of each forwarded topic that can wait for the broker at once.
     */
    public record Kafka(@DefaultValue Map<String, String> forward, @DefaultValue("16") int concurrency) {
        public Kafka {
            Checks.range("bosingak.kafka.concurrency", concurrency, 1, 1000);
            forward.forEach((topic, target) -> Checks.require(
                    target.matches("[A-Za-z0-9._-]{1,249}"),
                    "bosingak.kafka.forward." + topic,
                    "a Kafka topic",
                    target));
        }
    }
}
