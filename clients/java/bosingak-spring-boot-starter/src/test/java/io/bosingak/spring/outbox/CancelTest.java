package io.bosingak.spring.outbox;

import static io.bosingak.spring.outbox.Deployment.LATER;
import static io.bosingak.spring.outbox.Deployment.NOW;
import static io.bosingak.spring.outbox.Deployment.await;
import static org.assertj.core.api.Assertions.assertThat;

import io.bosingak.model.Trigger.State;
import io.bosingak.spring.TriggerHandler;
import io.bosingak.worker.Delivery;
import java.util.List;
import java.util.concurrent.atomic.AtomicReference;
import org.junit.jupiter.api.Test;
import org.springframework.beans.factory.annotation.Autowired;

/** A cancel stops a job that has not ended, unless that job's own handler wrote it. */
class CancelTest {
    static class Handlers {
        @Autowired
        Instance instance;

        @TriggerHandler(topic = "failing", backoff = "1h", maxBackoff = "1h")
        void fail() {
            throw new IllegalStateException("expected by the test");
        }

        @TriggerHandler(topic = "own")
        void cancelItself(Delivery delivery) {
            instance.commit(outbox -> outbox.cancel(delivery.id()));
            instance.drain();
        }
    }

    @Test
    void aJobThatWaitsForAWorkerOrARetryIsAborted() throws Exception {
        try (Deployment deployment = new Deployment(DatabaseServer.POSTGRESQL)) {
            Instance instance = deployment.start(Handlers.class);
            deployment.client.schedule("failing", "retrying").at(NOW).send();
            await().until(() -> deployment.client.get("retrying").retryAt() != null);
            fire(deployment, "undelivered");
            fire(deployment, "other-generation");

            instance.commit(outbox -> {
                List.of("retrying", "undelivered", "undelivered").forEach(outbox::cancel);
                outbox.cancellation("other-generation").expectedGeneration(1).send();
            });
            instance.drain();

            assertThat(List.of("retrying", "undelivered", "other-generation"))
                    .map(deployment::state)
                    .containsExactly(State.ABORTED, State.ABORTED, State.FIRED);
            assertThat(instance.events)
                    .extracting(event -> event.error().reason())
                    .containsExactly("VERSION_MISMATCH");
        }
    }

    @Test
    void aHandlerDoesNotAbortItsOwnJob() throws Exception {
        try (Deployment deployment = new Deployment(DatabaseServer.POSTGRESQL)) {
            deployment.start(Handlers.class);
            deployment.client.schedule("own", "own").at(NOW).send();
            await().until(() -> List.of(State.COMPLETED, State.ABORTED).contains(deployment.state("own")));
            assertThat(deployment.state("own")).isEqualTo(State.COMPLETED);
        }
    }

    @Test
    void aCancelDoesNotWaitBehindAWaitingRow() throws Exception {
        try (Deployment deployment = new Deployment(DatabaseServer.POSTGRESQL)) {
            Instance instance = deployment.start();
            fire(deployment, "busy");
            instance.commit(outbox -> {
                outbox.scheduleOrReplace("unhandled", "busy").at(NOW).send();
                outbox.scheduleOrReplace("unhandled", "busy").at(LATER).send();
            });
            instance.drain();
            assertThat(deployment.rows()).isEqualTo(2);

            instance.commit(outbox -> outbox.cancel("busy"));
            await().until(() -> deployment.rows() == 0);
            assertThat(deployment.state("busy")).isEqualTo(State.ABORTED);
            assertThat(instance.events).isEmpty();
        }
    }

    @Test
    void anOverdueScheduleDoesNotFireBeforeItsCancel() throws Exception {
        try (Deployment deployment = new Deployment(DatabaseServer.POSTGRESQL)) {
            Instance instance = deployment.start();
            AtomicReference<String> generated = new AtomicReference<>();
            instance.commit(outbox -> {
                outbox.scheduleOnce("unhandled", "once").at(NOW).send();
                outbox.scheduleOrReplace("unhandled", "replacing").at(NOW).send();
                generated.set(outbox.schedule("unhandled").at(NOW).send().id());
                List.of("once", "replacing", generated.get()).forEach(outbox::cancel);
            });
            instance.drain();

            assertThat(List.of("once", "replacing")).map(deployment::state).containsOnly(State.CANCELLED);
            assertThat(deployment.state(generated.get())).isEqualTo(State.CANCELLED);
        }
    }

    private static void fire(Deployment deployment, String id) {
        deployment.client.schedule("unhandled", id).at(NOW).send();
        await().until(() -> deployment.state(id) == State.FIRED);
    }
}
