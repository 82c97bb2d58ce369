package io.bosingak.tests;

import static java.nio.charset.StandardCharsets.UTF_8;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.bosingak.error.PayloadException;
import io.bosingak.error.Problem;
import io.bosingak.json.Json;
import io.bosingak.json.Records;
import io.bosingak.model.Debounced;
import io.bosingak.model.Gift;
import io.bosingak.model.GiftEvent;
import io.bosingak.model.HistoryGap;
import io.bosingak.model.Order;
import io.bosingak.model.OrderEvent;
import io.bosingak.model.Payment;
import io.bosingak.model.Place;
import io.bosingak.model.Receipt;
import io.bosingak.model.Sale;
import io.bosingak.model.Scheduled;
import io.bosingak.model.Series;
import io.bosingak.model.Trigger;
import io.bosingak.model.Voucher;
import io.bosingak.model.Wallet;
import io.bosingak.worker.Delivery;
import java.io.IOException;
import java.lang.reflect.ParameterizedType;
import java.lang.reflect.RecordComponent;
import java.lang.reflect.Type;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.time.Instant;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.TreeSet;
import java.util.regex.Matcher;
import java.util.regex.Pattern;
import java.util.stream.Collectors;
import java.util.stream.Stream;
import org.junit.jupiter.api.Test;

class RecordsTest {
    private static final Map<String, Object> SCHEMAS = Json.asObject(Json.asObject(
                    Support.NODE.client().call("GET", "/openapi.json", null).get("components"))
            .get("schemas"));

    /**
     * The fields of the API that a record leaves out on purpose. Any other missing field fails the test. A released
     * record gains no component, so list a new field here, and offer it through a method or a new type.
     */
    private static final Map<Class<?>, String> OMITTED = Map.ofEntries(
            Map.entry(Problem.class, "instance requestId title type"),
            Map.entry(Debounced.class, "namespace"),
            Map.entry(Gift.class, "channel events sendAtLocal trouble"),
            Map.entry(Gift.Product.class, "codeForm imageUrl onSale remindDays remindHour topic version"),
            Map.entry(Gift.Reserved.class, "receipt"),
            Map.entry(Order.class, "attention events givenBy"),
            Map.entry(Order.Result.class, "receipt"),
            Map.entry(Payment.class, "completedRefunds orderId paymentKey refundedAt refundedManually"),
            Map.entry(Place.class, "availability earliestReturn free held priority saleOpensAt saleTitle"),
            Map.entry(Receipt.class, "firedIndex timing"),
            Map.entry(Sale.class, "closesAtLocal keepDays line opensAtLocal unknownPayments unknownSince warnings"),
            Map.entry(
                    Sale.Item.class,
                    "approvalTopic approveWithin cancelTerms giftCard payWithin providers refundSteps results"
                            + " seats spentWon startsAtLocal validDays validUntil validUntilLocal"),
            Map.entry(Sale.Seats.class, "blocks etag seats"),
            Map.entry(Scheduled.class, "localTime namespace"),
            Map.entry(Series.Status.class, "replacedInARow"),
            Map.entry(Series.Template.class, "payloadJson payloadText"),
            Map.entry(
                    Trigger.class,
                    "childrenLeft dropped expired expiredLeases firstGeneration formerParent outputJson outputText"
                            + " payloadJson payloadText snoozes"),
            Map.entry(Trigger.Dependency.class, "outputJson outputText"),
            Map.entry(Trigger.FailedAttempt.class, "requeued timing"),
            Map.entry(Voucher.class, "forfeitedWon refundedWon"),
            Map.entry(Voucher.Owned.class, "number startsAt"),
            Map.entry(Voucher.Result.class, "receipt"),
            Map.entry(
                    Delivery.Fields.class,
                    "drain inherited lastError noEarlierEffect offer payloadJson payloadText shard snoozes untouched"));

    @Test
    void timestampsAndDurationsAreReadAsTheJdkReadsThem() {
        for (String text : List.of("2027-02-13T15:04:05Z", "2028-02-29T23:59:58.012Z", "1970-01-01T00:00:00.000001Z")) {
            assertEquals(Instant.parse(text), Records.value(Instant.class, text));
        }
        for (String text : List.of("0s", "30s", "120s", "0.250s")) {
            assertEquals(Duration.parse("PT" + text), Records.duration(text));
        }
    }

    @Test
    void recordsMatchTheOpenApiDocument() {
        Map<Class<?>, String> responses = new HashMap<>(Map.of(
                Scheduled.class,
                "ScheduleResponse",
                Debounced.class,
                "DebounceResponse",
                Sale.Seats.class,
                "ListSeatsResponse",
                Place.Joined.class,
                "JoinLineResponse",
                Order.Result.class,
                "PayOrderResponse",
                Voucher.Result.class,
                "UseVoucherResponse",
                Voucher.Owned.class,
                "UserVoucher",
                Gift.Reserved.class,
                "ReserveResponse",
                Delivery.Fields.class,
                "Delivery"));
        Stream.of(Trigger.class, HistoryGap.class, Series.class, Sale.class, Wallet.class, Problem.class)
                .forEach(type -> responses.put(type, type.getSimpleName()));
        List<String> differences = new ArrayList<>();
        responses.forEach((type, name) -> compare(name, type, Json.asObject(SCHEMAS.get(name)), differences));
        assertEquals("", differences.stream().distinct().sorted().collect(Collectors.joining("\n")));
    }

