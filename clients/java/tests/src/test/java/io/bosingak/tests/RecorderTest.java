package io.bosingak.tests;

import static io.bosingak.tests.Support.HOUR;
import static io.bosingak.tests.Support.assertContains;
import static io.bosingak.tests.Support.assertInvalid;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertNotEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.bosingak.Bosingak;
import io.bosingak.Command;
import io.bosingak.Commands;
import io.bosingak.model.ClockChange;
import io.bosingak.model.Receipt;
import io.bosingak.model.Scheduled;
import io.bosingak.model.Trigger;
import io.bosingak.test.RecordedCall;
import io.bosingak.test.Recorder;
import io.bosingak.worker.Delivery;
import java.time.Clock;
import java.time.Instant;
import java.time.LocalDateTime;
import java.time.ZoneId;
import java.time.ZoneOffset;
import java.time.zone.ZoneOffsetTransition;
import java.util.List;
import java.util.Map;
import java.util.stream.IntStream;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.function.Executable;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.EnumSource;

class RecorderTest {
    private static final Instant NOW = Instant.parse("2024-01-01T00:00:00Z");

    private final Recorder recorder = new Recorder(Clock.fixed(NOW, ZoneOffset.UTC));
    private final Bosingak client = recorder.client();

    @Test
    void eachFormOfADueTimeIsRecordedAndReturned() {
        Scheduled first =
                client.schedule("remind", "a/1").after(HOUR).payload("안녕").send();
        client.reschedule("a/1")
                .at(LocalDateTime.parse("2024-01-02T09:00"), ZoneId.of("Asia/Seoul"))
                .send();
        recorder.commands().schedule("expire", "b").at(NOW.minus(HOUR)).send();
        Receipt cancelled = client.cancel("a/1");

        assertEquals(
                "[SCHEDULE a/1 in remind at 2024-01-01T01:00:00Z, RESCHEDULE a/1 at 2024-01-02T00:00:00Z,"
                        + " SCHEDULE b in expire at 2023-12-31T23:00:00Z, CANCEL a/1]",
                recorder.calls().toString());
        assertEquals(List.of("a/1", "b"), ids(recorder.scheduled()));
        assertEquals(List.of(recorder.calls().get(1)), recorder.rescheduled());
        assertEquals(List.of(recorder.calls().get(3)), recorder.cancelled());
        assertEquals("안녕", recorder.scheduled().get(0).payload(String.class));
        assertEquals(
                List.of("a/1", NOW.plus(HOUR), Trigger.State.SCHEDULED, Receipt.Outcome.CANCELLED),
                List.of(first.id(), first.due(), first.state(), cancelled.outcome()));
    }

    @ParameterizedTest
    @EnumSource(names = {"UNSPECIFIED", "EARLIER", "LATER"})
    void aClockChangeIsResolvedAsByTheServer(ClockChange policy) {
        Bosingak real = Support.builder().build();
        ZoneId paris = ZoneId.of("Europe/Paris");
        ZoneOffsetTransition next =
                paris.getRules().nextTransition(Instant.now().plus(HOUR.multipliedBy(24)));
        for (ZoneOffsetTransition change : List.of(next, paris.getRules().nextTransition(next.getInstant()))) {
            LocalDateTime time = change.getDateTimeAfter().withHour(2).withMinute(30);
            assertEquals(
                    real.schedule("remind").at(time, paris, policy).send().due(),
                    client.schedule("remind").at(time, paris, policy).send().due());
            assertInvalid("when.local.dateTime", () -> client.schedule("remind")
                    .at(time, paris, ClockChange.REJECT)
                    .send());
        }
    }

    @Test
    void optionsAreRecorded() {
        recorder.commands().schedule("pay", "a").after(HOUR).maxAttempts(1).send();
        Map<String, Object> fields = recorder.scheduled().get(0).fields();
        assertEquals(Map.of("maxAttempts", 1), fields.get("retry"));
        assertEquals("restart", fields.get("ifExists"));
    }

    @Test
    void batchesAreRecordedOnceForEachCommand() {
        List<Command> commands = IntStream.range(0, 3)
                .mapToObj(i -> client.schedule("remind", "id-" + i).after(HOUR).build())
                .toList();
        assertEquals(List.of(), recorder.calls());
        client.sendAll(commands);
        assertEquals(List.of("id-0", "id-1", "id-2"), ids(recorder.calls()));
    }

