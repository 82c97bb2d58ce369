package io.bosingak.spring;

import static io.bosingak.model.Trigger.State.COMPLETED;
import static io.bosingak.model.Trigger.State.FIRED;
import static io.bosingak.spring.Apps.await;
import static java.time.Duration.ZERO;
import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;
import static org.junit.jupiter.params.provider.Arguments.arguments;

import io.bosingak.Bosingak;
import io.bosingak.test.BosingakTest;
import io.bosingak.test.DevCluster;
import io.bosingak.test.TestTime;
import io.bosingak.worker.Delivery;
import io.bosingak.worker.Handler;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.stream.Stream;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.ExtendWith;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.Arguments;
import org.junit.jupiter.params.provider.CsvSource;
import org.junit.jupiter.params.provider.MethodSource;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.boot.ApplicationArguments;
import org.springframework.boot.ApplicationRunner;
import org.springframework.boot.test.system.CapturedOutput;
import org.springframework.boot.test.system.OutputCaptureExtension;
import org.springframework.context.ConfigurableApplicationContext;
import org.springframework.context.annotation.Scope;
import org.springframework.context.annotation.ScopedProxyMode;
import org.springframework.core.env.StandardEnvironment;
import org.springframework.core.env.SystemEnvironmentPropertySource;
import org.springframework.scheduling.annotation.Async;

@BosingakTest
class StartupTest {
    private final DevCluster cluster;

    StartupTest(DevCluster cluster) {
        this.cluster = cluster;
    }

    static class Mailer {
        @TriggerHandler(topic = "mail")
        void send() {}
    }

    /** Runs after the context has started, and before the application is ready. */
    static class WarmUp implements ApplicationRunner {
        @Autowired
        Bosingak bosingak;

        @Autowired
        BosingakWorker lifecycle;

        @Override
        public void run(ApplicationArguments arguments) {
            bosingak.schedule("mail", "early").after(ZERO).send();
            await().until(() -> bosingak.get("early").state() == FIRED);
            assertThat(lifecycle.worker()).isNull();
        }
    }

    @Test
    @Tag("boot3")
    void noHandlerRunsBeforeTheApplicationIsReady() {
        try (ConfigurableApplicationContext app =
                Apps.app(cluster.addresses().get(0), Mailer.class, WarmUp.class).run()) {
            await().until(() -> app.getBean(Bosingak.class).get("early").state() == COMPLETED);
        }
    }

    @Test
    @Tag("boot3")
    @ExtendWith(OutputCaptureExtension.class)
    void aMisspelledPropertyIsReported(CapturedOutput output) {
        Apps.run(cluster, Mailer.class, "bosingak.namespce=shop", "bosingak.worker.shutdownTimeout=5s")
                .close();
        assertThat(output.getOut().lines().filter(line -> line.contains("is unknown")))
                .satisfiesOnlyOnce(line -> assertThat(line).contains("bosingak.namespce"))
                .noneMatch(line -> line.contains("bosingak.worker"));
    }

    @Test
    @Tag("boot3")
    void anEmptyVariableDoesNotOverrideAProperty() {
        StandardEnvironment environment = new StandardEnvironment();
        String name = StandardEnvironment.SYSTEM_ENVIRONMENT_PROPERTY_SOURCE_NAME;
        Map<String, Object> variables =
                Map.of("BOSINGAK_NAMESPACE", "", "BOSINGAK_WORKER_ENABLED", "", "BOSINGAK_TIMEOUT", "2m");
        environment.getPropertySources().replace(name, new SystemEnvironmentPropertySource(name, variables));
        try (ConfigurableApplicationContext app = Apps.app(cluster.addresses().get(0))
                .environment(environment)
                .properties("bosingak.namespace=shop")
                .run()) {
            assertThat(app.getBean(Bosingak.class).namespace()).isEqualTo("shop");
            assertThat(app.getBeansOfType(BosingakWorker.class)).hasSize(1);
            assertThat(app.getBean(BosingakProperties.class).timeout()).hasMinutes(2);
        }
    }

    static class Printer {
        @TriggerHandler(topic = "mail")
        void print() {}
    }

    @Test
    @Tag("boot3")
    void twoHandlersForOneTopicFailTheStartAndAreBothNamed() {
        assertThatThrownBy(Apps.app(cluster.addresses().get(0), Mailer.class, Printer.class)::run)
                .hasMessageContainingAll("topic mail", "Mailer.send", "Printer.print");
    }

    @Test
    void lazyInitializationDoesNotHideHandlers() {
        try (ConfigurableApplicationContext app =
                Apps.run(cluster, Mailer.class, "spring.main.lazy-initialization=true")) {
            cluster.client().schedule("mail", "lazy").after(ZERO).send();
            await().until(() -> app.getBean(Bosingak.class).get("lazy").state() == COMPLETED);
        }
    }

