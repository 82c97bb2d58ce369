package io.bosingak.spring.outbox;

import static io.bosingak.spring.outbox.Deployment.LATER;
import static io.bosingak.spring.outbox.Deployment.NOW;
import static io.bosingak.spring.outbox.Deployment.await;
import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import io.bosingak.IfExists;
import io.bosingak.error.InvalidException;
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
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import org.junit.jupiter.api.Test;
import org.springframework.beans.factory.annotation.Autowired;

/** A row replaces a job that waits for a retry, unless that job's own handler wrote it. */
class FailingJobTest {
    static class Handlers {
        @Autowired
        Instance instance;

        @TriggerHandler(topic = "cart")
        void remind() {
            throw new SnoozeException("until the morning", Duration.ofHours(10));
        }

        @TriggerHandler(topic = "bill", backoff = "1h", maxBackoff = "1h")
        void bill(Delivery delivery) {
            if (delivery.attempt() == 1) {
                instance.commit(outbox -> outbox.scheduleOrReplace("bill", delivery.id())
                        .at(LATER)
                        .payload("next month")
                        .send());
                throw new IllegalStateException("expected by the test");
            }
        }

        final Set<String> givenUp = ConcurrentHashMap.newKeySet();

        @TriggerHandler(topic = "declined")
        void giveUpOnce(Delivery delivery) {
            if (givenUp.add(delivery.id())) {
                scheduleNextRun(delivery);
                throw new GiveUpException("expected by the test");
            }
        }

        @TriggerHandler(topic = "expiring")
        void snoozeBeyondTheDeadline(Delivery delivery) {
            scheduleNextRun(delivery);
            throw new SnoozeException("until next week", Duration.ofDays(7));
        }

        private void scheduleNextRun(Delivery delivery) {
            instance.commit(outbox -> outbox.scheduleOrReplace(delivery.topic(), delivery.id())
                    .at(LATER)
                    .payload("next month")
                    .send());
        }
    }

    @Test
    void aRowReplacesASnoozedJob() throws Exception {
        try (Deployment deployment = new Deployment(DatabaseServer.POSTGRESQL)) {
            Instance instance = deployment.start(Handlers.class);
            deployment.client.schedule("cart", "cart").at(NOW).payload("old").send();
            await().until(() -> deployment.client.get("cart").retryAt() != null);

            instance.commit(outbox -> outbox.scheduleOrReplace("cart", "cart")
                    .at(LATER)
                    .payload("new")
                    .send());
            instance.drain();

            assertThat(deployment.rows()).isZero();
            assertThat(deployment.client.get("cart").payloadText()).isEqualTo("new");
        }
    }

    @Test
    void aHandlersOwnRowWaitsUntilItsJobHasEnded() throws Exception {
        try (Deployment deployment = new Deployment(DatabaseServer.POSTGRESQL)) {
            Instance instance = deployment.start(Handlers.class);
            deployment.client.schedule("bill", "bill").at(NOW).payload("due").send();
            await().until(() -> deployment.client.get("bill").retryAt() != null);

            instance.drain();
            assertThat(deployment.rows()).isOne();
            assertThat(deployment.client.get("bill").payloadText()).isEqualTo("due");

            deployment.client.call("POST", "triggers/bill/retry-now", Map.of());
            await().until(() -> deployment.rows() == 0);
            assertThat(deployment.state("bill")).isEqualTo(State.SCHEDULED);
            assertThat(deployment.client.get("bill").payloadText()).isEqualTo("next month");
            assertThat(instance.events).isEmpty();
        }
    }

