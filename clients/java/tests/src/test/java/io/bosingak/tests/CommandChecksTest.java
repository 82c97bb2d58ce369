package io.bosingak.tests;

import static io.bosingak.tests.Support.HOUR;
import static io.bosingak.tests.Support.assertInvalid;
import static java.nio.charset.StandardCharsets.ISO_8859_1;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.bosingak.Bosingak;
import io.bosingak.Command;
import io.bosingak.Commands;
import io.bosingak.IfExists;
import io.bosingak.ScheduleBuilder;
import io.bosingak.error.BatchException;
import io.bosingak.error.BosingakException;
import io.bosingak.error.InvalidException;
import io.bosingak.internal.Checks;
import io.bosingak.json.Json;
import io.bosingak.model.ClockChange;
import io.bosingak.model.Priority;
import io.bosingak.test.BosingakTest;
import io.bosingak.test.DevCluster;
import io.bosingak.test.TestTime;
import java.time.Clock;
import java.time.Duration;
import java.time.Instant;
import java.time.LocalDateTime;
import java.time.ZoneId;
import java.time.ZoneOffset;
import java.time.zone.ZoneOffsetTransition;
import java.util.ArrayList;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.Random;
import java.util.Set;
import java.util.TreeSet;
import java.util.UUID;
import java.util.function.Consumer;
import java.util.function.Supplier;
import java.util.stream.Stream;
import org.junit.jupiter.api.Test;

/** Compares the checks of an outbox's commands with those of a node. The node's clock stands still, a year ahead. */
@BosingakTest
class CommandChecksTest {
    private static final String TRACE = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01";
    private static final Duration HORIZON = Duration.ofDays(3653);
    private static final ZoneId NEW_YORK = ZoneId.of("America/New_York");
    private static final long SEED = Long.getLong("seed", 1);

    /** An option as a builder sets it, and as fields of a request that no client has checked. */
    private record Option(Consumer<ScheduleBuilder<Command>> set, Map<String, Object> fields) {
        Option(Consumer<ScheduleBuilder<Command>> set, Object... fields) {
            this(set, Json.object(fields));
        }
    }

    private final DevCluster cluster;
    private final Bosingak client;
    private final Instant now;
    private final Commands outbox;
    private final Random random = new Random(SEED);
    private final Set<String> differences = new TreeSet<>();

    CommandChecksTest(DevCluster cluster, Bosingak client, TestTime time) {
        this.cluster = cluster;
        this.client = client;
        if (time.instant().isBefore(Instant.now().plus(HOUR))) {
            time.advance(Duration.ofDays(365));
        }
        now = time.instant();
        outbox = client.commands(Clock.fixed(now, ZoneOffset.UTC), command -> {});
    }

    @Test
    void theClientAndTheNodeAgreeOnEachOptionAndOnRandomCombinations() {
        List<Option> options = options();
        options.forEach(this::compare);
        List<Command> accepted = new ArrayList<>();
        for (int i = 0; i < 500; i++) {
            ScheduleBuilder<Command> builder =
                    outbox.schedule("t", "random-" + i).after(HOUR);
            attempt(
                    () -> {
                        random.ints(2, 0, options.size())
                                .forEach(n -> options.get(n).set().accept(builder));
                        return builder.label(text(40), text(150))
                                .shardKey(text(30))
                                .build();
                    },
                    accepted);
        }
        assertTrue(accepted.size() > 50, accepted.size() + " commands");
        assertAccepted(accepted);
    }

    @Test
    void theNodeKnowsEveryZoneThatIsAccepted() {
        LocalDateTime local = LocalDateTime.ofInstant(now, ZoneOffset.UTC).plusDays(9);
        List<Command> accepted = new ArrayList<>();
        for (String zone : new TreeSet<>(ZoneId.getAvailableZoneIds())) {
            Supplier<Command> build =
                    () -> outbox.schedule("t", zone).at(local, ZoneId.of(zone)).build();
            if (!attempt(build, accepted)) {
                expectRejection("triggers", Json.object("topic", "t", "when", local(local, zone, null)));
            }
        }
        Stream.of("+09:00", "Z", "UTC+9", "GMT-03:30", "UT", "KST", "JST")
                .map(name -> ZoneId.of(name, Map.of("KST", "Asia/Seoul", "JST", "Japan")))
                .forEach(zone -> accepted.add(
                        outbox.schedule("t", "as-" + zone).at(local, zone).build()));
        assertAccepted(accepted);
    }

