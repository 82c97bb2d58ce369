package io.bosingak.spring;

import static io.bosingak.model.Trigger.State.COMPLETED;
import static io.bosingak.model.Trigger.State.DEAD_LETTERED;
import static io.opentelemetry.api.common.AttributeKey.longKey;
import static io.opentelemetry.api.common.AttributeKey.stringKey;
import static java.time.Duration.ZERO;
import static java.time.Duration.ofHours;
import static java.time.Duration.ofMinutes;
import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;
import static org.assertj.core.api.Assertions.tuple;
import static org.awaitility.Awaitility.await;

import io.bosingak.Bosingak;
import io.bosingak.Command;
import io.bosingak.Commands;
import io.bosingak.error.NotFoundException;
import io.bosingak.model.Trigger;
import io.bosingak.test.BosingakTest;
import io.bosingak.test.TestTime;
import io.bosingak.worker.Delivery;
import io.bosingak.worker.GiveUpException;
import io.bosingak.worker.SnoozeException;
import io.micrometer.core.instrument.MeterRegistry;
import io.micrometer.observation.Observation;
import io.micrometer.observation.ObservationRegistry;
import io.opentelemetry.api.trace.SpanKind;
import io.opentelemetry.api.trace.StatusCode;
import io.opentelemetry.sdk.testing.exporter.InMemorySpanExporter;
import io.opentelemetry.sdk.trace.SpanProcessor;
import io.opentelemetry.sdk.trace.data.SpanData;
import io.opentelemetry.sdk.trace.export.SimpleSpanProcessor;
import java.io.IOException;
import java.time.Clock;
import java.time.Duration;
import java.time.Instant;
import java.time.LocalDate;
import java.util.ArrayDeque;
import java.util.List;
import java.util.Map;
import java.util.Queue;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.CountDownLatch;
import java.util.stream.IntStream;
import java.util.stream.Stream;
import org.junit.jupiter.api.Nested;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.boot.SpringBootVersion;
import org.springframework.boot.autoconfigure.EnableAutoConfiguration;
import org.springframework.boot.test.context.SpringBootTest;
import org.springframework.context.ConfigurableApplicationContext;
import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.Configuration;
import org.springframework.context.annotation.Import;
import org.springframework.test.annotation.DirtiesContext;
import org.springframework.transaction.annotation.Transactional;
import org.springframework.transaction.support.TransactionSynchronizationManager;

/** Tests one application with all of Spring Boot's auto-configuration, the way that a user would. */
@Tag("boot3")
@BosingakTest
@SpringBootTest(
        classes = ApplicationTest.Shop.class,
        properties = {
            "spring.jackson.property-naming-strategy=SNAKE_CASE",
            "spring.jackson.deserialization.fail-on-unknown-properties=true",
            "spring.test.observability.auto-configure=true",
            "management.tracing.sampling.probability=1",
            "bosingak.timeout=25s",
            // @BosingakTest must replace the settings for production.
            "bosingak.access=/missing/shop.access",
            "bosingak.worker.access=/missing/worker.access"
        })
// A cached context would keep polling its node while all later classes run.
@DirtiesContext
class ApplicationTest {
    private static final Map<String, Object> SEEN = new ConcurrentHashMap<>();

    record Reminder(long orderId, LocalDate showDate) {}

    record OldReminder(long orderId, LocalDate showDate, String seatName) {}

    @Configuration
    @EnableAutoConfiguration
    @Import({Handlers.class, Postponed.class})
    static class Shop {
        // A static exporter would stay shut down after the nested class has closed its context.
        final InMemorySpanExporter exporter = InMemorySpanExporter.create();

        @Bean
        SpanProcessor spans() {
            return SimpleSpanProcessor.create(exporter);
        }

        @Bean
        Clock systemClock() {
            return Clock.systemUTC();
        }
    }

    /** Sends its commands only when it is drained. */
    static class Postponed implements Drainable {
        private final Queue<Command> queue = new ArrayDeque<>();
        private final Bosingak client;
        final Commands commands;

        Postponed(Bosingak client, Clock clock) {
            this.client = client;
            commands = client.commands(clock, this::add);
        }