    @Test
    void anOwnRowWaitsUntilItsDeadLetterIsResolved() throws Exception {
        try (Deployment deployment = new Deployment(DatabaseServer.POSTGRESQL)) {
            Instance instance = deployment.start(Handlers.class);
            List<String> ids = List.of("requeued", "dropped", "replaced");
            for (String id : ids) {
                deployment.client.schedule("declined", id).at(NOW).send();
                await().until(() -> deployment.state(id) != State.SCHEDULED && deployment.state(id) != State.FIRED);
            }
            instance.drain();
            assertThat(ids).map(deployment::state).containsOnly(State.DEAD_LETTERED);
            assertThat(deployment.rows()).isEqualTo(3);

            deployment.client.call("POST", "dead-letters/requeued/requeue", Map.of());
            deployment.client.call("POST", "dead-letters/dropped/drop", Map.of());
            instance.commit(outbox -> outbox.scheduleOrReplace("declined", "replaced")
                    .at(LATER)
                    .payload("new plan")
                    .send());
            await().until(() -> deployment.rows() == 0);
            assertThat(deployment.client.get("requeued").payloadText()).isEqualTo("next month");
            assertThat(deployment.client.get("replaced").payloadText()).isEqualTo("new plan");
            assertThat(deployment.state("dropped")).isEqualTo(State.DEAD_LETTERED);
            await().until(() -> !instance.events.isEmpty());
            assertThat(instance.events)
                    .extracting(
                            event -> event.command().id() + " " + event.error().reason())
                    .containsExactly("dropped JOB_STOPPED");
        }
    }

    @Test
    void anOwnRowIsDroppedIfItsJobWasStoppedOrReplaced() throws Exception {
        try (Deployment deployment = new Deployment(DatabaseServer.POSTGRESQL)) {
            Instance instance = deployment.start(Handlers.class);
            for (String id : List.of("aborted", "replaced")) {
                deployment.client.schedule("bill", id).at(NOW).send();
                await().until(() -> deployment.client.get(id).retryAt() != null);
            }
            deployment.client.abort("aborted");
            deployment
                    .client
                    .schedule("bill", "replaced")
                    .ifExists(IfExists.RESTART)
                    .at(LATER)
                    .payload("new plan")
                    .send();
            await().until(() -> deployment.rows() == 0);

            assertThat(deployment.state("aborted")).isEqualTo(State.ABORTED);
            assertThat(deployment.client.get("replaced").payloadText()).isEqualTo("new plan");
            assertThat(instance.events)
                    .extracting(
                            event -> event.command().id() + " " + event.error().reason())
                    .containsExactlyInAnyOrder("aborted JOB_STOPPED", "replaced JOB_STOPPED");
        }
    }

    @Test
    void aDeadlineEndsOnlyOneRunOfAJobThatSchedulesItself() throws Exception {
        try (Deployment deployment = new Deployment(DatabaseServer.POSTGRESQL)) {
            Instance instance = deployment.start(Handlers.class);
            deployment
                    .client
                    .schedule("expiring", "report")
                    .at(NOW)
                    .skipWhenLaterThan(Duration.ofDays(2))
                    .send();
            await().until(() -> deployment.client.get("report").due().equals(LATER) || !instance.events.isEmpty());
            assertThat(instance.events).isEmpty();
        }
    }

    @Test
    void aHandlerCannotScheduleItsOwnIdOnce() throws Exception {
        try (Deployment deployment = new Deployment(DatabaseServer.POSTGRESQL)) {
            Instance instance = deployment.start();
            Map<String, Object> job = Map.of(
                    "namespace",
                    deployment.client.namespace(),
                    "id",
                    "bill",
                    "fired",
                    NOW.toString(),
                    "lease",
                    "3600s");
            Delivery delivery = Delivery.of(Records.read(Delivery.Fields.class, job), deployment.client);
            Handler handler = own -> instance.commit(
                    outbox -> outbox.scheduleOnce("bill", own.id()).at(LATER).send());

            assertThatThrownBy(() -> instance.bean(OwnRows.class).intercept(delivery, handler))
                    .isInstanceOf(InvalidException.class)
                    .hasMessageContaining("scheduleOrReplace");
        }
    }
}
