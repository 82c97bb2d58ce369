package io.bosingak.spring.outbox;

import static io.bosingak.spring.outbox.Deployment.LATER;
import static io.bosingak.spring.outbox.Deployment.NOW;
import static io.bosingak.spring.outbox.Deployment.await;
import static org.assertj.core.api.Assertions.assertThat;

import io.bosingak.model.Trigger.State;
import io.bosingak.spring.TriggerHandler;
import io.bosingak.worker.Delivery;
import io.bosingak.worker.SnoozeException;
import java.time.Duration;
import java.util.Map;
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
}
