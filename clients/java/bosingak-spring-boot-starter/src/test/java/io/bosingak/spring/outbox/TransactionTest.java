package io.bosingak.spring.outbox;

import static io.bosingak.spring.outbox.Deployment.LATER;
import static io.bosingak.spring.outbox.Deployment.await;
import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import io.bosingak.error.InvalidException;
import io.bosingak.error.NotFoundException;
import io.bosingak.model.Trigger;
import io.bosingak.spring.jdbc.Database;
import jakarta.persistence.Entity;
import jakarta.persistence.EntityManager;
import jakarta.persistence.EntityManagerFactory;
import jakarta.persistence.Id;
import jakarta.persistence.PostPersist;
import jakarta.persistence.Transient;
import java.util.List;
import java.util.Map;
import javax.sql.DataSource;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.EnumSource;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.beans.factory.config.BeanPostProcessor;
import org.springframework.context.annotation.Bean;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.jdbc.datasource.DataSourceTransactionManager;
import org.springframework.jdbc.datasource.LazyConnectionDataSourceProxy;
import org.springframework.orm.jpa.JpaTransactionManager;
import org.springframework.orm.jpa.LocalContainerEntityManagerFactoryBean;
import org.springframework.orm.jpa.SharedEntityManagerCreator;
import org.springframework.orm.jpa.persistenceunit.PersistenceManagedTypes;
import org.springframework.orm.jpa.vendor.HibernateJpaVendorAdapter;
import org.springframework.test.util.ReflectionTestUtils;
import org.springframework.transaction.IllegalTransactionStateException;
import org.springframework.transaction.TransactionDefinition;
import org.springframework.transaction.TransactionStatus;
import org.springframework.transaction.event.TransactionalEventListener;
import org.springframework.transaction.support.TransactionSynchronization;
import org.springframework.transaction.support.TransactionSynchronizationManager;
import org.springframework.transaction.support.TransactionTemplate;

/** The outbox's calls belong to the caller's transaction. */
@Tag("boot3")
class TransactionTest {
    @ParameterizedTest
    @EnumSource
    void onlyCommittedJdbcTransactionsScheduleTriggers(DatabaseServer server) throws Exception {
        try (Deployment deployment = new Deployment(server)) {
            Instance instance = deployment.start();
            checkCommitAndRollback(deployment, instance);
            checkRejectedCalls(deployment, instance);
            checkCallsAfterTheEnd(deployment, instance);
        }
    }

    @ParameterizedTest
    @EnumSource
    void onlyCommittedJpaTransactionsScheduleTriggers(DatabaseServer server) throws Exception {
        try (Deployment deployment = new Deployment(server)) {
            Instance instance = deployment.start(Jpa.class);
            checkCommitAndRollback(deployment, instance);
            checkRejectedCalls(deployment, instance);
            checkCallsAfterTheEnd(deployment, instance);

            // JPA writes entities during the commit. Their callbacks may use the outbox, and a failure undoes it.
            EntityManager entities =
                    SharedEntityManagerCreator.createSharedEntityManager(instance.bean(EntityManagerFactory.class));
            instance.commit(outbox -> entities.persist(new Booking(1, () -> schedule(outbox, "booking-1"))));
            assertThatThrownBy(() -> instance.commit(outbox -> {
                        schedule(outbox, "duplicate");
                        entities.persist(new Booking(1, () -> {}));
                    }))
                    .hasStackTraceContaining("ConstraintViolationException");
            instance.drain();
            assertThat(deployment.state("booking-1")).isEqualTo(Trigger.State.SCHEDULED);
            assertThatThrownBy(() -> deployment.state("duplicate")).isInstanceOf(NotFoundException.class);
        }
    }

    @ParameterizedTest
    @EnumSource
    void aListenerAfterTheCommitNeedsNoSecondConnection(DatabaseServer server) throws Exception {
        try (Deployment deployment = new Deployment(server)) {
            // Without automatic commits, the pool rolls back a row that the outbox has not committed.
            deployment.set("spring.datasource.hikari.auto-commit", "false");
            deployment.set("spring.datasource.hikari.maximum-pool-size", "1");
            Instance instance = deployment.set("bosingak.outbox.relay", "false").start(Listeners.class);
            TransactionTemplate readOnly = new TransactionTemplate(instance.transaction.getTransactionManager());
            readOnly.setReadOnly(true);

            instance.commit(outbox -> instance.context.publishEvent(new Placed("a")));
            readOnly.executeWithoutResult(status -> instance.context.publishEvent(new Placed("b")));
            assertThat(deployment.rows()).isEqualTo(2);
        }
    }

