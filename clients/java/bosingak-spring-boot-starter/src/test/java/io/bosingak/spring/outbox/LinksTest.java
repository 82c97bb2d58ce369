package io.bosingak.spring.outbox;

import static io.bosingak.spring.outbox.Deployment.LATER;
import static io.bosingak.spring.outbox.Deployment.NOW;
import static io.bosingak.spring.outbox.Deployment.await;
import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import io.bosingak.CallInterceptor;
import io.bosingak.IfExists;
import io.bosingak.error.InvalidException;
import io.bosingak.error.NotFoundException;
import io.bosingak.model.ChildCounts;
import io.bosingak.model.Trigger;
import io.bosingak.model.Trigger.State;
import io.bosingak.spring.TriggerHandler;
import io.bosingak.worker.Delivery;
import java.time.Duration;
import java.util.Comparator;
import java.util.List;
import java.util.Map;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.function.Consumer;
import java.util.function.Function;
import java.util.stream.IntStream;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.EnumSource;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.jdbc.core.JdbcTemplate;

/** A row with links is sent after the earlier rows that affect it. */
class LinksTest {
    /** Counts the relay's calls. */
    static class Calls implements CallInterceptor {
        final AtomicInteger count = new AtomicInteger();

        @Override
        public void intercept(Call call, Runnable proceed) {
            count.incrementAndGet();
            proceed.run();
        }
    }

    @ParameterizedTest
    @EnumSource
    void aRowThatStaysHoldsBackTheRowsThatNeedItOnAllPages(DatabaseServer server) throws Exception {
        try (Deployment deployment = new Deployment(server)) {
            Instance instance = deployment.start(Calls.class);
            List<String> running = List.of("sync-{x}", "y", "a{}b");
            running.forEach(
                    id -> deployment.client.schedule("first", id).at(NOW).send());
            await().until(() -> running.stream().allMatch(id -> deployment.state(id) == State.FIRED));
            instance.commit(outbox -> {
                running.forEach(
                        id -> outbox.scheduleOrReplace("first", id).at(LATER).send());
                outbox.scheduleOrReplace("held", "after-{x}")
                        .dependsOn("sync-{x}")
                        .send();
                outbox.scheduleOrReplace("held", "p-{x}")
                        .dependsOn("after-{x}")
                        .children()
                        .send();
                IntStream.range(0, 1100).forEach(n -> outbox.scheduleOrReplace("child", n + "-{x}")
                        .parent("p-{x}")
                        .send());
                outbox.closeChildren("p-{x}");
                outbox.scheduleOrReplace("held", "key-{y}")
                        .dependsOn("y")
                        .concurrency("y")
                        .send();
                outbox.scheduleOrReplace("held", "gone-{y}").dependsOn("y").send();
                outbox.cancel("gone-{y}");
                outbox.scheduleOrReplace("free", "plain-{x}").at(LATER).send();
                outbox.scheduleOrReplace("free", "other-{X}")
                        .at(LATER)
                        .concurrency("X")
                        .send();
            });
            await().until(() -> deployment.rows() <= 1109);
            // The relay has now passed the held rows, and meets these above its cursor.
            instance.commit(outbox -> {
                outbox.scheduleOrReplace("held", "late-{y}").concurrency("y").send();
                outbox.scheduleOrReplace("free", "last").at(LATER).send();
            });
            await().ignoreExceptions().until(() -> deployment.scheduled("free") == 3);
            assertThat(deployment.client.list().topic("held").stream()).isEmpty();
            assertThat(instance.bean(Relays.class).refresh()).singleElement().satisfies(relay -> assertThat(
                            new OutboxTable(relay.target()).waitingTags(List.of("n/a{}b", "n/", "n/b"), 3))
                    .containsExactly(deployment.client.namespace() + "/a{}b"));

            running.forEach(deployment.client::abort);
            await().until(() -> deployment.rows() == 0);
            assertThat(instance.events).isEmpty();
            assertThat(deployment.client.get("after-{x}").blocked().dependencies())
                    .containsExactly("sync-{x}");
            assertThat(deployment.client.get("p-{x}").childCounts())
                    .isEqualTo(new ChildCounts(true, 1100, 1100, 0, 0, 0));
            assertThat(deployment.client.get("late-{y}").generation())
                    .isGreaterThan(deployment.client.get("key-{y}").generation());
            assertThat(deployment.state("gone-{y}")).isEqualTo(State.CANCELLED);
            assertThat(instance.bean(Calls.class).count)
                    .as("children share batches")
                    .hasValueLessThan(500);
        }
    }

