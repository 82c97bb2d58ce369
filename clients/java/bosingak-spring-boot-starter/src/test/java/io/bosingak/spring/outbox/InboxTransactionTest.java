package io.bosingak.spring.outbox;

import static io.bosingak.spring.outbox.Deployment.NOW;
import static io.bosingak.spring.outbox.Deployment.await;
import static org.assertj.core.api.Assertions.assertThat;

import io.bosingak.model.Trigger;
import io.bosingak.model.Trigger.State;
import io.bosingak.spring.TriggerHandler;
import io.bosingak.worker.Delivery;
import io.bosingak.worker.RetryException;
import java.io.IOException;
import java.lang.annotation.Retention;
import java.lang.annotation.RetentionPolicy;
import java.sql.Connection;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.Phaser;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.stream.IntStream;
import javax.sql.DataSource;
import org.aopalliance.intercept.MethodInterceptor;
import org.junit.jupiter.api.extension.ExtendWith;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.EnumSource;
import org.springframework.aop.Advisor;
import org.springframework.aop.ProxyMethodInvocation;
import org.springframework.aop.support.NameMatchMethodPointcutAdvisor;
import org.springframework.beans.factory.annotation.Qualifier;
import org.springframework.beans.factory.config.BeanDefinition;
import org.springframework.boot.test.system.CapturedOutput;
import org.springframework.boot.test.system.OutputCaptureExtension;
import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.Primary;
import org.springframework.context.annotation.Role;
import org.springframework.context.annotation.Scope;
import org.springframework.context.annotation.ScopedProxyMode;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.jdbc.datasource.ConnectionHolder;
import org.springframework.jdbc.datasource.DelegatingDataSource;
import org.springframework.jdbc.support.JdbcTransactionManager;
import org.springframework.transaction.CannotCreateTransactionException;
import org.springframework.transaction.PlatformTransactionManager;
import org.springframework.transaction.TransactionExecution;
import org.springframework.transaction.TransactionExecutionListener;
import org.springframework.transaction.annotation.Isolation;
import org.springframework.transaction.annotation.Propagation;
import org.springframework.transaction.annotation.Transactional;
import org.springframework.transaction.support.TransactionSynchronization;
import org.springframework.transaction.support.TransactionSynchronizationManager;
import org.springframework.transaction.support.TransactionTemplate;

/** The inbox's transaction has the attributes of the handler method, and the same place among its advice. */
@ExtendWith(OutputCaptureExtension.class)
class InboxTransactionTest {
    private static final int GRANTS = 8;

    @ParameterizedTest
    @EnumSource
    void handlersKeepTheirTransactionAttributes(DatabaseServer server, CapturedOutput output) throws Exception {
        try (Deployment deployment = new Deployment(server)) {
            deployment.jdbc.execute("CREATE TABLE wallet (id VARCHAR(40) PRIMARY KEY, balance BIGINT NOT NULL)");
            Instance instance = deployment
                    .set("limit", "600")
                    .start(
                            Beans.class,
                            Wallets.class,
                            Handlers.class,
                            Qualified.class,
                            Scoped.class,
                            Programmatic.class);
            Wallets wallets = instance.bean(Wallets.class);

            checkWarnings(output);
            checkAttributes(deployment, wallets);
            checkConflicts(deployment, server);
            checkRollbackRules(deployment);
            checkCallsAndCallbacks(deployment, wallets);
            checkOuterAdvice(deployment);
        }
    }

    private static void checkWarnings(CapturedOutput output) {
        assertThat(output.getOut().lines().filter(line -> line.contains("deduplicate = true")))
                .allMatch(line -> line.contains("WARN"))
                .satisfiesExactlyInAnyOrder(
                        line -> assertThat(line).contains("Handlers.requiresNew", "REQUIRES_NEW", "twice"),
                        line -> assertThat(line).contains("Handlers.notSupported", "NOT_SUPPORTED", "twice"),
                        line -> assertThat(line).contains("Handlers.never", "NEVER", "every attempt fails"),
                        line -> assertThat(line).contains("Handlers.elsewhere", "primary DataSource", "twice"),
                        line -> assertThat(line).contains("Handlers.misspelled", "mangaer"),
                        line -> assertThat(line).contains("Handlers.readOnly", "read-write"),
                        line -> assertThat(line).contains("Handlers.checked", "IOException", "rolled back"),
                        line -> assertThat(line).contains("Handlers.again", "RetryException", "rolled back"));
    }