    @Test
    void theClientAndTheNodeAgreeOnIdsAndChanges() {
        List<Command> accepted = new ArrayList<>();
        Instant soon = now.plus(HOUR);
        Stream<String> special = Stream.of(
                "bosingak.x",
                "bosingak.series.{s}.1",
                "bosingak.debounce.{d}.1",
                "bosingak",
                ".",
                "..",
                "a/b",
                "%2F",
                "{}");
        Stream<String> printable = Stream.generate(() -> random.ints(1 + random.nextInt(140), '!', '~' + 1)
                .collect(StringBuilder::new, StringBuilder::appendCodePoint, StringBuilder::append)
                .toString());
        Stream.concat(special, printable.limit(20)).forEach(id -> {
            String path = "triggers/" + Checks.segment("id", id);
            Map<String, Object> when = Json.object("at", soon);
            if (!attempt(() -> outbox.schedule("t", id).at(soon).build(), accepted)) {
                expectRejection("triggers", Json.object("id", id, "topic", "t", "when", when));
            }
            if (!attempt(() -> outbox.reschedule(id).at(soon).build(), accepted)) {
                expectRejection(path + "/reschedule", Json.object("when", when));
            }
            if (!attempt(() -> outbox.cancel(id), accepted)) {
                expectRejection(path + "/cancel", Json.object());
            }
        });
        accepted.add(outbox.schedule("t", "changed").at(soon).build());
        attempt(
                () -> outbox.reschedule("changed")
                        .at(now.plus(HORIZON).plusMillis(1))
                        .build(),
                accepted);
        attempt(
                () -> outbox.reschedule("changed")
                        .at(LocalDateTime.MAX, NEW_YORK)
                        .build(),
                accepted);
        attempt(
                () -> outbox.reschedule("changed")
                        .at(soon)
                        .requestId(uuid7(Instant.EPOCH))
                        .build(),
                accepted);
        attempt(
                () -> outbox.cancellation("changed")
                        .requestId(uuid7(Instant.EPOCH))
                        .build(),
                accepted);
        accepted.add(outbox.cancellation("changed").expectedGeneration(-1).build());
        Commands reserved = cluster.builder().namespace("bosingak").build().commands(Clock.systemUTC(), command -> {});
        attempt(() -> reserved.schedule("t", "a").after(HOUR).build(), accepted);
        assertAccepted(accepted);
    }

    @Test
    void aClockThatIsWrongRejectsNothingThatTheNodeAccepts() {
        Instant real = Instant.now();
        for (Duration offset : List.of(HORIZON.negated(), HORIZON)) {
            Commands wrong = client.commands(Clock.offset(Clock.systemUTC(), offset), command -> {});
            wrong.schedule("t", "a")
                    .at(real.plus(HORIZON))
                    .requestId(uuid7(real))
                    .build();
            assertInvalid("when.at", () -> wrong.schedule("t", "a").at(Instant.parse("9999-12-31T00:00:00Z")));
        }
        assertEquals(
                now.plus(HORIZON),
                client.schedule("t", "direct").at(now.plus(HORIZON)).send().due());
    }

    @Test
    void anInvalidTraceContextOfTheThreadIsLeftOut() {
        Bosingak traced = cluster.builder()
                .traceparent(() -> "00-" + "0".repeat(32) + "-0-00")
                .build();
        traced.send(traced.commands(Clock.systemUTC(), command -> {})
                .schedule("t", "traced")
                .after(HOUR)
                .allowPast()
                .build());
        assertEquals("", traced.get("traced").traceparent());
        assertEquals(
                "",
                traced.get(traced.debounce("t", "traced", HOUR).send().triggerId())
                        .traceparent());
    }

