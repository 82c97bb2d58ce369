package io.bosingak.spring.outbox;

import static io.bosingak.spring.outbox.Deployment.LATER;
import static io.bosingak.spring.outbox.Deployment.await;
import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.catchThrowable;

import com.zaxxer.hikari.HikariDataSource;
import io.bosingak.model.Trigger.State;
import io.bosingak.spring.jdbc.Database;
import java.net.SocketTimeoutException;
import java.sql.Connection;
import java.sql.SQLException;
import java.time.Duration;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.TimeUnit;
import org.aopalliance.intercept.MethodInterceptor;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.EnumSource;
import org.springframework.aop.framework.ProxyFactory;
import org.springframework.context.event.EventListener;
import org.springframework.core.env.Environment;
import org.springframework.jdbc.core.ConnectionCallback;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.transaction.support.TransactionTemplate;

/** The outbox neither waits forever for a database that has gone, nor reports old numbers. */
class FailoverTest {
    @ParameterizedTest
    @EnumSource
    void theOutboxRecoversFromSilentAndReadOnlyConnections(DatabaseServer server) throws Exception {
        try (Deployment deployment = new Deployment(server);
                Gate gate = new Gate(deployment.url)) {
            gate.open();
            Instance instance = deployment
                    .set("url", gate.address())
                    .set("bosingak.outbox.lease", "3s")
                    .start(WatchedPool.class);
            WatchedPool pool = instance.bean(WatchedPool.class);
            JdbcTemplate jdbc = instance.bean(JdbcTemplate.class);
            awaitRenewal(deployment);
            checkTimeoutsOfCallers(instance, jdbc);

            // A new connection would not bring back a missing schema.
            String sql = server == DatabaseServer.POSTGRESQL ? "SELECT pg_backend_pid()" : "SELECT CONNECTION_ID()";
            Long id = jdbc.queryForObject(sql, Long.class);
            assertThat(catchThrowable(() -> instance.bean(Database.class)
                            .write(session -> session.jdbc().update("CREATE TABLE absent.t (n int)"))))
                    .hasStackTraceContaining("absent");
            assertThat(jdbc.queryForObject(sql, Long.class)).isEqualTo(id);

            // The pool has one connection, which this transaction takes from the relay.
            pool.isImpatient = true;
            CompletableFuture<Throwable> failure = new CompletableFuture<>();
            CompletableFuture.runAsync(() -> instance.commit(outbox -> {
                gate.silence();
                failure.complete(catchThrowable(() -> schedule(outbox, "lost")));
            }));
            assertThat(failure.get(3, TimeUnit.MINUTES)).hasRootCauseInstanceOf(SocketTimeoutException.class);
            awaitRenewal(deployment);

            // The relay uses the connection too often for the pool to validate it.
            gate.silence();
            awaitRenewal(deployment);
            pool.isImpatient = false;
            awaitRenewal(deployment);

            jdbc.execute(
                    server == DatabaseServer.POSTGRESQL
                            ? "SET SESSION CHARACTERISTICS AS TRANSACTION READ ONLY"
                            : "SET SESSION TRANSACTION READ ONLY");
            awaitRenewal(deployment);

            instance.commit(outbox -> schedule(outbox, "after"));
            instance.drain();
            assertThat(deployment.state("after")).isEqualTo(State.SCHEDULED);
            await().until(() -> instance.health("default").get("state").equals("ACTIVE"));
            instance.context.close();
            assertThat(pool.unlimited).isEmpty();
        }
    }

    private static void checkTimeoutsOfCallers(Instance instance, JdbcTemplate jdbc) {
        TransactionTemplate patient = new TransactionTemplate(instance.transaction.getTransactionManager());
        patient.setTimeout(3600);
        ConnectionCallback<Integer> read = Connection::getNetworkTimeout;
        int[][] ownAndEffective = {{0, 65_000}, {50_000, 50_000}, {90_000, 65_000}};
        for (int[] ms : ownAndEffective) {
            instance.commit(outbox -> {
                jdbc.execute((ConnectionCallback<Boolean>) connection -> {
                    connection.setNetworkTimeout(Runnable::run, ms[0]);
                    return true;
                });
                assertThat(effectiveMs(instance)).isEqualTo(ms[1]);
                schedule(outbox, "before");
                assertThat(jdbc.execute(read)).isEqualTo(ms[0]);
            });
        }
        patient.executeWithoutResult(status -> assertThat(effectiveMs(instance)).isBetween(3_000_000, 3_605_000));
    }

