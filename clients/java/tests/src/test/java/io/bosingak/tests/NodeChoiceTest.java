package io.bosingak.tests;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;

import io.bosingak.Bosingak;
import io.bosingak.error.UnavailableException;
import io.bosingak.json.Json;
import io.bosingak.tests.Proxy.Reply;
import java.io.IOException;
import java.util.Iterator;
import java.util.List;
import java.util.Map;
import org.junit.jupiter.api.Test;

class NodeChoiceTest {
    @Test
    void aNodeThatLacksAPartitionIsLeftOnlyIfAnotherOneHasIt() throws IOException {
        String lasting = Json.write(Map.of("status", 503, "reason", "NO_QUORUM", "retryAfter", "3600s"));
        Reply ok = new Reply(200, "{}");
        List<Reply> script = List.of(new Reply(503, lasting), Reply.problem(503, "NO_QUORUM"), ok, ok);
        Iterator<Reply> replies = script.iterator();
        try (Proxy one = new Proxy(call -> replies.next());
                Proxy other = new Proxy(call -> replies.next())) {
            String addresses = one.address() + "," + other.address();
            Bosingak client = Support.builder().addresses(addresses).build();
            assertThrows(UnavailableException.class, () -> client.call("GET", "topics", null));
            client.call("GET", "topics", null);
            client.call("GET", "topics", null);
            assertEquals(2, one.calls("topics").size());
            assertEquals(2, other.calls("topics").size());
        }
    }
}