    private static void checkAttributes(Deployment deployment, Wallets wallets) {
        Map<String, String> expected = Map.of(
                "composed", "serializable, limited, primary",
                "qualified", "serializable, unlimited, second",
                "scoped", "serializable, limited, primary",
                "jakarta", "default, unlimited, primary",
                "mandatory", "serializable, unlimited, primary",
                "nested", "serializable, unlimited, primary",
                "read-only", "serializable, unlimited, primary");
        expected.keySet()
                .forEach(topic ->
                        assertThat(run(deployment, topic, 1).state()).as(topic).isEqualTo(State.COMPLETED));
        assertThat(wallets.transactions).isEqualTo(expected);

        for (String topic : List.of("requires-new", "not-supported", "elsewhere")) {
            assertThat(run(deployment, topic, 1).state()).as(topic).isEqualTo(State.COMPLETED);
            assertThat(balance(deployment, topic)).isEqualTo(1000);
        }
    }

    private static void checkConflicts(Deployment deployment, DatabaseServer server) {
        deployment.jdbc.update("INSERT INTO wallet VALUES ('grant', 0)");
        IntStream.range(0, GRANTS).forEach(n -> schedule(deployment, "grant", "grant-" + n, 100));
        IntStream.range(0, GRANTS)
                .forEach(n ->
                        assertThat(awaitEnd(deployment, "grant-" + n).state()).isEqualTo(State.COMPLETED));
        assertThat(balance(deployment, "grant")).isEqualTo(GRANTS * 1000);

        // The inbox's own statements must not make transactions conflict that share no data.
        if (server == DatabaseServer.POSTGRESQL) {
            // With statistics, a query scans the whole of a small table.
            deployment.jdbc.execute("ANALYZE bosingak_inbox");
        }
        IntStream.range(0, GRANTS).forEach(n -> schedule(deployment, "unrelated", "unrelated-" + n, 1));
        IntStream.range(0, GRANTS)
                .forEach(n -> assertThat(awaitEnd(deployment, "unrelated-" + n).lastError())
                        .isEmpty());
    }

    private static void checkRollbackRules(Deployment deployment) {
        for (String topic : List.of("declined", "jakarta-declined")) {
            Trigger declined = run(deployment, topic, 3);
            assertThat(declined.state()).isEqualTo(State.DEAD_LETTERED);
            assertThat(declined.lastError()).contains("are committed", "expected by the test");
            assertThat(balance(deployment, topic)).isEqualTo(1000);
            deployment.client.call("POST", "dead-letters/" + topic + "/requeue", null);
            await().until(() -> deployment.state(topic) == State.COMPLETED);
            assertThat(balance(deployment, topic)).isEqualTo(1000);
        }
        for (String topic : List.of("checked", "again")) {
            Trigger retried = run(deployment, topic, 2);
            assertThat(retried.state()).isEqualTo(State.COMPLETED);
            assertThat(retried.receipt().attempt()).isEqualTo(2);
            assertThat(balance(deployment, topic)).isEqualTo(1000);
        }
    }

    private static void checkCallsAndCallbacks(Deployment deployment, Wallets wallets) {
        for (String topic : List.of("facade", "template")) {
            assertThat(run(deployment, topic, 1).state()).isEqualTo(State.COMPLETED);
            assertThat(wallets.transactions.get(topic)).startsWith("serializable");
            assertThat(balance(deployment, topic)).isEqualTo(1000);
        }

        assertThat(run(deployment, "callback", 1).lastError()).contains("has ended the handler's transaction");
        assertThat(run(deployment, "failing-callback", 2).state()).isEqualTo(State.DEAD_LETTERED);
        assertThat(balance(deployment, "failing-callback")).isZero();
    }