    @ParameterizedTest
    @EnumSource
    void aKeyKeepsItsOrderThroughAQuotaAndAChangeOfRelay(DatabaseServer server) throws Exception {
        try (Deployment deployment = new Deployment(server)) {
            String namespace = "/v1/namespaces/" + deployment.client.namespace();
            deployment.client.schedule("other", "first").at(LATER).send();
            deployment.client.call("PATCH", namespace, Map.of("pendingMax", 1));
            Instance first = deployment.set("bosingak.outbox.lease", "4s").start();
            await().until(() -> deployment.number("SELECT COUNT(*) FROM bosingak_relay") == 1);
            Instance second = deployment.start(Calls.class);
            for (int group = 0; group < 6; group++) {
                IntStream places = IntStream.range(group * 100, group * 100 + 100);
                (group % 2 == 0 ? first : second)
                        .commit(outbox -> places.forEach(n -> (n % 50 == 0
                                        ? outbox.scheduleOrReplace("job", n + "-{k}")
                                        : outbox.schedule("job"))
                                .concurrency("k")
                                .payload("" + n)
                                .send()));
            }
            await().until(() -> "FAILING".equals(first.health("default").get("state")));
            first.context.close();
            deployment.client.call("PATCH", namespace, Map.of("pendingMax", 0));
            second.drain();

            assertThat(deployment.client.list().topic("job").stream().sorted(Comparator.comparing(Trigger::generation)))
                    .extracting(trigger -> Integer.valueOf(trigger.payloadText()))
                    .isEqualTo(IntStream.range(0, 600).boxed().toList());
            assertThat(second.bean(Calls.class).count)
                    .as("generated ids share batches")
                    .hasValueLessThan(200);
        }
    }

    @Test
    void aLongQueueOfOwnIdsSharesBatchesUpToATriggerThatIsRunning() throws Exception {
        try (Deployment deployment = new Deployment(DatabaseServer.POSTGRESQL)) {
            Instance instance = deployment.start(Calls.class);
            deployment.client.schedule("job", "300-{k}").at(NOW).send();
            await().until(() -> deployment.state("300-{k}") == State.FIRED);
            instance.commit(outbox -> IntStream.range(0, 400).forEach(n -> outbox.scheduleOrReplace("job", n + "-{k}")
                    .concurrency("k")
                    .send()));
            instance.drain();
            assertThat(deployment.rows()).isEqualTo(100);
            assertThat(instance.bean(Calls.class).count).hasValueLessThan(150);
        }
    }

    @ParameterizedTest
    @EnumSource
    void aParkedChildParksTheCloseButAnOlderRelayDoesNot(DatabaseServer server) throws Exception {
        try (Deployment deployment = new Deployment(server)) {
            Instance instance = deployment.set("bosingak.outbox.lease", "2s").start();
            deployment.client.schedule("child", "taken-{c}").at(LATER).send();
            instance.commit(outbox -> {
                outbox.scheduleOrReplace("report", "\"p-{c}").children().send();
                outbox.scheduleOrReplace("report", "q-{c}").children().send();
                outbox.scheduleOrReplace("child", "taken-{c}")
                        .parent("\"p-{c}")
                        .ifExists(IfExists.SAME)
                        .send();
                outbox.schedule("child").parent("\"p-{c}").send();
                outbox.closeChildren("\"p-{c}");
                outbox.closeChildren("q-{c}");
                // A relay of release 0.3.0 does this.
                instance.bean(JdbcTemplate.class)
                        .update(
                                "UPDATE bosingak_outbox SET error = ? WHERE seq IN (5, 6)",
                                "DAMAGED: No enum constant io.bosingak.Command.Operation.CLOSE_CHILDREN");
            });
            await().ignoreExceptions().until(() -> deployment.state("q-{c}") == State.FIRED);
            instance.drain();
            assertThat(instance.events)
                    .extracting(event -> event.seq() + " " + event.error().reason() + " " + event.parked())
                    .containsExactly("3 ALREADY_EXISTS true", "5 CHILD_PARKED true");
            assertThat(instance.events)
                    .extracting(event -> event.command().closesChildren())
                    .containsExactly(false, true);
            assertThat(deployment.jdbc.queryForList("SELECT operation FROM bosingak_outbox ORDER BY seq", String.class))
                    .containsExactly("SCHEDULE", "CLOSE_CHILDREN");
            assertThat(deployment.client.get("\"p-{c}").childCounts()).isEqualTo(new ChildCounts(false, 1, 1, 0, 0, 0));

            deployment.jdbc.update("DELETE FROM bosingak_outbox WHERE seq = 3");
            deployment.jdbc.update("UPDATE bosingak_outbox SET error = NULL WHERE seq = 5");
            instance.drain();
            assertThat(deployment.client.get("\"p-{c}").childCounts().closed()).isTrue();
        }
    }