    @Test
    void aDisabledWorkerLeavesOnlyTheClient() {
        try (ConfigurableApplicationContext app = Apps.run(cluster, Mailer.class, "bosingak.worker.enabled=false")) {
            assertThat(app.getBean(Bosingak.class).listSeries()).isEmpty();
            assertThat(app.getBeansOfType(BosingakWorker.class)).isEmpty();
            assertThat(Apps.health(app).status()).isEqualTo("UP");
        }
    }

    static class Deduplicated {
        final List<String> calls = new CopyOnWriteArrayList<>();

        @TriggerHandler(topic = "credit", deduplicate = true)
        void credit() {
            calls.add("handler");
        }
    }

    static class Inbox implements Deduplicator {
        @Autowired
        Deduplicated bean;

        @Override
        public void runOnce(Delivery delivery, Handler handler) throws Exception {
            bean.calls.add("before " + delivery.id());
            handler.handle(delivery);
        }
    }

    @Test
    void aDeduplicatedHandlerRunsInsideTheDeduplicator(TestTime time) {
        try (ConfigurableApplicationContext app = Apps.app(cluster.addresses().get(0), Deduplicated.class, Inbox.class)
                .run()) {
            cluster.client().schedule("credit", "credit-1").after(ZERO).send();
            time.track(app.getBean(BosingakWorker.class).worker());
            time.settle();
            assertThat(app.getBean(Deduplicated.class).calls).containsExactly("before credit-1", "handler");
        }
    }

    static class ReturnsFuture {
        @TriggerHandler(topic = "t")
        CompletableFuture<Void> work() {
            return new CompletableFuture<>();
        }
    }

    static class Asynchronous {
        @Async
        @TriggerHandler(topic = "t")
        void work() {}
    }

    static class TwoPayloads {
        @TriggerHandler(topic = "t")
        void work(String first, String second) {}
    }

    static class BadTopic {
        @TriggerHandler(topic = "a/b")
        void work() {}
    }

    static class TimeoutWithoutUnit {
        @TriggerHandler(topic = "t", timeout = "30")
        void work() {}
    }

    static class TooManyAttempts {
        @TriggerHandler(topic = "t", maxAttempts = 101)
        void work() {}
    }

    static class ShrinkingBackoff {
        @TriggerHandler(topic = "t", multiplier = 0.5)
        void work() {}
    }

    static class BackoffAboveItsMaximum {
        @TriggerHandler(topic = "t", backoff = "5m", maxBackoff = "1m")
        void work() {}
    }

    @Scope("prototype")
    static class Prototype {
        @TriggerHandler(topic = "t")
        void work() {}
    }

    @Scope(scopeName = "prototype", proxyMode = ScopedProxyMode.TARGET_CLASS)
    static class FinalBehindProxy {
        @TriggerHandler(topic = "t")
        final void work() {}
    }

    static Stream<Arguments> invalidHandlers() {
        return Stream.of(
                arguments(ReturnsFuture.class, "must return void"),
                arguments(Asynchronous.class, "must not be @Async"),
                arguments(TwoPayloads.class, "only one payload"),
                arguments(BadTopic.class, "topic: expected"),
                arguments(TimeoutWithoutUnit.class, "timeout: expected a duration with a unit"),
                arguments(TooManyAttempts.class, "maxAttempts: expected 1 to 100"),
                arguments(ShrinkingBackoff.class, "multiplier: expected 1 to 10"),
                arguments(BackoffAboveItsMaximum.class, "maxBackoff: expected"),
                arguments(Prototype.class, "must be a singleton"),
                arguments(FinalBehindProxy.class, "must not be final"),
                arguments(Deduplicated.class, "needs the inbox"));
    }

    @ParameterizedTest
    @MethodSource("invalidHandlers")
    void anInvalidHandlerFailsTheStartAndIsNamed(Class<?> bean, String problem) {
        assertThatThrownBy(() -> Apps.run(cluster, bean)).hasMessageContainingAll(bean.getName() + ".", problem);
    }

    @ParameterizedTest
    @CsvSource({
        "bosingak.worker.concurrency=0, bosingak.worker.concurrency: expected 1 to 1000",
        "bosingak.kafka.forward.remind=a b, bosingak.kafka.forward.remind: expected a Kafka topic",
        "bosingak.kafka.forward.remind=reminders, needs one ProducerFactory bean"
    })
    void anInvalidPropertyFailsTheStartAndIsNamed(String property, String problem) {
        assertThatThrownBy(() -> Apps.run(cluster, Mailer.class, property)).hasStackTraceContaining(problem);
    }
}
