package io.bosingak.spring.outbox;

import static io.bosingak.spring.outbox.Deployment.LATER;
import static io.bosingak.spring.outbox.Deployment.NOW;
import static io.bosingak.spring.outbox.Deployment.await;
import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;
import static org.assertj.core.api.Assertions.tuple;

import io.bosingak.CallInterceptor;
import io.bosingak.Commands;
import io.bosingak.IfExists;
import io.bosingak.error.InvalidException;
import io.bosingak.error.NotFoundException;
import io.bosingak.model.Trigger;
import io.bosingak.model.Trigger.State;
import io.bosingak.spring.TriggerHandler;
import java.time.Clock;
import java.time.Duration;
import java.time.Instant;
import java.time.ZoneOffset;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.Random;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.TimeUnit;
import java.util.function.Consumer;
import java.util.stream.Collectors;
import java.util.stream.IntStream;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.ExtendWith;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.EnumSource;
import org.springframework.beans.factory.ObjectProvider;
import org.springframework.boot.ApplicationRunner;
import org.springframework.boot.test.system.CapturedOutput;
import org.springframework.boot.test.system.OutputCaptureExtension;
import org.springframework.context.annotation.Bean;
import org.springframework.context.event.EventListener;
import org.springframework.jdbc.core.JdbcTemplate;

/** The relay sends every committed row, in order for each id, through crashes, outages and rejections. */
class RelayTest {
    @ParameterizedTest
    @EnumSource
    void anotherInstanceContinuesAfterTheRelayIsKilled(DatabaseServer server) throws Exception {
        try (Deployment deployment = new Deployment(server)) {
            // A call ends with the lease, and the first call of a new JVM is slow.
            deployment.set("bosingak.outbox.lease", "1m");
            long start = System.currentTimeMillis();
            deployment.awaitKilled(deployment.fork(KilledBeforeDelete.class));
            long generation = deployment.client.get("sent").generation();
            assertThat(deployment.number("SELECT lease_end FROM bosingak_relay"))
                    .isBetween(start + 60_000, System.currentTimeMillis() + 60_001);
            assertThat(deployment.rows()).isEqualTo(2);
            assertThatThrownBy(() -> deployment.state("unsent")).isInstanceOf(NotFoundException.class);

            // Skips most of the dead relay's lease.
            long leaseEnd = System.currentTimeMillis() + 3000;
            deployment.jdbc.update("UPDATE bosingak_relay SET lease_end = ?", leaseEnd);
            deployment.set("bosingak.outbox.lease", "10s").start().drain();

            assertThat(deployment.client.get("sent").generation()).isEqualTo(generation);
            assertThat(deployment.client.get("unsent").created()).isAfterOrEqualTo(Instant.ofEpochMilli(leaseEnd));
            assertThat(deployment.rows()).isZero();
        }
    }

    /** When the relay has sent the first row, commits a second one and dies. */
    static class KilledBeforeDelete {
        @Bean
        ApplicationRunner first(Instance instance) {
            return arguments -> instance.commit(outbox -> schedule(outbox, "sent"));
        }

        @Bean
        CallInterceptor killer(ObjectProvider<Instance> instance) {
            return (call, proceed) -> {
                proceed.run();
                instance.getObject().commit(outbox -> schedule(outbox, "unsent"));
                Deployment.Forked.kill();
            };
        }
    }

    @ParameterizedTest
    @EnumSource
    void callsOfThreeInstancesApplyInOrder(DatabaseServer server) throws Exception {
        ExecutorService threads = Executors.newFixedThreadPool(4);
        try (Deployment deployment = new Deployment(server)) {
            List<Instance> instances = List.of(deployment.start(), deployment.start(), deployment.start());
            List<CompletableFuture<Void>> writers = new ArrayList<>();
            for (int n = 0; n < 1000; n++) {
                int first = n;
                String id = "id-" + n;
                Runnable steps = () -> {
                    instances.get(first % 3).commit(outbox -> schedule(outbox, id));
                    instances.get((first + 1) % 3).commit(outbox -> outbox.scheduleOrReplace("remind", id)
                            .at(LATER.plusSeconds(1))
                            .send());
                    instances.get((first + 2) % 3).commit(outbox -> outbox.cancel(id));
                };
                writers.add(CompletableFuture.runAsync(steps, threads));
            }
            writers.forEach(CompletableFuture::join);
            await().until(() -> deployment.rows() == 0);

            List<Trigger> triggers = deployment.client.list().topic("remind").state(State.CANCELLED).stream()
                    .toList();
            assertThat(triggers).hasSize(1000).extracting(Trigger::due).containsOnly(LATER.plusSeconds(1));
            instances.forEach(instance -> assertThat(instance.events).isEmpty());
        } finally {
            threads.shutdownNow();
        }
    }

