package com.example.migration;

import static org.assertj.core.api.Assertions.assertThat;

import com.github.kagkarlsson.scheduler.SchedulerClient;
import com.github.kagkarlsson.scheduler.exceptions.TaskInstanceException;
import com.github.kagkarlsson.scheduler.task.helper.OneTimeTask;
import com.github.kagkarlsson.scheduler.task.helper.Tasks;
import io.bosingak.Bosingak;
import io.bosingak.json.Json;
import io.bosingak.spring.TriggerHandler;
import io.bosingak.spring.outbox.Outbox;
import io.bosingak.test.BosingakTest;
import io.bosingak.test.TestTime;
import java.io.Serializable;
import java.sql.Timestamp;
import java.time.Duration;
import java.time.Instant;
import java.util.Date;
import java.util.List;
import java.util.Map;
import java.util.Properties;
import java.util.concurrent.Callable;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.Future;
import java.util.stream.IntStream;
import javax.sql.DataSource;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import org.quartz.CronScheduleBuilder;
import org.quartz.Job;
import org.quartz.JobBuilder;
import org.quartz.JobDetail;
import org.quartz.JobExecutionContext;
import org.quartz.Scheduler;
import org.quartz.SchedulerException;
import org.quartz.SimpleScheduleBuilder;
import org.quartz.Trigger;
import org.quartz.TriggerBuilder;
import org.quartz.TriggerKey;
import org.quartz.impl.matchers.GroupMatcher;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.boot.autoconfigure.EnableAutoConfiguration;
import org.springframework.boot.test.context.SpringBootTest;
import org.springframework.context.annotation.Configuration;
import org.springframework.context.annotation.Import;
import org.springframework.core.io.ClassPathResource;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.jdbc.datasource.TransactionAwareDataSourceProxy;
import org.springframework.jdbc.datasource.init.ResourceDatabasePopulator;
import org.springframework.scheduling.quartz.SchedulerFactoryBean;
import org.springframework.transaction.support.TransactionTemplate;

/** Moves stored jobs from two threads, while a third cancels bookings. Each subclass provides a database. */
@SpringBootTest(
        classes = MoveStoredJobsTest.Application.class,
        webEnvironment = SpringBootTest.WebEnvironment.NONE,
        // The shop's properties forward the topic remind to Kafka.
        properties = {"spring.config.name=none", "bosingak.jdbc.initialize-schema=true"})
@BosingakTest
abstract class MoveStoredJobsTest {
    private static final int BOOKINGS = 60;

    @Configuration
    @EnableAutoConfiguration
    @Import({Reminders.class, Bookings.class})
    static class Application {}

    static class Reminders {
        final List<String> sent = new CopyOnWriteArrayList<>();

        @TriggerHandler(topic = "remind")
        public void remind(String booking) {
            sent.add(booking);
        }
    }

    public static class QuartzReminder implements Job {
        @Override
        public void execute(JobExecutionContext context) {}
    }

    record Reminder(String channel) implements Serializable {}

    /** The types and names that differ between the databases. */
    record Dialect(String bookingTime, String taskTime, String bytes, String quartzScript, String quartzDelegate) {}

    interface Mover {
        void moveAll() throws Exception;
    }

    interface Canceller {
        void cancel(String booking) throws Exception;
    }

    @Autowired
    DataSource database;

    @Autowired
    Outbox outbox;

    @Autowired
    TransactionTemplate transaction;

    @Autowired
    Reminders reminders;

    @Autowired
    Bookings bookings;

    @Autowired
    JdbcTemplate sql;

    @Autowired
    Bosingak bosingak;

    abstract Dialect dialect();

    @BeforeEach
    void createBookings() {
        sql.execute("CREATE TABLE IF NOT EXISTS bookings (id VARCHAR(40) PRIMARY KEY, remind_at %s)"
                .formatted(dialect().bookingTime()));
    }

