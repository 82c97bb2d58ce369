package com.example.concert;

import static java.nio.charset.StandardCharsets.UTF_8;
import static java.time.Duration.ofDays;
import static java.time.Duration.ofMillis;
import static java.time.Duration.ofMinutes;
import static java.time.Duration.ofSeconds;
import static org.assertj.core.api.Assertions.assertThat;
import static org.springframework.http.HttpMethod.GET;
import static org.springframework.http.HttpMethod.POST;
import static org.springframework.http.HttpMethod.PUT;

import io.bosingak.Bosingak;
import io.bosingak.model.Order;
import io.bosingak.model.OrderEvent;
import io.bosingak.spring.outbox.DatabaseServer;
import io.bosingak.test.BosingakTest;
import io.bosingak.test.TestTime;
import java.time.Instant;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.function.Consumer;
import java.util.function.IntConsumer;
import java.util.stream.IntStream;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.boot.test.context.SpringBootTest;
import org.springframework.boot.test.web.server.LocalServerPort;
import org.springframework.http.HttpMethod;
import org.springframework.jdbc.core.simple.JdbcClient;
import org.springframework.kafka.test.EmbeddedKafkaBroker;
import org.springframework.kafka.test.context.EmbeddedKafka;
import org.springframework.test.context.DynamicPropertyRegistry;
import org.springframework.test.context.DynamicPropertySource;
import org.springframework.web.client.RestClient;
import tools.jackson.databind.JsonNode;
import tools.jackson.databind.json.JsonMapper;

/** Calls the application over HTTP, with a real node, MySQL and Kafka. */
@SpringBootTest(webEnvironment = SpringBootTest.WebEnvironment.RANDOM_PORT, properties = "bosingak.timeout=25s")
@BosingakTest
@EmbeddedKafka(
        topics = "user-reminders",
        partitions = 1,
        adminTimeout = 120,
        brokerProperties = "controlled.shutdown.enable=false")
@Timeout(600)
class ConcertTest {
    private static final RestClient HTTP = RestClient.create();
    private static String database;

    @LocalServerPort
    private int port;

    @Autowired
    private Bosingak bosingak;

    @Autowired
    private TestTime time;

    @Autowired
    private JdbcClient jdbc;

    @Autowired
    private EmbeddedKafkaBroker kafka;

    @BeforeAll
    static void createDatabase() throws Exception {
        database = DatabaseServer.MYSQL.createDatabase();
    }

    @DynamicPropertySource
    static void useDatabase(DynamicPropertyRegistry properties) {
        properties.add("spring.datasource.url", () -> database);
        properties.add("spring.datasource.username", () -> "root");
        properties.add("spring.datasource.password", () -> "");
    }

    @Test
    void twoHundredUsersBuyFiftySeatsOfWhichTenAreNotPaidAtFirst() {
        Instant startsAt = create("bell");
        inParallel(0, 200, user -> charge("user-" + user));
        Map<String, String> holders = new ConcurrentHashMap<>();

        // The line admits 100 users, two for each seat. Those who get a seat in row 5 never pay.
        inParallel(0, 100, user -> assertThat(enters("bell", "user-" + user)).isTrue());
        inParallel(100, 200, user -> assertThat(enters("bell", "user-" + user)).isFalse());
        inParallel(0, 100, user -> {
            String seat = seat(user / 2);
            if (holds("bell", "user-" + user, seat) && !seat.startsWith("A-5")) {
                pay("bell", "user-" + user);
                assertThat(holders.put(seat, "user-" + user)).isNull();
            }
        });
        time.advance(ofMinutes(5).minusMillis(1));
        assertThat(bookings("bell")).hasSize(40).isEqualTo(holders);
        assertThat(bosingak.sale("bell").get().items().get(0).held()).isEqualTo(10);

        time.advance(ofMillis(1));
        inParallel(100, 200, user -> {
            String seat = seat(40 + user % 10);
            if (enters("bell", "user-" + user) && holds("bell", "user-" + user, seat)) {
                pay("bell", "user-" + user);
                assertThat(holders.put(seat, "user-" + user)).isNull();
            }
        });
        time.settle();
        assertThat(bookings("bell")).hasSize(50).isEqualTo(holders);
        assertThat(bosingak.sale("bell").orders().filter(order -> order.state() == Order.State.FAILED))
                .hasSize(10);
        inParallel(
                0, 200, user -> assertThat(bosingak.wallet("user-" + user).get().balanceWon())
                        .isEqualTo(holders.containsValue("user-" + user) ? 45_000 : 100_000));

        time.advanceTo(startsAt.minus(ofDays(1)).minusMillis(1));
        assertThat(reminders("bell")).isEmpty();
        time.advance(ofMillis(1));
        assertThat(reminders("bell")).isEqualTo(holders);
        assertThat(jdbc.sql("SELECT CONCAT(seats, ' for ', won) FROM reports WHERE concert = 'bell' ORDER BY day")
                        .query(String.class)
                        .list())
                .last()
                .isEqualTo("50 for 2750000");
    }

