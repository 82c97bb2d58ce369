package io.bosingak.spring;

import static io.bosingak.model.Trigger.State.COMPLETED;
import static io.bosingak.model.Trigger.State.DEAD_LETTERED;
import static io.bosingak.spring.Apps.await;
import static java.time.Duration.ZERO;
import static java.time.Duration.ofHours;
import static org.assertj.core.api.Assertions.assertThat;

import io.bosingak.Bosingak;
import io.bosingak.CallInterceptor;
import io.bosingak.error.Problem;
import io.bosingak.error.UnavailableException;
import io.bosingak.json.Json;
import io.bosingak.test.BosingakTest;
import io.bosingak.test.DevCluster;
import io.bosingak.test.TestTime;
import io.bosingak.worker.Delivery;
import java.time.Duration;
import java.time.Instant;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.function.BooleanSupplier;
import java.util.stream.IntStream;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.ExtendWith;
import org.springframework.boot.test.system.CapturedOutput;
import org.springframework.boot.test.system.OutputCaptureExtension;
import org.springframework.context.ConfigurableApplicationContext;

@BosingakTest
class RetryPolicyTest {
    private static final List<Instant> RUNS = new CopyOnWriteArrayList<>();
    private static volatile TestTime time;

    private final DevCluster cluster;
    private final Bosingak bosingak;

    RetryPolicyTest(DevCluster cluster) {
        this.cluster = cluster;
        bosingak = cluster.client();
        time = cluster.time();
    }

    @AfterEach
    void reset() {
        RUNS.clear();
    }

    static class Payments {
        @TriggerHandler(topic = "pay", maxAttempts = 7, backoff = "10s", multiplier = 3, maxBackoff = "${max:5m}")
        void pay(Delivery delivery) {
            if (delivery.id().equals("pay")) {
                RUNS.add(time.instant());
            }
            if (!delivery.id().equals("works")) {
                throw new IllegalStateException("the bank is closed");
            }
        }
    }

    static class Once {
        @TriggerHandler(topic = "${topic}", maxAttempts = 1, backoff = "${backoff:}")
        void work() {
            RUNS.add(time.instant());
            throw new IllegalStateException("it must not be repeated");
        }
    }

    static class Plain {
        @TriggerHandler(topic = "removed")
        void work() {}
    }

    @Test
    void thePolicyAppliesToWaitingTriggersAndKeepsTheOtherSettingsOfTheTopic() {
        bosingak.call(
                "PATCH",
                "topics/pay",
                """
                {"limits": {"lease": "120s", "maxConcurrency": 3, "retry": {"jitterPercent": 0}}}""");
        bosingak.schedule("pay", "pay").after(ofHours(1)).send();
        bosingak.schedule("pay", "own").after(ofHours(1)).maxAttempts(2).send();
        try (ConfigurableApplicationContext app = Apps.run(cluster, Payments.class, "spring.application.name=")) {
            track(app).advance(ofHours(2));
        }
        assertThat(IntStream.range(1, RUNS.size()).mapToLong(i -> Duration.between(RUNS.get(i - 1), RUNS.get(i))
                        .toSeconds()))
                .containsExactly(10L, 30L, 90L, 270L, 300L, 300L);
        assertThat(bosingak.get("pay").state()).isEqualTo(DEAD_LETTERED);
        assertThat(bosingak.get("own").receipt().attempt()).isEqualTo(2);
        assertThat(limits("pay").toString()).contains("lease=120s", "maxConcurrency=3");

        Apps.run(cluster, Once.class, "topic=pay").close();
        assertThat(limits("pay").toString())
                .contains("maxAttempts=1", "initialBackoff=1s", "maxBackoff=3600s", "multiplierPercent=200")
                .contains("jitterPercent=0");
    }

    @Test
    void aPolicyThatTheApplicationNoLongerHasReturnsToTheDefault() {
        Apps.run(cluster, Once.class, "topic=removed").close();
        runUntilStored(Plain.class, "spring.application.name=other");
        assertThat(limits("removed").toString()).contains("maxAttempts=1,");
        runUntilStored(Plain.class);
        assertThat(limits("removed").toString()).contains("maxAttempts=36");

        bosingak.call("PATCH", "topics/removed", Map.of("limits", Map.of("retry", Map.of("maxAttempts", 9))));
        runUntilStored(Plain.class);
        assertThat(limits("removed").toString()).contains("maxAttempts=9");
    }

