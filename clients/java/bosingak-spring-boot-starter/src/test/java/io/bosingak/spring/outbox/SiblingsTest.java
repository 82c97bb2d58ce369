package io.bosingak.spring.outbox;

import static io.bosingak.spring.outbox.Deployment.LATER;
import static io.bosingak.spring.outbox.Deployment.NOW;
import static io.bosingak.spring.outbox.Deployment.await;
import static java.nio.charset.StandardCharsets.UTF_8;
import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import io.bosingak.json.Json;
import io.bosingak.json.Records;
import io.bosingak.model.Trigger.State;
import io.bosingak.spring.TriggerHandler;
import io.bosingak.worker.Delivery;
import io.bosingak.worker.GiveUpException;
import io.bosingak.worker.Handler;
import io.bosingak.worker.SnoozeException;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.concurrent.ConcurrentHashMap;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.ExtendWith;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.EnumSource;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.boot.test.system.CapturedOutput;
import org.springframework.boot.test.system.OutputCaptureExtension;

/** A child stays pending until the outbox has sent the siblings that any of its attempts has added. */
class SiblingsTest {
    /** Each topic has one child, whose id is the topic with the tag of its own parent. */
    static class Children {
        final Map<String, Integer> runs = new ConcurrentHashMap<>();

        @Autowired
        Instance instance;

        @TriggerHandler(topic = "inbox", deduplicate = true, timeout = "2s")
        void inbox(Delivery delivery) {
            addSibling(instance.outbox, delivery);
        }

        // A snooze, like a drain, keeps the attempt's number.
        @TriggerHandler(topic = "idempotent")
        void idempotent(Delivery delivery) {
            if (count(delivery) == 1) {
                RoutingTest.in("shard", instance, outbox -> addSibling(outbox, delivery));
                throw new SnoozeException("again", Duration.ZERO);
            }
        }

        @TriggerHandler(topic = "fails")
        void fails(Delivery delivery) {
            instance.commit(outbox -> addSibling(outbox, delivery));
            count(delivery);
            throw new GiveUpException("after the commit");
        }

        @TriggerHandler(topic = "retried")
        void retried(Delivery delivery) {
            if (count(delivery) == 1) {
                throw new SnoozeException("again", Duration.ZERO);
            }
        }

        @TriggerHandler(topic = "overlaps")
        void overlaps() {
            instance.commit(outbox -> outbox.scheduleOrReplace("sibling", "taken-{overlaps}")
                    .parent("p-{overlaps}")
                    .send());
        }

        @TriggerHandler(topic = "plain")
        void plain() {}

        private int count(Delivery delivery) {
            return runs.merge(delivery.topic(), 1, Integer::sum);
        }

        private static void addSibling(Outbox outbox, Delivery delivery) {
            outbox.schedule("sibling")
                    .parent(delivery.labels().get("parent"))
                    .at(LATER)
                    .send();
        }
    }

    @ParameterizedTest
    @EnumSource
    void aChildOutlastsTheLeaseOfADeadRelay(DatabaseServer server) throws Exception {
        try (Deployment shard = new Deployment(server);
                Deployment deployment = new Deployment(server)) {
            deployment.set("routes", "shard " + shard.url).set("bosingak.jdbc.targets", "default,shard");
            Instance instance = deployment.start(RoutingTest.Routing.class, Children.class);
            Map<String, Integer> runs = instance.bean(Children.class).runs;
            Map.of("default", deployment, "shard", shard).forEach((name, target) -> {
                String sql = "UPDATE bosingak_relay SET owner = 'dead', lease_end = " + LATER.toEpochMilli();
                await().until(() -> target.jdbc.update(sql) == 1);
                await().until(() -> "STANDBY".equals(instance.health(name).get("state")));
            });
            instance.commit(outbox ->
                    outbox.schedule("sibling").parent("p-{retried}").at(LATER).send());
            List.of("fails", "inbox", "idempotent", "retried").forEach(topic -> addFamily(deployment, topic));

            // A redelivery does not wait for the ordinary children of its parent.
            await().until(() -> deployment.state("c-{retried}") == State.COMPLETED);
            await().until(() -> runs.containsKey("fails"));
            for (String id : List.of("c-{inbox}", "c-{idempotent}")) {
                await().until(() -> deployment.state(id) != State.FIRED
                        || deployment.client.get(id).lastError().contains("the outbox"));
            }
            assertThat(List.of("c-{inbox}", "c-{idempotent}", "c-{fails}"))
                    .extracting(deployment::state)
                    .containsExactly(State.FIRED, State.FIRED, State.FIRED);
            assertThat(deployment.client.get("c-{inbox}").failures()).isZero();
            assertThat(runs).containsEntry("idempotent", 1);

            List.of(deployment, shard).forEach(target -> target.jdbc.update("UPDATE bosingak_relay SET lease_end = 0"));
            await().until(() -> deployment.state("c-{inbox}") == State.COMPLETED
                    && deployment.state("c-{idempotent}") == State.COMPLETED
                    && deployment.state("c-{fails}") == State.DEAD_LETTERED);
            assertThat(List.of("p-{inbox}", "p-{idempotent}", "p-{fails}"))
                    .extracting(id -> deployment.client.get(id).childCounts().total())
                    .containsOnly(2);
        }
    }

