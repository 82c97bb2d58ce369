package io.bosingak.spring.outbox;

import static io.bosingak.spring.outbox.Deployment.NOW;
import static io.bosingak.spring.outbox.Deployment.await;
import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import io.bosingak.model.Trigger;
import io.bosingak.model.Trigger.State;
import io.bosingak.spring.BosingakWorker;
import io.bosingak.spring.Deduplicator;
import io.bosingak.spring.TriggerHandler;
import io.bosingak.worker.Delivery;
import io.bosingak.worker.HandlerInterceptor;
import io.bosingak.worker.RetryException;
import java.io.IOException;
import java.sql.Connection;
import java.sql.DriverManager;
import java.time.Duration;
import java.time.Instant;
import java.util.List;
import java.util.Map;
import java.util.Random;
import java.util.TimeZone;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.function.Function;
import java.util.stream.IntStream;
import javax.sql.DataSource;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.EnumSource;
import org.springframework.context.annotation.Bean;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.transaction.support.TransactionSynchronization;
import org.springframework.transaction.support.TransactionSynchronizationManager;

/** A deduplicated handler changes the database once for each trigger. */
class InboxTest {
    static class Rewards {
        final JdbcTemplate jdbc;

        Rewards(JdbcTemplate jdbc) {
            this.jdbc = jdbc;
        }

        @TriggerHandler(topic = "reward", deduplicate = true)
        void reward(Delivery delivery) throws Exception {
            jdbc.update("UPDATE wallet SET balance = balance + 1000");
            after(delivery);
        }

        void after(Delivery delivery) throws Exception {}
    }

    @ParameterizedTest
    @EnumSource
    void aRequeueDoesNotRepeatWorkThatWasCommittedBeforeACrash(DatabaseServer server) throws Exception {
        try (Deployment deployment = withWallet(server)) {
            Process process = deployment.fork(KilledAfterCommit.class);
            deployment.client.call("PATCH", "topics/reward", Map.of("limits", Map.of("lease", "6s")));
            deployment.client.schedule("reward", "r").at(NOW).maxAttempts(1).send();
            deployment.awaitKilled(process);
            await().until(() -> deployment.state("r") == State.DEAD_LETTERED);
            assertThat(balance(deployment)).isEqualTo(1000);

            deployment.start(Rewards.class);
            deployment.client.call("POST", "dead-letters/r/requeue", null);

            await().until(() -> deployment.state("r") == State.COMPLETED);
            assertThat(balance(deployment)).isEqualTo(1000);
        }
    }

    static class KilledAfterCommit extends Rewards {
        KilledAfterCommit(JdbcTemplate jdbc) {
            super(jdbc);
        }

        @Override
        void after(Delivery delivery) {
            TransactionSynchronizationManager.registerSynchronization(new TransactionSynchronization() {
                @Override
                public void afterCommit() {
                    Deployment.Forked.kill();
                }
            });
        }
    }

    @ParameterizedTest
    @EnumSource
    void aDuplicateHasTheCommittedOutputAndOnlyOutputsNeedTheirColumn(DatabaseServer server) throws Exception {
        try (Deployment deployment = withWallet(server)) {
            deployment.start(Outputs.class);
            Function<String, Trigger> run = id -> {
                deployment.client.schedule("reward", id).at(NOW).maxAttempts(2).send();
                return deployment.client.await(id, Duration.ofMinutes(3));
            };
            Trigger duplicate = run.apply("output-1");
            assertThat(duplicate.receipt().attempt()).isEqualTo(2);
            assertThat(duplicate.output()).isEqualTo(Outputs.output());
            assertThat(balance(deployment)).isEqualTo(1000);

            deployment.jdbc.execute("ALTER TABLE bosingak_inbox DROP COLUMN output");
            assertThat(run.apply("plain").state()).isEqualTo(State.COMPLETED);
            assertThat(run.apply("output-2").lastError()).contains("ALTER TABLE bosingak_inbox ADD COLUMN output");
            assertThat(balance(deployment)).isEqualTo(2000);
        }
    }

    /** Each first attempt fails after its commit. */
    static class Outputs extends Rewards {
        Outputs(JdbcTemplate jdbc) {
            super(jdbc);
        }

