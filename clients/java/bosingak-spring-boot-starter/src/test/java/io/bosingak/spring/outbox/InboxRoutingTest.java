package io.bosingak.spring.outbox;

import static io.bosingak.spring.outbox.Deployment.NOW;
import static io.bosingak.spring.outbox.Deployment.await;
import static org.assertj.core.api.Assertions.assertThat;

import com.zaxxer.hikari.HikariDataSource;
import io.bosingak.model.Trigger.State;
import io.bosingak.spring.BosingakWorker;
import io.bosingak.spring.TriggerHandler;
import io.bosingak.spring.jdbc.DataSourceTargets;
import io.bosingak.worker.HandlerInterceptor;
import java.util.List;
import java.util.Map;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.CountDownLatch;
import javax.sql.DataSource;
import org.aopalliance.intercept.MethodInterceptor;
import org.junit.jupiter.api.Test;
import org.springframework.aop.Advisor;
import org.springframework.aop.support.NameMatchMethodPointcutAdvisor;
import org.springframework.beans.factory.annotation.Qualifier;
import org.springframework.beans.factory.annotation.Value;
import org.springframework.beans.factory.config.BeanDefinition;
import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.Primary;
import org.springframework.context.annotation.Role;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.jdbc.datasource.DriverManagerDataSource;
import org.springframework.jdbc.datasource.LazyConnectionDataSourceProxy;
import org.springframework.jdbc.datasource.lookup.AbstractRoutingDataSource;
import org.springframework.transaction.annotation.EnableTransactionManagement;
import org.springframework.transaction.annotation.Transactional;

/** Behind a routing DataSource, each shard has its own keys, its own purge and its own connection limit. */
class InboxRoutingTest {
    private static final ThreadLocal<String> SHARD = new ThreadLocal<>();

    @Test
    void eachShardHasItsOwnInbox() throws Exception {
        try (Deployment deployment = new Deployment(DatabaseServer.POSTGRESQL)) {
            Instance instance = deployment
                    .set("two", DatabaseServer.POSTGRESQL.createDatabase())
                    .set("bosingak.outbox.relay", "false")
                    .start(Shards.class, Handlers.class);
            Handlers handlers = instance.bean(Handlers.class);
            JdbcTemplate one = deployment.jdbc;
            JdbcTemplate two = new JdbcTemplate(instance.context.getBean("two", DataSource.class));
            List.of(one, two).forEach(shard -> shard.update("INSERT INTO bosingak_inbox VALUES ('old', 0, 0, NULL)"));

            // The pool of the first shard allows one handler, and that of the second two.
            List<String> ids = List.of("one-a", "one-b", "two-a", "two-b", "two-c");
            ids.forEach(id -> deployment.client.schedule("slow", id).at(NOW).send());
            await().until(() ->
                    instance.bean(BosingakWorker.class).worker().status().running() == 5
                            && handlers.entered().size() >= 3);
            await().until(() -> keys(one) + keys(two) == 0);
            assertThat(handlers.entered()).containsExactlyInAnyOrder("one", "two", "two");
            handlers.proceed().countDown();
            await().until(() -> ids.stream().allMatch(id -> deployment.state(id) == State.COMPLETED));
            assertThat(List.of(keys(one), keys(two))).containsExactly(2L, 3L);

            deployment.client.schedule("advised", "by-advice").at(NOW).send();
            await().until(() -> deployment.state("by-advice") == State.COMPLETED);
            assertThat(List.of(keys(one), keys(two))).containsExactly(2L, 4L);

            // No relay runs that would create the tables of a new tenant.
            DataSource three = new DriverManagerDataSource(DatabaseServer.POSTGRESQL.createDatabase());
            instance.bean(Shards.class).targets.put("three", three);
            await().ignoreExceptions().until(() -> keys(new JdbcTemplate(three)) == 0);
        }
    }

    private static long keys(JdbcTemplate shard) {
        return shard.queryForObject("SELECT COUNT(*) FROM bosingak_inbox", Long.class);
    }

    @EnableTransactionManagement(order = 0, proxyTargetClass = true)
    static class Shards {
        final Map<String, DataSource> targets = new ConcurrentHashMap<>();

        @Bean
        DataSourceTargets targets(@Qualifier("one") DataSource one, @Qualifier("two") DataSource two) {
            targets.putAll(Map.of("one", one, "two", two));
            return () -> targets;
        }

        @Bean
        HikariDataSource one(@Value("${spring.datasource.url}") String url) {
            return pool(url, 3);
        }

        @Bean
        HikariDataSource two(@Value("${two}") String url) {
            return pool(url, 4);
        }

        @Bean
        @Primary
        DataSource dataSource(@Qualifier("one") DataSource one, @Qualifier("two") DataSource two) {
            AbstractRoutingDataSource router = new AbstractRoutingDataSource() {
                @Override
                protected Object determineCurrentLookupKey() {
                    return SHARD.get();
                }
            };
            router.setDefaultTargetDataSource(one);
            router.setTargetDataSources(Map.of("one", one, "two", two));
            router.afterPropertiesSet();
            return new LazyConnectionDataSourceProxy(router);
        }

        @Bean
        HandlerInterceptor routeById() {
            return (delivery, next) -> {
                SHARD.set(delivery.id().split("-")[0]);
                try {
                    next.handle(delivery);
                } finally {
                    SHARD.remove();
                }
            };
        }

        /** Runs inside the transaction, which a lazy connection allows. */
        @Bean
        @Role(BeanDefinition.ROLE_INFRASTRUCTURE)
        static Advisor routeByMethod() {
            NameMatchMethodPointcutAdvisor advisor = new NameMatchMethodPointcutAdvisor((MethodInterceptor) call -> {
                SHARD.set("two");
                try {
                    return call.proceed();
                } finally {
                    SHARD.remove();
                }
            });
            advisor.setMappedName("advised");
            return advisor;
        }

        private static HikariDataSource pool(String url, int size) {
            HikariDataSource pool = new HikariDataSource();
            pool.setJdbcUrl(url);
            pool.setMaximumPoolSize(size);
            return pool;
        }
    }

    static class Handlers {
        private final List<String> entered = new CopyOnWriteArrayList<>();
        private final CountDownLatch proceed = new CountDownLatch(1);

        @TriggerHandler(topic = "slow", deduplicate = true)
        void slow() throws InterruptedException {
            entered.add(SHARD.get());
            proceed.await();
        }

        @TriggerHandler(topic = "advised", deduplicate = true)
        @Transactional
        void advised() {}

        List<String> entered() {
            return entered;
        }

        CountDownLatch proceed() {
            return proceed;
        }
    }
}
