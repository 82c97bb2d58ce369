package io.bosingak.spring;

import static io.bosingak.spring.Apps.await;
import static java.time.Duration.ofHours;
import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;
import static org.junit.jupiter.params.provider.Arguments.arguments;

import io.bosingak.Bosingak;
import io.bosingak.json.Json;
import io.bosingak.model.RetryPolicy;
import io.bosingak.model.Series;
import io.bosingak.test.BosingakTest;
import io.bosingak.test.DevCluster;
import io.bosingak.test.TestTime;
import io.bosingak.worker.Delivery;
import io.bosingak.worker.RetryException;
import java.time.Duration;
import java.time.Instant;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.CountDownLatch;
import java.util.stream.Stream;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.ExtendWith;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.Arguments;
import org.junit.jupiter.params.provider.CsvSource;
import org.junit.jupiter.params.provider.MethodSource;
import org.springframework.boot.ApplicationArguments;
import org.springframework.boot.ApplicationRunner;
import org.springframework.boot.test.system.CapturedOutput;
import org.springframework.boot.test.system.OutputCaptureExtension;
import org.springframework.context.ConfigurableApplicationContext;

@BosingakTest
class RecurringTest {
    private static final List<Delivery> RUNS = new CopyOnWriteArrayList<>();

    private final List<ConfigurableApplicationContext> apps = new CopyOnWriteArrayList<>();
    private final DevCluster cluster;
    private final Bosingak bosingak;
    private final TestTime time;

    static class Job {
        @Recurring(id = "job", cron = "${cron:}", zone = "${zone:}", every = "${every:}")
        void run(Delivery delivery) {
            RUNS.add(delivery);
        }
    }

    static class Failing {
        @Recurring(id = "failing", every = "1h", maxAttempts = 2)
        void run(Delivery delivery) {
            RUNS.add(delivery);
            throw new RetryException("the bank is closed", Duration.ofMinutes(90));
        }
    }

    static class Skipping {
        @Recurring(
                id = "job",
                cron = "${cron:}",
                every = "${every:}",
                zone = "${zone:Asia/Seoul}",
                calendars = "${calendars:}",
                weekend = "${weekend:}",
                backoff = "${backoff:}",
                maxBackoff = "${max-backoff:}")
        void run() {}
    }

    static class Payroll {
        @Recurring(
                id = "job",
                cron = "${cron:}",
                every = "${every:}",
                zone = "Asia/Seoul",
                calendars = "kr-holidays",
                dayOff = Series.DayOff.PREVIOUS,
                weekend = "${weekend:}",
                multiplier = 1.5)
        void run() {}
    }

    static class NoDaysOff {
        @Recurring(id = "job", cron = "@daily", zone = "UTC", dayOff = Series.DayOff.SKIP)
        void run() {}
    }

    static class FailedRunner implements ApplicationRunner {
        @TriggerHandler(topic = "unready", maxAttempts = 9)
        void handle() {}

        @Override
        public void run(ApplicationArguments arguments) {
            throw new IllegalStateException("the warm-up has failed");
        }
    }

    record SeriesRunner(Bosingak client) implements ApplicationRunner {
        @Recurring(id = "warm-up", every = "24h")
        void warmUp(Delivery delivery) {
            RUNS.add(delivery);
        }

        @Override
        public void run(ApplicationArguments arguments) {
            client.call("POST", "series/shop.warm-up/run-now", null);
        }
    }

    record TopicRunner(Bosingak client) implements ApplicationRunner {
        @TriggerHandler(topic = "overridden", maxAttempts = 9, backoff = "7s")
        void handle() {}

        @Override
        public void run(ApplicationArguments arguments) {
            client.call("PATCH", "topics/overridden", Map.of("limits", Map.of("retry", Map.of("maxAttempts", 3))));
        }
    }

    static class RejectedRule {
        @TriggerHandler(topic = "unready", maxAttempts = 9)
        void handle() {}

        @Recurring(id = "never", cron = "0 0 0 30 2 *", zone = "UTC")
        void run() {}
    }

    static class Endless {
        @Recurring(id = "once", every = "1h", maxAttempts = 1)
        void once(Delivery delivery) throws InterruptedException {
            RUNS.add(delivery);
            new CountDownLatch(1).await();
        }