    @ParameterizedTest
    @EnumSource
    void aListenerAfterAReadOnlyTransactionNeedsNoSecondConnectionOfAWrappedPool(DatabaseServer server)
            throws Exception {
        try (Deployment deployment = new Deployment(server)) {
            deployment.set("spring.datasource.hikari.maximum-pool-size", "1");
            Instance instance = deployment.set("bosingak.outbox.relay", "false").start(Listeners.class, LazyPool.class);
            Coverage coverage = (Coverage) ReflectionTestUtils.getField(instance.bean(Writer.class), "coverage");
            await().until(() -> instance.bean(Database.class).transaction(coverage::isPrimary));

            queryAndPublish(instance);
            assertThat(deployment.rows()).isOne();
        }
    }

    @Test
    void aListenerAfterAReadOnlyTransactionDoesNotWriteToTheReplica() throws Exception {
        try (Deployment replica = new Deployment(DatabaseServer.POSTGRESQL);
                Deployment deployment = new Deployment(DatabaseServer.POSTGRESQL)) {
            deployment.set("routes", "replica " + replica.url);
            Instance instance = deployment.start(Listeners.class, RoutingTest.Routing.class);
            queryAndPublish(instance);
            instance.drain();
            assertThat(deployment.state("placed")).isEqualTo(Trigger.State.SCHEDULED);
        }
    }

    private static void queryAndPublish(Instance instance) {
        TransactionTemplate readOnly = new TransactionTemplate(instance.transaction.getTransactionManager());
        readOnly.setReadOnly(true);
        readOnly.executeWithoutResult(status -> {
            instance.bean(JdbcTemplate.class).execute("SELECT 1");
            instance.context.publishEvent(new Placed("placed"));
        });
    }

    static class LazyPool implements BeanPostProcessor {
        @Override
        public Object postProcessAfterInitialization(Object bean, String name) {
            return bean instanceof DataSource pool ? new LazyConnectionDataSourceProxy(pool) : bean;
        }
    }

    record Placed(String id) {}

    static class Listeners {
        @Autowired
        Outbox outbox;

        @TransactionalEventListener
        void placed(Placed order) {
            schedule(outbox, order.id());
        }
    }

    @Test
    void unusualSettingsOfMySqlChangeNothing() throws Exception {
        try (Deployment deployment = new Deployment(DatabaseServer.MYSQL)) {
            String driver = "spring.datasource.hikari.data-source-properties.";
            deployment.set(driver + "useAffectedRows", "true");
            deployment.set(driver + "rewriteBatchedStatements", "true");
            deployment.set(driver + "characterEncoding", "EUC-KR");
            deployment.set(driver + "maxAllowedPacket", "1048576");
            deployment.set("spring.datasource.hikari.auto-commit", "false");
            deployment.set("spring.datasource.hikari.transaction-isolation", "TRANSACTION_SERIALIZABLE");
            deployment.set(
                    "spring.datasource.hikari.connection-init-sql",
                    "SET sql_mode = 'ANSI,TRADITIONAL,NO_BACKSLASH_ESCAPES', time_zone = '+09:00',"
                            + " auto_increment_increment = 7, sql_safe_updates = 1");
            checkCommitAndRollback(deployment, deployment.start());
        }
    }

    private static void checkCommitAndRollback(Deployment deployment, Instance instance) {
        byte[] largest = new byte[65_536];
        largest[0] = (byte) 0xfe;
        instance.transaction.executeWithoutResult(status -> {
            schedule(instance.outbox, "rolled-back");
            status.setRollbackOnly();
        });
        assertThat(deployment.rows()).isZero();

        instance.commit(outbox -> outbox.scheduleOrReplace("remind", "a-{b}/c+d%'")
                .at(LATER)
                .payload(largest)
                .label("이름", "선물 🎁")
                .send());
        instance.drain();

        Trigger trigger = deployment.client.get("a-{b}/c+d%'");
        assertThat(trigger.payload()).isEqualTo(largest);
        assertThat(trigger.labels()).isEqualTo(Map.of("이름", "선물 🎁"));
        assertThat(trigger.due()).isEqualTo(LATER);
        assertThatThrownBy(() -> deployment.state("rolled-back")).isInstanceOf(NotFoundException.class);
        assertThat(deployment.rows()).isZero();
    }