    private static void checkOuterAdvice(Deployment deployment) {
        assertThat(run(deployment, "retried", 1).state()).isEqualTo(State.COMPLETED);
        assertThat(balance(deployment, "retried")).isEqualTo(1000);

        assertThat(run(deployment, "retried-declined", 3).lastError()).contains("are committed");
        assertThat(balance(deployment, "retried-declined")).isEqualTo(1000);

        // Advice that hides a failure of the inbox must not complete work that never ran.
        deployment.jdbc.execute("DROP TABLE bosingak_inbox");
        schedule(deployment, "recovered", "recovered", 1);
        await().until(() -> deployment.state("recovered") == State.COMPLETED
                || !deployment.client.get("recovered").lastError().isEmpty());
        Trigger snoozed = deployment.client.get("recovered");
        assertThat(snoozed.state()).isEqualTo(State.FIRED);
        assertThat(snoozed.lastError()).contains("bosingak_inbox", "exist");
    }

    private static Trigger run(Deployment deployment, String topic, int attempts) {
        schedule(deployment, topic, topic, attempts);
        return awaitEnd(deployment, topic);
    }

    private static void schedule(Deployment deployment, String topic, String id, int attempts) {
        deployment
                .client
                .schedule(topic, id)
                .at(NOW)
                .maxAttempts(attempts)
                .backoff(Duration.ofMillis(5), Duration.ofMillis(200))
                .send();
    }

    private static Trigger awaitEnd(Deployment deployment, String id) {
        return await().until(() -> deployment.client.get(id), trigger -> List.of(State.COMPLETED, State.DEAD_LETTERED)
                .contains(trigger.state()));
    }

    private static long balance(Deployment deployment, String id) {
        return deployment.number("SELECT COALESCE(SUM(balance), 0) FROM wallet WHERE id = '" + id + "'");
    }

    static class Beans {
        static final ThreadLocal<String> MANAGER = new ThreadLocal<>();

        @Bean
        @Primary
        JdbcTransactionManager primary(DataSource dataSource) {
            return manager("primary", dataSource);
        }

        @Bean
        JdbcTransactionManager second(DataSource dataSource) {
            return manager("second", dataSource);
        }

        @Bean
        JdbcTransactionManager other(DataSource dataSource) {
            return manager("other", new DelegatingDataSource(dataSource));
        }

        /** Like a retry with a recovery method. */
        @Bean
        @Role(BeanDefinition.ROLE_INFRASTRUCTURE)
        static Advisor retry() {
            NameMatchMethodPointcutAdvisor advisor = new NameMatchMethodPointcutAdvisor((MethodInterceptor) call -> {
                try {
                    return ((ProxyMethodInvocation) call).invocableClone().proceed();
                } catch (RuntimeException e) {
                    return call.getMethod().getName().equals("recovered") ? null : call.proceed();
                }
            });
            advisor.setMappedNames("retried", "retriedDeclined", "recovered");
            advisor.setOrder(0);
            return advisor;
        }

        private static JdbcTransactionManager manager(String name, DataSource dataSource) {
            JdbcTransactionManager manager = new JdbcTransactionManager(dataSource);
            manager.addListener(new TransactionExecutionListener() {
                @Override
                public void beforeBegin(TransactionExecution transaction) {
                    MANAGER.set(name);
                }
            });
            return manager;
        }
    }

    static class Wallets {
        final Map<String, String> transactions = new ConcurrentHashMap<>();
        final JdbcTemplate jdbc;

        Wallets(JdbcTemplate jdbc) {
            this.jdbc = jdbc;
        }

        void describeTransaction(Delivery delivery) {
            ConnectionHolder holder =
                    (ConnectionHolder) TransactionSynchronizationManager.getResource(jdbc.getDataSource());
            int isolation = jdbc.execute(Connection::getTransactionIsolation);
            transactions.put(
                    delivery.topic(),
                    String.join(
                            ", ",
                            isolation == Connection.TRANSACTION_SERIALIZABLE ? "serializable" : "default",
                            holder.hasTimeout() ? "limited" : "unlimited",
                            Beans.MANAGER.get()));
        }