        private synchronized void add(Command command) {
            queue.add(command);
        }

        @Override
        public synchronized void drain() {
            while (!queue.isEmpty()) {
                client.send(queue.remove());
            }
        }
    }

    static class Handlers {
        @Autowired
        Clock clock;

        @Autowired
        Postponed postponed;

        @TriggerHandler(topic = "remind")
        void remind(Reminder reminder, Delivery delivery) {
            SEEN.put(delivery.id(), reminder);
        }

        @TriggerHandler(topic = "${topics.all:remind-all}")
        void remindAll(Delivery delivery, List<Reminder> reminders) {
            SEEN.put(delivery.id(), reminders);
        }

        @Transactional
        @TriggerHandler(topic = "book")
        void book(Delivery delivery) {
            SEEN.put(delivery.id(), TransactionSynchronizationManager.isActualTransactionActive());
        }

        @TriggerHandler(topic = "printTicket")
        void printTicket(Delivery delivery) throws IOException {
            if (SEEN.put(delivery.id(), true) == null) {
                throw new SnoozeException("the printer is busy", ofMinutes(1));
            } else if (delivery.attempt() == 1) {
                throw new IOException("the printer is offline");
            }
        }

        @TriggerHandler(topic = "hang")
        void hang(Delivery delivery) throws InterruptedException {
            SEEN.put(delivery.id(), true);
            try {
                new CountDownLatch(1).await();
            } catch (InterruptedException e) {
                switch (delivery.id()) {
                    case "hang-throw" -> throw e;
                    case "hang-snooze" -> throw new SnoozeException("later", ofMinutes(1));
                    case "hang-check" -> delivery.checkLease();
                    default -> {}
                }
            }
        }

        @TriggerHandler(topic = "count", concurrency = 200)
        void count() {}

        @TriggerHandler(topic = "fail")
        void fail(String how) throws IOException {
            if (how.equals("give up")) {
                throw new GiveUpException("no such seat");
            }
            throw new IOException("the printer is offline");
        }

        @TriggerHandler(topic = "step")
        void step(int number) {
            SEEN.put("step-" + number, clock.instant());
            if (number < 3) {
                postponed
                        .commands
                        .schedule("step", "step-" + (number + 1))
                        .after(ofMinutes(10))
                        .payload(number + 1)
                        .send();
            }
        }
    }

    private final Reminder reminder = new Reminder(7, LocalDate.of(2027, 2, 14));

    @Autowired
    ConfigurableApplicationContext context;

    @Autowired
    Bosingak bosingak;

    @Autowired
    TestTime time;

    @Autowired
    MeterRegistry meters;

    @Test
    void runsOnTheVersionOfSpringBootThatTheModuleNames() {
        boolean boot4 = System.getProperty("basedir").endsWith("spring-boot-4-tests");
        assertThat(SpringBootVersion.getVersion()).startsWith(boot4 ? "4." : "3.5.");
    }

    @Test
    void payloadsUseTheMapperOfTheApplication() {
        bosingak.schedule("remind", "snake").after(ofHours(1)).payload(reminder).send();
        bosingak.schedule("remind-all", "list")
                .after(ofHours(1))
                .payload(List.of(reminder))
                .send();
        assertThat(bosingak.get("snake").payloadText()).isEqualTo("{\"order_id\":7,\"show_date\":\"2027-02-14\"}");

        time.advance(ofHours(1));
        assertThat(SEEN).containsEntry("snake", reminder).containsEntry("list", List.of(reminder));
    }

    @Test
    void aTriggerCompletesAfterItsClassWasRenamedAndLostAField() {
        OldReminder old = new OldReminder(7, reminder.showDate(), "A12");
        bosingak.schedule("remind", "old").after(ofHours(1)).payload(old).send();
        time.advance(ofHours(1));
        assertThat(SEEN).containsEntry("old", reminder);
        assertThat(bosingak.get("old").state()).isEqualTo(COMPLETED);
    }