        static byte[] output() {
            byte[] output = new byte[65_536];
            new Random(1).nextBytes(output);
            return output;
        }

        @Override
        void after(Delivery delivery) {
            if (delivery.id().startsWith("output")) {
                delivery.setOutput(output());
            }
        }

        @Bean
        static HandlerInterceptor failure() {
            return (delivery, next) -> {
                next.handle(delivery);
                if (delivery.attempt() == 1) {
                    throw new RetryException("expected by the test", Duration.ofMillis(1));
                }
            };
        }
    }

    @ParameterizedTest
    @EnumSource
    void timeZonesAndCollationsChangeNoTimeAndNoId(DatabaseServer server) throws Exception {
        TimeZone before = TimeZone.getDefault();
        TimeZone.setDefault(TimeZone.getTimeZone("Asia/Seoul"));
        try (Deployment deployment = withWallet(server)) {
            if (server == DatabaseServer.POSTGRESQL) {
                // The driver would replace the server's zone with that of the JVM.
                deployment.set("spring.datasource.hikari.connection-init-sql", "SET TIME ZONE 'America/New_York'");
            }
            Instance instance = deployment.start(Rewards.class);
            String hourOfEpoch = server == DatabaseServer.MYSQL
                    ? "SELECT HOUR(FROM_UNIXTIME(0))"
                    : "SELECT EXTRACT(HOUR FROM to_timestamp(0))";
            assertThat(instance.bean(JdbcTemplate.class).queryForObject(hourOfEpoch, Integer.class))
                    .as("the hour of the epoch in New York")
                    .isEqualTo(19);
            long start = System.currentTimeMillis();
            instance.commit(outbox -> {
                // Half an hour after New York's clocks have skipped an hour.
                outbox.scheduleOrReplace("remind", "gap")
                        .at(Instant.parse("2027-03-14T07:30:00Z"))
                        .send();
                outbox.scheduleOrReplace("reward", "A-1").at(NOW).send();
                outbox.scheduleOrReplace("reward", "a-1").at(NOW).send();
            });
            instance.drain();

            Map<String, Object> gap = deployment.client.call("GET", "triggers/gap", null);
            // Once that date has passed, the trigger is due at once.
            assertThat(List.of(gap.get("due"), String.valueOf(gap.get("requestedDue"))))
                    .contains("2027-03-14T07:30:00Z");
            await().until(() ->
                    deployment.state("A-1") == State.COMPLETED && deployment.state("a-1") == State.COMPLETED);
            assertThat(balance(deployment)).isEqualTo(2000);
            assertThat(deployment.number("SELECT MIN(handled) FROM bosingak_inbox"))
                    .isBetween(start, System.currentTimeMillis() + 1);
        } finally {
            TimeZone.setDefault(before);
        }
    }

    @ParameterizedTest
    @EnumSource
    void failedAttemptsAreUndoneAndARestartedIdRunsAgain(DatabaseServer server) throws Exception {
        try (Deployment deployment = withWallet(server)) {
            Instance instance = deployment.start(FailingTwice.class);
            Duration soon = Duration.ofMillis(1);
            for (int runs = 1; runs <= 2; runs++) {
                instance.commit(outbox -> outbox.scheduleOrReplace("flaky", "r")
                        .at(NOW)
                        .backoff(soon, soon)
                        .maxAttempts(100)
                        .send());
                instance.drain();
                await().until(() -> deployment.state("r") == State.COMPLETED);
                assertThat(deployment.client.get("r").receipt().attempt()).isGreaterThanOrEqualTo(3);
                assertThat(balance(deployment)).isEqualTo(runs);
            }
        }
    }

    @ParameterizedTest
    @EnumSource
    void aTransactionThatTheDatabaseHasEndedFailsTheAttempt(DatabaseServer server) throws Exception {
        try (Deployment deployment = withWallet(server)) {
            deployment.start(CatchingAnError.class);
            deployment
                    .client
                    .schedule("reward", "r")
                    .at(NOW)
                    .payload(server.name())
                    .maxAttempts(1)
                    .send();
            await().until(() -> List.of(State.COMPLETED, State.DEAD_LETTERED).contains(deployment.state("r")));
            assertThat(deployment.client.get("r").lastError()).contains("has ended the handler's transaction");
            assertThat(balance(deployment)).isZero();
        }
    }