    private static void checkRejectedCalls(Deployment deployment, Instance instance) {
        Outbox outbox = instance.outbox;
        TransactionTemplate readOnly = new TransactionTemplate(instance.transaction.getTransactionManager());
        readOnly.setReadOnly(true);
        TransactionTemplate foreign =
                new TransactionTemplate(new DataSourceTransactionManager(deployment.jdbc.getDataSource()));

        assertRejected(outbox, "there is none");
        readOnly.executeWithoutResult(status -> assertRejected(outbox, "read-only"));
        foreign.executeWithoutResult(status -> {
            assertRejected(outbox, "primary DataSource");
            // This binds a connection to the thread, but not to the transaction.
            new JdbcTemplate(instance.bean(DataSource.class)).execute("SELECT 1");
            assertRejected(outbox, "primary DataSource");
        });
        instance.transaction.executeWithoutResult(status -> {
            instance.transaction.executeWithoutResult(TransactionStatus::setRollbackOnly);
            assertRejected(outbox, "marked for rollback");
            status.setRollbackOnly();
        });
        instance.commit(unused -> assertThatThrownBy(() -> outbox.scheduleOrReplace("remind", "rejected")
                        .at(LATER)
                        .payload(new byte[65_537])
                        .send())
                .isInstanceOf(InvalidException.class)
                .hasMessageContaining("payload"));

        instance.drain();
        assertThat(deployment.rows()).isZero();
        assertThatThrownBy(() -> deployment.state("rejected")).isInstanceOf(NotFoundException.class);
    }

    private static void checkCallsAfterTheEnd(Deployment deployment, Instance instance) {
        Outbox outbox = instance.outbox;
        TransactionTemplate readOnly = new TransactionTemplate(instance.transaction.getTransactionManager());
        readOnly.setReadOnly(true);
        TransactionTemplate separate = new TransactionTemplate(instance.transaction.getTransactionManager());
        separate.setPropagationBehavior(TransactionDefinition.PROPAGATION_REQUIRES_NEW);
        TransactionTemplate foreign =
                new TransactionTemplate(new DataSourceTransactionManager(deployment.jdbc.getDataSource()));

        instance.commit(
                unused -> TransactionSynchronizationManager.registerSynchronization(new TransactionSynchronization() {
                    @Override
                    public void afterCommit() {
                        schedule(outbox, "after-commit");
                    }
                }));
        instance.commit(unused -> afterCompletion(() -> {
            schedule(outbox, "listener");
            separate.executeWithoutResult(status -> {
                schedule(outbox, "lost-separate");
                status.setRollbackOnly();
            });
            // This joins the ended transaction, which Spring does not commit again.
            instance.commit(same -> schedule(outbox, "joined"));
        }));
        readOnly.executeWithoutResult(status -> afterCompletion(() -> schedule(outbox, "read-only")));
        instance.transaction.executeWithoutResult(status -> {
            schedule(outbox, "lost-outer");
            // The end of these transactions must not commit the open one.
            separate.executeWithoutResult(inner -> afterCompletion(() -> schedule(outbox, "inner")));
            foreign.executeWithoutResult(inner -> afterCompletion(() -> schedule(outbox, "foreign")));
            afterCompletion(() -> schedule(outbox, "after-rollback"));
            status.setRollbackOnly();
        });
        instance.drain();

        assertThat(List.of("after-commit", "listener", "joined", "read-only", "inner", "foreign", "after-rollback"))
                .map(deployment::state)
                .containsOnly(Trigger.State.SCHEDULED);
        assertThat(deployment.client.list().stream().map(Trigger::id)).noneMatch(id -> id.startsWith("lost"));
    }

    /** Runs an action where a {@code @TransactionalEventListener} runs. */
    private static void afterCompletion(Runnable action) {
        TransactionSynchronizationManager.registerSynchronization(new TransactionSynchronization() {
            @Override
            public void afterCompletion(int status) {
                action.run();
            }
        });
    }

    private static void assertRejected(Outbox outbox, String reason) {
        assertThatThrownBy(() -> schedule(outbox, "rejected"))
                .isInstanceOf(IllegalTransactionStateException.class)
                .hasMessageContaining(reason);
    }

    private static void schedule(Outbox outbox, String id) {
        outbox.scheduleOrReplace("remind", id).at(LATER).send();
    }

    static class Jpa {
        @Bean
        LocalContainerEntityManagerFactoryBean entityManagerFactory(DataSource dataSource) {
            LocalContainerEntityManagerFactoryBean factory = new LocalContainerEntityManagerFactoryBean();
            factory.setDataSource(dataSource);
            factory.setJpaVendorAdapter(new HibernateJpaVendorAdapter());
            factory.setManagedTypes(PersistenceManagedTypes.of(Booking.class.getName()));
            factory.setJpaPropertyMap(Map.of("hibernate.hbm2ddl.auto", "create-only"));
            return factory;
        }

        @Bean
        JpaTransactionManager transactionManager(EntityManagerFactory factory) {
            return new JpaTransactionManager(factory);
        }
    }

    @Entity(name = "booking")
    static class Booking {
        @Id
        long id;

        @Transient
        Runnable whenWritten;

        Booking() {}

        Booking(long id, Runnable whenWritten) {
            this.id = id;
            this.whenWritten = whenWritten;
        }

        @PostPersist
        void written() {
            whenWritten.run();
        }
    }
}
