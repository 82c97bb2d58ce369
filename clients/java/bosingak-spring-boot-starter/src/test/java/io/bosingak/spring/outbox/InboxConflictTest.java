package io.bosingak.spring.outbox;

import static io.bosingak.spring.outbox.Deployment.NOW;
import static org.assertj.core.api.Assertions.assertThat;

import io.bosingak.model.Trigger;
import io.bosingak.model.Trigger.State;
import io.bosingak.spring.TriggerHandler;
import io.bosingak.worker.Delivery;
import io.bosingak.worker.GiveUpException;
import io.bosingak.worker.RetryException;
import java.sql.Connection;
import java.sql.SQLException;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.Phaser;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.EnumSource;
import org.springframework.dao.ConcurrencyFailureException;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.jdbc.datasource.DataSourceUtils;
import org.springframework.transaction.annotation.Isolation;
import org.springframework.transaction.annotation.Propagation;
import org.springframework.transaction.annotation.Transactional;
import org.springframework.transaction.support.TransactionSynchronization;
import org.springframework.transaction.support.TransactionSynchronizationManager;

/** The inbox repeats a handler within its attempt after a conflict, and only then. */
class InboxConflictTest {
    @ParameterizedTest
    @EnumSource
    void theLoserOfAConflictUsesNoAttempt(DatabaseServer server) throws Exception {
        try (Deployment deployment = new Deployment(server)) {
            deployment.jdbc.execute("CREATE TABLE stock (id INT PRIMARY KEY, sold INT NOT NULL)");
            deployment.jdbc.execute("INSERT INTO stock VALUES (1, 0)");
            deployment.start(Stock.class, Sellers.class);

            for (String topic : List.of("declared", "repeating", "hiding")) {
                deployment.jdbc.update("UPDATE stock SET sold = 0");
                List<String> ids = List.of(topic + "-1", topic + "-2");
                ids.forEach(id -> schedule(deployment, topic, id, 2));
                for (String id : ids) {
                    Trigger trigger = awaitEnd(deployment, id);
                    assertThat(trigger.state()).as(id).isEqualTo(State.COMPLETED);
                    assertThat(trigger.receipt().attempt()).as(id).isOne();
                }
                assertThat(deployment.number("SELECT sold FROM stock"))
                        .as(topic)
                        .isEqualTo(2);
            }
        }
    }

    @Test
    void repeatsAreBoundedAndNeedACertainRollback() throws Exception {
        record Case(String topic, String id, int attempts, int runsInFirstAttempt, State end) {}
        List<Case> cases = List.of(
                new Case("fail", "endless", 2, 16, State.COMPLETED),
                new Case("fail", "deadlock", 2, 16, State.COMPLETED),
                new Case("fail", "at-commit", 2, 16, State.COMPLETED),
                new Case("fail", "one-attempt", 1, 1, State.DEAD_LETTERED),
                new Case("fail", "give-up", 2, 1, State.DEAD_LETTERED),
                new Case("fail", "retry", 2, 1, State.COMPLETED),
                new Case("fail", "unknown-outcome", 2, 1, State.COMPLETED),
                new Case("fail", "lock-timeout", 2, 1, State.COMPLETED),
                new Case("fail", "failed-rollback", 2, 1, State.COMPLETED),
                new Case("fail", "after-commit", 2, 1, State.COMPLETED),
                new Case("separate", "separate", 2, 1, State.COMPLETED));
        try (Deployment deployment = new Deployment(DatabaseServer.POSTGRESQL)) {
            deployment.jdbc.execute(
                    """
                    CREATE TABLE contested (id INT);
                    CREATE FUNCTION lose() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RAISE serialization_failure; END';
                    CREATE CONSTRAINT TRIGGER at_commit AFTER INSERT ON contested INITIALLY DEFERRED
                        FOR EACH ROW EXECUTE FUNCTION lose()
                    """);
            Failing failing = deployment.start(Failing.class).bean(Failing.class);
            cases.forEach(one -> schedule(deployment, one.topic, one.id, one.attempts));

            assertThat(cases).allSatisfy(one -> {
                Trigger trigger = awaitEnd(deployment, one.id);
                assertThat(trigger.state()).isEqualTo(one.end);
                assertThat(failing.runs(one.id)).isEqualTo(one.runsInFirstAttempt);
                if (one.end == State.COMPLETED) {
                    assertThat(trigger.receipt().attempt()).isEqualTo(2);
                }
            });
        }
    }