    @Test
    void aHandlerThatGetsNoConnectionUsesNoAttempt() throws Exception {
        try (Deployment deployment = withWallet(DatabaseServer.POSTGRESQL)) {
            DataSource pool = deployment
                    .set("spring.datasource.hikari.maximum-pool-size", "1")
                    .set("spring.datasource.hikari.connection-timeout", "3000")
                    .set("bosingak.outbox.relay", "false")
                    .start(Rewards.class)
                    .bean(DataSource.class);
            Connection only = pool.getConnection();
            deployment.client.schedule("reward", "r").at(NOW).maxAttempts(1).send();
            await().until(() -> !deployment.client.get("r").lastError().isEmpty());
            assertThat(deployment.state("r")).isEqualTo(State.FIRED);
            only.close();

            await().until(() -> deployment.state("r") == State.COMPLETED);
            assertThat(balance(deployment)).isEqualTo(1000);
        }
    }

    @Test
    void aReadOnlyDatabaseAndATimeoutBeforeTheHandlerUseNoAttempt() throws Exception {
        try (Deployment deployment = withWallet(DatabaseServer.POSTGRESQL)) {
            DataSource pool = deployment
                    .set("spring.datasource.hikari.maximum-pool-size", "1")
                    .set("bosingak.outbox.relay", "false")
                    .start(Rewards.class, FailingTwice.class)
                    .bean(DataSource.class);
            try (Connection only = pool.getConnection()) {
                assertSnoozed(deployment, "flaky", "timeout");
                String readOnly = "SET default_transaction_read_only = on";
                deployment.jdbc.execute("ALTER DATABASE " + only.getCatalog() + " " + readOnly);
                only.createStatement().execute(readOnly);
            }
            assertSnoozed(deployment, "reward", "read-only transaction");
        }
    }

    private static void assertSnoozed(Deployment deployment, String topic, String cause) {
        deployment.client.schedule(topic, topic).at(NOW).maxAttempts(1).send();
        await().until(() -> !deployment.client.get(topic).lastError().isEmpty());
        assertThat(deployment.state(topic)).isEqualTo(State.FIRED);
        assertThat(deployment.client.get(topic).lastError()).contains(cause);
    }

    @Test
    void handlersLeaveConnectionsForTheApplication() throws Exception {
        try (Deployment deployment = new Deployment(DatabaseServer.POSTGRESQL)) {
            Instance instance = deployment.start(Slow.class);
            Slow slow = instance.bean(Slow.class);
            IntStream.range(0, 16)
                    .forEach(n ->
                            deployment.client.schedule("slow", "s" + n).at(NOW).send());
            await().until(() ->
                    instance.bean(BosingakWorker.class).worker().status().running() == 16 && slow.entered.get() >= 8);

            instance.commit(outbox -> outbox.scheduleOrReplace("remind", "meanwhile")
                    .at(Deployment.LATER)
                    .send());
            instance.drain();
            assertThat(slow.entered).hasValue(8);

            slow.proceed.countDown();
            await().until(() -> deployment.number("SELECT COUNT(*) FROM bosingak_inbox") == 16);
        }
    }

    static class Slow {
        final AtomicInteger entered = new AtomicInteger();
        final CountDownLatch proceed = new CountDownLatch(1);

        @TriggerHandler(topic = "slow", deduplicate = true)
        void run() throws InterruptedException {
            entered.incrementAndGet();
            proceed.await();
        }
    }

    static class CatchingAnError extends Rewards {
        CatchingAnError(JdbcTemplate jdbc) {
            super(jdbc);
        }

        @Override
        void after(Delivery delivery) {
            if (delivery.payloadText().equals("MYSQL")) {
                // A deadlock has this effect.
                jdbc.execute("ROLLBACK");
                jdbc.update("UPDATE wallet SET balance = balance + 1");
            } else {
                assertThatThrownBy(() -> jdbc.update("INSERT INTO wallet VALUES (NULL)"))
                        .hasMessageContaining("null");
            }
        }
    }

