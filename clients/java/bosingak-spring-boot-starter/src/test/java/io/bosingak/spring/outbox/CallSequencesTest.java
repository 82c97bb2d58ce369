package io.bosingak.spring.outbox;

import static io.bosingak.spring.outbox.Deployment.LATER;
import static io.bosingak.spring.outbox.Deployment.await;
import static org.assertj.core.api.Assertions.assertThat;

import io.bosingak.IfExists;
import io.bosingak.error.NotFoundException;
import io.bosingak.model.Trigger;
import io.bosingak.model.Trigger.State;
import java.time.Duration;
import java.time.Instant;
import java.util.ArrayList;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.CsvSource;
import org.springframework.jdbc.core.JdbcTemplate;

/** After an outage, each sequence of up to three calls for one id ends as it would have with direct calls. */
class CallSequencesTest {
    /** A call two hours ago. "Soon" was an hour later. */
    enum Call {
        ONCE_SOON,
        ONCE_LATER,
        REPLACE_SOON,
        REPLACE_LATER,
        CANCEL
    }

    /** The id's job before the outage. */
    enum Before {
        ABSENT,
        SCHEDULED,
        CANCELLED
    }

    record Sequence(Before before, List<Call> calls) {
        String id() {
            return before + calls.toString().replace(" ", "");
        }

        /** The payload of a call is its position. */
        String expected() {
            String job = before == Before.SCHEDULED ? "SCHEDULED old" : before.name();
            for (int position = 0; position < calls.size(); position++) {
                boolean isAbsent = job.equals("ABSENT");
                job = switch (calls.get(position)) {
                    case ONCE_SOON -> isAbsent ? "FIRED " + position : job;
                    case ONCE_LATER -> isAbsent ? "SCHEDULED " + position : job;
                    case REPLACE_SOON -> "FIRED " + position;
                    case REPLACE_LATER -> "SCHEDULED " + position;
                    case CANCEL -> isAbsent ? job : "CANCELLED";
                };
            }
            return job;
        }
    }

    private static final int CALLS_MAX = 3;

    @ParameterizedTest
    @CsvSource({"POSTGRESQL, false", "POSTGRESQL, true", "MYSQL, true"})
    void noOutdatedScheduleFires(DatabaseServer server, boolean onSeparatePages) throws Exception {
        try (Deployment deployment = new Deployment(server)) {
            Instance instance = deployment.start();
            List<Sequence> sequences = new ArrayList<>();
            for (Before before : Before.values()) {
                addExtensions(new Sequence(before, List.of()), sequences);
            }
            instance.commit(outbox -> sequences.forEach(sequence -> prepare(outbox, sequence)));
            instance.drain();

            instance.commit(outbox -> {
                if (onSeparatePages) {
                    writeOnSeparatePages(outbox, sequences);
                } else {
                    writeTogether(outbox, sequences);
                }
                String age = "UPDATE bosingak_outbox SET created = created - ? WHERE seq > 0";
                instance.bean(JdbcTemplate.class)
                        .update(age, Duration.ofHours(2).toMillis());
            });
            instance.drain();
            await().until(() -> deployment.client.list().topic("job").state(State.SCHEDULED).stream()
                    .allMatch(job -> job.due().isAfter(Instant.now())));

            Map<String, String> wrong = new LinkedHashMap<>();
            for (Sequence sequence : sequences) {
                String found = describe(deployment, sequence.id());
                if (!found.equals(sequence.expected())) {
                    wrong.put(sequence.id(), found + " instead of " + sequence.expected());
                }
            }
            assertThat(wrong).isEmpty();
            assertThat(deployment.rows()).isZero();
            assertThat(instance.events).isEmpty();
        }
    }

    private static void addExtensions(Sequence start, List<Sequence> sequences) {
        for (Call call : Call.values()) {
            List<Call> calls = new ArrayList<>(start.calls);
            calls.add(call);
            Sequence longer = new Sequence(start.before, calls);
            sequences.add(longer);
            if (calls.size() < CALLS_MAX) {
                addExtensions(longer, sequences);
            }
        }
    }

    private static void prepare(Outbox outbox, Sequence sequence) {
        if (sequence.before != Before.ABSENT) {
            outbox.scheduleOnce("job", sequence.id()).at(LATER).payload("old").send();
        }
        if (sequence.before == Before.CANCELLED) {
            outbox.cancel(sequence.id());
        }
    }

    private static void writeTogether(Outbox outbox, List<Sequence> sequences) {
        for (Sequence sequence : sequences) {
            for (int position = 0; position < CALLS_MAX; position++) {
                write(outbox, sequence, position);
            }
        }
    }

    private static void writeOnSeparatePages(Outbox outbox, List<Sequence> sequences) {
        for (int position = 0; position < CALLS_MAX; position++) {
            for (Sequence sequence : sequences) {
                write(outbox, sequence, position);
            }
            for (int filler = 0; filler < OutboxTable.PAGE_ROWS; filler++) {
                outbox.cancel("absent-" + filler);
            }
        }
    }

    private static void write(Outbox outbox, Sequence sequence, int position) {
        if (position >= sequence.calls.size()) {
            return;
        }
        Call call = sequence.calls.get(position);
        if (call == Call.CANCEL) {
            outbox.cancel(sequence.id());
            return;
        }
        boolean isOnce = call == Call.ONCE_SOON || call == Call.ONCE_LATER;
        boolean isSoon = call == Call.ONCE_SOON || call == Call.REPLACE_SOON;
        outbox.scheduleOnce("job", sequence.id())
                .ifExists(isOnce ? IfExists.KEEP : IfExists.RESTART)
                .at(isSoon ? Instant.now().minus(Duration.ofHours(1)) : LATER)
                .payload(String.valueOf(position))
                .send();
    }

    private static String describe(Deployment deployment, String id) {
        try {
            Trigger job = deployment.client.get(id);
            return (job.state() + " " + job.payloadText()).strip();
        } catch (NotFoundException e) {
            return "ABSENT";
        }
    }
}