    private static Integer effectiveMs(Instance instance) {
        return instance.bean(Database.class)
                .join("the test", session -> session.jdbc().execute(Connection::getNetworkTimeout));
    }

    /** Waits for two renewals of the lease, because the first may have begun before a fault. */
    private static void awaitRenewal(Deployment deployment) {
        String sql = "SELECT COALESCE(MAX(lease_end), 0) FROM bosingak_relay";
        for (int n = 0; n < 2; n++) {
            long before = deployment.number(sql);
            await().until(() -> deployment.number(sql) > before);
        }
    }

    /** A pool of one connection, which records the starter's calls without a network timeout, and can shorten that. */
    static class WatchedPool extends HikariDataSource {
        private static final Set<String> LOCAL =
                Set.of("getNetworkTimeout", "setNetworkTimeout", "getAutoCommit", "isClosed", "close");

        final Set<String> unlimited = ConcurrentHashMap.newKeySet();
        volatile boolean isImpatient;

        WatchedPool(Environment environment) {
            setJdbcUrl(environment.getProperty("url"));
            setMaximumPoolSize(1);
            setConnectionTimeout(180_000);
        }

        @Override
        public Connection getConnection() throws SQLException {
            Connection connection = super.getConnection();
            ProxyFactory proxy = new ProxyFactory(Connection.class, (MethodInterceptor) call -> {
                String name = call.getMethod().getName();
                if (name.equals("setNetworkTimeout") && isImpatient) {
                    call.getArguments()[1] = Math.min((int) call.getArguments()[1], 1000);
                } else if (!LOCAL.contains(name) && isOurs() && hasNoTimeout(connection)) {
                    unlimited.add(name);
                }
                return call.proceed();
            });
            proxy.setTarget(connection);
            return (Connection) proxy.getProxy();
        }

        private static boolean hasNoTimeout(Connection connection) {
            try {
                return connection.getNetworkTimeout() == 0;
            } catch (SQLException closed) {
                return false;
            }
        }

        private static boolean isOurs() {
            return StackWalker.getInstance()
                    .walk(frames ->
                            frames.anyMatch(frame -> frame.getClassName().startsWith("io.bosingak.spring.jdbc")));
        }
    }

    @Test
    void aBlockedRelayHasNoNumbersAndIsDownAfterFiveMinutes() throws Exception {
        try (Deployment deployment = new Deployment(DatabaseServer.POSTGRESQL)) {
            Instance instance = deployment.set("bosingak.outbox.lease", "2s").start(BlockingListener.class);
            await().until(() -> instance.gauge("rows") == 0);
            instance.commit(outbox -> outbox.closeChildren("absent"));
            await().until(() -> !instance.events.isEmpty() && Double.isNaN(instance.gauge("rows")));
            assertThat(instance.gauge("age")).isNaN();
            assertThat(instance.gauge("parked")).isNaN();
            assertThat(instance.health("default")).doesNotContainKey("rows");
            assertThat(instance.health()).isEqualTo("UP");

            RelayStatus status = instance.bean(Relays.class).refresh().get(0).status();
            status.setProgress(System.nanoTime() - Duration.ofSeconds(303).toNanos());
            assertThat(instance.health()).isEqualTo("DOWN");
            assertThat(instance.health("default")).containsEntry("state", "BLOCKED");

            instance.bean(BlockingListener.class).end.complete(null);
            await().untilAsserted(() -> assertThat(instance.health("default"))
                    .containsEntry("state", "ACTIVE")
                    .containsEntry("parked", 1L));
            assertThat(instance.health()).isEqualTo("UP");
        }
    }

    static class BlockingListener {
        final CompletableFuture<Void> end = new CompletableFuture<>();

        @EventListener(OutboxRefusedEvent.class)
        void refused() throws Exception {
            end.get();
        }
    }

    private static void schedule(Outbox outbox, String id) {
        outbox.scheduleOrReplace("remind", id).at(LATER).send();
    }
}