    @Test
    void commandsThatTheLastReleaseStoredAreStillSent() {
        String body =
                "{\"id\":\"%s\",\"ifExists\":\"restart\",\"requestId\":\"r\",\"topic\":\"t\",\"labels\":{},\"when\":{\"at\":\"%s\"}}";
        List<Command.Result> results = resultsOf(List.of(
                new Command(Command.Operation.SCHEDULE, "default", "old", "r", body.formatted("old", now.plus(HOUR))),
                new Command(
                        Command.Operation.SCHEDULE,
                        "default",
                        "far",
                        "r",
                        body.formatted("far", "9999-01-01T00:00:00Z")),
                new Command(Command.Operation.CANCEL, "default", "bosingak.x", "r", "{\"id\":\"bosingak.x\"}")));
        assertEquals(now.plus(HOUR), results.get(0).orThrow().scheduled().due());
        results.subList(1, 3).forEach(result -> assertInstanceOf(InvalidException.class, result.error()));
    }

    private List<Option> options() {
        List<Option> options = new ArrayList<>();
        Instant first = Instant.parse("0000-01-01T00:00:00Z");
        Instant last = now.plus(HORIZON);
        for (Instant due : List.of(
                Instant.MIN,
                first.minusNanos(1),
                first,
                Instant.EPOCH.minusNanos(1),
                now.plusNanos(1),
                last,
                last.plusNanos(1),
                Instant.parse("9999-12-31T00:00:00Z"),
                Instant.ofEpochMilli(Long.MAX_VALUE),
                Instant.MAX)) {
            options.add(new Option(builder -> builder.at(due), "when", Json.object("at", due)));
        }
        ZoneOffsetTransition change = NEW_YORK.getRules().nextTransition(now);
        ZoneOffsetTransition next = NEW_YORK.getRules().nextTransition(change.getInstant());
        LocalDateTime end = LocalDateTime.ofInstant(last, NEW_YORK);
        for (LocalDateTime due : List.of(
                LocalDateTime.MIN,
                LocalDateTime.of(-1, 12, 31, 23, 0),
                LocalDateTime.of(0, 1, 1, 0, 0),
                within(change),
                within(next),
                end.minusDays(1).withNano(1),
                end.plusDays(1),
                LocalDateTime.MAX)) {
            for (ClockChange policy : ClockChange.values()) {
                options.add(new Option(
                        builder -> builder.at(due, NEW_YORK, policy), "when", local(due, NEW_YORK.getId(), policy)));
            }
        }
        for (Duration length : List.of(
                Duration.ofNanos(-1),
                Duration.ZERO,
                Duration.ofNanos(1_000_000_001),
                Duration.ofDays(30),
                Duration.ofDays(30).plusNanos(1),
                HORIZON,
                HORIZON.plusNanos(1))) {
            options.add(new Option(builder -> builder.after(length), "when", Json.object("after", length)));
            options.add(new Option(
                    builder -> builder.skipWhenLaterThan(length), "late", Json.object("skipWhenLaterThan", length)));
            options.add(new Option(
                    builder -> builder.backoff(length, length),
                    "retry",
                    Json.object("initialBackoff", length, "maxBackoff", length)));
        }
        for (int number : List.of(-2, 1, 99, 100, 101, 1000, 1001)) {
            options.add(
                    new Option(builder -> builder.maxAttempts(number), "retry", Json.object("maxAttempts", number)));
            options.add(new Option(
                    builder -> builder.multiplierPercent(number), "retry", Json.object("multiplierPercent", number)));
            options.add(new Option(
                    builder -> builder.jitterPercent(number), "retry", Json.object("jitterPercent", number)));
        }
        for (String trace : List.of(
                "",
                " ",
                "abc",
                TRACE,
                TRACE.toUpperCase(Locale.ROOT),
                "\u00a0" + TRACE + "\n",
                TRACE + "-",
                TRACE + "0",
                "01" + TRACE.substring(2) + "-more\nparts",
                "01" + TRACE.substring(2) + "0",
                "fF" + TRACE.substring(2),
                TRACE.replace("b7ad6b7169203331", "0".repeat(16)),
                "00-" + "0".repeat(32) + TRACE.substring(35),
                TRACE.replace('a', 'g'))) {
            options.add(new Option(builder -> builder.traceparent(trace), "traceparent", trace));
        }
        String old = uuid7(Instant.now().minus(Duration.ofDays(2)));
        for (String id : List.of(
                uuid7(now),
                old,
                old.replace("-", ""),
                old.toUpperCase(Locale.ROOT),
                "{" + old + "}",
                "urn:uuid:" + old,
                "{" + old,
                "x" + old,
                old.replaceFirst("-", ""),
                "a b",
                "r".repeat(129))) {
            options.add(new Option(builder -> builder.requestId(id), "requestId", id, "ifExists", IfExists.RESTART));
        }
        String sealed = "\377sealed\075\036\127\313\145\361\206\216\343";
        for (String text :
                List.of("", sealed, sealed + "x", sealed.substring(0, 15), "x".repeat(65_536), "x".repeat(65_537))) {
            byte[] payload = text.getBytes(ISO_8859_1);
            options.add(new Option(builder -> builder.payload(payload), "payload", payload));
        }
        for (String text : List.of(
                "",
                "\0",
                "series",
                "한".repeat(42),
                "한".repeat(43),
                "😀".repeat(63),
                "e\u0301".repeat(32),
                "v".repeat(256))) {
            options.add(new Option(builder -> builder.label(text, ""), "labels", Map.of(text, "")));
            options.add(new Option(builder -> builder.label("k", text), "labels", Map.of("k", text)));
            options.add(new Option(builder -> builder.shardKey(text), "shardKey", text));
        }
        options.add(new Option(builder -> builder.label("?", "").label("\ud83d", ""), "labels", Map.of("?", "")));
        for (Priority priority : Priority.values()) {
            options.add(new Option(builder -> builder.priority(priority), "priority", priority));
        }
        for (IfExists rule : IfExists.values()) {
            options.add(new Option(builder -> builder.ifExists(rule), "ifExists", rule));
        }
        return options;
    }

