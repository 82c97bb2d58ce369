package io.bosingak.spring.outbox;

import static io.bosingak.spring.outbox.Deployment.LATER;
import static io.bosingak.spring.outbox.Deployment.await;
import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import io.bosingak.model.Trigger.State;
import io.bosingak.spring.jdbc.DataSourceTargets;
import io.micrometer.core.instrument.MeterRegistry;
import java.util.HashMap;
import java.util.Map;
import java.util.function.Consumer;
import javax.sql.DataSource;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.ExtendWith;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.EnumSource;
import org.springframework.boot.test.system.CapturedOutput;
import org.springframework.boot.test.system.OutputCaptureExtension;
import org.springframework.context.annotation.Bean;
import org.springframework.core.env.Environment;
import org.springframework.core.io.ClassPathResource;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.jdbc.datasource.DriverManagerDataSource;
import org.springframework.jdbc.datasource.LazyConnectionDataSourceProxy;
import org.springframework.jdbc.datasource.init.ResourceDatabasePopulator;
import org.springframework.jdbc.datasource.lookup.AbstractRoutingDataSource;
import org.springframework.transaction.IllegalTransactionStateException;
import org.springframework.transaction.support.TransactionSynchronization;
import org.springframework.transaction.support.TransactionSynchronizationManager;

/** With a DataSource that routes, a call is either sent after its commit, or rejected before it. */
class RoutingTest {
    private static final ThreadLocal<String> KEY = new InheritableThreadLocal<>();

    @ParameterizedTest
    @EnumSource
    void eachNamedTargetHasItsOwnRelay(DatabaseServer server) throws Exception {
        try (Deployment two = new Deployment(server);
                Deployment late = new Deployment(server);
                Gate gate = new Gate(late.url);
                Deployment deployment = new Deployment(server)) {
            deployment.set("routes", "shard-2 " + two.url + " shard-3 " + gate.address());
            deployment.set("bosingak.outbox.lease", "4s").set("bosingak.outbox.poll-interval", "1s");
            Instance instance =
                    deployment.set("bosingak.jdbc.targets", "default,shard-*").start(Routing.class);
            assertThat(two.rows()).isZero();

            commit(instance, null, "one");
            commit(instance, "shard-2", "two");
            in("shard-2", instance, outbox -> outbox.closeChildren("absent"));
            await().until(() ->
                    deployment.rows() == 0 && two.rows() == 1 && instance.gauge("parked", "target", "shard-2") == 1);
            assertThat(deployment.scheduled("remind")).isEqualTo(2);
            assertThat(instance.events).extracting(OutboxRefusedEvent::target).containsOnly("shard-2");
            await().until(() -> instance.gauge("parked", "target", "default") == 0);
            await().until(() -> instance.health("shard-3").get("state").equals("FAILING"));
            assertThat(instance.gauge("rows", "target", "shard-3")).isNaN();
            assertThat(instance.health()).isEqualTo("UP");

            // The tables are created once the target can be reached.
            gate.open();
            commit(instance, "shard-3", "three");
            instance.drain();
            assertThat(deployment.state("three")).isEqualTo(State.SCHEDULED);

            Router router = instance.bean(Routing.class).router;
            router.set("shard-3", null);
            await().until(() -> instance.bean(MeterRegistry.class)
                            .find("bosingak.outbox.rows")
                            .gauges()
                            .size()
                    == 2);
            await().until(() -> late.number("SELECT lease_end FROM bosingak_relay") == 0);
            router.set("unnamed", late.url);
            assertRejected(() -> commit(instance, "unnamed", "rejected"));
            router.set("shard-4", late.url);
            commit(instance, "shard-4", "four");
            instance.drain();
            assertThat(deployment.scheduled("remind")).isEqualTo(4);
        }
    }

    @ParameterizedTest
    @EnumSource
    void withoutNamedTargetsOnlyCallsThatWillBeSentAreAccepted(DatabaseServer server) throws Exception {
        try (Deployment other = new Deployment(server);
                Deployment deployment = new Deployment(server);
                Gate alias = new Gate(deployment.url)) {
            alias.open();
            createTables(server, other.jdbc);
            deployment.set("routes", "other " + other.url + " replica " + other.url + " alias " + alias.address());
            Instance instance = deployment.start(Routing.class);
            JdbcTemplate jdbc = instance.bean(JdbcTemplate.class);

            commit(instance, null, "default");
            // Without a lease, only the server's identity shows that two URLs lead to one table.
            instance.context.stop();
            commit(instance, "alias", "alias");
            instance.context.start();
            assertRejected(() -> commit(instance, "other", "rejected"));

            // This is where a listener with the phase BEFORE_COMMIT runs.
            other.jdbc.execute("CREATE TABLE orders (id int)");
            assertRejected(() -> in("other", instance, outbox -> {
                jdbc.update("INSERT INTO orders VALUES (1)");
                TransactionSynchronizationManager.registerSynchronization(new TransactionSynchronization() {
                    @Override
                    public void beforeCommit(boolean readOnly) {
                        outbox.cancel("rejected");
                    }
                });
            }));
            assertThat(other.number("SELECT COUNT(*) FROM orders")).isZero();

            // A schema for each tenant, on the connections of the default route.
            String tenant = "tenant_" + deployment.client.namespace().replace('-', '_');
            boolean isPostgres = server == DatabaseServer.POSTGRESQL;
            String use = isPostgres ? "SET search_path = " + tenant + ", public" : "USE " + tenant;
            deployment.jdbc.execute("CREATE SCHEMA " + tenant);
            Runnable asTenant = () -> instance.commit(outbox -> {
                jdbc.execute(use);
                outbox.cancel("absent");
            });
            if (isPostgres) {
                // The tenant still shares the outbox of the schema "public".
                asTenant.run();
            }
            instance.commit(outbox -> {
                jdbc.execute(use);
                createTables(server, jdbc);
            });
            assertRejected(asTenant);

            instance.drain();
            assertThat(deployment.scheduled("remind")).isEqualTo(2);
            assertThat(other.rows() + other.number("SELECT COUNT(*) FROM bosingak_relay"))
                    .isZero();

            // Other processes may send the rows.
            commit(deployment.set("bosingak.outbox.relay", "false").start(Routing.class), "other", "trusted");
            other.jdbc.update("INSERT INTO bosingak_relay VALUES (1, 'another', ?)", LATER.toEpochMilli());
            commit(instance, "other", "leased");
            assertThat(other.rows()).isEqualTo(2);
        }
    }

