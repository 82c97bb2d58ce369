package io.bosingak.spring.outbox;

import static io.bosingak.spring.outbox.Deployment.NOW;
import static io.bosingak.spring.outbox.Deployment.await;
import static org.assertj.core.api.Assertions.assertThat;

import io.bosingak.spring.TriggerHandler;
import io.micrometer.core.instrument.Meter;
import io.micrometer.core.instrument.MeterRegistry;
import io.micrometer.observation.Observation;
import io.micrometer.observation.ObservationRegistry;
import io.opentelemetry.sdk.testing.exporter.InMemorySpanExporter;
import io.opentelemetry.sdk.trace.SpanProcessor;
import io.opentelemetry.sdk.trace.data.SpanData;
import io.opentelemetry.sdk.trace.export.SimpleSpanProcessor;
import java.util.List;
import java.util.Objects;
import java.util.stream.IntStream;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;
import org.springframework.context.annotation.Bean;

/** The trace context travels through the outbox's table. */
@Tag("boot3")
class TracingTest {
    static class Traced {
        final InMemorySpanExporter spans = InMemorySpanExporter.create();

        @Bean
        SpanProcessor recorder() {
            return SimpleSpanProcessor.create(spans);
        }

        @TriggerHandler(topic = "remind")
        void remind() {}

        SpanData span(String name) {
            return spans.getFinishedSpanItems().stream()
                    .filter(span -> span.getName().equals(name))
                    .findAny()
                    .orElse(null);
        }
    }

    @Test
    void theHandlerLinksToTheRequestAndIdsAddNoMeters() throws Exception {
        try (Deployment deployment = new Deployment(DatabaseServer.POSTGRESQL)) {
            Instance instance = deployment
                    .set("management.tracing.sampling.probability", "1")
                    // A call that outlasts the lease would add a meter for its outcome.
                    .set("bosingak.outbox.lease", "2m")
                    .start(Traced.class);
            Traced traced = instance.bean(Traced.class);
            Observation.createNotStarted("request", instance.bean(ObservationRegistry.class))
                    .observe(() -> instance.commit(outbox ->
                            outbox.scheduleOrReplace("remind", "traced").at(NOW).send()));

            SpanData handler = await().until(() -> traced.span("process remind"), Objects::nonNull);
            SpanData request = traced.span("request");
            assertThat(handler.getTraceId()).isNotEqualTo(request.getTraceId());
            assertThat(handler.getLinks())
                    .extracting(link -> link.getSpanContext().getTraceId())
                    .containsExactly(request.getTraceId());

            instance.drain();
            await().until(() ->
                    meters(instance).stream().anyMatch(id -> id.getName().equals("bosingak.handle")));
            List<Meter.Id> before = meters(instance);
            instance.commit(outbox -> IntStream.range(0, 100).forEach(n -> outbox.scheduleOrReplace("remind", "id-" + n)
                    .at(NOW)
                    .send()));
            await().until(() -> instance.bean(MeterRegistry.class)
                            .get("bosingak.handle")
                            .timer()
                            .count()
                    >= 101);
            assertThat(meters(instance)).containsExactlyInAnyOrderElementsOf(before);
        }
    }

    private static List<Meter.Id> meters(Instance instance) {
        return instance.bean(MeterRegistry.class).getMeters().stream()
                .map(Meter::getId)
                .filter(id -> id.getName().startsWith("bosingak."))
                .toList();
    }
}