    private void compare(Option option) {
        String id = "option-" + random.nextLong();
        List<Command> accepted = new ArrayList<>();
        ScheduleBuilder<Command> builder = outbox.schedule("t", id).after(HOUR);
        Supplier<Command> build = () -> {
            option.set().accept(builder);
            return builder.build();
        };
        if (attempt(build, accepted)) {
            expectAcceptance(accepted);
        } else {
            Map<String, Object> body = Json.object("id", id, "topic", "t", "when", Json.object("after", HOUR));
            body.putAll(option.fields());
            expectRejection("triggers", body);
        }
    }

    private static boolean attempt(Supplier<Command> build, List<Command> accepted) {
        try {
            return accepted.add(build.get());
        } catch (InvalidException e) {
            return false;
        }
    }

    private void assertAccepted(List<Command> commands) {
        expectAcceptance(commands);
        assertEquals("", String.join("\n", differences), "seed " + SEED);
    }

    private void expectAcceptance(List<Command> commands) {
        for (Command.Result result : resultsOf(commands)) {
            if (result.error() != null && !dependsOnState(result.error())) {
                differences.add("only the node rejects: " + result.error().getMessage());
            }
        }
    }

    private List<Command.Result> resultsOf(List<Command> commands) {
        try {
            return client.sendAll(commands);
        } catch (BatchException e) {
            return e.results();
        }
    }

    private void expectRejection(String path, Map<String, Object> body) {
        try {
            client.call("POST", path, body);
        } catch (BosingakException e) {
            if (!dependsOnState(e)) {
                return;
            }
        }
        differences.add("only the client rejects: " + path + " " + Json.write(body));
    }

    private static boolean dependsOnState(BosingakException error) {
        return Set.of("NOT_FOUND", "VERSION_MISMATCH").contains(error.reason());
    }

    private String text(int lengthMax) {
        StringBuilder text = new StringBuilder();
        random.ints(random.nextInt(lengthMax), 0, 1 << (7 + random.nextInt(11))).forEach(text::appendCodePoint);
        return text.toString();
    }

    private static Map<String, Object> local(LocalDateTime time, String zone, ClockChange policy) {
        return Json.object("local", Json.object("dateTime", time, "timeZone", zone, "policy", policy));
    }

    private static LocalDateTime within(ZoneOffsetTransition change) {
        return change.getDateTimeBefore().plus(change.getDuration().dividedBy(2));
    }

    private static String uuid7(Instant time) {
        return new UUID(time.toEpochMilli() << 16 | 0x7abc, Long.MIN_VALUE).toString();
    }
}
