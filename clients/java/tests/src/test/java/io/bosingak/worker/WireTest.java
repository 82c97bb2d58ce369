package io.bosingak.worker;

import static java.nio.charset.StandardCharsets.UTF_8;
import static org.junit.jupiter.api.Assertions.assertArrayEquals;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;

import io.bosingak.json.Json;
import io.bosingak.json.Records;
import io.bosingak.model.Trigger;
import java.lang.reflect.RecordComponent;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import org.junit.jupiter.api.Test;

/** Compares the direct reader of deliveries with the general one. */
class WireTest {
    private static final String FULL =
            """
            {"namespace": "n", "id": "선물-\\"1", "topic": "t", "generation": "18446744073709551615", "attempt": 2,
             "later": {"id": "wrong", "list": [{"id": []}]}, "partition": 3, "first": true,
             "token": {"epoch": "4", "later": {"term": "0"}, "term": "5", "counter": 6},
             "due": "2030-01-01T00:00:01Z", "fired": "2030-01-01T00:00:02.500Z", "created": "2030-01-01T00:00:03Z",
             "payload": "+/8=", "payloadText": "other", "labels": {"id": "a", "b": ""}, "shardKey": "s",
             "traceparent": "p", "idempotencyKey": "k", "runAlone": true, "lease": "30s", "maxRunTime": "1.5s",
             "childCounts": {"closed": true, "total": 3, "completed": 2, "failed": 1},
             "requestedDue": "2029-01-01T00:00:00Z",
             "dependencies": [{"id": "a", "state": "TRIGGER_STATE_COMPLETED", "output": "Qg==", "outputText": "B"},
                              {"id": "b", "state": "TRIGGER_STATE_COMPLETED", "outputOmitted": true}]}""";
    private static final String NULLS = "{\"payload\": \"\", \"labels\": null, \"created\": null, \"id\": null}";

    private static List<?> read(String response) {
        Map<String, Object> body = Json.parse(response.getBytes(UTF_8), Map.of("deliveries", Wire::readDeliveries));
        List<?> deliveries = (List<?>) body.get("deliveries");
        return deliveries.stream().map(one -> ((Wire.Polled) one).job()).toList();
    }

    /** A record compares its arrays by identity. */
    private static Object comparable(Object value) {
        if (value instanceof Trigger.Dependency one) {
            return List.of(one.id(), one.state(), one.outputOmitted() ? "omitted" : new String(one.output(), UTF_8));
        }
        return value instanceof List<?> list
                ? list.stream().map(WireTest::comparable).toList()
                : value;
    }

    @Test
    void everyFieldIsReadAsRecordsReadsIt() throws Exception {
        List<String> texts = List.of(FULL, "{}", NULLS);
        List<?> jobs = read("{\"before\": [1], \"deliveries\": " + texts + ", \"after\": {}}");
        assertEquals(texts.size(), jobs.size());
        for (RecordComponent field : Delivery.Fields.class.getRecordComponents()) {
            Object[] expected = new Object[texts.size()];
            Object[] found = new Object[texts.size()];
            for (int i = 0; i < texts.size(); i++) {
                Object general = Records.read(
                        Delivery.Fields.class, Json.parse(texts.get(i).getBytes(UTF_8)));
                expected[i] = comparable(field.getAccessor().invoke(general));
                found[i] = comparable(field.getAccessor().invoke(jobs.get(i)));
            }
            assertFalse(Objects.deepEquals(expected[0], expected[1]), "the sample lacks " + field.getName());
            assertArrayEquals(expected, found, field.getName());
        }
    }

    @Test
    void aMalformedResponseIsRejected() {
        String whole = "{\"deliveries\": [" + FULL + "]}";
        for (int length = 0; length < whole.length(); length++) {
            String part = whole.substring(0, length);
            assertThrows(IllegalArgumentException.class, () -> read(part), part);
        }
        for (String list : List.of("[1]", "{}", "[{\"payload\": \"!\"}]", "[{\"attempt\": []}]")) {
            assertThrows(IllegalArgumentException.class, () -> read("{\"deliveries\": " + list + "}"), list);
        }
    }
}