    @ParameterizedTest
    @EnumSource
    void anOpenTransactionBlocksNoOtherAndIsSentAfterItsCommit(DatabaseServer server) throws Exception {
        try (Deployment deployment = new Deployment(server)) {
            Instance instance = deployment.start();
            Runnable others = () -> {
                IntStream.range(0, 100).forEach(n -> instance.commit(outbox -> schedule(outbox, "fast-" + n)));
                instance.drain();
                // The relay deletes almost the whole table with one statement here.
                instance.commit(outbox -> IntStream.range(0, 400).forEach(n -> schedule(outbox, "bulk-" + n)));
                instance.drain();
            };
            instance.commit(outbox -> {
                schedule(outbox, "slow");
                CompletableFuture.runAsync(others)
                        .orTimeout(3, TimeUnit.MINUTES)
                        .join();
                assertThat(deployment.scheduled("remind")).isEqualTo(500);
            });
            instance.drain();
            assertThat(deployment.state("slow")).isEqualTo(State.SCHEDULED);
        }
    }

    @ParameterizedTest
    @EnumSource
    void aBacklogLargerThanTheHeapIsSentAfterAnOutage(DatabaseServer server) throws Exception {
        try (Deployment deployment = new Deployment(server);
                Gate gate = new Gate(Deployment.address())) {
            deployment.set("bosingak.addresses", gate.address()).set("bosingak.timeout", "5s");
            Process process = deployment.fork(LargeBacklog.class);
            await().until(() -> !process.isAlive() || deployment.output().contains("all are committed"));
            assertThat(process.isAlive()).as(deployment.output()).isTrue();
            await().until(() -> gate.rejected.get() > 0);
            assertThat(deployment.rows()).isEqualTo(LargeBacklog.ROWS);

            gate.open();
            await().atMost(10, TimeUnit.MINUTES)
                    .pollInterval(500, TimeUnit.MILLISECONDS)
                    .until(() -> !process.isAlive() || deployment.rows() == 0);

            assertThat(process.isAlive()).as(deployment.output()).isTrue();
            assertThat(deployment.scheduled("remind")).isEqualTo(LargeBacklog.ROWS);
            assertThat(deployment.client.get("large-" + (LargeBacklog.ROWS - 1)).payload())
                    .isEqualTo(LargeBacklog.payload());
        }
    }

    /** Commits 75 MiB of payloads, more than the heap of {@link Deployment#fork}. */
    static class LargeBacklog {
        static final int ROWS = 2400;

        static byte[] payload() {
            byte[] payload = new byte[32 * 1024];
            new Random(1).nextBytes(payload);
            return payload;
        }

        @Bean
        ApplicationRunner writer(Instance instance) {
            byte[] payload = payload();
            return arguments -> {
                IntStream.range(0, ROWS / 100)
                        .forEach(group -> instance.commit(outbox -> {
                            for (int n = group * 100; n < group * 100 + 100; n++) {
                                outbox.scheduleOrReplace("remind", "large-" + n)
                                        .at(LATER)
                                        .payload(payload)
                                        .send();
                            }
                        }));
                System.out.println("all are committed");
            };
        }
    }

    @ParameterizedTest
    @EnumSource
    void aRejectedRowIsParkedUntilItsErrorIsCleared(DatabaseServer server) throws Exception {
        try (Deployment deployment = new Deployment(server)) {
            Instance instance = deployment.set("bosingak.outbox.lease", "4s").start();
            instance.commit(outbox -> {
                for (IfExists rule : List.of(IfExists.RESTART, IfExists.REPLACE)) {
                    schedule(outbox, rule.name());
                    outbox.cancel(rule.name());
                    var again = outbox.scheduleOrReplace("remind", rule.name())
                            .at(LATER)
                            .payload("third");
                    (rule == IfExists.RESTART ? again : again.ifExists(rule)).send();
                }
            });
            instance.commit(outbox -> schedule(outbox, "other"));
            instance.drain();

            assertThat(deployment.state("RESTART")).isEqualTo(State.SCHEDULED);
            assertThat(deployment.state("REPLACE")).isEqualTo(State.CANCELLED);
            assertThat(deployment.state("other")).isEqualTo(State.SCHEDULED);
            assertThat(deployment.jdbc.queryForObject("SELECT error FROM bosingak_outbox", String.class))
                    .startsWith("ALREADY_ENDED: ");
            assertThat(instance.events)
                    .extracting(
                            event -> tuple(event.command().id(), event.error().reason(), event.parked()))
                    .containsExactly(tuple("REPLACE", "ALREADY_ENDED", true));
            await().until(() -> instance.gauge("parked") == 1 && instance.gauge("rows") == 0);

            deployment
                    .client
                    .schedule("remind", "REPLACE")
                    .at(LATER)
                    .ifExists(IfExists.RESTART)
                    .send();
            deployment.jdbc.update("UPDATE bosingak_outbox SET error = NULL");
            instance.drain();
            assertThat(deployment.client.get("REPLACE").payloadText()).isEqualTo("third");
            assertThat(deployment.rows()).isZero();
        }
    }