    private static void schedule(Deployment deployment, String topic, String id, int attempts) {
        deployment.client.schedule(topic, id).at(NOW).maxAttempts(attempts).send();
    }

    private static Trigger awaitEnd(Deployment deployment, String id) {
        return deployment.client.await(id, Duration.ofMinutes(3));
    }

    /** The first two calls of each topic both read before either writes. */
    static class Stock {
        private final JdbcTemplate jdbc;
        private final Map<String, Integer> reads = new ConcurrentHashMap<>();
        private final Phaser firstReads = new Phaser(2);

        Stock(JdbcTemplate jdbc) {
            this.jdbc = jdbc;
        }

        @Transactional(isolation = Isolation.SERIALIZABLE)
        void sell(Delivery delivery) {
            int sold = jdbc.queryForObject("SELECT sold FROM stock WHERE id = 1", Integer.class);
            if (reads.merge(delivery.topic(), 1, Integer::sum) <= 2) {
                firstReads.arriveAndAwaitAdvance();
            }
            jdbc.update("UPDATE stock SET sold = ? WHERE id = 1", sold + 1);
        }
    }

    static class Sellers {
        private final Stock stock;

        Sellers(Stock stock) {
            this.stock = stock;
        }

        @TriggerHandler(topic = "declared", deduplicate = true)
        @Transactional(isolation = Isolation.SERIALIZABLE)
        void declared(Delivery delivery) {
            stock.sell(delivery);
        }

        @TriggerHandler(topic = "repeating", deduplicate = true)
        void repeating(Delivery delivery) {
            try {
                stock.sell(delivery);
            } catch (ConcurrencyFailureException e) {
                stock.sell(delivery);
            }
        }

        @TriggerHandler(topic = "hiding", deduplicate = true)
        void hiding(Delivery delivery) {
            try {
                stock.sell(delivery);
            } catch (ConcurrencyFailureException e) {
                // Returns as if the work were complete.
            }
        }
    }

    /** Every run of a first attempt fails, in the way that the trigger's id names. */
    static class Failing {
        private final JdbcTemplate jdbc;
        private final Map<String, Integer> runs = new ConcurrentHashMap<>();

        Failing(JdbcTemplate jdbc) {
            this.jdbc = jdbc;
        }

        int runs(String id) {
            return runs.get(id);
        }

        @TriggerHandler(topic = "separate", deduplicate = true)
        @Transactional(propagation = Propagation.NOT_SUPPORTED)
        void separate(Delivery delivery) throws SQLException {
            fail(delivery);
        }

        @TriggerHandler(topic = "fail", deduplicate = true)
        void fail(Delivery delivery) throws SQLException {
            if (delivery.attempt() > 1) {
                return;
            }
            runs.merge(delivery.id(), 1, Integer::sum);
            String text = "expected by the test";
            RuntimeException conflict = new ConcurrencyFailureException(text, new SQLException(text, "40001"));
            switch (delivery.id()) {
                case "deadlock" -> throw new SQLException(text, "40P01");
                case "unknown-outcome" -> throw new SQLException(text, "40003");
                case "lock-timeout" -> throw new SQLException(text, "40001", 1205);
                case "give-up" -> throw new GiveUpException(text, conflict);
                case "retry" -> {
                    conflict.addSuppressed(new RetryException(text, Duration.ZERO));
                    throw conflict;
                }
                case "at-commit" -> jdbc.update("INSERT INTO contested VALUES (1)");
                case "failed-rollback" -> {
                    DataSourceUtils.getConnection(jdbc.getDataSource())
                            .unwrap(Connection.class)
                            .close();
                    throw conflict;
                }
                case "after-commit" ->
                    TransactionSynchronizationManager.registerSynchronization(new TransactionSynchronization() {
                        @Override
                        public void afterCommit() {
                            throw conflict;
                        }
                    });
                default -> throw conflict;
            }
        }
    }
}