    @Test
    void onlyOneJobOfTheCurrentTimeClaimsAReminder() {
        Instant second = Instant.parse("2030-01-01T09:00:00Z");
        sql.update("INSERT INTO bookings VALUES ('cancelled', NULL)");
        assertThat(bookings.claimReminder("cancelled", second)).isFalse();

        for (int millis : List.of(0, 1, 499, 500, 999)) {
            String booking = "postponed-" + millis;
            Instant due = second.plusMillis(millis);
            Timestamp withMicroseconds = Timestamp.from(due.plusNanos(456_000));
            sql.update("INSERT INTO bookings VALUES (?, ?)", booking, withMicroseconds);
            assertThat(bookings.claimReminder(booking, due.minusSeconds(2))).isFalse();
            assertThat(bookings.claimReminder(booking, due)).as(booking).isTrue();
            assertThat(bookings.claimReminder(booking, due)).isFalse();
        }
    }

    @Test
    void quartzKeepsOnlyItsPausedRepeatingAndImminentJobs(TestTime time) throws Exception {
        ResourceDatabasePopulator tables = new ResourceDatabasePopulator(new ClassPathResource(
                "org/quartz/impl/jdbcjobstore/" + dialect().quartzScript()));
        tables.setCommentPrefixes("--", "#");
        tables.execute(database);
        Scheduler quartz = clusteredQuartz();
        try {
            Instant due = time.instant().plus(Duration.ofDays(30));
            for (String booking : bookings("quartz-")) {
                scheduleInQuartz(quartz, booking, due);
            }
            scheduleInQuartz(quartz, "imminent", Instant.now().plusSeconds(60));
            scheduleInQuartz(quartz, "paused", due);
            quartz.pauseTrigger(new TriggerKey("paused", "remind"));
            scheduleOtherShapesInQuartz(quartz, due.plus(Duration.ofDays(400)));

            MoveFromQuartz mover = new MoveFromQuartz(quartz, bookings, outbox, transaction);
            moveWhileCancelling(
                    "quartz-", mover::moveAll, booking -> quartz.unscheduleJob(new TriggerKey(booking, "remind")));

            assertThat(quartz.getTriggerKeys(GroupMatcher.anyGroup()))
                    .map(TriggerKey::getName)
                    .containsExactlyInAnyOrder("imminent", "paused", "repeating", "cron");
            assertTheOtherBookingsAreRemindedAt("quartz-", due, time);
            assertThat(jsonOf("remind-job-data")).isEqualTo(Map.of("channel", "sms", "language", "ko"));
            assertThat(jsonOf("remind-trigger-data")).isEqualTo(Map.of("channel", "mail", "language", "ko"));
        } finally {
            quartz.shutdown();
        }
    }

    @Test
    void dbSchedulerKeepsOnlyItsImminentJobs(TestTime time) throws Exception {
        String table =
                """
                CREATE TABLE scheduled_tasks (task_name VARCHAR(100), task_instance VARCHAR(100), task_data %1$s,
                    execution_time %2$s, picked BOOLEAN, picked_by TEXT, last_success %2$s, last_failure %2$s,
                    consecutive_failures INT, last_heartbeat %2$s, version BIGINT, priority SMALLINT,
                    PRIMARY KEY (task_name, task_instance))
                """;
        sql.execute(table.formatted(dialect().bytes(), dialect().taskTime()));
        OneTimeTask<Object> task = Tasks.oneTime("remind", Object.class).execute((instance, context) -> {});
        SchedulerClient scheduler = SchedulerClient.Builder.create(new TransactionAwareDataSourceProxy(database), task)
                .build();
        Instant due = time.instant().plus(Duration.ofDays(30));
        for (String booking : bookings("db-")) {
            // This is a task without data.
            scheduler.scheduleIfNotExists(task.instance(booking), due);
        }
        Instant later = due.plus(Duration.ofDays(400));
        scheduler.scheduleIfNotExists(task.instance("text", "sms"), later);
        scheduler.scheduleIfNotExists(task.instance("object", new Reminder("sms")), later);
        sql.update("INSERT INTO bookings (id) VALUES ('text'), ('object')");
        scheduler.scheduleIfNotExists(task.instance("imminent", "imminent"), Instant.now());

        MoveFromDbScheduler mover = new MoveFromDbScheduler(scheduler, bookings, outbox, transaction);
        moveWhileCancelling("db-", mover::moveAll, booking -> {
            try {
                scheduler.cancel(task.instance(booking));
            } catch (TaskInstanceException alreadyMoved) {
                // The outbox cancels it.
            }
        });

        assertThat(sql.queryForList("SELECT task_instance FROM scheduled_tasks", String.class))
                .containsExactly("imminent");
        assertTheOtherBookingsAreRemindedAt("db-", due, time);
        assertThat(bosingak.get("remind-text").payloadText()).isEqualTo("sms");
        assertThat(jsonOf("remind-object")).isEqualTo(Map.of("channel", "sms"));
    }

