package io.bosingak.tests;

import static io.bosingak.tests.Support.HOUR;
import static io.bosingak.tests.Support.assertContains;
import static io.bosingak.tests.Support.untilState;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertNotNull;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertThrows;

import io.bosingak.Bosingak;
import io.bosingak.TriggerQuery;
import io.bosingak.error.IncompleteListException;
import io.bosingak.internal.Transport;
import io.bosingak.json.Json;
import io.bosingak.model.HistoryGap;
import io.bosingak.model.Trigger;
import io.bosingak.worker.RetryException;
import io.bosingak.worker.Worker;
import java.time.Duration;
import java.time.Instant;
import java.util.ArrayList;
import java.util.Iterator;
import java.util.List;
import java.util.Map;
import java.util.concurrent.atomic.AtomicReference;
import org.junit.jupiter.api.Test;

class HistoryTest {
    @Test
    void failuresRunningJobsAndSearches() {
        Bosingak client = Support.builder().build();
        Map.of("kept", "full", "erased", "none").forEach((topic, level) -> {
            client.call("PATCH", "topics/" + topic, Map.of("limits", Map.of("history", level)));
            client.schedule(topic, topic).after(HOUR).label("customer", "42").send();
            client.cancel(topic);
        });
        client.schedule("kept", "sent")
                .after(Duration.ZERO)
                .label("customer", "42")
                .payload("hello")
                .send();
        AtomicReference<Trigger> running = new AtomicReference<>();
        AtomicReference<List<String>> retrying = new AtomicReference<>();
        Worker.Builder mailer = Worker.builder(client).name("mailer").pollWait(Duration.ofMillis(50));
        mailer.handler("kept", delivery -> {
            if (delivery.attempt() == 1) {
                throw new RetryException("busy", Duration.ofMillis(1));
            }
            client.list().running().newestFirst().stream().findFirst().ifPresent(running::set);
            retrying.set(client.list().retrying().stream().map(Trigger::id).toList());
        });
        try (Worker worker = mailer.build()) {
            worker.start();
            assertNull(untilState(client, "sent", Trigger.State.COMPLETED).history());
        }

        Trigger sent = client.getWithHistory("sent");
        assertEquals("hello", sent.payloadText());
        assertEquals(Trigger.HistoryLevel.FULL, sent.history().kept());
        assertContains(sent.history().failures().get(0).error(), "busy");
        assertEquals("mailer", running.get().history().running().executor());
        assertEquals(List.of("sent"), retrying.get());

        List<Instant> reached = new ArrayList<>();
        TriggerQuery query = client.list().label("customer", "42").withHistory().newestFirst();
        Iterator<Trigger> search =
                query.pageSize(1).onProgress(reached::add).stream().iterator();
        assertEquals("kept", search.next().id());
        assertEquals("sent", search.next().id());
        assertNotNull(reached.get(0));
        IncompleteListException incomplete = assertThrows(IncompleteListException.class, search::hasNext);
        assertEquals(List.of(new HistoryGap("erased", null)), incomplete.gaps());
        assertEquals(2, query.topic("kept").stream().count());

        TriggerQuery withoutHistory = client.list().label("customer", "42").state(Trigger.State.CANCELLED);
        assertEquals(1, withoutHistory.topic("kept").stream().count());
        assertThrows(IncompleteListException.class, withoutHistory.topic("erased").stream()::toList);
    }

    @Test
    void aNewLeaderOrMissingCoverageIsNotAnEmptyList() {
        assertContains(errorAfter(Json.object("coverage", Map.of("newLeader", true))), "new leader");
        assertContains(errorAfter(Map.of()), "all topics");
    }

    private static String errorAfter(Map<String, Object> page) {
        Bosingak client =
                Bosingak.builder().transport(new Transport(request -> page)).build();
        return assertThrows(IncompleteListException.class, client.list().running().stream()::toList)
                .getMessage();
    }
}