        @Recurring(id = "twice", every = "1h", maxAttempts = 2)
        void twice(Delivery delivery) throws InterruptedException {
            once(delivery);
        }
    }

    RecurringTest(DevCluster cluster) {
        this.cluster = cluster;
        bosingak = cluster.client();
        time = cluster.time();
    }

    @AfterEach
    void reset() {
        apps.forEach(ConfigurableApplicationContext::close);
        bosingak.listSeries()
                .forEach(series -> bosingak.call("DELETE", "series/" + series.id() + "?abortPending=true", null));
        RUNS.clear();
    }

    @Test
    void threeInstancesRunAnHourlyMethod24TimesADay() {
        for (int i = 0; i < 3; i++) {
            start(Job.class, "cron=0 0 * * * *", "zone=Asia/Seoul");
        }
        time.advance(ofHours(24));
        assertThat(RUNS.stream().map(Delivery::due))
                .hasSize(24)
                .doesNotHaveDuplicates()
                .allMatch(due -> due.getEpochSecond() % 3600 == 0);
    }

    @Test
    @ExtendWith(OutputCaptureExtension.class)
    void theStoredRuleStaysIfANewOneWouldLoseAnExclusion(CapturedOutput output) {
        start(Job.class, "cron=0 0 * * * *", "zone=UTC").close();
        String next = bosingak.getSeries("shop.job").status().next().localTime();
        bosingak.call("POST", "series/shop.job/exclude", Map.of("localTime", next));
        start(Job.class, "cron=0 30 * * * *", "zone=UTC");
        assertThat(output).contains("the stored series stays as it is", next + " --undo");
        assertThat(bosingak.getSeries("shop.job").cron()).isEqualTo("0 0 * * * *");
    }

    @Test
    void aPausedSeriesStaysPausedAfterARestart() {
        start(Job.class, "every=1h").close();
        bosingak.call("POST", "series/shop.job/pause", null);
        start(Job.class, "every=30m");
        time.advance(ofHours(2));
        Series series = bosingak.getSeries("shop.job");
        assertThat(series.every()).hasMinutes(30);
        assertThat(series.status().state()).isEqualTo(Series.State.PAUSED);
        assertThat(RUNS).isEmpty();
    }

    @Test
    void anOccurrenceReplacesARunThatWaitsForARetry() {
        start(Failing.class);
        Instant first = bosingak.getSeries("shop.failing").status().next().due();
        time.advanceTo(first.plus(ofHours(2)));
        assertThat(RUNS).map(Delivery::attempt).containsExactly(1, 1, 1);
        assertThat(bosingak.getSeries("shop.failing").status().counts().missed())
                .isEqualTo(2);
    }

    @ParameterizedTest
    @CsvSource({"0 0 9 13 * FRI, 2027-08-13", "0 0 9 * * */2, 2027-01-01 2027-01-03 2027-01-04 2027-01-06"})
    void cronHasTheMeaningThatSpringGivesIt(String cron, String days) {
        start(Job.class, "cron=" + cron, "zone=Asia/Seoul");
        assertDays("2027-01-01", days);
    }

    /** Chuseok of 2027 is from Tuesday 14 to Thursday 16 September, and Christmas is a Saturday. */
    @Test
    void theSeriesFollowsEveryChangeOfItsDaysOff() {
        String daily = "cron=0 0 9 * * *";
        start(Skipping.class, daily, "calendars=kr-holidays").close();
        assertDays("2027-09-13", "2027-09-13 2027-09-17 2027-09-18");
        start(Skipping.class, "every=24h", "zone=UTC", "calendars=kr-holidays", "weekend=sat, SUN")
                .close();
        assertDays("2027-09-13", "2027-09-13 2027-09-17 2027-09-20");
        start(Payroll.class, "cron=0 0 9 26 * *").close();
        assertDays("2027-12-01", "2027-12-24 2028-01-25");
        start(Payroll.class, "cron=0 0 9 26 * *", "weekend=NONE").close();
        assertDays("2027-12-01", "2027-12-26");
        assertThat(bosingak.getSeries("shop.job").trigger().retry().multiplierPercent())
                .isEqualTo(150);
        start(Skipping.class, daily, "backoff=10m", "max-backoff=1h");
        assertDays("2027-09-13", "2027-09-13 2027-09-14");
        assertThat(bosingak.getSeries("shop.job").trigger().retry())
                .extracting(RetryPolicy::initialBackoff, RetryPolicy::maxBackoff, RetryPolicy::multiplierPercent)
                .containsExactly(Duration.ofMinutes(10), ofHours(1), 0);
    }

