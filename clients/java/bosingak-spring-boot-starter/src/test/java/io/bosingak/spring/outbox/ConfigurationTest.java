package io.bosingak.spring.outbox;

import static io.bosingak.spring.outbox.Deployment.await;
import static org.assertj.core.api.Assertions.assertThat;

import io.bosingak.Bosingak;
import io.bosingak.spring.BosingakAutoConfiguration;
import io.bosingak.spring.Deduplicator;
import io.bosingak.spring.inbox.InboxAutoConfiguration;
import io.bosingak.spring.jdbc.BosingakJdbcAutoConfiguration;
import io.micrometer.core.instrument.MeterRegistry;
import io.micrometer.core.instrument.binder.MeterBinder;
import io.micrometer.core.instrument.simple.SimpleMeterRegistry;
import java.sql.Connection;
import java.sql.SQLException;
import java.util.List;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.function.Supplier;
import java.util.stream.Stream;
import javax.sql.DataSource;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.ExtendWith;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.CsvSource;
import org.junit.jupiter.params.provider.EnumSource;
import org.springframework.boot.LazyInitializationBeanFactoryPostProcessor;
import org.springframework.boot.autoconfigure.AutoConfigurations;
import org.springframework.boot.test.context.FilteredClassLoader;
import org.springframework.boot.test.context.runner.ApplicationContextRunner;
import org.springframework.boot.test.system.CapturedOutput;
import org.springframework.boot.test.system.OutputCaptureExtension;
import org.springframework.jdbc.datasource.DataSourceTransactionManager;
import org.springframework.jdbc.datasource.DelegatingDataSource;
import org.springframework.jdbc.datasource.DriverManagerDataSource;

/** The conditions under which the outbox becomes active, and the errors of a wrong setup. */
class ConfigurationTest {
    private final AtomicInteger connections = new AtomicInteger();
    private final Set<String> threads = ConcurrentHashMap.newKeySet();
    private final DataSource h2 = new DriverManagerDataSource("jdbc:h2:mem:") {
        @Override
        public Connection getConnection() throws SQLException {
            connections.incrementAndGet();
            threads.add(Thread.currentThread().getName());
            return super.getConnection();
        }
    };
    private final ApplicationContextRunner bare = new ApplicationContextRunner()
            .withConfiguration(AutoConfigurations.of(
                    BosingakAutoConfiguration.class,
                    BosingakJdbcAutoConfiguration.class,
                    OutboxAutoConfiguration.class,
                    InboxAutoConfiguration.class))
            .withPropertyValues("bosingak.addresses=" + Deployment.address());
    private final ApplicationContextRunner withH2 = bare.withBean(DataSource.class, () -> h2);

    @Test
    void anApplicationThatDoesNotUseTheOutboxIsNotAffected() {
        DataSourceTransactionManager manager = new DataSourceTransactionManager(h2);
        MeterRegistry registry = new SimpleMeterRegistry();
        withH2.withBean(DataSourceTransactionManager.class, () -> manager).run(context -> {
            context.getBean(MeterBinder.class).bindTo(registry);
            context.getBean(Relays.class).drain();
            // A relay would make a last step during this stop.
            context.stop();
            assertThat(connections).hasValue(0);
            assertThat(registry.getMeters()).isEmpty();
            assertThat(manager.getTransactionExecutionListeners()).isEmpty();

            context.start();
            context.getBean(Outbox.class);
            await().until(() -> threads.contains("bosingak-outbox"));
            assertThat(registry.getMeters()).hasSize(3);
        });
    }

    @Test
    void anUnusedOutboxNeedsNeitherASingleClientNorALazyDataSource() {
        Supplier<Bosingak> client =
                () -> Bosingak.builder().addresses(Deployment.address()).build();
        ApplicationContextRunner lazy = bare.withBean("first", Bosingak.class, client)
                .withBean("second", Bosingak.class, client)
                .withBean(DataSource.class, () -> {
                    throw new IllegalStateException("no URL");
                })
                .withPropertyValues("bosingak.worker.enabled=false")
                .withInitializer(context ->
                        context.addBeanFactoryPostProcessor(new LazyInitializationBeanFactoryPostProcessor()));
        lazy.run(context -> assertThat(context).hasNotFailed());
        lazy.withPropertyValues("bosingak.jdbc.initialize-schema=true")
                .run(context -> assertThat(context).getFailure().hasStackTraceContaining("no URL"));
    }

    @Test
    void theRelayCanRunWithoutABeanThatUsesTheOutbox() {
        withH2.withPropertyValues("bosingak.outbox.relay=true")
                .run(context -> await().until(() -> threads.contains("bosingak-outbox")));
    }

    @Test
    void thereIsNoOutboxWithoutJdbcOrASingleDataSource() {
        List<ApplicationContextRunner> runners = List.of(
                bare,
                withH2.withBean("second", DataSource.class, () -> h2),
                withH2.withClassLoader(new FilteredClassLoader("org.springframework.jdbc")));
        runners.forEach(runner -> runner.run(
                context -> assertThat(context).doesNotHaveBean(Outbox.class).doesNotHaveBean(Deduplicator.class)));
    }

    @ParameterizedTest
    @CsvSource({
        "bosingak.outbox.lease=999ms, 'bosingak.outbox.lease: expected 1s to 10m, got 999ms'",
        "bosingak.outbox.poll-interval=6s, bosingak.outbox.poll-interval: expected 10ms to half of the lease",
        "bosingak.jdbc.targets=*, bosingak.jdbc.targets: the primary DataSource is not an AbstractRoutingDataSource",
        "bosingak.inbox.retention=30, bosingak.inbox.retention: expected 1h to 3650d",
        "bosingak.jdbc.initialize-schema=true, 'need MySQL, MariaDB or PostgreSQL, and the DataSource is H2'"
    })
    void aWrongSettingFailsTheStart(String property, String message) {
        withH2.withPropertyValues(property)
                .run(context -> assertThat(context).getFailure().hasStackTraceContaining(message));
    }

    @ParameterizedTest
    @EnumSource
    @ExtendWith(OutputCaptureExtension.class)
    void missingTablesAreReportedAndInstancesCreateThemConcurrently(DatabaseServer server, CapturedOutput output)
            throws Exception {
        try (Deployment deployment = new Deployment(server)) {
            Instance early =
                    deployment.set("bosingak.jdbc.initialize-schema", "false").start();
            await().until(() -> output.getAll().contains("set bosingak.jdbc.initialize-schema=true"));

            ApplicationContextRunner creating = bare.withPropertyValues("bosingak.jdbc.initialize-schema=true")
                    .withBean(DataSource.class, () -> new DelegatingDataSource(early.bean(DataSource.class)));
            Runnable create = () -> creating.run(context -> assertThat(context).hasNotFailed());
            Stream.generate(() -> CompletableFuture.runAsync(create, work -> new Thread(work).start()))
                    .limit(4)
                    .toList()
                    .forEach(CompletableFuture::join);

            early.commit(outbox -> {
                outbox.cancel("absent");
                // A later start does not wait for open transactions.
                CompletableFuture.runAsync(create).join();
            });
            early.drain();
            assertThat(deployment.rows()).isZero();
        }
    }
}