    @Test
    void aCancelledBookingHasNoReminderAndALateEventDoesNotRestoreIt(@Autowired Bookings handler) {
        Instant startsAt = create("encore");
        charge("kim");
        assertThat(call(PUT, "/concerts/encore/orders/order-kim?seat=A-1-1", "kim")
                        .toString())
                .contains("NOT_ADMITTED");
        assertThat(enters("encore", "kim") && holds("encore", "kim", "A-1-1")).isTrue();
        pay("encore", "kim");
        time.settle();
        assertThat(bookings("encore")).isEqualTo(Map.of("A-1-1", "kim"));
        long version = bosingak.sale("encore").order("order-kim").get().version();
        String completed =
                """
                {"id": "order-kim", "saleId": "encore", "userId": "kim", "seats": ["A-1-1"],
                 "state": "ORDER_STATE_COMPLETED", "version": "%d"}"""
                        .formatted(version);
        assertThat(call(POST, "/concerts/encore/orders/order-kim/cancel", "lee")
                        .get("status")
                        .asInt())
                .isEqualTo(403);

        for (int i = 0; i < 2; i++) {
            assertThat(call(POST, "/concerts/encore/orders/order-kim/cancel", "kim")
                            .get("cancelledUnits")
                            .asInt())
                    .isEqualTo(1);
        }
        time.settle();
        handler.record(bosingak.decode(completed.getBytes(UTF_8), OrderEvent.class));

        time.advanceTo(startsAt.minus(ofDays(1)));
        assertThat(bookings("encore")).isEmpty();
        assertThat(reminders("encore")).isEmpty();
        assertThat(bosingak.wallet("kim").get().balanceWon()).isEqualTo(100_000);
    }

    @Test
    void theRemindersFollowAConcertThatIsPostponedAndGetsANewStart() {
        Instant startsAt = create("moved").plus(ofMinutes(30));
        charge("park");
        assertThat(enters("moved", "park") && holds("moved", "park", "A-1-1")).isTrue();
        pay("moved", "park");
        time.settle();

        changeItem("moved", item -> item.remove("startsAt"));
        changeItem("moved", item -> item.put("startsAt", startsAt.toString()));

        time.advanceTo(startsAt.minus(ofDays(1)).minusMillis(1));
        assertThat(reminders("moved")).isEmpty();
        time.advance(ofMillis(1));
        assertThat(reminders("moved")).isEqualTo(Map.of("A-1-1", "park"));
    }

    @SuppressWarnings("unchecked")
    private void changeItem(String concert, Consumer<Map<String, Object>> change) {
        Map<String, Object> sale = new HashMap<>(bosingak.call("GET", "sales/" + concert, null));
        Map<String, Object> item = new HashMap<>(((List<Map<String, Object>>) sale.get("items")).get(0));
        change.accept(item);
        sale.put("items", List.of(item));
        bosingak.call("PUT", "sales/" + concert, sale);
        time.settle();
    }