    @Test
    void anUnreadablePayloadIsRetriedAndItsErrorNamesTheType() {
        bosingak.schedule("remind", "broken")
                .after(ZERO)
                .payload("{")
                .maxAttempts(2)
                .send();
        time.advance(Duration.ofSeconds(1));
        Trigger trigger = bosingak.get("broken");
        assertThat(trigger.state()).isEqualTo(DEAD_LETTERED);
        assertThat(trigger.receipt().attempt()).isEqualTo(2);
        assertThat(trigger.lastError()).contains(Reminder.class.getName());
    }

    @Test
    void aTransactionalHandlerHasATransaction() {
        bosingak.schedule("book", "booking").after(ZERO).send();
        time.advance(ZERO);
        assertThat(SEEN).containsEntry("booking", true);
    }

    @Test
    void theExceptionOfAHandlerDecidesTheOutcomeAndItsTag() {
        bosingak.schedule("fail", "checked")
                .after(ZERO)
                .payload("throw")
                .maxAttempts(2)
                .send();
        bosingak.schedule("fail", "hopeless").after(ZERO).payload("give up").send();
        time.advance(ofMinutes(1));
        assertThat(bosingak.get("checked").lastError()).isEqualTo("java.io.IOException: the printer is offline");
        assertThat(bosingak.get("hopeless").lastError()).isEqualTo("no such seat");
        assertThat(count("bosingak.handle", "topic", "fail", "outcome", "error"))
                .isEqualTo(2);
        assertThat(count("bosingak.handle", "topic", "fail", "outcome", "give_up"))
                .isEqualTo(1);

        assertThatThrownBy(() -> bosingak.get("missing")).isInstanceOf(NotFoundException.class);
        assertThat(count("bosingak.call", "operation", "get", "outcome", "not_found"))
                .isEqualTo(1);
    }

    @Test
    void eachAttemptStartsATraceThatLinksToTheSpanOfItsSchedule() {
        Observation.createNotStarted("request", context.getBean(ObservationRegistry.class))
                .observe(() -> bosingak.schedule("printTicket", "traced")
                        .after(ofHours(1))
                        .payload("secret")
                        .label("user", "secret")
                        .send());
        time.advance(ofHours(2));

        SpanData producer = span("schedule printTicket");
        assertThat(producer.getKind()).isEqualTo(SpanKind.PRODUCER);
        assertThat(producer.getParentSpanId()).isEqualTo(span("request").getSpanId());
        List<SpanData> attempts = spans("process printTicket");
        assertThat(attempts)
                .extracting(
                        span -> span.getAttributes().get(longKey("bosingak.attempt")),
                        span -> span.getStatus().getStatusCode() == StatusCode.ERROR)
                // The first attempt snoozes, and then fails.
                .containsExactly(tuple(1L, false), tuple(1L, true), tuple(2L, false));
        assertThat(attempts).allSatisfy(span -> {
            assertThat(span.getKind()).isEqualTo(SpanKind.CONSUMER);
            assertThat(span.getParentSpanContext().isValid()).isFalse();
            assertThat(span.getLinks())
                    .extracting(link -> link.getSpanContext().getSpanId())
                    .containsExactly(producer.getSpanId());
        });
        assertThat(Stream.concat(Stream.of(producer), attempts.stream()))
                .allSatisfy(span -> assertThat(span.getAttributes().asMap())
                        .containsEntry(stringKey("messaging.system"), "bosingak")
                        .containsEntry(stringKey("messaging.destination.name"), "printTicket")
                        .containsEntry(stringKey("messaging.message.id"), "traced")
                        .doesNotContainValue("secret"));
        assertThat(count("bosingak.handle", "topic", "printTicket", "outcome", "snooze", "error", "SnoozeException"))
                .isEqualTo(1);
    }

    @Test
    void aLostLeaseIsTheErrorOfTheSpanHoweverTheHandlerEnds() {
        List<String> ids = List.of("hang-return", "hang-throw", "hang-snooze", "hang-check");
        ids.forEach(id -> bosingak.schedule("hang", id).after(ZERO).send());
        await().atMost(ofMinutes(1)).until(() -> SEEN.keySet().containsAll(ids));
        ids.forEach(bosingak::abort);

        await().atMost(ofMinutes(1)).until(() -> spans("process hang").size() == ids.size());
        assertThat(spans("process hang")).allSatisfy(span -> {
            assertThat(span.getStatus().getStatusCode()).isEqualTo(StatusCode.ERROR);
            assertThat(span.getStatus().getDescription()).contains("was lost", "aborted");
            assertThat(span.getAttributes().get(stringKey("outcome"))).isEqualTo("lease_lost");
        });
    }