        void add(Delivery delivery) {
            if (jdbc.update("UPDATE wallet SET balance = balance + 1000 WHERE id = ?", delivery.topic()) == 0) {
                jdbc.update("INSERT INTO wallet VALUES (?, 1000)", delivery.topic());
            }
        }
    }

    @Retention(RetentionPolicy.RUNTIME)
    @Transactional(isolation = Isolation.SERIALIZABLE, timeoutString = "${limit}")
    @interface Strict {}

    interface Composed {
        @Strict
        void composed(Delivery delivery);
    }

    static class Handlers implements Composed {
        private final Wallets wallets;
        private final Qualified service;
        private final Phaser firstReads = new Phaser(2);
        private final AtomicInteger reads = new AtomicInteger();
        private final Phaser overlap = new Phaser(GRANTS);
        private final AtomicInteger tries = new AtomicInteger();

        Handlers(Wallets wallets, Qualified service) {
            this.wallets = wallets;
            this.service = service;
        }

        @TriggerHandler(topic = "facade", deduplicate = true)
        void facade(Delivery delivery) {
            wallets.add(delivery);
            try {
                service.work();
                wallets.describeTransaction(delivery);
            } catch (RuntimeException e) {
                wallets.transactions.put("facade", "a handler that hides the error must not commit");
            }
        }

        @TriggerHandler(topic = "failing-callback", deduplicate = true)
        void failingCallback(Delivery delivery) {
            wallets.add(delivery);
            TransactionSynchronizationManager.registerSynchronization(new TransactionSynchronization() {
                @Override
                public void beforeCommit(boolean readOnly) {
                    throw new CannotCreateTransactionException("expected by the test");
                }
            });
        }

        @TriggerHandler(topic = "callback", deduplicate = true)
        void callback() {
            TransactionSynchronizationManager.registerSynchronization(new TransactionSynchronization() {
                @Override
                public void beforeCommit(boolean readOnly) {
                    // An SQL error that a listener catches can have this effect.
                    wallets.jdbc.execute("ROLLBACK");
                }
            });
        }

        @Override
        @TriggerHandler(topic = "composed", deduplicate = true)
        public void composed(Delivery delivery) {
            wallets.describeTransaction(delivery);
        }

        @TriggerHandler(topic = "jakarta", deduplicate = true)
        @jakarta.transaction.Transactional(jakarta.transaction.Transactional.TxType.SUPPORTS)
        void jakarta(Delivery delivery) {
            wallets.describeTransaction(delivery);
        }

        @TriggerHandler(topic = "mandatory", deduplicate = true)
        @Transactional(propagation = Propagation.MANDATORY, isolation = Isolation.SERIALIZABLE)
        void mandatory(Delivery delivery) {
            wallets.describeTransaction(delivery);
        }

        @TriggerHandler(topic = "nested", deduplicate = true)
        @Transactional(propagation = Propagation.NESTED, isolation = Isolation.SERIALIZABLE)
        void nested(Delivery delivery) {
            wallets.describeTransaction(delivery);
        }

        @TriggerHandler(topic = "read-only", deduplicate = true)
        @Transactional(readOnly = true, isolation = Isolation.SERIALIZABLE)
        void readOnly(Delivery delivery) {
            wallets.describeTransaction(delivery);
        }

        @TriggerHandler(topic = "requires-new", deduplicate = true)
        @Transactional(propagation = Propagation.REQUIRES_NEW)
        void requiresNew(Delivery delivery) {
            wallets.add(delivery);
        }

        @TriggerHandler(topic = "not-supported", deduplicate = true)
        @Transactional(propagation = Propagation.NOT_SUPPORTED)
        void notSupported(Delivery delivery) {
            wallets.add(delivery);
        }

        @TriggerHandler(topic = "elsewhere", deduplicate = true)
        @Transactional("other")
        void elsewhere(Delivery delivery) {
            wallets.add(delivery);
        }

        @TriggerHandler(topic = "never", deduplicate = true)
        @Transactional(propagation = Propagation.NEVER)
        void never() {}

        @TriggerHandler(topic = "misspelled", deduplicate = true)
        @Transactional("mangaer")
        void misspelled() {}