    @Test
    void aTimeMoreThan30DaysAgoNeedsAllowPast() {
        Instant old = NOW.minus(HOUR.multipliedBy(31 * 24));
        LocalDateTime local = LocalDateTime.ofInstant(old, ZoneOffset.UTC);
        Commands later = client.commands(Clock.fixed(NOW, ZoneOffset.UTC), command -> {});
        assertInvalid("when", () -> later.schedule("remind", "a").at(old).build());
        assertInvalid("when", () -> client.schedule("remind").at(old).send());
        assertInvalid(
                "when",
                () -> client.reschedule("a").at(local, ZoneId.of("Asia/Seoul")).send());
        assertEquals(old, client.schedule("remind").at(old).allowPast().send().due());
    }

    @Test
    void anInvalidCallThrowsAndIsNotRecorded() {
        Instant tooLate = Instant.parse("9999-12-31T00:00:00Z");
        assertInvalid("id", () -> client.schedule("remind", "a b"));
        assertInvalid("when", () -> client.schedule("remind", "a").send());
        assertInvalid("payload", () -> client.schedule("remind", "a").payload(new byte[65_537]));
        assertInvalid("when.at", () -> client.schedule("remind").at(tooLate).send());
        assertInvalid("when.at", () -> client.reschedule("a").at(tooLate).send());
        assertInvalid(
                "when.at",
                () -> recorder.commands().schedule("remind", "a").at(tooLate).send());
        assertEquals(List.of(), recorder.calls());
    }

    @Test
    void linksAreRecordedAndAHandlersOutputCanBeRead() {
        client.schedule("report", "r/{c9}").children().send();
        client.closeChildren("r/{c9}");
        recorder.commands().closeChildren("other");
        assertEquals(
                "[SCHEDULE r/{c9} in report at 2024-01-01T00:00:00Z, CLOSE_CHILDREN r/{c9}, CLOSE_CHILDREN other]",
                recorder.calls().toString());
        assertEquals(
                List.of(false, true, true),
                recorder.calls().stream().map(RecordedCall::closesChildren).toList());
        assertEquals(List.of(), recorder.rescheduled());
        assertEquals(List.of(), recorder.cancelled());

        var delivery = recorder.scheduled().get(0).delivery(1);
        delivery.progress(1, 2);
        delivery.setOutput("B");
        assertEquals('B', delivery.output()[0]);
    }

    @Test
    void otherCallsAreUnsupported() {
        for (Executable call : List.<Executable>of(
                () -> client.get("cancel"),
                () -> client.abort("a"),
                () -> client.list().stream().count(),
                () -> client.debounce("reindex", "a", HOUR).send(),
                () -> client.series("settle", "a").every(HOUR).put(),
                () -> client.wallet("kim").get(),
                () -> client.call("POST", "triggers", "{}"),
                () -> client.call("POST", "triggers", "{}", "request-1"))) {
            assertContains(
                    assertThrows(UnsupportedOperationException.class, call).getMessage(), "use @BosingakTest for ");
        }
        assertEquals(List.of(), recorder.calls());
    }

    @Test
    void aHandlerGetsTheContentOfASchedule() {
        client.schedule("remind", "a")
                .after(HOUR)
                .label("user", "kim")
                .shardKey("shop-1")
                .send();
        Delivery first = recorder.scheduled().get(0).delivery(1);
        Delivery retry = recorder.scheduled().get(0).delivery(2);
        Delivery other = recorder.delivery("remind", "a", "text");

        retry.checkLease();
        assertEquals(
                List.of("remind", "a", 2, NOW.plus(HOUR), Map.of("user", "kim"), "shop-1"),
                List.of(retry.topic(), retry.id(), retry.attempt(), retry.due(), retry.labels(), retry.shardKey()));
        assertTrue(retry.token().compareTo(first.token()) > 0);
        assertEquals(first.idempotencyKey(), retry.idempotencyKey());
        assertNotEquals(first.idempotencyKey(), other.idempotencyKey());
        assertEquals(List.of(1, NOW, "text"), List.of(other.attempt(), other.due(), other.payloadText()));
        assertEquals(1, recorder.calls().size());

        client.cancel("a");
        assertThrows(
                IllegalStateException.class, () -> recorder.cancelled().get(0).payload(String.class));
    }

    private static List<String> ids(List<RecordedCall> calls) {
        return calls.stream().map(RecordedCall::id).toList();
    }
}