    @Test
    void aLongBackoffRaisesTheDefaultMaximum() {
        Apps.run(cluster, Once.class, "topic=long", "backoff=1h").close();
        assertThat(limits("long").toString()).contains("initialBackoff=3600s", "maxBackoff=3600s");
    }

    @Test
    void thePolicyIsStoredWhenTheClusterReturns() {
        List<String> outage = new CopyOnWriteArrayList<>(List.of("down"));
        try (ConfigurableApplicationContext app = runWithOutage("returns", () -> !outage.isEmpty())) {
            outage.clear();
            bosingak.schedule("returns", "later").after(ofHours(100)).send();
            await().untilAsserted(() -> assertThat(limits("returns").toString()).contains("maxAttempts=1"));
            assertThat(app.getBean(BosingakWorker.class).problems()).isEmpty();
        }
    }

    @Test
    void aJobThatFailsBeforeThePolicyIsStoredFollowsIt() {
        BooleanSupplier isDown =
                () -> RUNS.isEmpty() || Thread.currentThread().getName().equals("bosingak-series");
        try (ConfigurableApplicationContext app = runWithOutage("race", isDown)) {
            bosingak.schedule("race", "race").after(ZERO).send();
            track(app).advance(ofHours(1));
            assertThat(RUNS).hasSize(1);
        }
    }

    @Test
    void aPolicyThatTheServerRejectsIsReported() {
        bosingak.call("PATCH", "topics/short", """
                {"limits": {"retry": {"maxBackoff": "2s"}}}""");
        try (ConfigurableApplicationContext app = Apps.run(cluster, Once.class, "topic=short", "backoff=30s")) {
            assertThat(app.getBean(BosingakWorker.class).problems())
                    .singleElement()
                    .asString()
                    .contains("Once.work", "rejected", "at most max_backoff");
        }
    }

    @Test
    @ExtendWith(OutputCaptureExtension.class)
    void withoutAKeyForTheClientTheHandlerRunsAndTheLogHasTheCommand(CapturedOutput output) {
        try (DevCluster secure = DevCluster.start("--nodes", "1", "--secure");
                ConfigurableApplicationContext app = Apps.run(
                        secure,
                        Payments.class,
                        "bosingak.access=" + secure.access(),
                        "bosingak.worker.access=" + secure.access(),
                        "bosingak.api-key=wrong.key")) {
            secure.client().schedule("pay", "works").after(ZERO).send();
            await().until(() -> secure.client().get("works").state() == COMPLETED);
            assertThat(Apps.health(app).status()).isEqualTo("UP");
            assertThat(output.getOut())
                    .containsOnlyOnce("bosingak topic update pay --namespace default --max-attempts 7"
                            + " --initial-backoff 10000ms --multiplier 300 --max-backoff 300000ms")
                    .containsPattern("the retry policy is not applied.*the key is not known");
        }
    }

    private void runUntilStored(Class<?> bean, String... properties) {
        Set<Thread> earlier = Thread.getAllStackTraces().keySet();
        ConfigurableApplicationContext app = Apps.run(cluster, bean, properties);
        await().until(() -> Thread.getAllStackTraces().keySet().stream()
                .noneMatch(thread -> thread.getName().equals("bosingak-series") && !earlier.contains(thread)));
        app.close();
    }

    /** The outage affects the client, and not the worker's polls. */
    private ConfigurableApplicationContext runWithOutage(String topic, BooleanSupplier isDown) {
        CallInterceptor outage = (call, proceed) -> {
            if (isDown.getAsBoolean()) {
                throw new UnavailableException(Problem.of(0, "", "no node answered"), false, null, null);
            }
            proceed.run();
        };
        return Apps.app(cluster.addresses().get(0), Once.class)
                .properties("topic=" + topic)
                .initializers(context -> context.getBeanFactory().registerSingleton("outage", outage))
                .run();
    }

    private TestTime track(ConfigurableApplicationContext app) {
        time.track(app.getBean(BosingakWorker.class).worker());
        return time;
    }

    private Map<String, Object> limits(String topic) {
        return Json.asObject(bosingak.call("GET", "topics/" + topic, null).get("limits"));
    }
}