        @TriggerHandler(topic = "grant", deduplicate = true)
        @Transactional(isolation = Isolation.SERIALIZABLE, rollbackFor = Exception.class)
        void grant() throws InterruptedException {
            long balance = wallets.jdbc.queryForObject("SELECT balance FROM wallet WHERE id = 'grant'", Long.class);
            if (reads.incrementAndGet() <= 2) {
                firstReads.awaitAdvanceInterruptibly(firstReads.arrive());
            }
            wallets.jdbc.update("UPDATE wallet SET balance = ? WHERE id = 'grant'", balance + 1000);
        }

        @TriggerHandler(topic = "unrelated", deduplicate = true)
        @Transactional(isolation = Isolation.SERIALIZABLE, rollbackFor = InterruptedException.class)
        void unrelated() throws InterruptedException {
            overlap.awaitAdvanceInterruptibly(overlap.arrive());
        }

        @TriggerHandler(topic = "declined", deduplicate = true)
        @Transactional(noRollbackFor = IOException.class)
        void declined(Delivery delivery) throws IOException {
            wallets.add(delivery);
            throw new IOException("expected by the test");
        }

        @TriggerHandler(topic = "jakarta-declined", deduplicate = true)
        @jakarta.transaction.Transactional(dontRollbackOn = IllegalStateException.class)
        void jakartaDeclined(Delivery delivery) {
            wallets.add(delivery);
            throw new IllegalStateException("expected by the test");
        }

        @TriggerHandler(topic = "checked", deduplicate = true)
        @Transactional
        void checked(Delivery delivery) throws IOException {
            wallets.add(delivery);
            if (delivery.attempt() == 1) {
                throw new IOException("expected by the test");
            }
        }

        @TriggerHandler(topic = "again", deduplicate = true)
        @Transactional(noRollbackFor = RuntimeException.class)
        void again(Delivery delivery) {
            wallets.add(delivery);
            if (delivery.attempt() == 1) {
                throw new RetryException("expected by the test", Duration.ZERO);
            }
        }

        @TriggerHandler(topic = "retried", deduplicate = true)
        @Transactional
        void retried(Delivery delivery) {
            wallets.add(delivery);
            if (tries.incrementAndGet() == 1) {
                throw new IllegalStateException("expected by the test");
            }
        }

        @TriggerHandler(topic = "retried-declined", deduplicate = true)
        @Transactional(noRollbackFor = IllegalStateException.class)
        void retriedDeclined(Delivery delivery) {
            wallets.add(delivery);
            throw new IllegalStateException("expected by the test");
        }

        @TriggerHandler(topic = "recovered", deduplicate = true)
        @Transactional
        void recovered() {}
    }

    @Qualifier("second")
    @Transactional(isolation = Isolation.SERIALIZABLE)
    static class Qualified {
        private final Wallets wallets;

        Qualified(Wallets wallets) {
            this.wallets = wallets;
        }

        void work() {}

        @TriggerHandler(topic = "qualified", deduplicate = true)
        void run(Delivery delivery) {
            wallets.describeTransaction(delivery);
        }
    }

    @Scope(scopeName = "prototype", proxyMode = ScopedProxyMode.TARGET_CLASS)
    static class Scoped {
        private final Wallets wallets;

        Scoped(Wallets wallets) {
            this.wallets = wallets;
        }

        @Strict
        @TriggerHandler(topic = "scoped", deduplicate = true)
        void run(Delivery delivery) {
            wallets.describeTransaction(delivery);
        }
    }

    static class Programmatic {
        private final Wallets wallets;
        private final TransactionTemplate serializable;

        Programmatic(Wallets wallets, PlatformTransactionManager transactionManager) {
            this.wallets = wallets;
            serializable = new TransactionTemplate(transactionManager);
            serializable.setIsolationLevel(Isolation.SERIALIZABLE.value());
        }

        @TriggerHandler(topic = "template", deduplicate = true)
        void template(Delivery delivery) {
            wallets.add(delivery);
            serializable.executeWithoutResult(status -> wallets.describeTransaction(delivery));
        }
    }
}
