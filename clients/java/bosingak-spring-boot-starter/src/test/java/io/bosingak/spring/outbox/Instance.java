package io.bosingak.spring.outbox;

import io.bosingak.Bosingak;
import io.bosingak.Commands;
import io.bosingak.json.Json;
import io.bosingak.spring.jdbc.Database;
import io.micrometer.core.instrument.MeterRegistry;
import java.time.Clock;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.function.Consumer;
import org.springframework.boot.Banner;
import org.springframework.boot.WebApplicationType;
import org.springframework.boot.autoconfigure.EnableAutoConfiguration;
import org.springframework.boot.builder.SpringApplicationBuilder;
import org.springframework.context.ConfigurableApplicationContext;
import org.springframework.context.annotation.Bean;
import org.springframework.context.event.EventListener;
import org.springframework.core.annotation.Order;
import org.springframework.test.util.ReflectionTestUtils;
import org.springframework.transaction.PlatformTransactionManager;
import org.springframework.transaction.support.TransactionTemplate;

/** A running instance of an application that uses the outbox. */
final class Instance {
    @EnableAutoConfiguration
    static class Application {
        @Bean
        Instance instance(Outbox outbox, PlatformTransactionManager manager, ConfigurableApplicationContext context) {
            return new Instance(outbox, new TransactionTemplate(manager), context);
        }
    }

    final Outbox outbox;
    final TransactionTemplate transaction;
    final ConfigurableApplicationContext context;
    final List<OutboxRefusedEvent> events = new CopyOnWriteArrayList<>();

    private Instance(Outbox outbox, TransactionTemplate transaction, ConfigurableApplicationContext context) {
        this.outbox = outbox;
        this.transaction = transaction;
        this.context = context;
    }

    static Instance start(List<String> arguments, Class<?>... beans) {
        return new SpringApplicationBuilder(Application.class)
                .sources(beans)
                .web(WebApplicationType.NONE)
                .bannerMode(Banner.Mode.OFF)
                .registerShutdownHook(false)
                .run(arguments.toArray(String[]::new))
                .getBean(Instance.class);
    }

    void commit(Consumer<Outbox> calls) {
        transaction.executeWithoutResult(status -> calls.accept(outbox));
    }

    /** Returns builders whose rows are those that the outbox of 0.7.0 wrote, such as reschedules. */
    Commands release070() {
        Database database = bean(Database.class);
        return bean(Bosingak.class)
                .commands(Clock.systemUTC(), command -> OutboxTable.insert(database.join("the test"), command));
    }

    void drain() {
        bean(Relays.class).drain();
    }

    /** Returns the value of a gauge under {@code bosingak.outbox}. */
    double gauge(String name, String... tags) {
        return bean(MeterRegistry.class)
                .get("bosingak.outbox." + name)
                .tags(tags)
                .gauge()
                .value();
    }

    /** Returns the status of the health indicator, whose class depends on the version of Spring Boot. */
    String health() {
        return String.valueOf(ReflectionTestUtils.<Object>invokeMethod(report(), "getStatus"));
    }

    /** Returns the health indicator's details of one relay. */
    Map<String, Object> health(String target) {
        Map<String, Object> details = Json.asObject(ReflectionTestUtils.invokeMethod(report(), "getDetails"));
        return Json.asObject(Json.asObject(details.get("outbox")).get(target));
    }

    private Object report() {
        return ReflectionTestUtils.invokeMethod(context.getBean("bosingakHealthIndicator"), "health");
    }

    <T> T bean(Class<T> type) {
        return context.getBean(type);
    }

    @Order(0)
    @EventListener
    void refused(OutboxRefusedEvent event) {
        events.add(event);
    }
}