    @Test
    void aDebounceStoresItsSpanAndTheContextOfTheCallerWins() {
        String id = bosingak.debounce("unhandled", "merged", ofHours(1)).send().triggerId();
        SpanData producer = span("schedule unhandled");
        assertThat(bosingak.get(id).traceparent()).contains(producer.getTraceId() + "-" + producer.getSpanId());

        String own = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01";
        bosingak.schedule("unhandled", "own").after(ofHours(1)).traceparent(own).send();
        assertThat(bosingak.get("own").traceparent()).isEqualTo(own);
    }

    @Test
    void aThousandIdsAddNoMeters() {
        bosingak.schedule("count", "first").after(ZERO).send();
        time.advance(ZERO);
        long before = bosingakMeters();

        // Concurrent calls share batches, which makes this quick.
        IntStream.range(0, 50)
                .mapToObj(group ->
                        CompletableFuture.runAsync(() -> scheduleTwenty(group), work -> new Thread(work).start()))
                .toList()
                .forEach(CompletableFuture::join);
        time.advance(ofMinutes(1));
        assertThat(count("bosingak.call", "topic", "count", "outcome", "success"))
                .isEqualTo(1001);
        assertThat(count("bosingak.handle", "topic", "count", "outcome", "success"))
                .isEqualTo(1001);
        assertThat(bosingakMeters()).isEqualTo(before);
    }

    @Test
    void followUpWorkRunsAtItsOwnTimeWithinOneAdvance() {
        Instant start = time.instant();
        context.getBean(Postponed.class)
                .commands
                .schedule("step", "step-1")
                .after(ofMinutes(10))
                .payload(1)
                .send();
        time.advance(ofHours(1));
        assertThat(SEEN)
                .containsEntry("step-1", start.plus(ofMinutes(10)))
                .containsEntry("step-2", start.plus(ofMinutes(20)))
                .containsEntry("step-3", start.plus(ofMinutes(30)));
    }

    @Test
    void handlersRunAgainAfterTheContextWasStoppedAndStarted() {
        context.stop();
        context.start();
        bosingak.schedule("book", "restarted").after(ZERO).send();
        time.advance(ZERO);
        assertThat(SEEN).containsKey("restarted");
    }

    @Test
    void healthIsUpAndShowsThatTheClusterIsReachable() {
        time.settle();
        Apps.Health health = Apps.health(context);
        assertThat(health.status()).isEqualTo("UP");
        assertThat(health.details()).containsEntry("worker", "RUNNING").containsEntry("reachable", true);
    }

    @Nested
    class Parameters {
        @Test
        void areTheBeansOfTheContext(Bosingak client, Clock clock) {
            assertThat(client).isSameAs(bosingak);
            assertThat(clock).isSameAs(time).isSameAs(context.getBean(Clock.class));
        }
    }

    private void scheduleTwenty(int group) {
        for (int i = 0; i < 20; i++) {
            bosingak.schedule("count", "id-" + group + "-" + i)
                    .after(ofMinutes(1))
                    .send();
        }
    }

    private long count(String timer, String... tags) {
        return meters.get(timer).tags(tags).timer().count();
    }

    private long bosingakMeters() {
        return meters.getMeters().stream()
                .filter(meter -> meter.getId().getName().startsWith("bosingak."))
                .count();
    }

    /** Returns the newest span with the name. */
    private SpanData span(String name) {
        return spans(name).stream().reduce((a, b) -> b).orElseThrow();
    }

    private List<SpanData> spans(String name) {
        return context.getBean(Shop.class).exporter.getFinishedSpanItems().stream()
                .filter(span -> span.getName().equals(name))
                .toList();
    }
}
