package io.bosingak.spring;

import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import io.bosingak.error.PayloadException;
import io.bosingak.spring.outbox.Outbox;
import io.bosingak.test.Recorder;
import java.time.Clock;
import java.time.Duration;
import java.time.LocalDate;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;

/** With the starter, a recorder needs no codec, whichever Jackson the application has. */
@Tag("boot3")
class RecordingTest {
    record Reminder(long bookingId, LocalDate day) {}

    private final Recorder recorder = new Recorder(Clock.systemUTC());
    private final Outbox outbox = new Outbox(recorder.commands());

    @Test
    void payloadsAreJson() {
        Reminder reminder = new Reminder(7, LocalDate.of(2027, 1, 1));
        outbox.scheduleOrReplace("remind", "remind-7")
                .after(Duration.ofDays(1))
                .payload(reminder)
                .send();
        assertThat(recorder.scheduled()).singleElement().satisfies(call -> {
            assertThat(call.payload(Reminder.class)).isEqualTo(reminder);
            assertThat(call.payload(String.class)).isEqualTo("{\"bookingId\":7,\"day\":\"2027-01-01\"}");
            assertThatThrownBy(() -> call.payload(Long.class)).isInstanceOf(PayloadException.class);
        });
    }
}