    static Stream<Arguments> invalidDaysOff() {
        return Stream.of(
                arguments(Skipping.class, "cron=@daily;calendars=kr-holiday", "kr-holiday"),
                arguments(Skipping.class, "cron=@daily;weekend=SAT,SON", "weekend: expected weekdays"),
                arguments(Skipping.class, "every=1h;weekend=SUN;zone=", "zone: expected the time zone of the days off"),
                arguments(Skipping.class, "cron=@monthly;calendars=kr-holidays", "expected a policy"),
                arguments(Skipping.class, "every=24h;calendars=kr-holidays", "counts from 00:00 UTC"),
                arguments(Payroll.class, "every=1h", "dayOff: expected SKIP"),
                arguments(NoDaysOff.class, "", "dayOff: expected calendars or a weekend"));
    }

    @ParameterizedTest
    @MethodSource("invalidDaysOff")
    void invalidDaysOffFailTheStartAndNameTheMethod(Class<?> bean, String properties, String problem) {
        assertThatThrownBy(() -> start(bean, properties.split(";")))
                .hasStackTraceContaining("@Recurring " + bean.getName() + ".run")
                .hasStackTraceContaining(problem);
    }

    @ParameterizedTest
    @CsvSource({
        "0 0 25 * * *, UTC, '', cron: Invalid value for HourOfDay",
        "0 0 0 30 2 *, UTC, '', ten years",
        "0 0 2 * * *, '', '', zone: expected the time zone",
        "0 0 2 * * *, KST, '', zone: Unknown time-zone ID",
        "0 0 2 * * *, UTC, 1h, exactly one of cron and every",
        "'', '', 1500ms, every: expected whole seconds"
    })
    void anInvalidRuleFailsTheStartAndNamesTheMethod(String cron, String zone, String every, String problem) {
        assertThatThrownBy(() -> start(Job.class, "cron=" + cron, "zone=" + zone, "every=" + every))
                .hasStackTraceContaining("@Recurring " + Job.class.getName() + ".run")
                .hasStackTraceContaining(problem);
        assertThat(bosingak.listSeries()).isEmpty();
    }

    @Test
    void anApplicationWithoutANameFailsTheStart() {
        assertThatThrownBy(() -> start(Job.class, "every=1h", "spring.application.name="))
                .hasMessageContaining("set spring.application.name");
    }

    @Test
    void anInstanceThatDoesNotBecomeReadyStoresNothing() {
        Map.of(FailedRunner.class, "warm-up", RejectedRule.class, "ten years").forEach((bean, problem) -> {
            assertThatThrownBy(() -> Apps.app(cluster.addresses().get(0), Failing.class, bean)
                            .run())
                    .hasStackTraceContaining(problem);
            assertThat(bosingak.listSeries()).isEmpty();
            assertThat(bosingak.call("GET", "topics", null).toString()).doesNotContain("unready");
        });
    }

    @Test
    void aRunnerCanUseANewSeriesAndOverrideAPolicy() {
        start(SeriesRunner.class);
        await().until(() -> RUNS.size() == 1);
        start(TopicRunner.class);
        assertThat(bosingak.call("GET", "topics/overridden", null).toString())
                .contains("maxAttempts=3", "initialBackoff=7s");
    }

    @ParameterizedTest
    @CsvSource({"true, 1500, 0", "true, 540, 0", "true, 0, 1", "false, 4000, 1"})
    void aWaitingOccurrenceRunsUnlessItsMethodHasBeenOff(boolean wasOff, int minutesLate, int runs) {
        start(Job.class, "every=24h").close();
        if (wasOff) {
            start(Job.class, "every=-");
        }
        Instant due = bosingak.getSeries("shop.job").status().next().due();
        time.advanceTo(due.plus(Duration.ofMinutes(minutesLate)));
        start(Job.class, "every=24h");
        time.settle();
        assertThat(RUNS).hasSize(runs);
        time.advance(ofHours(24));
        assertThat(RUNS).hasSize(runs + 1);
    }