    /** The reminders are due after the next nightly report. */
    private Instant create(String concert) {
        Instant startsAt = time.instant().plus(ofDays(2)).plus(ofMinutes(10));
        String path = "/office/concerts/%s?opensAt=%s&startsAt=%s".formatted(concert, time.instant(), startsAt);
        assertThat(call(PUT, path, "staff").toString()).isEmpty();
        return startsAt;
    }

    private void charge(String user) {
        assertThat(call(PUT, "/office/wallets/" + user + "/charges/first?won=100000", "staff")
                        .toString())
                .contains("\"balanceWon\":100000");
    }

    private boolean enters(String concert, String user) {
        JsonNode place = call(POST, "/concerts/" + concert + "/line", user);
        assertThat(place.path("state").asString()).as("%s", place).isIn("ACTIVE", "WAITING");
        return place.get("state").asString().equals("ACTIVE");
    }

    private boolean holds(String concert, String user, String seat) {
        JsonNode order = call(PUT, "/concerts/%s/orders/order-%s?seat=%s".formatted(concert, user, seat), user);
        if (order.has("reason")) {
            assertThat(order.get("reason").asString()).isEqualTo("SEAT_TAKEN");
        }
        return !order.has("reason");
    }

    private void pay(String concert, String user) {
        JsonNode order = call(POST, "/concerts/%s/orders/order-%s/pay".formatted(concert, user), user);
        assertThat(order.path("state").asString()).as("%s", order).isEqualTo("COMPLETED");
    }

    /** Returns the user of each seat, and fails if a seat is booked twice. */
    private Map<String, String> bookings(String concert) {
        Map<String, String> users = new ConcurrentHashMap<>();
        for (JsonNode row : call(GET, "/office/concerts/" + concert + "/bookings", "staff")) {
            assertThat(users.put(row.get("seat").asString(), row.get("user_id").asString()))
                    .isNull();
        }
        return users;
    }

    /** Returns the key of each seat's message in Kafka, and fails if a seat has two. */
    private Map<String, String> reminders(String concert) {
        Map<String, Object> settings = Map.of("bootstrap.servers", kafka.getBrokersAsString(), "fetch.max.wait.ms", 10);
        List<ConsumerRecord<String, String>> messages = new ArrayList<>();
        try (var consumer = new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer())) {
            TopicPartition partition = new TopicPartition("user-reminders", 0);
            consumer.assign(List.of(partition));
            consumer.seek(partition, 0);
            long end = consumer.endOffsets(List.of(partition)).get(partition);
            while (consumer.position(partition) < end) {
                consumer.poll(ofSeconds(1)).forEach(messages::add);
            }
        }
        Map<String, String> users = new ConcurrentHashMap<>();
        for (ConsumerRecord<String, String> message : messages) {
            JsonNode reminder = JsonMapper.shared().readTree(message.value());
            assertThat(reminder.get("userId").asString()).isEqualTo(message.key());
            if (reminder.get("concert").asString().equals(concert)) {
                assertThat(users.put(reminder.get("seat").asString(), message.key()))
                        .isNull();
            }
        }
        return users;
    }

    /** Returns the body of the response, whatever its status. */
    private JsonNode call(HttpMethod method, String path, String user) {
        return HTTP.method(method)
                .uri("http://127.0.0.1:" + port + path)
                .header("User", user)
                .exchange((request, response) -> JsonMapper.shared().readTree(response.getBody()));
    }

    private static String seat(int index) {
        return "A-" + (index / 10 + 1) + "-" + (index % 10 + 1);
    }

    private static void inParallel(int from, int to, IntConsumer user) {
        ExecutorService threads = Executors.newFixedThreadPool(16);
        try {
            CompletableFuture.allOf(IntStream.range(from, to)
                            .mapToObj(number -> CompletableFuture.runAsync(() -> user.accept(number), threads))
                            .toArray(CompletableFuture[]::new))
                    .join();
        } finally {
            threads.shutdownNow();
        }
    }
}
