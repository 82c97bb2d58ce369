package io.bosingak.spring;

import static java.nio.charset.StandardCharsets.UTF_8;

import io.bosingak.error.InvalidException;
import io.bosingak.worker.Delivery;
import io.bosingak.worker.HandlerOptions;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.header.Headers;
import org.jspecify.annotations.Nullable;
import org.springframework.beans.factory.BeanFactory;
import org.springframework.kafka.core.ProducerFactory;
import org.springframework.util.Assert;

/** Handles triggers by sending them to Kafka. It has its own producer, with the application's connection settings. */
final class KafkaForwarder {
    private final KafkaProducers producers;
    private final @Nullable Traceparents tracing;

    KafkaForwarder(BeanFactory beans) {
        ProducerFactory<?, ?> application =
                beans.getBeanProvider(ProducerFactory.class).getIfUnique();
        Assert.state(
                application != null,
                "bosingak.kafka.forward needs one ProducerFactory bean, or a primary one. "
                        + "On Spring Boot 4, spring-boot-starter-kafka provides it");
        producers = new KafkaProducers(application.getConfigurationProperties());
        tracing = beans.getBeanProvider(Traceparents.class).getIfAvailable();
    }

    /** Each topic has its own threads, so that an outage of Kafka does not block other handlers. */
    List<Route> routes(BosingakProperties.Kafka properties) {
        HandlerOptions options = HandlerOptions.DEFAULT.withConcurrency(properties.concurrency());
        return properties.forward().entrySet().stream()
                .map(forward -> route(forward.getKey(), forward.getValue(), options))
                .toList();
    }

    void close() {
        producers.close();
    }

    private Route route(String topic, String target, HandlerOptions options) {
        String property = "bosingak.kafka.forward." + topic;
        try {
            return new Route(topic, property, options, delivery -> send(target, delivery));
        } catch (InvalidException e) {
            throw new IllegalStateException(property + ": " + e.getMessage(), e);
        }
    }

    private void send(String target, Delivery delivery) {
        ProducerRecord<String, byte[]> message = new ProducerRecord<>(target, delivery.shardKey(), delivery.payload());
        Headers headers = message.headers();
        delivery.labels().forEach((name, value) -> headers.add(name, value.getBytes(UTF_8)));
        headers.add("bosingak-id", delivery.id().getBytes(UTF_8));
        headers.add("bosingak-idempotency-key", idempotencyKey(delivery).getBytes(UTF_8));
        traceHeaders(delivery).forEach((name, value) -> {
            if (!delivery.labels().containsKey(name)) {
                headers.add(name, value.getBytes(UTF_8));
            }
        });
        KafkaException rejection = delivery.prepare("Kafka", () -> producers.send(message));
        if (rejection != null) {
            throw rejection;
        }
    }

    /** A new or restored cluster can reuse an idempotency key, but not with the same creation time. */
    private static String idempotencyKey(Delivery delivery) {
        return delivery.idempotencyKey() + "@" + delivery.created().toEpochMilli();
    }

    /** Returns the context of this attempt's span, which links to the stored one. Without a span, returns that. */
    private Map<String, String> traceHeaders(Delivery delivery) {
        Map<String, String> headers = new LinkedHashMap<>();
        if (tracing != null) {
            tracing.inject(headers);
        }
        if (headers.isEmpty() && !delivery.traceparent().isEmpty()) {
            headers.put("traceparent", delivery.traceparent());
        }
        return headers;
    }
}