    record FailingTwice(JdbcTemplate jdbc) {
        @TriggerHandler(topic = "flaky", deduplicate = true, timeout = "1s")
        void run(Delivery delivery) throws IOException {
            jdbc.update("UPDATE wallet SET balance = balance + ?", delivery.attempt() < 3 ? 1000 : 1);
            if (delivery.attempt() == 1) {
                throw new IOException("expected by the test");
            } else if (delivery.attempt() == 2) {
                try {
                    new CountDownLatch(1).await();
                } catch (InterruptedException timeout) {
                    // Returns as if the work were complete.
                }
            }
        }
    }

    @ParameterizedTest
    @EnumSource
    void aConcurrentDuplicateWaitsForTheFirstAndIsSkipped(DatabaseServer server) throws Exception {
        try (Deployment deployment = withWallet(server)) {
            Instance instance = deployment.start(Blocking.class);
            Blocking first = instance.bean(Blocking.class);
            deployment.client.schedule("reward", "r").at(NOW).send();
            Delivery delivery = first.entered.get(3, TimeUnit.MINUTES);

            CompletableFuture<Void> duplicate = CompletableFuture.runAsync(() -> {
                try {
                    instance.bean(Deduplicator.class).runOnce(delivery, first::reward);
                } catch (Exception e) {
                    throw new IllegalStateException(e);
                }
            });
            String waiting = server == DatabaseServer.MYSQL
                    ? "SELECT COUNT(*) FROM information_schema.processlist WHERE id <> CONNECTION_ID() AND info LIKE '%INTO bosingak_inbox%'"
                    : "SELECT COUNT(*) FROM pg_locks WHERE NOT granted";
            await().until(() -> deployment.number(waiting) == 1);
            first.proceed.countDown();

            duplicate.get(3, TimeUnit.MINUTES);
            assertThat(balance(deployment)).isEqualTo(1000);
        }
    }

    static class Blocking extends Rewards {
        final CompletableFuture<Delivery> entered = new CompletableFuture<>();
        final CountDownLatch proceed = new CountDownLatch(1);

        Blocking(JdbcTemplate jdbc) {
            super(jdbc);
        }

        @Override
        void after(Delivery delivery) throws InterruptedException {
            entered.complete(delivery);
            proceed.await();
        }
    }

    @ParameterizedTest
    @EnumSource
    void rowsArePurgedAfterThirtyDaysWithoutWaitingForHandlers(DatabaseServer server) throws Exception {
        try (Deployment deployment = withWallet(server);
                Connection running = DriverManager.getConnection(deployment.url)) {
            if (server == DatabaseServer.MYSQL) {
                deployment.set("spring.datasource.hikari.connection-init-sql", "SET sql_safe_updates = 1");
            }
            deployment.start(Rewards.class);
            // One row is 29 days old, and more than one statement can delete are 31 days old.
            List<Object[]> rows = IntStream.rangeClosed(0, 1100)
                    .mapToObj(n -> new Object[] {
                        n,
                        System.currentTimeMillis()
                                - Duration.ofDays(n == 0 ? 29 : 31).toMillis()
                    })
                    .toList();
            deployment.jdbc.batchUpdate("INSERT INTO bosingak_inbox VALUES ('old', ?, ?, NULL)", rows);
            // An uncommitted key directly follows the expired ones.
            running.setAutoCommit(false);
            long recent = System.currentTimeMillis()
                    - Duration.ofDays(29).plusHours(12).toMillis();
            running.createStatement().execute("INSERT INTO bosingak_inbox VALUES ('running', 0, " + recent + ", NULL)");

            deployment.client.schedule("reward", "r").at(NOW).send();

            String old = "SELECT created FROM bosingak_inbox WHERE idempotency_key = 'old'";
            await().untilAsserted(() ->
                    assertThat(deployment.jdbc.queryForList(old, Long.class)).containsExactly(0L));
        }
    }

    private static Deployment withWallet(DatabaseServer server) throws Exception {
        Deployment deployment = new Deployment(server);
        deployment.jdbc.execute("CREATE TABLE wallet (balance BIGINT NOT NULL)");
        deployment.jdbc.execute("INSERT INTO wallet VALUES (0)");
        return deployment;
    }

    private static long balance(Deployment deployment) {
        return deployment.number("SELECT balance FROM wallet");
    }
}