    @Test
    void unknownFieldsAndEnumValuesAreTolerated() {
        byte[] json =
                """
                {"id": "g", "productId": "p", "state": "GIFT_STATE_PARTLY_USED", "priceWon": 5000000000,
                 "version": "7", "future": {"list": [1.5, null]}}"""
                        .getBytes(UTF_8);
        GiftEvent event = Support.NODE.client().decode(json, GiftEvent.class);
        assertEquals(
                new GiftEvent("", "g", "p", "", Gift.State.UNRECOGNIZED, 5_000_000_000L, null, false, "", 7), event);
        assertThrows(PayloadException.class, () -> Support.NODE.client().decode(json, OrderEvent.class));
    }

    @Test
    void eventsHaveEveryFieldOfTheGuide() throws IOException {
        String guide = Files.readString(Path.of("../../../docs/commerce/events.md"));
        Set<String> components = Stream.of(GiftEvent.class, OrderEvent.class)
                .flatMap(type -> Stream.of(type.getRecordComponents()))
                .map(RecordComponent::getName)
                .collect(Collectors.toSet());
        List<String> listed = Pattern.compile("(?m)^\\| (`[\\w`, ]+`) \\| (?:string|number|boolean|array)")
                .matcher(guide)
                .results()
                .flatMap(row -> Stream.of(row.group(1).replace("`", "").split(", ")))
                .toList();
        assertTrue(listed.contains("saleId") && components.containsAll(listed), listed.toString());
        Matcher example = Pattern.compile("```json\n(.*?)```", Pattern.DOTALL).matcher(guide);
        for (Class<?> type : List.of(GiftEvent.class, OrderEvent.class, OrderEvent.class)) {
            assertTrue(example.find());
            byte[] json = example.group(1).getBytes(UTF_8);
            String event = Support.NODE.client().decode(json, type).toString();
            Json.parse(json)
                    .forEach((name, value) -> Support.assertContains(
                            event, name + "=" + value.toString().replaceFirst(".*_STATE_", "")));
        }
    }

    private static void compare(String path, Type type, Map<String, Object> schema, List<String> differences) {
        if (schema.get("$ref") instanceof String reference) {
            compare(path, type, Json.asObject(SCHEMAS.get(reference.replaceAll(".*/", ""))), differences);
        } else if (schema.containsKey("oneOf") && !schema.containsKey("properties")) {
            // A field that may be null.
            compare(path, type, Json.asObjects(schema.get("oneOf")).get(0), differences);
        } else if (type instanceof ParameterizedType list && list.getRawType() == List.class) {
            compare(path + "[]", list.getActualTypeArguments()[0], Json.asObject(schema.get("items")), differences);
        } else if (type instanceof Class<?> record && record.isRecord()) {
            Set<String> missing =
                    new TreeSet<>(Json.asObject(schema.get("properties")).keySet());
            Stream.of(record.getRecordComponents()).map(Records::fieldName).forEach(missing::remove);
            if (!String.join(" ", missing).equals(OMITTED.getOrDefault(record, ""))) {
                differences.add(record.getName() + " lacks: " + String.join(" ", missing));
            }
            for (RecordComponent component : record.getRecordComponents()) {
                Object field = Json.asObject(schema.get("properties")).get(Records.fieldName(component));
                compare(
                        path + "." + component.getName(),
                        component.getGenericType(),
                        Json.asObject(field),
                        differences);
            }
        } else if (type instanceof Class<?> constants
                && constants.isEnum()
                && schema.get("enum") instanceof List<?> values) {
            Set<String> read = values.stream()
                    .map(value -> Records.value(type, value).toString())
                    .collect(Collectors.toSet());
            long known = values.stream()
                    .filter(value -> !value.toString().endsWith("_UNSPECIFIED"))
                    .count();
            Set<String> declared = Stream.of(constants.getEnumConstants())
                    .map(Object::toString)
                    .collect(Collectors.toSet());
            Stream.of(read, declared).forEach(names -> names.removeAll(Set.of("UNSPECIFIED", "UNRECOGNIZED")));
            if (!read.equals(declared) || read.size() != known) {
                differences.add(path + " has " + values + ", not " + declared);
            }
        } else if (!fits(type, schema)) {
            differences.add(path + " is " + schema.get("type") + ", not " + type);
        }
    }

    private static boolean fits(Type type, Map<String, Object> schema) {
        boolean wide = "int64".equals(schema.get("format"));
        return switch (String.valueOf(schema.get("type"))) {
            case "boolean" -> type == boolean.class;
            case "integer" -> type == long.class || ((type == int.class || type == Integer.class) && !wide);
            case "object" -> type instanceof ParameterizedType;
            case "string" ->
                "date-time".equals(schema.get("format"))
                        ? type == Instant.class
                        : Set.of(String.class, long.class, Duration.class, byte[].class)
                                .contains(type);
            default -> false;
        };
    }
}