    @Test
    void aDashDoesNotStopTheMethodOnOtherInstances() {
        start(Job.class, "every=1h");
        start(Job.class, "every=-");
        time.advance(ofHours(3));
        assertThat(RUNS).hasSize(3);
    }

    @Test
    void aMethodThatOtherInstancesHaveOnRunsAfterTheirOutage() {
        ConfigurableApplicationContext batch = start(Job.class, "every=24h");
        start(Job.class, "every=-");
        await().until(() -> {
            DisabledSeries.unmarkIfHandled(bosingak, "shop.job");
            return !bosingak.getSeries("shop.job").trigger().labels().containsKey("method-disabled");
        });
        batch.close();
        time.advanceTo(bosingak.getSeries("shop.job").status().next().due().plus(ofHours(9)));
        start(Job.class, "every=24h");
        time.settle();
        assertThat(RUNS).hasSize(1);
    }

    @Test
    void aStopMakesADeadLetterOnlyOfAMethodWithOneAttempt() {
        ConfigurableApplicationContext app = start(Endless.class, "bosingak.worker.shutdown-timeout=0s");
        List<String> ids = List.of("shop.once", "shop.twice");
        ids.forEach(id -> bosingak.call("POST", "series/" + id + "/run-now", null));
        await().until(() -> RUNS.size() == 2);
        app.close();
        assertThat(ids)
                .map(id -> bosingak.get(bosingak.getSeries(id).status().lastTriggerId()))
                .map(job -> job.state() + " " + job.failures())
                .containsExactly("DEAD_LETTERED 1", "FIRED 0");
    }

    @Test
    void aLongBackoffRaisesTheDefaultMaximum() {
        start(Skipping.class, "cron=@daily", "backoff=1h");
        assertThat(bosingak.getSeries("shop.job").trigger().retry().maxBackoff())
                .hasHours(1);
    }

    @Test
    void aDashPutsNoSeries() {
        start(Job.class, "cron=-");
        assertThat(bosingak.listSeries()).isEmpty();
    }

    @Test
    @ExtendWith(OutputCaptureExtension.class)
    void onlyARemovedMethodGivesAWarningWithTheCommandThatDeletesItsSeries(CapturedOutput output) {
        start(Failing.class, "spring.application.name=other").close();
        for (String id : List.of("shop.failing", "shop.job")) {
            bosingak.series(id, id).every(ofHours(1)).label("app", "shop").put();
        }
        start(Job.class, "every=-");
        await().until(() -> output.getOut().contains("bosingak series delete"));
        await().until(() -> Thread.getAllStackTraces().values().stream()
                .flatMap(Stream::of)
                .noneMatch(frame -> frame.getMethodName().equals("reportOrphans")));
        assertThat(output.getOut().lines().filter(line -> line.contains("bosingak series delete")))
                .singleElement()
                .asString()
                .contains("WARN", "bosingak series delete shop.failing --namespace default");
        assertThat(bosingak.listSeries()).hasSize(3);
    }

    /** Expects the runs from a day on, at 09:00 in Seoul. */
    private void assertDays(String from, String days) {
        List<String> expected = List.of(days.split(" "));
        Map<String, Object> request = Map.of("id", "shop.job", "fromTime", from + "T00:00", "count", 10);
        assertThat(Json.asObjects(
                                bosingak.call("POST", "series/preview", request).get("occurrences"))
                        .stream()
                        .filter(occurrence -> !"NOT_RUN_REASON_DAY_OFF".equals(occurrence.get("notRun")))
                        .limit(expected.size()))
                .map(occurrence -> occurrence.get("due"))
                .isEqualTo(expected.stream().map(day -> day + "T00:00:00Z").toList());
    }

    private ConfigurableApplicationContext start(Class<?> bean, String... properties) {
        ConfigurableApplicationContext app = Apps.run(cluster, bean, properties);
        apps.add(app);
        Optional.ofNullable(app.getBean(BosingakWorker.class).worker()).ifPresent(time::track);
        return app;
    }
}