    @Test
    @ExtendWith(OutputCaptureExtension.class)
    void lateCallsAreReportedAndDamagedRowsAreParked(CapturedOutput output) throws Exception {
        try (Deployment deployment = new Deployment(DatabaseServer.POSTGRESQL)) {
            Instance instance = deployment.start(FailingListener.class);
            deployment.client.schedule("remind", "fired").at(NOW).send();
            await().until(() -> deployment.state("fired") == State.FIRED);
            instance.commit(outbox -> {
                instance.release070().cancel("fired");
                instance.release070().reschedule("fired").at(LATER).send();
                outbox.cancel("absent");
                instance.release070().reschedule("absent").at(LATER).send();
                schedule(outbox, "cancelled");
                outbox.cancel("cancelled");
                outbox.cancel("cancelled");
                schedule(outbox, "operation");
                schedule(outbox, "body");
                var jdbc = instance.bean(JdbcTemplate.class);
                jdbc.update("UPDATE bosingak_outbox SET operation = 'ERASE' WHERE trigger_id = 'operation'");
                jdbc.update("UPDATE bosingak_outbox SET body = '{' WHERE trigger_id = 'body'");
            });
            instance.drain();

            assertThat(instance.events)
                    .extracting(event -> event.command().operation() + " "
                            + event.command().id() + " " + event.error().reason() + (event.parked() ? " parked" : ""))
                    .containsExactlyInAnyOrder(
                            "CANCEL fired ALREADY_FIRED",
                            "RESCHEDULE fired ALREADY_FIRED",
                            "RESCHEDULE absent NOT_FOUND parked",
                            "SCHEDULE body INVALID_FIELD parked");
            assertThat(output.getOut().lines().filter(line -> line.contains("WARN") && line.contains("too late")))
                    .singleElement()
                    .asString()
                    .contains("fired", "came too late, and has no effect");
            String reasons = "SELECT split_part(error, ':', 1) FROM bosingak_outbox ORDER BY seq";
            assertThat(deployment.jdbc.queryForList(reasons, String.class))
                    .containsExactly("NOT_FOUND", "DAMAGED", "INVALID_FIELD");
            assertThat(deployment.state("cancelled")).isEqualTo(State.CANCELLED);
        }
    }

    @ParameterizedTest
    @EnumSource
    void aScheduleOfAFiredTriggerWaitsUntilThatHasEnded(DatabaseServer server) throws Exception {
        try (Deployment deployment = new Deployment(server)) {
            Instance instance = deployment.start();
            deployment.client.schedule("remind", "fired").at(NOW).send();
            await().until(() -> deployment.state("fired") == State.FIRED);
            instance.commit(outbox -> {
                schedule(outbox, "fired");
                instance.release070()
                        .reschedule("fired")
                        .at(LATER.plusSeconds(1))
                        .send();
            });
            instance.drain();
            instance.commit(outbox -> schedule(outbox, "other"));
            instance.drain();
            assertThat(deployment.state("other")).isEqualTo(State.SCHEDULED);
            assertThat(deployment.number("SELECT COUNT(*) FROM bosingak_outbox WHERE error IS NULL"))
                    .isEqualTo(2);

            deployment.client.abort("fired");
            await().until(() -> deployment.rows() == 0);
            assertThat(deployment.state("fired")).isEqualTo(State.SCHEDULED);
            assertThat(deployment.client.get("fired").due()).isEqualTo(LATER.plusSeconds(1));
            assertThat(instance.events).isEmpty();
        }
    }

