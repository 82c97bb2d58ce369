package io.bosingak.spring.outbox;

import static org.assertj.core.api.Assertions.assertThat;

import io.bosingak.spring.TriggerHandler;
import io.bosingak.test.BosingakTest;
import io.bosingak.test.TestTime;
import java.time.Clock;
import java.time.Duration;
import java.time.Instant;
import java.util.List;
import java.util.concurrent.CopyOnWriteArrayList;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.condition.DisabledIfEnvironmentVariable;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.boot.test.context.SpringBootTest;
import org.springframework.test.annotation.DirtiesContext;
import org.springframework.test.context.DynamicPropertyRegistry;
import org.springframework.test.context.DynamicPropertySource;

/** Under {@code @BosingakTest}, the clock never passes a trigger that is still in the outbox. */
@BosingakTest
@SpringBootTest(
        classes = {Instance.Application.class, VirtualTimeTest.Chain.class},
        properties = {"bosingak.jdbc.initialize-schema=true", "logging.level.root=warn"})
@DirtiesContext
@DisabledIfEnvironmentVariable(named = "BOSINGAK_DATABASES", matches = "skip")
class VirtualTimeTest {
    static class Chain {
        final List<Instant> runs = new CopyOnWriteArrayList<>();

        @Autowired
        Outbox outbox;

        @Autowired
        Clock clock;

        final List<Instant> repeats = new CopyOnWriteArrayList<>();

        @TriggerHandler(topic = "repeat", deduplicate = true)
        void repeat() {
            repeats.add(clock.instant());
            if (repeats.size() < 3) {
                outbox.scheduleOrReplace("repeat", "own-id")
                        .after(Duration.ofHours(1))
                        .send();
            }
        }

        @TriggerHandler(topic = "chain", deduplicate = true)
        void step() {
            runs.add(clock.instant());
            if (runs.size() < 3) {
                outbox.scheduleOrReplace("chain", "step-" + runs.size())
                        .after(Duration.ofHours(1))
                        .send();
            }
        }
    }

    @DynamicPropertySource
    static void database(DynamicPropertyRegistry properties) throws Exception {
        String url = DatabaseServer.MYSQL.createDatabase();
        properties.add("spring.datasource.url", () -> url);
    }

    @Test
    void aHandlerCanScheduleItsOwnIdAgain(@Autowired Instance instance, @Autowired Chain chain) {
        TestTime time = instance.bean(TestTime.class);
        Instant start = time.instant();
        instance.commit(outbox -> outbox.scheduleOrReplace("repeat", "own-id")
                .after(Duration.ofHours(1))
                .send());

        for (int hour = 0; hour < 3; hour++) {
            time.advance(Duration.ofHours(1));
        }

        assertThat(chain.repeats)
                .extracting(run -> Duration.between(start, run))
                .containsExactly(Duration.ofHours(1), Duration.ofHours(2), Duration.ofHours(3));
    }

    @Test
    void followUpWorkRunsAtItsOwnTime(@Autowired Instance instance, @Autowired Chain chain) {
        TestTime time = instance.bean(TestTime.class);
        time.advance(Duration.ofDays(400));
        Instant start = time.instant();
        instance.commit(outbox -> outbox.scheduleOrReplace("chain", "step-0")
                .after(Duration.ofHours(1))
                .send());

        time.advance(Duration.ofHours(3));

        assertThat(chain.runs)
                .extracting(run -> Duration.between(start, run))
                .containsExactly(Duration.ofHours(1), Duration.ofHours(2), Duration.ofHours(3));
    }
}
