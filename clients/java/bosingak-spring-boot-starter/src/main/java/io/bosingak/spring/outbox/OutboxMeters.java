package io.bosingak.spring.outbox;

import io.bosingak.spring.outbox.OutboxTable.Backlog;
import io.micrometer.core.instrument.Gauge;
import io.micrometer.core.instrument.Meter;
import io.micrometer.core.instrument.MeterRegistry;
import io.micrometer.core.instrument.Tags;
import io.micrometer.core.instrument.TimeGauge;
import io.micrometer.core.instrument.binder.MeterBinder;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.TimeUnit;
import java.util.function.ToDoubleFunction;

/** The meters of each relay. They have the tag {@code target} only if the application has named its targets. */
final class OutboxMeters implements MeterBinder {
    private final Relays relays;

    OutboxMeters(Relays relays) {
        this.relays = relays;
    }

    @Override
    public void bindTo(MeterRegistry registry) {
        if (!relays.sends()) {
            return;
        }
        Map<Relay, List<Meter>> meters = new HashMap<>();
        relays.watch(current -> {
            for (Relay relay : List.copyOf(meters.keySet())) {
                if (!current.contains(relay)) {
                    meters.remove(relay).forEach(registry::remove);
                }
            }
            current.forEach(relay -> meters.computeIfAbsent(relay, added -> register(added, registry)));
        });
    }

    private List<Meter> register(Relay relay, MeterRegistry registry) {
        Tags tags = relays.hasTargets() ? Tags.of("target", relay.target().name()) : Tags.empty();
        return List.of(
                Gauge.builder("bosingak.outbox.rows", relay, reading(Backlog::waiting))
                        .description("Rows of the outbox that wait to be sent")
                        .tags(tags)
                        .register(registry),
                Gauge.builder("bosingak.outbox.parked", relay, reading(Backlog::parked))
                        .description("Rows of the outbox that the cluster has rejected")
                        .tags(tags)
                        .register(registry),
                TimeGauge.builder("bosingak.outbox.age", relay, TimeUnit.MILLISECONDS, reading(Backlog::ageMs))
                        .description("Age of the oldest row of the outbox that waits to be sent")
                        .tags(tags)
                        .register(registry));
    }

    private static ToDoubleFunction<Relay> reading(ToDoubleFunction<Backlog> field) {
        return relay -> {
            Backlog backlog = relay.status().backlog(System.nanoTime());
            return backlog == null ? Double.NaN : field.applyAsDouble(backlog);
        };
    }
}