    @ParameterizedTest
    @EnumSource
    void onlyATimerThatWasReplacedBeforeItWasDueIsDropped(DatabaseServer server) throws Exception {
        try (Deployment deployment = new Deployment(server)) {
            Instance instance = deployment.start();
            Instant duringOutage = Instant.now().minus(Duration.ofHours(1));
            instance.commit(outbox -> {
                for (String id : List.of("pushed", "far", "cancelled", "kept", "needed")) {
                    outbox.scheduleOrReplace("remind", id).at(duringOutage).send();
                }
                outbox.scheduleOrReplace("remind", "due").at(NOW).send();
                outbox.scheduleOrReplace("remind", "same")
                        .at(duringOutage)
                        .ifExists(IfExists.SAME)
                        .send();
                outbox.scheduleOrReplace("remind", "linked")
                        .at(duringOutage)
                        .concurrency("linked")
                        .send();
                outbox.schedule("remind").dependsOn("needed").send();
                outbox.scheduleOnce("remind", "kept").at(LATER).send();
                outbox.cancel("cancelled");
                List.of("pushed", "needed", "due", "same", "linked").forEach(id -> schedule(outbox, id));
                IntStream.range(0, OutboxTable.PAGE_ROWS).forEach(n -> schedule(outbox, "pushed"));
                schedule(outbox, "far");
                instance.bean(JdbcTemplate.class)
                        .update(
                                "UPDATE bosingak_outbox SET created = created - ? WHERE seq > 0",
                                Duration.ofHours(2).toMillis());
            });
            await().until(() -> deployment.rows() <= 3);
            assertThat(List.of("pushed", "far", "same")).map(deployment::state).containsOnly(State.SCHEDULED);
            assertThat(List.of("kept", "needed", "due", "linked"))
                    .map(deployment::state)
                    .containsOnly(State.FIRED);
            assertThat(deployment.state("cancelled")).isEqualTo(State.CANCELLED);
            assertThat(instance.events).isEmpty();
        }
    }

    @Test
    void aJobThatIsScheduledOnceIsNotRepeatedAfterItsEnd() throws Exception {
        try (Deployment deployment = new Deployment(DatabaseServer.POSTGRESQL)) {
            Instance instance = deployment.start(Points.class);
            Consumer<Outbox> message = outbox -> {
                outbox.scheduleOnce("points", "granted").after(Duration.ZERO).send();
                outbox.scheduleOnce("points", "cancelled").at(LATER).send();
            };
            instance.commit(message.andThen(outbox -> outbox.cancel("cancelled")));
            instance.drain();
            await().until(() -> deployment.state("granted") == State.COMPLETED);
            long generation = deployment.client.get("granted").generation();

            instance.commit(message);
            instance.drain();
            assertThat(deployment.client.get("granted").generation()).isEqualTo(generation);
            assertThat(deployment.state("cancelled")).isEqualTo(State.CANCELLED);
            assertThat(deployment.rows()).isZero();
            assertThat(instance.events).isEmpty();
        }
    }

    static class Points {
        @TriggerHandler(topic = "points")
        void grant() {}
    }

    @Test
    void aRowWhoseIdBelongsToAnotherTopicIsParked() throws Exception {
        try (Deployment deployment = new Deployment(DatabaseServer.POSTGRESQL)) {
            Instance instance = deployment.start();
            instance.commit(outbox -> {
                schedule(outbox, "42");
                outbox.scheduleOrReplace("expire", "42").at(LATER).send();
                outbox.scheduleOnce("survey", "42").at(LATER).send();
            });
            instance.drain();

            assertThat(deployment.client.get("42").topic()).isEqualTo("remind");
            assertThat(instance.events)
                    .extracting(event -> tuple(event.error().reason(), event.parked()))
                    .containsExactly(tuple("ALREADY_EXISTS", true), tuple("ALREADY_EXISTS", true));
        }
    }

    @Test
    void anOldDueTimeIsRejectedWhenItIsWrittenButNotAfterItsRowHasWaited() throws Exception {
        try (Deployment deployment = new Deployment(DatabaseServer.POSTGRESQL)) {
            Instance instance = deployment.start();
            Instant old = NOW.minus(Duration.ofDays(30));
            instance.commit(outbox -> {
                assertThatThrownBy(outbox.scheduleOnce("remind", "mistake").at(old)::send)
                        .isInstanceOf(InvalidException.class);
                outbox.scheduleOnce("remind", "allowed").at(old).allowPast().send();
                // Its due time was recent when the application wrote this row, a month ago.
                Commands earlier = deployment.client.commands(
                        Clock.fixed(old, ZoneOffset.UTC), instance.bean(Writer.class)::insert);
                earlier.schedule("remind", "waited").after(Duration.ZERO).send();
            });
            instance.drain();

            assertThat(instance.events).isEmpty();
            await().untilAsserted(() -> assertThat(List.of("allowed", "waited"))
                    .map(deployment::state)
                    .containsOnly(State.FIRED));
        }
    }