    @ParameterizedTest
    @EnumSource
    void aRedeliveryWaitsForSiblingsOfBothReleasesButNotForItsOwnEnd(DatabaseServer server) throws Exception {
        try (Deployment deployment = new Deployment(server)) {
            Instance instance = deployment.set("bosingak.outbox.relay", "false").start();
            Siblings siblings = instance.bean(Siblings.class);
            Handler adds = delivery -> {
                instance.commit(outbox -> outbox.schedule("sibling")
                        .parent("p")
                        .dependsOn("c-{p}")
                        .send());
                throw new SnoozeException("again", Duration.ZERO);
            };
            Delivery child = redelivery(deployment);
            deployment.client.schedule("child", child.id()).at(NOW).send();
            await().until(() -> deployment.state(child.id()) == State.FIRED);
            instance.commit(outbox ->
                    outbox.scheduleOrReplace("child", child.id()).at(LATER).send());
            assertThatThrownBy(() -> siblings.intercept(child, adds)).hasMessage("again");
            assertThatThrownBy(() -> siblings.intercept(child, adds)).hasMessage("again");
            deployment.jdbc.update("DELETE FROM bosingak_outbox WHERE seq < 3");
            assertThatThrownBy(() -> siblings.intercept(child, adds)).hasMessageContaining("has not sent");

            String body =
                    new String(deployment.jdbc.queryForObject("SELECT body FROM bosingak_outbox", byte[].class), UTF_8);
            // Rows that release 0.4.0 has written name the child with this mark.
            String mark = "\n\t \t\t   \t  \t \t\t  \t\t\t \t \t\t\t\t \n";
            deployment.jdbc.update(
                    "UPDATE bosingak_outbox SET request_id = trigger_id, body = ?", (body + mark).getBytes(UTF_8));
            assertThatThrownBy(() -> siblings.intercept(child, adds)).hasMessageContaining("has not sent");
        }
    }

    @Test
    void aChildFreesItsThreadIfASiblingWaitsForAnotherJob() throws Exception {
        try (Deployment deployment = new Deployment(DatabaseServer.POSTGRESQL)) {
            deployment.start(Children.class);
            deployment.client.schedule("sibling", "taken-{overlaps}").at(NOW).send();
            addFamily(deployment, "overlaps");
            await().until(() ->
                    deployment.client.get("c-{overlaps}").lastError().contains("the outbox"));
            deployment.client.abort("taken-{overlaps}");
            await().until(() ->
                    deployment.client.get("p-{overlaps}").childCounts().total() == 2);
        }
    }

    @Test
    @ExtendWith(OutputCaptureExtension.class)
    void onlyARedeliveryReadsTheOutboxAndGoesOnIfItCannot(CapturedOutput output) throws Exception {
        try (Deployment deployment = new Deployment(DatabaseServer.POSTGRESQL)) {
            deployment.set("bosingak.outbox.relay", "false").start(Children.class);
            deployment.jdbc.execute("DROP TABLE bosingak_outbox");
            for (String topic : List.of("plain", "retried")) {
                addFamily(deployment, topic);
                await().until(() -> deployment.state("c-{" + topic + "}") == State.COMPLETED);
            }
            assertThat(output.getOut())
                    .doesNotContain("c-{plain} cannot")
                    .containsOnlyOnce("c-{retried} cannot read the outbox");
        }
    }

    private static Delivery redelivery(Deployment deployment) {
        Map<String, Object> job = Json.object(
                "namespace", deployment.client.namespace(),
                "id", "c-{p}",
                "labels", Map.of("parent", "p"),
                "fired", NOW.toString(),
                "lease", "3600s");
        return Delivery.of(Records.read(Delivery.Fields.class, job), deployment.client);
    }

    private static void addFamily(Deployment deployment, String topic) {
        String parent = "p-{" + topic + "}";
        deployment.client.schedule("parent", parent).children().send();
        deployment
                .client
                .schedule(topic, "c-{" + topic + "}")
                .parent(parent)
                .at(NOW)
                .send();
        deployment.client.closeChildren(parent);
    }
}