    @Test
    @ExtendWith(OutputCaptureExtension.class)
    void aBeanCanNameTheTargets(CapturedOutput output) throws Exception {
        try (Deployment tenant = new Deployment(DatabaseServer.POSTGRESQL);
                Deployment deployment = new Deployment(DatabaseServer.POSTGRESQL)) {
            deployment.set("routes", "tenant " + tenant.url).set("tenant", tenant.url);
            Instance instance = deployment.start(Routing.class, Tenants.class);
            commit(instance, "tenant", "one");
            instance.drain();
            assertThat(deployment.state("one")).isEqualTo(State.SCHEDULED);

            Tenants tenants = instance.bean(Tenants.class);
            tenants.current = () -> Map.of("a", new DriverManagerDataSource(tenant.url));
            await().until(() -> output.getAll().contains("The target a has a new DataSource"));
            tenants.current = () -> {
                throw new IllegalStateException("expected by the test");
            };
            await().ignoreExceptions()
                    .until(() -> instance.health("*").get("state").equals("FAILING"));
            assertThat(instance.health()).isEqualTo("UP");
        }
    }

    static class Tenants {
        volatile DataSourceTargets current;

        @Bean
        DataSourceTargets targets(Environment environment) {
            Map<String, DataSource> all = Map.of("a", new DriverManagerDataSource(environment.getProperty("tenant")));
            current = () -> all;
            return () -> current.get();
        }
    }

    static class Routing {
        final Router router = new Router();

        @Bean
        DataSource dataSource(Environment environment) {
            router.setDefaultTargetDataSource(
                    new DriverManagerDataSource(environment.getProperty("spring.datasource.url")));
            String[] routes = environment.getProperty("routes").split(" ");
            for (int n = 0; n < routes.length; n += 2) {
                router.set(routes[n], routes[n + 1]);
            }
            return new LazyConnectionDataSourceProxy(router);
        }
    }

    /** Routes by {@link #KEY}. Without a key, only read-write transactions avoid the replica. */
    static class Router extends AbstractRoutingDataSource {
        private final Map<Object, Object> targets = new HashMap<>();
        private volatile Map<Object, DataSource> resolved = Map.of();

        void set(String key, String url) {
            targets.compute(key, (unused, old) -> url == null ? null : new DriverManagerDataSource(url));
            setTargetDataSources(targets);
            initialize();
            resolved = super.getResolvedDataSources();
        }

        // The base class fills its map while other threads can read it.
        @Override
        public Map<Object, DataSource> getResolvedDataSources() {
            return resolved;
        }

        @Override
        protected Object determineCurrentLookupKey() {
            boolean writes = TransactionSynchronizationManager.isActualTransactionActive()
                    && !TransactionSynchronizationManager.isCurrentTransactionReadOnly();
            return KEY.get() != null || writes ? KEY.get() : "replica";
        }
    }

    private static void createTables(DatabaseServer server, JdbcTemplate jdbc) {
        String file = "schema-" + (server == DatabaseServer.POSTGRESQL ? "postgresql" : "mysql") + ".sql";
        new ResourceDatabasePopulator(new ClassPathResource(file, DataSourceTargets.class))
                .execute(jdbc.getDataSource());
    }

    private static void assertRejected(Runnable call) {
        assertThatThrownBy(call::run)
                .isInstanceOf(IllegalTransactionStateException.class)
                .hasMessageContaining("bosingak.jdbc.targets")
                .hasMessageNotContaining("jdbc:");
    }

    private static void commit(Instance instance, String key, String id) {
        in(key, instance, outbox -> outbox.scheduleOrReplace("remind", id)
                .at(LATER)
                .send());
    }

    static void in(String key, Instance instance, Consumer<Outbox> calls) {
        KEY.set(key);
        try {
            instance.commit(calls);
        } finally {
            KEY.remove();
        }
    }
}