    private Map<String, Object> jsonOf(String id) {
        return Json.parse(bosingak.get(id).payload());
    }

    private static List<String> bookings(String prefix) {
        return IntStream.range(0, BOOKINGS).mapToObj(number -> prefix + number).toList();
    }

    private static boolean isCancelled(String booking) {
        return booking.matches(".*[02468]");
    }

    private void moveWhileCancelling(String prefix, Mover mover, Canceller oldScheduler) throws Exception {
        bookings(prefix).forEach(booking -> sql.update("INSERT INTO bookings (id) VALUES (?)", booking));
        Callable<Object> move = () -> {
            mover.moveAll();
            return null;
        };
        Callable<Object> cancel = Executors.callable(() -> bookings(prefix).stream()
                .filter(MoveStoredJobsTest::isCancelled)
                .forEach(booking -> cancelInBoth(booking, oldScheduler)));
        ExecutorService threads = Executors.newFixedThreadPool(3);
        try {
            for (Future<Object> result : threads.invokeAll(List.of(move, move, cancel))) {
                result.get();
            }
        } finally {
            threads.shutdown();
        }
    }

    private void cancelInBoth(String booking, Canceller oldScheduler) {
        transaction.executeWithoutResult(status -> {
            bookings.lock(booking);
            try {
                oldScheduler.cancel(booking);
            } catch (Exception e) {
                throw new IllegalStateException(e);
            }
            outbox.cancel("remind-" + booking);
        });
    }

    private void assertTheOtherBookingsAreRemindedAt(String prefix, Instant due, TestTime time) {
        reminders.sent.clear();
        time.advanceTo(due.minusMillis(1));
        assertThat(reminders.sent).isEmpty();
        time.advanceTo(due);
        assertThat(reminders.sent)
                .containsExactlyInAnyOrderElementsOf(bookings(prefix).stream()
                        .filter(booking -> !isCancelled(booking))
                        .toList());
    }

    private Scheduler clusteredQuartz() throws Exception {
        Properties properties = new Properties();
        properties.put("org.quartz.jobStore.isClustered", "true");
        properties.put(
                "org.quartz.jobStore.driverDelegateClass",
                "org.quartz.impl.jdbcjobstore." + dialect().quartzDelegate());
        SchedulerFactoryBean factory = new SchedulerFactoryBean();
        factory.setSchedulerName("shop");
        factory.setDataSource(database);
        factory.setQuartzProperties(properties);
        factory.afterPropertiesSet();
        return factory.getScheduler();
    }

    private static void scheduleInQuartz(Scheduler quartz, String booking, Instant due) throws SchedulerException {
        quartz.scheduleJob(
                JobBuilder.newJob(QuartzReminder.class).build(),
                trigger(booking, due).build());
    }

    /** Adds triggers that share a durable job with data. */
    private void scheduleOtherShapesInQuartz(Scheduler quartz, Instant due) throws SchedulerException {
        JobDetail job = JobBuilder.newJob(QuartzReminder.class)
                .storeDurably()
                .usingJobData("channel", "sms")
                .usingJobData("language", "ko")
                .build();
        quartz.addJob(job, false);
        List<TriggerBuilder<? extends Trigger>> shapes = List.of(
                trigger("job-data", due),
                trigger("trigger-data", due).usingJobData("channel", "mail"),
                trigger("repeating", due).withSchedule(SimpleScheduleBuilder.repeatHourlyForTotalCount(2)),
                trigger("cron", due).withSchedule(CronScheduleBuilder.dailyAtHourAndMinute(9, 0)));
        for (TriggerBuilder<? extends Trigger> shape : shapes) {
            Trigger trigger = shape.forJob(job).build();
            sql.update("INSERT INTO bookings (id) VALUES (?)", trigger.getKey().getName());
            quartz.scheduleJob(trigger);
        }
    }

    private static TriggerBuilder<Trigger> trigger(String booking, Instant due) {
        return TriggerBuilder.newTrigger().withIdentity(booking, "remind").startAt(Date.from(due));
    }
}