    @Test
    void aRunningJobHoldsBackOnlyAKeyWithOneSlot() throws Exception {
        try (Deployment deployment = new Deployment(DatabaseServer.POSTGRESQL)) {
            Instance instance = deployment.start();
            Consumer<Outbox> running = outbox -> {
                outbox.scheduleOrReplace("job", "wide-{k}")
                        .concurrency("wide-{k}", 5)
                        .send();
                outbox.scheduleOrReplace("job", "narrow-{k}")
                        .concurrency("narrow-{k}")
                        .send();
            };
            instance.commit(running);
            await().ignoreExceptions().until(() -> deployment.state("narrow-{k}") == State.FIRED);
            instance.commit(outbox -> {
                // These fill more than a page.
                IntStream.range(0, 300).forEach(n -> running.accept(outbox));
                outbox.scheduleOrReplace("job", "held-{k}")
                        .concurrency("narrow-{k}")
                        .send();
                outbox.scheduleOrReplace("job", "free-{k}")
                        .concurrency("wide-{k}", 5)
                        .send();
                // The type jsonb changes the order and the format of the fields.
                instance.bean(JdbcTemplate.class)
                        .update("UPDATE bosingak_outbox SET body ="
                                + " convert_to(convert_from(body, 'UTF8')::jsonb::text, 'UTF8') WHERE seq > 2");
            });
            await().ignoreExceptions().until(() -> deployment.state("free-{k}") == State.FIRED);
            assertThatThrownBy(() -> deployment.state("held-{k}")).isInstanceOf(NotFoundException.class);
        }
    }

    static class Grants {
        final AtomicInteger runs = new AtomicInteger();

        @TriggerHandler(topic = "grant")
        void grant() {
            runs.incrementAndGet();
        }
    }

    @Test
    void aChildRunsOnceForEachParent() throws Exception {
        try (Deployment deployment = new Deployment(DatabaseServer.POSTGRESQL)) {
            Instance instance = deployment.start(Grants.class);
            Function<String, Integer> submit = parent -> {
                instance.commit(outbox -> {
                    outbox.scheduleOrReplace("report", parent).children().send();
                    outbox.scheduleOrReplace("grant", "grant-{c}")
                            .parent(parent)
                            .send();
                    outbox.scheduleOrReplace("unhandled", "running-" + parent)
                            .parent(parent)
                            .send();
                });
                await().until(() -> deployment.rows() == 0 && deployment.state("grant-{c}") == State.COMPLETED);
                return instance.bean(Grants.class).runs.get();
            };
            deployment.client.schedule("report", "other-{c}").children().send();
            assertThat(submit.apply("p-{c}")).isEqualTo(1);
            assertThat(submit.apply("p-{c}")).as("the same campaign again").isEqualTo(1);
            deployment.client.cancel("p-{c}");
            deployment.client.abort("running-p-{c}");
            assertThat(submit.apply("p-{c}")).as("a later campaign").isEqualTo(2);
            assertThat(submit.apply("other-{c}")).as("an older, open campaign").isEqualTo(3);
            assertThat(instance.events).isEmpty();
        }
    }

    /** Each child adds the next one. */
    static class Pages {
        @Autowired
        Outbox outbox;

        @TriggerHandler(topic = "page", deduplicate = true)
        void page(int number, Delivery delivery) {
            assertThatThrownBy(outbox.scheduleOrReplace("page", delivery.id()).parent("all-{p}")::send)
                    .isInstanceOf(InvalidException.class);
            if (number < 3) {
                outbox.schedule("page").parent("all-{p}").payload(number + 1).send();
            }
        }

        @TriggerHandler(topic = "all")
        void all(Delivery delivery) {
            delivery.setOutput(delivery.childCounts().completed());
        }
    }

    @Test
    void aRunningChildCanAddChildrenAfterTheClose() throws Exception {
        try (Deployment deployment = new Deployment(DatabaseServer.POSTGRESQL)) {
            // The relay is another instance, which finds new rows only when it polls.
            Instance relay =
                    deployment.set("bosingak.outbox.poll-interval", "500ms").start();
            relay.commit(outbox -> {
                outbox.scheduleOrReplace("all", "all-{p}").children().send();
                outbox.schedule("page").parent("all-{p}").payload(1).send();
                outbox.closeChildren("all-{p}");
            });
            relay.drain();
            deployment.set("bosingak.outbox.relay", "false").start(Pages.class);
            assertThat(deployment.client.await("all-{p}", Duration.ofMinutes(3)).outputText())
                    .isEqualTo("3");
        }
    }
}