    static class FailingListener {
        @EventListener
        void refused(OutboxRefusedEvent event) {
            if (event.command().id().equals("absent")) {
                throw new IllegalStateException("expected by the test");
            }
        }
    }

    @ParameterizedTest
    @EnumSource
    void rowsOverAQuotaDelayOnlyTheirOwnIds(DatabaseServer server) throws Exception {
        try (Deployment deployment = new Deployment(server)) {
            String namespace = "/v1/namespaces/" + deployment.client.namespace();
            deployment.client.schedule("remind", "first").at(LATER).send();
            deployment.client.call("PATCH", namespace, Map.of("pendingMax", 1));
            Instance instance = deployment.start();
            // More than a page of rows stays. The cancel of one of them must not overtake it.
            instance.commit(outbox -> {
                IntStream.range(0, 600).forEach(n -> schedule(outbox, "over-" + n));
                outbox.cancel("over-0");
                instance.release070()
                        .reschedule("first")
                        .at(LATER.plusSeconds(1))
                        .send();
            });
            await().until(() -> deployment.client.get("first").due().equals(LATER.plusSeconds(1)));
            await().until(() -> deployment.rows() <= 601);
            assertThat(deployment.rows()).isEqualTo(601);

            deployment.client.call("PATCH", namespace, Map.of("pendingMax", 0));
            instance.drain();
            assertThat(deployment.state("over-0")).isEqualTo(State.CANCELLED);
            assertThat(deployment.scheduled("remind")).isEqualTo(600);
            assertThat(instance.events).isEmpty();
        }
    }

    @ParameterizedTest
    @EnumSource
    void anInstanceThatCannotReachTheClusterGivesUpTheLease(DatabaseServer server) throws Exception {
        try (Deployment deployment = new Deployment(server);
                Gate gate = new Gate(Deployment.address())) {
            deployment.set("bosingak.outbox.lease", "2s");
            Instance isolated =
                    deployment.set("bosingak.addresses", gate.address()).start();
            isolated.commit(outbox -> schedule(outbox, "one"));
            await().until(() -> isolated.gauge("rows") == 1 && isolated.gauge("age") > 0);
            await().until(() -> isolated.health("default").get("state").equals("FAILING"));
            assertThat(isolated.health()).isEqualTo("UP");

            deployment.set("bosingak.addresses", Deployment.address()).start().drain();
            assertThat(deployment.state("one")).isEqualTo(State.SCHEDULED);
        }
    }

    @ParameterizedTest
    @EnumSource
    void aStoppingRelaySendsItsRowsAndFreesTheLease(DatabaseServer server) throws Exception {
        try (Deployment deployment = new Deployment(server)) {
            deployment.set("bosingak.outbox.lease", "10m").set("bosingak.outbox.poll-interval", "5m");
            Instance instance = deployment.start();
            // Only the local commit can wake the relay in time.
            await().until(() -> deployment.number("SELECT COUNT(*) FROM bosingak_relay") == 1);
            instance.commit(outbox -> schedule(outbox, "woken"));
            await().until(() -> deployment.rows() == 0);

            deployment.set("bosingak.outbox.relay", "false").start().commit(outbox -> schedule(outbox, "last"));
            instance.context.stop();
            await().until(() -> deployment.number("SELECT lease_end FROM bosingak_relay") == 0);
            assertThat(deployment.state("last")).isEqualTo(State.SCHEDULED);

            instance.context.start();
            instance.commit(outbox -> schedule(outbox, "restarted"));
            instance.drain();
            assertThat(deployment.state("restarted")).isEqualTo(State.SCHEDULED);
        }
    }

    @Test
    void manyRowsShareFewLogEntries() throws Exception {
        try (Deployment deployment = new Deployment(DatabaseServer.POSTGRESQL)) {
            Instance instance = deployment.start();
            instance.commit(outbox -> IntStream.range(0, 1000).forEach(n -> schedule(outbox, "{tag}-" + n)));
            instance.drain();
            // A generation is 4,096 times the index of its log entry, plus its place there.
            Map<Long, Long> entries = deployment.client.list().topic("remind").stream()
                    .collect(Collectors.groupingBy(trigger -> trigger.generation() / 4096, Collectors.counting()));
            assertThat(deployment.scheduled("remind")).isEqualTo(1000);
            assertThat(entries.size()).isLessThan(20);
        }
    }

    private static void schedule(Outbox outbox, String id) {
        outbox.scheduleOrReplace("remind", id).at(LATER).send();
    }
}
