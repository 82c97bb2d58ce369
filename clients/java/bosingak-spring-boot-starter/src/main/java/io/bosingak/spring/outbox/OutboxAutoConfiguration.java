package io.bosingak.spring.outbox;

import io.bosingak.Bosingak;
import io.bosingak.spring.BosingakAutoConfiguration;
import io.bosingak.spring.jdbc.BosingakJdbcAutoConfiguration;
import io.bosingak.spring.jdbc.Database;
import io.micrometer.core.instrument.binder.MeterBinder;
import java.time.Clock;
import java.util.function.Supplier;
import org.springframework.beans.factory.ObjectProvider;
import org.springframework.beans.factory.SmartInitializingSingleton;
import org.springframework.boot.autoconfigure.AutoConfiguration;
import org.springframework.boot.autoconfigure.condition.ConditionalOnBean;
import org.springframework.boot.autoconfigure.condition.ConditionalOnClass;
import org.springframework.boot.context.properties.EnableConfigurationProperties;
import org.springframework.context.ApplicationContext;
import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.Configuration;
import org.springframework.context.annotation.Lazy;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.transaction.ConfigurableTransactionManager;
import org.springframework.util.function.SingletonSupplier;

/** Provides the {@link Outbox}. Until a bean asks for it, there is no thread, no statement and no gauge. */
@AutoConfiguration(after = {BosingakAutoConfiguration.class, BosingakJdbcAutoConfiguration.class})
@ConditionalOnClass(JdbcTemplate.class)
@ConditionalOnBean({Database.class, Bosingak.class})
@EnableConfigurationProperties(OutboxProperties.class)
public final class OutboxAutoConfiguration {
    OutboxAutoConfiguration() {}

    @Bean
    @Lazy
    Outbox bosingakOutbox(Bosingak client, Writer writer, Relays relays, ObjectProvider<Clock> clock) {
        relays.use();
        return new Outbox(client.commands(clock.getIfUnique(Clock::systemUTC), writer::insert));
    }

    @Bean
    Writer bosingakOutboxWriter(
            Database database, Relays relays, RelayThreads threads, Siblings siblings, OwnRows ownRows) {
        return new Writer(database, new Coverage(relays, threads), siblings, ownRows);
    }

    @Bean
    OwnRows bosingakOutboxOwnRows() {
        return new OwnRows();
    }

    @Bean
    Siblings bosingakOutboxSiblings(Relays relays, ObjectProvider<Bosingak> client) {
        return new Siblings(relays::usedTargets, client::getObject);
    }

    @Bean
    RelayThreads bosingakOutboxThreads() {
        return new RelayThreads();
    }

    // An application that does not use the outbox may have several clients, or a lazy DataSource that cannot start.
    @Bean
    Relays bosingakOutboxRelay(
            ObjectProvider<Bosingak> client,
            ObjectProvider<Database> database,
            OutboxProperties properties,
            RelayThreads threads,
            ApplicationContext context) {
        Supplier<Bosingak> once = SingletonSupplier.of(client::getObject);
        Relays relays = new Relays(
                SingletonSupplier.of(database::getObject),
                properties,
                target -> new Relay(target, properties, once, context, threads));
        relays.onUse(threads::prepare);
        return relays;
    }

    // The managers are looked up late, because a JPA entity listener may need the outbox before they can exist.
    @Bean
    SmartInitializingSingleton bosingakOutboxCommits(
            ObjectProvider<Writer> writer, Relays relays, ObjectProvider<ConfigurableTransactionManager> managers) {
        return () -> relays.onUse(() -> managers.stream().forEach(writer.getObject()::follow));
    }

    @Configuration(proxyBeanMethods = false)
    @ConditionalOnClass(MeterBinder.class)
    static class Metrics {
        @Bean
        MeterBinder bosingakOutboxGauges(Relays relays) {
            return new OutboxMeters(relays);
        }
    }
}
